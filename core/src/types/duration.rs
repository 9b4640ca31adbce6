//! The duration syntax of the API, the CLI and configuration files. Each caller applies its own
//! range and words its own errors.

use std::{num::IntErrorKind, time::Duration};

const SECOND_NANOS: u128 = 1_000_000_000;
/// The maximum number of digits after a decimal point.
const FRACTION_DIGITS_MAX: usize = 9;
/// The same in a request, where a client may have formatted a floating-point number.
const ROUNDED_FRACTION_DIGITS_MAX: usize = 19;

/// The reason that a string is not a valid duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DurationError {
    /// The duration is negative.
    Negative,
    /// The duration exceeds the caller's maximum, or a number overflows.
    TooLong,
    /// The syntax is invalid.
    Malformed,
}

/// Parses a duration of at most `max`: seconds (`90`), or numbers with the units `d`, `h`, `m`,
/// `s`, `ms`, `us` and `ns` (`1h30m`, `1.5h`). Surrounding whitespace is ignored.
pub fn parse(text: &str, max: Duration) -> Result<Duration, DurationError> {
    parse_with_precision(text.trim(), max, FRACTION_DIGITS_MAX)
}

fn parse_with_precision(
    text: &str,
    max: Duration,
    digits_max: usize,
) -> Result<Duration, DurationError> {
    if text.starts_with('-') {
        return Err(DurationError::Negative);
    }
    // A number without a unit must be the whole string: "90" is valid, "1h90" is not.
    let digits = text.strip_prefix('+').unwrap_or(text);
    let nanos = if digits.bytes().all(|byte| byte.is_ascii_digit()) {
        integer(digits)? * SECOND_NANOS
    } else {
        sum_of_parts(text, digits_max)?
    };
    if nanos <= max.as_nanos() {
        Ok(Duration::from_nanos_u128(nanos))
    } else {
        Err(DurationError::TooLong)
    }
}

/// Parses a duration in a request or a flag, and rounds it down to seconds. Less than a second
/// becomes one second, because zero would select a default or remove a limit.
pub fn parse_rounded(text: &str, max_seconds: u64) -> Result<u64, DurationError> {
    let max = Duration::from_secs(max_seconds);
    let duration = parse_with_precision(unadorned(text)?, max, ROUNDED_FRACTION_DIGITS_MAX)?;
    let is_positive = text.contains(|digit| matches!(digit, '1'..='9'));

    Ok(duration.as_secs().max(is_positive.into()))
}

/// Parses a whole number of seconds. Use it for text that is stored and parsed again, such as a
/// policy, because every release must read that in the same way.
pub fn parse_seconds(text: &str, max_seconds: u64) -> Result<u64, DurationError> {
    let duration = parse(unadorned(text)?, Duration::from_secs(max_seconds))?;
    match duration.subsec_nanos() {
        0 => Ok(duration.as_secs()),
        _ => Err(DurationError::Malformed),
    }
}

/// Formats seconds as Go formats a duration, such as `1h0m5s`.
pub fn format_seconds(total: u64) -> String {
    match (total / 3_600, total / 60 % 60, total % 60) {
        (0, 0, seconds) => format!("{seconds}s"),
        (0, minutes, seconds) => format!("{minutes}m{seconds}s"),
        (hours, minutes, seconds) => format!("{hours}h{minutes}m{seconds}s"),
    }
}

/// Rejects a plus sign and surrounding whitespace.
fn unadorned(text: &str) -> Result<&str, DurationError> {
    if text.trim() != text || text.starts_with('+') {
        return Err(DurationError::Malformed);
    }

    Ok(text)
}

