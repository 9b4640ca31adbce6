//! Formats times as RFC 3339.

use prost_types::Timestamp;
use tenure_core::types::UnixMillis;
use time::UtcDateTime;

/// Formats a time as RFC 3339.
pub(crate) fn time(at: UnixMillis) -> String {
    let ms = at.get();
    timestamp(&Timestamp {
        seconds: i64::try_from(ms / 1_000).unwrap_or(i64::MAX),
        // Always below one billion.
        nanos: i32::try_from(ms % 1_000 * 1_000_000).unwrap_or(0),
    })
}

/// Returns the same string as the timestamp's `Display`, which is several times slower.
pub fn timestamp(at: &Timestamp) -> String {
    whole_millis(at).unwrap_or_else(|| at.to_string())
}

/// Formats a time from 1970 to 9999 that has no fraction of a millisecond.
fn whole_millis(at: &Timestamp) -> Option<String> {
    let nanos = u32::try_from(at.nanos).ok()?;
    if at.seconds < 0 || nanos >= 1_000_000_000 || nanos % 1_000_000 != 0 {
        return None;
    }

    let utc = UtcDateTime::from_unix_timestamp(at.seconds).ok()?;
    let (year, month, day) = utc.to_calendar_date();
    let (hour, minute, second) = utc.as_hms();
    let year = u32::try_from(year).ok().filter(|year| *year <= 9999)?;

    let mut text = String::with_capacity(24);
    let mut push = |number: u32, digits: u32, end: char| {
        let digit = |place| char::from(b'0' + (number / 10_u32.pow(place) % 10) as u8);
        text.extend((0..digits).rev().map(digit));
        text.push(end);
    };

    push(year, 4, '-');
    push(u8::from(month).into(), 2, '-');
    push(day.into(), 2, 'T');
    push(hour.into(), 2, ':');
    push(minute.into(), 2, ':');
    if nanos == 0 {
        push(second.into(), 2, 'Z');
    } else {
        push(second.into(), 2, '.');
        push(nanos / 1_000_000, 3, 'Z');
    }

    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_formatted_as_prost_does() {
        // The last two are the last second of the year 9999 and the one after it.
        let edges = [-1, 0, 951_782_400, 253_402_300_799, 253_402_300_800];
        for seconds in (0..253_402_300_799).step_by(99_999_989).chain(edges) {
            for nanos in [0, 1, 1_000, 7_000_000, 120_000_000, 999_000_000] {
                let at = Timestamp { seconds, nanos };
                assert_eq!(timestamp(&at), at.to_string());
            }
        }
    }
}
