//! Formats and parses times with Go layout strings, such as `2006-01-02T15:04:05Z07:00`. Used by
//! username templates and agent templates.

mod parse;

use time::{OffsetDateTime, UtcDateTime};

pub use self::parse::parse;
use crate::types::UnixMillis;

/// A layout element and the function that formats it.
type LayoutElement = (&'static str, fn(OffsetDateTime) -> String);

/// The supported layout elements. The first match wins.
const ELEMENTS: &[LayoutElement] = &[
    ("January", |time| time.month().to_string()),
    ("Jan", |time| abbreviate(&time.month().to_string())),
    ("Monday", |time| time.weekday().to_string()),
    ("Mon", |time| abbreviate(&time.weekday().to_string())),
    ("MST", |time| {
        if time.offset().is_utc() {
            "UTC".to_owned()
        } else {
            offset(time, "", 2)
        }
    }),
    ("2006", |time| format!("{:04}", time.year())),
    ("__2", |time| format!("{:3}", time.ordinal())),
    ("_2", |time| format!("{:2}", time.day())),
    ("002", |time| format!("{:03}", time.ordinal())),
    ("01", |time| format!("{:02}", u8::from(time.month()))),
    ("02", |time| format!("{:02}", time.day())),
    ("03", |time| format!("{:02}", hour12(time))),
    ("04", |time| format!("{:02}", time.minute())),
    ("05", |time| format!("{:02}", time.second())),
    ("06", |time| format!("{:02}", time.year() % 100)),
    ("15", |time| format!("{:02}", time.hour())),
    ("1", |time| u8::from(time.month()).to_string()),
    ("2", |time| time.day().to_string()),
    ("3", |time| hour12(time).to_string()),
    ("4", |time| time.minute().to_string()),
    ("5", |time| time.second().to_string()),
    ("PM", |time| meridiem(time, "AM", "PM")),
    ("pm", |time| meridiem(time, "am", "pm")),
    ("-07:00:00", |time| offset(time, ":", 3)),
    ("-070000", |time| offset(time, "", 3)),
    ("-07:00", |time| offset(time, ":", 2)),
    ("-0700", |time| offset(time, "", 2)),
    ("-07", |time| offset(time, "", 1)),
    ("Z07:00:00", |time| z_or_offset(time, ":", 3)),
    ("Z070000", |time| z_or_offset(time, "", 3)),
    ("Z07:00", |time| z_or_offset(time, ":", 2)),
    ("Z0700", |time| z_or_offset(time, "", 2)),
    ("Z07", |time| z_or_offset(time, "", 1)),
    (".000000000", |time| fraction(time, 9)),
    (".000000", |time| fraction(time, 6)),
    (".000", |time| fraction(time, 3)),
    (".00", |time| fraction(time, 2)),
    (".0", |time| fraction(time, 1)),
    (".999999999", |time| short_fraction(time, 9)),
    (".999999", |time| short_fraction(time, 6)),
    (".999", |time| short_fraction(time, 3)),
];

/// Formats `at` according to the Go layout string `layout`. Times after the year 9999 are
/// clamped.
pub fn format(at: UnixMillis, layout: &str) -> String {
    let nanos = i128::from(at.get()) * 1_000_000;
    let time = UtcDateTime::from_unix_timestamp_nanos(nanos).unwrap_or(UtcDateTime::MAX);
    format_time(time.into(), layout)
}

/// Formats `time` in its own offset.
pub fn format_time(time: OffsetDateTime, layout: &str) -> String {
    let write = |(text, element): (&str, Option<&LayoutElement>)| match element {
        Some((_, write)) => write(time),
        None => text.to_owned(),
    };
    split_layout(layout).map(write).collect()
}

/// Splits a layout into its elements and literal characters.
fn split_layout(mut rest: &str) -> impl Iterator<Item = (&str, Option<&'static LayoutElement>)> {
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let element = ELEMENTS
            .iter()
            .find(|(element, _)| starts_with_element(element, rest));
        let (text, after) =
            rest.split_at_checked(element.map_or(first.len_utf8(), |(text, _)| text.len()))?;
        rest = after;
        Some((text, element))
    })
}

