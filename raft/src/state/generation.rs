//! A generation of the state: one RocksDB database. A snapshot install or restore creates the next
//! one and retires the old one, whose files are deleted when its last view is dropped.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use prost::Message;
use rocksdb::{Cache, DB, Options};
use tenure_proto::internal;

use super::{
    closer::Closer,
    deleted_rows::SlowScans,
    error::{StateError, ViewError},
    integrity::Integrity,
    keys,
    rows_read::RowsRead,
};
use crate::{
    codec,
    data_dir::{damage, database_dir, files},
    database_stats::DatabaseStats,
    limits::BASELINE_CLUSTER_VERSION,
    rocks,
    types::{LogId, Revision, StoredMembership},
};

/// One database of the state.
pub(crate) struct Generation {
    number: u64,
    dir: PathBuf,
    /// `None` only during drop.
    db: Option<DB>,
    /// The options that `db` was opened with, which hold its statistics.
    options: Options,
    integrity: Arc<Integrity>,
    retired: AtomicBool,
    slow_scans: SlowScans,
    rows_read: RowsRead,
    closer: Closer,
}

impl Generation {
    /// Opens the database in `dir`, or creates an empty one for the cluster.
    pub fn open(
        dir: PathBuf,
        number: u64,
        cache: &Cache,
        cluster_id: &[u8; 16],
        rows_read: RowsRead,
        closer: Closer,
    ) -> Result<Self, StateError> {
        files::create_private_dir(&dir)?;
        database_dir::check_other_files(&dir)?;

        let mut options = rocks::state_options(cache)?;
        let integrity = Integrity::attach(&dir, &mut options)?;
        damage::check_record_types(&dir)?;
        let db = DB::open(&options, &dir)?;

        match db.get(keys::CLUSTER)? {
            Some(found) => check_cluster(&found, cluster_id)?,
            None => {
                if db.get(keys::APPLIED)?.is_some() {
                    return Err(StateError::OtherCluster);
                }
                // This is flushed no later than the first `Applied` record.
                db.put_opt(keys::CLUSTER, cluster_id, &rocks::state_write_blocking())?;
            }
        }

        files::sync_dir(&dir)?;
        Ok(Self {
            number,
            dir,
            db: Some(db),
            options,
            integrity,
            retired: AtomicBool::new(false),
            slow_scans: SlowScans::default(),
            rows_read,
            closer,
        })
    }

    /// Returns the database.
    pub fn db(&self) -> Result<&DB, ViewError> {
        self.db.as_ref().ok_or(ViewError::GenerationReplaced)
    }

    /// Returns the database's statistics. May block.
    pub fn stats(&self) -> Result<DatabaseStats, ViewError> {
        Ok(DatabaseStats::read(self.db()?, &self.options)?)
    }

    /// Returns what is known about damage to the database's files.
    pub fn integrity(&self) -> &Integrity {
        &self.integrity
    }

    /// Returns the counter of rows read.
    pub fn rows_read(&self) -> &RowsRead {
        &self.rows_read
    }

    /// Returns the record of scans that skipped many deleted rows.
    pub fn slow_scans(&self) -> &SlowScans {
        &self.slow_scans
    }

    /// Returns the generation number, which grows with every install.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns whether another generation has replaced this one.
    pub fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// Retires the generation. Reads fail from now on, and its files are deleted with the last
    /// handle.
    pub fn retire(&self) {
        self.retired.store(true, Ordering::Release);
    }

    /// Flushes the memtables, making all applied entries durable.
    pub fn flush(&self) -> Result<(), StateError> {
        fail::fail_point!("flush::before");
        self.db()?.flush_opt(&rocks::flush_now())?;
        fail::fail_point!("flush::after");
        Ok(())
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        if !self.is_retired() {
            return;
        }
        if let Some(db) = self.db.take() {
            let dir = std::mem::take(&mut self.dir);
            self.closer.spawn(move || {
                db.cancel_all_background_work(true);
                drop(db);
                database_dir::remove(&dir)
            });
        }
    }
}

