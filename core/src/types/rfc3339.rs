//! Parses RFC 3339 timestamps such as `2030-01-31T12:00:00Z`, with optional fractions and offsets.

use std::ops::Range;

use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::UnixMillis;

/// The position of the `T` that separates the date from the time in a timestamp.
const SEPARATOR: Range<usize> = 10..11;
/// The position of the seconds in a timestamp.
const SECOND: Range<usize> = 17..19;

impl UnixMillis {
    /// Parses an RFC 3339 timestamp. Times before 1970 are clamped to the epoch. Returns `None` if
    /// `text` is invalid.
    pub fn from_rfc3339(text: &str) -> Option<Self> {
        // The parser would accept any separator between the date and the time.
        if !matches!(text.get(SEPARATOR)?, "T" | "t") {
            return None;
        }
        // A leap second is treated as the following second, in any minute.
        let is_leap_second = text.get(SECOND)? == "60";
        let mut text = text.to_owned();
        if is_leap_second {
            text.replace_range(SECOND, "59");
        }
        // Stored policies may spell a positive offset as `Z01:00`, which earlier releases accepted.
        if let Some(zone) = text.find(['Z', 'z']).filter(|zone| zone + 1 < text.len()) {
            text.replace_range(zone..=zone, "+");
        }
        let at = OffsetDateTime::parse(&text, &Rfc3339).ok()?;
        let seconds = at.unix_timestamp() + i64::from(is_leap_second);
        let millis = seconds * 1000 + i64::from(at.millisecond());
        Some(Self::new(u64::try_from(millis).unwrap_or(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_timestamps() {
        for (text, expected) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2000-02-29T12:00:00Z", Some(951_825_600_000)),
            ("2026-12-17T19:20:02.5Z", Some(1_797_535_202_500)),
            ("2026-12-17t20:20:02.5004+01:00", Some(1_797_535_202_500)),
            ("2026-12-17T18:50:02.500-00:30", Some(1_797_535_202_500)),
            ("2099-01-01T00:00:00Z", Some(4_070_908_800_000)),
            ("1969-12-31T23:59:59Z", Some(0)),
            ("0000-01-01T00:00:00+23:59", Some(0)),
            ("9999-12-31T23:59:60-23:59", Some(253_402_387_140_000)),
            ("1970-01-01T00:00:60.25z", Some(60_250)),
            ("1970-01-01T00:00:00.9999999999Z", Some(999)),
            ("1970-01-01T02:00:00Z01:00", Some(3_600_000)),
            ("1970-01-01T00:00:61Z", None),
            ("2001-01-01 00:00:00Z", None),
            ("2001-01-01T00:00:00+24:00", None),
            ("2001-01-01T00:00:00+00:60", None),
            ("2001-02-29T00:00:00Z", None),
            ("2001-13-01T00:00:00Z", None),
            ("2001-01-01", None),
            ("2001-01-01T00:00:00", None),
            ("2001-01-01T24:00:00Z", None),
            ("2001-1-1T00:00:00Z", None),
            ("2001-01-01T00:00:00.Z", None),
            ("2001-01-01T00:00:00+1", None),
            ("2001-01-01T00:00:00Zx", None),
            ("", None),
        ] {
            let got = UnixMillis::from_rfc3339(text).map(UnixMillis::get);
            assert_eq!(got, expected, "{text}");
        }
    }
}
