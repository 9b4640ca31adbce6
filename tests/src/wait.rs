//! Polls for a condition with a timeout, so that tests need no fixed sleeps.

use std::fmt::Display;
use std::thread;
use std::time::{Duration, Instant};

use crate::scenario::is_slow_run;
use crate::verdict::timed_out;

const POLL_MIN: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_millis(100);

/// Returns the delay before the next probe. A long wait probes less often, to leave CPU time for
/// other tests. Benchmarks and slow runs measure their waits, and keep the shortest delay.
pub(crate) fn poll_delay(waited: Duration) -> Duration {
    if std::env::var_os("NEXTEST").is_some() && !is_slow_run() {
        (waited / 8).clamp(POLL_MIN, POLL_MAX)
    } else {
        POLL_MIN
    }
}

/// Polls until `probe` succeeds. After `timeout`, returns its last error.
pub fn try_eventually<T, E>(
    timeout: Duration,
    mut probe: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let started = Instant::now();
    loop {
        match probe() {
            Ok(value) => return Ok(value),
            Err(reason) if started.elapsed() >= timeout => return Err(reason),
            Err(_) => thread::sleep(poll_delay(started.elapsed())),
        }
    }
}

/// Polls until `probe` succeeds. After `timeout`, panics with its last error.
pub fn eventually<T, E: Display>(
    description: &str,
    timeout: Duration,
    probe: impl FnMut() -> Result<T, E>,
) -> T {
    match try_eventually(timeout, probe) {
        Ok(value) => value,
        Err(reason) => {
            let message =
                format!("timed out after {timeout:?} waiting for: {description}: {reason}");
            panic!("{}", timed_out(timeout, message))
        }
    }
}
