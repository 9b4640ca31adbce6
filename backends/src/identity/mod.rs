//! The identity backend: endpoints for entities, which own tokens, and their aliases, which are
//! their names in auth methods. The logic is in `core`.

mod alias;

#[cfg(test)]
mod tests;

use serde_json::{Value, json};
use tenure_core::{
    identity::{self, EntityChange, EntityLookup},
    request_error::RequestError,
    state::EntityRecord,
    types::{AliasId, AsWritten, ClusterVersion, EntityId, Meta},
};

use crate::{
    backend::{Backend, Endpoint, MountKind, Reply, Verb},
    errors::{NO_SUCH_PATH, NOT_FOUND},
    fields::{Field, FieldKind},
    json::time,
    request::{Request, Scope},
};

const NAME: Field = Field::new("name", FieldKind::Text, "Name of the entity or alias.");
const ID: Field = Field::new("id", FieldKind::Text, "ID of the entity or alias.");
const METADATA: Field = Field::new(
    "metadata",
    FieldKind::Map,
    "Key-value metadata for the entity.",
);
const POLICIES: Field = Field::new(
    "policies",
    FieldKind::StringList,
    "Policies that the entity's tokens get in addition to their own.",
);
const DISABLED: Field = Field::new(
    "disabled",
    FieldKind::Bool,
    "Whether the entity is disabled. A disabled entity cannot log in or use its tokens.",
);
const CANONICAL_ID: Field = Field::new(
    "canonical_id",
    FieldKind::Text,
    "ID of the entity that the alias belongs to. If omitted for a new alias, an entity is \
     created.",
);
const ENTITY_ID: Field = Field::new(
    "entity_id",
    FieldKind::Text,
    "Deprecated name of canonical_id.",
);
const MOUNT_ACCESSOR: Field = Field::new(
    "mount_accessor",
    FieldKind::Text,
    "Accessor of the auth method.",
);
const CUSTOM_METADATA: Field = Field::new(
    "custom_metadata",
    FieldKind::Map,
    "Custom key-value metadata for the alias.",
);
const ALIAS_ID: Field = Field::new("alias_id", FieldKind::Text, "ID of an alias.");
const ALIAS_NAME: Field = Field::new(
    "alias_name",
    FieldKind::Text,
    "Name of an alias. Requires alias_mount_accessor.",
);
const ALIAS_MOUNT: Field = Field::new(
    "alias_mount_accessor",
    FieldKind::Text,
    "Accessor of the alias's auth method.",
);
const ENTITY: &[Field] = &[NAME, ID, METADATA, POLICIES, DISABLED];
const ALIAS: &[Field] = &[
    NAME,
    ID,
    CANONICAL_ID,
    ENTITY_ID,
    MOUNT_ACCESSOR,
    CUSTOM_METADATA,
];

/// The backend.
pub static BACKEND: Backend = Backend {
    name: "identity",
    kind: MountKind::Secrets,
    version: None,
    built_in: true,
    help: "Manages entities, the identities that own tokens. A login creates an entity unless \
         an alias already maps the user to one. This backend is always mounted.",
    endpoints: &[
        Endpoint {
            fields: ENTITY,
            ..Endpoint::new(
                Verb::Write,
                "entity",
                write_entity,
                "Create an entity, or update the one with the given ID or name.",
            )
        },
        Endpoint::new(Verb::List, "entity/id", list_ids, "List entity IDs."),
        Endpoint::new(
            Verb::Read,
            "entity/id/{id}",
            read_entity,
            "Read an entity by ID.",
        ),
        Endpoint {
            fields: ENTITY,
            ..Endpoint::new(
                Verb::Write,
                "entity/id/{id}",
                write_entity,
                "Update an entity by ID.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "entity/id/{id}",
            delete_entity,
            "Delete an entity by ID. Its tokens can no longer be used.",
        ),
        Endpoint::new(Verb::List, "entity/name", list_names, "List entity names."),
        Endpoint::new(
            Verb::Read,
            "entity/name/{name...}",
            read_entity,
            "Read an entity by name.",
        ),
        Endpoint {
            fields: ENTITY,
            ..Endpoint::new(
                Verb::Write,
                "entity/name/{name...}",
                write_entity,
                "Create or update an entity by name.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "entity/name/{name...}",
            delete_entity,
            "Delete an entity by name. Its tokens can no longer be used.",
        ),
        Endpoint {
            fields: ALIAS,
            ..Endpoint::new(
                Verb::Write,
                "entity-alias",
                alias::write,
                "Create an alias, or update the one with the given ID or name.",
            )
        },
        Endpoint::new(
            Verb::List,
            "entity-alias/id",
            alias::list,
            "List alias IDs.",
        ),
        Endpoint::new(
            Verb::Read,
            "entity-alias/id/{id}",
            alias::read,
            "Read an alias.",
        ),
        Endpoint {
            fields: ALIAS,
            ..Endpoint::new(
                Verb::Write,
                "entity-alias/id/{id}",
                alias::write,
                "Update an alias.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "entity-alias/id/{id}",
            alias::delete,
            "Delete an alias, but not its entity.",
        ),
        Endpoint {
            fields: &[NAME, ID, ALIAS_ID, ALIAS_NAME, ALIAS_MOUNT],
            ..Endpoint::new(
                Verb::Write,
                "lookup/entity",
                look_up,
                "Look up an entity by its ID, its name or one of its aliases.",
            )
        },
    ],
    no_such_path: NO_SUCH_PATH,
    logins: None,
    periodic: None,
    credentials: None,
    min_cluster_version: ClusterVersion::V1,
};

/// Returns a string field, treating an empty string as absent.
fn non_empty_text(request: &Request<'_>, field: &Field) -> Result<Option<String>, RequestError> {
    Ok(request.text(field)?.filter(|text| !text.is_empty()))
}

fn meta(request: &Request<'_>, field: &Field) -> Result<Option<Meta>, RequestError> {
    let Some(entries) = request.map(field)? else {
        return Ok(None);
    };
    let entries = entries
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)));
    let meta = Meta::new(entries).map_err(|error| RequestError::argument(field.name, error))?;
    Ok(Some(meta))
}

