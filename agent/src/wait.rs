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
        let whole = self.next.min(self.max);
        self.next = whole.saturating_mul(2).min(self.max);
        whole * 3 / 4 + part(whole / 4)
    }
}

/// Returns a random duration below `max`.
pub(crate) fn part(most: Duration) -> Duration {
    // `RandomState` is randomly seeded, which is good enough for jitter.
    let chance = RandomState::new().build_hasher().finish();
    let nanos = u64::try_from(most.as_nanos()).unwrap_or(u64::MAX);
    Duration::from_nanos(chance % nanos.max(1))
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
    fn waits_grow_to_their_longest() {
        let second = Duration::from_secs(1);
        let mut backoff = Backoff::new(second, second * 5);
        for whole in [1, 2, 4, 5, 5] {
            let (wait, whole) = (backoff.next(), second * whole);
            assert!(wait >= whole * 3 / 4 && wait <= whole, "{wait:?} {whole:?}");
        }
    }
}
