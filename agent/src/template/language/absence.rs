//! Why a value is nil. A template that prints such a value fails with the name of the key, so that a
//! working file is not replaced by one without its password.

use std::fmt;
use std::sync::Arc;

use super::value::Value;

/// The origin of a nil value. It does not affect comparisons.
#[derive(Clone)]
pub struct Absence {
    /// Whether the value is JSON's `null`, rather than missing.
    is_null: bool,
    key: Option<Arc<str>>,
}

impl PartialEq for Absence {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Display for Absence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_null { "null" } else { "missing" };
        match &self.key {
            Some(key) => write!(f, "the key {key:?} is {state}"),
            None => write!(f, "a value is {state}"),
        }
    }
}

/// The nil arguments from which a function may compute a string or a number.
#[derive(Clone, Copy)]
pub(super) enum AcceptedNil {
    /// None: the result would print the nil value, as an empty string, a zero or a placeholder.
    Neither,
    /// Only `null`, which the result represents faithfully.
    Null,
    /// Both `null` and a missing value, which the function tests or passes on.
    Both,
}

impl Value {
    /// JSON's `null`.
    pub const NULL: Self = Self::Nil(Absence {
        is_null: true,
        key: None,
    });

    /// The result of a lookup that finds nothing.
    pub const MISSING: Self = Self::Nil(Absence {
        is_null: false,
        key: None,
    });

    /// Records the key under which a nil value was looked up. It must not be a secret.
    pub(super) fn with_key(mut self, key: &str) -> Self {
        if let Self::Nil(absence) = &mut self {
            absence.key.get_or_insert_with(|| key.into());
        }
        self
    }

    /// Returns the nil value that printing this one would print. A `null` inside a list or a map is
    /// ordinary data. The caller must have checked the value's size.
    pub(super) fn find_absence(&self, accepted: AcceptedNil) -> Option<Absence> {
        let in_element = |value: &Self| value.find_absence(AcceptedNil::Null);

        match (self, accepted) {
            (_, AcceptedNil::Both) => None,
            (Self::Nil(absence), AcceptedNil::Null) if absence.is_null => None,
            (Self::Nil(absence), _) => Some(absence.clone()),
            (Self::List(list), _) => list.iter().find_map(in_element),
            (Self::Map(map), _) => map.entries().values().find_map(in_element),
            _ => None,
        }
    }
}
