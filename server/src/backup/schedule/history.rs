//! A schedule's files at its destination. A file is deleted ahead of retention only if its content is
//! damaged, never because it could not be read or decoded. Failed attempts leave at most one file per
//! interval.
//!
//! **Invariant:** a file counts towards retention only if this node has verified it since it became
//! active. A file that failed on any node therefore never displaces a valid one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use super::{
    destination::{Content, Destination, VerifyError},
    names::{Names, Snapshot},
};

/// The verification results since this node became active.
#[derive(Default)]
struct Checks {
    /// The latest result for each file, by name.
    results: BTreeMap<String, Result<(), VerifyError>>,
    /// The file that the latest attempt may have left, if it failed or timed out.
    leftover: Option<String>,
    /// Whether an attempt left an undecodable file, and no attempt has succeeded since.
    is_latest_undecodable: bool,
}

/// The files of one schedule, as tracked since this node became active.
pub(super) struct History {
    names: Names,
    destination: Box<dyn Destination>,
    failures: Counter,
    checks: Mutex<Checks>,
}

impl History {
    pub fn new(names: Names, destination: Box<dyn Destination>, failures: Counter) -> Self {
        Self {
            names,
            destination,
            failures,
            checks: Mutex::default(),
        }
    }

    fn checks(&self) -> MutexGuard<'_, Checks> {
        self.checks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn list(&self) -> Result<Vec<(String, u64)>, String> {
        self.destination.list(self.names.prefix()).await
    }

    /// Returns a file's verification result, if reading it again would not change that.
    fn final_result(&self, snapshot: &Snapshot) -> Option<Result<(), VerifyError>> {
        let result = self.checks().results.get(&snapshot.name).cloned();
        result.filter(|result| matches!(result, Ok(()) | Err(VerifyError::Undecodable(_))))
    }

    async fn verify(&self, snapshot: &Snapshot) -> Result<(), VerifyError> {
        let result = self.destination.verify(&snapshot.name, snapshot.size).await;
        self.checks()
            .results
            .insert(snapshot.name.clone(), result.clone());

        result
    }

    /// Returns whether a new snapshot could not be decoded, and none has passed since.
    pub fn is_latest_undecodable(&self) -> bool {
        self.checks().is_latest_undecodable
    }

    /// Returns the path or URL of a snapshot, for messages.
    pub fn locate(&self, snapshot: &Snapshot) -> String {
        self.destination.locate(&snapshot.name)
    }

    /// Returns the newest file that is dated no later than `time_max`, if it passes verification.
    pub async fn resume(&self, time_max: u64) -> Result<Option<Snapshot>, String> {
        let snapshots = self.names.snapshots(self.list().await?);
        let Some(newest) = snapshots.into_iter().rfind(|found| found.time <= time_max) else {
            return Ok(None);
        };
        // The node that wrote it may have stopped before verifying the file.
        if let Err(error) = self.verify(&newest).await {
            self.failures.inc();
            let file = self.locate(&newest);
            let hint = error.hint();
            tracing::warn!(file, %error, hint, "failed to verify the last snapshot; taking another");
            return Ok(None);
        }
        Ok(Some(newest))
    }

    /// Deletes the incomplete and damaged files that failed attempts left behind. If the latest
    /// attempt left a valid file, returns it as the new snapshot. If it left an unreadable or
    /// undecodable one that is dated after `replace_until`, fails, so that retries do not accumulate
    /// files. Must precede each [`Self::store`].
    pub async fn clean_up(&self, replace_until: u64) -> Result<Option<Snapshot>, String> {
        let files = self.list().await?;
        for (name, _) in &files {
            if self.names.is_partial(name)
                && let Err(error) = self.destination.delete(name).await
            {
                tracing::warn!(error, "failed to delete an incomplete snapshot");
            }
        }

        let name = self.checks().leftover.clone();
        let mut snapshots = self.names.snapshots(files).into_iter();
        let Some(leftover) = snapshots.find(|found| Some(&found.name) == name.as_ref()) else {
            return Ok(None);
        };

        let file = self.locate(&leftover);
        let verified = match self.final_result(&leftover) {
            Some(known) => known,
            None => self.verify(&leftover).await,
        };
        if matches!(verified, Err(VerifyError::Undecodable(_))) {
            self.checks().is_latest_undecodable = true;
        }

        match &verified {
            Ok(()) => self.checks().is_latest_undecodable = false,
            Err(VerifyError::Damaged(_)) => {
                self.destination
                    .delete(&leftover.name)
                    .await
                    .map_err(|error| format!("{file} is damaged, and {error}"))?;
                self.checks().results.remove(&leftover.name);
            }
            Err(error) if leftover.time > replace_until => return Err(format!("{file}: {error}")),
            Err(_) => {}
        }

        self.checks().leftover = None;
        Ok(verified.is_ok().then_some(leftover))
    }

