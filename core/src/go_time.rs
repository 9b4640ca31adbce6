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
type Part = (&'static str, fn(&Time) -> String);

/// The supported layout elements. The first match wins.
const PARTS: [Part; 41] = [
    ("January", |time| time.month_name().to_owned()),
    ("Jan", |time| short(time.month_name())),
    ("Monday", |time| time.day_name().to_owned()),
    ("Mon", |time| short(time.day_name())),
    ("MST", |_| "UTC".to_owned()),
    ("2006", |time| format!("{:04}", time.year)),
    ("__2", |time| format!("{:3}", time.day_of_year)),
    ("_2", |time| format!("{:2}", time.day)),
    ("002", |time| format!("{:03}", time.day_of_year)),
    ("01", |time| format!("{:02}", time.month)),
    ("02", |time| format!("{:02}", time.day)),
    ("03", |time| format!("{:02}", time.hour_of_12())),
    ("04", |time| format!("{:02}", time.minute)),
    ("05", |time| format!("{:02}", time.second)),
    ("06", |time| format!("{:02}", time.year % 100)),
    ("15", |time| format!("{:02}", time.hour)),
    ("1", |time| time.month.to_string()),
    ("2", |time| time.day.to_string()),
    ("3", |time| time.hour_of_12().to_string()),
    ("4", |time| time.minute.to_string()),
    ("5", |time| time.second.to_string()),
    ("PM", |time| time.half("AM", "PM")),
    ("pm", |time| time.half("am", "pm")),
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
pub fn format(at: UnixMillis, example: &str) -> String {
    let (time, mut text, mut rest) = (Time::of(at), String::new(), example);
    while let Some(first) = rest.chars().next() {
        let part = PARTS.iter().find(|(part, _)| is_part(part, rest));
        let known = part.map(|(part, write)| (part.len(), write(&time)));
        let (length, written) = known.unwrap_or_else(|| (first.len_utf8(), first.to_string()));
        text.push_str(&written);
        rest = rest.get(length..).unwrap_or_default();
    }
    text
}

fn is_part(part: &str, text: &str) -> bool {
    let Some(behind) = text.strip_prefix(part) else {
        return false;
    };
    match part {
        // As in Go, "Janet" is literal text, and "_2006" is an underscore followed by the year.
        "Jan" | "Mon" => !behind.starts_with(|next: char| next.is_ascii_lowercase()),
        "_2" => !behind.starts_with("006"),
        part if part.starts_with('.') => !behind.starts_with(|next: char| next.is_ascii_digit()),
        _ => true,
    }
}

fn short(name: &str) -> String {
    name.chars().take(3).collect()
}

impl Time {
    fn of(at: UnixMillis) -> Self {
        let (mut days, of_day) = (at.get() / DAY_MS, at.get() % DAY_MS);
        let day_of_week = usize::try_from(days % 7).unwrap_or_default();
        let mut year = 1970;
        while days >= days_of_year(year) {
            days -= days_of_year(year);
            year += 1;
        }
        let day_of_year = days + 1;
        let mut month = 1;
        while days >= days_of_month(year, month) {
            days -= days_of_month(year, month);
            month += 1;
        }
        Self {
            year,
            month,
            day: days + 1,
            day_of_year,
            day_of_week,
            hour: of_day / 3_600_000,
            minute: of_day / 60_000 % 60,
            second: of_day / 1_000 % 60,
            millis: of_day % 1_000,
        }
    }

    fn month_name(&self) -> &'static str {
        let index = usize::try_from(self.month - 1).unwrap_or_default();
        MONTHS.get(index).copied().unwrap_or_default()
    }

    fn day_name(&self) -> &'static str {
        DAYS.get(self.day_of_week).copied().unwrap_or_default()
    }

    fn hour_of_12(&self) -> u64 {
        match self.hour % 12 {
            0 => 12,
            hour => hour,
        }
    }

    fn half(&self, before: &str, after: &str) -> String {
        match self.hour < 12 {
            true => before.to_owned(),
            false => after.to_owned(),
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

fn days_of_year(year: u64) -> u64 {
    365 + u64::from(is_leap(year))
}

fn days_of_month(year: u64, month: u64) -> u64 {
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
    fn times_are_written_as_go_does() {
        let noon = 1_709_210_096_120; // Thursday, 29 February 2024, 12:34:56.12
        let night = 1_735_603_205_000; // Tuesday, 31 December 2024, 00:00:05
        for (at, example, wanted) in [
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
            assert_eq!(format(UnixMillis::new(at), example), wanted, "{example}");
        }
    }
}
