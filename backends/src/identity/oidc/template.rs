//! The claim template of a role.

use serde_json::{Map, Value};
use tenure_core::{policy::Identity, request_error::RequestError};

use crate::{
    fields::Field,
    jose::claims::{self, Quoted, SAMPLE_TIME},
};

/// The claims that a template cannot set.
const RESERVED: [&str; 10] = [
    "iat",
    "aud",
    "exp",
    "iss",
    "sub",
    "namespace",
    "nonce",
    "auth_time",
    "at_hash",
    "c_hash",
];

/// Validates a template, and returns it without any base64 encoding.
pub(super) fn check(field: &Field, text: String) -> Result<String, RequestError> {
    let template = claims::decode(text);
    render(&template, &Identity::default(), SAMPLE_TIME)
        .map_err(|problem| RequestError::argument(field.name, problem))?;
    Ok(template)
}

/// Returns a template's claims for an entity, at the Unix time `now`.
pub(crate) fn render(
    template: &str,
    identity: &Identity,
    now: u64,
) -> Result<Map<String, Value>, String> {
    let claims = claims::render(template, identity, now, Quoted::Rejected)?;
    claims::check_reserved(&claims, &RESERVED)?;
    Ok(claims)
}
