//! The body fields of a route, in the types of gRPC messages. The backends' [`Values`] parses them,
//! so a value means the same on every path. Each getter fails if the value has the wrong type.

use std::collections::BTreeMap;

use prost_types::Duration;
use tenure_backends::{Values, fields::Field, json};
use tenure_core::types::text;

use crate::error::Error;

/// The fields of a request body. They may hold secrets, so this has no `Debug`.
#[derive(Default)]
pub struct Fields(Values);

impl Fields {
    /// Parses a JSON object. An empty body has no fields.
    ///
    /// # Errors
    /// Fails if the body is malformed, exceeds a limit, or is not an object.
    pub fn from_json(body: &[u8]) -> Result<Self, Error> {
        Ok(Self(json::route_body(body)?.into()))
    }

    /// Returns a string, which is empty if the field is absent.
    pub fn text(&self, field: &Field) -> Result<String, Error> {
        Ok(self.optional_text(field)?.unwrap_or_default())
    }

    /// Returns a string, or `None` if the field is absent.
    pub fn optional_text(&self, field: &Field) -> Result<Option<String>, Error> {
        Ok(self.0.text(field)?)
    }

    /// Returns an identifier, such as a token or accessor. It is trimmed, because values from files
    /// and pipes often end in a newline.
    pub fn identifier(&self, field: &Field) -> Result<String, Error> {
        Ok(text::trim(&self.text(field)?).to_owned())
    }

    /// Returns a boolean, which is false if the field is absent.
    pub fn flag(&self, field: &Field) -> Result<bool, Error> {
        Ok(self.optional_flag(field)?.unwrap_or(false))
    }

    /// Returns a boolean, or `None` if the field is absent.
    pub fn optional_flag(&self, field: &Field) -> Result<Option<bool>, Error> {
        Ok(self.0.boolean(field)?)
    }

    /// Returns a non-negative integer.
    pub fn number(&self, field: &Field) -> Result<Option<u64>, Error> {
        Ok(self.0.number(field)?)
    }

    /// Returns a non-negative integer that fits in 32 bits.
    pub fn count(&self, field: &Field) -> Result<Option<u32>, Error> {
        self.number(field)?
            .map(u32::try_from)
            .transpose()
            .map_err(|_| invalid(field, "must be between 0 and 4294967295"))
    }

    /// Returns a duration.
    pub fn duration(&self, field: &Field) -> Result<Option<Duration>, Error> {
        Ok(self.0.duration(field)?.map(|ttl| Duration {
            seconds: i64::try_from(ttl.as_seconds()).unwrap_or(i64::MAX),
            nanos: 0,
        }))
    }

    /// Returns a list of strings, without blank entries.
    pub fn list(&self, field: &Field) -> Result<Option<Vec<String>>, Error> {
        Ok(self.0.string_list(field)?)
    }

    /// Returns a list of strings as it was sent, for a call that validates the entries itself.
    pub fn verbatim_list(&self, field: &Field) -> Result<Option<Vec<String>>, Error> {
        Ok(self.0.verbatim_list(field)?)
    }

    /// Returns a map of strings, in which `null` is an empty string.
    pub fn map<M: FromIterator<(String, String)>>(&self, field: &Field) -> Result<M, Error> {
        let entries = self.0.map(field)?.into_iter().flatten();
        Ok(entries
            .map(|(name, value)| (name, value.unwrap_or_default()))
            .collect())
    }

    /// Returns a map of strings, in which `null` is `None`.
    pub fn nullable_map(&self, field: &Field) -> Result<BTreeMap<String, Option<String>>, Error> {
        Ok(self.0.map(field)?.unwrap_or_default())
    }

    /// Returns whether a field was sent as `null`.
    pub fn is_null(&self, field: &Field) -> bool {
        self.0.iter().any(|entry| entry == (field.name, "null"))
    }

    /// Returns the members of a nested object.
    pub fn object(&self, field: &Field) -> Result<Option<Self>, Error> {
        let members = self.0.object(field)?.and_then(json::inner_object);
        Ok(members.map(|members| Self(members.into())))
    }

    /// Returns the name and JSON text of each field that is not declared. The member of a nested
    /// object is named `object.member`.
    pub fn undeclared(&self, declared: &[Field]) -> Vec<(String, &str)> {
        let mut undeclared = Vec::new();
        for (name, value) in self.0.iter() {
            match declared.iter().find(|field| field.has_name(name)) {
                None => undeclared.push((name.to_owned(), value)),
                Some(Field { members: [], .. }) => {}
                Some(Field { members, .. }) => {
                    let sent = json::inner_object(value).into_iter().flatten();
                    let sent =
                        sent.filter(|(sent, _)| !members.iter().any(|one| one.has_name(sent)));
                    undeclared.extend(sent.map(|(sent, value)| (format!("{name}.{sent}"), value)));
                }
            }
        }
        undeclared
    }
}

/// Returns the error for a field's value. `problem` must not quote the value.
pub fn invalid(field: &Field, problem: &str) -> Error {
    Error::invalid_argument(format!("{}: {problem}", field.name))
}
