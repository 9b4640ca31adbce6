//! The state that the log's handles share with its sync thread.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::AtomicU64},
    time::{Duration, Instant},
};

use rocksdb::{DB, Options, WriteBatch};

use super::{keys, memory::LogCache};
use crate::{codec, damage::Damage, rocks, types::LogId};

/// State shared by the handles and the sync thread.
pub(super) struct Inner {
    pub(super) db: DB,
    /// The options that `db` was opened with, which hold its statistics.
    pub(super) options: Options,
    /// `None` if the log is open for reading only.
    pub(super) damage: Option<Arc<Damage>>,
    pub(super) memory: Mutex<LogCache>,
    /// Bytes appended since the last [`super::LogStore::reset_bytes`].
    pub(super) appended_bytes: AtomicU64,
    pub(super) sync_timer: SyncTimer,
    /// The marker's last entry when the log was opened.
    pub(super) synced_at_open: Option<LogId>,
}

impl Inner {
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
        self.db
            .write_opt(batch, &rocks::log_write())
            .map_err(io::Error::other)?;
        let beyond_end = memory.last.is_none_or(|last| last.index() < upto.index());
        memory.purge(upto);
        Ok(Some(beyond_end))
    }

    pub(super) fn memory(&self) -> MutexGuard<'_, LogCache> {
        // Code that holds this lock cannot panic midway, so poisoning can be ignored.
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tracks when the current fsync started.
#[derive(Default)]
pub(super) struct SyncTimer(Mutex<Option<Instant>>);

impl SyncTimer {
    pub fn pending_for(&self) -> Duration {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(super) fn set(&self, since: Option<Instant>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = since;
    }
}
