//! Finds damage in an open log, and replaces its files. `node/repair.rs` decides when.

use std::{io, path::Path, sync::Arc};

use rocksdb::properties;
use tenure_platform::{blocking::spawn_blocking, limit, reached};

use super::{Inner, LogError, LogStore, StoredLog, job::Job};
use crate::{
    data_dir::{damage::Damage, fault::is_damage},
    rocks,
};

/// Replaying this many rows takes a few milliseconds. Fewer are not worth a flush, because every eighth
/// flush makes RocksDB rewrite the whole log.
const REPLAYED_ROWS_MAX: u64 = 4_096;

impl LogStore {
    /// Returns the record of the log's damage.
    pub(crate) fn damage(&self) -> Option<&Arc<Damage>> {
        self.inner.damage.as_ref()
    }

    /// Reads all files of the log at full speed. Returns the damage if a second read confirms it.
    pub(crate) async fn find_damage(&self) -> io::Result<Option<String>> {
        // The checkpoint leaves nothing that only the tails hold.
        self.sync().await?;

        self.on_blocking_thread(|inner| {
            let damage = inner.verify_files()?;
            if damage.is_some() {
                return inner.verify_files();
            }
            Ok(None)
        })
        .await
    }

    /// Starts a flush of a long write-ahead file. Each search for damage replays that file, and a quiet
    /// node would add to it for months.
    pub(crate) async fn shorten_replay(&self) -> io::Result<()> {
        self.on_blocking_thread(|inner| {
            inner.with_db(|db| {
                let rows = db.property_int_value(properties::NUM_ENTRIES_ACTIVE_MEM_TABLE)?;
                if rows > Some(limit!(REPLAYED_ROWS_MAX)) {
                    reached("log flushed after a state check");
                    rocks::flush_log_unless_behind(db)?;
                }
                Ok::<_, rocksdb::Error>(())
            })
        })
        .await
    }

    /// Returns the last entry that neither memory nor the disk can provide.
    pub(crate) async fn last_unreadable_index(&self) -> io::Result<Option<u64>> {
        self.on_blocking_thread(|inner| {
            let on_disk = {
                let memory = inner.memory();
                memory.clamp(0..memory.first_cached_index())
            };

            for index in on_disk.rev() {
                // A purge or a truncation can overtake this loop.
                if inner.read_encoded(index).is_err_and(|e| is_damage(&e))
                    && !inner.memory().clamp(index..index + 1).is_empty()
                {
                    return Ok(Some(index));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Stops or resumes compactions. RocksDB retries a failing one every second, and stops writes
    /// once too many are overdue.
    pub(crate) async fn set_compactions_paused(&self, is_paused: bool) -> io::Result<()> {
        self.on_blocking_thread(move |inner| {
            inner.with_db(|db| rocks::set_compactions_paused(db, is_paused))
        })
        .await
    }

    /// Replaces the log's files with a copy of its live entries. Writes wait meanwhile.
    pub(crate) async fn rewrite(&self) -> io::Result<()> {
        let gate = Arc::clone(&self.inner.write_gate).lock_owned().await;
        self.run_job(|done| Job::Rewrite { gate, done }).await
    }

    async fn on_blocking_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Inner) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let inner = Arc::clone(&self.inner);
        spawn_blocking(move || work(&inner))
            .await
            .map_err(io::Error::other)?
    }
}

impl Inner {
    /// Opens the log a second time, as the next start would, and verifies every block and entry.
    /// Returns the damage.
    fn verify_files(&self) -> io::Result<Option<String>> {
        self.with_db(|db| {
            db.disable_file_deletions().map_err(io::Error::other)?;
            let damage = find_damage(&self.data_dir);
            db.enable_file_deletions().map_err(io::Error::other)?;

            damage.map_err(io::Error::other)
        })
    }
}

fn find_damage(data_dir: &Path) -> Result<Option<String>, LogError> {
    let log = StoredLog::open_running(data_dir)?;

    if log.lost_tails > 0 {
        let damage = "a tail file of the Raft log is missing or damaged";
        return Ok(Some(damage.to_owned()));
    }

    // A write-ahead file shows its damage by ending early.
    if log.loss.is_some() || log.slots.is_some_and(|slots| slots.has_invalid) {
        let damage = "the Raft log's write-ahead file, manifest or marker is damaged";
        return Ok(Some(damage.to_owned()));
    }

    match log.verify() {
        Err(error) if is_damage(&error) => Ok(Some(error.to_string())),
        verified => Ok(verified.map(|()| None)?),
    }
}
