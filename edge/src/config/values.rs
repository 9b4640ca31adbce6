//! Converts syntax nodes to typed values. Like Vault, it accepts quoted numbers and booleans, and
//! durations as numbers or strings.

use std::time::Duration;

use tenure_core::hcl::{self, Node, NodeKind, Position, Scalar, Word};

use super::units::parse_duration;

/// An unconverted configuration value.
pub type Value = Node;

/// Creates a string value that does not come from a file.
pub(super) fn text_value(text: String) -> Value {
    let at = Position { line: 1, column: 1 };
    let raw = String::new();
    let kind = NodeKind::Text(Word { text, raw, at });
    Node { at, kind }
}

fn mismatch(expected: &str, actual: &Value) -> String {
    let actual = match &actual.kind {
        NodeKind::Null => "null",
        NodeKind::Bool(_) => "true or false",
        NodeKind::Number(_) => "a number",
        NodeKind::Text(_) => "a string",
        NodeKind::List(..) => "a list",
        NodeKind::Object(..) => "a stanza",
    };
    format!("must be {expected}, but is {actual}")
}

/// Converts to a non-empty string. As in Vault and OpenBao, a number is converted to its source
/// text.
pub fn as_string(value: &Value) -> Result<String, String> {
    match &value.kind {
        NodeKind::Text(word) if word.text.is_empty() => Err("must not be empty".into()),
        NodeKind::Text(word) if word.text.contains('\0') => {
            Err("must not contain a NUL character".into())
        }
        NodeKind::Text(word) => Ok(word.text.clone()),
        NodeKind::Number(digits) => Ok(digits.clone()),
        _ => Err(mismatch("a string", value)),
    }
}

/// Converts to a boolean, accepting Vault's spellings such as `"true"`, `"True"`, `"t"`, `1` and
/// `"1"`.
pub fn as_bool(value: &Value) -> Result<bool, String> {
    match &value.kind {
        NodeKind::Bool(value) => Ok(*value),
        NodeKind::Number(digits) => match hcl::number(digits) {
            Some(Scalar::Integer(number)) => Ok(number != 0),
            _ => Err("must be true or false".into()),
        },
        NodeKind::Text(word) => parse_bool(word.text.as_str()),
        _ => Err(mismatch("true or false", value)),
    }
}

/// Parses a boolean in one of Vault's spellings.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(true),
        "" | "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(false),
        _ => Err("must be true or false".into()),
    }
}

/// Converts to an integer in `min..=max`.
pub fn as_number(value: &Value, min: u64, max: u64) -> Result<u64, String> {
    let number = as_integer(value)?;
    match u64::try_from(number) {
        Ok(number) if (min..=max).contains(&number) => Ok(number),
        _ => Err(format!("{number} is not between {min} and {max}")),
    }
}

/// Converts to an integer. As in Vault, it may be quoted.
pub fn as_integer(value: &Value) -> Result<i128, String> {
    let text = match &value.kind {
        NodeKind::Number(digits) => digits.as_str(),
        NodeKind::Text(word) => word.text.trim(),
        _ => return Err(mismatch("a whole number", value)),
    };
    match hcl::number(text) {
        Some(Scalar::Integer(number)) => Ok(number),
        _ => Err(format!("{text:?} is not a whole number")),
    }
}

/// Converts to a duration in `min..=max`.
pub fn as_duration(value: &Value, min: Duration, max: Duration) -> Result<Duration, String> {
    let duration = match &value.kind {
        NodeKind::Number(digits) => match hcl::number(digits) {
            Some(Scalar::Integer(seconds)) => parse_duration(&seconds.to_string())?,
            Some(Scalar::Float(seconds)) => {
                Duration::try_from_secs_f64(seconds).map_err(|_| "must be a duration".to_owned())?
            }
            None => return Err(mismatch("a duration", value)),
        },
        NodeKind::Text(word) => parse_duration(&word.text)?,
        _ => return Err(mismatch("a duration", value)),
    };
    if duration < min || duration > max {
        return Err(format!("{duration:?} is not between {min:?} and {max:?}"));
    }
    Ok(duration)
}
