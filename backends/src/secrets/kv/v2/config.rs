//! The `config` endpoint: settings for all secrets of a mount.

use serde_json::json;
use tenure_core::{request_error::RequestError, state::KvConfigs};

use super::{
    CAS_REQUIRED, DELETE_VERSION_AFTER, METADATA_CAS_REQUIRED, max_versions, stored_config,
};
use crate::{backend::Reply, json::go_duration, request::Request};

/// The `delete_version_after` value that represents disabled automatic deletion.
const DELETION_DISABLED: &str = "-1s";

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = stored_config(request)?;
    let delete_after = if config.keeps_versions {
        DELETION_DISABLED.to_owned()
    } else {
        go_duration(config.delete_after)
    };

    let data = json!({
        "cas_required": config.cas_required,
        "delete_version_after": delete_after,
        "max_versions": config.max_versions.unwrap_or(0),
        "metadata_cas_required": config.metadata_cas_required,
    });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = stored_config(request)?;
    if let Some(max) = max_versions(request)? {
        config.max_versions = max;
    }
    if let Some(required) = request.boolean(&CAS_REQUIRED)? {
        config.cas_required = required;
    }
    if let Some(required) = request.boolean(&METADATA_CAS_REQUIRED)? {
        config.metadata_cas_required = required;
    }
    if request.is_negative(&DELETE_VERSION_AFTER) {
        (config.delete_after, config.keeps_versions) = (None, true);
    } else if let Some(after) = request.duration(&DELETE_VERSION_AFTER)? {
        config.delete_after = Some(after).filter(|after| !after.is_zero());
        config.keeps_versions = false;
    }

    let barrier = request.context.view.barrier();
    let id = request.mount.id;
    request
        .txn
        .insert::<KvConfigs>(barrier, &id, &config, request.random)?;
    Ok(Reply::default())
}
