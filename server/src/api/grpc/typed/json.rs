//! Writes the JSON data of generic requests, and reads that of their responses.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use prost_types::{Duration, Timestamp};
use serde_json::{Map, Value};
use tenure_backends::json::{self, Object};
use tenure_edge::listen::Applied;

use crate::error::Error;

/// The fields of a generic request. Fields that the typed request leaves unset are omitted, so that
/// parameter constraints do not see them. It has no `Debug`, because it may hold secrets.
#[derive(Default)]
pub(super) struct RequestData(Map<String, Value>);

impl RequestData {
    /// Adds a field, whatever its value.
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0.insert(name.to_owned(), value.into());
        self
    }

    /// Adds a field, unless it has its type's default value.
    pub fn optional<T: Into<Value> + Default + PartialEq>(self, name: &str, value: T) -> Self {
        if value == T::default() {
            self
        } else {
            self.with(name, value)
        }
    }

    /// Adds bytes in base64, even if there are none.
    pub fn bytes(self, name: &str, value: &[u8]) -> Self {
        self.with(name, STANDARD.encode(value))
    }

    /// Adds bytes in base64, unless there are none.
    pub fn optional_bytes(self, name: &str, value: &[u8]) -> Self {
        self.optional(name, STANDARD.encode(value))
    }

    /// Returns the text of the JSON object, or nothing if it has no fields.
    pub fn encode(self) -> Vec<u8> {
        if self.0.is_empty() {
            Vec::new()
        } else {
            Value::from(self).to_string().into_bytes()
        }
    }
}

impl From<RequestData> for Value {
    fn from(data: RequestData) -> Self {
        Self::Object(data.0)
    }
}

/// The fields of a generic response. Absent and null fields read as their type's default value. It
/// has no `Debug`, because it may hold secrets.
pub(super) struct ResponseData<'a>(Object<'a>);

impl<'a> ResponseData<'a> {
    /// Splits a JSON object into its fields. Empty data has none.
    pub fn parse(data: &'a [u8]) -> Result<Self, Error> {
        match std::str::from_utf8(data).map_err(|_| malformed("data"))? {
            "" => Ok(Self(Object::new())),
            text => json::inner_object(text)
                .map(Self)
                .ok_or_else(|| malformed("data")),
        }
    }

    /// Returns the JSON text of a field.
    pub fn raw(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).copied().filter(|text| *text != "null")
    }

    /// Returns the names of the fields.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    fn read<T: Default>(&self, name: &str, read: fn(&'a str) -> Option<T>) -> Result<T, Error> {
        match self.raw(name) {
            None => Ok(T::default()),
            Some(text) => read(text).ok_or_else(|| malformed(name)),
        }
    }

    /// Returns a string field.
    pub fn text(&self, name: &str) -> Result<String, Error> {
        self.read(name, |text| json::string(text).map(Into::into))
    }

    /// Returns a number or a boolean.
    pub fn value<T: Default + std::str::FromStr>(&self, name: &str) -> Result<T, Error> {
        self.read(name, |text| text.parse().ok())
    }

    /// Returns the bytes of a base64 field.
    pub fn bytes(&self, name: &str) -> Result<Vec<u8>, Error> {
        self.read(name, |text| json::base64(&json::string(text)?))
    }

    /// Returns an RFC 3339 time. An empty string means none.
    pub fn time(&self, name: &str) -> Result<Option<Timestamp>, Error> {
        self.read(name, |text| match &*json::string(text)? {
            "" => Some(None),
            text => text.parse().ok().map(Some),
        })
    }

    /// Returns a number of seconds, or `None` if the field is absent.
    pub fn seconds(&self, name: &str) -> Result<Option<Duration>, Error> {
        let seconds = self.read(name, |text| text.parse().ok().map(Some))?;
        Ok(seconds.map(|seconds| Duration { seconds, nanos: 0 }))
    }

    /// Returns a nested object.
    pub fn object(&self, name: &str) -> Result<Self, Error> {
        self.read(name, json::inner_object).map(Self)
    }

    /// Returns a list of objects.
    pub fn objects(&self, name: &str) -> Result<Vec<Self>, Error> {
        let items = self.read(name, json::items)?.into_iter();
        items.map(|item| Self::parse(item.as_bytes())).collect()
    }

    /// Returns all fields as strings. A value that is not a string keeps its JSON text.
    pub fn into_strings(self) -> BTreeMap<String, String> {
        let as_string = |text: &str| json::string(text).map_or_else(|| text.to_owned(), Into::into);
        self.0
            .into_iter()
            .map(|(name, text)| (name, as_string(text)))
            .collect()
    }
}

/// Returns the error for a response that cannot be converted. The call has been executed by then.
pub(super) fn malformed(field: &str) -> Error {
    tracing::error!(field, "failed to convert the response to a typed call");
    Error {
        applied: Applied::Maybe,
        ..Error::internal("the response has an unexpected format")
    }
}
