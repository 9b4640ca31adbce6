//! Parses and checks the settings that the AWS secrets engine and the AWS auth method share.

use tenure_core::request_error::RequestError;
use tenure_url::HttpUrl;

use crate::{fields::Field, limits::AWS_RETRIES_MAX, request::Request, setting::Parsed};

/// Checks an access key ID and its secret after an update. They must be set together, so a new ID
/// does not inherit the secret of `old_id`.
pub(crate) fn check_keys(
    request: &Request<'_>,
    old_id: &str,
    (id_field, id): (Field, &str),
    (secret_field, secret): (Field, &mut String),
) -> Result<(), RequestError> {
    if id != old_id && request.secret(&secret_field)?.is_none() {
        secret.clear();
    }
    let is_graphic = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
    let (field, problem) = match (id, secret.as_str()) {
        _ if !is_graphic(id) => (id_field, "contains invalid characters"),
        _ if !is_graphic(secret) => (secret_field, "contains invalid characters"),
        ("", "") => return Ok(()),
        ("", _) => (id_field, "is required when the secret key is set"),
        (_, "") => (secret_field, "is required when the access key is set"),
        _ => return Ok(()),
    };
    Err(RequestError::argument(field.name, problem))
}

/// Returns whether `text` has the length and the characters that a configured region may have.
pub(crate) fn has_region_syntax(text: &str) -> bool {
    let is_valid = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    text.len() <= 64 && text.chars().all(is_valid)
}

/// Checks a region. It becomes part of host names, so its characters are restricted.
pub(crate) fn check_region(field: &Field, region: String) -> Result<String, RequestError> {
    if !has_region_syntax(&region) {
        let problem = "must be at most 64 lower-case letters, digits and dashes";
        return Err(RequestError::argument(field.name, problem));
    }
    Ok(region)
}

/// Parses a service endpoint. A bare host means HTTPS, as in the AWS SDKs.
pub(crate) fn parse_endpoint(request: &Request<'_>, field: &Field) -> Parsed<String> {
    let url = match request.text(field)? {
        Some(url) if !url.is_empty() => url,
        unset => return Ok(unset),
    };
    HttpUrl::parse_or_https(&url)
        .and_then(HttpUrl::require_no_path)
        .map_err(|problem| RequestError::argument(field.name, problem))?;
    Ok(Some(url))
}

/// Parses `max_retries`. `Some(None)` selects the default.
pub(crate) fn parse_max_retries(request: &Request<'_>, field: &Field) -> Parsed<Option<u32>> {
    let Some(text) = request.text(field)? else {
        return Ok(None);
    };
    match text.parse() {
        _ if text == "-1" || text.is_empty() => Ok(Some(None)),
        Ok(number @ ..=AWS_RETRIES_MAX) => Ok(Some(Some(number))),
        _ => {
            let problem = format!("must be 0 to {AWS_RETRIES_MAX}, or -1 for the default");
            Err(RequestError::argument(field.name, problem))
        }
    }
}

/// Returns a warning for each of the request's `endpoints` that uses plain HTTP to a non-loopback
/// address, and for each field in `without_effect` that it sets.
pub(crate) fn warnings(
    request: &Request<'_>,
    endpoints: &[Field],
    without_effect: &[Field],
) -> Result<Vec<String>, RequestError> {
    let mut warnings = Vec::new();
    for field in endpoints {
        let url = HttpUrl::parse_or_https(&request.text(field)?.unwrap_or_default());
        if url.is_ok_and(|url| !url.is_tls() && !url.is_loopback()) {
            warnings.push(format!(
                "{}: the endpoint does not use TLS, so anyone on the network path can read and \
                 forge its responses",
                field.name
            ));
        }
    }
    for field in without_effect {
        if !request.statements(field)?.unwrap_or_default().is_empty() {
            warnings.push(format!("{} has no effect", field.name));
        }
    }
    Ok(warnings)
}
