//! Runs one schedule on the active node: resumes it from the destination, takes each snapshot when
//! it is due, applies retention, and retries after failures.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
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
    names::{Names, Snapshot},
    s3::S3,
};
use crate::{
    config::{SnapshotSchedule, SnapshotStorage},
    limits::SAVE_MS_MAX,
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
    /// The most recent snapshot, if one is known.
    pub last: Option<Snapshot>,
    /// The error of the latest attempt, if it failed.
    pub error: Option<String>,
}

/// One schedule during one activation.
pub(super) struct Runner {
    pub schedule: SnapshotSchedule,
    node: Node,
    cluster_id: [u8; 16],
    names: Names,
    destination: Box<dyn Destination>,
    failures: Counter,
    progress: Mutex<Progress>,
}

impl Runner {
    pub fn new(
        node: Node,
        cluster_id: [u8; 16],
        schedule: SnapshotSchedule,
        failures: Counter,
    ) -> Self {
        Self {
            node,
            cluster_id,
            names: Names::new(&schedule.stem, cluster_id),
            destination: match schedule.storage.clone() {
                SnapshotStorage::Local(path) => Box::new(Directory(path)),
                SnapshotStorage::S3(config) => Box::new(S3::new(*config)),
            },
            schedule,
            failures,
            progress: Mutex::default(),
        }
    }

    pub fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs until it is dropped.
    pub async fn run(&self) {
        let mut last = self.retry(|| self.resume()).await;
        loop {
            while last.is_some_and(|time| self.is_recent(time)) {
                sleep(TICK).await;
            }
            let snapshot = self.retry(|| self.take_snapshot()).await;
            last = Some(snapshot.time);
            self.progress().last = Some(snapshot.clone());
            // Retention is tried again after the next snapshot.
            if let Err(error) = self.apply_retention(&snapshot).await {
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
                    self.progress().error = None;
                    return value;
                }
                Ok(Err(error)) => error,
                Err(_) => "timed out".to_owned(),
            };
            self.failures.inc();
            let name = &self.schedule.name;
            tracing::warn!(name, error, retry_in = ?delay, "scheduled snapshot failed");
            self.progress().error = Some(error);
            sleep(delay).await;
            delay = (delay * 2).min(self.schedule.interval).min(RETRY_DELAY_MAX);
        }
    }

    async fn list(&self) -> Result<Vec<(String, u64)>, String> {
        self.destination.list(self.names.prefix()).await
    }

    /// Finds the most recent snapshot, and returns its time if the schedule can continue from it.
    async fn resume(&self) -> Result<Option<u64>, String> {
        let mut snapshots = self.names.snapshots(self.list().await?);
        snapshots.retain(|snapshot| snapshot.time <= now() + CLOCK_SKEW_SECONDS_MAX);
        let mut resumed = None;
        // The node that wrote it may have stopped before it verified it.
        if let Some(newest) = snapshots.pop_if(|newest| self.is_recent(newest.time)) {
            match self.destination.verify(&newest.name, newest.size).await {
                Ok(()) => {
                    resumed = Some(newest.time);
                    snapshots.push(newest);
                }
                Err(error) => {
                    self.failures.inc();
                    let file = self.destination.locate(&newest.name);
                    tracing::warn!(file, error, "the last snapshot is unusable; taking another");
                }
            }
        }
        self.progress().last = snapshots.pop();
        Ok(resumed)
    }

    async fn take_snapshot(&self) -> Result<Snapshot, String> {
        let files = self.list().await?;
        // Free the space of files that a crash left behind.
        for (name, _) in &files {
            if self.names.is_partial(name)
                && let Err(error) = self.destination.delete(name).await
            {
                tracing::warn!(error, "failed to delete an incomplete snapshot");
            }
        }
        let time = now();
        let name = self.names.format(time).ok_or("the clock is out of range")?;
        if files.iter().any(|(existing, _)| *existing == name) {
            return Err(format!("{} already exists", self.destination.locate(&name)));
        }
        let read = (self.node).read(Consistency::Lease, Instant::now() + READ_TIMEOUT);
        let (view, _) = read.await.map_err(unreadable)?;
        let revision = view.revision();
        // A slow destination is waited for. Dropping the stream releases the view.
        let content = save_with_idle_timeout(ATTEMPT_TIMEOUT, view, self.cluster_id, ());
        let content = content.map_err(unreadable).boxed();
        let size = self.destination.store(&name, content).await?;
        let file = self.destination.locate(&name);
        tracing::info!(
            file,
            size,
            revision,
            "saved and verified a scheduled snapshot"
        );
        Ok(Snapshot { time, name, size })
    }

    async fn apply_retention(&self, verified: &Snapshot) -> Result<(), String> {
        let (files, mut result) = (self.list().await?, Ok(()));
        // A file that cannot be deleted does not keep the others.
        for old in self.names.expired(files, verified, self.schedule.retain) {
            let file = self.destination.locate(&old.name);
            match self.destination.delete(&old.name).await {
                Ok(()) => tracing::info!(file, "deleted an old snapshot"),
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

fn unreadable(error: impl std::fmt::Display) -> String {
    format!("failed to read the state: {error}")
}
