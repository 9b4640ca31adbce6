//! Endpoints for group aliases, which are the names of external groups in auth methods.

use serde_json::json;
use tenure_core::{
    identity::{self, GroupAliasChange, GroupLookup},
    request_error::RequestError,
    state::Groups,
    types::AliasId,
};

use super::{
    alias::to_json,
    fields::{self, GROUP_ID, MOUNT_ACCESSOR, NAME, non_empty_text},
    list_with_details,
};
use crate::{backend::Reply, errors::NOT_FOUND, request::Request};

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.cached_list("group-alias/id", || read_page(request))
}

fn read_page(request: &Request<'_>) -> Result<Reply, RequestError> {
    list_with_details::<Groups>(request, |group| match &group.alias {
        Some(alias) => {
            let details = to_json(request, group.id, alias)?;
            Ok(vec![(alias.id.to_string(), details)])
        }
        None => Ok(Vec::new()),
    })
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id = AliasId::parse(request.segment("id")).ok_or(NOT_FOUND)?;
    let group =
        identity::find_group(request.context, GroupLookup::AliasId(id))?.ok_or(NOT_FOUND)?;
    let alias = group.alias.as_ref().ok_or(NOT_FOUND)?;
    Ok(Reply::json(to_json(request, group.id, alias)?.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id = fields::id_to_write(request)?;
    let change = GroupAliasChange {
        group: fields::id(request, &GROUP_ID)?,
        mount: non_empty_text(request, &MOUNT_ACCESSOR)?,
        name: non_empty_text(request, &NAME)?,
    };
    let plan = identity::write_group_alias(request.context, id, change, request.random)?;
    request.txn.append(plan.txn);
    let (group, alias) = plan.response;
    let data = json!({ "canonical_id": group.to_string(), "id": alias.to_string() });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if let Some(id) = AliasId::parse(request.segment("id")) {
        let plan = identity::delete_group_alias(request.context, id, request.random)?;
        request.txn.append(plan.txn);
    }
    Ok(Reply::default())
}
