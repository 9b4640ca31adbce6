//! The values of the template language. They mirror the Go types that Vault Agent's templates see.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::absence::Absence;
use super::time::Time;
use crate::limits::{TEMPLATE_VALUE_DEPTH_MAX, TEMPLATE_VALUE_ELEMENTS_MAX};

/// A template value.
#[derive(Clone, PartialEq)]
pub enum Value {
    /// A missing value, or JSON's `null`.
    Nil(Absence),
    /// A boolean.
    Bool(bool),
    /// A signed integer.
    Int(i64),
    /// An unsigned integer.
    Uint(u64),
    /// A floating-point number.
    Float(f64),
    /// A number in a secret, exactly as written. Like Go's `json.Number`, it also acts as a string.
    Number(Arc<str>),
    /// A string. See [`super::to_text`] for bytes that are not UTF-8.
    String(Arc<str>),
    /// A list.
    List(Arc<[Value]>),
    /// A map.
    Map(Map),
    /// A Go struct, such as the response of `secret`.
    Struct(Arc<Struct>),
    /// A point in time.
    Time(Time),
}

/// A value with a fixed set of fields. Reading any other field is an error.
#[derive(PartialEq)]
pub struct Struct {
    /// The name of the Go type.
    pub type_name: &'static str,
    /// The fields, in declaration order.
    pub fields: Vec<(&'static str, Value)>,
}

/// The entries of a map, sorted by key.
pub type Entries = BTreeMap<Arc<str>, Value>;

/// A reference to a map. As in Go, a change is visible through all of its clones.
#[derive(Clone, Default)]
pub struct Map {
    entries: Arc<Mutex<Arc<Entries>>>,
    /// Whether it is a `map[string]string`, in which a missing key reads as an empty string.
    only_strings: bool,
}

impl Map {
    /// Marks the map as a `map[string]string`.
    pub fn with_only_strings(mut self) -> Self {
        self.only_strings = true;
        self
    }

    fn lock(&self) -> MutexGuard<'_, Arc<Entries>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a snapshot of the entries.
    pub fn entries(&self) -> Arc<Entries> {
        Arc::clone(&self.lock())
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &str) -> Option<Value> {
        self.lock().get(key).cloned()
    }

    /// Returns the value that a missing key reads as.
    pub(super) fn zero_value(&self) -> Value {
        if self.only_strings {
            Value::from("")
        } else {
            Value::MISSING
        }
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Entries)) {
        change(Arc::make_mut(&mut self.lock()));
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        let entries = self.entries();
        entries == other.entries()
    }
}

impl<K: Into<Arc<str>>> FromIterator<(K, Value)> for Map {
    fn from_iter<I: IntoIterator<Item = (K, Value)>>(entries: I) -> Self {
        let entries = entries.into_iter().map(|(key, value)| (key.into(), value));
        Self {
            entries: Arc::new(Mutex::new(Arc::new(entries.collect()))),
            only_strings: false,
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::String(text.into())
    }
}

impl Value {
    /// Creates a struct.
    pub fn new_struct(type_name: &'static str, fields: Vec<(&'static str, Self)>) -> Self {
        Self::Struct(Arc::new(Struct { type_name, fields }))
    }

    /// Returns an entry of a map or a field of a struct.
    pub fn field(&self, name: &str) -> Option<Self> {
        match self {
            Self::Map(map) => map.get(name),
            Self::Struct(value) => value
                .fields
                .iter()
                .find(|(field, _)| *field == name)
                .map(|(_, value)| value.clone()),
            _ => None,
        }
    }

    /// Returns the text of a string, or of a number in a secret.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) | Self::Number(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the value as an `Int`, `Uint` or `Float`, if it is a number.
    pub(super) fn to_numeric(&self) -> Option<Self> {
        match self {
            Self::Int(_) | Self::Uint(_) | Self::Float(_) => Some(self.clone()),
            Self::Number(text) => text
                .parse()
                .map(Self::Int)
                .ok()
                .or_else(|| text.parse().map(Self::Uint).ok())
                .or_else(|| text.parse().map(Self::Float).ok()),
            _ => None,
        }
    }

    pub(super) fn to_float(&self) -> Option<f64> {
        match self.to_numeric()? {
            Self::Int(number) => Some(number as f64),
            Self::Uint(number) => Some(number as f64),
            Self::Float(number) => Some(number),
            _ => None,
        }
    }

