//! The settings of a cert auth mount.

use serde_json::json;
use tenure_core::request_error::RequestError;

use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    records::Record,
    request::{Request, Scope},
};

const DISABLE_BINDING: Field = Field::new(
    "disable_binding",
    FieldKind::Bool,
    "If true, a token can be renewed without the certificate that it was issued for. Revocation \
     is still checked.",
);
const ALIAS_METADATA: Field = Field::new(
    "enable_identity_alias_metadata",
    FieldKind::Bool,
    "If true, a login copies the token's metadata to the entity alias, for policy templates.",
);
const FAILURE_METADATA: Field = Field::new(
    "enable_metadata_on_failures",
    FieldKind::Bool,
    "If true, the error of a failed login includes the certificate's common name and serial \
     number.",
);
const OCSP_CACHE_SIZE: Field = Field::new(
    "ocsp_cache_size",
    FieldKind::Number,
    "Stored for compatibility. OCSP responses are not cached.",
);
const ROLE_CACHE_SIZE: Field = Field::new(
    "role_cache_size",
    FieldKind::Number,
    "Stored for compatibility. Roles are read at each login.",
);

pub(super) const FIELDS: &[Field] = &[
    DISABLE_BINDING,
    ALIAS_METADATA,
    FAILURE_METADATA,
    OCSP_CACHE_SIZE,
    ROLE_CACHE_SIZE,
];

/// The stored settings.
#[derive(prost::Message)]
pub(super) struct Config {
    #[prost(bool, tag = "1")]
    pub disable_binding: bool,
    #[prost(bool, tag = "2")]
    pub alias_metadata: bool,
    #[prost(bool, tag = "3")]
    pub failure_metadata: bool,
    #[prost(uint64, tag = "4")]
    ocsp_cache_size: u64,
    #[prost(uint64, tag = "5")]
    role_cache_size: u64,
}

impl Record for Config {
    const KIND: u8 = 0;
}

impl Config {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get("")?.unwrap_or_default())
    }
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let data = json!({
        DISABLE_BINDING.name: config.disable_binding,
        ALIAS_METADATA.name: config.alias_metadata,
        FAILURE_METADATA.name: config.failure_metadata,
        OCSP_CACHE_SIZE.name: config.ocsp_cache_size,
        ROLE_CACHE_SIZE.name: config.role_cache_size,
    });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let (mut config, mut reply) = (Config::load(request)?, Reply::default());
    for (field, stored) in [
        (DISABLE_BINDING, &mut config.disable_binding),
        (ALIAS_METADATA, &mut config.alias_metadata),
        (FAILURE_METADATA, &mut config.failure_metadata),
    ] {
        *stored = request.boolean(&field)?.unwrap_or(*stored);
    }
    for (field, stored) in [
        (OCSP_CACHE_SIZE, &mut config.ocsp_cache_size),
        (ROLE_CACHE_SIZE, &mut config.role_cache_size),
    ] {
        let size = request.number(&field)?;
        if size.is_some_and(|size| size > 0) {
            let warning = format!("{} has no effect: there is no such cache", field.name);
            reply.warnings.push(warning);
        }
        *stored = size.unwrap_or(*stored);
    }
    request.put("", &config)?;
    Ok(reply)
}
