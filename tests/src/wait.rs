//! Polls for a condition with a timeout, so that tests need no fixed sleeps.

use std::fmt::Display;
use std::thread;
use std::time::{Duration, Instant};

use tenure_testing::time_limit;

use crate::cpu_wait::{self, Starvation};
use crate::scenario::is_slow_run;
use crate::verdict::INCONCLUSIVE;

const POLL_MIN: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_millis(100);

/// Returns the delay before the next probe. A long wait probes less often, to leave CPU time for
/// other tests. Benchmarks and slow runs measure their waits, and keep the shortest delay.
fn poll_delay(waited: Duration) -> Duration {
    if std::env::var_os("NEXTEST").is_some() && !is_slow_run() {
        (waited / 8).clamp(POLL_MIN, POLL_MAX)
    } else {
        POLL_MIN
    }
}

/// The time limit of one wait, and the verdict if the wait exceeds it.
///
/// If a process was starved, the wait continues for the time that the process lost. Only a condition
/// that holds by then makes the test inconclusive. One that never holds, as after a lost notification,
/// fails the run even on a busy machine.
pub(crate) struct Deadline {
    started: Instant,
    timeout: Duration,
    starvation: Option<Starvation>,
}

impl Deadline {
    pub fn after(timeout: Duration) -> Self {
        Self {
            started: Instant::now(),
            timeout: time_limit(timeout),
            starvation: None,
        }
    }

    /// Returns the delay before the next probe, or `None` if the wait has timed out.
    pub fn next_delay(&mut self) -> Option<Duration> {
        let waited = self.started.elapsed();
        if waited >= self.timeout && self.starvation.is_none() {
            self.starvation = cpu_wait::starved_process(self.timeout);
        }

        let starvation = self.starvation.as_ref();
        let extension = starvation.map_or(Duration::ZERO, |starvation| starvation.waited);
        (waited < self.timeout + extension).then(|| poll_delay(waited))
    }

    /// Returns the result of a wait whose condition now holds. It is inconclusive if it was extended.
    pub fn met<T>(&self, description: &str, value: T) -> Result<T, String> {
        match &self.starvation {
            None => Ok(value),
            Some(starvation) => Err(format!(
                "{INCONCLUSIVE}{starvation}: waited over {:?} until {description}",
                self.timeout
            )),
        }
    }

    /// Returns the message for a wait that has timed out, with the last probe's error.
    pub fn missed(&self, description: &str, reason: impl Display) -> String {
        let seconds = self.started.elapsed().as_secs();
        // An inconclusive probe does not excuse the whole wait.
        let reason = reason.to_string().replace(INCONCLUSIVE, "");

        format!("timed out after {seconds} s waiting until {description}: {reason}")
    }
}

/// Polls until `probe` succeeds. After `timeout`, returns its last error.
pub fn try_eventually<T, E>(
    timeout: Duration,
    mut probe: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let started = Instant::now();
    let timeout = time_limit(timeout);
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
    mut probe: impl FnMut() -> Result<T, E>,
) -> T {
    let mut deadline = Deadline::after(timeout);
    let outcome = loop {
        match probe() {
            Ok(value) => break deadline.met(description, value),
            Err(reason) => match deadline.next_delay() {
                Some(delay) => thread::sleep(delay),
                None => break Err(deadline.missed(description, reason)),
            },
        }
    };

    outcome.unwrap_or_else(|message| panic!("{message}"))
}
