//! Parses a time with a Go layout string.

use time::{Date, Month, OffsetDateTime, UtcOffset, Weekday};

use super::{abbreviate, split_layout};

/// The unparsed input, and the fields found so far.
#[derive(Default)]
struct Parser<'a> {
    rest: &'a str,
    year: i32,
    month: Option<u8>,
    day: Option<u8>,
    day_of_year: Option<u16>,
    hour: u8,
    is_afternoon: Option<bool>,
    minute: u8,
    second: u8,
    nanosecond: u32,
    offset_seconds: i32,
}

/// Parses `text` according to `layout`. A time without a numeric offset is in UTC. Returns `None`
/// if `text` does not match, or names a zone other than UTC without an offset.
pub fn parse(text: &str, layout: &str) -> Option<OffsetDateTime> {
    let mut parser = Parser {
        rest: text,
        ..Parser::default()
    };
    for (piece, element) in split_layout(layout) {
        match element {
            Some(_) => parser.element(piece)?,
            None => parser.rest = parser.rest.strip_prefix(piece)?,
        }
    }

    let date = match parser.day_of_year {
        Some(day) => Date::from_ordinal_date(parser.year, day),
        None => Date::from_calendar_date(
            parser.year,
            Month::try_from(parser.month.unwrap_or(1)).ok()?,
            parser.day.unwrap_or(1),
        ),
    };

    let hour = match parser.is_afternoon {
        Some(is_afternoon) => parser.hour % 12 + 12 * u8::from(is_afternoon),
        None => parser.hour,
    };
    let time = date
        .ok()?
        .with_hms_nano(hour, parser.minute, parser.second, parser.nanosecond)
        .ok()?;
    let offset = UtcOffset::from_whole_seconds(parser.offset_seconds).ok()?;

    parser.rest.is_empty().then(|| time.assume_offset(offset))
}

impl Parser<'_> {
    fn element(&mut self, element: &str) -> Option<()> {
        if element.starts_with('_') {
            self.rest = self.rest.trim_start_matches(' ');
        }

        match element {
            "2006" => self.year = self.number(4, 4)?,
            "06" => self.year = (self.number::<i32>(2, 2)? + 31) % 100 + 1969,
            "01" | "1" => self.month = Some(self.number(element.len(), 2)?),
            "January" | "Jan" => {
                let names = (0..12).map(|at| Month::January.nth_next(at).to_string());
                self.month = u8::try_from(self.name(names, element.len() == 3)? + 1).ok();
            }
            "Monday" | "Mon" => {
                let names = (0..7).map(|at| Weekday::Monday.nth_next(at).to_string());
                self.name(names, element.len() == 3)?;
            }
            "02" => self.day = Some(self.number(2, 2)?),
            "2" | "_2" => self.day = Some(self.number(1, 2)?),
            "002" | "__2" => self.day_of_year = Some(self.number(1, 3)?),
            "15" => self.hour = self.number(1, 2).filter(|hour| *hour < 24)?,
            "3" | "03" => self.hour = self.number(1, 2).filter(|hour| *hour <= 12)?,
            "04" | "4" => self.minute = self.number(element.len(), 2)?,
            "05" | "5" => {
                self.second = self.number(element.len(), 2)?;
                // Go accepts fractional seconds even if the layout has none.
                self.fraction();
            }
            "PM" | "pm" => {
                self.is_afternoon = Some(self.name(["AM", "PM"].map(String::from), false)? == 1)
            }
            "MST" if self.offset_seconds != 0 => {
                self.rest = self
                    .rest
                    .trim_start_matches(|c: char| c.is_ascii_uppercase())
            }
            "MST" => drop(self.name(["UTC", "GMT"].map(String::from), false)?),
            _ if element.starts_with('.') => self.fraction(),
            _ => self.offset_seconds = self.offset(element)?,
        }

        Some(())
    }

    /// Consumes between `min` and `max` digits.
    fn number<T: std::str::FromStr>(&mut self, min: usize, max: usize) -> Option<T> {
        let length = self
            .rest
            .bytes()
            .take(max)
            .take_while(u8::is_ascii_digit)
            .count();
        let (digits, rest) = self
            .rest
            .split_at_checked(length)
            .filter(|_| length >= min)?;
        self.rest = rest;
        digits.parse().ok()
    }

    /// Consumes one of `names`, in any case, and returns its position.
    fn name(
        &mut self,
        names: impl IntoIterator<Item = String>,
        abbreviated: bool,
    ) -> Option<usize> {
        names.into_iter().position(|name| {
            let name = if abbreviated { abbreviate(&name) } else { name };
            let found = self
                .rest
                .split_at_checked(name.len())
                .filter(|(start, _)| start.eq_ignore_ascii_case(&name));
            self.rest = found.map_or(self.rest, |(_, rest)| rest);
            found.is_some()
        })
    }

    fn fraction(&mut self) {
        let after_point = self.rest.strip_prefix(['.', ',']).unwrap_or_default();
        let (digits, rest) =
            after_point.split_at(after_point.bytes().take_while(u8::is_ascii_digit).count());
        if !digits.is_empty() {
            self.nanosecond = format!("{digits:0<9.9}").parse().unwrap_or_default();
            self.rest = rest;
        }
    }

    /// Consumes an offset in the form of an element such as `-0700` or `Z07:00`.
    fn offset(&mut self, element: &str) -> Option<i32> {
        let (sign, rest) = self.rest.split_at_checked(1)?;
        self.rest = rest;
        let sign = match sign {
            "Z" if element.starts_with('Z') => return Some(0),
            "+" => 1,
            "-" => -1,
            _ => return None,
        };
        let parts = element.bytes().filter(u8::is_ascii_digit).count() / 2;
        let mut seconds = 3_600 * self.number::<i32>(2, 2)?;
        for unit in [60, 1].into_iter().take(parts.saturating_sub(1)) {
            if element.contains(':') {
                self.rest = self.rest.strip_prefix(':')?;
            }
            seconds += unit * self.number::<i32>(2, 2)?;
        }
        Some(sign * seconds)
    }
}
