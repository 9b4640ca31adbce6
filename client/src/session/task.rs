//! Background tasks and their retry delays.

use std::{sync::Arc, time::Duration};

use tokio::{task::AbortHandle, time::sleep};

use crate::{
    error::Error,
    limits::{SESSION_REJECTED_RETRY_MS_MAX, SESSION_RETRY_FIRST_MS, SESSION_RETRY_MS_MAX},
    renewer::plan::jitter,
    retry::random_u64,
};

/// A background task, which stops when this is dropped.
pub(super) struct Task(AbortHandle);

impl Task {
    pub(super) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Arc<Self> {
        Arc::new(Self(tokio::spawn(work).abort_handle()))
    }

    pub(super) fn abort(&self) {
        self.0.abort();
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.abort();
    }
}

/// Delays that double with each failure. Half of each is random.
#[derive(Default)]
pub(super) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Waits before the retry of a call that failed with `error`.
    pub(super) async fn wait_after(&mut self, error: &Error) {
        self.wait_at_most(if error.is_outage() {
            SESSION_RETRY_MS_MAX
        } else {
            SESSION_REJECTED_RETRY_MS_MAX
        })
        .await;
    }

    pub(super) async fn wait_at_most(&mut self, max_ms: u64) {
        let delay_ms = (SESSION_RETRY_FIRST_MS << self.failures.min(16)).min(max_ms);
        self.failures = self.failures.saturating_add(1);
        let delay = Duration::from_millis(delay_ms);
        sleep(delay - jitter(delay / 2, random_u64())).await;
    }
}