    /// Returns whether `if` takes the value as true. A secret's number 0 is a non-empty string.
    pub(super) fn is_truthy(&self) -> bool {
        match self {
            Self::Nil(_) => false,
            Self::Bool(value) => *value,
            Self::Int(number) => *number != 0,
            Self::Uint(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            Self::Number(text) | Self::String(text) => !text.is_empty(),
            Self::List(list) => !list.is_empty(),
            Self::Map(map) => !map.entries().is_empty(),
            Self::Struct(_) | Self::Time(_) => true,
        }
    }

    /// Returns the name of the Go type.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Nil(_) => "<nil>",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint64",
            Self::Float(_) => "float64",
            Self::Number(_) => "json.Number",
            Self::String(_) => "string",
            Self::List(_) => "[]interface {}",
            Self::Map(map) if map.only_strings => "map[string]string",
            Self::Map(_) => "map[string]interface {}",
            Self::Struct(value) => value.type_name,
            Self::Time(_) => "time.Time",
        }
    }

    /// Returns a copy that shares no map with the original.
    pub(super) fn deep_copy(&self) -> Self {
        match self {
            Self::List(list) => Self::List(list.iter().map(Self::deep_copy).collect()),
            Self::Map(map) => {
                let entries = map.entries();
                let copies = entries
                    .iter()
                    .map(|(key, value)| (Arc::clone(key), value.deep_copy()));
                Self::Map(Map {
                    only_strings: map.only_strings,
                    ..copies.collect()
                })
            }
            Self::Struct(value) => {
                let copies = value
                    .fields
                    .iter()
                    .map(|(name, value)| (*name, value.deep_copy()));
                Self::new_struct(value.type_name, copies.collect())
            }
            scalar => scalar.clone(),
        }
    }

    /// Checks that the value is safe to traverse recursively. A map may even contain itself.
    pub(super) fn check_size(&self) -> Result<(), String> {
        let mut remaining = TEMPLATE_VALUE_ELEMENTS_MAX;
        if self.fits(TEMPLATE_VALUE_DEPTH_MAX, &mut remaining) {
            Ok(())
        } else {
            Err(format!(
                "a value exceeds the limit of {TEMPLATE_VALUE_DEPTH_MAX} levels or \
                 {TEMPLATE_VALUE_ELEMENTS_MAX} elements"
            ))
        }
    }

    fn fits(&self, depth: usize, remaining: &mut usize) -> bool {
        if depth == 0 || *remaining == 0 {
            return false;
        }
        *remaining -= 1;
        let mut fits = |value: &Self| value.fits(depth - 1, remaining);
        match self {
            Self::List(list) => list.iter().all(fits),
            Self::Map(map) => map.entries().values().all(fits),
            Self::Struct(value) => value.fields.iter().all(|(_, value)| fits(value)),
            _ => true,
        }
    }

    /// Formats the value in Go's layout for lists, maps and structs, with `scalar` for the leaves.
    pub(super) fn format_with(&self, scalar: &dyn Fn(&Self) -> String) -> String {
        let format = |value: &Self| value.format_with(scalar);
        let (open, parts, close): (_, Vec<_>, _) = match self {
            Self::List(list) => ("[", list.iter().map(format).collect(), "]"),
            Self::Map(map) => {
                let entry = |(key, value): (&Arc<str>, &Self)| {
                    format!(
                        "{}:{}",
                        scalar(&Self::String(Arc::clone(key))),
                        format(value)
                    )
                };
                ("map[", map.entries().iter().map(entry).collect(), "]")
            }
            Self::Struct(value) => match self.field("String") {
                Some(text) => return scalar(&text),
                None => (
                    "{",
                    value
                        .fields
                        .iter()
                        .map(|(_, value)| format(value))
                        .collect(),
                    "}",
                ),
            },
            _ => return scalar(self),
        };

        format!("{open}{}{close}", parts.join(" "))
    }
}

/// Formats the value like Go's `%v`.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nil(_) => f.write_str("<nil>"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Int(number) => write!(f, "{number}"),
            Self::Uint(number) => write!(f, "{number}"),
            Self::Float(number) => f.write_str(&format_float(*number)),
            Self::Number(text) | Self::String(text) => f.write_str(text),
            Self::Time(time) => write!(f, "{time}"),
            _ => f.write_str(&self.format_with(&Self::to_string)),
        }
    }
}

/// Omits the content, which may be a secret.
impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.type_name())
    }
}

/// Formats a float like Go's `%v`: with an exponent below 0.0001 and from one million.
pub(super) fn format_float(number: f64) -> String {
    let scientific = format!("{number:e}");
    let parts = scientific.split_once('e');
    match parts.and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?))) {
        Some((_, -4..=5)) => number.to_string(),
        Some((digits, exponent)) => format!("{digits}e{exponent:+03}"),
        None if number.is_nan() => "NaN".to_owned(),
        None if number > 0.0 => "+Inf".to_owned(),
        None => "-Inf".to_owned(),
    }
}
