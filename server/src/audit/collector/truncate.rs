//! Shortens a record that exceeds a message size limit. The result is valid JSON, and still
//! identifies the caller and the request.

use std::{borrow::Cow, cmp::Reverse};

use serde_json::{Value, json};
use tenure_json::field;

use crate::audit::json_text::escape_line_separators;

/// The fields that remain if a record is too large even without its data.
const ESSENTIAL_FIELDS: [&str; 19] = [
    "time",
    "type",
    "error",
    "auth.accessor",
    "auth.client_token",
    "auth.display_name",
    "auth.entity_id",
    "auth.namespace.id",
    "auth.namespace.path",
    "auth.policy_results.allowed",
    "request.id",
    "request.namespace.id",
    "request.namespace.path",
    "request.operation",
    "request.path",
    "request.remote_address",
    "response.auth.accessor",
    "response.secret.lease_id",
    "response.wrap_info.accessor",
];

/// The last resort. The essential fields of a valid record fit into the smallest allowed message.
const EMPTY_RECORD: &str = r#"{"truncated":true}"#;

/// Returns a line's record, without the device's prefix and the newline, in at most `bytes_max`
/// bytes. It cannot fail, because one record must not cost the others of its batch.
pub(super) fn fit_record<'a>(line: &'a [u8], prefix: &str, bytes_max: usize) -> Cow<'a, [u8]> {
    // A test record has no prefix.
    let record = line.strip_prefix(prefix.as_bytes()).unwrap_or(line);
    let record = record.trim_ascii_end();
    if record.len() <= bytes_max {
        return Cow::Borrowed(record);
    }

    let shorter = shorten(record, bytes_max).unwrap_or_else(|| EMPTY_RECORD.to_owned());
    Cow::Owned(shorter.into_bytes())
}

fn shorten(record: &[u8], bytes_max: usize) -> Option<String> {
    let record = str::from_utf8(record).ok()?;
    without_data(record, bytes_max).or_else(|| essentials(record, bytes_max))
}

/// Replaces the request's and the response's data with a marker, the larger one first.
fn without_data(record: &str, bytes_max: usize) -> Option<String> {
    let marker = r#"{"truncated":true}"#;
    let mut shorter = with_field(record, "truncated", "true")?;

    let mut parts = Vec::new();
    for name in ["request", "response"] {
        if let Some(part) = field(record, name)
            && let Some(data) = field(part, "data")
        {
            parts.push((name, part, data.len()));
        }
    }
    parts.sort_by_key(|(_, _, data_bytes)| Reverse(*data_bytes));

    for (name, part, _) in parts {
        shorter = with_field(&shorter, name, &with_field(part, "data", marker)?)?;
        if shorter.len() <= bytes_max {
            return Some(shorter);
        }
    }

    None
}

/// Returns only the essential fields, and cuts the longest strings until they fit.
fn essentials(record: &str, bytes_max: usize) -> Option<String> {
    let read = |path: &'static str| {
        let raw = path.split('.').try_fold(record, field)?;
        Some((path, serde_json::from_str::<Value>(raw).ok()?))
    };
    let fields: Vec<_> = ESSENTIAL_FIELDS.into_iter().filter_map(read).collect();

    let mut chars_max = bytes_max;
    while chars_max > 0 {
        let mut shorter = json!({ "truncated": true });
        for (path, value) in &fields {
            let slot = path
                .split('.')
                .fold(&mut shorter, |object, name| &mut object[name]);
            *slot = match value {
                Value::String(text) => Value::String(text.chars().take(chars_max).collect()),
                other => other.clone(),
            };
        }

        let shorter = escape_line_separators(shorter.to_string());
        if shorter.len() <= bytes_max {
            return Some(shorter);
        }
        chars_max /= 2;
    }

    None
}

fn with_field(object: &str, name: &str, value: &str) -> Option<String> {
    let mut fields = tenure_json::object(object)?;
    fields.insert(name.to_owned(), value);
    Some(tenure_json::join_object(fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn truncated(record: &Value, bytes_max: usize) -> Value {
        let record = record.to_string();
        let shorter = fit_record(record.as_bytes(), "", bytes_max);

        assert!(shorter.len() <= bytes_max);
        serde_json::from_slice(&shorter).unwrap()
    }

    #[test]
    fn only_the_oversized_data_is_replaced() {
        let mut record = json!({
            "request": { "path": "a", "data": { "small": 1 } },
            "response": { "data": { "large": "x".repeat(2_000) } },
        });
        let shorter = truncated(&record, 1_000);

        record["truncated"] = json!(true);
        record["response"]["data"] = json!({ "truncated": true });
        assert_eq!(shorter, record);
    }

    #[test]
    fn the_namespaces_remain() {
        let part = json!({ "namespace": { "id": "1".repeat(32), "path": "shop/" } });
        let record = json!({ "auth": part, "request": part, "error": "x".repeat(2_000) });

        let shorter = truncated(&record, 1_000);

        assert_eq!(shorter["auth"], part);
        assert_eq!(shorter["request"], part);
    }

    #[test]
    fn long_fields_cannot_displace_the_caller() {
        let accessor = format!("hmac-sha256:{}", "a".repeat(64));

        for filler in ["x", "é", "\"", "\u{1}"] {
            let long = filler.repeat(20_000);
            let record = json!({
                "auth": { "accessor": accessor, "metadata": { "a": long } },
                "request": { "path": format!("kv/{long}") },
                "error": long,
            });
            let shorter = truncated(&record, 3_000);

            assert_eq!(shorter["truncated"], true);
            assert_eq!(shorter["auth"], json!({ "accessor": accessor }));
            assert!(
                shorter["request"]["path"]
                    .as_str()
                    .unwrap()
                    .starts_with("kv/")
            );
        }
    }
}
