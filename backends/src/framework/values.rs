//! Parses the values of declared fields. Values are coerced between types as leniently as in
//! Vault.

use std::{borrow::Cow, collections::BTreeMap};

use tenure_core::{
    policy::{Normalization, Parameters, Value},
    request_error::RequestError,
    types::{AsWritten, Cidrs, Ttl, TtlError},
};

use super::fields::{BlankEntries, Field, FieldKind};
use crate::json::{self, DATA_BOUNDS, JsonError, Object, Reader};

impl Field {
    /// Returns how policies normalize the value, so that all spellings of a value compare equal.
    pub fn normalization(&self) -> Normalization {
        match self.kind {
            FieldKind::StringList if self.name.ends_with("policies") => Normalization::PolicyName,
            FieldKind::Text
            | FieldKind::StringList
            | FieldKind::Statements
            | FieldKind::Choice(_)
            | FieldKind::Networks
            | FieldKind::Map => Normalization::Text,
            FieldKind::Number | FieldKind::SignedNumber | FieldKind::Numbers => {
                Normalization::Number
            }
            FieldKind::Bool => Normalization::Bool,
            FieldKind::Duration => Normalization::Duration,
            FieldKind::Object | FieldKind::Objects | FieldKind::Others => Normalization::Verbatim,
        }
    }

    fn is_list(&self) -> bool {
        matches!(
            self.kind,
            FieldKind::StringList | FieldKind::Networks | FieldKind::Numbers
        )
    }

    fn invalid(&self, problem: impl std::fmt::Display) -> RequestError {
        RequestError::argument(self.name, problem)
    }

    /// Rejects a value of the wrong type.
    fn check(&self, value: &str) -> Result<(), RequestError> {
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
        match is_null_or_empty(value) {
            true => Ok(0),
            false => self.parse_integer(json::scalar(value).unwrap_or_default().trim()),
        }
    }

    /// Parses an integer that can be negative. `null` and `""` are 0.
    pub(crate) fn signed_number(&self, value: &str) -> Result<i64, RequestError> {
        if is_null_or_empty(value) {
            return Ok(0);
        }
        let number = json::scalar(value).and_then(|text| text.trim().parse().ok());
        number.ok_or_else(|| self.invalid("must be an integer"))
    }

    fn parse_integer(&self, text: &str) -> Result<u64, RequestError> {
        let number = text.parse();
        number.map_err(|_| self.invalid("must be a non-negative integer"))
    }

    pub(crate) fn numbers(&self, value: &str) -> Result<Vec<u64>, RequestError> {
        if let Some(items) = json::items(value) {
            let items = items.into_iter().map(json::scalar);
            let number =
                |item: Option<Cow<'_, str>>| self.parse_integer(item.unwrap_or_default().trim());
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
        let boolean = json::scalar(value).and_then(|text| json::boolean(&text));
        boolean.ok_or_else(|| self.invalid("must be true or false"))
    }

    /// Parses a duration. An empty string is zero.
    pub(crate) fn duration(&self, value: &str) -> Result<Ttl, RequestError> {
        let text = json::scalar(value).filter(|text| text != "true" && text != "false");
        match text.as_deref() {
            None => Err(self.invalid("must be a duration")),
            Some("") => Ok(Ttl::ZERO),
            Some(text) => text.parse().map_err(|error: TtlError| self.invalid(error)),
        }
    }

    pub(crate) fn string_list(&self, value: &str) -> Result<Vec<String>, RequestError> {
        let trimmed = |text: &str| text.trim().to_owned();
        let texts: Option<Vec<_>> = match json::items(value) {
            Some(items) => {
                let items = items.into_iter().map(json::scalar);
                items.map(|item| item.map(|text| trimmed(&text))).collect()
            }
            None if value == "\"\"" => Some(Vec::new()),
            None => json::scalar(value).map(|text| text.split(',').map(trimmed).collect()),
        };
        let mut texts = texts.ok_or_else(|| self.invalid("must be a list of strings"))?;
        let count = texts.len();
        texts.retain(|text| !text.is_empty());
        match self.blanks {
            BlankEntries::RejectedIfAll if count > 0 && texts.is_empty() => Err(self
                .invalid("has only blank entries; to remove the restriction, send an empty list")),
            BlankEntries::Rejected if texts.len() < count => {
                Err(self.invalid("must not have a blank entry"))
            }
            _ => Ok(texts),
        }
    }

    pub(crate) fn statements(&self, value: &str) -> Result<Vec<String>, RequestError> {
        let owned = |text: Option<Cow<'_, str>>| text.map(Cow::into_owned);
        let texts: Option<Vec<_>> = match json::items(value) {
            Some(items) => items
                .into_iter()
                .map(|item| owned(json::scalar(item)))
                .collect(),
            None => owned(json::scalar(value)).map(|text| vec![text]),
        };
        let mut texts = texts.ok_or_else(|| self.invalid("must be a list of strings"))?;
        texts.retain(|text| !text.trim().is_empty());
        Ok(texts)
    }

    /// Parses a map. `None` represents `null`, which removes the entry in a patch. Booleans become
    /// 1 and 0, as in Vault.
    pub(crate) fn entries(
        &self,
        value: &str,
    ) -> Result<BTreeMap<String, Option<String>>, RequestError> {
        let Some(entries) = json::inner_object(value) else {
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

    /// Parses a map in command-line form: `name=value`, or a list of such pairs.
    fn pairs(&self, value: &str) -> Result<BTreeMap<String, Option<String>>, RequestError> {
        let invalid = || self.invalid("must be a JSON object or a list of name=value pairs");
        let texts = self.statements(value).map_err(|_| invalid())?;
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
        let items = items.filter(|items| items.iter().all(|item| item.starts_with('{')));
        items.ok_or_else(|| self.invalid("must be a list of objects"))
    }
}

/// Returns whether a value is `null` or an empty string.
fn is_null_or_empty(value: &str) -> bool {
    value == "null" || value == "\"\""
}

/// Returns whether a value is a negative duration.
pub(crate) fn is_negative(value: &str) -> bool {
    let text = json::scalar(value).unwrap_or_default();
    let size = text.strip_prefix('-').map(str::parse::<Ttl>);
    matches!(size, Some(Ok(size)) if !size.is_zero())
}

/// A request body, which is a JSON object. Does not implement `Debug` because it may hold secrets.
pub(crate) struct Body<'a> {
    text: &'a str,
    fields: Object<'a>,
}

impl<'a> Body<'a> {
    /// Parses a request body. An empty body is an empty object.
    pub fn read(data: &'a [u8]) -> Result<Self, RequestError> {
        let invalid = |problem| RequestError::argument("data", problem);
        let text = match data {
            [] => "{}",
            data => std::str::from_utf8(data).map_err(|_| invalid("must be valid UTF-8"))?,
        };
        // Reject any body that policies cannot parse, because it would bypass their parameter
        // constraints.
        let read = json::object(text, DATA_BOUNDS, |reader| reader.value().map(drop));
        match read {
            Ok(Some(fields)) => Ok(Self {
                text: text.trim(),
                fields,
            }),
            Ok(None) => Err(invalid("must be a JSON object")),
            Err(JsonError::Malformed) => Err(invalid("must be valid JSON")),
            Err(JsonError::InvalidValue) => Err(invalid("contains an invalid number or string")),
            Err(JsonError::LimitExceeded("levels", _)) => Err(invalid("nested too deeply")),
            Err(JsonError::LimitExceeded(..)) => Err(invalid("too many values")),
        }
    }

    /// Returns the original JSON text.
    pub fn text(&self) -> &'a str {
        self.text
    }

    /// Returns the raw JSON of each field.
    pub fn fields(&self) -> &Object<'a> {
        &self.fields
    }

