//! Reads a stanza by consuming its keys one at a time. Any key left at the end produces a warning
//! or an error, so nothing is silently ignored. This module checks the types of values, not their
//! meaning.

mod stanzas;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tenure_core::hcl::{Document, Item, NodeKind, Position, Word};

use super::error::{ConfigError, Origin};
use super::keys::{self, KeyTable, UnsupportedKey, ValueType};
use super::values::{Value, as_bool, as_duration, as_integer, as_number, as_string, text_value};

/// A configured value and where it was set.
#[derive(Clone, Debug)]
pub struct Configured<T> {
    /// The value.
    pub value: T,
    /// Where the value was set.
    pub origin: Origin,
}

/// One stanza, or the top level of a file.
pub struct Section {
    /// The file, or the environment variable that stands for the stanza.
    source: Origin,
    at: Option<Position>,
    /// The stanza's name, such as `listener "tcp"`. Empty at the top level.
    name: String,
    items: Vec<Item>,
    /// The keys that the stanza may contain.
    table: &'static KeyTable,
    /// The keys that have been read so far.
    read_keys: Vec<&'static str>,
    /// Warnings collected while reading.
    warnings: Vec<String>,
    /// Block labels after the type that have not been consumed.
    labels: Vec<Word>,
    /// The key, name and value of each variable that supplies a key which the stanza omits.
    variables: Vec<(&'static str, &'static str, String)>,
}

impl Section {
    /// Creates the top-level section of a file, with the keys that it may contain.
    pub fn top_level(file: Arc<Path>, document: Document, table: &'static KeyTable) -> Self {
        let source = Origin::File {
            path: file,
            at: None,
        };
        Self {
            items: document.items,
            ..Self::empty(source, String::new(), table)
        }
    }

    /// Creates a stanza without keys, such as one that an environment variable stands for.
    pub fn empty(source: Origin, name: String, table: &'static KeyTable) -> Self {
        Self {
            source,
            at: None,
            name,
            items: Vec::new(),
            table,
            read_keys: Vec::new(),
            warnings: Vec::new(),
            labels: Vec::new(),
            variables: Vec::new(),
        }
    }

    /// Supplies `key` from an environment variable, unless the stanza or an earlier variable sets
    /// it. A variable that loses to a different value causes a warning.
    pub fn add_variable(&mut self, key: &'static str, variable: &'static str, value: String) {
        self.variables.push((key, variable, value));
    }

    /// Sets the keys that the stanza may contain. Call it before reading any.
    pub fn with_table(mut self, table: &'static KeyTable) -> Self {
        self.table = table;
        self
    }

    /// Treats keys whose value is an empty string as unset, as Vault Agent does. Generated
    /// configurations often contain them.
    pub fn without_empty_strings(mut self) -> Self {
        self.items.retain(
            |item| !matches!(&item.node.kind, NodeKind::Text(word) if word.text.is_empty()),
        );
        self
    }

    /// Returns whether `key` is set to a string, for a key that may also be a stanza.
    pub fn has_string(&self, key: &str) -> bool {
        self.items.iter().any(|item| {
            item.key.text.eq_ignore_ascii_case(key) && matches!(item.node.kind, NodeKind::Text(_))
        })
    }

    /// Records that a key was read. It must be in the table, because the docs are generated from
    /// it.
    fn mark_read(&mut self, name: &str) {
        let key = self.table.key(name);
        debug_assert!(
            key.is_some(),
            "{name} is missing from the key table of {:?}",
            self.table.stanza
        );
        self.read_keys.extend(key.map(|key| key.name));
    }

    fn origin_at(&self, at: Option<Position>) -> Origin {
        match self.source.clone() {
            Origin::File { path, .. } => Origin::File { path, at },
            other => other,
        }
    }

    /// Returns the position at which the stanza starts.
    pub fn origin(&self) -> Origin {
        self.origin_at(self.at)
    }

    fn full_key(&self, key: &str) -> String {
        match self.name.as_str() {
            "" => key.to_owned(),
            name => format!("{name}: {key}"),
        }
    }

    /// Creates an error for a key that was set at `origin`.
    pub fn error_at(&self, origin: Origin, key: &str, problem: impl Into<String>) -> ConfigError {
        ConfigError::Key {
            origin,
            key: self.full_key(key),
            problem: problem.into(),
        }
    }

