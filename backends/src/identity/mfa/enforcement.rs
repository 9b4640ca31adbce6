//! Endpoints for login enforcements. `core` matches them against logins.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde_json::{Value, json};
use tenure_core::{
    identity::{self, GroupLookup},
    request_error::RequestError,
    state::{MfaEnforcement, MfaEnforcements, ReadError},
    token::Context,
    types::{EntityId, GroupId, RecordId},
};

use super::{check_name, list_sorted, method::Method};
use crate::{
    ALL,
    backend::{Endpoint, Reply, Verb},
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    limits::{MFA_ENFORCEMENT_METHODS_MAX, MFA_ENFORCEMENTS_MAX, MFA_TARGETS_MAX},
    request::Request,
    unsupported::Unsupported,
};

const METHOD_IDS: Field = Field::new(
    "mfa_method_ids",
    FieldKind::StringList,
    "IDs of MFA methods. A code of any one of them satisfies the enforcement.",
)
.restricts()
.grants();
const ACCESSORS: Field = targets(
    "auth_method_accessors",
    "Accessors of the auth methods whose logins need a code.",
);
const TYPES: Field = targets(
    "auth_method_types",
    "Types of the auth methods whose logins need a code, such as `ldap`. Also applies to all \
     descendant namespaces.",
);
const GROUP_IDS: Field = targets(
    "identity_group_ids",
    "IDs of the groups whose direct and indirect members need a code.",
);
const ENTITY_IDS: Field = targets(
    "identity_entity_ids",
    "IDs of the entities that need a code.",
);

const fn targets(name: &'static str, help: &'static str) -> Field {
    Field::new(name, FieldKind::StringList, help).each_entry_restricts()
}

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::List,
        "mfa/login-enforcement",
        list,
        "List login enforcements.",
    ),
    Endpoint::new(
        Verb::Read,
        "mfa/login-enforcement/{name}",
        read,
        "Read a login enforcement.",
    ),
    Endpoint {
        fields: &[METHOD_IDS, ACCESSORS, TYPES, GROUP_IDS, ENTITY_IDS],
        unsupported: &[Unsupported::ignored(&[
            "id",
            "name",
            "namespace_id",
            "namespace_path",
            "uuid",
        ])],
        ..Endpoint::new(
            Verb::Write,
            "mfa/login-enforcement/{name}",
            write,
            "Create or update a login enforcement, which applies to a login that matches any of \
             its targets. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "mfa/login-enforcement/{name}",
        delete,
        "Delete a login enforcement.",
    ),
];

type Enforcements = BTreeMap<String, MfaEnforcement>;

/// Returns the enforcements of the context's namespace, by name.
pub(super) fn all(context: Context<'_>) -> Result<Arc<Enforcements>, ReadError> {
    let stored = context.cache.mfa_enforcements.singleton(context.view)?;
    Ok(stored.unwrap_or_default())
}

fn save(request: &mut Request<'_>, enforcements: &Enforcements) -> Result<(), RequestError> {
    let view = request.context.view;
    if enforcements.is_empty() {
        request.txn.delete_in::<MfaEnforcements>(view, &());
        return Ok(());
    }

    request
        .txn
        .insert_in::<MfaEnforcements>(view, &(), enforcements, request.random)?;
    Ok(())
}

