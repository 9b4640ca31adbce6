//! Generates and validates TOTP codes (RFC 6238), using cluster time.

use aws_lc_rs::hmac;
use serde_json::json;
use tenure_core::{
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
    types::{Secret, Ttl, UnixMillis},
};

use super::key::{self, Key, SKEW_MAX};
use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    json::go_duration,
    request::Request,
};

const CODE: Field = Field::new("code", FieldKind::Text, "Code to validate.")
    .required()
    .secret()
    .unmasked();

pub(super) const FIELDS: [Field; 1] = [CODE];

fn require_key(request: &Request<'_>) -> Result<Key, RequestError> {
    key::find(request)?.ok_or_else(|| RequestError::invalid("unknown key"))
}

/// Returns the code for a time step, counted from the Unix epoch.
pub(super) fn code(key: &Key, time_step: u64) -> Result<String, RequestError> {
    let malformed = || ReadError::Malformed {
        table: BackendRows::NAME,
    };
    let secret = hmac::Key::new(
        key.hmac_algorithm().ok_or_else(malformed)?,
        key.secret.expose(),
    );
    let digest = hmac::sign(&secret, &time_step.to_be_bytes());

    // Dynamic truncation: the digest's last four bits give the offset of the number.
    let offset = digest
        .as_ref()
        .last()
        .map_or(0, |last| usize::from(last & 0x0f));
    let number = digest
        .as_ref()
        .get(offset..offset + 4)
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(malformed)?;
    let number = u64::from(u32::from_be_bytes(number) & 0x7fff_ffff);

    let digits = key.digits as usize;
    Ok(format!("{:0digits$}", number % 10_u64.pow(key.digits)))
}

impl Key {
    /// Returns the time steps within the key's skew whose code is `submitted`, in ascending order.
    /// Two time steps may have the same code.
    pub fn matching_time_steps(
        &self,
        submitted: &Secret<String>,
        now: UnixMillis,
    ) -> Result<Vec<u64>, RequestError> {
        let current = now.as_seconds() / self.period_s.max(1);

        let mut matching = Vec::new();
        for time_step in current.saturating_sub(self.skew)..=current.saturating_add(self.skew) {
            if Secret::new(code(self, time_step)?) == *submitted {
                matching.push(time_step);
            }
        }

        Ok(matching)
    }
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let key = require_key(request)?;
    let now = request.context.now.as_seconds();
    let time_step = now / key.period_s.max(1);
    let data = json!({
        "code": code(&key, time_step)?,
        "generated": now,
        "expire_time": (time_step + 1).saturating_mul(key.period_s),
        "period": go_duration(Ttl::from_seconds(key.period_s).ok()),
    });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn validate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut key = require_key(request)?;
    let submitted = request
        .secret(&CODE)?
        .filter(|code| code.expose().len() == key.digits as usize);
    let submitted = submitted.ok_or_else(|| {
        RequestError::argument(CODE.name, "invalid number of digits for the code")
    })?;

    let current_step = request.context.now.as_seconds() / key.period_s.max(1);
    let matching = key.matching_time_steps(&submitted, request.context.now)?;
    if matching
        .iter()
        .any(|time_step| key.used_time_steps.contains(time_step))
    {
        return Err(RequestError::invalid(
            "code already used; wait until the next time period",
        ));
    }

    let is_valid = !matching.is_empty();
    if is_valid {
        // The use is committed before the response, so a concurrent request on any node is
        // rejected.
        let oldest = current_step.saturating_sub(SKEW_MAX);
        key.used_time_steps.retain(|time_step| *time_step >= oldest);
        key.used_time_steps.extend(matching);
        request.put(request.segment("name"), &key)?;
    }

    Ok(Reply::json(json!({ "valid": is_valid }).to_string()))
}
