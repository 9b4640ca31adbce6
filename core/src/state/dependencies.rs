//! Decides whether the rows that a cached value was computed from have changed.
//!
//! Authorizing one request can depend on hundreds of policies and groups. They rarely change, so each
//! state carries [`AccessRevisions`], and those rows are read again only when the revisions differ.
//! A range is never read again: its [`RangeRevisions`](super::RangeRevisions) decide.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;

use super::{
    Entities, Groups, KeyParts, MembershipCounts, Mounts, NamespaceNames, Namespaces, Policies,
    Store, StoreError, TAG, Table,
    membership::{ENTITY, GROUP},
    range_revisions::partition_for_range,
    read_set::KeyList,
    table::{overlaps_scoped_rows, prefix_range},
};
use crate::cache::HeapSize;

/// Stands for no revision.
const NONE: u64 = u64::MAX;

/// A class of rows whose changes are tracked together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RowClass {
    /// Policies, groups, mounts and namespaces. They must never be readable before they commit.
    Shared,
    /// Entities, which logins change.
    Entity,
    Untracked,
}

/// The key prefixes of the tracked rows, as they are in the root namespace. Each change to a member's
/// groups writes its count.
const TRACKED_PREFIXES: [(&[u8], RowClass); 8] = [
    (&[TAG, Namespaces::ID], RowClass::Shared),
    (&[TAG, NamespaceNames::ID], RowClass::Shared),
    (&[TAG, Policies::ID], RowClass::Shared),
    (&[TAG, Groups::ID], RowClass::Shared),
    (&[TAG, Mounts::ID], RowClass::Shared),
    (&[TAG, MembershipCounts::ID, GROUP], RowClass::Shared),
    (&[TAG, Entities::ID], RowClass::Entity),
    (&[TAG, MembershipCounts::ID, ENTITY], RowClass::Entity),
];

impl RowClass {
    fn for_key(key: &[u8]) -> Self {
        let Some(parts) = KeyParts::parse(key) else {
            return Self::Untracked;
        };

        TRACKED_PREFIXES
            .iter()
            .find(|(prefix, _)| parts.table == prefix[1] && parts.key.starts_with(&prefix[2..]))
            .map_or(Self::Untracked, |(_, class)| *class)
    }

    /// Returns a revision after which `store` has no change to these rows, if one is known. Two
    /// states with the same result have the same rows.
    fn unchanged_since(self, store: &dyn Store) -> Option<u64> {
        let revisions = store.access_revisions()?;

        match self {
            Self::Shared => Some(revisions.shared),
            Self::Entity if store.revision() == store.committed_revision() => {
                Some(revisions.entities)
            }
            Self::Entity | Self::Untracked => None,
        }
    }
}

/// The revisions after which the policies, groups and entities of a committed state have not
/// changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccessRevisions {
    shared: u64,
    entities: u64,
}

impl AccessRevisions {
    /// Starts tracking a state at `revision`.
    pub fn new(revision: u64) -> Self {
        Self {
            shared: revision,
            entities: revision,
        }
    }

    /// Records that `key` was written or deleted, in a state that is now at `revision`.
    pub fn record_key(&mut self, key: &[u8], revision: u64) {
        match RowClass::for_key(key) {
            RowClass::Shared => self.shared = revision,
            RowClass::Entity => self.entities = revision,
            RowClass::Untracked => {}
        }
    }

    /// Like [`Self::record_key`], for the keys from `start` (inclusive) to `end` (exclusive).
    pub fn record_range(&mut self, start: &[u8], end: &[u8], revision: u64) {
        self.record_key(start, revision);

        for (prefix, _) in TRACKED_PREFIXES {
            if (start..end).contains(&prefix) || overlaps_scoped_rows(start, end) {
                self.record_key(prefix, revision);
            }
        }
    }
}

/// The keys of some rows, present or absent, and some ranges, with their revisions in one state.
pub(crate) struct Dependencies {
    /// Ordered by class.
    keys: KeyList,
    revisions: Vec<u64>,
    classes: [ClassRows; 3],
    /// The key prefix of each partition that contains one of the ranges, and when it last changed.
    partitions: Vec<(Vec<u8>, u64)>,
}

/// The dependencies of one class.
struct ClassRows {
    class: RowClass,
    count: usize,
    /// [`RowClass::unchanged_since`] of a state in which the rows had their revisions.
    checked_at: AtomicU64,
}

