//! Logging to standard error or standard output through a dedicated writer thread.
//!
//! Logging never blocks: if the output is slow, lines are dropped and counted. Dependencies log at
//! WARN and above, or INFO when Tenure's level is DEBUG or TRACE. They never log below that, where
//! they would print headers and frames. The `repeats` module suppresses and counts repeated
//! messages.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::{self, JsonFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{Layer, Registry, reload};

use super::Metrics;
use super::agent_lines::AgentLines;
use super::repeats::{self, DedupFormatter, Repeats};
use crate::config::{LogConfig, LogFormat, LogLevel};
use crate::limits::{LOG_FLUSH_MS_MAX, LOG_QUEUE_LINES_MAX, LOG_REPEATS_POLL_MS};

/// The target prefix of Tenure's crates.
pub(super) const TENURE_TARGET_PREFIX: &str = "tenure";

/// The destination of log lines.
pub enum LogTarget {
    /// Standard error. This is the default, which service managers capture.
    Stderr,
    /// Standard output.
    Stdout,
    /// Any other writer.
    Writer(Box<dyn Write + Send>),
}

impl std::fmt::Debug for LogTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Stderr => "Stderr",
            Self::Stdout => "Stdout",
            Self::Writer(_) => "Writer",
        })
    }
}

/// A handle for changing the log level at runtime and flushing the log on exit.
#[derive(Debug)]
pub struct LogHandle {
    level: reload::Handle<Targets, Registry>,
    queue: Arc<Queue>,
    repeats: Repeats,
}

/// The queue of lines for the writer thread.
#[derive(Debug)]
struct Queue {
    sender: SyncSender<Box<[u8]>>,
    queued: AtomicU64,
    written: Arc<AtomicU64>,
    dropped: Counter,
}

impl LogHandle {
    /// Sets the log level.
    pub fn set_level(&self, level: LogLevel) {
        if let Err(error) = self.level.reload(filter(level)) {
            tracing::error!(%error, "failed to change the log level");
        }
    }

    /// Returns the number of lines dropped so far.
    pub fn dropped(&self) -> u64 {
        self.queue.dropped.get()
    }