/// Adds up numbers with units, in nanoseconds.
fn sum_of_parts(mut rest: &str, digits_max: usize) -> Result<u128, DurationError> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total: u128 = 0;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let unit_nanos = match unit {
            "ns" => 1,
            "us" | "µs" => 1_000,
            "ms" => 1_000_000,
            "s" => SECOND_NANOS,
            "m" => 60 * SECOND_NANOS,
            "h" => 3_600 * SECOND_NANOS,
            "d" => 86_400 * SECOND_NANOS,
            _ => return Err(DurationError::Malformed),
        };

        // As in Go, the digits on one side of the point may be missing.
        let (whole, fraction) = match number.split_once('.') {
            Some(("", fraction)) => ("0", fraction),
            Some((whole, "")) => (whole, "0"),
            parts => parts.unwrap_or((number, "0")),
        };
        if fraction.len() > digits_max {
            return Err(DurationError::Malformed);
        }

        let scale = 10u128.pow(fraction.len() as u32);
        // A 64-bit number of days is below 2^111 nanoseconds, so only the total can overflow.
        let part = integer(whole)? * unit_nanos + integer(fraction)? * unit_nanos / scale;
        total = total.saturating_add(part);
        rest = tail;
    }

    Ok(total)
}

/// Parses a number that fits in 64 bits.
fn integer(digits: &str) -> Result<u128, DurationError> {
    match digits.parse::<u64>() {
        Ok(number) => Ok(number.into()),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Err(DurationError::TooLong),
        Err(_) => Err(DurationError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{DurationError::*, *};

    #[test]
    fn parses_every_unit_and_form() {
        for (text, nanos) in [
            ("90", 90_000_000_000),
            ("+90", 90_000_000_000),
            (" 5s\n", 5_000_000_000),
            ("1.5h", 5_400_000_000_000),
            ("1d2h3m4s5ms6us7ns", 93_784_005_006_007),
            (".5h", 1_800_000_000_000),
            ("1.h", 3_600_000_000_000),
            ("30m1h", 5_400_000_000_000),
            ("2µs", 2_000),
            ("0.000000001s", 1),
            ("0000000000000000000000001s", 1_000_000_000),
        ] {
            let expected = Duration::from_nanos(nanos);
            assert_eq!(parse(text, Duration::MAX), Ok(expected), "{text:?}");
        }
    }

    #[test]
    fn reports_why_a_duration_is_invalid() {
        for (text, error) in [
            ("-1.5h", Negative),
            ("18446744073709551616", TooLong),
            ("18446744073709551615d", TooLong),
            ("", Malformed),
            ("+", Malformed),
            ("+1s", Malformed),
            ("1.5", Malformed),
            (".h", Malformed),
            ("1.2.3s", Malformed),
            ("1h30", Malformed),
            ("1h 30m", Malformed),
            ("1h-30m", Malformed),
            ("0.0000000001s", Malformed),
        ] {
            assert_eq!(parse(text, Duration::MAX), Err(error), "{text:?}");
        }
    }

    #[test]
    fn whole_seconds_may_use_any_unit() {
        for (text, expected) in [
            ("1.5h", Ok(5_400)),
            ("3600.0s", Ok(3_600)),
            ("60000ms", Ok(60)),
            ("0.5s500ms", Ok(1)),
            ("1.5h1s", Err(TooLong)),
            // Rounding down to zero would select the default TTL.
            ("500ms", Err(Malformed)),
            ("1.5s", Err(Malformed)),
            ("+1", Err(Malformed)),
            (" 1", Err(Malformed)),
        ] {
            assert_eq!(parse_seconds(text, 5_400), expected, "{text:?}");
        }
    }

    #[test]
    fn a_fraction_is_rounded_down_but_never_to_zero() {
        for (text, expected) in [
            ("59m59.998712s", Ok(3_599)),
            ("3599.9987120628357s", Ok(3_599)),
            ("1500ms", Ok(1)),
            ("500ms", Ok(1)),
            ("0.0000000001s", Ok(1)),
            ("0.000s", Ok(0)),
            ("-0.5s", Err(Negative)),
            ("2h0.5s", Err(TooLong)),
        ] {
            assert_eq!(parse_rounded(text, 5_400), expected, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn never_panics_or_exceeds_the_maximum(
            text in "([0-9]{0,21}[.]?[0-9]{0,10}[dhmsnuµ +-]{0,2}){0,4}",
            max: u64,
        ) {
            let max = Duration::from_secs(max);
            prop_assert!(parse(&text, max).unwrap_or_default() <= max);
        }
    }
}
