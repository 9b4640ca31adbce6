//! How the value of a declared field becomes a stored setting, and how a read returns it. `record!`
//! calls this for each of its rows.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, types::Ttl};

use super::{
    fields::{Field, FieldKind},
    request::Request,
    secret_bytes::SecretBytes,
};

/// A parsed value, or `None` to keep the stored one.
pub type Parsed<T> = Result<Option<T>, RequestError>;

/// A type in which a setting is stored.
pub trait Setting: Default + PartialEq {
    /// Returns the request's value for the field.
    ///
    /// # Errors
    /// Fails if the value is invalid.
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self>;

    /// Returns the value as it appears in a response.
    fn to_json(&self, field: &Field) -> Value;

    /// Returns the stored form of a field's default, unless that is the zero value.
    fn from_default(_json: &str) -> Option<Self> {
        None
    }

    /// Returns the value that `null` sets in a patch.
    fn cleared(_field: &Field) -> Self {
        Self::default()
    }
}

/// What `null` does to a string, list, map or duration. A boolean or an integer always becomes
/// false or 0, as in Vault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nulls {
    /// The setting keeps its value.
    Keep,
    /// The setting becomes empty. A string takes its default.
    Clear,
}

/// The conversions of one setting. They start as those of its [`Setting`] type.
pub struct Codec<'a, T> {
    field: &'a Field,
    parse: fn(&Request<'_>, &Field) -> Parsed<T>,
    check: fn(&Field, T) -> Result<T, RequestError>,
    show: fn(&T, &Field) -> Value,
    stores_default: bool,
    omits_empty: bool,
    is_hidden: bool,
}

impl<'a, T: Setting> Codec<'a, T> {
    /// Creates the usual conversions for a field.
    pub fn new(field: &'a Field) -> Self {
        Self {
            field,
            parse: T::parse,
            check: |_, value| Ok(value),
            show: T::to_json,
            stores_default: true,
            omits_empty: false,
            is_hidden: field.write_only || !field.public,
        }
    }

    /// Validates each value that a request sets. `check` returns the form to store.
    pub fn check(self, check: fn(&Field, T) -> Result<T, RequestError>) -> Self {
        Self { check, ..self }
    }

    /// Replaces the parser, for a setting that is not stored as it is written. A new record then
    /// starts with the zero value, which must represent the field's default.
    pub fn parse(self, parse: fn(&Request<'_>, &Field) -> Parsed<T>) -> Self {
        Self {
            parse,
            stores_default: false,
            ..self
        }
    }

    /// Replaces the conversion for responses.
    pub fn show(self, show: fn(&T, &Field) -> Value) -> Self {
        Self { show, ..self }
    }

    /// Leaves the setting out of responses while it is empty.
    pub fn omit_if_empty(self) -> Self {
        Self {
            omits_empty: true,
            ..self
        }
    }

    /// Returns a secret setting in responses, which otherwise leave it out.
    pub fn readable(self) -> Self {
        Self {
            is_hidden: self.field.write_only,
            ..self
        }
    }

    /// Returns the value for a new record.
    pub fn initial(&self) -> T {
        let default = self.field.default.filter(|_| self.stores_default);
        let value = default.and_then(T::from_default).unwrap_or_default();
        #[cfg(test)]
        if let Some(default) = self.field.default {
            let name = self.field.name;
            let shown = (self.show)(&value, self.field).to_string();
            assert_eq!(
                shown, default,
                "{name} does not start with its declared default"
            );
        }
        value
    }

    /// Sets `stored` if the request contains the field.
    ///
    /// # Errors
    /// Fails if the value is invalid, or is not empty and needs a higher cluster version.
    pub fn apply(
        &self,
        stored: &mut T,
        request: &Request<'_>,
        nulls: Nulls,
    ) -> Result<(), RequestError> {
        let field = &request.as_sent(self.field);
        let value = match (self.parse)(request, field)? {
            Some(value) => (self.check)(field, value)?,
            None if nulls == Nulls::Clear && request.is_null(field) => {
                if self.stores_default {
                    T::cleared(field)
                } else {
                    T::default()
                }
            }
            None => return Ok(()),
        };
        // An empty value is not encoded, so older nodes can store it.
        if value != T::default() {
            request.require_version(field)?;
        }
        *stored = value;
        Ok(())
    }

    /// Adds the setting to the JSON object `data`, unless it is write-only or secret.
    pub fn add_to(&self, stored: &T, data: &mut Value) {
        let is_omitted = self.is_hidden || (self.omits_empty && *stored == T::default());
        if !is_omitted {
            data[self.field.name] = (self.show)(stored, self.field);
        }
    }
}

impl Codec<'_, bool> {
    /// Stores the opposite of the field's value, so that the zero value represents true.
    pub fn inverted(self) -> Self {
        self.parse(|request, field| Ok(request.boolean(field)?.map(|value| !value)))
            .show(|stored, _| json!(!stored))
    }
}

