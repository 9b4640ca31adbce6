//! Preemption: when a resource is full, a low-priority holder, such as an idle connection, loses
//! its slot (its unit of the capacity) to a new one.

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A holder's priority. The lowest `level` is preempted first, and within a level the oldest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PreemptionPriority {
    /// The priority level. Lower levels are preempted first.
    pub level: u8,
    /// When the holder entered this level.
    pub since: Instant,
}

/// A slot holder that can be preempted.
pub trait Preemptible: Send + Sync {
    /// Returns the holder's current priority, or `None` if it cannot be preempted now.
    fn priority(&self) -> Option<PreemptionPriority>;
    /// Notifies the holder that it has lost its slot. Must not block or acquire a slot.
    fn preempt(&self);
}

/// A holder with a fixed priority, so that the oldest is preempted first.
#[derive(Debug)]
pub struct PreemptionSignal {
    since: Instant,
    cancel: CancellationToken,
}

impl Default for PreemptionSignal {
    fn default() -> Self {
        Self::new(CancellationToken::new())
    }
}

impl PreemptionSignal {
    /// Creates a holder that cancels `cancel` when it is preempted.
    pub fn new(cancel: CancellationToken) -> Self {
        Self {
            since: Instant::now(),
            cancel,
        }
    }

    /// Waits until the holder is preempted.
    pub async fn preempted(&self) {
        self.cancel.cancelled().await;
    }
}

impl Preemptible for PreemptionSignal {
    fn priority(&self) -> Option<PreemptionPriority> {
        Some(PreemptionPriority {
            level: 0,
            since: self.since,
        })
    }

    fn preempt(&self) {
        self.cancel.cancel();
    }
}