    /// Creates an error for `key` at the stanza's position.
    pub fn error(&self, key: &str, problem: impl Into<String>) -> ConfigError {
        self.error_at(self.origin(), key, problem)
    }

    /// Returns the keys that are set in the stanza but are missing from its key table.
    pub(super) fn unknown_keys(&self) -> Vec<&str> {
        let is_known = |key: &str| {
            let supported = self.table.keys.iter().map(|known| known.name);
            let unsupported = self.table.unsupported.iter().map(|(name, _)| *name);
            let mut known = supported.chain(unsupported);
            known.any(|name| name.eq_ignore_ascii_case(key))
        };
        self.items
            .iter()
            .map(|item| item.key.text.as_str())
            .filter(|key| !is_known(key))
            .collect()
    }

    /// Records a warning about a key that was set at `origin`.
    pub fn warn(&mut self, origin: &Origin, key: &str, text: &str) {
        let key = self.full_key(key);
        self.warnings.push(format!("{origin}: {key}: {text}"));
    }

    /// Removes and returns all items with this key. As in Vault and OpenBao, keys are
    /// case-insensitive.
    fn take_all(&mut self, key: &str) -> Vec<Item> {
        let (taken, remaining) = std::mem::take(&mut self.items)
            .into_iter()
            .partition(|item| item.key.text.eq_ignore_ascii_case(key));
        self.items = remaining;
        taken
    }

    /// Consumes a number and checks it against the table's range.
    pub fn number(&mut self, key: &str) -> Result<Option<u64>, ConfigError> {
        let bounds = self.table.key(key).map(|key| key.value_type);
        let read = |value: &Value| match bounds {
            Some(ValueType::Number(min, max)) => as_number(value, min, max),
            _ => Err("is not a numeric setting".to_owned()),
        };
        Ok(self.parse(key, read)?.map(|setting| setting.value))
    }

    /// Consumes a duration and checks it against the table's range.
    pub fn duration(&mut self, key: &str) -> Result<Option<Configured<Duration>>, ConfigError> {
        let bounds = self.table.key(key).map(|key| key.value_type);
        self.parse(key, |value| match bounds {
            Some(ValueType::Duration(min, max)) => as_duration(value, min, max),
            _ => Err("is not a duration setting".to_owned()),
        })
    }

    /// Consumes a duration with Vault's semantics: zero means the default, and no value is too
    /// large. A value above the table's maximum is clamped with a warning.
    pub fn lenient_duration(
        &mut self,
        key: &str,
    ) -> Result<Option<Configured<Duration>>, ConfigError> {
        let Some(ValueType::Duration(min, max)) = self.table.key(key).map(|key| key.value_type)
        else {
            return self.duration(key);
        };

        let any_duration = |value: &Value| as_duration(value, Duration::ZERO, Duration::MAX);
        let Some(mut setting) = self.parse(key, any_duration)? else {
            return Ok(None);
        };

        if setting.value.is_zero() {
            self.warn(&setting.origin, key, "0 selects the default");
            return Ok(None);
        }
        if setting.value < min {
            let problem = format!("must be at least {}", keys::format_duration(min));
            return Err(self.error_at(setting.origin, key, problem));
        }
        if setting.value > max {
            let text = format!("exceeds the maximum; using {}", keys::format_duration(max));
            self.warn(&setting.origin, key, &text);
            setting.value = max;
        }

        Ok(Some(setting))
    }

    /// Like [`Self::lenient_duration`], for a number. A negative value, which is unlimited in
    /// Vault, selects the maximum.
    pub fn lenient_number(&mut self, key: &str) -> Result<Option<u64>, ConfigError> {
        let Some(ValueType::Number(min, max)) = self.table.key(key).map(|key| key.value_type)
        else {
            return self.number(key);
        };
        let Some(setting) = self.parse(key, as_integer)? else {
            return Ok(None);
        };

        match u64::try_from(setting.value) {
            Ok(0) => {
                self.warn(&setting.origin, key, "0 selects the default");
                Ok(None)
            }
            Ok(number) if (min..=max).contains(&number) => Ok(Some(number)),
            Ok(number) if number < min => {
                let problem = format!("{number} is not between {min} and {max}");
                Err(self.error_at(setting.origin, key, problem))
            }
            _ => {
                let text = format!("exceeds the maximum; using {max}");
                self.warn(&setting.origin, key, &text);
                Ok(Some(max))
            }
        }
    }

