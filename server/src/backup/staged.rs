//! Presents a staged snapshot as a `core` store.

use std::sync::Arc;

use bytes::Bytes;
use tenure_core::state::{Store, StoreError, StoredRecord, successor};
use tenure_raft::{backup::StagedRecords, node::VerifiedBackup};

use crate::state::to_stored_record;

/// The records of a verified snapshot.
#[derive(Clone)]
pub(super) struct StagedSnapshot {
    records: Arc<StagedRecords>,
    revision: u64,
    /// The version of the cluster that restores it, which decides the layout of corrected rows.
    cluster_version: u32,
}

impl StagedSnapshot {
    pub fn new(verified: &VerifiedBackup, cluster_version: u32) -> Self {
        Self {
            records: Arc::clone(&verified.records),
            revision: verified.summary.revision,
            cluster_version,
        }
    }
}

impl Store for StagedSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<StoredRecord>, StoreError> {
        let found = self.scan(key, &successor(key), 1)?.pop();
        Ok(found.map(|(_, record)| record))
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, StoreError> {
        let rows = self.records.scan(start, end, limit).map_err(|error| {
            if self.records.is_replaced() {
                StoreError::Replaced
            } else {
                StoreError::Failed(Box::new(error))
            }
        })?;

        Ok(rows
            .into_iter()
            .map(|(key, record)| (key, to_stored_record(record)))
            .collect())
    }

    fn revision(&self) -> u64 {
        self.revision
    }

    fn cluster_version(&self) -> u32 {
        self.cluster_version
    }
}
