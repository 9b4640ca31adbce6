//! A progress line on standard error for long operations.
//!
//! It is drawn only on a terminal, so scripts never see it, and only after a short delay, so fast
//! commands do not flicker. A separate thread draws it, which keeps it moving during blocking I/O.

use std::{
    io::{self, IsTerminal, Read, Write},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use crate::duration;

/// The time before the first draw, and between draws.
const DRAW_INTERVAL: Duration = Duration::from_millis(400);
/// Moves the cursor to the start of the line and erases the line.
const ERASE_LINE: &str = "\r\x1b[K";

/// The quantity that a progress line counts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Unit {
    /// Nothing: the line shows only the elapsed time.
    None,
    /// Rows of a listing.
    Rows,
    /// The named things that a scan has found, and how far it has come. Its pages can be empty.
    Scan(&'static str),
    /// Bytes of a stream of unknown size.
    Bytes,
    /// Bytes of a file that has this size.
    BytesWithTotal(u64),
}

/// A progress line, which is erased on drop. Drop it before printing anything else.
pub(crate) struct Progress {
    counter: Counter,
    /// The drawing thread, which stops when the sender is dropped. `None` without a terminal.
    drawer: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Progress {
    /// Starts a progress line with a label such as "Saving snapshot".
    pub(crate) fn start(label: &'static str, unit: Unit) -> Self {
        Self::with_counter(label, unit, Counter::default())
    }

    /// Starts a progress line that displays an existing count.
    pub(crate) fn with_counter(label: &'static str, unit: Unit, counter: Counter) -> Self {
        let can_erase = std::env::var_os("TERM").is_none_or(|term| term != "dumb");
        let terminal = (io::stderr().is_terminal() && can_erase).then(io::stderr);
        Self::start_on(terminal, label, unit, counter)
    }

    fn start_on(
        terminal: Option<impl Write + Send + 'static>,
        label: &'static str,
        unit: Unit,
        counter: Counter,
    ) -> Self {
        let drawer = terminal.and_then(|mut terminal| {
            let (stop, stopped) = mpsc::channel();
            let counter = counter.clone();
            let started = Instant::now();

            // Progress is optional, so neither a write error nor a failed spawn fails the command.
            let draw = move || {
                let mut is_drawn = false;
                while stopped.recv_timeout(DRAW_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    let line = render(label, unit, counter.get(), started.elapsed());
                    let _ = terminal.write_all(format!("{ERASE_LINE}{line}").as_bytes());
                    is_drawn = true;
                }
                if is_drawn {
                    let _ = terminal.write_all(ERASE_LINE.as_bytes());
                }
            };

            Some((stop, thread::Builder::new().spawn(draw).ok()?))
        });

        Self { counter, drawer }
    }

    /// Returns the count that the line displays.
    pub(crate) fn counter(&self) -> &Counter {
        &self.counter
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((stop, drawer)) = self.drawer.take() {
            drop(stop);
            let _ = drawer.join();
        }
    }
}

/// Awaits a request that may take long, and shows the elapsed time meanwhile.
pub(crate) async fn wait<F: Future>(label: &'static str, request: F) -> F::Output {
    let _progress = Progress::start(label, Unit::None);
    request.await
}

/// The amount of work done so far.
#[derive(Clone, Copy, Debug, Default)]
struct Work {
    done: u64,
    pages: u64,
    /// The share of a scan that is complete, if it is known.
    share: Option<f64>,
}

/// Counts work. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counter(Arc<Mutex<Work>>);

impl Counter {
    pub(crate) fn add(&self, amount: usize) {
        self.lock().done += amount as u64;
    }

    /// Records a page of a scan, after which this `share` of the scan is complete.
    pub(crate) fn add_page(&self, found: u64, share: Option<f64>) {
        let mut work = self.lock();
        work.done = work.done.saturating_add(found);
        work.pages += 1;
        work.share = share;
    }

    /// Sets the totals of a scan that runs elsewhere.
    pub(crate) fn set_scanned(&self, done: u64, share: f64) {
        *self.lock() = Work {
            done,
            pages: 1,
            share: Some(share),
        };
    }

    /// Wraps `reader` to count the bytes read. The count restarts, because a retry rereads them.
    pub(crate) fn track<R>(&self, reader: R) -> CountingReader<R> {
        self.lock().done = 0;
        CountingReader(reader, self.clone())
    }

    fn get(&self) -> Work {
        *self.lock()
    }

    fn lock(&self) -> MutexGuard<'_, Work> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A reader that adds the bytes it reads to a [`Counter`].
pub(crate) struct CountingReader<R>(R, Counter);

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).inspect(|length| self.1.add(*length))
    }
}