    /// Writes and verifies the snapshot taken at `time`.
    pub async fn store(&self, time: u64, content: Content) -> Result<Snapshot, String> {
        let name = self.names.format(time).ok_or("the clock is out of range")?;
        let files = self.list().await?;
        if files.iter().any(|(existing, _)| *existing == name) {
            return Err(format!("{} already exists", self.destination.locate(&name)));
        }
        // Record the name before writing, because a timeout drops this future and may leave the
        // file behind.
        self.checks().leftover = Some(name.clone());
        self.checks().results.remove(&name);
        let size = self.destination.store(&name, content).await?;

        let mut checks = self.checks();
        checks.leftover = None;
        checks.is_latest_undecodable = false;
        checks.results.insert(name.clone(), Ok(()));

        Ok(Snapshot { time, name, size })
    }

    /// Deletes the files before `verified` that are damaged or exceed `retain`. It starts to verify
    /// older files only within `read_budget`, so that they do not delay the next snapshot.
    pub async fn apply_retention(
        &self,
        verified: &Snapshot,
        retain: u64,
        read_budget: Duration,
    ) -> Result<(), String> {
        let mut older = self.names.snapshots(self.list().await?);
        self.forget_all_except(&older);
        older.retain(|snapshot| snapshot.time < verified.time);

        // Unless there are too many files, only those that have failed are read again.
        let has_excess = older.len() as u64 >= retain;
        let started = Instant::now();

        let mut kept = 1;
        let mut obsolete = Vec::new();
        let mut result = Ok(());

        // Only older files are deleted, so the verified snapshot survives even if two nodes overlap
        // or a clock was wrong.
        for snapshot in older.into_iter().rev() {
            if kept >= retain {
                obsolete.push(snapshot);
                continue;
            }

            let has_result = self.checks().results.contains_key(&snapshot.name);
            let should_read = (has_excess || has_result) && started.elapsed() < read_budget;
            let checked = match self.final_result(&snapshot) {
                Some(known) => known,
                None if should_read => self.verify_older(&snapshot).await,
                None => continue,
            };

            match checked {
                Ok(()) => kept += 1,
                Err(VerifyError::Damaged(_)) => obsolete.push(snapshot),
                // It does not count, and stays until `retain` newer snapshots exist.
                Err(VerifyError::Unreadable(_) | VerifyError::Undecodable(_)) => {}
            }
        }

        // If one file cannot be deleted, still delete the others.
        for old in obsolete.into_iter().rev() {
            let file = self.locate(&old);
            match self.destination.delete(&old.name).await {
                Ok(()) => tracing::info!(file, "deleted an old snapshot"),
                Err(error) => result = Err(error),
            }
        }

        result
    }

    /// Drops the results of files that no longer exist.
    fn forget_all_except(&self, snapshots: &[Snapshot]) {
        let names: BTreeSet<&String> = snapshots.iter().map(|snapshot| &snapshot.name).collect();
        self.checks().results.retain(|name, _| names.contains(name));
    }

    async fn verify_older(&self, snapshot: &Snapshot) -> Result<(), VerifyError> {
        self.verify(snapshot).await.inspect_err(|error| {
            let file = self.locate(snapshot);
            let hint = error.hint();
            tracing::warn!(file, %error, hint, "an older snapshot does not count towards retain");
        })
    }
}

#[cfg(test)]
mod tests;
