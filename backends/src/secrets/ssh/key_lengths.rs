//! A role's `allowed_user_key_lengths`: the types and sizes of the keys that it signs.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use ssh_key::{EcdsaCurve, Mpint, public::KeyData};
use tenure_core::request_error::RequestError;

use crate::{fields::Field, json, request::Request, setting::Parsed, x509::public_key::KeyKind};

/// The sizes that are allowed under each name of a key type. As in Vault, no sizes are `null`.
type Lengths = BTreeMap<String, Option<Vec<u64>>>;

/// Returns the stored form of the setting: [`Lengths`] as JSON, or `""` if it has no entries.
pub(super) fn parse(request: &Request<'_>, field: &Field) -> Parsed<String> {
    let Some(object) = request.object(field)?.and_then(json::inner_object) else {
        return Ok(None);
    };
    let mut lengths = Lengths::new();
    for (name, value) in object {
        let sizes = match value {
            "null" => Vec::new(),
            "\"\"" => vec![0],
            value => field.numbers(value)?,
        };
        lengths.insert(name, Some(sizes).filter(|sizes| !sizes.is_empty()));
    }
    let encoded = if lengths.is_empty() {
        String::new()
    } else {
        json!(lengths).to_string()
    };
    Ok(Some(encoded))
}

/// Returns the setting as it appears in a response.
pub(super) fn show(stored: &str) -> Value {
    serde_json::from_str(stored).unwrap_or_else(|_| json!({}))
}

/// The type and size of a key.
#[derive(Clone, Copy)]
pub(super) enum KeyShape {
    Rsa(u64),
    Dsa(u64),
    Ecdsa(u64),
    Ed25519,
    Other,
}

impl From<KeyKind> for KeyShape {
    fn from(kind: KeyKind) -> Self {
        match kind {
            KeyKind::Rsa(bits) => Self::Rsa(bits as u64),
            KeyKind::Ed25519 => Self::Ed25519,
            curve => Self::Ecdsa(curve.bits() as u64),
        }
    }
}

/// As in Vault, a key on a FIDO security key counts as a plain key of its curve.
impl From<&KeyData> for KeyShape {
    fn from(key: &KeyData) -> Self {
        let bits = |number: &Mpint| match number.as_bytes() {
            [] => 0,
            all @ [first, ..] => all.len() as u64 * 8 - u64::from(first.leading_zeros()),
        };
        match key {
            KeyData::Rsa(key) => Self::Rsa(bits(key.n())),
            KeyData::Dsa(key) => Self::Dsa(bits(key.p())),
            KeyData::Ecdsa(key) => Self::Ecdsa(match key.curve() {
                EcdsaCurve::NistP256 => 256,
                EcdsaCurve::NistP384 => 384,
                EcdsaCurve::NistP521 => 521,
            }),
            KeyData::SkEcdsaSha2NistP256(_) => Self::Ecdsa(256),
            KeyData::Ed25519(_) | KeyData::SkEd25519(_) => Self::Ed25519,
            _ => Self::Other,
        }
    }
}

/// Rejects a key unless the stored setting is empty or lists it.
pub(super) fn check(stored: &str, key: KeyShape) -> Result<(), RequestError> {
    let lengths: Lengths = serde_json::from_str(stored).unwrap_or_default();
    let sizes = |name: &str| lengths.get(name).into_iter().flatten().flatten();
    let has_size = |names: [&str; 2], bits| names.into_iter().flat_map(sizes).any(|n| *n == bits);
    // A name that implies the size allows the key with any number.
    let has_name = |name: &str| sizes(name).next().is_some();

    let is_listed = match key {
        KeyShape::Rsa(bits) => has_size(["rsa", "ssh-rsa"], bits),
        KeyShape::Dsa(bits) => has_size(["dsa", "ssh-dss"], bits),
        KeyShape::Ecdsa(bits) => {
            has_size(["ec", "ecdsa"], bits) || has_name(&format!("ecdsa-sha2-nistp{bits}"))
        }
        KeyShape::Ed25519 => has_name("ed25519") || has_name("ssh-ed25519"),
        KeyShape::Other => false,
    };

    if stored.is_empty() || is_listed {
        Ok(())
    } else {
        Err(RequestError::invalid(
            "the key's type or size is not in the role's allowed_user_key_lengths",
        ))
    }
}
