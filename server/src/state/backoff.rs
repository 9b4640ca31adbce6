//! Randomized backoff for a call that keeps conflicting although it waits for its turn, or whose
//! commit is rejected because the sequencer is overloaded. It never waits past the deadline.

use std::time::Duration;

use tenure_core::random::Random;
use tokio::time::{Instant, sleep_until};

use crate::random::SystemRandom;

/// This many conflicts are normal, and are retried immediately.
const IMMEDIATE_RETRIES: u32 = 4;
/// The maximum backoff, in milliseconds.
const WAIT_MS_MAX: u64 = 1_000;

/// One call's conflict backoff.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    conflicts: u32,
}

impl Backoff {
    /// Returns whether the next call of [`Self::wait`] may sleep.
    pub fn will_wait(&self) -> bool {
        self.conflicts >= IMMEDIATE_RETRIES
    }

    /// Waits before the next attempt. Call it after each conflict.
    pub async fn wait(&mut self, deadline: Instant) {
        self.conflicts = self.conflicts.saturating_add(1);
        let bound = self.bound_ms();
        if bound == 0 {
            return;
        }
        let mut random_bytes = [0; 8];
        SystemRandom.fill(&mut random_bytes);
        let wait = Duration::from_millis(u64::from_le_bytes(random_bytes) % (bound + 1));
        sleep_until((Instant::now() + wait).min(deadline)).await;
    }

    /// Returns the upper bound of the next random wait, in milliseconds.
    fn bound_ms(&self) -> u64 {
        match self.conflicts.checked_sub(IMMEDIATE_RETRIES) {
            None | Some(0) => 0,
            Some(more) => 1_u64
                .checked_shl(more)
                .unwrap_or(WAIT_MS_MAX)
                .min(WAIT_MS_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_starts_after_immediate_retries_and_doubles_to_a_limit() {
        let bounds = [0, 4, 5, 6, 10, 13, 14, 70, u32::MAX];
        let bounds = bounds.map(|conflicts| Backoff { conflicts }.bound_ms());
        assert_eq!(bounds, [0, 0, 2, 4, 64, 512, 1_000, 1_000, 1_000]);
    }

    #[tokio::test]
    async fn no_wait_passes_the_deadline() {
        let deadline = Instant::now() + Duration::from_millis(3);
        let mut backoff = Backoff::default();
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
