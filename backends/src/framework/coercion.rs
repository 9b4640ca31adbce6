//! Converts the JSON text of one value to a field's type, about as leniently as Vault does.

use std::{borrow::Cow, collections::BTreeMap};

use serde_json::{Value, json};
use tenure_core::{
    request_error::RequestError,
    types::{AsWritten, Cidrs, Ttl},
};

use super::fields::{BlankEntries, EmptyValues, Field, FieldKind, ONLY_BLANK_ENTRIES};
use crate::json;

/// The JSON text of an empty string.
pub(super) const EMPTY: &str = "\"\"";

impl Field {
    pub(super) fn is_list(&self) -> bool {
        matches!(
            self.kind,
            FieldKind::StringList | FieldKind::Networks | FieldKind::Numbers
        )
    }

    pub(super) fn invalid(&self, problem: impl std::fmt::Display) -> RequestError {
        RequestError::argument(self.name, problem)
    }

    /// Returns whether a value sets the field, or else counts as omitted.
    pub(super) fn is_set_by(&self, value: &str) -> bool {
        let is_empty_list = || json::items(value).is_some_and(|items| items.is_empty());
        match (self.empty_values, self.kind) {
            (EmptyValues::Ignored, _) => {
                !(is_null_or_empty(value) || (self.is_list() && is_empty_list()))
            }
            (EmptyValues::Clear | EmptyValues::GrantNothing, _)
            | (_, FieldKind::Bool | FieldKind::Number | FieldKind::SignedNumber) => true,
            (EmptyValues::ByType, _) => value != "null",
        }
    }

    /// Rejects a value of the wrong type.
    pub(super) fn check(&self, value: &str) -> Result<(), RequestError> {
        match self.kind {
            FieldKind::Text | FieldKind::Choice(_) => self.text(value).map(drop),
            FieldKind::Networks => self.networks(value).map(drop),
            FieldKind::Number => self.number(value).map(drop),
            FieldKind::SignedNumber => self.signed_number(value).map(drop),
            FieldKind::Numbers => self.numbers(value).map(drop),
            FieldKind::Bool => self.boolean(value).map(drop),
            // Some endpoints accept negative durations.
            FieldKind::Duration if is_negative(value) => Ok(()),
            FieldKind::Duration => self.duration(value).map(drop),
            FieldKind::StringList => self.string_list(value).map(drop),
            FieldKind::Statements => self.statements(value).map(drop),
            FieldKind::Map => self.entries(value).map(drop),
            FieldKind::Object => self.object(value).map(drop),
            FieldKind::Objects => self.objects(value).map(drop),
            FieldKind::Others => Ok(()),
        }
    }