    /// Returns the raw JSON of one field.
    pub fn value(&self, field: &Field) -> Option<&'a str> {
        self.fields.get(field.name).copied()
    }

    /// Returns a copy with only the given fields.
    pub fn only(&self, fields: &[Field]) -> Self {
        let is_wanted = |name: &str| fields.iter().any(|field| field.has_name(name));
        let mut selected = self.fields.clone();
        selected.retain(|name, _| is_wanted(name));
        Self {
            text: self.text,
            fields: selected,
        }
    }

    /// Rejects values of the wrong type and missing required fields.
    pub fn check(&self, declared: &[Field]) -> Result<(), RequestError> {
        for field in declared {
            let mut is_set = false;
            for spelling in field.spellings() {
                if let Some(value) = self.value(&spelling).filter(|value| *value != "null") {
                    spelling.check(value)?;
                    is_set = true;
                }
            }
            if is_set || !field.required {
                continue;
            }
            if field.kind != FieldKind::Others {
                return Err(field.invalid("this field is required"));
            }
            if self.fields.is_empty() {
                let problem = "a secret must have at least one field";
                return Err(RequestError::argument("data", problem));
            }
        }
        Ok(())
    }
}

/// Returns the parameters that policies check, both as sent and as the endpoint interprets them. A
/// malformed body yields no parameters. It is never acted on, and only an authorized caller sees
/// the parse error.
pub(crate) fn parameters<'a>(data: &'a [u8], declared: &[Field]) -> Parameters<'a> {
    let text = std::str::from_utf8(data).ok();
    let Some(text) = text.filter(|text| !text.is_empty()) else {
        return Parameters::default();
    };
    let mut parameters = Parameters::default();
    let read = Reader::read(text, DATA_BOUNDS, |reader| {
        reader.object(|reader, name| {
            let value = reader.value()?;
            match declared.iter().find(|field| field.has_name(&name)) {
                Some(field) => parameters.push_normalized(
                    name,
                    expand_list(field, value),
                    field.normalization(),
                ),
                None => parameters.push(name, value),
            }
            Ok(())
        })
    });
    match (read, json::read_parameters(text)) {
        (Ok(()), Some(sent)) => parameters.with_raw(Some(sent)),
        _ => Parameters::default(),
    }
}

/// Returns the value of a list field as the endpoint reads it: split at commas, and trimmed.
fn expand_list<'v>(field: &Field, value: Value<'v>) -> Value<'v> {
    let trimmed = |text: &str| Value::Text(text.trim().to_owned().into());
    let entry = |value: Value<'v>| match value {
        Value::Text(text) => trimmed(&text),
        other => other,
    };
    match value {
        _ if !field.is_list() => value,
        Value::Text(text) if text.contains(',') => {
            Value::List(text.split(',').map(trimmed).collect())
        }
        Value::List(items) => Value::List(items.into_iter().map(entry).collect()),
        single => entry(single),
    }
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
