//! A schedule's files at its destination. A file that failed verification is never reported as a
//! snapshot and never causes retention to delete a valid one. It is deleted ahead of retention only
//! if its content is damaged, never because it could not be read. Failed attempts leave at most one
//! file per interval.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError},
};

use prometheus_client::metrics::counter::Counter;

use super::{
    destination::{Content, Destination, VerifyError},
    names::{Names, Snapshot},
};

/// The names of files that are not known to be snapshots.
#[derive(Default)]
struct Unverified {
    /// The files that failed verification. They are verified again after each new snapshot.
    suspects: BTreeSet<String>,
    /// The file that the latest attempt may have left, if it failed or timed out.
    leftover: Option<String>,
}

/// The files of one schedule, as tracked since this node became active.
pub(super) struct History {
    names: Names,
    destination: Box<dyn Destination>,
    failures: Counter,
    unverified: Mutex<Unverified>,
}

impl History {
    pub fn new(names: Names, destination: Box<dyn Destination>, failures: Counter) -> Self {
        Self {
            names,
            destination,
            failures,
            unverified: Mutex::default(),
        }
    }

    fn unverified(&self) -> MutexGuard<'_, Unverified> {
        self.unverified
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn list(&self) -> Result<Vec<(String, u64)>, String> {
        self.destination.list(self.names.prefix()).await
    }

    async fn verify(&self, snapshot: &Snapshot) -> Result<(), VerifyError> {
        self.destination.verify(&snapshot.name, snapshot.size).await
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
            tracing::warn!(file, %error, "the last snapshot is unusable; taking another");
            self.unverified().suspects.insert(newest.name);
            return Ok(None);
        }
        Ok(Some(newest))
    }

    /// Deletes the incomplete and damaged files that failed attempts left behind. If the latest
    /// attempt left a valid file, returns it as the new snapshot. If it left an unreadable one that
    /// is dated after `replace_until`, fails, so that retries do not accumulate files. Must precede
    /// each [`Self::store`].
    pub async fn clean_up(&self, replace_until: u64) -> Result<Option<Snapshot>, String> {
        let files = self.list().await?;
        for (name, _) in &files {
            if self.names.is_partial(name)
                && let Err(error) = self.destination.delete(name).await
            {
                tracing::warn!(error, "failed to delete an incomplete snapshot");
            }
        }

        let name = self.unverified().leftover.clone();
        let mut snapshots = self.names.snapshots(files).into_iter();
        let Some(leftover) = snapshots.find(|found| Some(&found.name) == name.as_ref()) else {
            return Ok(None);
        };

        let file = self.locate(&leftover);
        let verified = self.verify(&leftover).await;
        match &verified {
            Ok(()) => {}
            Err(VerifyError::Damaged(_)) => {
                self.destination
                    .delete(&leftover.name)
                    .await
                    .map_err(|error| format!("{file} is damaged, and {error}"))?;
            }
            Err(error) if leftover.time > replace_until => return Err(format!("{file}: {error}")),
            Err(_) => drop(self.unverified().suspects.insert(leftover.name.clone())),
        }

        self.unverified().leftover = None;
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
        self.unverified().leftover = Some(name.clone());
        let size = self.destination.store(&name, content).await?;
        self.unverified().leftover = None;
        Ok(Snapshot { time, name, size })
    }

    /// Deletes the files before `verified` that are damaged or exceed `retain`.
    pub async fn apply_retention(&self, verified: &Snapshot, retain: u64) -> Result<(), String> {
        let mut older = self.names.snapshots(self.list().await?);
        older.retain(|snapshot| snapshot.time < verified.time);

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

            match self.verify_if_suspect(&snapshot).await {
                Ok(()) => kept += 1,
                Err(VerifyError::Damaged(_)) => obsolete.push(snapshot),
                // It does not count, and stays until `retain` newer snapshots exist.
                Err(VerifyError::Unreadable(_)) => {}
            }
        }

        // If one file cannot be deleted, still delete the others.
        for old in obsolete.into_iter().rev() {
            let file = self.locate(&old);
            match self.destination.delete(&old.name).await {
                Ok(()) => {
                    self.unverified().suspects.remove(&old.name);
                    tracing::info!(file, "deleted an old snapshot");
                }
                Err(error) => result = Err(error),
            }
        }

        result
    }

    async fn verify_if_suspect(&self, snapshot: &Snapshot) -> Result<(), VerifyError> {
        let is_suspect = self.unverified().suspects.contains(&snapshot.name);
        if is_suspect {
            self.verify(snapshot).await?;
            self.unverified().suspects.remove(&snapshot.name);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
