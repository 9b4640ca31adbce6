//! Compares objects that two servers may spell differently.

use serde_json::Value;
pub(crate) use tenure_access_model::response::{Fields, strings, text};
use tenure_core::types::duration::parse_rounded;
use zeroize::Zeroizing;

/// The longest duration that is compared by its value, in seconds (about 10,000 years).
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;

/// The deepest nesting that Tenure accepts.
const JSON_DEPTH_MAX: usize = 64;

/// Returns whether a field is present and not empty.
pub(crate) fn is_set(fields: &Fields, name: &str) -> bool {
    fields.get(name).is_some_and(|value| !is_empty(value))
}

/// Returns only the named fields.
pub(crate) fn select(mut fields: Fields, names: &[&str]) -> Fields {
    fields.retain(|name, _| names.contains(&name.as_str()));
    fields
}

/// Returns whether a value is the zero value of its type.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => matches!(text.as_str(), "" | "0s"),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Returns whether two values of a setting mean the same: lists are unordered, and empty values,
/// surrounding whitespace and the units of durations do not matter.
pub(crate) fn is_equivalent(a: &Value, b: &Value) -> bool {
    let seconds = |value: &Value| match value {
        Value::String(text) if text.ends_with(['h', 'm', 's']) => {
            parse_rounded(text, DURATION_SECONDS_MAX).ok()
        }
        value => value.as_u64(),
    };
    let is_subset =
        |a: &[Value], b: &[Value]| a.iter().all(|a| b.iter().any(|b| is_equivalent(a, b)));
    match (a, b) {
        _ if a == b || is_empty(a) && is_empty(b) => true,
        _ if seconds(a).is_some() => seconds(a) == seconds(b),
        (Value::String(a), Value::String(b)) => a.trim() == b.trim(),
        (Value::Array(a), Value::Array(b)) => is_subset(a, b) && is_subset(b, a),
        _ => false,
    }
}

/// Returns whether two JSON texts hold the same secret. Numbers must have the same digits.
pub(crate) fn is_same_secret(a: &str, b: &str) -> bool {
    is_same_json(a, b, 0)
}

fn is_same_json(a: &str, b: &str, depth: usize) -> bool {
    if a == b || depth > JSON_DEPTH_MAX {
        return a == b;
    }

    let is_same = |(a, b): (&str, &str)| is_same_json(a, b, depth + 1);
    if let Some((a, b)) = tenure_json::object(a).zip(tenure_json::object(b)) {
        return a.keys().eq(b.keys()) && a.into_values().zip(b.into_values()).all(is_same);
    }
    if let Some((a, b)) = tenure_json::items(a).zip(tenure_json::items(b)) {
        return a.len() == b.len() && a.into_iter().zip(b).all(is_same);
    }

    match [a, b].map(serde_json::from_str::<String>) {
        [Ok(a), Ok(b)] => a == b,
        _ => false,
    }
}

/// Returns a JSON text without the escapes that Go's encoder adds for HTML. They make a secret up to
/// six times as long as it was written, which can exceed the size limit.
pub(crate) fn without_html_escapes(json: &str) -> Zeroizing<String> {
    const ESCAPES: [(&str, &str); 6] = [
        (r"\\", r"\\"),
        (r"\u003c", "<"),
        (r"\u003e", ">"),
        (r"\u0026", "&"),
        (r"\u2028", "\u{2028}"),
        (r"\u2029", "\u{2029}"),
    ];

    let mut out = Zeroizing::new(String::with_capacity(json.len()));
    let mut rest = json;
    while let Some((before, escape)) = rest.find('\\').map(|at| rest.split_at(at)) {
        let (from, to) = ESCAPES
            .into_iter()
            .find(|(from, _)| escape.starts_with(from))
            .unwrap_or((r"\", r"\"));
        out.extend([before, to]);
        rest = escape.get(from.len()..).unwrap_or_default();
    }

    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn settings_are_compared_by_meaning() {
        for (a, b, expected) in [
            (json!(null), json!([]), true),
            (json!("72h"), json!("72h0m0s"), true),
            (json!("1m"), json!(60), true),
            (json!(["a", "b"]), json!(["b", "a"]), true),
            (json!("pem\n"), json!("pem"), true),
            (json!(["a", "b"]), json!(["a"]), false),
            (json!({"admin": false}), json!({}), false),
            (json!("060"), json!("60"), false),
            (json!(true), json!(null), false),
        ] {
            assert_eq!(is_equivalent(&a, &b), expected, "{a} {b}");
            assert_eq!(is_equivalent(&b, &a), expected, "{b} {a}");
        }
    }

    #[test]
    fn only_the_escapes_for_html_are_removed() {
        let escaped = r#"{"\u003ca\u003e":"\u0026 \\u003c \\\u003c \"\n\u0000"}"#;
        let plain = without_html_escapes(escaped);
        assert_eq!(*plain, r#"{"<a>":"& \\u003c \\< \"\n\u0000"}"#);
        assert!(is_same_secret(escaped, &plain));
    }

    #[test]
    fn secrets_are_compared_exactly_except_for_spelling() {
        assert!(is_same_secret(
            r#"{"a":["<"],"b":1}"#,
            r#"{ "b": 1, "a": ["\u003c"] }"#
        ));
        for (a, b) in [
            (
                "123456789012345678901234567890",
                "123456789012345678901234567891",
            ),
            (r#""a""#, r#""a ""#),
            ("[1,2]", "[2,1]"),
            (r#"{"a":null}"#, "{}"),
        ] {
            assert!(!is_same_secret(a, b), "{a} {b}");
        }
    }
}
