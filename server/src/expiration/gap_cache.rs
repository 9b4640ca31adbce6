//! Speeds up the checks whether a token has children, leases or a cubbyhole. Most tokens have none,
//! and a scan is costly even if it finds nothing. One search for a table's next row settles the
//! checks of all tokens before that row.
//!
//! This changes no result and no read set.

use std::{
    collections::BTreeMap,
    ops::Bound,
    sync::{Mutex, PoisonError},
};

use bytes::Bytes;
use tenure_core::{
    state::{
        AccessRevisions, Cubbyholes, LeasesByToken, Store, StoreError, StoredRecord, TAG, Table,
        TokenChildren, successor,
    },
    types::UnixMillis,
};

use crate::state::{StateView, store_error};

/// A state without uncommitted rows, and the key ranges that it is known to have no rows in.
pub(super) struct GapCache<'a> {
    state: &'a StateView,
    /// By table ID.
    tables: Mutex<BTreeMap<u8, Gaps>>,
}

impl<'a> GapCache<'a> {
    pub(super) fn new(state: &'a StateView) -> Self {
        Self {
            state,
            tables: Mutex::default(),
        }
    }

    fn is_known_empty(&self, start: &[u8], end: &[u8]) -> Result<bool, StoreError> {
        let [
            TAG,
            table @ (TokenChildren::ID | LeasesByToken::ID | Cubbyholes::ID),
            ..,
        ] = start
        else {
            return Ok(false);
        };

        let mut tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        tables
            .entry(*table)
            .or_default()
            .contains(start, end, |horizon| {
                self.state
                    .0
                    .next_applied_key(start, horizon)
                    .map_err(store_error)
            })
    }
}

/// The known empty ranges of one table.
#[derive(Default)]
struct Gaps {
    /// The end of each range, by its start.
    ranges: BTreeMap<Bytes, Bytes>,
    /// The number of searches that deleted rows have stopped.
    failures: usize,
    /// The number of scans that were saved, less the number of searches.
    gain: isize,
}

impl Gaps {
    /// Searches stop once they exceed the saved scans by this many, as when most tokens have leases.
    const LOSS_MAX: isize = 16;

    /// Returns whether a range is known to be empty. `search` returns the first key from `start` on,
    /// but at most its argument, or `None` if it gives up.
    fn contains(
        &mut self,
        start: &[u8],
        end: &[u8],
        search: impl FnOnce(&[u8]) -> Result<Option<Bytes>, StoreError>,
    ) -> Result<bool, StoreError> {
        if !self.covers(start, end) && self.gain > -Self::LOSS_MAX {
            self.gain -= 1;

            // The first search covers the rest of the table. Each failure narrows the later ones by
            // a byte of the token's hash.
            let prefix = start.get(..2 + self.failures).unwrap_or(start);
            let horizon = [prefix, &[u8::MAX; 8]].concat();

            match search(&horizon)? {
                Some(next) => _ = self.ranges.insert(Bytes::copy_from_slice(start), next),
                None => self.failures += 1,
            }
        }

        let is_empty = self.covers(start, end);
        self.gain += isize::from(is_empty);
        Ok(is_empty)
    }

    fn covers(&self, start: &[u8], end: &[u8]) -> bool {
        let mut earlier = self
            .ranges
            .range::<[u8], _>((Bound::Unbounded, Bound::Included(start)));
        earlier
            .next_back()
            .is_some_and(|(_, gap_end)| end <= &gap_end[..])
    }
}

impl Store for GapCache<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<StoredRecord>, StoreError> {
        self.state.get(key)
    }

    fn mod_revision(&self, key: &[u8]) -> Result<Option<u64>, StoreError> {
        if self.is_known_empty(key, &successor(key))? {
            return Ok(None);
        }

        self.state.mod_revision(key)
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, StoreError> {
        if self.is_known_empty(start, end)? {
            return Ok(Vec::new());
        }

        self.state.scan(start, end, limit)
    }

    fn revision(&self) -> u64 {
        self.state.revision()
    }

    fn committed_revision(&self) -> u64 {
        self.state.committed_revision()
    }

    fn access_revisions(&self) -> Option<AccessRevisions> {
        self.state.access_revisions()
    }

    fn committed_time(&self) -> UnixMillis {
        self.state.committed_time()
    }

    fn cluster_version(&self) -> u32 {
        self.state.cluster_version()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::{collection, prelude::*};

    use super::*;

    fn key(number: u16) -> Bytes {
        [[TAG, TokenChildren::ID], number.to_be_bytes()]
            .concat()
            .into()
    }

    /// Checks a key for each of `numbers`. Returns those found to be absent, and the number of searches.
    fn check(
        rows: &BTreeSet<u16>,
        deleted: Option<u16>,
        numbers: Vec<u16>,
    ) -> (BTreeSet<u16>, usize) {
        let mut gaps = Gaps::default();
        let mut absent = BTreeSet::new();
        let mut searches = 0;

        for number in numbers {
            let start = key(number);
            let is_absent = gaps.contains(&start, &successor(&start), |horizon| {
                searches += 1;

                let next_row = rows.range(number..).next().copied().map(key);
                let next = next_row
                    .into_iter()
                    .fold(Bytes::copy_from_slice(horizon), Bytes::min);
                let is_stopped = deleted.is_some_and(|at| number <= at && key(at) < next);
                Ok((!is_stopped).then_some(next))
            });

            absent.extend(is_absent.unwrap().then_some(number));
        }

        (absent, searches)
    }

    #[test]
    fn one_search_serves_all_tokens_before_the_next_row() {
        let (absent, searches) = check(&[5_000].into(), None, (0..1_000).collect());

        assert_eq!(absent.len(), 1_000);
        assert_eq!(searches, 1);
    }

    #[test]
    fn distant_deleted_rows_only_shorten_the_gaps() {
        let (absent, searches) = check(&[].into(), Some(5_000), (0..1_000).collect());

        assert_eq!(absent.len(), 999);
        assert_eq!(searches, 5);
    }

    #[test]
    fn searches_stop_if_every_token_has_rows() {
        let (_, searches) = check(&(0..1_000).collect(), None, (0..1_000).collect());

        assert_eq!(searches, 16);
    }

    proptest! {
        #[test]
        fn no_row_is_ever_hidden(
            rows in collection::btree_set(0..600_u16, 0..60),
            deleted in proptest::option::of(0..600_u16),
            numbers in collection::vec(0..600_u16, 200),
        ) {
            let (absent, _) = check(&rows, deleted, numbers);

            prop_assert!(absent.is_disjoint(&rows));
        }
    }
}
