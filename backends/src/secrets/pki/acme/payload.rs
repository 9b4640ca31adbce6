//! Checks the members of signed payloads. Unknown members are ignored, as RFC 8555 requires.

use serde_json::Value;

use super::problem::{
    BAD_REVOCATION_REASON, INVALID_CONTACT, MALFORMED, Problem, REJECTED_IDENTIFIER,
    UNSUPPORTED_CONTACT, UNSUPPORTED_IDENTIFIER,
};
use crate::{
    jose::jws,
    limits::{ACME_CONTACT_BYTES_MAX, ACME_CONTACTS_MAX, ACME_ORDER_NAMES_MAX},
    secrets::pki::syntax,
};

/// Returns a string. A missing one is empty, because some clients send either for "not set".
pub(super) fn text<'a>(payload: &'a Value, name: &str) -> Result<&'a str, Problem> {
    match &payload[name] {
        Value::Null => Ok(""),
        Value::String(text) => Ok(text),
        _ => Err(MALFORMED.because(format!("{name}: must be a string"))),
    }
}

/// Returns a required member that is in base64url.
pub(super) fn bytes(payload: &Value, name: &str) -> Result<Vec<u8>, Problem> {
    let bytes = jws::decode(text(payload, name)?).filter(|bytes| !bytes.is_empty());
    bytes.ok_or_else(|| MALFORMED.because(format!("{name}: must be DER in base64url")))
}

/// Returns an account's contacts, if the payload sets them.
pub(super) fn contacts(payload: &Value) -> Result<Option<Vec<String>>, Problem> {
    let contacts = match &payload["contact"] {
        Value::Null => return Ok(None),
        Value::Array(all) if all.len() <= ACME_CONTACTS_MAX => all,
        _ => {
            let detail = format!("contact: must be a list of at most {ACME_CONTACTS_MAX} URLs");
            return Err(MALFORMED.because(detail));
        }
    };

    let check = |contact: &Value| {
        let url = contact.as_str().unwrap_or_default();
        let address = url.strip_prefix("mailto:");
        let address = address
            .ok_or_else(|| UNSUPPORTED_CONTACT.because("a contact must be a mailto: URL"))?;
        if url.len() > ACME_CONTACT_BYTES_MAX
            || address.contains([',', '?'])
            || syntax::email(address).is_none()
        {
            return Err(INVALID_CONTACT.because(format!(
                "a contact must be one e-mail address, in at most {ACME_CONTACT_BYTES_MAX} bytes"
            )));
        }
        Ok(url.to_owned())
    };
    contacts
        .iter()
        .map(check)
        .collect::<Result<_, _>>()
        .map(Some)
}

/// Returns the distinct names of a new order, as they were sent.
pub(super) fn order_names(payload: &Value) -> Result<Vec<String>, Problem> {
    if !text(payload, "notBefore")?.is_empty() || !text(payload, "notAfter")?.is_empty() {
        return Err(MALFORMED.because(
            "notBefore and notAfter are not supported, because the role sets the lifetime",
        ));
    }

    let identifiers = payload["identifiers"].as_array();
    let identifiers = identifiers.filter(|all| (1..=ACME_ORDER_NAMES_MAX).contains(&all.len()));
    let identifiers = identifiers.ok_or_else(|| {
        MALFORMED.because(format!(
            "identifiers: must be a list of 1 to {ACME_ORDER_NAMES_MAX} names"
        ))
    })?;

    let mut names: Vec<String> = Vec::new();
    for (identifier, number) in identifiers.iter().zip(1_usize..) {
        if identifier["type"] != "dns" {
            let detail = format!("identifier {number} does not have the type dns");
            return Err(UNSUPPORTED_IDENTIFIER.because(detail));
        }
        let name = text(identifier, "value")?;
        if let Some(problem) = problem_of_name(name) {
            return Err(REJECTED_IDENTIFIER.because(format!("identifier {number} {problem}")));
        }
        if !names.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            names.push(name.to_owned());
        }
    }
    Ok(names)
}

fn problem_of_name(name: &str) -> Option<&'static str> {
    let host = name.strip_prefix("*.").unwrap_or(name);
    let last_label = host.rsplit('.').next().unwrap_or_default();

    if !syntax::is_host(name) || host.contains('*') || last_label.is_empty() {
        Some("must be a host name in ASCII without a final dot, and can start with \"*.\"")
    } else if last_label.starts_with(|first: char| first.is_ascii_digit()) {
        // A URL can spell an address in many ways, such as 0x0a000001.
        Some("must not be an IP address, or have a last label that starts with a digit")
    } else if last_label.eq_ignore_ascii_case("localhost") {
        Some("must not be localhost, which is another host for every client")
    } else {
        None
    }
}

/// Checks the reason of a revocation (RFC 5280, 5.3.1). It is not stored.
pub(super) fn check_reason(payload: &Value) -> Result<(), Problem> {
    let reason = &payload["reason"];
    if reason.is_null() || matches!(reason.as_u64(), Some(0..=6 | 9 | 10)) {
        return Ok(());
    }
    Err(BAD_REVOCATION_REASON.because("reason: must be 0 to 6, 9 or 10"))
}
