//! Decides whether a range of rows has changed, without reading it. Cached lists and CRLs depend on
//! ranges.
//!
//! The tracked tables are divided into partitions, and each partition is hashed to one of a fixed
//! number of slots. Partitions that share a slot cause cache misses, but never a stale hit.

use std::{
    hash::{DefaultHasher, Hasher},
    sync::Arc,
};

use super::{
    BackendRows, Entities, GroupMembers, Groups, KeyParts, Table,
    table::{after_prefix, table_prefix},
};
use crate::types::MountId;

const SLOTS: usize = 512;

/// The tracked tables, each with the length of the key prefix that identifies a partition. Each
/// namespace has its own partitions of a scoped table.
const TRACKED_TABLES: [(u8, usize); 4] = [
    // The mount and the record kind.
    (BackendRows::ID, MountId::BYTES + 1),
    (Entities::ID, 0),
    (Groups::ID, 0),
    (GroupMembers::ID, 0),
];

/// For each partition of a committed state, a revision after which it has not changed.
#[derive(Clone)]
pub struct RangeRevisions(Arc<[u64; SLOTS]>);

impl RangeRevisions {
    /// Starts tracking a state at `revision`.
    pub fn new(revision: u64) -> Self {
        Self(Arc::new([revision; SLOTS]))
    }

    /// Records that `key` was written or deleted, in a state that is now at `revision`.
    pub fn record_key(&mut self, key: &[u8], revision: u64) {
        if let Some(partition) = partition_for_key(key) {
            Arc::make_mut(&mut self.0)[slot(partition)] = revision;
        }
    }

    /// Like [`Self::record_key`], for the keys from `start` (inclusive) to `end` (exclusive).
    pub fn record_range(&mut self, start: &[u8], end: &[u8], revision: u64) {
        if partition_for_range(start, end).is_some() {
            self.record_key(start, revision);
        } else if !is_in_untracked_table(start, end) {
            *self = Self::new(revision);
        }
    }

    /// Returns a revision after which a partition has not changed. Two states with the same result
    /// have the same rows in it.
    pub(super) fn unchanged_since(&self, partition: &[u8]) -> u64 {
        self.0[slot(partition)]
    }
}

impl Default for RangeRevisions {
    fn default() -> Self {
        Self::new(0)
    }
}

/// Returns the key prefix of the partition that contains the whole range, if there is one.
pub(super) fn partition_for_range<'a>(start: &'a [u8], end: &[u8]) -> Option<&'a [u8]> {
    partition_for_key(start).filter(|partition| *end <= *after_prefix(partition))
}

fn partition_for_key(key: &[u8]) -> Option<&[u8]> {
    let parts = KeyParts::parse(key)?;
    let (_, prefix_bytes) = TRACKED_TABLES.iter().find(|(id, _)| *id == parts.table)?;

    key.get(..table_prefix(key, parts).len() + prefix_bytes)
}

fn is_in_untracked_table(start: &[u8], end: &[u8]) -> bool {
    KeyParts::parse(start).is_some_and(|parts| {
        TRACKED_TABLES.iter().all(|(id, _)| *id != parts.table)
            && *end <= *after_prefix(table_prefix(start, parts))
    })
}

fn slot(partition: &[u8]) -> usize {
    let mut hasher = DefaultHasher::new();
    hasher.write(partition);
    (hasher.finish() % SLOTS as u64) as usize
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{
        state::{Policies, TAG, scoped_range, table::range_in},
        types::NamespaceId,
    };

    #[test]
    fn a_range_deletion_changes_every_partition_that_it_overlaps() {
        let tenant = NamespaceId::from_slice(&[7; NamespaceId::BYTES]).unwrap();
        let records = |prefix: &[u8]| range_in::<BackendRows>(NamespaceId::ROOT, prefix);
        let partitions = [
            records(&[1; 17]),
            records(&[2; 17]),
            range_in::<Groups>(NamespaceId::ROOT, &[]),
            range_in::<Groups>(tenant, &[]),
        ];
        let changed = |(start, end): (Bytes, Bytes)| {
            let mut revisions = RangeRevisions::new(0);
            revisions.record_range(&start, &end, 1);
            partitions.each_ref().map(|(start, end)| {
                revisions.unchanged_since(partition_for_range(start, end).unwrap())
            })
        };

        assert_eq!(changed(records(&[1; 20])), [1, 0, 0, 0]);
        assert_eq!(changed(range_in::<Groups>(tenant, &[3])), [0, 0, 0, 1]);
        assert_eq!(changed(range_in::<Policies>(tenant, &[])), [0; 4]);

        for wide in [
            records(&[1; 16]),
            (records(&[1; 17]).0, records(&[2; 17]).1),
            (vec![TAG, 0].into(), vec![TAG + 1].into()),
            scoped_range(tenant),
        ] {
            assert_eq!(partition_for_range(&wide.0, &wide.1), None);
            assert_eq!(changed(wide), [1; 4]);
        }
    }
}
