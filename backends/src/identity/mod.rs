//! The identity backend: endpoints for entities, which own tokens, for groups of entities, and for
//! aliases, which are their names in auth methods. Their logic is in `core`. `oidc` issues identity
//! tokens, and `mfa` adds a second factor to logins.

mod alias;
pub(crate) mod barred;
mod entity;
mod fields;
mod group;
mod group_alias;
pub(crate) mod mfa;
pub(crate) mod oidc;
mod unsupported;

#[cfg(test)]
mod tests;

use serde_json::Value;
use tenure_core::{
    identity, mount::index_identity_mount, request_error::RequestError, state::Table, types::Meta,
};

use self::fields::{ALIAS, ENTITY, GROUP, GROUP_ALIAS, LOOKUP, MERGE};
pub use self::oidc::DEFAULT_KEY;
use crate::{
    CaseInsensitive,
    backend::{Availability, Backend, Endpoint, Migration, MountKind, Reply, Verb},
    errors::NOT_FOUND,
    join::joined,
    request::Request,
    resource::Configuration,
};

const NAMES: &[CaseInsensitive] = &[
    CaseInsensitive::new("entity/name/{name...}"),
    CaseInsensitive::new("group/name/{name...}"),
];

/// The backend.
pub static BACKEND: Backend = Backend::new(
    "identity",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::BuiltIn,
    "Manages entities, the identities that own tokens, and groups of entities. A login \
     creates an entity unless an alias already maps the user to one. It also issues \
     identity tokens and configures login MFA. This backend is always mounted.",
    joined!(Endpoint, &[ENDPOINTS, mfa::ENDPOINTS, oidc::ENDPOINTS]),
)
.with_names(NAMES)
.with_configuration(Configuration {
    resources: oidc::RESOURCES,
    excluded: &["*"],
})
.with_periodic(run_periodic)
.with_restore(mfa::correct_restore);

