//! Timestamps, durations and expiry times. Arithmetic is saturating or checked; it never wraps.

use std::{fmt, str::FromStr};

use super::{
    duration::{self, DurationError},
    limits::{TTL_SECONDS_MAX, TTL_TEXT_BYTES_MAX},
};

/// A point in cluster time, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixMillis(u64);

impl UnixMillis {
    /// Creates a timestamp from milliseconds since the epoch.
    pub const fn new(ms: u64) -> Self {
        Self(ms)
    }

    /// Returns the milliseconds since the epoch.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the whole seconds since the epoch.
    pub const fn as_seconds(self) -> u64 {
        self.0 / 1000
    }

    /// Adds `ttl`, or returns `None` on overflow.
    pub const fn checked_add(self, ttl: Ttl) -> Option<Self> {
        match self.0.checked_add(ttl.as_millis()) {
            Some(ms) => Some(Self(ms)),
            None => None,
        }
    }

    /// Adds `ttl`, saturating on overflow.
    pub const fn saturating_add(self, ttl: Ttl) -> Self {
        Self(self.0.saturating_add(ttl.as_millis()))
    }

    /// Adds `ms` milliseconds, saturating on overflow.
    pub const fn saturating_add_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Returns the whole seconds from `now` until this time, or zero if it has passed.
    pub fn remaining(self, now: Self) -> Ttl {
        let seconds = self.0.saturating_sub(now.0) / 1000;
        Ttl(seconds.min(TTL_SECONDS_MAX))
    }
}

/// A duration in whole seconds, from zero to [`TTL_SECONDS_MAX`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ttl(u64);

/// An error from parsing a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TtlError {
    /// The duration is negative.
    #[error("a duration must not be negative")]
    Negative,
    /// The duration exceeds [`TTL_SECONDS_MAX`].
    #[error("a duration must not exceed {TTL_SECONDS_MAX} seconds")]
    TooLong,
    /// The syntax is invalid, or the duration is not a whole number of seconds.
    #[error(
        "invalid duration; use whole seconds (90) or numbers with units (60s, 20m, 1h30m, 10d)"
    )]
    Malformed,
}

impl Ttl {
    /// A duration of zero.
    pub const ZERO: Self = Self(0);

    /// Creates a duration from seconds.
    pub const fn from_seconds(seconds: u64) -> Result<Self, TtlError> {
        if seconds > TTL_SECONDS_MAX {
            Err(TtlError::TooLong)
        } else {
            Ok(Self(seconds))
        }
    }

    /// Creates a duration from signed seconds, as wire formats carry them.
    pub const fn from_signed_seconds(seconds: i64) -> Result<Self, TtlError> {
        if seconds < 0 {
            return Err(TtlError::Negative);
        }
        Self::from_seconds(seconds.unsigned_abs())
    }

    /// Parses a duration in a request. Unlike [`FromStr`], it rounds a fraction of a second.
    pub fn parse_rounded(text: &str) -> Result<Self, TtlError> {
        Self::parse_with(duration::parse_rounded, text)
    }

    fn parse_with(
        parse: fn(&str, u64) -> Result<u64, DurationError>,
        text: &str,
    ) -> Result<Self, TtlError> {
        if text.len() > TTL_TEXT_BYTES_MAX {
            return Err(TtlError::Malformed);
        }

        match parse(text, TTL_SECONDS_MAX) {
            Ok(seconds) => Ok(Self(seconds)),
            Err(DurationError::Negative) => Err(TtlError::Negative),
            Err(DurationError::TooLong) => Err(TtlError::TooLong),
            Err(DurationError::Malformed) => Err(TtlError::Malformed),
        }
    }

    /// Returns the duration in seconds.
    pub const fn as_seconds(self) -> u64 {
        self.0
    }

    /// Returns the duration in milliseconds.
    pub const fn as_millis(self) -> u64 {
        // TTL_SECONDS_MAX keeps the product in range.
        self.0 * 1000
    }

    /// Returns whether the duration is zero.
    pub const fn is_zero(self) -> bool {
        self.0 == 0
    }
}

impl FromStr for Ttl {
    type Err = TtlError;

    /// Parses a whole number of seconds, such as `90`, `1h30m` or `1.5h`.
    fn from_str(text: &str) -> Result<Self, TtlError> {
        Self::parse_with(duration::parse_seconds, text)
    }
}

/// Formats the duration as [`FromStr`] accepts it, such as `768h`, `1h30m` or `0s`.
impl fmt::Display for Ttl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hours = self.0 / 3600;
        let minutes = self.0 / 60 % 60;
        let seconds = self.0 % 60;
        if hours > 0 {
            write!(f, "{hours}h")?;
        }
        if minutes > 0 {
            write!(f, "{minutes}m")?;
        }
        if seconds > 0 || self.0 == 0 {
            write!(f, "{seconds}s")?;
        }
        Ok(())
    }
}

/// A duration requested by a caller. Zero or absent means the default, never "forever".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TtlRequest {
    /// Use the default.
    #[default]
    Default,
    /// Use this duration, which is never zero.
    Explicit(Ttl),
}

impl TtlRequest {
    /// Converts an optional duration from a request.
    pub const fn new(ttl: Option<Ttl>) -> Self {
        match ttl {
            Some(ttl) if !ttl.is_zero() => Self::Explicit(ttl),
            _ => Self::Default,
        }
    }

