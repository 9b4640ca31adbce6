//! Limits the concurrent LDAP logins of a name to the failures that it has left before its lockout.
//! Further logins wait, so a directory never gets more wrong passwords than the threshold.

use std::{
    collections::HashMap,
    hash::Hash,
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
};

use tenure_backends::{FailedLogins, LoginAttempt, external_call::ExternalCalls};
use tenure_core::{barrier::NameHash, types::UnixMillis};
use tokio::sync::Notify;

use crate::state::State;

/// Values by key, each of which exists only while it is in use.
pub(super) struct SharedByKey<K, V>(Mutex<HashMap<K, Weak<V>>>);

impl<K, V> Default for SharedByKey<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, V> SharedByKey<K, V> {
    /// Returns the value that others are using, or else a new one.
    pub fn get(&self, key: K, create: impl FnOnce() -> V) -> Arc<V> {
        let mut values = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        values.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let value = Arc::new(create());
            values.retain(|_, value| value.strong_count() > 0);
            values.insert(key, Arc::downgrade(&value));
            value
        })
    }
}

/// The logins in progress, by name.
#[derive(Default)]
pub(super) struct BindTurns(SharedByKey<NameHash, Logins>);

/// The logins of one name.
#[derive(Default)]
struct Logins {
    /// Held by the login that is next, so that the others wait in order.
    queue: tokio::sync::Mutex<()>,
    running: AtomicU32,
    finished: Notify,
}

impl BindTurns {
    /// Waits until the attempt could fail without exceeding the threshold. The caller must then check
    /// the lockout again.
    pub async fn wait(
        &self,
        attempt: LoginAttempt,
        failed_logins: &Arc<FailedLogins>,
        state: &State,
    ) -> BindTurn {
        let logins = self.0.get(attempt.hash, Logins::default);
        let _next = logins.queue.lock().await;

        loop {
            let now = UnixMillis::new(state.node.cluster_time_ms());
            // A login is counted before it stops running, so this order cannot miss it.
            let running = logins.running.load(Ordering::SeqCst);
            // After a lock has expired, its count remains, and allows one login at a time.
            if running < failed_logins.remaining_failures(&attempt, now).max(1) {
                logins.running.fetch_add(1, Ordering::SeqCst);
                return BindTurn {
                    logins: Arc::clone(&logins),
                    failed_logins: Arc::clone(failed_logins),
                    attempt,
                    started: now,
                    has_uncounted_failure: AtomicBool::new(false),
                };
            }

            logins.finished.notified().await;
        }
    }
}

/// Permission to send one password. It is kept until the login's outcome has been counted.
pub(super) struct BindTurn {
    logins: Arc<Logins>,
    failed_logins: Arc<FailedLogins>,
    attempt: LoginAttempt,
    started: UnixMillis,
    has_uncounted_failure: AtomicBool,
}

impl BindTurn {
    /// Returns the turn that a request holds.
    pub fn held_by(results: &ExternalCalls) -> Option<Arc<Self>> {
        results.guard.clone()?.downcast().ok()
    }

    /// Sets whether dropping the turn counts a failed login. That covers a request whose client leaves
    /// before the pipeline counts it.
    pub fn set_uncounted_failure(&self, has_one: bool) {
        self.has_uncounted_failure.store(has_one, Ordering::SeqCst);
    }
}

impl Drop for BindTurn {
    fn drop(&mut self) {
        if *self.has_uncounted_failure.get_mut() {
            self.failed_logins
                .record_failure(&self.attempt, self.started);
        }
        self.logins.running.fetch_sub(1, Ordering::SeqCst);
        self.logins.finished.notify_one();
    }
}
