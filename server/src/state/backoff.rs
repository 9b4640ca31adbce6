//! Randomized backoff for a call that keeps conflicting although it waits for its turn, or whose
//! commit is rejected because the sequencer is overloaded. It never waits past the deadline.

use std::time::Duration;

use tenure_backoff::{Backoff, jitter};
use tokio::time::{Instant, sleep_until};

/// This many conflicts are normal, and are retried immediately.
const IMMEDIATE_RETRIES: u32 = 4;
/// The waits after those. Each is entirely random.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_secs(1), 100);

/// Counts one call's conflicts.
#[derive(Debug, Default)]
pub(crate) struct ConflictRetries {
    conflicts: u32,
}

impl ConflictRetries {
    /// Returns whether the next call of [`Self::wait`] may sleep.
    pub fn will_wait(&self) -> bool {
        self.conflicts >= IMMEDIATE_RETRIES
    }

    /// Waits before the next attempt. Call it after each conflict.
    pub async fn wait(&mut self, deadline: Instant) {
        self.conflicts = self.conflicts.saturating_add(1);

        let bound = self.bound();
        if !bound.is_zero() {
            sleep_until((Instant::now() + jitter(bound)).min(deadline)).await;
        }
    }

    /// Returns the upper bound of the next random wait.
    fn bound(&self) -> Duration {
        self.conflicts
            .checked_sub(IMMEDIATE_RETRIES + 1)
            .map_or(Duration::ZERO, |count| BACKOFF.step(count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_starts_after_immediate_retries_and_doubles_to_a_limit() {
        let bounds = [0, 4, 5, 6, 10, 13, 14, 70, u32::MAX];
        let bounds = bounds.map(|conflicts| ConflictRetries { conflicts }.bound().as_millis());
        assert_eq!(bounds, [0, 0, 2, 4, 64, 512, 1_000, 1_000, 1_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn no_wait_passes_the_deadline() {
        let deadline = Instant::now() + Duration::from_millis(3);
        let mut backoff = ConflictRetries::default();
        // A thousand waits of up to a second would take minutes.
        let waits = async {
            for _ in 0..1_000 {
                backoff.wait(deadline).await;
            }
        };
        let finished = tokio::time::timeout(Duration::from_secs(10), waits).await;
        assert!(finished.is_ok(), "the backoff waited past the deadline");
    }
}
