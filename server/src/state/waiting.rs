//! Lets requests wait while there is no active node. An election takes about a second and a
//! leadership transfer less, so a request waits within its deadline instead of failing. Waiting is
//! bounded by time, count and bytes. This module only waits; the caller retries.

use std::{sync::Arc, time::Duration};

use tenure_raft::node::Leadership;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::{Instant, sleep_until, timeout_at},
};

use crate::limits::{
    ACTIVE_WAIT_MARGIN_MS_MAX, ACTIVE_WAIT_MS_MAX, WAITING_BYTES_MAX, WAITING_CALLS_MAX,
};

/// The first polling interval. Most leadership transfers finish by the second poll.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The maximum polling interval.
const PAUSE_MAX: Duration = Duration::from_millis(160);

/// Limits the number and total size of a node's waiting requests.
#[derive(Debug)]
pub struct WaitLimiter {
    calls: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
}

impl Default for WaitLimiter {
    fn default() -> Self {
        Self {
            calls: Arc::new(Semaphore::new(WAITING_CALLS_MAX)),
            bytes: Arc::new(Semaphore::new(WAITING_BYTES_MAX)),
        }
    }
}

impl WaitLimiter {
    /// Prepares the wait for a request of this size. It takes no permits until it starts.
    pub(crate) fn active_node_wait(
        &self,
        leadership: watch::Receiver<Leadership>,
        deadline: Instant,
        bytes: usize,
    ) -> ActiveNodeWait<'_> {
        ActiveNodeWait {
            limiter: self,
            leadership,
            deadline,
            bytes,
            started: None,
            pause: PAUSE_MIN,
        }
    }

    fn try_acquire(&self, bytes: usize) -> Option<[OwnedSemaphorePermit; 2]> {
        let bytes = u32::try_from(bytes).ok()?;
        let call = Arc::clone(&self.calls).try_acquire_owned().ok()?;
        let bytes = Arc::clone(&self.bytes).try_acquire_many_owned(bytes).ok()?;
        Some([call, bytes])
    }
}

/// One request's wait for an active node.
pub(crate) struct ActiveNodeWait<'a> {
    limiter: &'a WaitLimiter,
    leadership: watch::Receiver<Leadership>,
    deadline: Instant,
    bytes: usize,
    /// The end of the wait and its permits, once it has started.
    started: Option<(Instant, [OwnedSemaphorePermit; 2])>,
    pause: Duration,
}

impl ActiveNodeWait<'_> {
    /// Waits until leadership changes or the polling interval passes, so that the caller can retry.
    /// Returns false if the request has waited too long or too many are waiting.
    pub(crate) async fn wait(&mut self) -> bool {
        let now = Instant::now();
        let until = match &self.started {
            Some((until, _)) => *until,
            None => {
                let Some(permits) = self.limiter.try_acquire(self.bytes) else {
                    return false;
                };
                let until = end_of_wait(now, self.deadline);
                self.started = Some((until, permits));
                until
            }
        };

        let next = now + self.pause;
        if next >= until {
            sleep_until(until.min(next)).await;
            return false;
        }

        self.pause = (self.pause * 2).min(PAUSE_MAX);
        self.leadership.mark_unchanged();
        // The sender is gone if the node is shutting down. Fall back to sleeping.
        if let Ok(Err(_)) = timeout_at(next, self.leadership.changed()).await {
            sleep_until(next).await;
        }
        true
    }
}

/// Returns when to stop waiting. This is shortly before the deadline, so that the client receives
/// an error saying that nothing was applied, instead of an ambiguous timeout.
fn end_of_wait(now: Instant, deadline: Instant) -> Instant {
    let remaining = deadline.saturating_duration_since(now);
    let margin = (remaining / 8).min(Duration::from_millis(ACTIVE_WAIT_MARGIN_MS_MAX));
    now + (remaining - margin).min(Duration::from_millis(ACTIVE_WAIT_MS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn active_node_wait(
        waiting: &WaitLimiter,
        remaining: Duration,
        bytes: usize,
    ) -> ActiveNodeWait<'_> {
        let (_, leadership) = watch::channel(Leadership::default());
        waiting.active_node_wait(leadership, Instant::now() + remaining, bytes)
    }

    #[tokio::test(start_paused = true)]
    async fn wait_ends_before_the_deadline_and_within_its_limit() {
        let waiting = WaitLimiter::default();
        for (remaining, max_wait) in [(1_000, 1_000), (8_000, 8_000), (90_000, ACTIVE_WAIT_MS_MAX)]
        {
            let started = Instant::now();
            let mut active_node = active_node_wait(&waiting, Duration::from_millis(remaining), 100);
            while active_node.wait().await {}
            let took = started.elapsed();
            let max_wait = Duration::from_millis(max_wait);
            assert!(
                took <= max_wait && took >= max_wait * 3 / 4,
                "{remaining} ms: {took:?}"
            );
            assert!(
                took < Duration::from_millis(remaining),
                "{remaining} ms: {took:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn leadership_change_ends_the_pause() {
        let waiting = WaitLimiter::default();
        let (leadership, changes) = watch::channel(Leadership::default());
        let deadline = Instant::now() + Duration::from_secs(9);
        let mut active_node = waiting.active_node_wait(changes, deadline, 0);
        while active_node.pause < PAUSE_MAX {
            assert!(active_node.wait().await);
        }
        let started = Instant::now();
        let (should_retry, ()) = tokio::join!(active_node.wait(), async {
            tokio::time::sleep(Duration::from_millis(3)).await;
            leadership.send_modify(|now| now.term += 1);
        });
        assert!(
            should_retry && started.elapsed() < PAUSE_MAX / 2,
            "{:?}",
            started.elapsed()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn waiters_are_limited_by_count_and_bytes() {
        let waiting = WaitLimiter::default();
        let remaining = Duration::from_secs(9);
        let mut waiters = Vec::new();
        for _ in 0..WAITING_CALLS_MAX {
            let mut one = active_node_wait(&waiting, remaining, 1);
            assert!(one.wait().await);
            waiters.push(one);
            tokio::time::advance(Duration::ZERO).await;
        }
        assert!(
            !active_node_wait(&waiting, remaining, 1).wait().await,
            "the count limit must apply"
        );
        waiters.clear();
        let mut large = active_node_wait(&waiting, remaining, WAITING_BYTES_MAX);
        assert!(large.wait().await);
        assert!(
            !active_node_wait(&waiting, remaining, 1).wait().await,
            "the byte limit must apply"
        );
        drop(large);
        assert!(active_node_wait(&waiting, remaining, 1).wait().await);
    }
}
