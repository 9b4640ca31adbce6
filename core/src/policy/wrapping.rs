//! A rule's requirement that responses be wrapped.

use crate::types::Ttl;

/// Bounds on the response wrapping TTL. If either is set, the response must be wrapped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WrappingBounds {
    /// The minimum TTL. Never zero.
    pub min: Option<Ttl>,
    /// The maximum TTL. Never zero.
    pub max: Option<Ttl>,
}

impl WrappingBounds {
    /// Returns whether the `requested` wrapping TTL is allowed. `None` means an unwrapped response.
    pub fn allows(self, requested: Option<Ttl>) -> bool {
        match requested {
            None => self.min.is_none() && self.max.is_none(),
            // If `min` exceeds `max`, no TTL is allowed.
            Some(ttl) => {
                self.min.is_none_or(|min| ttl >= min) && self.max.is_none_or(|max| ttl <= max)
            }
        }
    }

    pub(super) fn is_contradictory(self) -> bool {
        matches!((self.min, self.max), (Some(min), Some(max)) if max < min)
    }

    /// Returns the bounds that allow a TTL only if both do.
    pub(super) fn intersection(self, other: Self) -> Self {
        Self {
            min: self.min.max(other.min),
            max: self.merge(other).max,
        }
    }

    /// Merges the bounds of two rules, taking the shorter minimum and the shorter maximum.
    pub(super) fn merge(self, other: Self) -> Self {
        let shorter = |a: Option<Ttl>, b: Option<Ttl>| match (a, b) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (one, None) | (None, one) => one,
        };
        Self {
            min: shorter(self.min, other.min),
            max: shorter(self.max, other.max),
        }
    }
}
