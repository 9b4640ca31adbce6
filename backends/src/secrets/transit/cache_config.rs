//! The `cache-config` endpoints. Tenure has no per-mount key cache to size, so the value is only
//! stored and returned, for tools such as Terraform that manage it.

use serde_json::json;
use tenure_core::{
    cluster_version::{self, ClusterVersion},
    request_error::RequestError,
};

use super::manage::Settings;
use crate::{
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    request::Request,
};

/// The smallest limit that Vault accepts.
const SIZE_MIN: u64 = 10;

const SIZE: Field = Field::new(
    "size",
    FieldKind::Number,
    "Stored without effect: 0 (the default), or at least 10.",
);

pub(super) const READ: Endpoint = Endpoint::new(
    Verb::Read,
    "cache-config",
    read,
    "Read the stored size of Vault's key cache.",
);
pub(super) const WRITE: Endpoint = Endpoint {
    fields: &[SIZE],
    ..Endpoint::new(
        Verb::Write,
        "cache-config",
        write,
        "Store the size of Vault's key cache. Tenure has no such cache.",
    )
};

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let settings = request.get::<Settings>("")?.unwrap_or_default();
    Ok(reply(&settings))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut settings = request.get::<Settings>("")?.unwrap_or_default();
    settings.cache_size = request.number(&SIZE)?.unwrap_or(0);
    match settings.cache_size {
        0 => {}
        1..SIZE_MIN => {
            let problem = format!("must be 0 or at least {SIZE_MIN}");
            return Err(RequestError::argument(SIZE.name, problem));
        }
        _ => cluster_version::require(request.context.view, ClusterVersion::V5, "a cache size")?,
    }
    request.put("", &settings)?;
    Ok(reply(&settings))
}

fn reply(settings: &Settings) -> Reply {
    Reply::json(json!({ SIZE.name: settings.cache_size }).to_string())
}
