//! Limits the rate of a background load, so that it leaves CPU time for other tests.
//!
//! A test waits for some acknowledged writes and then injects a fault, which must hit writes in
//! flight. The limit is therefore lifted while the test waits, and for a moment afterwards.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The time between the writes of a paced load, over all of its writers.
pub(crate) const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// How long [`Pace::burst`] lifts the limit.
const BURST: Duration = Duration::from_millis(250);

/// The rate limit that the writers of one load share.
pub(crate) struct Pace {
    interval: Duration,
    times: Mutex<Times>,
}

struct Times {
    next_write: Instant,
    burst_end: Instant,
}

impl Pace {
    /// Allows one write in each `interval`.
    pub fn new(interval: Duration, now: Instant) -> Self {
        let times = Mutex::new(Times {
            next_write: now,
            burst_end: now,
        });
        Self { interval, times }
    }

    /// Lifts the limit for a moment.
    pub fn burst(&self, now: Instant) {
        let mut times = self.times.lock().unwrap_or_else(PoisonError::into_inner);
        times.burst_end = now + BURST;
    }

    /// Returns whether a write may start, and if so counts it.
    pub fn admit(&self, now: Instant) -> bool {
        let mut times = self.times.lock().unwrap_or_else(PoisonError::into_inner);
        let is_admitted =
            self.interval.is_zero() || now < times.burst_end || now >= times.next_write;
        if is_admitted {
            times.next_write = now + self.interval;
        }
        is_admitted
    }
}

#[test]
fn a_burst_lifts_the_limit_for_a_moment() {
    let start = Instant::now();
    let at = |ms| start + Duration::from_millis(ms);
    let pace = Pace::new(WRITE_INTERVAL, start);
    let admitted = |times: std::ops::Range<u64>| times.filter(|ms| pace.admit(at(*ms))).count();
    assert_eq!(admitted(0..1_000), 50);
    pace.burst(at(1_000));
    assert_eq!(admitted(1_000..1_250), 250);
    assert_eq!(admitted(1_250..2_250), 50);
}
