//! The replicated state: a RocksDB database whose write-ahead log is the Raft log. Only [`apply`]
//! writes to it, and a published state always corresponds to exactly one log index.
//!
//! - [`generation`]: one database, used until the next snapshot install or restore.
//! - [`apply`]: turns committed entries into one atomic write.
//! - [`machine`]: the state machine that openraft drives.
//! - [`restore`], [`restore_draft`]: replace all application records with those of a backup.
//! - [`open`], [`install`]: track the current generation across crashes.
//! - [`deleted_rows`], [`compactor`]: return the space of deleted rows.
//! - [`integrity`]: finds damaged files.
//! - [`frozen`]: loads a backup into a separate, read-only state.

mod apply;
mod closer;
mod compactor;
mod deleted_rows;
pub(crate) mod error;
mod frozen;
pub(crate) mod generation;
mod install;
mod integrity;
pub(crate) mod keys;
mod machine;
mod open;
mod replica;
mod restore;
mod restore_draft;
mod rows_read;
#[cfg(test)]
mod tests;

use std::{
    any::Any,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, atomic::Ordering},
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use fs_err::os::unix::fs::FileExt;
use rocksdb::Cache;
use tenure_platform::replica::report_state;
use tokio::sync::watch;

use self::closer::Closer;
pub use self::{
    error::StateError,
    frozen::{FrozenState, StateLoader},
    generation::AppliedInfo,
    machine::{SnapshotBuilder, StateMachine},
};
pub(crate) use self::{
    generation::{AppliedRecord, Generation, read_applied},
    integrity::open_copy,
    open::{check_current, copy_aside, open_stored, set_aside},
    restore_draft::RestoreDraft,
    rows_read::RowsRead,
};
use crate::{
    snapshot::SnapshotDir,
    state_check::CheckRecords,
    types::{LogId, Revision, StoredMembership},
    view::{View, ViewError},
};

/// The file that names the current generation.
const CURRENT_FILE: &str = "CURRENT";

/// An immutable value that the observer derives from the state. It is published as part of the
/// state's view, so that no reader can combine it with another state. See [`View::derived`].
pub type Derived = Option<Arc<dyn Any + Send + Sync>>;

/// Receives every change before it becomes visible to readers.
///
/// Several entries can become visible at once. Until then, readers still get the earlier view, so
/// whatever must match a view exactly belongs in [`Derived`].
pub trait ApplyObserver: Send + Sync + 'static {
    /// Called once per applied entry, in log order, after the RocksDB write and before the applied
    /// index is published or submitters are notified. `derived` is the value before the entry, to be
    /// replaced if the entry changes it. Runs on the apply task, so it must be fast.
    fn applied(&self, applied: AppliedBatch<'_>, derived: &mut Derived);

    /// Called once per RocksDB write, after [`Self::applied`] for each of its entries. `before` is the
    /// state before the write, and `changes` has the changes of each entry. Use it for a derived
    /// value that depends on the rows that were replaced.
    fn written(&self, _before: &View, _changes: &[&[Change]], _derived: &mut Derived) {}

    /// Called after a snapshot install or restore, when anything may have changed, and before the
    /// applied index is published. Until it returns, only `state` can open views of the new state;
    /// that handle must not be retained. Returns the value for the new state. May read from disk.
    /// If damage prevents that, it returns `None`, and the node serves nothing.
    fn reset(&self, state: &State) -> Derived;
}

/// An observer that ignores all changes.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoObserver;

impl ApplyObserver for NoObserver {
    fn applied(&self, _applied: AppliedBatch<'_>, _derived: &mut Derived) {}

    fn reset(&self, _state: &State) -> Derived {
        None
    }
}

/// The changes made by one entry.
pub struct AppliedBatch<'a> {
    /// Revision of the last transaction so far.
    pub revision: Revision,
    /// Cluster time after this entry.
    pub time_ms: u64,
    /// Index of the entry.
    pub log_index: u64,
    /// Its changes, in order. Empty for a blank or membership entry.
    pub changes: &'a [Change],
}

/// One change. It does not implement `Debug`, to keep values out of logs.
#[derive(Clone)]
pub enum Change {
    /// A record was written.
    Put {
        /// Its key.
        key: Bytes,
        /// Its value.
        value: Bytes,
        /// Revision of the transaction.
        revision: Revision,
        /// Whether this transaction created it.
        created: bool,
    },
    /// A key was deleted, whether or not it existed.
    Delete {
        /// Its key.
        key: Bytes,
        /// Revision of the transaction.
        revision: Revision,
    },
    /// All records of a range were deleted.
    DeleteRange {
        /// Start key, inclusive.
        start: Bytes,
        /// End key, exclusive.
        end: Bytes,
        /// Revision of the transaction.
        revision: Revision,
    },
}

/// The state's directories.
pub(crate) struct Dirs {
    pub data: PathBuf,
    pub state: PathBuf,
    pub snapshots: PathBuf,
    pub incoming: PathBuf,
}

struct Inner {
    dirs: Dirs,
    cluster_id: [u8; 16],
    /// Block cache shared by all generations.
    cache: Cache,
    /// Counted across all generations.
    rows_read: RowsRead,
    closer: Closer,
    observer: Arc<dyn ApplyObserver>,
    /// The published state. It advances by whole batches, after the observer has run.
    current: ArcSwap<View>,
    applied: watch::Sender<AppliedInfo>,
    membership: Mutex<StoredMembership>,
    snapshot: Mutex<Option<SnapshotDir>>,
    checks: CheckRecords,
    /// The drafts of the restores that this node has started.
    restore_drafts: Mutex<Vec<Weak<RestoreDraft>>>,
}

