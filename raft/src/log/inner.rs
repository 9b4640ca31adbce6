//! The state that the log's handles share with its sync thread.

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, atomic::AtomicU64},
    time::{Duration, Instant},
};

use bytes::Bytes;
use rocksdb::{DB, Options, WriteBatch};
use tokio::sync::watch;

use super::{keys, memory::LogCache};
use crate::{codec, data_dir::damage::Damage, rocks, state::AppliedInfo, types::LogId};

/// State shared by the handles and the sync thread.
pub(super) struct Inner {
    pub(super) data_dir: PathBuf,
    /// `None` if the database failed to open. Only a rewrite locks it for writing.
    pub(super) db: RwLock<Option<DB>>,
    /// Held by each write outside of the sync thread, and by a rewrite. Raft's threads therefore
    /// never block on `db`.
    pub(super) write_gate: Arc<tokio::sync::Mutex<()>>,
    /// The state's position, once Raft runs.
    pub(super) applied: OnceLock<watch::Receiver<AppliedInfo>>,
    /// The options that `db` was opened with, which hold its statistics.
    pub(super) options: Options,
    /// `None` if the log is open for reading only.
    pub(super) damage: Option<Arc<Damage>>,
    pub(super) memory: Mutex<LogCache>,
    /// Bytes appended since the last [`super::LogStore::reset_bytes`].
    pub(super) appended_bytes: AtomicU64,
    pub(super) sync_timer: SyncTimer,
    /// The tails' encoded entries, if the log is open for reading only. `db` may lack them.
    pub(super) tail_entries: BTreeMap<u64, Bytes>,
}

impl Inner {
    /// Returns the state of a log that is open for reading only.
    pub(super) fn read_only(
        data_dir: PathBuf,
        db: Option<DB>,
        memory: LogCache,
        tail_entries: BTreeMap<u64, Bytes>,
    ) -> Self {
        Self {
            data_dir,
            db: RwLock::new(db),
            write_gate: Arc::default(),
            applied: OnceLock::new(),
            options: Options::default(),
            damage: None,
            memory: Mutex::new(memory),
            appended_bytes: AtomicU64::default(),
            sync_timer: SyncTimer::default(),
            tail_entries,
        }
    }

    /// Returns the state's cluster version, once Raft runs.
    pub(super) fn applied_cluster_version(&self) -> Option<u32> {
        Some(self.applied.get()?.borrow().cluster_version)
    }

    /// Runs `access` on the database. Blocks while a rewrite replaces it.
    pub(super) fn with_db<T, E>(&self, access: impl FnOnce(&DB) -> Result<T, E>) -> io::Result<T>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let db = self.db.read().unwrap_or_else(PoisonError::into_inner);
        let db = db.as_ref().ok_or_else(super::closed_error)?;

        access(db).map_err(|error| match error.into().downcast() {
            Ok(io_error) => *io_error,
            Err(other) => io::Error::other(other),
        })
    }

    /// Writes a batch, without an fsync.
    pub(super) fn write(&self, batch: WriteBatch) -> io::Result<()> {
        self.with_db(|db| db.write_opt(batch, &rocks::log_write()))
    }

    /// Deletes the entries up to `upto`, without an fsync. Returns whether `upto` is past the last
    /// entry and so becomes the log's last log ID, or `None` if the entries were already purged.
    pub(super) fn delete_prefix(&self, upto: LogId) -> io::Result<Option<bool>> {
        fail::fail_point!("purge::before");
        let mut batch = WriteBatch::default();
        let purged = prost::Message::encode_to_vec(&codec::log_id_to_proto(&upto));
        batch.put(keys::PURGED, purged);
        batch.delete_range(keys::entry(0), keys::entry(upto.index().saturating_add(1)));
        let mut memory = self.memory();
        if memory
            .purged
            .is_some_and(|purged| purged.index() >= upto.index())
        {
            return Ok(None);
        }
        self.write(batch)?;
        let beyond_end = memory.last.is_none_or(|last| last.index() < upto.index());
        memory.purge(upto);
        Ok(Some(beyond_end))
    }

    pub(super) fn memory(&self) -> MutexGuard<'_, LogCache> {
        // Code that holds this lock cannot panic midway, so poisoning can be ignored.
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tracks when the sync thread started the fsyncs that it is waiting for.
#[derive(Default)]
pub(super) struct SyncTimer(Mutex<Option<Instant>>);

/// Stops its timer when it is dropped.
pub(super) struct RunningTimer<'a>(&'a SyncTimer);

impl SyncTimer {
    pub fn pending_for(&self) -> Duration {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub fn start(&self) -> RunningTimer<'_> {
        self.set(Some(Instant::now()));
        RunningTimer(self)
    }

    fn set(&self, since: Option<Instant>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = since;
    }
}

impl Drop for RunningTimer<'_> {
    fn drop(&mut self) {
        self.0.set(None);
    }
}