    /// Parses the JSON text of a value as a handler does. Durations become seconds, and lists and
    /// maps take their JSON form.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn parse(&self, value: &str) -> Result<Value, RequestError> {
        Ok(match self.kind {
            FieldKind::Text | FieldKind::Choice(_) => json!(self.text(value)?),
            FieldKind::Networks => json!(self.networks(value)?.items()),
            FieldKind::Number => json!(self.number(value)?),
            FieldKind::SignedNumber => json!(self.signed_number(value)?),
            FieldKind::Numbers => json!(self.numbers(value)?),
            FieldKind::Bool => json!(self.boolean(value)?),
            // Wherever a negative duration is accepted, its size is irrelevant.
            FieldKind::Duration if is_negative(value) => json!(-1),
            FieldKind::Duration => json!(self.duration(value)?.as_seconds()),
            FieldKind::StringList => json!(self.string_list(value)?),
            FieldKind::Statements => json!(self.statements(value)?),
            FieldKind::Map => json!(self.entries(value)?),
            FieldKind::Object | FieldKind::Objects | FieldKind::Others => {
                self.check(value)?;
                serde_json::from_str(value).map_err(|_| self.invalid("must be valid JSON"))?
            }
        })
    }

    pub(crate) fn text(&self, value: &str) -> Result<String, RequestError> {
        let text = json::scalar(value).ok_or_else(|| self.invalid("must be a string"))?;
        match self.kind {
            FieldKind::Choice(texts) if !text.is_empty() && !texts.contains(&&*text) => {
                Err(self.invalid(format!("must be one of {}", texts.join(", "))))
            }
            _ => Ok(text.into_owned()),
        }
    }

    pub(crate) fn networks(&self, value: &str) -> Result<AsWritten<Cidrs>, RequestError> {
        AsWritten::cidrs(&self.string_list(value)?).map_err(|error| self.invalid(error))
    }

    /// Parses an integer. `null` and `""` are 0 rather than unset, so that an empty `cas` value
    /// still requests a check-and-set.
    pub(crate) fn number(&self, value: &str) -> Result<u64, RequestError> {
        if is_null_or_empty(value) {
            Ok(0)
        } else {
            self.parse_integer(&json::scalar(value).unwrap_or_default())
        }
    }

    /// Parses an integer that can be negative. `null` and `""` are 0.
    pub(crate) fn signed_number(&self, value: &str) -> Result<i64, RequestError> {
        if is_null_or_empty(value) {
            return Ok(0);
        }
        json::scalar(value)
            .and_then(|text| integer(&text))
            .ok_or_else(|| self.invalid("must be an integer"))
    }

    fn parse_integer(&self, text: &str) -> Result<u64, RequestError> {
        integer(text).ok_or_else(|| self.invalid("must be a non-negative integer"))
    }

    pub(crate) fn numbers(&self, value: &str) -> Result<Vec<u64>, RequestError> {
        if let Some(items) = json::items(value) {
            let items = items.into_iter().map(json::scalar);
            let number = |item: Option<Cow<'_, str>>| self.parse_integer(&item.unwrap_or_default());
            return items.map(number).collect();
        }
        let text = json::scalar(value).ok_or_else(|| self.invalid("must be a list of integers"))?;
        text.split(',')
            .map(|item| self.parse_integer(item))
            .collect()
    }

    /// Parses a boolean. `null` and `""` are false.
    pub(crate) fn boolean(&self, value: &str) -> Result<bool, RequestError> {
        if is_null_or_empty(value) {
            return Ok(false);
        }
        json::scalar(value)
            .and_then(|text| json::boolean(&text))
            .ok_or_else(|| self.invalid("must be true or false"))
    }

    /// Parses a duration. An empty string is zero. A string of whitespace is invalid, so that it
    /// cannot remove a limit.
    pub(crate) fn duration(&self, value: &str) -> Result<Ttl, RequestError> {
        let text = json::scalar(value).filter(|text| text != "true" && text != "false");
        match text.as_deref() {
            None => Err(self.invalid("must be a duration")),
            Some("") => Ok(Ttl::ZERO),
            Some(text) => Ttl::parse_rounded(text.trim()).map_err(|error| self.invalid(error)),
        }
    }

    /// Parses a list without changing its entries. A single value is one entry, `null` is a blank
    /// entry, and an empty string has none.
    pub(crate) fn verbatim_list(&self, value: &str) -> Result<Vec<String>, RequestError> {
        if value == EMPTY {
            return Ok(Vec::new());
        }
        let items = json::items(value).unwrap_or_else(|| vec![value]);
        let entries = items.into_iter().map(|item| match item {
            "null" => Some(String::new()),
            item => json::scalar(item).map(Cow::into_owned),
        });
        let entries: Option<_> = entries.collect();
        entries.ok_or_else(|| self.invalid("must be a list of strings"))
    }

    pub(crate) fn string_list(&self, value: &str) -> Result<Vec<String>, RequestError> {
        let splits = self.splits_entries || !value.starts_with('[');
        let entries = self.verbatim_list(value)?;
        let mut texts: Vec<_> = entries
            .iter()
            .flat_map(|entry| entry.split(|c| c == ',' && splits))
            .map(|text| text.trim().to_owned())
            .collect();
        let count = texts.len();
        texts.retain(|text| !text.is_empty());
        match self.blanks {
            BlankEntries::RejectedIfAll if count > 0 && texts.is_empty() => {
                Err(self.invalid(ONLY_BLANK_ENTRIES))
            }
            BlankEntries::Rejected if texts.len() < count => {
                Err(self.invalid("must not have a blank entry"))
            }
            _ => Ok(texts),
        }
    }

    pub(crate) fn statements(&self, value: &str) -> Result<Vec<String>, RequestError> {
        let mut texts = self.verbatim_list(value)?;
        texts.retain(|text| !text.trim().is_empty());
        Ok(texts)
    }

    /// Parses a map. `None` represents `null`, which removes the entry in a patch. Booleans become
    /// 1 and 0, as in Vault.
    pub(crate) fn entries(
        &self,
        value: &str,
    ) -> Result<BTreeMap<String, Option<String>>, RequestError> {
        let Some(entries) = json::inner_object(value).or_else(|| self.merged_objects(value)) else {
            return self.pairs(value);
        };
        let entries = entries.into_iter().map(|(name, value)| {
            let text = match value {
                "null" => return Ok((name, None)),
                "true" => "1".into(),
                "false" => "0".into(),
                value => {
                    json::scalar(value).ok_or_else(|| self.invalid("values must be strings"))?
                }
            };
            Ok((name, Some(text.into_owned())))
        });
        entries.collect()
    }

    /// Returns the entries of a list of objects, if the field accepts that and none is empty.
    fn merged_objects<'v>(&self, value: &'v str) -> Option<json::Object<'v>> {
        let objects = json::items(value)
            .filter(|_| self.merges_objects)?
            .into_iter()
            .map(json::inner_object)
            .map(|object| object.filter(|entries| !entries.is_empty()));
        Some(
            objects
                .collect::<Option<Vec<_>>>()?
                .into_iter()
                .flatten()
                .collect(),
        )
    }

    /// Parses a map in command-line form: `name=value`, or a list of such pairs.
    fn pairs(&self, value: &str) -> Result<BTreeMap<String, Option<String>>, RequestError> {
        let invalid = || self.invalid("must be a JSON object or a list of name=value pairs");
        let texts = if self.merges_objects {
            self.verbatim_list(value)
        } else {
            self.statements(value)
        };
        let texts = texts.map_err(|_| invalid())?;
        let pairs = texts.iter().map(|text| {
            let (name, value) = text.split_once('=').ok_or_else(invalid)?;
            Ok((name.to_owned(), Some(value.to_owned())))
        });
        pairs.collect()
    }

    pub(crate) fn object<'v>(&self, value: &'v str) -> Result<&'v str, RequestError> {
        let is_object = value.starts_with('{');
        is_object
            .then_some(value)
            .ok_or_else(|| self.invalid("must be an object"))
    }

    pub(crate) fn objects<'v>(&self, value: &'v str) -> Result<Vec<&'v str>, RequestError> {
        let items = json::items(value);
        items
            .filter(|items| items.iter().all(|item| item.starts_with('{')))
            .ok_or_else(|| self.invalid("must be a list of objects"))
    }
}