const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        fields: ENTITY,
        unsupported: unsupported::ENTITY,
        ..Endpoint::new(
            Verb::Write,
            "entity",
            entity::write,
            "Create an entity, or update the one with the given ID or name.",
        )
    },
    Endpoint::new(
        Verb::List,
        "entity/id",
        entity::list_ids,
        "List entity IDs.",
    ),
    Endpoint::new(
        Verb::Read,
        "entity/id/{id}",
        entity::read,
        "Read an entity by ID.",
    ),
    Endpoint {
        fields: ENTITY,
        unsupported: unsupported::ENTITY,
        ..Endpoint::new(
            Verb::Write,
            "entity/id/{id}",
            entity::write,
            "Update an entity by ID.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "entity/id/{id}",
        entity::delete,
        "Delete an entity by ID, and revoke its tokens with their children and leases.",
    ),
    Endpoint::new(
        Verb::List,
        "entity/name",
        entity::list_names,
        "List entity names.",
    ),
    Endpoint::new(
        Verb::Read,
        "entity/name/{name...}",
        entity::read,
        "Read an entity by name.",
    ),
    Endpoint {
        fields: ENTITY,
        unsupported: unsupported::ENTITY,
        ..Endpoint::new(
            Verb::Write,
            "entity/name/{name...}",
            entity::write,
            "Create or update an entity by name.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "entity/name/{name...}",
        entity::delete,
        "Delete an entity by name, and revoke its tokens with their children and leases.",
    ),
    Endpoint {
        fields: MERGE,
        ..Endpoint::new(
            Verb::Write,
            "entity/merge",
            entity::merge,
            "Merge entities into another one.",
        )
    },
    Endpoint {
        fields: ALIAS,
        unsupported: unsupported::ALIAS,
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
        unsupported: unsupported::ALIAS,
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
    Endpoint::new(
        Verb::List,
        "entity-alias/barred",
        barred::list,
        "List the logins that keep a restriction, because an alias was removed from an entity that \
         was disabled or needed a second factor.",
    ),
    Endpoint::new(
        Verb::Delete,
        "entity-alias/barred/{id}",
        barred::delete,
        "Delete a bar, which lifts the restrictions that its login kept.",
    ),
    Endpoint {
        fields: LOOKUP,
        ..Endpoint::new(
            Verb::Write,
            "lookup/entity",
            entity::look_up,
            "Look up an entity by its ID, its name or one of its aliases.",
        )
    },
    Endpoint {
        fields: GROUP,
        unsupported: unsupported::GROUP,
        ..Endpoint::new(
            Verb::Write,
            "group",
            group::write,
            "Create a group, or update the one with the given ID or name.",
        )
    },
    Endpoint::new(Verb::List, "group/id", group::list_ids, "List group IDs."),
    Endpoint::new(
        Verb::Read,
        "group/id/{id}",
        group::read,
        "Read a group by ID.",
    ),
    Endpoint {
        fields: GROUP,
        unsupported: unsupported::GROUP,
        ..Endpoint::new(
            Verb::Write,
            "group/id/{id}",
            group::write,
            "Update a group by ID. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "group/id/{id}",
        group::delete,
        "Delete a group by ID, but not its members.",
    ),
    Endpoint::new(
        Verb::List,
        "group/name",
        group::list_names,
        "List group names.",
    ),
    Endpoint::new(
        Verb::Read,
        "group/name/{name...}",
        group::read,
        "Read a group by name.",
    ),
    Endpoint {
        fields: GROUP,
        unsupported: unsupported::GROUP,
        ..Endpoint::new(
            Verb::Write,
            "group/name/{name...}",
            group::write,
            "Create or update a group by name. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "group/name/{name...}",
        group::delete,
        "Delete a group by name, but not its members.",
    ),
    Endpoint {
        fields: GROUP_ALIAS,
        unsupported: unsupported::ALIAS,
        ..Endpoint::new(
            Verb::Write,
            "group-alias",
            group_alias::write,
            "Create a group alias, or update the one with the given ID.",
        )
    },
    Endpoint::new(
        Verb::List,
        "group-alias/id",
        group_alias::list,
        "List group alias IDs.",
    ),
    Endpoint::new(
        Verb::Read,
        "group-alias/id/{id}",
        group_alias::read,
        "Read a group alias.",
    ),
    Endpoint {
        fields: GROUP_ALIAS,
        unsupported: unsupported::ALIAS,
        ..Endpoint::new(
            Verb::Write,
            "group-alias/id/{id}",
            group_alias::write,
            "Update a group alias.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "group-alias/id/{id}",
        group_alias::delete,
        "Delete a group alias. Its group loses all members.",
    ),
    Endpoint {
        fields: LOOKUP,
        ..Endpoint::new(
            Verb::Write,
            "lookup/group",
            group::look_up,
            "Look up a group by its ID, its name or its alias.",
        )
    },
];

/// Deletes expired logins and unusable MFA secrets, and then rotates the signing keys that are due.
fn run_periodic(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    /// The page token while logins are deleted. No key has this name.
    const LOGINS_PAGE: &str = "/";

    if matches!(request.page.after, "" | LOGINS_PAGE) {
        request.delete_expired::<mfa::PendingLogin>()?;
        mfa::delete_orphaned_enrollments(request)?;
        if !request.txn.is_empty() {
            return Ok(Reply {
                next_page: LOGINS_PAGE.to_owned(),
                ..Reply::default()
            });
        }

        request.page.after = "";
    }

    oidc::rotate_due(request)
}

/// Makes the active node run [`run_periodic`] in the request's namespace from now on. It skips the
/// namespaces that have never had such work.
fn enable_periodic(request: &mut Request<'_>) -> Result<(), RequestError> {
    let view = request.context.view;
    index_identity_mount(view, &mut request.txn, request.random)?;
    Ok(())
}

/// Lists a page of entities or groups, using `names` to produce the keys for each.
fn list_by<T: Table>(
    request: &Request<'_>,
    mut names: impl FnMut(T::Value) -> Vec<String>,
) -> Result<Reply, RequestError> {
    list_page::<T>(request, |record, reply| {
        reply.keys.extend(names(record));
        Ok(())
    })
}

/// Like [`list_by`], for a list with `key_info`. `describe` returns a record's keys, each with its
/// details.
fn list_with_details<T: Table>(
    request: &Request<'_>,
    describe: impl Fn(T::Value) -> Result<Vec<(String, Value)>, RequestError>,
) -> Result<Reply, RequestError> {
    list_page::<T>(request, |record, reply| {
        for (key, details) in describe(record)? {
            reply.key_info.insert(key.clone(), details.to_string());
            reply.keys.push(key);
        }
        Ok(())
    })
}

fn list_page<T: Table>(
    request: &Request<'_>,
    mut add: impl FnMut(T::Value, &mut Reply) -> Result<(), RequestError>,
) -> Result<Reply, RequestError> {
    let after = request.page.start(T::read_key)?;
    let page = identity::list::<T>(request.context, after.as_ref(), request.page.limit)?;
    let mut reply = Reply::default();
    for record in page.records {
        add(record, &mut reply)?;
    }
    if reply.keys.is_empty() && after.is_none() && page.next.is_none() {
        return Err(NOT_FOUND);
    }
    let mut next = Vec::new();
    if let Some(key) = &page.next {
        T::write_key(key, &mut next);
    }
    reply.next_page = hex::encode(next);
    Ok(reply)
}

fn meta_json(meta: &Meta) -> Value {
    meta.iter()
        .map(|(key, value)| (key.to_owned(), value.into()))
        .collect::<serde_json::Map<_, _>>()
        .into()
}

/// Returns a list of IDs, or `null` if there are none, as Vault does.
fn ids_or_null(ids: &[impl ToString]) -> Value {
    match ids {
        [] => Value::Null,
        ids => ids.iter().map(ToString::to_string).collect(),
    }
}