fn render(label: &str, unit: Unit, work: Work, elapsed: Duration) -> String {
    let Work { done, pages, share } = work;
    let mib = |bytes: u64| format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20));
    let amount = match unit {
        Unit::None => String::new(),
        Unit::Rows => format!(": {done}"),
        Unit::Scan(_) if pages == 0 => String::new(),
        Unit::Scan(things) => match share {
            Some(share) => format!(": {done} {things}, {:.1}% scanned", share * 100.0),
            None => format!(": {done} {things}, page {pages}"),
        },
        Unit::Bytes | Unit::BytesWithTotal(0) => format!(": {}", mib(done)),
        Unit::BytesWithTotal(total) if done >= total => format!(": {}, finishing", mib(done)),
        Unit::BytesWithTotal(total) => {
            let percent = done.saturating_mul(100) / total;
            format!(": {} of {}, {percent}%", mib(done), mib(total))
        }
    };
    let elapsed = duration::format_seconds(i64::try_from(elapsed.as_secs()).unwrap_or(i64::MAX));
    format!("{label}{amount} ({elapsed})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_unit_is_rendered() {
        for (unit, done, expected) in [
            (Unit::None, 0, "Work (1m5s)"),
            (Unit::Rows, 1500, "Work: 1500 (1m5s)"),
            (Unit::Bytes, 3 << 19, "Work: 1.5 MiB (1m5s)"),
            (Unit::BytesWithTotal(0), 0, "Work: 0.0 MiB (1m5s)"),
            (
                Unit::BytesWithTotal(4 << 20),
                1 << 20,
                "Work: 1.0 MiB of 4.0 MiB, 25% (1m5s)",
            ),
            (
                Unit::BytesWithTotal(1 << 20),
                1 << 20,
                "Work: 1.0 MiB, finishing (1m5s)",
            ),
        ] {
            let work = Work {
                done,
                ..Work::default()
            };
            assert_eq!(
                render("Work", unit, work, Duration::from_secs(65)),
                expected
            );
        }
    }

    #[test]
    fn scan_advances_on_empty_pages() {
        let counter = Counter::default();

        for (found, share, expected) in [
            (7, None, "Work: 7 tokens, page 1 (1s)"),
            (0, None, "Work: 7 tokens, page 2 (1s)"),
            (0, Some(0.125), "Work: 7 tokens, 12.5% scanned (1s)"),
        ] {
            counter.add_page(found, share);

            let line = render(
                "Work",
                Unit::Scan("tokens"),
                counter.get(),
                Duration::from_secs(1),
            );
            assert_eq!(line, expected);
        }
    }

    #[test]
    fn line_is_drawn_and_then_erased_on_drop() {
        let (mut screen, terminal) = io::pipe().unwrap();
        let progress = Progress::start_on(Some(terminal), "Work", Unit::Rows, Counter::default());
        progress.counter().add(7);
        let mut text = String::new();
        while !text.contains("Work: 7 (") {
            let mut byte = [0];
            screen.read_exact(&mut byte).unwrap();
            text.push(char::from(byte[0]));
        }
        drop(progress);
        screen.read_to_string(&mut text).unwrap();
        assert!(
            text.ends_with(ERASE_LINE) && !text.contains('\n'),
            "{text:?}"
        );
    }

    #[test]
    fn tracking_a_new_reader_restarts_the_count() {
        let counter = Counter::default();
        for _ in 0..2 {
            io::copy(&mut counter.track(&b"abc"[..]), &mut io::sink()).unwrap();
            assert_eq!(counter.get().done, 3);
        }
    }
}
