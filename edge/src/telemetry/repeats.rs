//! Suppresses repeated log messages. A peer that is down can fail every call for days, so a warning
//! or error is logged at most once a minute, with the number of suppressed repeats. DEBUG and TRACE
//! messages are never suppressed.

use std::{
    collections::HashMap,
    fmt::{self, Write as _},
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use tracing::{Event, Level, Metadata, Subscriber, callsite::Identifier, field::Visit};
use tracing_subscriber::{
    fmt::{FmtContext, FormatEvent, FormatFields, format::Writer},
    registry::LookupSpan,
};

use super::logs::OURS;
use crate::limits::{
    LOG_NEWS_PER_MINUTE, LOG_PLACE_LINES_PER_MINUTE, LOG_REPEAT_MS, LOG_REPEAT_TEXT_BYTES_MAX,
    LOG_REPEATS_KEPT_MAX,
};

/// The deduplication window.
const EVERY: Duration = Duration::from_millis(LOG_REPEAT_MS);
/// Numbers with at least this many digits are ignored when comparing messages. They are usually
/// times, ports or indexes.
const DIGITS_OF_MEASURE: usize = 4;

/// Tracks recently logged messages.
#[derive(Clone, Debug, Default)]
pub(super) struct Repeats(Arc<Mutex<Lately>>);

#[derive(Debug, Default)]
struct Lately {
    /// Counts by call site and text fingerprint.
    messages: HashMap<(Identifier, u64), Message>,
    /// Counts by call site only, which also limits messages whose text always differs.
    places: HashMap<Identifier, Count>,
}

#[derive(Debug)]
struct Message {
    count: Count,
    /// The start of the text, for the summary line.
    text: String,
}

/// The number of lines written and suppressed in one window.
#[derive(Debug)]
struct Count {
    since: Instant,
    written: u32,
    left_out: u64,
}

impl Count {
    fn new(now: Instant) -> Self {
        Self {
            since: now,
            written: 0,
            left_out: 0,
        }
    }

    fn is_over(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.since) >= EVERY
    }

    /// Counts one line. Returns the number of lines suppressed before it, or `None` if it is
    /// suppressed too.
    fn take(&mut self, now: Instant, most: u32) -> Option<u64> {
        if self.is_over(now) {
            let left_out = std::mem::take(&mut self.left_out);
            *self = Self::new(now);
            self.written = 1;
            return Some(left_out);
        }
        if self.written < most {
            self.written += 1;
            return Some(0);
        }
        self.left_out += 1;
        None
    }
}

/// A message that was suppressed and has stopped repeating.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Ended {
    pub text: String,
    pub left_out: u64,
}

impl Repeats {
    fn lock(&self) -> std::sync::MutexGuard<'_, Lately> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of similar events suppressed before `event`, or `None` if it is
    /// suppressed too.
    fn judge(&self, event: &Event<'_>, now: Instant) -> Option<u64> {
        let metadata = event.metadata();
        let Some(most) = most_of(metadata) else {
            return Some(0);
        };
        let mut text = Text(String::new());
        event.record(&mut text);
        let place = metadata.callsite();
        let key = (place.clone(), fingerprint(&text.0));
        let mut lately = self.lock();
        let Lately { messages, places } = &mut *lately;
        let known = messages.contains_key(&key);
        if !known && messages.len() >= LOG_REPEATS_KEPT_MAX {
            // Evict expired messages. The call site limit still applies to untracked ones.
            messages.retain(|_, message| !message.count.is_over(now));
        }
        let said = if known || messages.len() < LOG_REPEATS_KEPT_MAX {
            let message = messages.entry(key).or_insert_with(|| Message {
                count: Count::new(now),
                text: text.beginning(),
            });
            message.count.take(now, most)?
        } else {
            0
        };
        let place = places.entry(place).or_insert_with(|| Count::new(now));
        let of_place = place.take(now, LOG_PLACE_LINES_PER_MINUTE)?;
        Some(said + of_place)
    }

    /// Removes the messages whose window has passed, and returns those with suppressed repeats.
    pub(super) fn ended(&self, now: Instant) -> Vec<Ended> {
        self.forget(|message| message.count.is_over(now))
    }

    /// Removes all messages, and returns those with suppressed repeats.
    pub(super) fn all(&self) -> Vec<Ended> {
        self.forget(|_| true)
    }

