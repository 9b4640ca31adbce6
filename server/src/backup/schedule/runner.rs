//! Runs one schedule on the active node: finds the latest snapshot at the destination, takes each
//! snapshot when it is due, applies retention, and retries after failures.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt};
use prometheus_client::metrics::counter::Counter;
use tenure_raft::{
    backup::save_with_idle_timeout,
    clock::{SystemClock, WallClock},
    node::Node,
    reads::Consistency,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    destination::Destination,
    directory::Directory,
    history::History,
    names::{Names, Snapshot},
    s3::S3,
};
use crate::{
    config::{SnapshotSchedule, SnapshotStorage},
    limits::SAVE_MS_MAX,
    state::Keys,
};

/// How often the wall clock is compared with the schedule. A single sleep would miss clock changes.
pub(super) const TICK: Duration = Duration::from_millis(250);
/// The delay before the first retry. It doubles up to the interval or [`RETRY_DELAY_MAX`].
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);
/// Timeout for confirming that the state includes every acknowledged write.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of an attempt, from the first listing to the end of verification.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(SAVE_MS_MAX);
/// A snapshot that is dated further ahead than this was named by a wrong clock. It must not postpone
/// the next one.
const CLOCK_SKEW_SECONDS_MAX: u64 = 60;

/// Returns the wall clock's time in seconds since the Unix epoch.
pub(super) fn now() -> u64 {
    SystemClock.wall_ms() / 1_000
}

/// The progress of a schedule since this node became active.
#[derive(Clone, Default)]
pub(super) struct Progress {
    /// The most recent verified snapshot, if one is known.
    pub last: Option<Snapshot>,
    /// Whether the latest attempt failed. The error is only logged, because it can name accounts and
    /// paths, and problems are shown without authentication.
    pub has_failed: bool,
}

/// Runs one schedule for as long as this node stays active.
pub(super) struct Runner {
    pub schedule: SnapshotSchedule,
    node: Node,
    cluster_id: [u8; 16],
    history: History,
    failures: Counter,
    progress: Mutex<Progress>,
}

impl Runner {
    pub fn new(
        node: Node,
        keys: Arc<Keys>,
        cluster_id: [u8; 16],
        schedule: SnapshotSchedule,
        failures: Counter,
    ) -> Self {
        let names = Names::new(&schedule.file_name_prefix, cluster_id);
        let destination: Box<dyn Destination> = match schedule.storage.clone() {
            SnapshotStorage::Local(path) => Box::new(Directory { path, keys }),
            SnapshotStorage::S3(config) => Box::new(S3::new(*config, keys)),
        };
        Self {
            node,
            cluster_id,
            history: History::new(names, destination, failures.clone()),
            schedule,
            failures,
            progress: Mutex::default(),
        }
    }

    pub fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a new snapshot could not be decoded, and none has passed since.
    pub fn is_latest_undecodable(&self) -> bool {
        self.history.is_latest_undecodable()
    }

    /// Runs until it is dropped.
    pub async fn run(&self) {
        let resume = || self.history.resume(now() + CLOCK_SKEW_SECONDS_MAX);
        let resumed = self.retry(resume).await;
        let mut last = resumed.as_ref().map(|snapshot| snapshot.time);
        self.progress().last = resumed;

        loop {
            while last.is_some_and(|time| self.is_recent(time)) {
                sleep(TICK).await;
            }

            let snapshot = self.retry(|| self.take_snapshot()).await;
            last = Some(snapshot.time);
            self.progress().last = Some(snapshot.clone());

            // Retention is tried again after the next snapshot.
            let retain = self.schedule.retain;
            let read_budget = self.schedule.interval / 2;
            let retention = self.history.apply_retention(&snapshot, retain, read_budget);
            if let Err(error) = retention.await {
                self.failures.inc();
                let name = &self.schedule.name;
                tracing::warn!(name, error, "failed to delete old snapshots");
            }
        }
    }

    /// Returns whether a snapshot taken at `time` makes another one unnecessary for now.
    fn is_recent(&self, time: u64) -> bool {
        let earliest = time.saturating_sub(CLOCK_SKEW_SECONDS_MAX);
        (earliest..time + self.schedule.interval.as_secs()).contains(&now())
    }

    async fn retry<T, F: Future<Output = Result<T, String>>>(&self, attempt: impl Fn() -> F) -> T {
        let mut delay = RETRY_DELAY_MIN;
        loop {
            let error = match timeout(ATTEMPT_TIMEOUT, attempt()).await {
                Ok(Ok(value)) => {
                    self.progress().has_failed = false;
                    return value;
                }
                Ok(Err(error)) => error,
                Err(_) => "timed out".to_owned(),
            };
            self.failures.inc();
            let name = &self.schedule.name;
            tracing::warn!(name, error, retry_in = ?delay, "scheduled snapshot failed");
            self.progress().has_failed = true;
            sleep(delay).await;
            delay = (delay * 2).min(self.schedule.interval).min(RETRY_DELAY_MAX);
        }
    }

    async fn take_snapshot(&self) -> Result<Snapshot, String> {
        let replace_until = now().saturating_sub(self.schedule.interval.as_secs());
        if let Some(snapshot) = self.history.clean_up(replace_until).await? {
            let file = self.history.locate(&snapshot);
            tracing::info!(file, "verified the snapshot of an earlier attempt");
            return Ok(snapshot);
        }

        let time = now();
        let read = self
            .node
            .read(Consistency::Lease, Instant::now() + READ_TIMEOUT);
        let (view, _) = read.await.map_err(unreadable)?;
        let revision = view.revision();

        // The idle timeout is as long as the whole attempt, so that a slow destination does not
        // abort the snapshot. Dropping the stream releases the view.
        let content = save_with_idle_timeout(ATTEMPT_TIMEOUT, view, self.cluster_id, ())
            .map_err(unreadable)
            .boxed();
        let snapshot = self.history.store(time, content).await?;

        let file = self.history.locate(&snapshot);
        let size = snapshot.size;
        tracing::info!(
            file,
            size,
            revision,
            "saved and verified a scheduled snapshot"
        );
        Ok(snapshot)
    }
}

fn unreadable(error: impl std::fmt::Display) -> String {
    format!("failed to read the state: {error}")
}
