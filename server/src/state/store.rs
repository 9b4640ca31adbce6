//! Adapters between `core` and `raft`. They present a replicated view as a `core` store, and
//! convert `core`'s uncommitted transactions to the form that the leader's sequencer checks for
//! conflicts and proposes.

use std::sync::Arc;

use bytes::Bytes;
use tenure_core::{
    barrier::{Barrier, BarrierError},
    cluster_version::ClusterVersion,
    state::{
        AccessRevisions, GroupSizes, Op, QueueIndex, RangeRevisions, Store, StoreError,
        StoredRecord, Txn, Urgency, ViewReadSet,
    },
    token::Revocations,
    types::UnixMillis,
};
use tenure_raft::{
    txn::{self, Lane, ReadSet, Record},
    view::{View, ViewError},
};

use super::{observer::DerivedState, read_errors};
use crate::{error::Error, random::SystemRandom};

// `core` and `raft` do not depend on each other, so each declares the version it supports.
const _: () = assert!(ClusterVersion::CURRENT.get() == tenure_raft::limits::CLUSTER_VERSION);
const _: () =
    assert!(ClusterVersion::MINIMUM.get() == tenure_raft::limits::MINIMUM_CLUSTER_VERSION);

/// A view of the replicated store, for `core`.
pub struct StateView(pub View);

impl StateView {
    /// Returns the revocations that are pending in this view's applied state.
    ///
    /// # Errors
    /// The view has not been published.
    pub fn revocations(&self) -> Result<Arc<Revocations>, Error> {
        let revocations = self
            .0
            .derived::<DerivedState>()
            .map(|derived| Arc::clone(&derived.revocations));
        revocations.ok_or_else(|| Error::internal("the state has no index of revocations"))
    }

    /// Returns what was published with the applied state, unless that state was replaced. Its
    /// revisions can recur in its successor.
    fn derived(&self) -> Option<&DerivedState> {
        self.0.derived().filter(|_| !self.0.is_replaced())
    }

    /// Returns the queue index, if it covers the range and describes exactly this view.
    fn queue_index(&self, start: &[u8], end: &[u8]) -> Option<&QueueIndex> {
        if !QueueIndex::covers(start, end) || self.0.basis().is_some() || self.0.is_replaced() {
            return None;
        }

        Some(&self.0.derived::<DerivedState>()?.queues)
    }

    fn scan_unindexed(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, StoreError> {
        let found = self.0.scan(start, end, limit).map_err(store_error)?;
        #[cfg(test)]
        for (key, _) in &found {
            crate::read_recorder::record(key);
        }

        Ok(found
            .into_iter()
            .map(|(key, record)| (key, to_stored_record(record)))
            .collect())
    }
}

impl Store for StateView {
    fn get(&self, key: &[u8]) -> Result<Option<StoredRecord>, StoreError> {
        #[cfg(test)]
        crate::read_recorder::record(key);

        Ok(self.0.get(key).map_err(store_error)?.map(to_stored_record))
    }

    fn mod_revision(&self, key: &[u8]) -> Result<Option<u64>, StoreError> {
        #[cfg(test)]
        crate::read_recorder::record(key);

        self.0.mod_revision(key).map_err(store_error)
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, StoreError> {
        match self.queue_index(start, end) {
            Some(index) => index.scan(self, (start, end), limit, |from, limit| {
                self.scan_unindexed(from, end, limit)
            }),
            None => self.scan_unindexed(start, end, limit),
        }
    }

    fn scan_keys(&self, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<Bytes>, StoreError> {
        self.0.scan_keys(start, end, limit).map_err(store_error)
    }

    fn revision(&self) -> u64 {
        self.0.revision()
    }

    fn committed_revision(&self) -> u64 {
        self.0.applied_revision()
    }

    fn access_revisions(&self) -> Option<AccessRevisions> {
        Some(self.derived()?.access_revisions)
    }

    fn range_revisions(&self) -> Option<&RangeRevisions> {
        Some(&self.derived()?.range_revisions)
    }

    fn group_sizes(&self) -> Option<&GroupSizes> {
        self.derived()?.group_sizes.as_ref()
    }

    fn committed_time(&self) -> UnixMillis {
        UnixMillis::new(self.0.time_ms())
    }

    fn cluster_version(&self) -> u32 {
        self.0.cluster_version()
    }
}

/// Converts a record of the replicated store for `core`.
pub(crate) fn to_stored_record(record: Record) -> StoredRecord {
    StoredRecord {
        value: record.value,
        create_revision: record.create_revision,
        mod_revision: record.mod_revision,
    }
}

/// Converts a view's error, and counts it unless the state was only replaced.
pub(crate) fn store_error(error: ViewError) -> StoreError {
    match error {
        ViewError::GenerationReplaced => StoreError::Replaced,
        other => {
            read_errors::counter().inc();
            StoreError::Failed(Box::new(other))
        }
    }
}

/// Converts a planned transaction and its read set for the sequencer, and encrypts its events.
///
/// # Errors
/// Encrypting the events fails.
pub fn transaction(
    reads: ViewReadSet,
    mut planned: Txn,
    barrier: &Barrier,
) -> Result<txn::Txn, BarrierError> {
    let lane = match planned.urgency() {
        Urgency::Ordinary => Lane::Ordinary,
        Urgency::Renewal => Lane::Renewal,
        Urgency::Revocation => Lane::Revocation,
    };
    planned.seal_events(barrier, &mut SystemRandom)?;

    let mut ops = Vec::new();
    let mut at_revision = Vec::new();
    for op in planned.into_ops() {
        match op {
            Op::Put {
                key,
                value,
                create_revision,
            } => ops.push(txn::Op::Put {
                key,
                value,
                create_revision,
            }),
            Op::PutAtRevision { prefix, value } => {
                at_revision.push(txn::RevisionKeyedPut { prefix, value });
            }
            Op::Delete(key) => ops.push(txn::Op::Delete(key)),
            Op::DeleteRange(start, end) => ops.push(txn::Op::DeleteRange(start, end)),
        }
    }

    Ok(txn::Txn {
        read_revision: reads.revision,
        reads: ReadSet {
            keys: reads.keys.into_iter().collect(),
            ranges: reads.ranges,
        },
        valid_until_ms: reads.valid_until.map(UnixMillis::get),
        ops,
        at_revision,
        raise_cluster_version: None,
        lane,
    })
}
