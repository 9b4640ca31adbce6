//! Sprig functions for times and durations.

use tenure_core::go_time;
use tenure_core::types::duration;
use time::{Duration, OffsetDateTime, UtcOffset};

use crate::template::language::call::{Args, Function, FunctionResult, function, integer, text};
use crate::template::language::pass::RenderPass;
use crate::template::language::time::Time;
use crate::template::language::value::Value;

pub(crate) const FUNCTIONS: &[Function] = &[
    function("sprig_toDate", (2, 2), "`. | sprig_toDate \"2006-01-02\"`: parses a time with a Go layout. A time without an offset is in UTC.", |_, args| {
        let time = go_time::parse(&args.text(1)?, &args.text(0)?);
        Ok(Value::Time(Time(time.ok_or("argument 2 does not match the layout")?)))
    }).alias(&["sprig_mustToDate"]),
    function("sprig_mustDateModify", (2, 2), "`. | sprig_mustDateModify \"-1.5h\"`: adds a duration to a time.", |_, args| {
        let change = parse_duration(&args.text(0)?).ok_or("argument 1 is not a valid duration")?;
        in_range(time_argument(args, 1)?.checked_add(change))
    }).alias(&["sprig_must_date_modify"]),
    function("sprig_unixEpoch", (1, 1), "Returns a time's seconds since 1970, as a string.", |_, args| text(time_argument(args, 0)?.unix_timestamp().to_string())),
    function("sprig_ago", (1, 1), "Returns the duration since a time, or since a number of seconds after 1970.", |pass, args| {
        let since_epoch = match args.value(0) {
            Value::Time(time) => time.0 - OffsetDateTime::UNIX_EPOCH,
            _ => Duration::seconds(args.number(0)?),
        };
        text(format_seconds(now(pass).saturating_sub(since_epoch).as_seconds_f64().round() as i64))
    }),
    function("sprig_duration", (1, 1), "`sprig_duration \"95\"`: formats seconds as `1m35s`.", |_, args| text(format_seconds(args.number(0)?))),
    function("sprig_durationRound", (1, 1), "`sprig_durationRound \"50h\"`: returns a duration, or the duration since a time, in its largest unit: `2d`.", |pass, args| {
        const UNITS: [(&str, i64); 6] = [("y", 365 * 86_400), ("mo", 30 * 86_400), ("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];
        let length = match args.value(0) {
            Value::Time(time) => now(pass) - (time.0 - OffsetDateTime::UNIX_EPOCH),
            Value::Int(nanoseconds) => Duration::nanoseconds(*nanoseconds),
            _ => parse_duration(&args.text(0)?).ok_or("argument 1 is not a valid duration")?,
        };
        text(match UNITS.into_iter().find(|(_, seconds)| length.abs() > Duration::seconds(*seconds)) {
            Some((unit, seconds)) => format!("{}{unit}", length.abs().whole_seconds() / seconds),
            None => "0s".to_owned(),
        })
    }),
    function("Time.Format", (2, 2), "`$time.Format \"15:04\"`: formats a time with a Go layout.", |_, args| text(go_time::format_time(time_argument(args, 0)?, &args.text(1)?))),
    function("Time.UTC", (1, 1), "`$time.UTC`: converts a time to UTC.", |_, args| in_range(time_argument(args, 0)?.checked_to_offset(UtcOffset::UTC))),
    function("Time.Unix", (1, 1), "`$time.Unix`: returns the seconds since 1970.", |_, args| integer(time_argument(args, 0)?.unix_timestamp())),
    function("Time.Year", (1, 1), "`$time.Year`: returns the year.", |_, args| integer(time_argument(args, 0)?.year())),
    function("Time.Before", (2, 2), "`$time.Before $other`: returns whether a time is the earlier one.", |_, args| Ok(Value::Bool(time_argument(args, 0)? < time_argument(args, 1)?))),
    function("Time.After", (2, 2), "`$time.After $other`: returns whether a time is the later one.", |_, args| Ok(Value::Bool(time_argument(args, 0)? > time_argument(args, 1)?))),
];

fn time_argument(args: Args<'_>, at: usize) -> Result<OffsetDateTime, String> {
    match args.value(at) {
        Value::Time(time) => Ok(time.0),
        _ => Err(args.mismatch(at, "a time")),
    }
}

fn in_range(time: Option<OffsetDateTime>) -> FunctionResult {
    Ok(Value::Time(Time(time.ok_or("the time is out of range")?)))
}

/// Returns the time since 1970.
fn now(pass: &RenderPass<'_>) -> Duration {
    Duration::milliseconds(i64::try_from(pass.now.get()).unwrap_or(i64::MAX))
}

/// Parses a duration that may have a sign.
fn parse_duration(text: &str) -> Option<Duration> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let length =
        Duration::try_from(duration::parse(unsigned, std::time::Duration::MAX).ok()?).ok()?;
    if text.starts_with('-') {
        Some(-length)
    } else {
        Some(length)
    }
}

/// Formats a duration as Go does, such as `1h0m5s`.
fn format_seconds(seconds: i64) -> String {
    let sign = if seconds < 0 { "-" } else { "" };
    format!("{sign}{}", duration::format_seconds(seconds.unsigned_abs()))
}