    /// Consumes a boolean that defaults to false.
    pub fn flag(&mut self, key: &str) -> Result<bool, ConfigError> {
        Ok(self
            .parse(key, as_bool)?
            .is_some_and(|setting| setting.value))
    }

    /// Consumes a key and converts its value with `read`. As in Vault and OpenBao, the last
    /// occurrence of a repeated key wins.
    pub fn parse<T>(
        &mut self,
        key: &str,
        read: impl FnOnce(&Value) -> Result<T, String>,
    ) -> Result<Option<Configured<T>>, ConfigError> {
        self.mark_read(key);
        let mut setting = self.take_last(key)?;

        let variables = self
            .variables
            .extract_if(.., |(supplied, ..)| *supplied == key);
        for (_, variable, text) in variables.collect::<Vec<_>>() {
            let origin = Origin::Environment(variable.to_owned());
            match &setting {
                None => setting = Some((origin, text_value(text))),
                Some((_, value)) if as_string(value).is_ok_and(|value| value == text) => {}
                Some((winner, _)) => {
                    self.warn(
                        &origin,
                        key,
                        &format!("ignored: the key is set by {winner}"),
                    );
                }
            }
        }

        let Some((origin, value)) = setting else {
            return Ok(None);
        };
        match read(&value) {
            Ok(value) => Ok(Some(Configured { value, origin })),
            Err(problem) => Err(self.error_at(origin, key, problem)),
        }
    }

    /// Consumes all occurrences of a key, and returns the last one's value unless it is `null`.
    fn take_last(&mut self, key: &str) -> Result<Option<(Origin, Value)>, ConfigError> {
        let mut found = self.take_all(key);
        let Some(item) = found.pop() else {
            return Ok(None);
        };
        for earlier in found {
            let text = format!("is overridden on line {}", item.key.at.line);
            self.warn(&self.origin_at(Some(earlier.key.at)), key, &text);
        }
        let origin = self.origin_at(Some(item.key.at));
        if !item.labels.is_empty() {
            return Err(self.error_at(origin, key, "is not a stanza; write key = value"));
        }
        let is_null = matches!(item.node.kind, NodeKind::Null);
        Ok((!is_null).then_some((origin, item.node)))
    }

    /// Finishes reading the stanza. A leftover Vault key produces a warning or an error as the
    /// table specifies, and any other key is an error.
    pub fn finish(self, warnings: &mut Vec<String>) -> Result<(), ConfigError> {
        let was_read = |key: &keys::ConfigKey| self.read_keys.contains(&key.name);
        debug_assert!(
            self.table.keys.iter().all(was_read),
            "a key of {:?} is documented but never read",
            self.table.stanza
        );

        for label in &self.labels {
            let origin = self.origin_at(Some(label.at));
            let name = &self.name;
            let text = &label.text;
            warnings.push(format!(
                "{origin}: {name}: the label {text:?} has no effect"
            ));
        }

        for item in &self.items {
            let origin = self.origin_at(Some(item.key.at));
            let key = item.key.text.as_str();
            let mut unsupported = self.table.unsupported.iter();
            let entry = unsupported.find(|(name, _)| name.eq_ignore_ascii_case(key));

            match entry.map(|(_, handling)| *handling) {
                Some(_) if matches!(item.node.kind, NodeKind::Null) => {}
                Some(UnsupportedKey::Ignored(reason)) => {
                    warnings.push(format!(
                        "{origin}: {}: ignored: {reason}",
                        self.full_key(key)
                    ));
                }
                Some(UnsupportedKey::RejectedUnlessFalse(_))
                    if as_bool(&item.node) == Ok(false) => {}
                Some(UnsupportedKey::RejectedUnless(accepted, _))
                    if as_string(&item.node).is_ok_and(|text| text == accepted) => {}
                Some(
                    UnsupportedKey::Rejected(reason)
                    | UnsupportedKey::RejectedUnlessFalse(reason)
                    | UnsupportedKey::RejectedUnless(_, reason),
                ) => {
                    return Err(self.error_at(origin, key, format!("not supported: {reason}")));
                }
                None => return Err(self.error_at(origin, key, "unknown key")),
            }
        }

        warnings.extend(self.warnings);
        Ok(())
    }
}
