//! Parses and formats durations such as `90`, `60s`, `20m`, `10h`, `10d` and `1h30m`.

use std::time::Duration;

use tenure_core::types::duration::{DurationError, parse_rounded};

/// The largest protobuf `Duration`, in seconds (about 10,000 years).
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;

/// Parses a duration and rounds it to seconds, as the API does.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let problem = match parse_rounded(text, DURATION_SECONDS_MAX) {
        Ok(seconds) => return Ok(Duration::from_secs(seconds)),
        Err(DurationError::Negative) => "must not be negative",
        Err(DurationError::TooLong) => "must be at most 315576000000 seconds",
        Err(DurationError::Malformed) => "use 90 (seconds), 60s, 20m, 10h, 10d or 1h30m",
    };
    Err(format!("invalid duration {text:?}: {problem}"))
}

/// Returns a duration flag in seconds, or `None` if it is omitted or 0.
pub(crate) fn nonzero_seconds(duration: Option<Duration>) -> Option<u64> {
    duration
        .map(|duration| duration.as_secs())
        .filter(|seconds| *seconds > 0)
}

/// Formats seconds as Vault's tables do: 768h, 1h30m, 59m59s, 0s.
pub(crate) fn format_seconds(seconds: i64) -> String {
    let sign = if seconds < 0 { "-" } else { "" };
    let seconds = seconds.unsigned_abs();
    let hours = seconds / 3600;
    let minutes = seconds / 60 % 60;
    let seconds = seconds % 60;
    let text = match (hours, minutes, seconds) {
        (0, 0, seconds) => format!("{seconds}s"),
        (0, minutes, 0) => format!("{minutes}m"),
        (0, minutes, seconds) => format!("{minutes}m{seconds}s"),
        (hours, 0, 0) => format!("{hours}h"),
        (hours, minutes, 0) => format!("{hours}h{minutes}m"),
        (hours, minutes, seconds) => format!("{hours}h{minutes}m{seconds}s"),
    };
    format!("{sign}{text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_durations_are_parsed() {
        for (text, seconds) in [
            ("90", 90),
            ("0", 0),
            ("60s", 60),
            ("20m", 1200),
            ("10h", 36_000),
            ("10d", 864_000),
            ("1h30m", 5_400),
            ("1.5h", 5_400),
            ("60000ms", 60),
            ("1.5s", 1),
            ("1ms", 1),
            ("1d2h3m4s", 93_784),
            ("315576000000", DURATION_SECONDS_MAX),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for text in [
            "",
            "h",
            "10x",
            "-5s",
            "1h30",
            " 1h",
            "1h ",
            "10 h",
            "٣s",
            "99999999999999999999",
            "9999999999999999d",
            "315576000001",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
        assert!(parse("-5s").unwrap_err().contains("negative"));
    }

    #[test]
    fn durations_are_formatted() {
        for (seconds, text) in [
            (0, "0s"),
            (59, "59s"),
            (60, "1m"),
            (3599, "59m59s"),
            (3600, "1h"),
            (3605, "1h0m5s"),
            (5400, "1h30m"),
            (2_764_800, "768h"),
            (-5, "-5s"),
        ] {
            assert_eq!(format_seconds(seconds), text);
        }
    }
}
