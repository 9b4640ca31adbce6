//! Endpoints for entities.

use std::sync::Arc;

use serde_json::{Value, json};
use tenure_core::{
    identity::{self, EarlierEntity, EntityChange, EntityLookup, ResolvedEntity, Succession},
    request_error::RequestError,
    state::{Entities, EntityRecord, GroupRecord},
    types::{AliasId, EntityId},
};

use super::{
    alias,
    fields::{
        self, ALIASES_TO_KEEP, Criterion, DISABLED, FORCE, FROM_ENTITIES, METADATA, TO_ENTITY,
    },
    ids_or_null, list_by, list_page, meta_json, mfa,
};
use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    json::time,
    request::{Request, Scope},
};

fn find(
    scope: &Scope<'_>,
    criterion: &Criterion,
) -> Result<Option<Arc<EntityRecord>>, RequestError> {
    let context = scope.context;
    let found = match criterion {
        Criterion::Id(id) => EntityId::parse(id).map(|id| identity::read(context, &id)),
        Criterion::Name(name) => Some(identity::find(context, EntityLookup::Entity(name))),
        Criterion::AliasId(id) => {
            AliasId::parse(id).map(|id| identity::find(context, EntityLookup::AliasId(id)))
        }
        Criterion::Alias(mount, name) => {
            let name = alias::normalize_name(scope, mount, name)?;
            Some(identity::find(context, EntityLookup::Alias(mount, &name)))
        }
    };
    Ok(found.transpose()?.flatten())
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let entity = find(request, &Criterion::from_path(request))?.ok_or(NOT_FOUND)?;
    reply(request, entity)
}

/// Looks up an entity. Returns an empty response if there is no match.
pub(super) fn look_up(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    match find(request, &Criterion::from_fields(request)?)? {
        Some(entity) => reply(request, entity),
        None => Ok(Reply::default()),
    }
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id: Option<EntityId> = fields::id_to_write(request)?;
    fields::check_id_matches_path(request, id, |name| {
        Ok(find(request, name)?.map(|entity| entity.id))
    })?;

    let change = EntityChange {
        name: fields::name_to_write(request)?,
        disabled: request.boolean(&DISABLED)?,
        metadata: fields::meta(request, &METADATA)?,
        policies: fields::policies(request)?,
    };
    let plan = identity::write(request.context, id.as_ref(), change, request.random)?;
    request.txn.append(plan.txn);

    let written = plan.response;
    if !written.is_new {
        return Ok(Reply::default());
    }

    let id = written.entity.id.to_string();
    let name = written.entity.name;
    let data = json!({ "aliases": null, "id": id, "name": name });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if let Some(entity) = find(request, &Criterion::from_path(request))? {
        let plan = identity::delete(request.context, &entity.id, request.random)?;
        request.txn.append(plan.txn);
        mfa::delete_entity(request, entity.id)?;
    }
    Ok(Reply::default())
}

pub(super) fn merge(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let target = fields::parse_id(&TO_ENTITY, &request.text(&TO_ENTITY)?.unwrap_or_default())?;
    let sources: Vec<EntityId> = fields::ids(request, &FROM_ENTITIES)?.unwrap_or_default();
    let keep: Vec<AliasId> = fields::ids(request, &ALIASES_TO_KEEP)?.unwrap_or_default();
    let plan = identity::merge(request.context, target, &sources, &keep, request.random)?;
    request.txn.append(plan.txn);

    let is_forced = request.boolean(&FORCE)?.unwrap_or(false);
    mfa::merge_entities(request, target, &sources, is_forced)?;
    Ok(Reply::default())
}

pub(super) fn list_ids(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.cached_list("entity/id", || read_id_page(request))
}

fn read_id_page(request: &Request<'_>) -> Result<Reply, RequestError> {
    let methods = mfa::method_ids(request)?;

    list_page::<Entities>(request, |entity, reply| {
        let id = entity.id.to_string();
        let details = list_details(request, &methods, entity)?;

        reply.key_info.insert(id.clone(), details);
        reply.keys.push(id);
        Ok(())
    })
}

/// Returns an entity's `key_info`. Formatting it as text avoids a map for each entity.
fn list_details(
    request: &Request<'_>,
    method_ids: &[String],
    entity: EntityRecord,
) -> Result<String, RequestError> {
    let aliases = if entity.aliases.is_empty() {
        String::new()
    } else {
        let summaries = entity
            .aliases
            .iter()
            .map(|one| alias::summary(request, one));
        format!(r#""aliases":{},"#, summaries.collect::<Result<Value, _>>()?)
    };

    let disabled = entity.disabled;
    let merged = ids_or_null(&entity.merged_ids);
    let methods = Value::from(mfa::enrolled_methods_for_list(
        request, method_ids, entity.id,
    )?);
    let name = Value::from(entity.name);

    Ok(format!(
        r#"{{{aliases}"disabled":{disabled},"merged_entity_ids":{merged},"mfa_method_ids":{methods},"name":{name}}}"#
    ))
}

pub(super) fn list_names(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.cached_list("entity/name", || {
        list_by::<Entities>(request, |entity| vec![entity.name])
    })
}

fn reply(request: &Request<'_>, entity: Arc<EntityRecord>) -> Result<Reply, RequestError> {
    let resolved = ResolvedEntity::new(request.context, entity)?;
    let entity = resolved.record();
    let (direct, inherited) = resolved.direct_and_inherited_groups();
    let ids = |groups: &[Arc<GroupRecord>]| -> Value {
        groups.iter().map(|group| group.id.to_string()).collect()
    };
    let aliases = entity
        .aliases
        .iter()
        .map(|alias| alias::to_json(request, entity.id, alias));
    let lineage = identity::lineage(request.context, entity)?;
    let methods = mfa::method_ids(request)?;

    let data = json!({
        "aliases": aliases.collect::<Result<Vec<_>, _>>()?,
        "creation_time": time(entity.created),
        "direct_group_ids": ids(direct),
        "disabled": entity.disabled,
        "earlier_entities": Value::from_iter(lineage.earlier.iter().map(earlier_json)),
        "earlier_entities_complete": lineage.is_complete,
        "group_ids": ids(resolved.groups()),
        "id": entity.id.to_string(),
        "inherited_group_ids": ids(inherited),
        "last_update_time": time(entity.updated),
        "merged_entity_ids": ids_or_null(&entity.merged_ids),
        "metadata": meta_json(&entity.metadata),
        "mfa_method_ids": mfa::enrolled_methods(request, &methods, entity.id)?,
        "name": entity.name,
        "namespace_id": request.namespace_id(),
        "policies": entity.policies.items(),
    });
    Ok(Reply::json(data.to_string()))
}

fn earlier_json(entity: &EarlierEntity) -> Value {
    json!({
        "all_aliases_moved": entity.succession == Succession::AllMoved,
        "id": entity.id.to_string(),
        "merged_entity_ids": Value::from_iter(entity.merged_ids.iter().map(ToString::to_string)),
        "name": entity.name,
    })
}
