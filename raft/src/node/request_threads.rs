//! Detects that every thread for requests is blocked, for example by reads from a hung disk. Raft has
//! its own threads, so the node would otherwise keep its leadership and serve nothing.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use tokio::time::sleep;

use super::{Node, background::TICK};

impl Node {
    /// Returns for how long the runtime for requests has not run a task that is ready.
    pub fn requests_blocked_for(&self) -> Duration {
        TICK * self.shared.requests_blocked_ticks.load(Relaxed)
    }

    pub(super) fn are_requests_stalled(&self) -> bool {
        self.requests_blocked_for() >= self.shared.config.timing.stall_limit()
    }

    /// Counts ticks instead of elapsed time, so that a pause of the whole process does not count.
    pub(super) async fn probe_request_threads(self) {
        let blocked_ticks = &self.shared.requests_blocked_ticks;

        loop {
            let probe = self.shared.request_runtime.spawn(async {});
            sleep(TICK).await;

            while !probe.is_finished() {
                blocked_ticks.fetch_add(1, Relaxed);
                sleep(TICK).await;
            }
            blocked_ticks.store(0, Relaxed);
        }
    }
}