impl Request<'_> {
    /// Returns the value of a field that is not stored, or else its declared default.
    ///
    /// # Errors
    /// Fails if the value is invalid.
    pub fn value_or_default<T: Setting>(&self, field: &Field) -> Result<T, RequestError> {
        Ok(T::parse(self, field)?.unwrap_or_else(|| Codec::new(field).initial()))
    }
}

/// Removes surrounding white space, such as the line break of a value that was read from a file.
/// Pass it to [`Codec::check`].
///
/// # Errors
/// Never fails.
pub fn trimmed(_: &Field, text: String) -> Result<String, RequestError> {
    Ok(text.trim().to_owned())
}

/// A boolean, or a choice of two strings of which the second is stored as true.
impl Setting for bool {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        match field.kind {
            FieldKind::Choice([_, second]) => Ok(request.text(field)?.map(|text| text == *second)),
            _ => request.boolean(field),
        }
    }

    fn to_json(&self, field: &Field) -> Value {
        match field.kind {
            FieldKind::Choice([first, second]) => json!(if *self { second } else { first }),
            _ => json!(self),
        }
    }

    fn from_default(json: &str) -> Option<Self> {
        json.parse().ok()
    }
}

/// A string or a choice, or the JSON text of an object. An empty string selects the default.
impl Setting for String {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        if field.kind == FieldKind::Object {
            return Ok(request.object(field)?.map(str::to_owned));
        }
        Ok(request.text(field)?.map(|text| {
            if text.is_empty() {
                Self::cleared(field)
            } else {
                text
            }
        }))
    }

    fn to_json(&self, field: &Field) -> Value {
        match field.kind {
            FieldKind::Object => serde_json::from_str(self).unwrap_or_default(),
            _ => json!(self),
        }
    }

    fn from_default(json: &str) -> Option<Self> {
        serde_json::from_str(json).ok()
    }

    fn cleared(field: &Field) -> Self {
        field
            .default
            .and_then(Self::from_default)
            .unwrap_or_default()
    }
}

/// A list of strings, statements or networks.
impl Setting for Vec<String> {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        match field.kind {
            FieldKind::Statements => request.statements(field),
            FieldKind::Networks => Ok(request.networks(field)?.map(|all| all.items().to_vec())),
            _ => request.string_list(field),
        }
    }

    fn to_json(&self, _: &Field) -> Value {
        json!(self)
    }

    fn from_default(json: &str) -> Option<Self> {
        serde_json::from_str(json).ok()
    }
}

/// A number, or a duration in seconds.
impl Setting for u64 {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        match field.kind {
            FieldKind::Duration => Ok(request.duration(field)?.map(Ttl::as_seconds)),
            _ => request.number(field),
        }
    }

    fn to_json(&self, _: &Field) -> Value {
        json!(self)
    }

    fn from_default(json: &str) -> Option<Self> {
        json.parse().ok()
    }
}

/// Like `u64`.
impl Setting for u32 {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        u64::parse(request, field)?
            .map(Self::try_from)
            .transpose()
            .map_err(|_| RequestError::argument(field.name, "is too large"))
    }

    fn to_json(&self, _: &Field) -> Value {
        json!(self)
    }

    fn from_default(json: &str) -> Option<Self> {
        json.parse().ok()
    }
}

/// A number, or a duration in seconds, that can be negative.
impl Setting for i64 {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        let seconds = |ttl: Ttl| Self::try_from(ttl.as_seconds()).unwrap_or(Self::MAX);
        match field.kind {
            FieldKind::Duration if request.is_negative(field) => {
                let text = request.text(field)?.unwrap_or_default();
                let size = text.trim_start_matches('-').parse().map_or(1, seconds);
                Ok(Some(-size))
            }
            FieldKind::Duration => Ok(request.duration(field)?.map(seconds)),
            _ => request.signed_number(field),
        }
    }

    fn to_json(&self, _: &Field) -> Value {
        json!(self)
    }

    fn from_default(json: &str) -> Option<Self> {
        json.parse().ok()
    }
}

/// A map of strings. A request replaces the whole map, and entries that are `null` are dropped.
impl Setting for BTreeMap<String, String> {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        let entries = request.map(field)?.map(BTreeMap::into_iter);
        let present = |(name, value): (String, Option<String>)| Some((name, value?));
        Ok(entries.map(|entries| entries.filter_map(present).collect()))
    }

    fn to_json(&self, _: &Field) -> Value {
        json!(self)
    }
}

/// A setting that is stored only once it is written. Until then, a read returns the default.
impl<T: Setting> Setting for Option<T> {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        Ok(T::parse(request, field)?.map(Some))
    }

    fn to_json(&self, field: &Field) -> Value {
        match (self, field.default) {
            (Some(value), _) => value.to_json(field),
            (None, Some(json)) => serde_json::from_str(json).unwrap_or_default(),
            (None, None) => Value::Null,
        }
    }
}

/// A secret string, which is never returned.
impl Setting for SecretBytes {
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        let text = request.text(field)?;
        Ok(text.map(|text| Self::new(text.into_bytes())))
    }

    fn to_json(&self, _: &Field) -> Value {
        Value::Null
    }
}
