//! Endpoints for groups.

use std::sync::Arc;

use serde_json::json;
use tenure_core::{
    identity::{self, GroupChange, GroupLookup, find_group},
    request_error::RequestError,
    state::{GroupRecord, Groups, Member},
    types::{AliasId, GroupId},
};

use super::{
    alias,
    fields::{self, Criterion, GROUP_TYPE, MEMBER_ENTITIES, MEMBER_GROUPS, METADATA},
    ids_or_null, list_by, list_with_details, meta_json,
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
) -> Result<Option<Arc<GroupRecord>>, RequestError> {
    let lookup = match criterion {
        Criterion::Id(id) => GroupId::parse(id).map(GroupLookup::Id),
        Criterion::Name(name) => Some(GroupLookup::Name(name)),
        Criterion::AliasId(id) => AliasId::parse(id).map(GroupLookup::AliasId),
        Criterion::Alias(mount, name) => Some(GroupLookup::Alias(mount, name)),
    };
    let found = lookup.map(|lookup| find_group(scope.context, lookup));
    Ok(found.transpose()?.flatten())
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let group = find(request, &Criterion::from_path(request))?.ok_or(NOT_FOUND)?;
    reply(request, &group)
}

/// Looks up a group. Returns an empty response if there is no match.
pub(super) fn look_up(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    match find(request, &Criterion::from_fields(request)?)? {
        Some(group) => reply(request, &group),
        None => Ok(Reply::default()),
    }
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id: Option<GroupId> = fields::id_to_write(request)?;
    fields::check_id_matches_path(request, id, |name| {
        Ok(find(request, name)?.map(|group| group.id))
    })?;

    let change = GroupChange {
        name: fields::name_to_write(request)?,
        external: fields::non_empty_text(request, &GROUP_TYPE)?.map(|kind| kind == "external"),
        metadata: fields::meta(request, &METADATA)?,
        policies: fields::policies(request)?,
        member_entities: fields::ids(request, &MEMBER_ENTITIES)?,
        member_groups: fields::ids(request, &MEMBER_GROUPS)?,
    };
    let plan = identity::write_group(request.context, id, change, request.random)?;
    request.txn.append(plan.txn);

    let written = plan.response;
    if !written.is_new {
        return Ok(Reply::default());
    }

    let data = json!({ "id": written.id.to_string(), "name": written.name });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if let Some(group) = find(request, &Criterion::from_path(request))? {
        let plan = identity::delete_group(request.context, group.id)?;
        request.txn.append(plan.txn);
    }
    Ok(Reply::default())
}

pub(super) fn list_ids(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.cached_list("group/id", || read_id_page(request))
}

fn read_id_page(request: &Request<'_>) -> Result<Reply, RequestError> {
    let view = request.context.view;

    list_with_details::<Groups>(request, |group| {
        let mut details = json!({
            "name": group.name,
            "num_member_entities": identity::count_member_entities(view, group.id)?,
            "num_parent_groups": identity::count_parent_groups(view, group.id)?,
        });
        if let Some(alias) = &group.alias {
            details["alias"] = alias::to_json(request, group.id, alias)?;
        }
        Ok(vec![(group.id.to_string(), details)])
    })
}

pub(super) fn list_names(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.cached_list("group/name", || {
        list_by::<Groups>(request, |group| vec![group.name])
    })
}

fn reply(scope: &Scope<'_>, group: &GroupRecord) -> Result<Reply, RequestError> {
    let members = identity::direct_members(scope.context.view, group.id)?;
    let parents = identity::direct_groups(scope.context, Member::Group(group.id))?;
    let parents: Vec<_> = parents.iter().map(|parent| parent.id).collect();
    let alias = match &group.alias {
        Some(alias) => alias::to_json(scope, group.id, alias)?,
        None => json!({}),
    };

    // Vault's clients expect `null` for an external group that nobody has joined.
    let entities = if members.entities.is_empty() && !group.external {
        json!([])
    } else {
        ids_or_null(&members.entities)
    };

    let data = json!({
        "alias": alias,
        "creation_time": time(group.created),
        "id": group.id.to_string(),
        "last_update_time": time(group.updated),
        "member_entity_ids": entities,
        "member_group_ids": ids_or_null(&members.groups),
        "metadata": meta_json(&group.metadata),
        "modify_index": group.modify_index,
        "name": group.name,
        "namespace_id": scope.namespace_id(),
        "parent_group_ids": ids_or_null(&parents),
        "policies": group.policies.items(),
        "type": if group.external { "external" } else { "internal" },
    });
    Ok(Reply::json(data.to_string()))
}
