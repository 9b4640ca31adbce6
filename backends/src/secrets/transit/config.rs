//! The mount's settings: `config/keys` and `cache-config`. Tenure has no per-mount key cache, so its
//! size is only stored and returned, for tools such as Terraform that manage it.

use tenure_core::request_error::RequestError;

use crate::{
    backend::Reply,
    declare::{Declared, record},
    fields::Field,
    records::Record,
    request::{Request, Scope},
};

/// The smallest cache size that Vault accepts.
const CACHE_SIZE_MIN: u64 = 10;

pub(super) const KEYS_FIELDS: &[Field] = &[Settings::FIELD.disable_upsert];
pub(super) const CACHE_FIELDS: &[Field] = &[Settings::FIELD.size];

record! {
    pub(super) struct Settings {
        /// If true, encrypt does not create missing keys.
        #[prost(bool, tag = 1)]
        pub disable_upsert: bool = Bool.restricts();
        /// Stored without effect: 0 (the default), or at least 10.
        #[prost(uint64, tag = 2)]
        size: u64 = Number, check(check_cache_size);
    }
}

impl Record for Settings {
    const KIND: u8 = 2;
}

impl Settings {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get("")?.unwrap_or_default())
    }

    fn write(mut self, request: &mut Request<'_>, fields: &[Field]) -> Result<Reply, RequestError> {
        self.update_only(request, fields)?;
        request.put("", &self)?;
        Ok(self.to_reply_only(fields))
    }
}

fn check_cache_size(field: &Field, size: u64) -> Result<u64, RequestError> {
    if (1..CACHE_SIZE_MIN).contains(&size) {
        let problem = format!("must be 0 or at least {CACHE_SIZE_MIN}");
        return Err(RequestError::argument(field.name, problem));
    }
    Ok(size)
}

pub(super) fn read_keys(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Settings::load(request)?.to_reply_only(KEYS_FIELDS))
}

pub(super) fn write_keys(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Settings::load(request)?.write(request, KEYS_FIELDS)
}

pub(super) fn read_cache(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Settings::load(request)?.to_reply_only(CACHE_FIELDS))
}

pub(super) fn write_cache(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut settings = Settings::load(request)?;
    // An omitted size is reset.
    settings.size = 0;
    settings.write(request, CACHE_FIELDS)
}
