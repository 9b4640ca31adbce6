//! Formats UTC times with Go layout strings, such as `2006-01-02T15:04:05Z07:00`. Used by username
//! templates and agent templates.

use time::UtcDateTime;

use crate::types::UnixMillis;

/// A layout element and the function that formats it.
type LayoutElement = (&'static str, fn(UtcDateTime) -> String);

/// The supported layout elements. The first match wins.
const ELEMENTS: [LayoutElement; 41] = [
    ("January", |time| time.month().to_string()),
    ("Jan", |time| abbreviate(&time.month().to_string())),
    ("Monday", |time| time.weekday().to_string()),
    ("Mon", |time| abbreviate(&time.weekday().to_string())),
    ("MST", |_| "UTC".to_owned()),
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
    ("-07:00:00", |_| "+00:00:00".to_owned()),
    ("-070000", |_| "+000000".to_owned()),
    ("-07:00", |_| "+00:00".to_owned()),
    ("-0700", |_| "+0000".to_owned()),
    ("-07", |_| "+00".to_owned()),
    ("Z07:00:00", |_| "Z".to_owned()),
    ("Z070000", |_| "Z".to_owned()),
    ("Z07:00", |_| "Z".to_owned()),
    ("Z0700", |_| "Z".to_owned()),
    ("Z07", |_| "Z".to_owned()),
    (".000000000", |time| {
        format!(".{:03}000000", time.millisecond())
    }),
    (".000000", |time| format!(".{:03}000", time.millisecond())),
    (".000", |time| format!(".{:03}", time.millisecond())),
    (".00", |time| format!(".{:02}", time.millisecond() / 10)),
    (".0", |time| format!(".{}", time.millisecond() / 100)),
    (".999999999", fraction),
    (".999999", fraction),
    (".999", fraction),
];

/// Formats `at` according to the Go layout string `layout`. Times after the year 9999 are
/// clamped.
pub fn format(at: UnixMillis, layout: &str) -> String {
    let nanos = i128::from(at.get()) * 1_000_000;
    let time = UtcDateTime::from_unix_timestamp_nanos(nanos).unwrap_or(UtcDateTime::MAX);
    let (mut text, mut rest) = (String::new(), layout);
    while let Some(first) = rest.chars().next() {
        let element = ELEMENTS
            .iter()
            .find(|(element, _)| starts_with_element(element, rest));
        let matched = element.map(|(element, write)| (element.len(), write(time)));
        let (length, formatted) = matched.unwrap_or_else(|| (first.len_utf8(), first.to_string()));
        text.push_str(&formatted);
        rest = rest.get(length..).unwrap_or_default();
    }
    text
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

fn hour12(time: UtcDateTime) -> u8 {
    match time.hour() % 12 {
        0 => 12,
        hour => hour,
    }
}

fn meridiem(time: UtcDateTime, am: &str, pm: &str) -> String {
    match time.hour() < 12 {
        true => am.to_owned(),
        false => pm.to_owned(),
    }
}

/// Returns the fractional seconds without trailing zeros.
fn fraction(time: UtcDateTime) -> String {
    let text = format!(".{:03}", time.millisecond());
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
    fn distant_times_are_clamped() {
        assert_eq!(
            format(UnixMillis::new(u64::MAX), "01-02 15:04"),
            "12-31 23:59"
        );
    }
}