/// The state's applied position. All zero before the first entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppliedInfo {
    /// Index of the last applied entry.
    pub index: u64,
    /// Term of the last applied entry.
    pub term: u64,
    /// Revision of the last transaction.
    pub revision: Revision,
    /// Cluster time, milliseconds since the epoch.
    pub time_ms: u64,
    /// Cluster time's offset from the voters' wall clocks, in milliseconds. Negative means behind.
    pub time_ahead_ms: i64,
    /// The cluster version. The node's identity file has recorded it.
    pub cluster_version: u32,
}

/// The stored applied position of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppliedRecord {
    pub log_id: Option<LogId>,
    pub revision: Revision,
    pub time_ms: u64,
    /// The restore epoch: the number of restores applied so far.
    pub restores: u64,
    /// Cluster time's offset from the wall clocks, in milliseconds.
    pub time_ahead_ms: i64,
    /// Stored as the record's format, so that an older binary rejects the state and its snapshots.
    pub cluster_version: u32,
}

impl Default for AppliedRecord {
    fn default() -> Self {
        Self {
            log_id: None,
            revision: 0,
            time_ms: 0,
            restores: 0,
            time_ahead_ms: 0,
            cluster_version: BASELINE_CLUSTER_VERSION,
        }
    }
}

impl AppliedRecord {
    pub fn info(&self) -> AppliedInfo {
        AppliedInfo {
            index: self.log_id.map_or(0, |id| id.index()),
            term: self.log_id.map_or(0, |id| id.committed_leader_id().term),
            revision: self.revision,
            time_ms: self.time_ms,
            time_ahead_ms: self.time_ahead_ms,
            cluster_version: self.cluster_version,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        internal::Applied {
            format: self.cluster_version,
            log_id: self.log_id.as_ref().map(codec::log_id_to_proto),
            revision: self.revision,
            time_ms: self.time_ms,
            restores: self.restores,
            time_ahead_ms: self.time_ahead_ms,
        }
        .encode_to_vec()
    }
}

/// Reads the `Applied` record, or returns the default for a new state.
pub(crate) fn read_applied(
    get: impl Fn(&[u8]) -> Result<Option<Vec<u8>>, rocksdb::Error>,
) -> Result<AppliedRecord, ViewError> {
    let Some(bytes) = get(keys::APPLIED)? else {
        return Ok(AppliedRecord::default());
    };
    let applied = codec::decode::<internal::Applied>("applied record", bytes.as_slice())?;
    codec::check_cluster_version("applied record", applied.format)?;
    Ok(AppliedRecord {
        log_id: applied.log_id.as_ref().map(codec::log_id_from_proto),
        revision: applied.revision,
        time_ms: applied.time_ms,
        restores: applied.restores,
        time_ahead_ms: applied.time_ahead_ms,
        cluster_version: applied.format,
    })
}

/// Reads the last applied membership.
pub(crate) fn read_membership(db: &DB) -> Result<StoredMembership, ViewError> {
    let Some(bytes) = db.get(keys::MEMBERSHIP)? else {
        return Ok(StoredMembership::default());
    };
    let stored = codec::decode::<internal::StoredMembership>("membership", bytes.as_slice())?;
    Ok(codec::stored_membership_from_proto(&stored)?)
}

/// Reads the applied position and membership from a snapshot.
pub(crate) fn inspect(
    db: &DB,
    cluster_id: &[u8; 16],
) -> Result<(AppliedRecord, StoredMembership), StateError> {
    match db.get(keys::CLUSTER)? {
        Some(found) => check_cluster(&found, cluster_id)?,
        None => return Err(StateError::OtherCluster),
    }
    let applied = read_applied(|key| db.get(key))?;
    Ok((applied, read_membership(db)?))
}

fn check_cluster(found: &[u8], cluster_id: &[u8; 16]) -> Result<(), StateError> {
    if found == cluster_id {
        Ok(())
    } else {
        Err(StateError::OtherCluster)
    }
}