fn describe(request: &Request<'_>, name: &str, enforcement: &MfaEnforcement) -> Value {
    json!({
        "id": enforcement.id,
        "name": name,
        "namespace_id": request.namespace_id(),
        "namespace_path": request.context.namespace().path(),
        METHOD_IDS.name: enforcement.method_ids,
        ACCESSORS.name: enforcement.mount_accessors,
        TYPES.name: enforcement.mount_types,
        GROUP_IDS.name: Value::from_iter(enforcement.groups.iter().map(ToString::to_string)),
        ENTITY_IDS.name: Value::from_iter(enforcement.entities.iter().map(ToString::to_string)),
    })
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let enforcements = all(request.context)?;

    list_sorted(request, enforcements.iter(), |name, enforcement| {
        describe(request, name, enforcement)
    })
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let enforcements = all(request.context)?;
    let enforcement = enforcements.get(name).ok_or(NOT_FOUND)?;

    Ok(Reply::json(
        describe(request, name, enforcement).to_string(),
    ))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    check_name("name", name)?;

    let mut enforcements = Arc::unwrap_or_clone(all(request.context)?);
    let enforcement = enforcements
        .entry(name.to_owned())
        .or_insert_with(|| MfaEnforcement {
            id: RecordId::issue(request.random).to_string(),
            ..MfaEnforcement::default()
        });
    update(request, enforcement)?;

    if !(1..=MFA_ENFORCEMENT_METHODS_MAX).contains(&enforcement.method_ids.len()) {
        let problem = format!("must have 1 to {MFA_ENFORCEMENT_METHODS_MAX} IDs");
        return Err(RequestError::argument(METHOD_IDS.name, problem));
    }
    if enforcement.target_count() == 0 {
        let fields = [ACCESSORS, TYPES, GROUP_IDS, ENTITY_IDS].map(|field| field.name);
        let message = format!("one of {} must be specified", fields.join(", "));
        return Err(RequestError::invalid(message));
    }

    let targets: usize = enforcements
        .values()
        .map(MfaEnforcement::target_count)
        .sum();
    if enforcements.len() > MFA_ENFORCEMENTS_MAX || targets > MFA_TARGETS_MAX {
        return Err(RequestError::invalid(format!(
            "there can be at most {MFA_ENFORCEMENTS_MAX} login enforcements, with \
             {MFA_TARGETS_MAX} targets in all; use groups instead of entities"
        )));
    }

    save(request, &enforcements)?;
    Ok(Reply::default())
}

fn update(request: &Request<'_>, enforcement: &mut MfaEnforcement) -> Result<(), RequestError> {
    let context = request.context;
    let has_logins = |backend_name: &str| {
        ALL.iter()
            .any(|backend| backend.name == backend_name && backend.logins.is_some())
    };

    let expected = if context.namespace().is_root() {
        "the ID of an MFA method"
    } else {
        "the ID of an MFA method that this namespace defines"
    };
    update_list(
        request,
        &METHOD_IDS,
        expected,
        &mut enforcement.method_ids,
        |id| Ok(request.contains::<Method>(id)?.then(|| id.to_owned())),
    )?;

    let expected = "the accessor of an auth method other than token";
    update_list(
        request,
        &ACCESSORS,
        expected,
        &mut enforcement.mount_accessors,
        |accessor| {
            let mount = identity::auth_mount(context, accessor)?;
            Ok(mount
                .filter(|mount| has_logins(&mount.backend))
                .map(|mount| mount.accessor))
        },
    )?;

    let expected = "the type of an auth method other than token";
    update_list(
        request,
        &TYPES,
        expected,
        &mut enforcement.mount_types,
        |name| Ok(has_logins(name).then(|| name.to_owned())),
    )?;

    let expected = "the ID of a group";
    update_list(
        request,
        &GROUP_IDS,
        expected,
        &mut enforcement.groups,
        |id| {
            let group =
                GroupId::parse(id).map(|id| identity::find_group(context, GroupLookup::Id(id)));
            Ok(group.transpose()?.flatten().map(|group| group.id))
        },
    )?;

    let expected = "the ID of an entity";
    update_list(
        request,
        &ENTITY_IDS,
        expected,
        &mut enforcement.entities,
        |id| {
            let entity = EntityId::parse(id).map(|id| identity::read(context, &id));
            Ok(entity.transpose()?.flatten().map(|entity| entity.id))
        },
    )
}

/// Replaces a list if the request has its field. Only new items must exist, so that a list with a
/// deleted target can be written back.
fn update_list<T: Clone + Ord + ToString>(
    request: &Request<'_>,
    field: &Field,
    expected: &str,
    list: &mut BTreeSet<T>,
    find: impl Fn(&str) -> Result<Option<T>, RequestError>,
) -> Result<(), RequestError> {
    let Some(texts) = request.string_list(field)? else {
        return Ok(());
    };

    let stored = std::mem::take(list).into_iter();
    let stored: BTreeMap<_, _> = stored.map(|item| (item.to_string(), item)).collect();

    for (position, text) in (1_usize..).zip(texts) {
        let item = match stored.get(&text) {
            Some(item) => item.clone(),
            None => find(&text)?.ok_or_else(|| {
                RequestError::argument(field.name, format!("item {position} is not {expected}"))
            })?,
        };

        list.insert(item);
    }

    Ok(())
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut enforcements = Arc::unwrap_or_clone(all(request.context)?);

    if enforcements.remove(request.segment("name")).is_some() {
        save(request, &enforcements)?;
    }
    Ok(Reply::default())
}
