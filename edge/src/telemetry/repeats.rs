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

use super::logs::TENURE_TARGET_PREFIX;
use crate::limits::{
    LOG_CALLSITE_LINES_PER_MINUTE, LOG_INFO_REPEATS_PER_MINUTE, LOG_REPEAT_MS,
    LOG_REPEAT_TEXT_BYTES_MAX, LOG_REPEATS_TRACKED_MAX,
};

/// The target of the slow request log. It has its own rate limit, so it is never suppressed here.
pub const SLOW_REQUEST_TARGET: &str = "tenure::slow_request";

/// The deduplication window.
const WINDOW: Duration = Duration::from_millis(LOG_REPEAT_MS);
/// Numbers with at least this many digits are ignored when comparing messages. They are usually
/// times, ports or indexes.
const IGNORED_NUMBER_DIGITS_MIN: usize = 4;

/// Tracks recently logged messages.
#[derive(Clone, Debug, Default)]
pub(super) struct Repeats(Arc<Mutex<RecentLines>>);

#[derive(Debug, Default)]
struct RecentLines {
    /// Counts by call site and text fingerprint.
    messages: HashMap<(Identifier, u64), Message>,
    /// Counts by call site only, which also limits messages whose text always differs.
    callsites: HashMap<Identifier, WindowCount>,
}

#[derive(Debug)]
struct Message {
    count: WindowCount,
    /// The start of the text, for the summary line.
    text: String,
}

/// The number of lines written and suppressed in one window.
#[derive(Debug)]
struct WindowCount {
    since: Instant,
    /// The number of lines written.
    written: u32,
    /// The number of lines suppressed, which the log reports in the `left_out` field.
    left_out: u64,
}

impl WindowCount {
    fn new(now: Instant) -> Self {
        Self {
            since: now,
            written: 0,
            left_out: 0,
        }
    }

    fn is_expired(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.since) >= WINDOW
    }

    /// Counts one line. Returns the number of lines suppressed before it, or `None` if it is
    /// suppressed too.
    fn admit(&mut self, now: Instant, limit: u32) -> Option<u64> {
        if self.is_expired(now) {
            let left_out = std::mem::take(&mut self.left_out);
            *self = Self::new(now);
            self.written = 1;
            return Some(left_out);
        }
        if self.written < limit {
            self.written += 1;
            return Some(0);
        }
        self.left_out += 1;
        None
    }
}

/// A message that was suppressed and has stopped repeating.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Suppressed {
    pub text: String,
    pub left_out: u64,
}

impl Repeats {
    fn lock(&self) -> std::sync::MutexGuard<'_, RecentLines> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of similar events suppressed before `event`, or `None` if it is
    /// suppressed too.
    fn check(&self, event: &Event<'_>, now: Instant) -> Option<u64> {
        let metadata = event.metadata();
        let Some(limit) = repeat_limit(metadata) else {
            return Some(0);
        };

        let mut text = EventText(String::new());
        event.record(&mut text);
        let callsite = metadata.callsite();
        let key = (callsite.clone(), fingerprint(&text.0));

        let mut recent = self.lock();
        let RecentLines {
            messages,
            callsites,
        } = &mut *recent;
        let known = messages.contains_key(&key);
        if !known && messages.len() >= LOG_REPEATS_TRACKED_MAX {
            // Evict expired messages. The call site limit still applies to untracked ones.
            messages.retain(|_, message| !message.count.is_expired(now));
        }

        let suppressed_for_message = if known || messages.len() < LOG_REPEATS_TRACKED_MAX {
            let message = messages.entry(key).or_insert_with(|| Message {
                count: WindowCount::new(now),
                text: text.into_prefix(),
            });
            message.count.admit(now, limit)?
        } else {
            0
        };

        let callsite = callsites
            .entry(callsite)
            .or_insert_with(|| WindowCount::new(now));
        let suppressed_at_callsite = callsite.admit(now, LOG_CALLSITE_LINES_PER_MINUTE)?;
        Some(suppressed_for_message + suppressed_at_callsite)
    }

    /// Removes the messages whose window has passed, and returns those with suppressed repeats.
    pub(super) fn drain_expired(&self, now: Instant) -> Vec<Suppressed> {
        self.drain_where(|message| message.count.is_expired(now))
    }

    /// Removes all messages, and returns those with suppressed repeats.
    pub(super) fn drain_all(&self) -> Vec<Suppressed> {
        self.drain_where(|_| true)
    }

    fn drain_where(&self, is_expired: impl Fn(&Message) -> bool) -> Vec<Suppressed> {
        let mut recent = self.lock();
        let expired = recent.messages.extract_if(|_, message| is_expired(message));
        expired
            .filter(|(_, message)| message.count.left_out > 0)
            .map(|(_, message)| Suppressed {
                text: message.text,
                left_out: message.count.left_out,
            })
            .collect()
    }
}

/// Returns how often the same text may be logged per window. `None` means no limit.
fn repeat_limit(metadata: &Metadata<'_>) -> Option<u32> {
    match *metadata.level() {
        _ if [module_path!(), SLOW_REQUEST_TARGET].contains(&metadata.target()) => None,
        Level::WARN | Level::ERROR => Some(1),
        // State changes such as sealed, unsealed, sealed are each worth logging.
        Level::INFO if metadata.target().starts_with(TENURE_TARGET_PREFIX) => {
            Some(LOG_INFO_REPEATS_PER_MINUTE)
        }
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
        if digits.len() < IGNORED_NUMBER_DIGITS_MIN {
            digits.hash(&mut hasher);
        }
        rest = after;
    }
    rest.hash(&mut hasher);
    hasher.finish()
}

/// The message and fields of an event. The text is only ever written to the log.
struct EventText(String);

impl EventText {
    fn into_prefix(mut self) -> String {
        let end = self.0.floor_char_boundary(LOG_REPEAT_TEXT_BYTES_MAX);
        self.0.truncate(end);
        self.0.shrink_to_fit();
        self.0
    }
}

impl Visit for EventText {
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
pub(super) struct DedupFormatter<F> {
    pub inner: F,
    pub repeats: Repeats,
    pub json: bool,
}

impl<S, N, F> FormatEvent<S, N> for DedupFormatter<F>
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
        let left_out = match self.repeats.check(event, Instant::now()) {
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
            Some(unclosed_json) => writeln!(writer, "{unclosed_json},\"left_out\":{left_out}}}"),
            None => writeln!(writer, "{line} left_out={left_out}"),
        }
    }
}

/// Logs a summary for each suppressed message that has stopped repeating.
pub(super) fn log_suppressed(summaries: Vec<Suppressed>) {
    for Suppressed { text, left_out } in summaries {
        tracing::warn!(left_out, text, "suppressed repeats of a log message");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_ignores_long_numbers() {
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
    fn next_window_reports_the_suppressed_count() {
        let begin = Instant::now();
        let mut count = WindowCount::new(begin);
        assert_eq!(count.admit(begin, 2), Some(0));
        assert_eq!(count.admit(begin, 2), Some(0));
        for _ in 0..7 {
            assert_eq!(count.admit(begin + WINDOW / 2, 2), None);
        }
        assert_eq!(count.admit(begin + WINDOW, 2), Some(7));
        assert_eq!(count.admit(begin + WINDOW, 2), Some(0));
        assert_eq!(count.admit(begin + WINDOW, 2), None);
    }
}
