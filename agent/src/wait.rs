//! Exponential backoff with jitter, so that agents that failed together do not retry together.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// The backoff state for consecutive failures.
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    pub(crate) fn new(min: Duration, max: Duration) -> Self {
        Self { next: min, max }
    }

    /// Returns the next delay: between 75% and 100% of the current step.
    pub(crate) fn next(&mut self) -> Duration {
        let step = self.next.min(self.max);
        self.next = step.saturating_mul(2).min(self.max);
        step * 3 / 4 + jitter(step / 4)
    }
}

/// Returns a random duration below `max`.
pub(crate) fn jitter(max: Duration) -> Duration {
    // `RandomState` is randomly seeded, which is good enough for jitter.
    let random = RandomState::new().build_hasher().finish();
    let nanos = u64::try_from(max.as_nanos()).unwrap_or(u64::MAX);
    Duration::from_nanos(random % nanos.max(1))
}

/// Sleeps until `at`, or forever if it is `None`.
pub(crate) async fn until(at: Option<impl Into<Instant>>) {
    match at {
        Some(at) => sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_maximum() {
        let second = Duration::from_secs(1);
        let mut backoff = Backoff::new(second, second * 5);
        for step in [1, 2, 4, 5, 5] {
            let (wait, step) = (backoff.next(), second * step);
            assert!(wait >= step * 3 / 4 && wait <= step, "{wait:?} {step:?}");
        }
    }
}
