//! The settings of a cert auth mount.

use tenure_core::request_error::RequestError;

use crate::{
    backend::Reply,
    declare::{Declared, record},
    records::Record,
    request::{Request, Scope},
};

record! {
    /// The stored settings.
    pub(super) struct Config {
        /// If true, a token can be renewed without the certificate that it was issued for.
        /// Revocation is still checked.
        #[prost(bool, tag = 1)]
        pub disable_binding: bool = Bool;
        /// If true, a login copies the token's metadata to the entity alias, for policy templates.
        #[prost(bool, tag = 2)]
        pub alias_metadata: bool = Bool.named("enable_identity_alias_metadata");
        /// If true, the error of a failed login includes the certificate's common name and serial
        /// number.
        #[prost(bool, tag = 3)]
        pub failure_metadata: bool = Bool.named("enable_metadata_on_failures");
        /// Stored for compatibility. OCSP responses are not cached.
        #[prost(uint64, tag = 4)]
        ocsp_cache_size: u64 = Number;
        /// Stored for compatibility. Roles are read at each login.
        #[prost(uint64, tag = 5)]
        role_cache_size: u64 = Number;
    }
}

impl Record for Config {
    const KIND: u8 = 0;
}

impl Config {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get("")?.unwrap_or_else(Self::with_defaults))
    }
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Config::load(request)?.to_reply())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::load(request)?;
    let mut reply = Reply::default();
    config.update(request)?;
    for field in [Config::FIELD.ocsp_cache_size, Config::FIELD.role_cache_size] {
        if request.number(&field)?.is_some_and(|size| size > 0) {
            let warning = format!("{} has no effect: there is no such cache", field.name);
            reply.warnings.push(warning);
        }
    }
    request.put("", &config)?;
    Ok(reply)
}
