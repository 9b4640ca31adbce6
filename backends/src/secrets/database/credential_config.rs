//! The `credential_config` and `credential_type` of dynamic and static roles. Only the name of a
//! password policy is stored. If it is empty, the connection's policy applies.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use crate::{fields::Field, request::Request, setting::Parsed};

const POLICY: &str = "password_policy";

pub(super) fn parse_policy(request: &Request<'_>, field: &Field) -> Parsed<String> {
    let config = request.map(field)?;
    Ok(config.map(|mut config| config.remove(POLICY).flatten().unwrap_or_default()))
}

pub(super) fn show_policy(name: &impl AsRef<str>, _: &Field) -> Value {
    json!({ POLICY: name.as_ref() })
}

/// Adds the only supported `credential_type` to a role's response.
pub(super) fn add_type<R>(_: &R, data: &mut Value) {
    data["credential_type"] = "password".into();
}

/// Returns a warning that names the keys which do not apply to passwords.
pub(super) fn warning(
    request: &Request<'_>,
    field: &Field,
) -> Result<Option<String>, RequestError> {
    let config = request.map(field)?.unwrap_or_default();
    let ignored = config.keys().filter(|key| *key != POLICY);
    // The client chooses the names, so their number and length are bounded here.
    let names: Vec<_> = ignored.take(8).map(|key| format!("{key:.64}")).collect();
    let warning = format!("{}: ignored keys {names:?}", field.name);
    Ok((!names.is_empty()).then_some(warning))
}
