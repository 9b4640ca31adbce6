//! Paces the retries of a request that failed for a transient reason.

use std::time::Duration;

use tenure_backoff::jitter;
use tokio::time::{Instant, sleep};

use crate::limits::{RETRY_DELAY_MS_MAX, RETRY_DELAY_MS_MIN, RETRY_WINDOW_MS_MAX};

/// The average delays.
const STEPS: tenure_backoff::Backoff =
    tenure_backoff::Backoff::from_millis(RETRY_DELAY_MS_MIN, RETRY_DELAY_MS_MAX, 0);

/// Exponential backoff with jitter, so that requests that fail together do not retry together.
pub struct Backoff {
    retries_left: u32,
    steps: tenure_backoff::Backoff,
    deadline: Instant,
}

impl Backoff {
    /// Allows up to `retries_max` retries that start before `deadline`.
    pub fn new(retries_max: u32, deadline: Instant) -> Self {
        Self {
            retries_left: retries_max,
            steps: STEPS,
            deadline: deadline.min(Instant::now() + Duration::from_millis(RETRY_WINDOW_MS_MAX)),
        }
    }

    /// Waits until the next retry is due. Returns false, at once, if none is allowed.
    pub async fn wait(&mut self) -> bool {
        let Some(delay) = self.next_delay() else {
            return false;
        };
        sleep(delay).await;
        true
    }

    fn next_delay(&mut self) -> Option<Duration> {
        self.retries_left = self.retries_left.checked_sub(1)?;
        let step = self.steps.next_delay();
        let delay = step / 2 + jitter(step);
        (Instant::now() + delay < self.deadline).then_some(delay)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn delays_double_with_jitter_until_retries_or_time_run_out() {
        let later = Instant::now() + Duration::from_secs(3_600);
        let mut backoff = Backoff::new(6, later);
        for average in [250, 500, 1_000, 2_000, 4_000, 4_000] {
            let delay = backoff.next_delay().unwrap().as_millis();
            assert!((average / 2..average * 3 / 2).contains(&delay), "{delay}");
        }
        assert_eq!(backoff.next_delay(), None);
        assert_eq!(Backoff::new(6, Instant::now()).next_delay(), None);
        let first: BTreeSet<_> = (0..50)
            .map(|_| Backoff::new(1, later).next_delay())
            .collect();
        assert!(first.len() > 1);
    }
}
