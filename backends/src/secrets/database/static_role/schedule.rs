//! Rotation schedules: five cron fields in UTC, in the syntax that Vault accepts.

use std::cmp::Ordering;

use croner::{
    CivilDate, CivilDateTime, CivilTime, Cron, CronDateTime, CronError, Resolution, Weekday,
    parser::CronParser,
};
use tenure_core::{request_error::RequestError, types::UnixMillis};
use time::{Date, Duration, Month, UtcDateTime};

use crate::{fields::Field, limits::ROTATION_SCHEDULE_BYTES_MAX};

const SYNTAX: &str = "must have five fields (minute, hour, day of month, month, day of week), such \
    as \"30 3 * * SUN\"";

/// The name and the values of each field.
const FIELDS: [(&str, &str); 5] = [
    ("minute", "0 to 59"),
    ("hour", "0 to 23"),
    ("day of month", "1 to 31"),
    ("month", "1 to 12 or JAN to DEC"),
    ("day of week", "0 to 7 or SUN to SAT"),
];

/// Validates a schedule that a request sets. An empty one is no schedule.
pub(super) fn check(field: &Field, schedule: String) -> Result<String, RequestError> {
    if schedule.is_empty() {
        return Ok(schedule);
    }

    let cron = parse(&schedule).map_err(|problem| RequestError::argument(field.name, problem))?;

    // Without a year field, a schedule that occurs once occurs forever.
    if cron
        .find_next_occurrence(&Utc(UtcDateTime::UNIX_EPOCH), true)
        .is_err()
    {
        let problem = "never occurs, because its months do not have that day";
        return Err(RequestError::argument(field.name, problem));
    }

    Ok(schedule)
}

/// Returns the first occurrence later than `after`, or `None` if `schedule` is empty.
pub(super) fn next_occurrence(schedule: &str, after: UnixMillis) -> Option<UnixMillis> {
    let cron = parse(schedule).ok()?;
    let after = UtcDateTime::from_unix_timestamp(after.as_seconds().try_into().ok()?).ok()?;

    let Utc(next) = cron.find_next_occurrence(&Utc(after), false).ok()?;
    let seconds = u64::try_from(next.unix_timestamp()).ok()?;
    Some(UnixMillis::new(seconds * 1_000))
}

fn parse(schedule: &str) -> Result<Cron, String> {
    if schedule.len() > ROTATION_SCHEDULE_BYTES_MAX {
        return Err(format!(
            "must be at most {ROTATION_SCHEDULE_BYTES_MAX} bytes"
        ));
    }
    if schedule.contains(|c: char| !c.is_ascii_graphic() && !c.is_ascii_whitespace()) {
        return Err("must contain only printable ASCII characters".to_owned());
    }

    let schedule = schedule.to_ascii_uppercase().replace('?', "*");
    let fields: Vec<_> = schedule.split_ascii_whitespace().collect();
    let [minute, hour, day, month, weekday] = without_zone(&fields)? else {
        return Err(SYNTAX.to_owned());
    };
    if day.contains(['L', 'W']) || weekday.contains(['L', '#', '+']) {
        return Err("does not support the modifiers L, W, # and +".to_owned());
    }

    // Check each field on its own, because the parser's errors do not name it.
    let parser = CronParser::builder().sloppy_ranges(true).build();
    for (index, value) in [minute, hour, day, month, weekday].into_iter().enumerate() {
        let mut alone = ["*"; 5];
        alone[index] = value;

        if parser.parse(&alone.join(" ")).is_err() {
            let (name, values) = FIELDS[index];
            return Err(format!(
                "has an invalid {name}, {value}; use {values}, with lists, ascending ranges and steps"
            ));
        }
    }

    let pattern = [minute, hour, unless_any(day), month, unless_any(weekday)].join(" ");
    parser.parse(&pattern).map_err(|error| error.to_string())
}

