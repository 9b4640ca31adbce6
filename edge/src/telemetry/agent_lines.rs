//! Formats log lines like Vault Agent, because its users search for them:
//! `2026-03-06T03:12:47.616123Z [INFO]  sink.file: token written: path=/run/token`.

use std::fmt::{self, Write};

use tracing::{Event, Level, Subscriber, field::Field, field::Visit};
use tracing_subscriber::{
    fmt::{
        FmtContext, FormatEvent, FormatFields,
        format::Writer,
        time::{FormatTime, SystemTime},
    },
    registry::LookupSpan,
};

/// The target prefix of the agent's modules.
const AGENT_TARGET_PREFIX: &str = "tenure_agent::";

/// A `tracing` event formatter for Vault Agent's log format.
pub(super) struct AgentLines;

impl<S, N> FormatEvent<S, N> for AgentLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        let level = match *metadata.level() {
            Level::ERROR => "[ERROR]",
            Level::WARN => "[WARN]",
            Level::INFO => "[INFO]",
            Level::DEBUG => "[DEBUG]",
            Level::TRACE => "[TRACE]",
        };
        let mut text = EventText::default();
        event.record(&mut text);
        SystemTime.format_time(&mut writer)?;
        let module = module(metadata.target());
        writeln!(writer, " {level:<7} {module}: {}", text.line())
    }
}

/// Converts a target such as `tenure_agent::sink::file` to `sink.file`.
fn module(target: &str) -> String {
    let target = target.strip_prefix(AGENT_TARGET_PREFIX).unwrap_or(target);
    target.replace("::", ".")
}

/// Collects the message and fields of an event.
#[derive(Default)]
struct EventText {
    message: String,
    fields: String,
}

impl EventText {
    fn line(self) -> String {
        if self.fields.is_empty() {
            self.message
        } else {
            format!("{}:{}", self.message, self.fields)
        }
    }

    fn add(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            value.chars().for_each(|c| {
                if c.is_control() {
                    self.message.extend(c.escape_default())
                } else {
                    self.message.push(c)
                }
            });
            return;
        }

        let is_plain = |c: char| !c.is_whitespace() && !c.is_control() && c != '"';
        // A `Debug`-formatted string is already quoted.
        let is_quoted = value.starts_with('"') && !value.contains(char::is_control);
        // Writing to a `String` cannot fail.
        let _ = if is_quoted || value.chars().all(is_plain) {
            write!(self.fields, " {}={value}", field.name())
        } else {
            write!(self.fields, " {}={value:?}", field.name())
        };
    }
}

impl Visit for EventText {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::{Arc, Mutex};

    use super::super::logs::tests::lock_tracing;
    use super::super::{LogTarget, Metrics, start_logs};
    use crate::config::{LogConfig, LogFormat, LogLevel};

    #[derive(Clone, Default)]
    struct Captured(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Captured {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_match_the_vault_agent_format() {
        let _tracing = lock_tracing();
        let captured = Captured::default();
        let config = LogConfig {
            level: LogLevel::Debug,
            format: LogFormat::Agent,
        };
        let target = LogTarget::Writer(Box::new(captured.clone()));
        let (subscriber, handle) = start_logs(config, target, &Metrics::new()).unwrap();
        tracing::subscriber::with_default(subscriber, || {
            let path = std::path::Path::new("/run/a");
            tracing::info!(target: "tenure_agent::sink::file", path = %path.display(), "token written");
            tracing::debug!(target: "tenure_agent::cache", count = 2, error = "not\nnow", "left");
            tracing::error!(target: "tenure_agent::auth::handler", "two\nlines");
        });
        handle.flush_completely();
        let text = String::from_utf8(captured.0.lock().unwrap().clone()).unwrap();
        let lines: Vec<_> = text
            .lines()
            .map(|line| line.split_once("Z ").unwrap().1)
            .collect();
        assert_eq!(
            lines,
            [
                "[INFO]  sink.file: token written: path=/run/a",
                r#"[DEBUG] cache: left: count=2 error="not\nnow""#,
                r"[ERROR] auth.handler: two\nlines",
            ]
        );
    }
}
