//! Endpoints for entity aliases, which are an entity's names in auth methods.

use serde_json::{Value, json};
use tenure_core::{
    identity::{self, AliasChange, EntityLookup, find_alias},
    request_error::RequestError,
    state::{AliasRecord, EntityRecord},
    types::{AliasId, EntityId},
};

use super::{
    CANONICAL_ID, CUSTOM_METADATA, ENTITY_ID, ID, MOUNT_ACCESSOR, NAME, list_by, meta, meta_json,
    non_empty_text,
};
use crate::{
    backend::{LoginSupport, Reply},
    errors::NOT_FOUND,
    json::time,
    request::{Request, Scope},
};

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    list_by(request, |entity| {
        let aliases = entity.aliases.iter();
        aliases.map(|alias| alias.id.to_string()).collect()
    })
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id = AliasId::parse(request.segment("id")).ok_or(NOT_FOUND)?;
    let (entity, alias) =
        find_alias(request.context, EntityLookup::AliasId(id))?.ok_or(NOT_FOUND)?;
    Ok(Reply::json(to_json(request, &entity, &alias)?.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id = match request.segment("id") {
        "" => non_empty_text(request, &ID)?,
        id => Some(id.to_owned()),
    };
    let id = id.map(|id| {
        AliasId::parse(&id).ok_or_else(|| RequestError::argument("id", "no alias has this ID"))
    });
    let entity = non_empty_text(request, &CANONICAL_ID)?.or(non_empty_text(request, &ENTITY_ID)?);
    let entity = entity.map(|id| {
        EntityId::parse(&id)
            .ok_or_else(|| RequestError::argument(CANONICAL_ID.name, "no entity has this ID"))
    });
    let id = id.transpose()?;
    let before = match id {
        Some(id) => find_alias(request.context, EntityLookup::AliasId(id))?,
        None => None,
    };
    let (old_mount, old_name) = before.map(|(_, alias)| (alias.mount, alias.name)).unzip();
    let mount = non_empty_text(request, &MOUNT_ACCESSOR)?.or(old_mount);
    let name = non_empty_text(request, &NAME)?.or(old_name);
    let change = AliasChange {
        entity: entity.transpose()?,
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
    let (entity, alias) = (entity.to_string(), alias.to_string());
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
/// alias.
pub(super) fn normalize_name(
    scope: &Scope<'_>,
    accessor: &str,
    name: &str,
) -> Result<String, RequestError> {
    let mounts = scope.context.cache.mounts.singleton(scope.context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    let mount = mounts.find(|mount| mount.accessor == accessor);
    let login_support = mount.and_then(LoginSupport::for_mount);
    Ok(login_support.map_or_else(|| name.to_owned(), |support| support.normalize_name(name)))
}

pub(super) fn to_json(
    scope: &Scope<'_>,
    entity: &EntityRecord,
    alias: &AliasRecord,
) -> Result<Value, RequestError> {
    let mounts = scope.context.cache.mounts.singleton(scope.context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    // An alias outlives its auth method.
    let mount = mounts.find(|mount| mount.accessor == alias.mount);
    let path = mount.map(|mount| format!("{}/", mount.path.as_str()));
    Ok(json!({
        "canonical_id": entity.id.to_string(),
        "creation_time": time(alias.created),
        "custom_metadata": meta_json(&alias.custom_metadata),
        "id": alias.id.to_string(),
        "last_update_time": time(alias.updated),
        "metadata": meta_json(&alias.metadata),
        "mount_accessor": alias.mount,
        "mount_path": path.unwrap_or_default(),
        "mount_type": mount.map_or("", |mount| mount.backend.as_str()),
        "name": alias.name,
    }))
}