    /// Returns the requested duration, or `None` for the default.
    pub const fn requested(self) -> Option<Ttl> {
        match self {
            Self::Default => None,
            Self::Explicit(ttl) if ttl.is_zero() => None,
            Self::Explicit(ttl) => Some(ttl),
        }
    }
}

impl From<Ttl> for TtlRequest {
    fn from(ttl: Ttl) -> Self {
        Self::new(Some(ttl))
    }
}

impl FromStr for TtlRequest {
    type Err = TtlError;

    /// Parses a duration. An empty string means the default.
    fn from_str(text: &str) -> Result<Self, TtlError> {
        if text.is_empty() {
            Ok(Self::Default)
        } else {
            Ttl::parse_rounded(text).map(Self::from)
        }
    }
}

/// An expiry time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// Does not expire; valid until revoked.
    Never,
    /// Invalid from this time on.
    At(UnixMillis),
}

impl Expiry {
    /// Returns whether the expiry time has been reached.
    pub fn is_past(self, now: UnixMillis) -> bool {
        matches!(self, Self::At(end) if now >= end)
    }

    /// Returns the whole seconds left, or `None` if there is no expiry time.
    pub fn remaining(self, now: UnixMillis) -> Option<Ttl> {
        match self {
            Self::Never => None,
            Self::At(end) => Some(end.remaining(now)),
        }
    }

    /// Returns the expiry time, if there is one.
    pub const fn at(self) -> Option<UnixMillis> {
        match self {
            Self::Never => None,
            Self::At(end) => Some(end),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn seconds(text: &str) -> Result<u64, TtlError> {
        text.parse::<Ttl>().map(Ttl::as_seconds)
    }

    #[test]
    fn parses_api_durations() {
        assert_eq!(seconds("90"), Ok(90));
        assert_eq!(seconds("60s"), Ok(60));
        assert_eq!(seconds("20m"), Ok(1200));
        assert_eq!(seconds("10h"), Ok(36_000));
        assert_eq!(seconds("10d"), Ok(864_000));
        assert_eq!(seconds("1h30m"), Ok(5400));
        assert_eq!(seconds("1.5h"), Ok(5400));
        assert_eq!(seconds("0"), Ok(0));
        assert_eq!(seconds("9223372036"), Ok(TTL_SECONDS_MAX));
    }

    #[test]
    fn rejects_invalid_durations() {
        for text in ["-1", "-1h", "-0", "-"] {
            assert_eq!(seconds(text), Err(TtlError::Negative), "{text}");
        }
        for text in [
            "9223372037",
            "18446744073709551616",
            "999999999999d",
            "9223372036s1s",
        ] {
            assert_eq!(seconds(text), Err(TtlError::TooLong), "{text}");
        }
        for text in [
            "", " 1", "1 ", "h", "1x", "1h90", "1.5s", "1H", "+1", "٣", "1hh", "0x10", "1e3",
            "forever",
        ] {
            assert_eq!(seconds(text), Err(TtlError::Malformed), "{text}");
        }
        assert_eq!(seconds(&"0".repeat(65)), Err(TtlError::Malformed));
        assert_eq!(Ttl::from_signed_seconds(-1), Err(TtlError::Negative));
        assert_eq!(Ttl::from_signed_seconds(i64::MIN), Err(TtlError::Negative));
        assert_eq!(Ttl::from_signed_seconds(i64::MAX), Err(TtlError::TooLong));
    }

    #[test]
    fn zero_means_the_default() {
        assert_eq!("0".parse(), Ok(TtlRequest::Default));
        assert_eq!("".parse(), Ok(TtlRequest::Default));
        assert_eq!(TtlRequest::from(Ttl::ZERO), TtlRequest::Default);
        assert_eq!(TtlRequest::Explicit(Ttl::ZERO).requested(), None);
    }

    #[test]
    fn expiry_time_is_inclusive() {
        let end = Expiry::At(UnixMillis::new(1000));
        assert!(!end.is_past(UnixMillis::new(999)));
        assert!(end.is_past(UnixMillis::new(1000)));
        assert!(!Expiry::Never.is_past(UnixMillis::new(u64::MAX)));
        assert_eq!(end.remaining(UnixMillis::new(1)), Some(Ttl::ZERO));
        assert_eq!(end.remaining(UnixMillis::new(5000)), Some(Ttl::ZERO));
    }

    proptest! {
        #[test]
        fn display_round_trips(seconds in 0..=TTL_SECONDS_MAX) {
            let ttl = Ttl::from_seconds(seconds)?;
            prop_assert_eq!(ttl.to_string().parse::<Ttl>(), Ok(ttl));
        }

        #[test]
        fn parsing_never_panics_or_exceeds_the_maximum(text in ".{0,70}") {
            if let Ok(ttl) = text.parse::<Ttl>() {
                prop_assert!(ttl.as_seconds() <= TTL_SECONDS_MAX);
            }
        }

        #[test]
        fn addition_never_wraps(now: u64, seconds in 0..=TTL_SECONDS_MAX) {
            let (now, ttl) = (UnixMillis::new(now), Ttl::from_seconds(seconds)?);
            prop_assert!(now.saturating_add(ttl) >= now);
            if let Some(then) = now.checked_add(ttl) {
                prop_assert_eq!(then.remaining(now), ttl);
            }
        }
    }
}
