//! Decides whether the rows that a cached value was computed from have changed.
//!
//! Authorizing one request can depend on hundreds of *access rows*: policies, groups, and the
//! memberships of groups in other groups. They rarely change, so each state has an
//! [access revision](Store::access_revision), and they are read again only when that differs.
//! Access rows must never be readable before they commit.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::{
    Groups, MembershipCounts, Policies, Store, StoreError, TAG, Table, membership::GROUP,
    read_set::KeyList,
};
use crate::cache::HeapSize;

/// The key prefixes of the access rows. Each change to a member's groups writes its count. The
/// counts of entities are left out, because logins change them.
const ACCESS_PREFIXES: [&[u8]; 3] = [
    &[TAG, Policies::ID],
    &[TAG, Groups::ID],
    &[TAG, MembershipCounts::ID, GROUP],
];

/// Stands for no revision.
const NONE: u64 = u64::MAX;

/// Returns whether a write to `key` changes the [access revision](Store::access_revision).
pub fn is_access_key(key: &[u8]) -> bool {
    ACCESS_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Like [`is_access_key`], for the keys from `start` (inclusive) to `end` (exclusive).
pub fn has_access_keys(start: &[u8], end: &[u8]) -> bool {
    is_access_key(start)
        || ACCESS_PREFIXES
            .iter()
            .any(|prefix| (start..end).contains(prefix))
}

/// The keys of some rows, present or absent, with their revisions in one state.
pub(crate) struct Dependencies {
    /// The access rows come last.
    keys: KeyList,
    revisions: Vec<u64>,
    /// The number of rows that are not access rows.
    other_rows: usize,
    /// An access revision at which the access rows had these revisions.
    checked_at: AtomicU64,
}

impl Dependencies {
    /// Reads the revisions of `keys`. Returns `None` if one is not committed.
    pub(super) fn read(
        store: &dyn Store,
        mut keys: Vec<&[u8]>,
    ) -> Result<Option<Self>, StoreError> {
        keys.sort_unstable_by_key(|key| (is_access_key(key), *key));
        keys.dedup();

        let mut revisions = Vec::with_capacity(keys.len());
        for key in &keys {
            let revision = store.mod_revision(key)?;
            if revision > Some(store.committed_revision()) {
                return Ok(None);
            }
            revisions.push(revision.unwrap_or(NONE));
        }

        Ok(Some(Self {
            other_rows: keys.partition_point(|key| !is_access_key(key)),
            keys: KeyList::from_keys(&keys),
            revisions,
            checked_at: AtomicU64::new(store.access_revision().unwrap_or(NONE)),
        }))
    }

    /// Returns whether every row has the same revision in `store`.
    pub(super) fn are_unchanged(&self, store: &dyn Store) -> Result<bool, StoreError> {
        let access_revision = store.access_revision();
        let is_checked = access_revision == Some(self.checked_at.load(Relaxed));
        let rows_to_read = if is_checked {
            self.other_rows
        } else {
            self.revisions.len()
        };

        for (key, revision) in self.keys().zip(&self.revisions).take(rows_to_read) {
            if store.mod_revision(key)?.unwrap_or(NONE) != *revision {
                return Ok(false);
            }
        }

        if !is_checked {
            self.checked_at
                .store(access_revision.unwrap_or(NONE), Relaxed);
        }
        Ok(true)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter_from(0)
    }
}

impl HeapSize for Dependencies {
    fn heap_bytes(&self) -> usize {
        self.keys.heap_bytes() + self.revisions.heap_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::visibility::READABLE_BEFORE_COMMIT;

    #[test]
    fn access_rows_are_hidden_until_they_commit() {
        for prefix in ACCESS_PREFIXES {
            assert!(!READABLE_BEFORE_COMMIT.contains(&prefix[1]), "{prefix:?}");
        }
    }

    #[test]
    fn a_range_has_access_keys_if_it_overlaps_them() {
        let id = Policies::ID;

        assert!(has_access_keys(&[TAG], &[TAG + 1]));
        assert!(has_access_keys(&[TAG, id, 1], &[TAG, id, 2]));
        assert!(has_access_keys(&[TAG, id - 1], &[TAG, id, 0]));
        assert!(!has_access_keys(&[TAG, id - 1], &[TAG, id]));
        assert!(!has_access_keys(&[TAG, id + 1], &[TAG, id + 2]));
    }
}
