//! Claim templates. A parameter always becomes one whole JSON value, so an entity's data can never
//! add, rename or replace a claim.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use tenure_core::{
    policy::{Alias, Identity},
    types::Ttl,
};

use crate::limits::IDENTITY_CLAIMS_BYTES_MAX;

/// A time at which to validate a template. Any time with ten digits will do.
pub(crate) const SAMPLE_TIME: u64 = 2_000_000_000;

/// What becomes of a parameter inside a string, unless it is a number.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Quoted {
    Rejected,
    /// It stays in the string, for the caller to fill.
    Kept,
}

/// Returns a template without any base64 encoding.
pub(crate) fn decode(text: String) -> String {
    let decoded = STANDARD.decode(text.replace(['\r', '\n'], "")).ok();
    decoded
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .unwrap_or(text)
}

/// Fails if a template has set a claim that belongs to the issuer.
pub(crate) fn check_reserved(claims: &Map<String, Value>, reserved: &[&str]) -> Result<(), String> {
    match reserved.iter().find(|name| claims.contains_key(**name)) {
        Some(name) => Err(format!(
            "top level key {name:?} not allowed: the claim is reserved"
        )),
        None => Ok(()),
    }
}

/// Returns a template's claims for an entity, at the Unix time `now`.
pub(crate) fn render(
    template: &str,
    identity: &Identity,
    now: u64,
    quoted: Quoted,
) -> Result<Map<String, Value>, String> {
    if template.is_empty() {
        return Ok(Map::new());
    }

    let mut parts = template.split("{{");
    let mut literal = parts.next().unwrap_or_default();
    let mut text = literal.to_owned();
    let mut is_in_string = false;
    for (number, part) in (1_usize..).zip(parts) {
        is_in_string = ends_in_string(literal, is_in_string);
        let problem = |problem: &str| format!("parameter {number} {problem}");
        let (name, rest) = part
            .split_once("}}")
            .ok_or_else(|| problem("lacks its closing }}"))?;
        let value = parameter(name.trim(), identity, now).ok_or_else(|| problem("is unknown"))?;

        let is_misplaced = if is_in_string {
            !value.is_number()
        } else {
            rest.trim_start().starts_with(':')
        };
        if !is_misplaced {
            text.extend([value.to_string().as_str(), rest]);
        } else if is_in_string && quoted == Quoted::Kept {
            text.extend(["{{", part]);
        } else {
            return Err(problem(
                "must be a whole JSON value, without quotes around it",
            ));
        }

        literal = rest;
        check_size(&text)?;
    }

    check_size(&text)?;
    serde_json::from_str(&text).map_err(|_| "is not a valid JSON object".to_owned())
}

fn check_size(text: &str) -> Result<(), String> {
    if text.len() <= IDENTITY_CLAIMS_BYTES_MAX {
        Ok(())
    } else {
        Err(format!(
            "yields more than {IDENTITY_CLAIMS_BYTES_MAX} bytes"
        ))
    }
}

/// Returns whether a piece of JSON ends inside a string, given whether it starts inside one.
fn ends_in_string(json: &str, mut is_in_string: bool) -> bool {
    let mut is_escaped = false;
    for byte in json.bytes() {
        is_in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
    }
    is_in_string
}

/// Returns a parameter's value. As in Vault, a missing string is empty, and no groups are `null`.
fn parameter(name: &str, identity: &Identity, now: u64) -> Option<Value> {
    if let Some(offset) = name.strip_prefix("time.now") {
        return apply_offset(now, offset).map(Value::from);
    }

    let name = name.strip_prefix("identity.entity.")?;
    if let Some(rest) = name.strip_prefix("aliases.") {
        let (accessor, name) = rest.split_once('.')?;
        let missing = Alias::default();
        let alias = identity.aliases.get(accessor).unwrap_or(&missing);
        return match name {
            "id" => Some(json!(alias.id)),
            "name" => Some(json!(alias.name)),
            _ => select(name, "metadata", &alias.metadata)
                .or_else(|| select(name, "custom_metadata", &alias.custom_metadata)),
        };
    }

    let groups = identity.groups.iter();
    match name {
        "id" => Some(json!(identity.id)),
        "name" => Some(json!(identity.name)),
        "groups.ids" | "groups.names" if identity.groups.is_empty() => Some(Value::Null),
        "groups.ids" => Some(groups.map(|group| group.id.as_str()).collect()),
        "groups.names" => Some(groups.map(|group| group.name.as_str()).collect()),
        _ => select(name, "metadata", &identity.metadata),
    }
}

/// Applies the suffix of `time.now`: nothing, `.plus.<duration>` or `.minus.<duration>`.
fn apply_offset(now: u64, offset: &str) -> Option<u64> {
    if offset.is_empty() {
        return Some(now);
    }

    let seconds = |text: &str| text.parse::<Ttl>().ok().map(Ttl::as_seconds);
    if let Some(duration) = offset.strip_prefix(".plus.") {
        return Some(now.saturating_add(seconds(duration)?));
    }
    let duration = offset.strip_prefix(".minus.")?;
    Some(now.saturating_sub(seconds(duration)?))
}

/// Returns the whole map if `name` is `prefix`, or one value if it is `prefix.key`.
fn select(name: &str, prefix: &str, map: &BTreeMap<String, String>) -> Option<Value> {
    match name.strip_prefix(prefix)? {
        "" => Some(json!(map)),
        rest => {
            let value = map.get(rest.strip_prefix('.')?);
            Some(json!(value.map_or("", String::as_str)))
        }
    }
}
