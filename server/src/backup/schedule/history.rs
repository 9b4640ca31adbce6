//! A schedule's files at its destination. A file that failed verification is never reported as a
//! snapshot and never causes retention to delete a valid one, and failed attempts do not accumulate
//! files.

use std::sync::{Mutex, MutexGuard, PoisonError};

use prometheus_client::metrics::counter::Counter;

use super::{
    destination::{Content, Destination},
    names::{Names, Snapshot},
};

/// The names of files that are not known to be snapshots.
#[derive(Default)]
struct Unverified {
    /// The file that failed verification when the schedule resumed. The failure may have been a
    /// read error, so the file is kept until there is a newer snapshot.
    suspect: Option<String>,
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
        (self.unverified.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    async fn list(&self) -> Result<Vec<(String, u64)>, String> {
        self.destination.list(self.names.prefix()).await
    }

    async fn verify(&self, snapshot: &Snapshot) -> Result<(), String> {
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
            tracing::warn!(file, error, "the last snapshot is unusable; taking another");
            self.unverified().suspect = Some(newest.name);
            return Ok(None);
        }
        Ok(Some(newest))
    }

    /// Deletes the files that failed attempts left behind. If a complete file cannot be deleted,
    /// returns it as the new snapshot if it passes verification, and fails otherwise. Must precede
    /// each [`Self::store`].
    pub async fn clean_up(&self) -> Result<Option<Snapshot>, String> {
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
        let Err(delete_error) = self.destination.delete(&leftover.name).await else {
            return Ok(None);
        };
        self.verify(&leftover).await.map_err(|error| {
            let file = self.locate(&leftover);
            format!("{file} can be neither verified ({error}) nor deleted ({delete_error})")
        })?;
        self.unverified().leftover = None;
        Ok(Some(leftover))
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

    /// Deletes the files before `verified` that are unusable or exceed `retain`.
    pub async fn apply_retention(&self, verified: &Snapshot, retain: u64) -> Result<(), String> {
        let mut files = self.list().await?;
        let name = self.unverified().suspect.clone();
        let mut snapshots = self.names.snapshots(files.clone()).into_iter();
        let mut unusable = snapshots
            .find(|found| Some(&found.name) == name.as_ref() && found.time < verified.time);
        // Verify the suspect file again. The new snapshot has just been read from the destination,
        // so a second failure means that the file itself is damaged.
        if let Some(suspect) = &unusable {
            if self.verify(suspect).await.is_ok() {
                self.unverified().suspect = None;
                unusable = None;
            } else {
                files.retain(|(name, _)| *name != suspect.name);
            }
        }
        let (expired, mut result) = (self.names.expired(files, verified, retain), Ok(()));
        // If one file cannot be deleted, still delete the others.
        for old in unusable.into_iter().chain(expired) {
            let file = self.locate(&old);
            match self.destination.delete(&old.name).await {
                Ok(()) => tracing::info!(file, "deleted an old snapshot"),
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

#[cfg(test)]
mod tests;
