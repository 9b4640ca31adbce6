//! Reads the declared fields of a request.

use std::collections::BTreeMap;

use tenure_core::{
    cluster_version,
    request_error::RequestError,
    types::{AsWritten, Cidrs, Secret, Ttl},
};

use super::{coercion::is_negative, fields::Field, request::Request};

impl<'a> Request<'a> {
    /// Returns the raw request body, a JSON object.
    pub fn body(&self) -> &'a [u8] {
        self.body.text().as_bytes()
    }

    /// Returns the field under the name that supplies its value: the current name, or else a legacy
    /// name.
    pub fn as_sent(&self, field: &Field) -> Field {
        self.body
            .values
            .sent(field)
            .map_or(*field, |(field, _)| field)
    }

    /// Returns the raw JSON of a field, under any of its names.
    fn raw(&self, field: &Field) -> Option<&'a str> {
        self.body.values.sent(field).map(|(_, value)| value)
    }

    /// Checks that the cluster version allows the field to be set.
    ///
    /// # Errors
    /// Fails if the cluster version is too low.
    pub fn require_version(&self, field: &Field) -> Result<(), RequestError> {
        if let Some(version) = field.min_cluster_version.above_minimum() {
            cluster_version::require(self.context.view, version, field.name)?;
        }
        Ok(())
    }

    /// Returns whether a field is present, even as `null`.
    pub fn is_given(&self, field: &Field) -> bool {
        self.raw(field).is_some()
    }

    /// Returns whether a field is `null`.
    pub fn is_null(&self, field: &Field) -> bool {
        self.raw(field) == Some("null")
    }

    /// Returns whether a field is a negative duration.
    pub fn is_negative(&self, field: &Field) -> bool {
        self.raw(field).is_some_and(is_negative)
    }

    /// Returns a string field.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn text(&self, field: &Field) -> Result<Option<String>, RequestError> {
        self.body.values.text(field)
    }

    /// Returns a secret string field.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn secret(&self, field: &Field) -> Result<Option<Secret<String>>, RequestError> {
        Ok(self.text(field)?.map(Secret::new))
    }

    /// Returns an integer field. `null` and an empty string are 0.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn number(&self, field: &Field) -> Result<Option<u64>, RequestError> {
        self.body.values.number(field)
    }

    /// Returns an integer field that can be negative. `null` and an empty string are 0.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn signed_number(&self, field: &Field) -> Result<Option<i64>, RequestError> {
        self.body.values.read(field, Field::signed_number)
    }

    /// Returns a list of integers.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn numbers(&self, field: &Field) -> Result<Option<Vec<u64>>, RequestError> {
        self.body.values.read(field, Field::numbers)
    }

    /// Returns a boolean field. `null` and an empty string are false.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn boolean(&self, field: &Field) -> Result<Option<bool>, RequestError> {
        self.body.values.boolean(field)
    }

    /// Returns a duration field. An empty string is zero.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn duration(&self, field: &Field) -> Result<Option<Ttl>, RequestError> {
        self.body.values.duration(field)
    }

    /// Returns a list of strings, omitting empty ones.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn string_list(&self, field: &Field) -> Result<Option<Vec<String>>, RequestError> {
        self.body.values.string_list(field)
    }

    /// Returns a list of strings that may contain commas, omitting empty ones.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn statements(&self, field: &Field) -> Result<Option<Vec<String>>, RequestError> {
        self.body.values.read(field, Field::statements)
    }

    /// Returns a list of IP addresses and CIDR blocks.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn networks(&self, field: &Field) -> Result<Option<AsWritten<Cidrs>>, RequestError> {
        self.body.values.read(field, Field::networks)
    }

    /// Returns a map of strings. `None` represents `null`, which removes the entry in a patch.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn map(
        &self,
        field: &Field,
    ) -> Result<Option<BTreeMap<String, Option<String>>>, RequestError> {
        self.body.values.map(field)
    }

    /// Returns the raw JSON of an object field.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn object(&self, field: &Field) -> Result<Option<&'a str>, RequestError> {
        self.body.values.object(field)
    }

    /// Returns the raw JSON of each object in a list.
    ///
    /// # Errors
    /// Fails if the value has the wrong type.
    pub fn objects(&self, field: &Field) -> Result<Option<Vec<&'a str>>, RequestError> {
        self.body.values.read(field, Field::objects)
    }
}
