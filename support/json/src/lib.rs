//! Splits and joins one level of JSON as text, so that users' data passes through unchanged.
//!
//! `serde_json::Value` rounds numbers. These functions do not, and use no recursion at any depth.
//!
//! They replace serde_json's `RawValue`. Its feature must stay off, because it gives a meaning to
//! an object whose first key is that crate's private marker, which a user's data can contain.
//!
//! serde_json scans every value. jiter could also split the members, but it rejects data that must
//! pass through: unpaired surrogates, over 200 levels, and integers of over 4,300 digits.

#![forbid(unsafe_code)]

mod verbatim;

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

pub use self::verbatim::{Verbatim, to_string, to_string_pretty};

const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// Returns the text without the white space around it, or `None` if it is not one valid value.
pub fn value(text: &str) -> Option<&str> {
    let (value, rest) = split_value(text)?;
    rest.is_empty().then_some(value)
}

/// Returns the name and the JSON text of each field, in order and with any duplicates. Returns
/// `None` if the text is not a valid object.
pub fn fields(text: &str) -> Option<Vec<(String, &str)>> {
    split_members(text, ('{', '}'), |text| {
        let (name, rest) = split_value(text)?;
        let (value, rest) = split_value(rest.strip_prefix(':')?)?;
        Some(((serde_json::from_str(name).ok()?, value), rest))
    })
}

/// Like [`fields`], by name. The last of duplicate fields wins.
pub fn object(text: &str) -> Option<BTreeMap<String, &str>> {
    fields(text).map(|fields| fields.into_iter().collect())
}

/// Returns the JSON text of an object's field, unless it is absent or `null`.
pub fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    object(text)?.remove(name).filter(|value| *value != "null")
}

/// Returns the JSON text of each item, or `None` if the text is not a valid array.
pub fn items(text: &str) -> Option<Vec<&str>> {
    split_members(text, ('[', ']'), split_value)
}

/// Returns an object with these fields. Each value must be valid JSON.
pub fn join_object(fields: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let mut text = String::from("{");
    for (name, value) in fields {
        if text.len() > 1 {
            text.push(',');
        }
        text.push_str(&Value::from(name.as_ref()).to_string());
        text.push(':');
        text.push_str(value.as_ref());
    }

    text.push('}');
    text
}

/// Splits off the first value, or returns `None` if it is invalid. Neither part has white space at
/// its start.
pub fn split_value(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start_matches(WHITESPACE);
    let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;

    let (value, rest) = text.split_at_checked(values.byte_offset())?;
    Some((value, rest.trim_start_matches(WHITESPACE)))
}

fn split_members<'a, T>(
    text: &'a str,
    (open, close): (char, char),
    split_member: fn(&'a str) -> Option<(T, &'a str)>,
) -> Option<Vec<T>> {
    let inside = text
        .trim_matches(WHITESPACE)
        .strip_prefix(open)?
        .strip_suffix(close)?;
    let mut rest = inside.trim_start_matches(WHITESPACE);

    let mut members = Vec::new();
    while !rest.is_empty() {
        if !members.is_empty() {
            rest = rest.strip_prefix(',')?;
        }

        let (member, after) = split_member(rest)?;
        members.push(member);
        rest = after;
    }

    Some(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_text() {
        let marked = r#"{"$serde_json::private::RawValue":"x"}"#;
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);

        for text in [marked, &deep, "1.10", "true", r#""\ud800,}""#, "{ }"] {
            assert_eq!(value(&format!(" {text}\n")), Some(text));
            assert_eq!(items(&format!("[{text} , {text}]")), Some(vec![text; 2]));
            assert_eq!(
                field(&join_object([("\"", text), ("b", "1")]), "\""),
                Some(text)
            );
        }
    }

    /// Any crate in the build could enable the features that give these keys a meaning.
    #[test]
    fn serde_json_has_no_private_keys() {
        for key in ["RawValue", "Number"] {
            let text = format!(r#"{{"$serde_json::private::{key}":"1"}}"#);

            let value: Value = serde_json::from_str(&text).unwrap();

            assert_eq!(value.to_string(), text);
        }
    }

    #[test]
    fn duplicate_fields_keep_their_order() {
        let text = r#"{ "a" : 1, "\u0061":2 }"#;

        assert_eq!(
            fields(text),
            Some(vec![("a".into(), "1"), ("a".into(), "2")])
        );
        assert_eq!(field(text, "a"), Some("2"));
    }

    #[test]
    fn malformed_text_is_rejected() {
        for text in [
            "",
            "{",
            "{,}",
            r#"{"a"}"#,
            r#"{"a":}"#,
            r#"{"a":1,}"#,
            "{1:1}",
            "{} {}",
            "[]",
        ] {
            assert_eq!(fields(text), None, "{text}");
        }
        for text in ["[1,]", "[,1]", "[1 2]", "[1],[2]", "[01]", "[1}", "{}"] {
            assert_eq!(items(text), None, "{text}");
        }
    }
}
