//! Formats UTC times with Go layout strings, such as `2006-01-02T15:04:05Z07:00`. Used by username
//! templates and agent templates.

use crate::types::UnixMillis;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = [
    "Thursday",
    "Friday",
    "Saturday",
    "Sunday",
    "Monday",
    "Tuesday",
    "Wednesday",
];
const DAY_MS: u64 = 24 * 3_600_000;

/// A layout element and the function that formats it.
type LayoutElement = (&'static str, fn(&Time) -> String);

/// The supported layout elements. The first match wins.
const ELEMENTS: [LayoutElement; 41] = [
    ("January", |time| time.month_name().to_owned()),
    ("Jan", |time| abbreviate(time.month_name())),
    ("Monday", |time| time.day_name().to_owned()),
    ("Mon", |time| abbreviate(time.day_name())),
    ("MST", |_| "UTC".to_owned()),
    ("2006", |time| format!("{:04}", time.year)),
    ("__2", |time| format!("{:3}", time.day_of_year)),
    ("_2", |time| format!("{:2}", time.day)),
    ("002", |time| format!("{:03}", time.day_of_year)),
    ("01", |time| format!("{:02}", time.month)),
    ("02", |time| format!("{:02}", time.day)),
    ("03", |time| format!("{:02}", time.hour12())),
    ("04", |time| format!("{:02}", time.minute)),
    ("05", |time| format!("{:02}", time.second)),
    ("06", |time| format!("{:02}", time.year % 100)),
    ("15", |time| format!("{:02}", time.hour)),
    ("1", |time| time.month.to_string()),
    ("2", |time| time.day.to_string()),
    ("3", |time| time.hour12().to_string()),
    ("4", |time| time.minute.to_string()),
    ("5", |time| time.second.to_string()),
    ("PM", |time| time.meridiem("AM", "PM")),
    ("pm", |time| time.meridiem("am", "pm")),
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
    (".000000000", |time| format!(".{:03}000000", time.millis)),
    (".000000", |time| format!(".{:03}000", time.millis)),
    (".000", |time| format!(".{:03}", time.millis)),
    (".00", |time| format!(".{:02}", time.millis / 10)),
    (".0", |time| format!(".{}", time.millis / 100)),
    (".999999999", |time| time.fraction()),
    (".999999", |time| time.fraction()),
    (".999", |time| time.fraction()),
];

/// A UTC time split into calendar fields.
struct Time {
    year: u64,
    month: u64,
    day: u64,
    day_of_year: u64,
    day_of_week: usize,
    hour: u64,
    minute: u64,
    second: u64,
    millis: u64,
}

/// Formats `at` according to the Go layout string `layout`.
pub fn format(at: UnixMillis, layout: &str) -> String {
    let (time, mut text, mut rest) = (Time::from_unix(at), String::new(), layout);
    while let Some(first) = rest.chars().next() {
        let element = ELEMENTS
            .iter()
            .find(|(element, _)| starts_with_element(element, rest));
        let matched = element.map(|(element, write)| (element.len(), write(&time)));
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

impl Time {
    fn from_unix(at: UnixMillis) -> Self {
        let (mut days, ms_of_day) = (at.get() / DAY_MS, at.get() % DAY_MS);
        let day_of_week = usize::try_from(days % 7).unwrap_or_default();
        let mut year = 1970;
        while days >= days_in_year(year) {
            days -= days_in_year(year);
            year += 1;
        }
        let day_of_year = days + 1;
        let mut month = 1;
        while days >= days_in_month(year, month) {
            days -= days_in_month(year, month);
            month += 1;
        }
        Self {
            year,
            month,
            day: days + 1,
            day_of_year,
            day_of_week,
            hour: ms_of_day / 3_600_000,
            minute: ms_of_day / 60_000 % 60,
            second: ms_of_day / 1_000 % 60,
            millis: ms_of_day % 1_000,
        }
    }

    fn month_name(&self) -> &'static str {
        let index = usize::try_from(self.month - 1).unwrap_or_default();
        MONTHS.get(index).copied().unwrap_or_default()
    }

    fn day_name(&self) -> &'static str {
        DAYS.get(self.day_of_week).copied().unwrap_or_default()
    }

    fn hour12(&self) -> u64 {
        match self.hour % 12 {
            0 => 12,
            hour => hour,
        }
    }

    fn meridiem(&self, am: &str, pm: &str) -> String {
        match self.hour < 12 {
            true => am.to_owned(),
            false => pm.to_owned(),
        }
    }

    /// Returns the fractional seconds without trailing zeros.
    fn fraction(&self) -> String {
        let text = format!(".{:03}", self.millis);
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    }
}

fn is_leap(year: u64) -> bool {
    year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
}

fn days_in_year(year: u64) -> u64 {
    365 + u64::from(is_leap(year))
}

fn days_in_month(year: u64, month: u64) -> u64 {
    match month {
        2 => 28 + u64::from(is_leap(year)),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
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
}