/// Removes a leading time zone, which must be UTC.
fn without_zone<'a>(fields: &'a [&'a str]) -> Result<&'a [&'a str], String> {
    match fields.first().and_then(|first| first.split_once('=')) {
        Some(("TZ" | "CRON_TZ", "UTC" | "ETC/UTC")) => Ok(&fields[1..]),
        Some(("TZ" | "CRON_TZ", _)) => Err("supports no time zone other than UTC".to_owned()),
        _ => Ok(fields),
    }
}

/// Returns `*` for any spelling of an unrestricted day field. It matters, because a date matches if
/// it matches either of two restricted day fields.
fn unless_any(days: &str) -> &str {
    if days.split(',').any(|entry| matches!(entry, "*" | "*/1")) {
        "*"
    } else {
        days
    }
}

/// A time in the form that `croner` searches.
#[derive(Clone)]
struct Utc(UtcDateTime);

impl Utc {
    fn from_civil(civil: CivilDateTime) -> Option<Self> {
        let month = Month::try_from(u8::try_from(civil.month()).ok()?).ok()?;
        let date =
            Date::from_calendar_date(civil.year(), month, civil.day().try_into().ok()?).ok()?;

        let seconds = civil.hour() * 3_600 + civil.minute() * 60 + civil.second();
        Self(date.midnight().as_utc()).checked_add_seconds(seconds.into())
    }
}

impl CronDateTime for Utc {
    fn to_civil(&self) -> CivilDateTime {
        let (year, month, day) = self.0.to_calendar_date();
        let (hour, minute, second) = self.0.as_hms();

        CivilDateTime::new(
            CivilDate::from_parts_unchecked(year, u8::from(month).into(), day.into()),
            CivilTime::from_parts_unchecked(hour.into(), minute.into(), second.into()),
        )
    }

    fn civil_weekday(&self) -> Weekday {
        Weekday::from_days_from_sunday(self.0.weekday().number_days_from_sunday().into())
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        Self::from_civil(civil)
            .map(Resolution::Single)
            .ok_or(CronError::InvalidDate)
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        self.0.checked_add(Duration::seconds(seconds)).map(Self)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{fields::FieldKind, json::time};

    const FIELD: Field = Field::new("schedule", FieldKind::Text, "");
    /// Monday, 4 January 2027, at 12:00:00.500.
    const NOW: UnixMillis = UnixMillis::new(1_799_064_000_500);

    #[test]
    fn the_next_occurrence_follows_vault() {
        for (schedule, expected) in [
            ("* * * * *", "2027-01-04T12:01"),
            ("0 12 * * *", "2027-01-05T12:00"),
            ("30 3 * * sun", "2027-01-10T03:30"),
            ("30 3 ? JUL WED", "2027-07-07T03:30"),
            ("5/20 13 * * ?", "2027-01-04T13:05"),
            ("0 0 20 * FRI", "2027-01-08T00:00"),
            ("0 0 6 * FRI", "2027-01-06T00:00"),
            ("0 0 */2 * FRI", "2027-01-05T00:00"),
            ("0 0 */1 * FRI", "2027-01-08T00:00"),
            ("0 0 29 2 *", "2028-02-29T00:00"),
            ("CRON_TZ=UTC 0 0 1 * *", "2027-02-01T00:00"),
            (" 0\t0  1 * *\r\n", "2027-02-01T00:00"),
        ] {
            check(&FIELD, schedule.to_owned()).unwrap();

            let next = time(next_occurrence(schedule, NOW).unwrap());
            assert_eq!(next, format!("{expected}:00Z"), "{schedule}");
        }
    }

    #[test]
    fn an_invalid_schedule_names_its_fault() {
        for (schedule, expected) in [
            (" ", "five fields"),
            ("@daily", "five fields"),
            ("0 0 0 * * *", "five fields"),
            ("61 * * * *", "invalid minute, 61"),
            ("0 0 *,99 * *", "invalid day of month"),
            ("*/0 * * * *", "invalid minute"),
            ("0 0 * * SUNDAY", "invalid day of week"),
            ("0 0 L * *", "modifiers"),
            ("0 0 * * 5#2", "modifiers"),
            ("TZ=Asia/Tokyo 0 0 * * *", "UTC"),
            ("0 0 30 2 *", "never occurs"),
            ("0\u{a0}0 * * *", "ASCII"),
            (&format!("{}0 * * * *", "0,".repeat(128)), "256 bytes"),
        ] {
            let error = check(&FIELD, schedule.to_owned()).unwrap_err().to_string();

            assert!(error.contains(expected), "{schedule}: {error}");
        }
    }

    proptest! {
        #[test]
        fn an_accepted_schedule_always_has_a_later_occurrence(
            schedule in "((\\*|[0-9]|[12][0-9]|[-,/*0-9]{1,7})( |/[0-9]{1,5} )){5}",
        ) {
            if check(&FIELD, schedule.clone()).is_ok() {
                prop_assert!(next_occurrence(&schedule, NOW) > Some(NOW));
            }
        }
    }
}
