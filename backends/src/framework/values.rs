//! The values of a request's fields. Backends and the routes under `sys/` and `auth/token/` both
//! read them here, so a value means the same on every path.

use std::collections::BTreeMap;

use tenure_core::{request_error::RequestError, types::Ttl};

use super::{
    coercion::EMPTY,
    fields::{EmptyValues, Field, FieldKind},
};
use crate::json::{self, DATA_BOUNDS, JsonError, Object};

/// The raw JSON of each field, by name. Does not implement `Debug` because it may hold secrets.
///
/// A getter returns `None` if the field is omitted, and fails if its value has the wrong type.
#[derive(Clone, Default)]
pub struct Values<V = String>(BTreeMap<String, V>);

impl From<Object<'_>> for Values {
    fn from(object: Object<'_>) -> Self {
        let fields = object.into_iter();
        Self(fields.map(|(name, json)| (name, json.to_owned())).collect())
    }
}

impl<V: AsRef<str>> Values<V> {
    /// Returns the name and raw JSON of each field.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, json)| (&**name, json.as_ref()))
    }

    /// Returns the field under the name that supplies its value, and the raw JSON. The first name
    /// that sets the field wins, or else the first that is present.
    pub(crate) fn sent(&self, field: &Field) -> Option<(Field, &str)> {
        let sent = || {
            field
                .spellings()
                .filter_map(|field| Some((field, self.0.get(field.name)?.as_ref())))
        };
        // A client may send an unused name of a list as `null`.
        let is_unused = |value| value == "null" && field.empty_values == EmptyValues::GrantNothing;
        sent()
            .find(|(field, value)| field.is_set_by(value) && !is_unused(*value))
            .or_else(|| sent().next())
    }

    /// Parses a field's value, unless it counts as omitted.
    pub(crate) fn read<'v, T>(
        &'v self,
        field: &Field,
        parse: impl FnOnce(&Field, &'v str) -> Result<T, RequestError>,
    ) -> Result<Option<T>, RequestError> {
        match self.sent(field) {
            Some((field, value)) if field.is_set_by(value) => {
                parse(&field, if value == "null" { EMPTY } else { value }).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Returns a string.
    pub fn text(&self, field: &Field) -> Result<Option<String>, RequestError> {
        self.read(field, Field::text)
    }

    /// Returns a non-negative integer.
    pub fn number(&self, field: &Field) -> Result<Option<u64>, RequestError> {
        self.read(field, Field::number)
    }

    /// Returns a boolean.
    pub fn boolean(&self, field: &Field) -> Result<Option<bool>, RequestError> {
        self.read(field, Field::boolean)
    }

    /// Returns a duration.
    pub fn duration(&self, field: &Field) -> Result<Option<Ttl>, RequestError> {
        self.read(field, Field::duration)
    }

    /// Returns a list of strings, trimmed and without blank entries.
    pub fn string_list(&self, field: &Field) -> Result<Option<Vec<String>>, RequestError> {
        self.read(field, Field::string_list)
    }

    /// Returns a list of strings as it was sent, including blank entries.
    pub fn verbatim_list(&self, field: &Field) -> Result<Option<Vec<String>>, RequestError> {
        self.read(field, Field::verbatim_list)
    }

    /// Returns a map of strings, in which `None` represents `null`.
    pub fn map(
        &self,
        field: &Field,
    ) -> Result<Option<BTreeMap<String, Option<String>>>, RequestError> {
        self.read(field, Field::entries)
    }

    /// Returns the raw JSON of an object.
    pub fn object(&self, field: &Field) -> Result<Option<&str>, RequestError> {
        self.read(field, Field::object)
    }
}

/// A request body, which is a JSON object. Does not implement `Debug` because it may hold secrets.
pub(crate) struct Body<'a> {
    text: &'a str,
    pub values: Values<&'a str>,
}

impl<'a> Body<'a> {
    /// Parses a request body. An empty body is an empty object.
    pub fn read(data: &'a [u8]) -> Result<Self, RequestError> {
        let invalid = |problem: &str| RequestError::argument("data", problem);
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
                values: Values(fields),
            }),
            Ok(None) => Err(invalid("must be a JSON object")),
            Err(JsonError::Malformed(offset)) => {
                let position = json::position(text, offset);
                Err(invalid(&format!(
                    "must be valid JSON; the error is near {position}"
                )))
            }
            Err(JsonError::InvalidValue(_)) => Err(invalid("contains an invalid number or string")),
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
        &self.values.0
    }

    /// Returns the raw JSON of one field.
    pub fn value(&self, field: &Field) -> Option<&'a str> {
        self.fields().get(field.name).copied()
    }

    /// Returns a copy with only the given fields.
    pub fn only(&self, fields: &[Field]) -> Self {
        let is_wanted = |name: &str| fields.iter().any(|field| field.has_name(name));
        let mut selected = self.fields().clone();
        selected.retain(|name, _| is_wanted(name));
        Self {
            text: self.text,
            values: Values(selected),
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
            if self.fields().is_empty() {
                let problem = "a secret must have at least one field";
                return Err(RequestError::argument("data", problem));
            }
        }

        Ok(())
    }
}
