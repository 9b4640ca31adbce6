//! Coordinates the tasks that act on credentials in external systems, and tracks which systems are
//! unreachable. `queue` processes the revocation queue.

mod queue;

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tenure_core::{
    quota,
    random::Random,
    state::{ConnectionKey, Txn},
    token::Context,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

pub use self::queue::start;
use super::{passwords::RotationMetrics, registry::Drivers};
use crate::{
    error::Error,
    limits::{DATABASE_RETRY_MS_MAX, DATABASE_RETRY_MS_MIN},
    random::SystemRandom,
    state::State,
};

/// The interval at which idle connections and stale outages are dropped.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout for one commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// State shared by the tasks that create credentials, revoke them, or wait for their revocation.
#[derive(Default)]
pub struct CredentialManager {
    /// The drivers for external systems.
    pub drivers: Drivers,
    /// The metrics of password rotations.
    pub rotations: RotationMetrics,
    /// Wakes the revocation worker.
    wake: Notify,
    /// Signals that a revocation succeeded or failed.
    progress: watch::Sender<()>,
    /// The connections whose last attempt failed to reach the external system.
    outages: Mutex<Outages>,
}

type Outages = BTreeMap<ConnectionKey, Outage>;

/// The backoff state of an unreachable external system.
struct Outage {
    failed_at: Instant,
    problem: String,
    /// The earliest time for the next attempt.
    retry_at: Instant,
    backoff: Duration,
}

impl CredentialManager {
    /// Wakes the revocation worker. The Raft state machine calls this while applying an entry, just
    /// before the newly queued revocation becomes readable.
    pub fn notify_queued(&self) {
        self.wake.notify_one();
    }

    /// Subscribes to revocation progress.
    pub fn progress(&self) -> watch::Receiver<()> {
        self.progress.subscribe()
    }

    /// Retries these connections immediately, because a caller is waiting for their revocations.
    pub fn retry_now(&self, connections: &[ConnectionKey]) {
        for connection in connections {
            for driver in self.drivers.databases() {
                driver.retry_now(connection);
            }
            if let Some(outage) = self.outages().get_mut(connection) {
                outage.retry_at = Instant::now();
            }
        }
        self.wake.notify_one();
    }

    /// Returns the error if one of these connections was found unreachable at or after `since`.
    pub fn outage_since(&self, connections: &[ConnectionKey], since: Instant) -> Option<String> {
        let outages = self.outages();
        let mut outages = connections
            .iter()
            .filter_map(|connection| outages.get(connection));
        outages
            .find(|outages| outages.failed_at >= since)
            .map(|outages| outages.problem.clone())
    }

    /// Records an outage. The connection backs off exponentially, so that other connections can use
    /// the limited number of revocation tasks.
    fn record_outage(&self, connection: ConnectionKey, problem: String) {
        let mut outages = self.outages();
        let failed_at = Instant::now();
        let max_backoff = Duration::from_millis(DATABASE_RETRY_MS_MAX);
        let backoff = outages
            .get(&connection)
            .map(|previous| (previous.backoff * 2).min(max_backoff))
            .unwrap_or(Duration::from_millis(DATABASE_RETRY_MS_MIN));
        outages.insert(
            connection,
            Outage {
                failed_at,
                problem,
                retry_at: failed_at + backoff,
                backoff,
            },
        );
    }

    /// Drops idle connections and stale outages.
    fn sweep(&self) {
        for driver in self.drivers.databases() {
            driver.sweep();
        }
        // Drop old outages: a connection with pending revocations would have been retried by now.
        self.outages()
            .retain(|_, outage| outage.retry_at.elapsed() < SWEEP_INTERVAL);
    }

    fn outages(&self) -> MutexGuard<'_, Outages> {
        self.outages.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A function that plans a transaction from the current state.
pub type TxnPlanner<'a> = &'a (dyn Fn(Context<'_>, &mut dyn Random) -> Result<Txn, Error> + Sync);

/// Commits the transaction that `planner` returns. Returns `false` if it was empty.
///
/// # Errors
/// The state cannot be read or written in time.
pub async fn commit(state: &State, planner: TxnPlanner<'_>) -> Result<bool, Error> {
    let committed = state.commit(Instant::now() + COMMIT_TIMEOUT, |context| {
        let mut txn = planner(context, &mut SystemRandom)?;
        quota::update_lease_counts(context, &mut txn, &mut SystemRandom)?;
        Ok(Some(txn).filter(|txn| !txn.is_empty()))
    });
    committed.await
}
