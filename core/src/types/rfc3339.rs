//! Parses RFC 3339 timestamps such as `2030-01-31T12:00:00Z`, with optional fractions and offsets.

use super::UnixMillis;

impl UnixMillis {
    /// Parses an RFC 3339 timestamp. Times before 1970 are clamped to the epoch. Returns `None` if
    /// `text` is invalid.
    pub fn from_rfc3339(text: &str) -> Option<Self> {
        let (date, time) = text.split_once(['T', 't'])?;
        let zone = time.find(['Z', 'z', '+', '-'])?;
        let (time, zone) = time.split_at(zone);
        let [year, month, day] = numbers(date, '-', [4, 2, 2])?;
        let (whole, fraction) = time.split_once('.').unwrap_or((time, "0"));
        let [hour, minute, second] = numbers(whole, ':', [2, 2, 2])?;
        let days = days_in_month(year, month)?;
        // A leap second is treated as the following second.
        if !(1..=days).contains(&day) || hour > 23 || minute > 59 || second > 60 {
            return None;
        }
        if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let millis: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
        let offset = match zone {
            "Z" | "z" => 0,
            _ => {
                let [hours, minutes] = numbers(zone.get(1..)?, ':', [2, 2])?;
                let seconds =
                    (hours <= 23 && minutes <= 59).then_some(hours * 3600 + minutes * 60)?;
                if zone.starts_with('-') {
                    -seconds
                } else {
                    seconds
                }
            }
        };
        let seconds =
            days_since_1970(year, month, day) * 86_400 + hour * 3600 + minute * 60 + second;
        let millis = (seconds - offset) * 1000 + millis;
        Some(Self::new(u64::try_from(millis).unwrap_or(0)))
    }
}

/// Parses `N` fixed-width numbers divided by `separator`.
fn numbers<const N: usize>(text: &str, separator: char, digits: [usize; N]) -> Option<[i64; N]> {
    let mut parts = text.split(separator);
    let mut all = [0; N];
    for (slot, digits) in all.iter_mut().zip(digits) {
        let part = parts.next()?;
        if part.len() != digits || !part.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        *slot = part.parse().ok()?;
    }
    parts.next().is_none().then_some(all)
}

const fn is_leap(year: i64) -> bool {
    year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
}

const fn days_in_month(year: i64, month: i64) -> Option<i64> {
    Some(match month {
        2 if is_leap(year) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        1 | 3 | 5 | 7 | 8 | 10 | 12 => 31,
        _ => return None,
    })
}

/// Converts a Gregorian date to days since the epoch. The calculation starts years in March, so
/// that a leap day comes last.
const fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    let year = if month <= 2 { year - 1 } else { year };
    let month = (month + 9) % 12;
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + (month * 153 + 2) / 5 + day - 1 - 719_468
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
