//! The interface that `core` needs from the replicated store: a read-only view of opaque records,
//! fixed ("pinned") at one revision.

use std::error::Error;

use bytes::Bytes;

use super::{AccessRevisions, GroupSizes, RangeRevisions};
use crate::types::{ClusterVersion, UnixMillis};

/// A raw stored record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    /// The value, which is encrypted for most tables.
    pub value: Bytes,
    /// Revision of the transaction that created the record.
    pub create_revision: u64,
    /// Revision of the transaction that last wrote the record.
    pub mod_revision: u64,
}

/// An error from reading the underlying store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A Raft snapshot was installed and replaced the state that was being read. Retry the read on
    /// the new state.
    #[error("the state was replaced by a snapshot during the read")]
    Replaced,
    /// A disk error or corrupt data.
    #[error("failed to read the state")]
    Failed(#[source] Box<dyn Error + Send + Sync>),
}

/// A pinned state of the replicated store: all reads see the same revision.
pub trait Store: Send + Sync {
    /// Returns the record at `key`, if any.
    fn get(&self, key: &[u8]) -> Result<Option<StoredRecord>, StoreError>;

    /// Returns the revision that last wrote a record. Implementations should not copy the value.
    fn mod_revision(&self, key: &[u8]) -> Result<Option<u64>, StoreError> {
        Ok(self.get(key)?.map(|stored| stored.mod_revision))
    }

    /// Returns the first `limit` records from `start` (inclusive) to `end` (exclusive), in key
    /// order. If the records are large, it may return fewer, but at least one.
    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, StoreError>;

    /// Like [`Self::scan`], but returns only the keys of a committed state. Implementations should
    /// neither copy the values nor fill a cache.
    fn scan_keys(&self, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<Bytes>, StoreError> {
        let rows = self.scan(start, end, limit)?;
        Ok(rows.into_iter().map(|(key, _)| key).collect())
    }

    /// Returns the revision of this state.
    fn revision(&self) -> u64;

    /// Returns the revision up to which this state is committed. On the active node, a state can
    /// include later writes.
    fn committed_revision(&self) -> u64 {
        self.revision()
    }

    /// Returns when the committed policies, groups and entities last changed, if the store tracks
    /// that.
    fn access_revisions(&self) -> Option<AccessRevisions> {
        None
    }

    /// Returns when the committed rows behind cached lists last changed, if the store tracks that.
    fn range_revisions(&self) -> Option<&RangeRevisions> {
        None
    }

    /// Returns the number of entities in each group, if the store tracks that. Memberships are never
    /// readable before they commit, so the counts also describe a state with uncommitted writes.
    fn group_sizes(&self) -> Option<&GroupSizes> {
        None
    }

    /// Returns the cluster time of the last applied log entry. No renewal that is still uncommitted
    /// can extend an expiry time up to this one. The default suits stores that commit at once.
    fn committed_time(&self) -> UnixMillis {
        UnixMillis::new(u64::MAX)
    }

    /// Returns the cluster version of this state. The default implementation, meant for stores that
    /// hold only a few rows, returns the minimum, which enables no version-gated features.
    fn cluster_version(&self) -> u32 {
        ClusterVersion::MINIMUM.get()
    }
}
