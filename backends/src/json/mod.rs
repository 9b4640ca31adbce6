//! JSON parsing, built on one bounded reader. Values that are stored or compared keep their
//! original text: numbers keep their digits, and fields are slices of the input.

mod merge;
mod reader;

use std::{borrow::Cow, collections::BTreeMap};

use jiter::Peek;
use prost_types::Timestamp;
use tenure_core::{
    policy::Parameters,
    request_error::RequestError,
    types::{
        Ttl, UnixMillis, duration,
        limits::{JSON_DEPTH_MAX, JSON_VALUES_MAX},
    },
};

pub(crate) use merge::{merge, subkeys};
pub(crate) use reader::{Bounds, JsonError, Reader};
pub use tenure_core::types::text::decode_base64 as base64;

use crate::limits::{JSON_NUMBER_BYTES_MAX, JSON_STRINGS_MAX};

/// The raw JSON of each field of an object. For duplicate names, the last wins.
pub type Object<'a> = BTreeMap<String, &'a str>;

/// The limits for request data. The body size limit bounds the strings and numbers.
pub(crate) const DATA_BOUNDS: Bounds = Bounds {
    levels: JSON_DEPTH_MAX,
    // One extra value for the enclosing object.
    values: JSON_VALUES_MAX + 1,
    strings: usize::MAX,
    number_bytes: usize::MAX,
};

/// The limits for the body of a request under `sys/` or `auth/token/`.
const ROUTE_BOUNDS: Bounds = Bounds {
    levels: JSON_DEPTH_MAX,
    values: JSON_VALUES_MAX,
    strings: JSON_STRINGS_MAX,
    number_bytes: JSON_NUMBER_BYTES_MAX,
};

/// Splits the body of a request under `sys/` or `auth/token/` into its fields. An empty body has
/// none.
///
/// # Errors
/// Fails if the body is malformed, exceeds a limit, or is not an object.
pub fn route_body(body: &[u8]) -> Result<Object<'_>, RequestError> {
    if body.is_empty() {
        return Ok(Object::new());
    }
    let invalid = |problem: String| RequestError::invalid(format!("the body {problem}"));
    let text = std::str::from_utf8(body)
        .map_err(|_| invalid("is not valid JSON: it is not UTF-8".to_owned()))?;
    match object(text, ROUTE_BOUNDS, Reader::skip) {
        Ok(fields) => fields.ok_or_else(|| invalid("must be a JSON object".to_owned())),
        Err(JsonError::LimitExceeded(what, max)) => {
            Err(invalid(format!("has more than {max} {what}")))
        }
        Err(JsonError::Malformed(offset) | JsonError::InvalidValue(offset)) => {
            let position = position(text, offset);
            Err(invalid(format!(
                "is not valid JSON; the error is near {position}"
            )))
        }
    }
}

/// Returns the line and column of a byte offset.
pub(crate) fn position(text: &str, offset: usize) -> String {
    let (before, _) = text.split_at(text.floor_char_boundary(offset));
    let line = before.matches('\n').count() + 1;
    let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
    format!("line {line}, column {column}")
}

/// Splits an object into its fields, or returns `None` for any other value. `read_value` consumes
/// each value.
pub(crate) fn object<'a>(
    text: &'a str,
    bounds: Bounds,
    read_value: fn(&mut Reader<'a>) -> Result<(), JsonError>,
) -> Result<Option<Object<'a>>, JsonError> {
    Reader::read(text, bounds, |reader| {
        if reader.peek()? != Peek::Object {
            return read_value(reader).map(|()| None);
        }
        let mut fields = Object::new();
        reader.object(|reader, name| {
            fields.insert(name, reader.with_text(read_value)?.0);
            Ok(())
        })?;
        Ok(Some(fields))
    })
}

/// Returns the fields of already validated JSON, or `None` if it is not an object.
pub fn inner_object(text: &str) -> Option<Object<'_>> {
    object(text, Bounds::NONE, Reader::skip).ok().flatten()
}

