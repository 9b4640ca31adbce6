//! Certificate policies. A role stores each as an OID, or as a JSON object with qualifiers.

use der::oid::db::rfc5280;
use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{
    asn1::{self, IA5_STRING, SEQUENCE, UTF8_STRING, element, sequence},
    names::parse_entries,
};
use crate::x509::uri;

const FIELD: &str = "policy_identifiers";
const KEYS: [&str; 3] = ["oid", "cps", "notice"];

/// Splits comma-separated OIDs and JSON lists into one entry per policy, and validates each.
pub(super) fn normalize(given: &[String]) -> Result<Vec<String>, RequestError> {
    let entries: Vec<_> = given.iter().flat_map(|text| split(text)).collect();
    encode(&entries)?;
    Ok(entries)
}

/// Returns the policies in `text` as parameter constraints compare them. One without qualifiers is
/// only its OID.
pub(super) fn canonical(text: &str) -> Vec<String> {
    let entries = split(text).into_iter().map(|entry| {
        let Ok(Value::Object(mut policy)) = serde_json::from_str(&entry) else {
            return asn1::canonical_oid(&entry);
        };
        match policy
            .get("oid")
            .and_then(Value::as_str)
            .map(asn1::canonical_oid)
        {
            Some(oid) if policy.len() == 1 => oid,
            Some(oid) => {
                policy.insert("oid".to_owned(), oid.into());
                to_entry(&policy.into())
            }
            None => entry,
        }
    });
    entries.collect()
}

fn split(text: &str) -> Vec<String> {
    match serde_json::from_str(text) {
        Ok(Value::Array(policies)) => policies.iter().map(to_entry).collect(),
        Ok(policy @ Value::Object(_)) => vec![to_entry(&policy)],
        _ => text.split(',').map(|oid| oid.trim().to_owned()).collect(),
    }
}

/// Formats a policy as Vault does. Anything else is kept, and fails validation.
fn to_entry(policy: &Value) -> String {
    let is_known = |(key, value): (&String, &Value)| KEYS.contains(&&**key) && value.is_string();
    if !policy
        .as_object()
        .is_some_and(|fields| fields.iter().all(is_known))
    {
        return json!([policy]).to_string();
    }
    let fields: Vec<_> = KEYS
        .iter()
        .filter(|key| policy.get(key).is_some_and(|value| value != ""))
        .map(|key| format!("\"{key}\":{}", policy[key]))
        .collect();
    format!("{{{}}}", fields.join(","))
}

/// Returns the encoded PolicyInformation of each entry.
pub(super) fn encode(entries: &[String]) -> Result<Vec<Vec<u8>>, RequestError> {
    let expected = "an OID, or an object with oid and optionally a cps URL and a notice";
    parse_entries(FIELD, entries, expected, encode_entry)
}

fn encode_entry(entry: &str) -> Option<Vec<u8>> {
    if !entry.starts_with('{') {
        return Some(sequence(&[&asn1::parse_oid(entry)?]));
    }

    let policy: Value = serde_json::from_str(entry).ok()?;
    let mut qualifiers = Vec::new();
    if let Some(url) = policy["cps"].as_str() {
        let url = uri::has_valid_characters(url).then(|| element(IA5_STRING, &[url]))?;
        qualifiers.push(sequence(&[&asn1::oid(&rfc5280::ID_QT_CPS), &url]));
    }
    if let Some(notice) = policy["notice"].as_str() {
        let notice = sequence(&[&element(UTF8_STRING, &[notice])]);
        qualifiers.push(sequence(&[&asn1::oid(&rfc5280::ID_QT_UNOTICE), &notice]));
    }

    let qualifiers = if qualifiers.is_empty() {
        Vec::new()
    } else {
        element(SEQUENCE, &qualifiers)
    };
    Some(sequence(&[
        &asn1::parse_oid(policy["oid"].as_str()?)?,
        &qualifiers,
    ]))
}
