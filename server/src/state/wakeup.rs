//! Notifies the expiration manager of what applied Raft entries have written: new cleanup tasks,
//! and the earliest expiry time since the manager last checked.
//!
//! The manager scans expiry times in order with a cursor. A lease can be written with an expiry
//! time that the cursor has already passed: by a renewal that shortens it, or if a short lease is
//! committed seconds after it was computed. Its expiry must be neither skipped nor delayed. The
//! state here is a few integers, however many leases there are.

use std::{
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    time::Duration,
};

use tenure_core::types::UnixMillis;
use tokio::{sync::Notify, time::timeout};

/// The value of `earliest` when no expiry time was written.
const NONE: u64 = u64::MAX;
/// The value of `wake_before` when the manager is not sleeping.
const AWAKE: u64 = 0;

/// The channel between the Raft apply loop and the expiration manager.
pub struct ExpirationWakeup {
    earliest: AtomicU64,
    /// The latest revision that wrote an expiry time.
    revision: AtomicU64,
    /// The latest revision that queued a cleanup task.
    cleanup_revision: AtomicU64,
    /// The latest revision that changed the pending revocations.
    revocations_revision: AtomicU64,
    /// While the manager sleeps, an expiry time before this one wakes it.
    wake_before: AtomicU64,
    wake: Notify,
}

impl Default for ExpirationWakeup {
    fn default() -> Self {
        Self {
            earliest: AtomicU64::new(NONE),
            revision: AtomicU64::new(0),
            cleanup_revision: AtomicU64::new(0),
            revocations_revision: AtomicU64::new(0),
            wake_before: AtomicU64::new(AWAKE),
            wake: Notify::new(),
        }
    }
}

impl ExpirationWakeup {
    /// Records that the transaction at `revision` wrote a row that expires at `at`. Called just
    /// before the row becomes readable.
    pub fn expiry_written(&self, at: UnixMillis, revision: u64) {
        self.revision.fetch_max(revision, SeqCst);
        self.earliest.fetch_min(at.get(), SeqCst);
        // This must follow the store above, so that either this call sees that the manager is
        // sleeping, or the manager sees the new time before it sleeps.
        if at.get() < self.wake_before.load(SeqCst) {
            self.wake.notify_one();
        }
    }

    /// Records that the transaction at `revision` queued a cleanup task. Called before the task
    /// becomes readable.
    pub fn cleanup_queued(&self, revision: u64) {
        self.cleanup_revision.fetch_max(revision, SeqCst);
        self.wake.notify_one();
    }

    /// Returns the latest revision that queued a cleanup task since the process started.
    pub fn last_cleanup_revision(&self) -> u64 {
        self.cleanup_revision.load(SeqCst)
    }

    /// Wakes the manager, because the pending revocations change at `revision`. Called before
    /// that revision becomes readable.
    pub fn revocations_changed(&self, revision: u64) {
        self.revocations_revision.fetch_max(revision, SeqCst);
        self.wake.notify_one();
    }

    /// Returns the latest revision that has announced any work. It may not be readable yet.
    pub fn announced_revision(&self) -> u64 {
        self.revision
            .load(SeqCst)
            .max(self.revocations_revision.load(SeqCst))
            .max(self.last_cleanup_revision())
    }

    /// Takes the earliest expiry time written since the last call, and the revision from which it
    /// is readable. Call this before pinning a state (taking a snapshot of it), and
    /// [`Self::confirm_pinned`] after.
    pub fn take(&self) -> Option<(UnixMillis, u64)> {
        let earliest = self.earliest.swap(NONE, SeqCst);
        (earliest != NONE).then(|| (UnixMillis::new(earliest), self.revision.load(SeqCst)))
    }

    /// Reports that a state at `revision` was pinned. If the row that `pending` announces is not
    /// yet visible in that state, the notification is put back, so that the manager's next step
    /// reads that range again. The same goes for announced cleanup work.
    pub fn confirm_pinned(&self, pending: Option<(UnixMillis, u64)>, revision: u64) {
        if let Some((earliest, written)) = pending
            && revision < written
        {
            self.expiry_written(earliest, written);
        }
        let cleanup = self.revocations_revision.load(SeqCst);
        if revision < cleanup.max(self.last_cleanup_revision()) {
            self.wake.notify_one();
        }
    }

    /// Waits for `max_wait`, or until a row that expires before `until` is written or there is
    /// cleanup to do.
    pub async fn wait(&self, until: UnixMillis, max_wait: Duration) {
        self.wake_before.store(until.get(), SeqCst);
        if self.earliest.load(SeqCst) >= until.get() {
            let _ = timeout(max_wait, self.wake.notified()).await;
        }
        self.wake_before.store(AWAKE, SeqCst);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use tokio::{task::JoinHandle, time::Instant};

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn at(ms: u64) -> UnixMillis {
        UnixMillis::new(ms)
    }

    #[test]
    fn earliest_expiry_is_taken_once() {
        let wakeup = ExpirationWakeup::default();
        assert_eq!(wakeup.take(), None);
        wakeup.expiry_written(at(7), 3);
        wakeup.expiry_written(at(5), 3);
        wakeup.expiry_written(at(9), 3);
        assert_eq!(wakeup.take(), Some((at(5), 3)));
        assert_eq!(wakeup.take(), None);
    }

    /// The apply loop reports a row just before it becomes readable. A manager step that pins its
    /// state in between misses the row, so the notification must be delivered again.
    #[test]
    fn notification_is_repeated_until_its_row_is_readable() {
        let wakeup = ExpirationWakeup::default();
        wakeup.expiry_written(at(5), 9);
        let pending = wakeup.take();
        wakeup.confirm_pinned(pending, 8);
        assert_eq!(wakeup.take(), Some((at(5), 9)));
        // An earlier time was written meanwhile, so the two notifications merge.
        wakeup.expiry_written(at(3), 10);
        wakeup.confirm_pinned(pending, 8);
        assert_eq!(wakeup.take(), Some((at(3), 10)));
        wakeup.confirm_pinned(pending, 9);
        wakeup.confirm_pinned(None, 0);
        assert_eq!(wakeup.take(), None);
    }

    /// Waits in a background task, which returns whether it was woken before the timeout.
    fn spawn_waiter(
        wakeup: &Arc<ExpirationWakeup>,
        until: u64,
        max_wait: Duration,
    ) -> JoinHandle<bool> {
        let wakeup = Arc::clone(wakeup);
        tokio::spawn(async move {
            let start = Instant::now();
            wakeup.wait(at(until), max_wait).await;
            start.elapsed() < max_wait
        })
    }

    #[tokio::test]
    async fn only_an_earlier_expiry_or_a_revocation_wakes_the_manager() {
        let long = tenure_testing::time_limit(LONG);
        let wakeup = Arc::new(ExpirationWakeup::default());
        let sleeper = spawn_waiter(&wakeup, 100, Duration::from_millis(50));
        tokio::task::yield_now().await;
        wakeup.expiry_written(at(100), 3);
        assert!(!sleeper.await.unwrap());

        assert_eq!(wakeup.take(), Some((at(100), 3)));
        let sleeper = spawn_waiter(&wakeup, 100, long);
        tokio::task::yield_now().await;
        wakeup.expiry_written(at(99), 3);
        assert!(sleeper.await.unwrap());
        // The row was written before the wait began.
        assert!(spawn_waiter(&wakeup, 100, long).await.unwrap());

        let sleeper = spawn_waiter(&wakeup, 50, long);
        tokio::task::yield_now().await;
        wakeup.revocations_changed(1);
        assert!(sleeper.await.unwrap());
    }
}