impl Inner {
    /// Opens the database in `dir`, or creates an empty one.
    fn open_generation(&self, dir: PathBuf, number: u64) -> Result<Generation, StateError> {
        let (rows_read, closer) = (self.rows_read.clone(), self.closer.clone());
        Generation::open(
            dir,
            number,
            &self.cache,
            &self.cluster_id,
            rows_read,
            closer,
        )
    }

    /// Lets the observer load the state of a new generation, before `view` is published.
    fn reset_observer(self: &Arc<Self>, view: &View) {
        report_state(view);
        self.checks.reload(view);

        let derived = self.observer.reset(&State {
            inner: Arc::clone(self),
            unpublished_view: Some(view.clone()),
        });

        let integrity = view.generation().integrity();
        let is_unusable = derived.is_none() && integrity.damage.is_found();
        integrity.is_unusable.store(is_unusable, Ordering::Release);
        view.set_derived(derived);
    }

    fn membership(&self) -> MutexGuard<'_, StoredMembership> {
        self.membership
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn restore_drafts(&self) -> MutexGuard<'_, Vec<Weak<RestoreDraft>>> {
        self.restore_drafts
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn snapshot(&self) -> MutexGuard<'_, Option<SnapshotDir>> {
        self.snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Handle to the current generation of the state. Cheap to clone.
#[derive(Clone)]
pub struct State {
    inner: Arc<Inner>,
    /// Set during an install, when only the observer may see the new state.
    unpublished_view: Option<View>,
}

impl State {
    /// Returns a view of the published state. Fails with [`ViewError::GenerationReplaced`] during a
    /// snapshot install.
    pub fn view(&self) -> Result<View, StateError> {
        if let Some(view) = &self.unpublished_view {
            return Ok(view.clone());
        }
        let view = View::clone(&self.inner.current.load());
        if view.is_replaced() {
            Err(ViewError::GenerationReplaced.into())
        } else {
            Ok(view)
        }
    }

    /// Returns the applied position from memory. It is never ahead of the observer.
    pub fn applied(&self) -> AppliedInfo {
        match &self.unpublished_view {
            Some(view) => view.applied(),
            None => *self.inner.applied.borrow(),
        }
    }

    /// Changes the size of the block cache from its default.
    pub fn set_cache_size(&self, bytes: usize) {
        // Clones refer to the same cache.
        self.inner.cache.clone().set_capacity(bytes);
    }

    /// Subscribes to changes of [`Self::applied`].
    pub fn watch_applied(&self) -> watch::Receiver<AppliedInfo> {
        self.inner.applied.subscribe()
    }

    /// Returns the last applied membership.
    pub fn membership(&self) -> StoredMembership {
        self.inner.membership().clone()
    }

    /// Returns the last log entry that this node's snapshot covers.
    pub fn snapshot_log_id(&self) -> Option<LogId> {
        self.inner.snapshot().as_ref()?.meta().last_log_id
    }

    /// Returns this node's snapshot.
    pub(crate) fn stored_snapshot(&self) -> Option<SnapshotDir> {
        self.inner.snapshot().clone()
    }

    /// Verifies every block of the current generation, and records or clears its damage. Blocks.
    pub(crate) fn verify_blocks(&self) -> Result<(), StateError> {
        self.view()?.generation().verify_blocks()
    }

    /// Returns the size of the snapshot's table files that the state no longer uses. Blocks.
    pub(crate) fn obsolete_snapshot_bytes(&self) -> Result<u64, StateError> {
        let Some(snapshot) = self.inner.snapshot().clone() else {
            return Ok(0);
        };
        let generation = Arc::clone(self.inner.current.load().generation());
        Ok(snapshot.table_bytes_missing_from(generation.db()?.path())?)
    }

    /// Returns whether damage was found in the current generation's files.
    pub fn is_damaged(&self) -> bool {
        let current = self.inner.current.load();
        let view = self.unpublished_view.as_ref().unwrap_or(&current);

        view.generation().integrity().damage.is_found()
    }

    /// Returns whether that damage kept the observer from loading the state.
    pub(crate) fn is_unusable(&self) -> bool {
        let view = self.inner.current.load();
        view.generation()
            .integrity()
            .is_unusable
            .load(Ordering::Acquire)
    }

    /// Returns the records of the state checks.
    pub(crate) fn checks(&self) -> &CheckRecords {
        &self.inner.checks
    }

    /// Returns the cluster version. Unlike a view, it is available during a snapshot install.
    pub fn cluster_version(&self) -> u32 {
        self.inner.current.load().cluster_version()
    }

    /// Returns the ID of the cluster that the state belongs to.
    pub fn cluster_id(&self) -> [u8; 16] {
        self.inner.cluster_id
    }

    /// Flushes all applied entries to disk. Blocks.
    pub fn flush(&self) -> Result<(), StateError> {
        self.inner.current.load().generation().flush()
    }

    /// Returns the current generation's number, which grows with every install.
    pub fn generation(&self) -> u64 {
        self.inner.current.load().generation().number()
    }

    /// Returns the number of rows read since the state was opened, including lookups of absent
    /// keys.
    pub fn rows_read(&self) -> u64 {
        self.inner.rows_read.get()
    }

    /// Performs a small disk read, bypassing the page cache where possible. Blocks indefinitely on
    /// a hung disk, so call it on a blocking thread with a timeout.
    pub fn probe(&self) -> Result<(), StateError> {
        let file = fs_err::File::open(self.inner.dirs.state.join(CURRENT_FILE))?;
        // This is only a hint. If it is ignored, the read is served from the page cache.
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        let mut byte = [0];
        file.read_exact_at(&mut byte, 0)?;
        Ok(())
    }
}