/// Returns the items of already validated JSON, or `None` if it is not an array.
pub fn items(text: &str) -> Option<Vec<&str>> {
    let mut items = Vec::new();
    let array = Reader::read(text, Bounds::NONE, |reader| {
        reader.array(|reader| {
            items.push(reader.with_text(Reader::skip)?.0);
            Ok(())
        })
    });
    array.ok().map(|()| items)
}

/// Returns the unescaped contents of a JSON string, or `None` for any other value.
pub fn string(text: &str) -> Option<Cow<'_, str>> {
    Reader::read(text, Bounds::NONE, Reader::string).ok()
}

/// Returns a JSON string, number or boolean as a string.
pub fn scalar(text: &str) -> Option<Cow<'_, str>> {
    match text.bytes().next() {
        Some(b'"') => string(text),
        None | Some(b'{' | b'[' | b'n') => None,
        Some(_) => Some(text.into()),
    }
}

/// Parses a boolean in any spelling that Vault accepts.
pub fn boolean(text: &str) -> Option<bool> {
    match text.trim() {
        "true" | "True" | "TRUE" | "t" | "T" | "1" => Some(true),
        "false" | "False" | "FALSE" | "f" | "F" | "0" => Some(false),
        _ => None,
    }
}

/// Returns the fields of a JSON object as policy parameters, or `None` if it is malformed. A
/// duplicate name appears twice, because the stored text keeps both.
pub fn read_parameters(object: &str) -> Option<Parameters<'_>> {
    let mut parameters = Parameters::default();
    let read = Reader::read(object, DATA_BOUNDS, |reader| {
        reader.object(|reader, name| {
            parameters.push(name, reader.value()?);
            Ok(())
        })
    });
    read.ok().map(|()| parameters)
}

/// Formats a time as RFC 3339.
pub(crate) fn time(at: UnixMillis) -> String {
    let ms = at.get();
    let timestamp = Timestamp {
        seconds: i64::try_from(ms / 1_000).unwrap_or(i64::MAX),
        // Always below one billion.
        nanos: i32::try_from(ms % 1_000 * 1_000_000).unwrap_or(0),
    };
    timestamp.to_string()
}

/// Formats a duration as Go does, which is what clients expect.
pub(crate) fn go_duration(ttl: Option<Ttl>) -> String {
    duration::format_seconds(ttl.map_or(0, Ttl::as_seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn body_errors_name_the_problem_without_quoting_input() {
        let error = |body: &str| route_body(body.as_bytes()).unwrap_err().to_string();
        for (body, position) in [
            ("x", "line 1, column 1"),
            (r#"{"a":"#, "line 1, column 6"),
            ("{} {}", "line 1, column 4"),
            ("{\n  \"é\": 1,\n  \"é\" 2}", "line 3, column 7"),
        ] {
            let expected = format!("the body is not valid JSON; the error is near {position}");
            assert_eq!(error(body), expected);
        }
        assert!(error(r#"{"a":"\ud800"}"#).starts_with("the body is not valid JSON"));
        assert_eq!(error("[]"), "the body must be a JSON object");
        let digits = "1".repeat(JSON_NUMBER_BYTES_MAX + 1);
        let keys = Vec::from_iter((0..=JSON_STRINGS_MAX).map(|n| format!("\"{n}\":0")));
        let many = vec!["[]"; JSON_VALUES_MAX].join(",");
        for (body, expected) in [
            (format!("{{\"a\":{digits}}}"), "256 bytes in a number"),
            (format!("{{{}}}", keys.join(",")), "10000 strings"),
            (format!("{{\"a\":[{many}]}}"), "20000 values"),
            ("{\"a\":".repeat(65), "64 levels"),
        ] {
            assert_eq!(error(&body), format!("the body has more than {expected}"));
        }
        assert!(route_body(b"{\"a\":\"\xff\"}").is_err());
    }

    #[test]
    fn last_duplicate_field_wins() {
        let fields = route_body(br#"{"a":1,"a":"x","a":2}"#).unwrap();
        assert_eq!(Vec::from_iter(fields), [("a".to_owned(), "2")]);
    }
}
