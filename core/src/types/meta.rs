//! Token metadata: a small map of strings.

use std::collections::BTreeMap;

use super::limits::{META_ENTRIES_MAX, META_KEY_BYTES_MAX, META_VALUE_BYTES_MAX};

/// Free-form metadata with size limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Meta(BTreeMap<String, String>);

/// An error from validating metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    /// There are too many entries.
    #[error("metadata must not have more than {META_ENTRIES_MAX} entries")]
    TooMany,
    /// A key is empty, too long or contains control characters.
    #[error("a metadata key must be 1 to {META_KEY_BYTES_MAX} bytes, without control characters")]
    Key,
    /// A value is too long.
    #[error("a metadata value must not exceed {META_VALUE_BYTES_MAX} bytes")]
    Value,
}

impl Meta {
    /// Validates and collects the entries. If a key repeats, the last value wins.
    pub fn new(entries: impl IntoIterator<Item = (String, String)>) -> Result<Self, MetaError> {
        let mut map = BTreeMap::new();
        for (key, value) in entries {
            if key.is_empty() || key.len() > META_KEY_BYTES_MAX || key.chars().any(char::is_control)
            {
                return Err(MetaError::Key);
            }
            if value.len() > META_VALUE_BYTES_MAX {
                return Err(MetaError::Value);
            }
            map.insert(key, value);
            if map.len() > META_ENTRIES_MAX {
                return Err(MetaError::TooMany);
            }
        }
        Ok(Self(map))
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Returns whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn single_entry(key: &str, value: &str) -> Result<Meta, MetaError> {
        Meta::new([(key.to_owned(), value.to_owned())])
    }

    #[test]
    fn limits_are_enforced() {
        assert!(single_entry("team", "payments\n").is_ok());
        assert_eq!(single_entry("", "x"), Err(MetaError::Key));
        assert_eq!(single_entry("a\nb", "x"), Err(MetaError::Key));
        assert_eq!(single_entry(&"k".repeat(129), "x"), Err(MetaError::Key));
        assert_eq!(single_entry("k", &"v".repeat(513)), Err(MetaError::Value));
        let many = (0..65).map(|n| (n.to_string(), String::new()));
        assert_eq!(Meta::new(many), Err(MetaError::TooMany));
    }
}
