//! Exponential backoff with jitter, so that clients that failed together do not retry together.
//!
//! backon computes the steps. Its jitter is not used, because it can exceed the maximum delay, and
//! the simulator cannot seed it.

#![forbid(unsafe_code)]

use std::{
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use backon::{BackoffBuilder, ExponentialBuilder};

/// After this many steps, even one nanosecond has grown to the longest `Duration`.
const GROWING_STEPS_MAX: u32 = 96;

/// The delays after consecutive failures. Each step is twice as long as the previous one.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    jitter_percent: u32,
    failures: u32,
}

impl Backoff {
    /// Creates a backoff whose steps grow from `first` to `max`. Each delay is shorter than its
    /// step by a random amount, of up to `jitter_percent` percent.
    pub const fn new(first: Duration, max: Duration, jitter_percent: u32) -> Self {
        Self {
            first,
            max,
            jitter_percent,
            failures: 0,
        }
    }

    /// Like [`Self::new`], with milliseconds.
    pub const fn from_millis(first: u64, max: u64, jitter_percent: u32) -> Self {
        Self::new(
            Duration::from_millis(first),
            Duration::from_millis(max),
            jitter_percent,
        )
    }

    /// Returns the longest delay after a failure that `earlier_failures` preceded.
    pub fn step(&self, earlier_failures: u32) -> Duration {
        ExponentialBuilder::new()
            .with_min_delay(self.first)
            .with_max_delay(self.max)
            .without_max_times()
            .build()
            .nth(earlier_failures.min(GROWING_STEPS_MAX) as usize)
            .unwrap_or(self.max)
    }

    /// Counts a failure, and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        self.next_delay_up_to(self.max)
    }

    /// Like [`Self::next_delay`], with a lower maximum for this step only.
    pub fn next_delay_up_to(&mut self, max: Duration) -> Duration {
        let step = self.step(self.failures).min(max);
        self.failures = self.failures.saturating_add(1);

        step - jitter(step / 100 * self.jitter_percent.min(100))
    }

    /// Starts again at the first step.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

/// Returns a random duration below `max`, or zero if `max` is zero.
pub fn jitter(max: Duration) -> Duration {
    // `RandomState` is randomly seeded, which is good enough for jitter.
    let random = RandomState::new().hash_one(());
    let nanos = u64::try_from(max.as_nanos()).unwrap_or(u64::MAX);

    Duration::from_nanos(random % nanos.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_lower_maximum_applies_to_one_step_and_a_reset_starts_again() {
        let mut backoff = Backoff::new(SECOND, SECOND * 5, 0);
        assert_eq!(backoff.next_delay(), SECOND);
        assert_eq!(backoff.next_delay_up_to(SECOND), SECOND);
        assert_eq!(backoff.next_delay(), SECOND * 4);
        assert_eq!(backoff.next_delay(), SECOND * 5);

        backoff.reset();
        assert_eq!(backoff.next_delay(), SECOND);
    }

    #[test]
    fn the_longest_steps_do_not_overflow() {
        let mut backoff = Backoff::new(Duration::MAX, Duration::MAX, 50);
        for _ in 0..100 {
            assert!(backoff.next_delay() >= Duration::MAX / 2);
        }
    }
}
