//! Polls for a condition with a timeout, so that tests need no fixed sleeps.

use std::fmt::Display;
use std::thread;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(15);

/// Polls until `probe` succeeds. After `timeout`, returns its last error.
pub fn try_eventually<T, E>(
    timeout: Duration,
    mut probe: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let deadline = Instant::now() + timeout;
    loop {
        match probe() {
            Ok(value) => return Ok(value),
            Err(reason) if Instant::now() >= deadline => return Err(reason),
            Err(_) => thread::sleep(POLL),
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
        Err(reason) => panic!("timed out after {timeout:?} waiting for: {description}: {reason}"),
    }
}