impl Dependencies {
    /// Reads the revisions of `keys` and `ranges`. Returns `None` if one may not be committed, or if
    /// the store does not track a range.
    pub(super) fn read(
        store: &dyn Store,
        mut keys: Vec<&[u8]>,
        ranges: &[(Bytes, Bytes)],
    ) -> Result<Option<Self>, StoreError> {
        let Some(partitions) = read_partitions(store, ranges) else {
            return Ok(None);
        };

        keys.sort_by_cached_key(|key| (RowClass::for_key(key), *key));
        keys.dedup();

        let mut revisions = Vec::with_capacity(keys.len());
        for key in &keys {
            let revision = store.mod_revision(key)?;
            if revision > Some(store.committed_revision()) {
                return Ok(None);
            }
            revisions.push(revision.unwrap_or(NONE));
        }

        let classes =
            [RowClass::Shared, RowClass::Entity, RowClass::Untracked].map(|class| ClassRows {
                class,
                count: keys
                    .iter()
                    .filter(|key| RowClass::for_key(key) == class)
                    .count(),
                checked_at: AtomicU64::new(class.unchanged_since(store).unwrap_or(NONE)),
            });

        Ok(Some(Self {
            keys: KeyList::from_keys(&keys),
            revisions,
            classes,
            partitions,
        }))
    }

    /// Returns whether every row has the same revision in `store`.
    pub(super) fn are_unchanged(&self, store: &dyn Store) -> Result<bool, StoreError> {
        for (partition, revision) in &self.partitions {
            if partition_revision(store, partition) != Some(*revision) {
                return Ok(false);
            }
        }

        let mut end = 0;

        for rows in self.classes.iter().filter(|rows| rows.count > 0) {
            let start = end;
            end += rows.count;

            let unchanged_since = rows.class.unchanged_since(store);
            if unchanged_since == Some(rows.checked_at.load(Relaxed)) {
                continue;
            }

            for (key, revision) in self.keys.iter_from(start).zip(&self.revisions[start..end]) {
                if store.mod_revision(key)?.unwrap_or(NONE) != *revision {
                    return Ok(false);
                }
            }

            if let Some(revision) = unchanged_since {
                rows.checked_at.store(revision, Relaxed);
            }
        }

        Ok(true)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter_from(0)
    }

    /// Returns the ranges, each widened to its partition.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let partitions = self.partitions.iter();
        partitions.map(|(partition, _)| prefix_range(partition.clone()))
    }
}

/// Returns the partitions that contain `ranges` with their revisions, if all are known.
fn read_partitions(store: &dyn Store, ranges: &[(Bytes, Bytes)]) -> Option<Vec<(Vec<u8>, u64)>> {
    let partitions: BTreeSet<_> = ranges
        .iter()
        .map(|(start, end)| partition_for_range(start, end))
        .collect::<Option<_>>()?;

    partitions
        .into_iter()
        .map(|partition| Some((partition.to_vec(), partition_revision(store, partition)?)))
        .collect()
}

/// Returns a revision after which a partition has not changed. None is known for a state with
/// uncommitted writes.
fn partition_revision(store: &dyn Store, partition: &[u8]) -> Option<u64> {
    let revisions = store.range_revisions()?;
    (store.revision() == store.committed_revision()).then(|| revisions.unchanged_since(partition))
}

impl HeapSize for Dependencies {
    fn heap_bytes(&self) -> usize {
        self.keys.heap_bytes() + self.revisions.heap_bytes() + self.partitions.heap_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::visibility::READABLE_BEFORE_COMMIT;

    #[test]
    fn shared_rows_are_hidden_until_they_commit() {
        for (prefix, class) in TRACKED_PREFIXES {
            let is_hidden = !READABLE_BEFORE_COMMIT.contains(&prefix[1]);
            assert!(is_hidden || class != RowClass::Shared, "{prefix:?}");
        }
    }

    #[test]
    fn a_range_changes_the_classes_that_it_overlaps() {
        let id = Policies::ID;
        let changed = |start: &[u8], end: &[u8]| {
            let mut revisions = AccessRevisions::new(0);
            revisions.record_range(start, end, 1);
            [revisions.shared, revisions.entities]
        };

        assert_eq!(changed(&[TAG], &[TAG + 1]), [1, 1]);
        assert_eq!(changed(&[TAG, id, 1], &[TAG, id, 2]), [1, 0]);
        assert_eq!(changed(&[TAG, id - 1], &[TAG, id, 0]), [1, 0]);
        assert_eq!(changed(&[TAG, id - 1], &[TAG, id]), [0, 0]);
        assert_eq!(changed(&[TAG, id + 1], &[TAG, id + 2]), [0, 0]);
    }
}