fn starts_with_element(element: &str, text: &str) -> bool {
    let Some(rest) = text.strip_prefix(element) else {
        return false;
    };
    match element {
        // As in Go, "Janet" is literal text, and "_2006" is an underscore followed by the year.
        "Jan" | "Mon" => !rest.starts_with(|next: char| next.is_ascii_lowercase()),
        "_2" => !rest.starts_with("006"),
        element if element.starts_with('.') => {
            !rest.starts_with(|next: char| next.is_ascii_digit())
        }
        _ => true,
    }
}

fn abbreviate(name: &str) -> String {
    name.chars().take(3).collect()
}

fn hour12(time: OffsetDateTime) -> u8 {
    match time.hour() % 12 {
        0 => 12,
        hour => hour,
    }
}

fn meridiem(time: OffsetDateTime, am: &str, pm: &str) -> String {
    if time.hour() < 12 {
        am.to_owned()
    } else {
        pm.to_owned()
    }
}

/// Returns the sign and the first `parts` of the offset's hours, minutes and seconds.
fn offset(time: OffsetDateTime, separator: &str, parts: usize) -> String {
    let (hours, minutes, seconds) = time.offset().as_hms();
    let numbers: Vec<_> = [hours, minutes, seconds]
        .into_iter()
        .take(parts)
        .map(|number| format!("{:02}", number.abs()))
        .collect();
    let sign = if time.offset().is_negative() {
        '-'
    } else {
        '+'
    };
    format!("{sign}{}", numbers.join(separator))
}

fn z_or_offset(time: OffsetDateTime, separator: &str, parts: usize) -> String {
    if time.offset().is_utc() {
        "Z".to_owned()
    } else {
        offset(time, separator, parts)
    }
}

fn fraction(time: OffsetDateTime, digits: usize) -> String {
    format!(".{:.digits$}", format!("{:09}", time.nanosecond()))
}

/// Returns the fractional seconds without trailing zeros.
fn short_fraction(time: OffsetDateTime, digits: usize) -> String {
    let text = fraction(time, digits);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are Go's output.
    #[test]
    fn output_matches_go() {
        let noon = 1_709_210_096_120; // Thursday, 29 February 2024, 12:34:56.12
        let night = 1_735_603_205_000; // Tuesday, 31 December 2024, 00:00:05
        for (at, layout, expected) in [
            (noon, "2006-01-02T15:04:05Z07:00", "2024-02-29T12:34:56Z"),
            (noon, "20060102150405", "20240229123456"),
            (
                noon,
                "Mon Jan _2 15:04:05 MST 2006",
                "Thu Feb 29 12:34:56 UTC 2024",
            ),
            (
                noon,
                "Monday, January 2 06 3:04PM",
                "Thursday, February 29 24 12:34PM",
            ),
            (
                noon,
                "05.000 05.999 05.0 002 __2",
                "56.120 56.12 56.1 060  60",
            ),
            (
                night,
                "Mon 03:04:05pm 002 -0700",
                "Tue 12:00:05am 366 +0000",
            ),
            (night, "05.999 a_2006 Janet", "05 a_2024 Janet"),
            (0, "2006 Mon", "1970 Thu"),
        ] {
            assert_eq!(format(UnixMillis::new(at), layout), expected, "{layout}");
        }
    }

    #[test]
    fn hours_must_be_in_range() {
        assert_eq!(parse("12:00PM", "3:04PM").unwrap().hour(), 12);
        assert_eq!(parse("13:00PM", "3:04PM"), None);
        assert_eq!(parse("99:00PM", "15:04PM"), None);
    }

    #[test]
    fn distant_times_are_clamped() {
        assert_eq!(
            format(UnixMillis::new(u64::MAX), "01-02 15:04"),
            "12-31 23:59"
        );
    }
}