    /// Blocks until the lines queued so far are written, or a timeout passes. Call it when the
    /// process exits.
    pub fn flush(&self) {
        repeats::log_suppressed(self.repeats.drain_all());
        let goal = self.queue.queued.load(Ordering::Acquire);
        let deadline = Instant::now() + Duration::from_millis(LOG_FLUSH_MS_MAX);
        while self.queue.written.load(Ordering::Acquire) < goal && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// Installs a global logger that writes to standard error, and routes panics to it.
///
/// # Errors
/// The writer thread could not be started.
pub fn install_logs(config: LogConfig, metrics: &Metrics) -> io::Result<LogHandle> {
    let (subscriber, logs) = start_logs(config, LogTarget::Stderr, metrics)?;
    // If a global logger is already installed, keep it.
    let _ = tracing::subscriber::set_global_default(subscriber);
    install_panic_hook();
    Ok(logs)
}

/// Creates a subscriber and starts its writer thread. The caller must install it, such as with
/// `tracing::subscriber::set_global_default`.
pub fn start_logs(
    config: LogConfig,
    target: LogTarget,
    metrics: &Metrics,
) -> io::Result<(Box<dyn tracing::Subscriber + Send + Sync>, LogHandle)> {
    let (sender, receiver) = mpsc::sync_channel(LOG_QUEUE_LINES_MAX);
    let written = Arc::new(AtomicU64::new(0));
    let queue = Arc::new(Queue {
        sender,
        queued: AtomicU64::new(0),
        written: written.clone(),
        dropped: metrics.log_lines_dropped(),
    });

    let output: Box<dyn Write + Send> = match target {
        LogTarget::Stderr => Box::new(io::stderr()),
        LogTarget::Stdout => Box::new(io::stdout()),
        LogTarget::Writer(writer) => writer,
    };
    let repeats = Repeats::default();
    let writer_repeats = repeats.clone();
    std::thread::Builder::new()
        .name("logs".into())
        .spawn(move || write_lines(&receiver, output, &written, &writer_repeats))?;

    let (filter, level) = reload::Layer::new(filter(config.level));
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_writer(LineWriterFactory(queue.clone()));
    let format = format::format().with_ansi(false);
    let lines = match config.format {
        LogFormat::Json => lines
            .fmt_fields(JsonFields::new())
            .event_format(DedupFormatter {
                inner: format.json().flatten_event(true).with_span_list(false),
                repeats: repeats.clone(),
                json: true,
            })
            .boxed(),
        LogFormat::Standard => lines
            .event_format(DedupFormatter {
                inner: format,
                repeats: repeats.clone(),
                json: false,
            })
            .boxed(),
        LogFormat::Agent => lines
            .event_format(DedupFormatter {
                inner: AgentLines,
                repeats: repeats.clone(),
                json: false,
            })
            .boxed(),
    };

    let subscriber = tracing_subscriber::registry().with(filter).with(lines);
    let handle = LogHandle {
        level,
        queue,
        repeats,
    };
    Ok((Box::new(subscriber), handle))
}

fn filter(level: LogLevel) -> Targets {
    let (tenure_level, dependency_level) = match level {
        LogLevel::Trace => (LevelFilter::TRACE, LevelFilter::INFO),
        LogLevel::Debug => (LevelFilter::DEBUG, LevelFilter::INFO),
        LogLevel::Info => (LevelFilter::INFO, LevelFilter::WARN),
        LogLevel::Warn => (LevelFilter::WARN, LevelFilter::WARN),
        LogLevel::Error => (LevelFilter::ERROR, LevelFilter::ERROR),
    };

    // At WARN, these modules only repeat failed requests, which Tenure logs with the peer's name.
    let raft_request_level = match dependency_level {
        LevelFilter::WARN => LevelFilter::ERROR,
        level => level,
    };

    Targets::new()
        .with_default(dependency_level)
        .with_target("openraft::core::heartbeat", raft_request_level)
        .with_target("openraft::core::raft_core", raft_request_level)
        .with_target(
            "openraft::engine::handler::replication_handler",
            raft_request_level,
        )
        .with_target("openraft::replication", raft_request_level)
        .with_target(
            "openraft::replication::snapshot_transmitter",
            dependency_level,
        )
        // RocksDB logs all of its options as warnings at every start.
        .with_target("rocksdb", LevelFilter::ERROR)
        .with_target(TENURE_TARGET_PREFIX, tenure_level)
}

fn write_lines(
    lines: &Receiver<Box<[u8]>>,
    mut output: Box<dyn Write + Send>,
    written: &AtomicU64,
    repeats: &Repeats,
) {
    let poll_interval = Duration::from_millis(LOG_REPEATS_POLL_MS);
    let mut last_poll = Instant::now();
    // A failing output, such as a closed pipe, must not stop the thread or the process.
    loop {
        let now = Instant::now();
        if now.duration_since(last_poll) >= poll_interval {
            last_poll = now;
            repeats::log_suppressed(repeats.drain_expired(now));
        }
        match lines.recv_timeout(poll_interval) {
            Ok(line) => {
                let _ = output.write_all(&line).and_then(|()| output.flush());
                written.fetch_add(1, Ordering::AcqRel);
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Creates a writer for each event.
#[derive(Clone, Debug)]
struct LineWriterFactory(Arc<Queue>);

impl<'a> MakeWriter<'a> for LineWriterFactory {
    type Writer = LineWriter;

    fn make_writer(&'a self) -> LineWriter {
        LineWriter {
            queue: self.0.clone(),
            bytes: Vec::new(),
        }
    }
}

/// Buffers one formatted event, and queues it on drop.
struct LineWriter {
    queue: Arc<Queue>,
    bytes: Vec<u8>,
}

impl Write for LineWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for LineWriter {
    fn drop(&mut self) {
        if self.bytes.is_empty() {
            return;
        }
        match self
            .queue
            .sender
            .try_send(std::mem::take(&mut self.bytes).into())
        {
            Ok(()) => {
                self.queue.queued.fetch_add(1, Ordering::AcqRel);
            }
            Err(_) => {
                self.queue.dropped.inc();
            }
        }
    }
}

/// Routes panics to the log instead of standard error. A formatted panic message is withheld,
/// because it may contain a secret. A string literal cannot.
fn install_panic_hook() {
    static ONCE: Mutex<bool> = Mutex::new(false);
    let mut done = ONCE.lock().unwrap_or_else(PoisonError::into_inner);
    if std::mem::replace(&mut *done, true) {
        return;
    }
    std::panic::set_hook(Box::new(|panic| {
        let message = panic.payload().downcast_ref::<&'static str>().copied();
        let message = message.unwrap_or("(message withheld)");
        let at = panic
            .location()
            .map(ToString::to_string)
            .unwrap_or_default();
        let thread = std::thread::current()
            .name()
            .unwrap_or("unnamed")
            .to_owned();
        tracing::error!(at, thread, message, "panic");
    }));
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::MutexGuard;

    use super::*;

    /// Serializes the tests that create a subscriber, because `tracing` caches the maximum level
    /// and each callsite's interest for the whole process.
    pub(crate) fn lock_tracing() -> MutexGuard<'static, ()> {
        static TRACING: Mutex<()> = Mutex::new(());
        TRACING.lock().unwrap_or_else(PoisonError::into_inner)
    }

    impl LogHandle {
        /// Like [`Self::flush`], but outlasts a stalled writer thread unless the run is strict.
        pub(crate) fn flush_completely(&self) {
            let timeout = Duration::from_millis(LOG_FLUSH_MS_MAX);
            let deadline = Instant::now() + tenure_testing::time_limit(timeout);

            loop {
                let started = Instant::now();
                self.flush();
                let written = self.queue.written.load(Ordering::Acquire);
                if written >= self.queue.queued.load(Ordering::Acquire) {
                    return;
                }
                assert!(started.elapsed() >= timeout, "the flush returned early");
                assert!(Instant::now() < deadline, "the log was not written in time");
            }
        }
    }

    /// A writer that blocks until it is released, and records what was written.
    struct BlockedWriter(Receiver<()>, Arc<Mutex<Vec<u8>>>);

    impl Write for BlockedWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.0.recv();
            self.1.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn blocked_output_drops_lines_without_blocking_callers() {
        let _tracing = lock_tracing();
        let metrics = Metrics::new();
        let (release, receiver) = mpsc::channel();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let config = LogConfig {
            level: LogLevel::Debug,
            format: LogFormat::Json,
        };
        let target = LogTarget::Writer(Box::new(BlockedWriter(receiver, seen.clone())));
        let (subscriber, handle) = start_logs(config, target, &metrics).unwrap();
        let extra = 100;
        tracing::subscriber::with_default(subscriber, || {
            for n in 0..LOG_QUEUE_LINES_MAX + extra {
                tracing::debug!(target: "tenure_test", n, "line");
            }
        });
        // The writer thread may already have taken one line from the queue.
        assert!(
            (extra as u64 - 1..=extra as u64).contains(&handle.dropped()),
            "{}",
            handle.dropped()
        );
        assert!(
            metrics
                .encode()
                .unwrap()
                .contains("tenure_log_lines_dropped_total")
        );
        drop(release);
        handle.flush_completely();
        let text = String::from_utf8(seen.lock().unwrap().clone()).unwrap();
        let first: serde_json::Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
        assert_eq!(first["level"], "DEBUG");
        assert_eq!(first["message"], "line");
    }

    #[test]
    fn level_changes_at_runtime_and_dependencies_stay_quiet() {
        let _tracing = lock_tracing();
        let metrics = Metrics::new();
        let (release, receiver) = mpsc::channel();
        drop(release);
        let seen = Arc::new(Mutex::new(Vec::new()));
        let config = LogConfig {
            level: LogLevel::Info,
            format: LogFormat::Standard,
        };
        let target = LogTarget::Writer(Box::new(BlockedWriter(receiver, seen.clone())));
        let (subscriber, handle) = start_logs(config, target, &metrics).unwrap();
        tracing::subscriber::with_default(subscriber, || {
            tracing::debug!(target: "tenure_x", "one");
            handle.set_level(LogLevel::Trace);
            tracing::trace!(target: "tenure_x", "two");
            tracing::debug!(target: "h2", "three");
            handle.set_level(LogLevel::Error);
            tracing::warn!(target: "tenure_x", "four");
        });
        handle.flush_completely();
        let text = String::from_utf8(seen.lock().unwrap().clone()).unwrap();
        assert!(text.contains("two"), "{text}");
        for absent in ["one", "three", "four"] {
            assert!(!text.contains(absent), "{text}");
        }
    }
    #[test]
    fn repeated_messages_are_logged_once_with_a_count() {
        let _tracing = lock_tracing();
        for format in [LogFormat::Json, LogFormat::Standard] {
            let metrics = Metrics::new();
            let (release, receiver) = mpsc::channel();
            drop(release);
            let seen = Arc::new(Mutex::new(Vec::new()));
            let level = LogLevel::Debug;
            let target = LogTarget::Writer(Box::new(BlockedWriter(receiver, seen.clone())));
            let (subscriber, handle) =
                start_logs(LogConfig { level, format }, target, &metrics).unwrap();
            tracing::subscriber::with_default(subscriber, || {
                for n in 0..1_000 {
                    for peer in [2, 3] {
                        tracing::warn!(target: "openraft", peer, took_us = 10_000 + n, "no answer");
                    }
                    tracing::debug!(target: "tenure_x", "asked for");
                }
                for _ in 0..2 {
                    tracing::warn!(target: crate::telemetry::SLOW_REQUEST_TARGET, "slow request");
                }
                handle.flush();
            });
            handle.flush_completely();
            let text = String::from_utf8(seen.lock().unwrap().clone()).unwrap();
            let lines = |part: &str| text.lines().filter(|line| line.contains(part)).count();
            assert_eq!(lines("asked for"), 1_000);
            assert_eq!(lines("slow request"), 2);
            assert_eq!(lines("suppressed repeats"), 2);
            // One line per peer, plus one summary per peer at the end.
            assert_eq!(lines("no answer"), 4, "{text}");
            let counted = text.lines().filter(|line| line.contains("left_out"));
            let counted: Vec<_> = counted.filter(|line| line.contains("999")).collect();
            assert_eq!(counted.len(), 2, "{counted:?}");
            if format == LogFormat::Json {
                for line in text.lines() {
                    serde_json::from_str::<serde_json::Value>(line).unwrap();
                }
            }
        }
    }
}
