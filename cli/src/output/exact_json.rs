//! A JSON value that preserves the exact digits of numbers and the order of fields.

use std::collections::BTreeSet;

use serde::{Serialize, Serializer, de::Error as _};
use serde_json::{Error, Value};
use tenure_json::Verbatim;

/// The deepest nesting that is parsed. It bounds every recursion over a value, and exceeds the
/// limits of the server and of [`Value`].
pub(super) const DEPTH_MAX: usize = 200;

/// A JSON value from a server response.
#[derive(Clone, Debug)]
pub(crate) enum ExactJson {
    Null,
    Bool(bool),
    /// The number's original text.
    Number(Verbatim),
    Text(String),
    List(Vec<ExactJson>),
    Object(Fields),
}

/// The fields of an object, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields(pub(crate) Vec<(String, ExactJson)>);

fn malformed() -> Error {
    Error::custom("the value is not valid JSON")
}

impl ExactJson {
    /// Parses JSON text.
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        Self::read(tenure_json::value(text).ok_or_else(malformed)?, 0)
    }

    fn read(text: &str, depth: usize) -> Result<Self, Error> {
        if depth > DEPTH_MAX {
            return Err(Error::custom("the value is nested too deeply"));
        }

        Ok(match text.as_bytes().first() {
            Some(b'{') => Self::Object(Fields::read(text, depth)?),
            Some(b'[') => {
                let items = tenure_json::items(text).ok_or_else(malformed)?;
                Self::List(
                    items
                        .into_iter()
                        .map(|item| Self::read(item, depth + 1))
                        .collect::<Result<_, _>>()?,
                )
            }
            Some(b'"') => Self::Text(serde_json::from_str(text)?),
            Some(b't' | b'f') => Self::Bool(serde_json::from_str(text)?),
            Some(b'n') => Self::Null,
            _ => Self::Number(Verbatim::new(text.to_owned()).ok_or_else(malformed)?),
        })
    }

    /// Returns a key that occurs twice in one object, at any depth.
    pub(crate) fn repeated_key(&self) -> Option<&str> {
        match self {
            Self::List(items) => items.iter().find_map(Self::repeated_key),
            Self::Object(Fields(fields)) => {
                let mut seen = BTreeSet::new();
                fields.iter().find_map(|(key, value)| {
                    if seen.insert(key) {
                        value.repeated_key()
                    } else {
                        Some(key.as_str())
                    }
                })
            }
            _ => None,
        }
    }

    fn sort(&mut self) {
        match self {
            Self::Object(fields) => fields.sort(),
            Self::List(items) => items.iter_mut().for_each(Self::sort),
            _ => {}
        }
    }

    /// Formats the value as Vault does in tables and for `-field`.
    pub(crate) fn plain(&self) -> String {
        match self {
            Self::Null => "<nil>".to_owned(),
            Self::Bool(flag) => flag.to_string(),
            Self::Number(number) => number.get().to_owned(),
            Self::Text(text) => text.clone(),
            Self::List(items) => {
                let items: Vec<_> = items.iter().map(Self::plain).collect();
                format!("[{}]", items.join(" "))
            }
            Self::Object(Fields(fields)) => {
                let fields: Vec<_> = fields
                    .iter()
                    .map(|(key, value)| format!("{key}:{}", value.plain()))
                    .collect();
                format!("map[{}]", fields.join(" "))
            }
        }
    }

    /// Returns a wrapper for YAML serialization. The YAML writer has no raw numbers, so a number
    /// that would lose digits is written as a string.
    pub(super) fn for_yaml(&self) -> impl Serialize + '_ {
        Yaml(self)
    }
}