/// Returns the entity name in the path, which may contain slashes, or an empty string.
fn name_in_path(scope: &Scope<'_>) -> String {
    scope.segments("name").join("/")
}

/// Returns the entity that the path identifies.
fn entity_from_path(scope: &Scope<'_>) -> Result<Option<EntityRecord>, RequestError> {
    let found = match scope.segment("id") {
        "" => identity::find(scope.context, EntityLookup::Entity(&name_in_path(scope)))?,
        id => match EntityId::parse(id) {
            Some(id) => identity::read(scope.context, &id)?,
            None => None,
        },
    };
    Ok(found.map(|entity| EntityRecord::clone(&entity)))
}

fn read_entity(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let entity = entity_from_path(request)?.ok_or(NOT_FOUND)?;
    Ok(Reply::json(entity_json(request, &entity)?.to_string()))
}

fn write_entity(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id = match request.segment("id") {
        "" => non_empty_text(request, &ID)?,
        id => Some(id.to_owned()),
    };
    let id = id.map(|id| {
        EntityId::parse(&id).ok_or_else(|| RequestError::argument("id", "no entity has this ID"))
    });
    let name = match name_in_path(request).as_str() {
        "" => non_empty_text(request, &NAME)?,
        name => Some(name.to_owned()),
    };
    let policies = request.string_list(&POLICIES)?;
    let policies = policies.map(|names| AsWritten::policies(&names));
    let policies = policies.transpose();
    let change = EntityChange {
        name,
        disabled: request.boolean(&DISABLED)?,
        metadata: meta(request, &METADATA)?,
        policies: policies.map_err(|error| RequestError::argument(POLICIES.name, error))?,
    };
    let plan = identity::write(
        request.context,
        id.transpose()?.as_ref(),
        change,
        request.random,
    )?;
    request.txn.append(plan.txn);
    let written = plan.response;
    Ok(match written.is_new {
        true => {
            let (id, name) = (written.entity.id.to_string(), written.entity.name);
            Reply::json(json!({ "aliases": null, "id": id, "name": name }).to_string())
        }
        false => Reply::default(),
    })
}

fn delete_entity(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if let Some(entity) = entity_from_path(request)? {
        let plan = identity::delete(request.context, &entity.id)?;
        request.txn.append(plan.txn);
    }
    Ok(Reply::default())
}

/// Lists a page of entities, using `names` to produce the keys for each.
fn list_by(
    request: &Request<'_>,
    names: impl FnMut(EntityRecord) -> Vec<String>,
) -> Result<Reply, RequestError> {
    let after = request.page.start(EntityId::from_slice)?;
    let page = identity::list(request.context, after.as_ref(), request.page.limit)?;
    let keys: Vec<_> = page.entities.into_iter().flat_map(names).collect();
    if keys.is_empty() && after.is_none() && page.next.is_none() {
        return Err(NOT_FOUND);
    }
    Ok(Reply {
        keys,
        next_page: page
            .next
            .map_or_else(String::new, |next| hex::encode(next.as_bytes())),
        ..Reply::default()
    })
}

fn list_ids(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    list_by(request, |entity| vec![entity.id.to_string()])
}

fn list_names(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    list_by(request, |entity| vec![entity.name])
}

/// Looks up an entity. Returns an empty response if there is no match.
fn look_up(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let text = |field| non_empty_text(request, field);
    let criteria = (
        text(&ID)?,
        text(&NAME)?,
        text(&ALIAS_ID)?,
        text(&ALIAS_NAME)?,
        text(&ALIAS_MOUNT)?,
    );
    let context = request.context;
    let found = match &criteria {
        (Some(id), None, None, None, None) => match EntityId::parse(id) {
            Some(id) => identity::read(context, &id)?,
            None => None,
        },
        (None, Some(name), None, None, None) => {
            identity::find(context, EntityLookup::Entity(name))?
        }
        (None, None, Some(id), None, None) => match AliasId::parse(id) {
            Some(id) => identity::find(context, EntityLookup::AliasId(id))?,
            None => None,
        },
        (None, None, None, Some(name), Some(mount)) => {
            let name = alias::normalize_name(request, mount, name)?;
            identity::find(context, EntityLookup::Alias(mount, &name))?
        }
        _ => {
            return Err(RequestError::invalid(
                "specify exactly one of id, name, alias_id, or alias_name with \
                 alias_mount_accessor",
            ));
        }
    };
    match found {
        Some(entity) => Ok(Reply::json(entity_json(request, &entity)?.to_string())),
        None => Ok(Reply::default()),
    }
}

fn entity_json(scope: &Scope<'_>, entity: &EntityRecord) -> Result<Value, RequestError> {
    let aliases = entity.aliases.iter();
    let aliases = aliases.map(|alias| alias::to_json(scope, entity, alias));
    Ok(json!({
        "aliases": aliases.collect::<Result<Vec<_>, _>>()?,
        "creation_time": time(entity.created),
        "disabled": entity.disabled,
        "id": entity.id.to_string(),
        "last_update_time": time(entity.updated),
        "metadata": meta_json(&entity.metadata),
        "name": entity.name,
        "policies": entity.policies.items(),
    }))
}

fn meta_json(meta: &Meta) -> Value {
    meta.iter()
        .map(|(key, value)| (key.to_owned(), value.into()))
        .collect::<serde_json::Map<_, _>>()
        .into()
}
