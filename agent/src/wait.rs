//! Retry delays and optional deadlines.

use std::time::Duration;

pub(crate) use tenure_backoff::{Backoff, jitter};
use tokio::time::{Instant, sleep_until};

/// Returns a backoff whose delays are between 75% and 100% of each step.
pub(crate) fn backoff_between(min: Duration, max: Duration) -> Backoff {
    Backoff::new(min, max, 25)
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
        let mut backoff = backoff_between(second, second * 5);
        for step in [1, 2, 4, 5, 5] {
            let (wait, step) = (backoff.next_delay(), second * step);
            assert!(wait >= step * 3 / 4 && wait <= step, "{wait:?} {step:?}");
        }
    }
}
