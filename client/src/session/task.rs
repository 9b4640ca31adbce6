//! Background tasks and their retry delays.

use std::{sync::Arc, time::Duration};

use tenure_backoff::Backoff;
use tokio::{task::AbortHandle, time::sleep};

use crate::{
    error::Error,
    limits::{SESSION_REJECTED_RETRY_MS_MAX, SESSION_RETRY_FIRST_MS, SESSION_RETRY_MS_MAX},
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

/// Delays that double with each failure. Half of each is random, and each wait has its own maximum.
pub(super) const BACKOFF: Backoff = Backoff::new(
    Duration::from_millis(SESSION_RETRY_FIRST_MS),
    Duration::MAX,
    50,
);

/// Waits before the retry of a call that failed with `error`.
pub(super) async fn wait_after(backoff: &mut Backoff, error: &Error) {
    let max_ms = if error.is_outage() {
        SESSION_RETRY_MS_MAX
    } else {
        SESSION_REJECTED_RETRY_MS_MAX
    };
    wait_at_most(backoff, max_ms).await;
}

pub(super) async fn wait_at_most(backoff: &mut Backoff, max_ms: u64) {
    sleep(backoff.next_delay_up_to(Duration::from_millis(max_ms))).await;
}
