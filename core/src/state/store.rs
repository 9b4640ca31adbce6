//! What core needs of the replicated store: a pinned state of opaque records.

use std::error::Error;

use bytes::Bytes;

use crate::cluster_version::ClusterVersion;

/// A record as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The value, sealed for most tables.
    pub value: Bytes,
    /// Revision of the transaction that created the record.
    pub create_revision: u64,
    /// Revision of the transaction that wrote it last.
    pub mod_revision: u64,
}

/// Reading failed below the seam.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The state that was pinned has been replaced by a snapshot: read again from a new one.
    #[error("the state was replaced while it was read")]
    Ended,
    /// The disk, or what is on it.
    #[error("reading the state failed")]
    Failed(#[source] Box<dyn Error + Send + Sync>),
}

/// A pinned state of the replicated store: all reads see the same revision.
pub trait Store: Send + Sync {
    /// One record.
    fn get(&self, key: &[u8]) -> Result<Option<Stored>, StoreError>;

    /// Returns the revision that last wrote a record. Implementations should not copy the value.
    fn mod_revision(&self, key: &[u8]) -> Result<Option<u64>, StoreError> {
        Ok(self.get(key)?.map(|stored| stored.mod_revision))
    }

    /// The first `limit` records from `start` (inclusive) to `end` (exclusive), in order. Where they are large it may
    /// give fewer, but at least one.
    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Stored)>, StoreError>;

    /// The revision of this state.
    fn revision(&self) -> u64;

    /// Returns the cluster version of this state. The default, for a store that holds only a few
    /// rows, is the baseline, which enables nothing.
    fn cluster_version(&self) -> u32 {
        ClusterVersion::V1.get()
    }
}