impl Fields {
    /// Parses a JSON object.
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        Self::read(text, 0)
    }

    fn read(text: &str, depth: usize) -> Result<Self, Error> {
        let fields =
            tenure_json::fields(text).ok_or_else(|| Error::custom("expected a JSON object"))?;
        let fields = fields
            .into_iter()
            .map(|(name, value)| Ok((name, ExactJson::read(value, depth + 1)?)));
        fields.collect::<Result<_, _>>().map(Self)
    }

    /// Sorts the fields by name and removes duplicates, recursively.
    pub(crate) fn sort(&mut self) {
        // If a name is repeated, the last value wins.
        self.0.reverse();
        self.0.sort_by(|(one, _), (other, _)| one.cmp(other));
        self.0.dedup_by(|(one, _), (other, _)| one == other);
        for (_, value) in &mut self.0 {
            value.sort();
        }
    }

    /// Returns the value of a field. If the name is repeated, the last value wins.
    pub(crate) fn get(&self, name: &str) -> Option<&ExactJson> {
        self.0
            .iter()
            .rev()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value)
    }
}

impl From<&Value> for ExactJson {
    /// Converts a value that the CLI built.
    fn from(value: &Value) -> Self {
        // A serialized `Value` always parses.
        Self::parse(&value.to_string()).unwrap_or(Self::Null)
    }
}

impl Serialize for ExactJson {
    /// Serializes for [`tenure_json::to_string`] only. For YAML, use [`ExactJson::for_yaml`].
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Bool(flag) => serializer.serialize_bool(*flag),
            Self::Number(number) => number.serialize(serializer),
            Self::Text(text) => serializer.serialize_str(text),
            Self::List(items) => serializer.collect_seq(items),
            Self::Object(fields) => fields.serialize(serializer),
        }
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

struct Yaml<'a>(&'a ExactJson);

impl Serialize for Yaml<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            ExactJson::Number(number) => {
                let text = number.get();
                let integer = text.parse::<i64>().ok().filter(|n| n.to_string() == text);
                let float = text.parse::<f64>().ok().filter(|n| n.to_string() == text);
                match (integer, float) {
                    (Some(integer), _) => serializer.serialize_i64(integer),
                    (None, Some(float)) => serializer.serialize_f64(float),
                    (None, None) => serializer.serialize_str(text),
                }
            }
            ExactJson::List(items) => serializer.collect_seq(items.iter().map(Yaml)),
            ExactJson::Object(Fields(fields)) => {
                serializer.collect_map(fields.iter().map(|(key, value)| (key, Yaml(value))))
            }
            other => other.serialize(serializer),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"{"z":1.50,"a":123456789012345678901234567890,"l":[1e2,{"k":-0.0}],"t":"x","n":null,"b":true,"f":2.5}"#;

    #[test]
    fn nesting_is_limited_to_a_depth_that_every_format_can_print() {
        for (open, close) in [("[", "]"), (r#"{"a":"#, "}")] {
            let [deepest, too_deep] = [DEPTH_MAX, DEPTH_MAX + 1]
                .map(|depth| format!("{}1{}", open.repeat(depth), close.repeat(depth)));

            assert!(ExactJson::parse(&too_deep).is_err());

            let value = ExactJson::parse(&deepest).unwrap();
            assert_eq!(tenure_json::to_string(&value).unwrap(), deepest);
            assert!(value.plain().contains('1'));
            assert!(serde_saphyr::to_string(&value.for_yaml()).is_ok());
        }
    }

    #[test]
    fn numbers_keep_their_digits_and_fields_their_order() {
        let value = ExactJson::parse(TEXT).unwrap();
        assert_eq!(tenure_json::to_string(&value).unwrap(), TEXT);
        let expected = "map[z:1.50 a:123456789012345678901234567890 l:[1e2 map[k:-0.0]] t:x n:<nil> b:true f:2.5]";
        assert_eq!(value.plain(), expected);
        let yaml = serde_saphyr::to_string(&value.for_yaml()).unwrap();
        for line in ["123456789012345678901234567890", "1.50", "f: 2.5", "t: x"] {
            assert!(yaml.contains(line), "{line}: {yaml}");
        }
        assert!(ExactJson::parse("{").is_err() && Fields::parse("[]").is_err());
    }
}