    fn forget(&self, is_over: impl Fn(&Message) -> bool) -> Vec<Ended> {
        let mut lately = self.lock();
        let over = lately.messages.extract_if(|_, message| is_over(message));
        over.filter(|(_, message)| message.count.left_out > 0)
            .map(|(_, message)| Ended {
                text: message.text,
                left_out: message.count.left_out,
            })
            .collect()
    }
}

/// Returns how often the same text may be logged per window. `None` means no limit.
fn most_of(metadata: &Metadata<'_>) -> Option<u32> {
    match *metadata.level() {
        _ if metadata.target() == module_path!() => None,
        Level::WARN | Level::ERROR => Some(1),
        // State changes such as sealed, unsealed, sealed are each worth logging.
        Level::INFO if metadata.target().starts_with(OURS) => Some(LOG_NEWS_PER_MINUTE),
        Level::INFO => Some(1),
        Level::DEBUG | Level::TRACE => None,
    }
}

/// Hashes `text`, ignoring long numbers such as times, ports and indexes.
fn fingerprint(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    let mut rest = text;
    while let Some(at) = rest.find(|c: char| c.is_ascii_digit()) {
        let (before, from) = rest.split_at(at);
        before.hash(&mut hasher);
        let end = from.find(|c: char| !c.is_ascii_digit());
        let (digits, after) = from.split_at(end.unwrap_or(from.len()));
        if digits.len() < DIGITS_OF_MEASURE {
            digits.hash(&mut hasher);
        }
        rest = after;
    }
    rest.hash(&mut hasher);
    hasher.finish()
}

/// The message and fields of an event. The text is only ever written to the log.
struct Text(String);

impl Text {
    fn beginning(mut self) -> String {
        let end = self.0.floor_char_boundary(LOG_REPEAT_TEXT_BYTES_MAX);
        self.0.truncate(end);
        self.0.shrink_to_fit();
        self.0
    }
}

impl Visit for Text {
    fn record_debug(&mut self, field: &tracing::field::Field, value: &dyn fmt::Debug) {
        let space = if self.0.is_empty() { "" } else { " " };
        // Writing to a `String` cannot fail.
        let _ = match field.name() {
            "message" => write!(self.0, "{space}{value:?}"),
            name => write!(self.0, "{space}{name}={value:?}"),
        };
    }
}

/// Formats events with `inner`, and suppresses repeats.
pub(super) struct Sparing<F> {
    pub inner: F,
    pub repeats: Repeats,
    pub json: bool,
}

impl<S, N, F> FormatEvent<S, N> for Sparing<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let left_out = match self.repeats.judge(event, Instant::now()) {
            // Produce no output. The writer skips empty lines.
            None => return Ok(()),
            Some(0) => return self.inner.format_event(context, writer, event),
            Some(left_out) => left_out,
        };
        let mut line = String::new();
        self.inner
            .format_event(context, Writer::new(&mut line), event)?;
        let line = line.trim_end();
        match line.strip_suffix('}').filter(|_| self.json) {
            Some(open) => writeln!(writer, "{open},\"left_out\":{left_out}}}"),
            None => writeln!(writer, "{line} left_out={left_out}"),
        }
    }
}

/// Logs a summary for each suppressed message that has stopped repeating.
pub(super) fn tell(ended: Vec<Ended>) {
    for Ended { text, left_out } in ended {
        tracing::warn!(left_out, text, "suppressed repeats of a log message");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_the_same_but_for_measures() {
        let same = |a: &str, b: &str| fingerprint(a) == fingerprint(b);
        assert!(same(
            "to 10.0.0.1:45123: refused",
            "to 10.0.0.1:1024: refused"
        ));
        assert!(same("took_us=1234567", "took_us=7654321"));
        assert!(!same("target=2 is away", "target=3 is away"));
        assert!(!same("to 10.0.0.1:8201", "to 10.0.0.2:8201"));
        assert!(!same("a1", "a"));
    }

    #[test]
    fn a_minute_has_its_lines_and_the_next_one_the_count() {
        let begin = Instant::now();
        let mut count = Count::new(begin);
        assert_eq!(count.take(begin, 2), Some(0));
        assert_eq!(count.take(begin, 2), Some(0));
        for _ in 0..7 {
            assert_eq!(count.take(begin + EVERY / 2, 2), None);
        }
        assert_eq!(count.take(begin + EVERY, 2), Some(7));
        assert_eq!(count.take(begin + EVERY, 2), Some(0));
        assert_eq!(count.take(begin + EVERY, 2), None);
    }
}
