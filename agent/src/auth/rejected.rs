//! Decides when a rejected secret ID or password may be sent again. Each failure counts towards the
//! lockout of its role or user, but the rejection may have a cause that an operator fixes.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

use crate::limits::{
    REJECTED_LOGIN_EARLY_RETRIES_MS, REJECTED_LOGIN_RETRY_MS_MIN, REJECTED_LOGIN_RETRY_PERIOD_MS,
};

/// The credentials that the server rejected.
#[derive(Default)]
pub(super) struct RejectedCredentials {
    /// The earliest time of the next attempt, by the keyed hash of the credentials.
    retry_at: HashMap<u64, Instant>,
    early_retries: usize,
}

impl RejectedCredentials {
    pub fn hash(&self, path: &str, data: &[u8]) -> u64 {
        self.retry_at.hasher().hash_one((path, data))
    }

    pub fn is_empty(&self) -> bool {
        self.retry_at.is_empty()
    }

    /// Returns the time until these credentials may be sent, or `None` if they may be sent now.
    pub fn delay(&mut self, hash: u64) -> Option<Duration> {
        let now = Instant::now();
        self.retry_at.retain(|_, retry_at| *retry_at > now);
        Some(*self.retry_at.get(&hash)? - now)
    }

    /// Records a rejection. Before the first login, the role or user may just not exist yet.
    pub fn insert(&mut self, hash: u64, is_first_login: bool) {
        let delay = match REJECTED_LOGIN_EARLY_RETRIES_MS.get(self.early_retries) {
            Some(delay_ms) if is_first_login => {
                self.early_retries += 1;
                Duration::from_millis(*delay_ms)
            }
            _ => late_retry_delay(
                SystemTime::now()
                    .duration_since(UNIX_EPOCH)
                    .unwrap_or_default(),
            ),
        };
        self.retry_at.insert(hash, Instant::now() + delay);
    }

    /// Allows one more attempt with any credentials.
    pub fn clear(&mut self) {
        self.retry_at.clear();
    }
}

/// Returns a delay after which the server has reset its count of failures. All agents retry at the
/// same times, because staggered failures of one role would prevent that reset.
fn late_retry_delay(unix_time: Duration) -> Duration {
    let now_ms = u64::try_from(unix_time.as_millis()).unwrap_or_default();
    let retry_ms =
        (now_ms + REJECTED_LOGIN_RETRY_MS_MIN).next_multiple_of(REJECTED_LOGIN_RETRY_PERIOD_MS);
    Duration::from_millis(retry_ms - now_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNTER_RESET: Duration = Duration::from_secs(15 * 60);

    #[tokio::test(start_paused = true)]
    async fn only_a_first_login_is_retried_before_the_counter_reset() {
        for (is_first_login, expected) in [(true, 2), (false, 0)] {
            let (mut rejected, mut early) = (RejectedCredentials::default(), 0);
            for _ in 0..10 {
                rejected.insert(1, is_first_login);
                assert_eq!(rejected.delay(2), None);
                let delay = rejected.delay(1).unwrap();
                early += usize::from(delay <= COUNTER_RESET);
                tokio::time::advance(delay).await;
                assert_eq!(rejected.delay(1), None);
            }
            assert_eq!(early, expected);
        }
    }

    #[test]
    fn agents_that_failed_at_different_times_leave_a_gap_for_the_counter_reset() {
        let failures = (0..7200).step_by(7).map(Duration::from_secs);
        let retries: Vec<_> = failures.map(|time| time + late_retry_delay(time)).collect();
        for pair in retries.windows(2) {
            assert!(pair[1] == pair[0] || pair[1] > pair[0] + COUNTER_RESET);
        }
    }
}
