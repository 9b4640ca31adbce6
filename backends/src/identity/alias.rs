//! Endpoints for entity aliases, which are an entity's names in auth methods.

use serde_json::{Value, json};
use tenure_core::{
    identity::{self, AliasChange, EntityLookup, find_alias},
    request_error::RequestError,
    state::{AliasRecord, Entities},
    types::AliasId,
};

use super::{
    fields::{self, CANONICAL_ID, CUSTOM_METADATA, MOUNT_ACCESSOR, NAME, meta, non_empty_text},
    list_with_details, meta_json,
};
use crate::{
    backend::{LoginSupport, Reply},
    errors::NOT_FOUND,
    json::time,
    request::{Request, Scope},
};

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.cached_list("entity-alias/id", || read_page(request))
}

fn read_page(request: &Request<'_>) -> Result<Reply, RequestError> {
    list_with_details::<Entities>(request, |entity| {
        let describe = |alias: &AliasRecord| {
            Ok((
                alias.id.to_string(),
                list_details(request, entity.id, alias)?,
            ))
        };

        entity.aliases.iter().map(describe).collect()
    })
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id = AliasId::parse(request.segment("id")).ok_or(NOT_FOUND)?;
    let (entity, alias) =
        find_alias(request.context, EntityLookup::AliasId(id))?.ok_or(NOT_FOUND)?;
    Ok(Reply::json(
        to_json(request, entity.id, &alias)?.to_string(),
    ))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id: Option<AliasId> = fields::id_to_write(request)?;
    // An empty `canonical_id` counts as omitted, so the legacy name can still supply the ID.
    let mut ids = CANONICAL_ID
        .spellings()
        .map(|field| fields::id(request, &field));
    let entity = ids.find_map(Result::transpose).transpose()?;

    let before = match id {
        Some(id) => find_alias(request.context, EntityLookup::AliasId(id))?,
        None => None,
    };
    let (old_mount, old_name) = before.map(|(_, alias)| (alias.mount, alias.name)).unzip();
    let mount = non_empty_text(request, &MOUNT_ACCESSOR)?.or(old_mount);
    let name = non_empty_text(request, &NAME)?.or(old_name);

    let change = AliasChange {
        entity,
        name: match (&mount, name) {
            (Some(mount), Some(name)) => Some(normalize_name(request, mount, &name)?),
            (_, name) => name,
        },
        mount,
        custom_metadata: meta(request, &CUSTOM_METADATA)?,
    };
    let plan = identity::write_alias(request.context, id, change, request.random)?;
    request.txn.append(plan.txn);

    let (entity, alias) = plan.response;
    let entity = entity.to_string();
    let alias = alias.to_string();
    Ok(Reply::json(
        json!({ "canonical_id": entity, "id": alias }).to_string(),
    ))
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if let Some(id) = AliasId::parse(request.segment("id")) {
        let plan = identity::delete_alias(request.context, id, request.random)?;
        request.txn.append(plan.txn);
    }
    Ok(Reply::default())
}

/// Normalizes an alias name as the auth method with this accessor does, so that its logins find the
/// alias. At a mount whose aliases match in any case, the name keeps its spelling.
pub(super) fn normalize_name(
    scope: &Scope<'_>,
    accessor: &str,
    name: &str,
) -> Result<String, RequestError> {
    let mount = identity::auth_mount(scope.context, accessor)?;
    let mount = mount.filter(|mount| !mount.case_insensitive_aliases);
    let login_support = mount.as_ref().and_then(LoginSupport::for_mount);
    Ok(login_support.map_or_else(|| name.to_owned(), |support| support.normalize_name(name)))
}

/// Describes the alias of the entity or group `owner`.
pub(super) fn to_json(
    scope: &Scope<'_>,
    owner: impl ToString,
    alias: &AliasRecord,
) -> Result<Value, RequestError> {
    let mut data = list_details(scope, owner, alias)?;
    data["creation_time"] = json!(time(alias.created));
    data["last_update_time"] = json!(time(alias.updated));
    data["merged_from_canonical_ids"] = Value::Null;
    data["namespace_id"] = json!(scope.namespace_id());

    Ok(data)
}

/// Returns an alias's `key_info` in the list of aliases.
fn list_details(
    scope: &Scope<'_>,
    owner: impl ToString,
    alias: &AliasRecord,
) -> Result<Value, RequestError> {
    let mut details = summary(scope, alias)?;
    details["canonical_id"] = json!(owner.to_string());
    details["custom_metadata"] = meta_json(&alias.custom_metadata);
    details["metadata"] = meta_json(&alias.metadata);
    // Every alias is replicated.
    details["local"] = json!(false);

    Ok(details)
}

/// Returns an alias's ID, name and auth method.
pub(super) fn summary(scope: &Scope<'_>, alias: &AliasRecord) -> Result<Value, RequestError> {
    // An alias outlives its auth method.
    let mount = identity::auth_mount(scope.context, &alias.mount)?;
    let mount = mount.as_ref();
    let path = mount.map(|mount| format!("{}/", mount.path.as_str()));

    Ok(json!({
        "id": alias.id.to_string(),
        "mount_accessor": alias.mount,
        "mount_path": path.unwrap_or_default(),
        "mount_type": mount.map_or("", |mount| mount.backend.as_str()),
        "name": alias.name,
    }))
}
