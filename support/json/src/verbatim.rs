//! Serializes structures that contain JSON text.

use std::io::{self, Write};

use serde::{Serialize, Serializer, ser::Error as _};
use serde_json::{
    Error,
    ser::{CompactFormatter, Formatter, PrettyFormatter},
};

/// The text of one valid JSON value, which [`to_string`] and [`to_string_pretty`] write unchanged.
/// Other serializers see an array of bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verbatim(String);

impl Verbatim {
    /// Returns `None` if the text is not one valid value.
    pub fn new(text: String) -> Option<Self> {
        crate::value(&text)?;
        Some(Self(text))
    }

    /// Serializes a value once, for use in several documents.
    ///
    /// # Errors
    /// The same as those of [`to_string`].
    pub fn serialized(value: &impl Serialize) -> Result<Self, Error> {
        to_string(value).map(Self)
    }

    /// Returns the text.
    pub fn get(&self) -> &str {
        &self.0
    }
}

impl Default for Verbatim {
    /// Returns JSON `null`.
    fn default() -> Self {
        Self("null".to_owned())
    }
}

impl Serialize for Verbatim {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0.as_bytes())
    }
}

/// Like `serde_json::to_string`, for a value that can contain a [`Verbatim`]. Nothing else in it
/// may serialize as bytes, which vectors and slices never do.
///
/// # Errors
/// The value's serialization fails.
pub fn to_string(value: &impl Serialize) -> Result<String, Error> {
    write(value, CompactFormatter)
}

/// Like [`to_string`], with indentation.
///
/// # Errors
/// The same as those of [`to_string`].
pub fn to_string_pretty(value: &impl Serialize) -> Result<String, Error> {
    write(value, PrettyFormatter::new())
}

fn write(value: &impl Serialize, layout: impl Formatter) -> Result<String, Error> {
    let mut text = Vec::with_capacity(128);
    let mut serializer = serde_json::Serializer::with_formatter(&mut text, BytesAsJson(layout));
    value.serialize(&mut serializer)?;

    String::from_utf8(text).map_err(Error::custom)
}

/// Writes bytes as they are, and leaves the layout to another formatter.
struct BytesAsJson<F>(F);

macro_rules! delegate {
    ($($method:ident($($first:ident)?)),*) => {$(
        fn $method<W>(&mut self, writer: &mut W $(, $first: bool)?) -> io::Result<()>
        where
            W: ?Sized + Write,
        {
            self.0.$method(writer $(, $first)?)
        }
    )*};
}

impl<F: Formatter> Formatter for BytesAsJson<F> {
    fn write_byte_array<W: ?Sized + Write>(
        &mut self,
        writer: &mut W,
        bytes: &[u8],
    ) -> io::Result<()> {
        writer.write_all(bytes)
    }

    delegate!(
        begin_array(),
        end_array(),
        begin_array_value(first),
        end_array_value(),
        begin_object(),
        end_object(),
        begin_object_key(first),
        end_object_key(),
        begin_object_value(),
        end_object_value()
    );
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_text_is_written_unchanged() {
        let number = Verbatim::new("1.10".to_owned()).unwrap();

        assert_eq!(to_string(&("a", [number])).unwrap(), r#"["a",[1.10]]"#);
    }

    #[test]
    fn the_indentation_is_that_of_serde_json() {
        let value = json!({"a": [1, {"b": null}, []], "c": {}});

        assert_eq!(to_string_pretty(&value).unwrap(), format!("{value:#}"));
    }

    #[test]
    fn malformed_text_is_rejected() {
        assert_eq!(Verbatim::new("1,2".to_owned()), None);
    }
}
