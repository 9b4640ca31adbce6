//! Reports the expiration manager's health problems and the size of its retry queue.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::job::Expiration;
use crate::{limits::CLEANUP_STUCK_MS, problems::Problems, telemetry::ExpirationMetrics};

/// How long cleanup can make no progress before a problem is reported.
const STUCK_AFTER: Duration = Duration::from_millis(CLEANUP_STUCK_MS);

/// Names of the health problems.
const CLEANUP_STUCK: &str = "expiration_stuck";
const CLEANUP_DEFERRED: &str = "expiration_set_aside";
/// The name of the problem that is reported while expiration is held.
pub const EXPIRATION_HELD: &str = "expiration_held";

pub(super) struct Reporter {
    problems: Arc<Problems>,
    metrics: ExpirationMetrics,
    /// When the manager last committed a step or was idle.
    last_progress: Instant,
}

impl Reporter {
    pub(super) fn new(deps: &Expiration) -> Self {
        Self {
            problems: Arc::clone(&deps.problems),
            metrics: deps.metrics.clone(),
            last_progress: Instant::now(),
        }
    }

    /// Reports whether expiration is suspended after a restore.
    pub(super) fn report_hold(&self, held: bool) {
        if held {
            self.problems.set(
                EXPIRATION_HELD,
                "Expiration is held after a restore or a recovery. Expired tokens and leases are \
                 rejected, but are not deleted until you run `tenure operator expiration resume`.",
            )
        } else {
            self.problems.clear(EXPIRATION_HELD)
        }
    }

    pub(super) fn record_progress(&mut self) {
        self.last_progress = Instant::now();
        self.problems.clear(CLEANUP_STUCK);
    }

    pub(super) fn report_if_stuck(&self, reason: &'static str) {
        let since = self.last_progress.elapsed();
        if since >= STUCK_AFTER {
            let message = format!(
                "Cleanup has pending work but has made no progress for {} s ({reason}). \
                 Expired and revoked records remain invalid, but still use storage.",
                since.as_secs()
            );
            self.problems.set(CLEANUP_STUCK, message);
        }
    }

    /// Reports that the retry queue holds `count` items, after `job` failed for `reason`.
    pub(super) fn report_deferred(&self, count: usize, reason: &'static str, job: &'static str) {
        self.metrics.set_retry_queue_len(count);
        self.problems.set(
            CLEANUP_DEFERRED,
            format!(
                "Failed to clean up {count} expired or revoked items ({reason}, {job}). \
                 They remain invalid, and cleanup will be retried. See the log for details."
            ),
        );
    }

    pub(super) fn clear_deferred(&self) {
        self.metrics.set_retry_queue_len(0);
        self.problems.clear(CLEANUP_DEFERRED);
    }
}

impl Drop for Reporter {
    /// Clears this node's problems and retry gauge, because the next active node takes over.
    fn drop(&mut self) {
        self.metrics.set_retry_queue_len(0);
        for problem in [CLEANUP_STUCK, CLEANUP_DEFERRED, EXPIRATION_HELD] {
            self.problems.clear(problem);
        }
    }
}