/// Parses an integer. A zero fraction is accepted, because some languages have only floating-point
/// numbers.
fn integer<T: TryFrom<i128>>(text: &str) -> Option<T> {
    let digits = match text.trim().split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole,
        _ => text.trim(),
    };
    digits.parse::<i128>().ok()?.try_into().ok()
}

/// Returns whether a value is `null` or an empty string.
fn is_null_or_empty(value: &str) -> bool {
    value == "null" || value == EMPTY
}

/// Returns whether a value is a negative duration.
pub(crate) fn is_negative(value: &str) -> bool {
    let text = json::scalar(value).unwrap_or_default();
    let size = text.strip_prefix('-').map(Ttl::parse_rounded);
    matches!(size, Some(Ok(size)) if !size.is_zero())
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    /// Returns the parsed value or the error, as a string.
    fn read<T: Debug>(kind: FieldKind, read: impl Fn(&Field) -> Result<T, RequestError>) -> String {
        match read(&Field::new("f", kind, "")) {
            Ok(value) => format!("{value:?}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn values_are_coerced_leniently() {
        for (kind, value, expected) in [
            (FieldKind::Text, r#""a\u0062""#, r#""ab""#),
            (FieldKind::Text, "1.50", r#""1.50""#),
            (FieldKind::Text, "true", r#""true""#),
            (FieldKind::Text, "[]", "f: must be a string"),
            (FieldKind::Number, r#"" 7 ""#, "7"),
            (FieldKind::SignedNumber, r#""-1""#, "-1"),
            (FieldKind::SignedNumber, "1.5", "f: must be an integer"),
            (FieldKind::Number, "7.00", "7"),
            (
                FieldKind::Number,
                "1e2",
                "f: must be a non-negative integer",
            ),
            (FieldKind::SignedNumber, "-1.0", "-1"),
            (FieldKind::Number, "null", "0"),
            (FieldKind::Number, r#""""#, "0"),
            (FieldKind::Number, "-1", "f: must be a non-negative integer"),
            (FieldKind::Numbers, r#"[1,"2"]"#, "[1, 2]"),
            (FieldKind::Numbers, r#""1,2""#, "[1, 2]"),
            (FieldKind::Numbers, "3", "[3]"),
            (
                FieldKind::Numbers,
                "[null]",
                "f: must be a non-negative integer",
            ),
            (FieldKind::Bool, r#""T""#, "true"),
            (FieldKind::Bool, "0", "false"),
            (FieldKind::Bool, r#""yes""#, "f: must be true or false"),
            (FieldKind::StringList, r#"" a, b ,,""#, r#"["a", "b"]"#),
            (FieldKind::StringList, r#"["a,b", 1]"#, r#"["a,b", "1"]"#),
            (FieldKind::StringList, "{}", "f: must be a list of strings"),
            (FieldKind::Statements, r#""a, b""#, r#"["a, b"]"#),
            (FieldKind::Statements, r#"["a, b", ""]"#, r#"["a, b"]"#),
            (
                FieldKind::Statements,
                "[{}]",
                "f: must be a list of strings",
            ),
            (FieldKind::Choice(&["a", "b"]), r#""b""#, r#""b""#),
            (FieldKind::Choice(&["a", "b"]), r#""""#, r#""""#),
            (
                FieldKind::Choice(&["a", "b"]),
                r#""c""#,
                "f: must be one of a, b",
            ),
            (
                FieldKind::Networks,
                r#""10.1.2.3/8, ::1""#,
                "10.0.0.0/8, ::1/128",
            ),
            (
                FieldKind::Map,
                r#"{"a":true,"b":null,"c":1}"#,
                r#"{"a": Some("1"), "b": None, "c": Some("1")}"#,
            ),
            (FieldKind::Map, r#"{"a":[]}"#, "f: values must be strings"),
            (FieldKind::Object, r#"{"a": 1}"#, r#""{\"a\": 1}""#),
            (FieldKind::Object, "1", "f: must be an object"),
            (
                FieldKind::Objects,
                r#"[{"a": 1}, {}]"#,
                r#"["{\"a\": 1}", "{}"]"#,
            ),
            (
                FieldKind::Objects,
                "[{}, 1]",
                "f: must be a list of objects",
            ),
        ] {
            let actual = match kind {
                FieldKind::Text | FieldKind::Choice(_) => read(kind, |field| field.text(value)),
                FieldKind::Networks => {
                    let networks = Field::new("f", kind, "").networks(value);
                    networks.map_or_else(|error| error.to_string(), |all| all.to_string())
                }
                FieldKind::Number => read(kind, |field| field.number(value)),
                FieldKind::SignedNumber => read(kind, |field| field.signed_number(value)),
                FieldKind::Numbers => read(kind, |field| field.numbers(value)),
                FieldKind::Bool => read(kind, |field| field.boolean(value)),
                FieldKind::Duration => read(kind, |field| field.duration(value)),
                FieldKind::StringList => read(kind, |field| field.string_list(value)),
                FieldKind::Statements => read(kind, |field| field.statements(value)),
                FieldKind::Map => read(kind, |field| field.entries(value)),
                FieldKind::Objects => {
                    let owned = |all: Vec<&str>| all.into_iter().map(str::to_owned).collect();
                    read(kind, |field| {
                        field.objects(value).map(owned).map(|all: Vec<_>| all)
                    })
                }
                FieldKind::Object | FieldKind::Others => {
                    read(kind, |field| field.object(value).map(str::to_owned))
                }
            };
            assert_eq!(actual, expected, "{kind:?} {value}");
        }
    }

    #[test]
    fn negative_durations_are_detected() {
        for (value, expected, negative) in [
            ("90", "90", false),
            (r#""1h30m""#, "5400", false),
            (r#""""#, "0", false),
            (r#"" 1h\n""#, "3600", false),
            (r#"" ""#, "f: ", false),
            (r#""59m59.998712s""#, "3599", false),
            ("1.5", "f: ", false),
            ("true", "f: must be a duration", false),
            ("-5", "f: ", true),
            (r#""-1s""#, "f: ", true),
            (r#""-0s""#, "f: ", false),
        ] {
            let read = read(FieldKind::Duration, |field| {
                field.duration(value).map(Ttl::as_seconds)
            });
            assert!(read.starts_with(expected), "{value}: {read}");
            assert_eq!(is_negative(value), negative, "{value}");
        }
    }
}
