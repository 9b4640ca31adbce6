//! An in-memory index that lets scans of the work queues skip their deleted rows.
//!
//! Background tasks poll these tables from the start. The tables are usually almost empty, but the
//! store steps over every deleted row until it is compacted. Rows are not written in key order, so a
//! cursor would not help.
//!
//! The index lists the keys that were written since it was created. Rows that it does not list can
//! therefore only disappear. Once a scan has found none of them in a range, the index is complete
//! for that range in every later state. It never changes the result of a scan.

#![expect(
    clippy::disallowed_types,
    reason = "the index is shared between the server's threads and does not affect results"
)]

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use imbl::OrdSet;

use super::{
    CleanupQueue, CredentialQueue, DeletionQueue, KvDeletions, Store, StoreError, StoredRecord,
    TAG, Table, successor,
};

const TABLES: [u8; 4] = [
    CleanupQueue::ID,
    CredentialQueue::ID,
    DeletionQueue::ID,
    KvDeletions::ID,
];
/// The limit on keys, and on ranges. Beyond it, the index starts again. A scan that continues past
/// an older, unlisted row reads the store from there.
const ENTRIES_MAX: usize = if cfg!(test) { 8 } else { 4_096 };

type Rows = Vec<(Bytes, StoredRecord)>;

/// The index of one applied state. Clone it for the next state, and record every write in between.
#[derive(Clone, Default)]
pub struct QueueIndex {
    keys: OrdSet<Bytes>,
    /// Disjoint ranges by their start. The clones for earlier and later states share them.
    complete: Arc<Mutex<BTreeMap<Bytes, CompleteRange>>>,
}

/// A range in which the index lists every row.
struct CompleteRange {
    end: Bytes,
    /// The first revision for which that is known.
    since: u64,
}

impl QueueIndex {
    /// Returns whether the range lies within one of the indexed tables.
    pub fn covers(start: &[u8], end: &[u8]) -> bool {
        indexed_table(start).is_some_and(|id| start < end && end <= [TAG, id + 1].as_slice())
    }

    /// Records that a key of any table was written.
    pub fn put(&mut self, key: &[u8]) {
        if indexed_table(key).is_none() {
            return;
        }

        if self.keys.len() >= ENTRIES_MAX {
            *self = Self::default();
        }
        self.keys.insert(Bytes::copy_from_slice(key));
    }

    /// Records that a key of any table was deleted.
    pub fn delete(&mut self, key: &Bytes) {
        if indexed_table(key).is_some() {
            self.keys.remove(key);
        }
    }

    /// Records that a range was deleted.
    pub fn delete_range(&mut self, start: &Bytes, end: &Bytes) {
        if start < end {
            let deleted: Vec<_> = self.keys.range::<_, Bytes>(start..end).cloned().collect();
            for key in &deleted {
                self.keys.remove(key);
            }
        }
    }

    /// Acts as [`Store::scan`] for a range that the index [covers](Self::covers). `store` must be
    /// exactly this index's state, without uncommitted writes. If the index is not complete for the
    /// range, `scan_rest` scans the store from the given key, with the given limit.
    pub fn scan(
        &self,
        store: &dyn Store,
        (start, end): (&[u8], &[u8]),
        limit: usize,
        scan_rest: impl FnOnce(&[u8], usize) -> Result<Rows, StoreError>,
    ) -> Result<Rows, StoreError> {
        let start = Bytes::copy_from_slice(start);
        let end = Bytes::copy_from_slice(end);
        let complete_to = self.complete_to(&start, store.revision()).min(end.clone());

        let mut rows = Rows::new();
        let listed = self
            .keys
            .range::<_, Bytes>(&start..)
            .take_while(|key| **key < complete_to);
        for key in listed.take(limit) {
            rows.extend(store.get(key)?.map(|record| (key.clone(), record)));
        }
        if rows.len() >= limit || complete_to == end {
            return Ok(rows);
        }

        let rest = scan_rest(&complete_to, limit - rows.len())?;
        let unlisted = rest.iter().find(|(key, _)| !self.keys.contains(key));
        let verified_to = match (unlisted, rest.last()) {
            (Some((key, _)), _) => key.clone(),
            (None, Some((last, _))) => successor(last),
            (None, None) => end,
        };
        if complete_to < verified_to {
            self.record_complete(complete_to, verified_to, store.revision());
        }

        rows.extend(rest);
        Ok(rows)
    }

    /// Returns the end of the complete range that contains `start`, or else `start`.
    fn complete_to(&self, start: &Bytes, revision: u64) -> Bytes {
        match self.ranges().range::<Bytes, _>(..=start).next_back() {
            Some((_, range)) if range.since <= revision => start.max(&range.end).clone(),
            _ => start.clone(),
        }
    }

    /// Adds a complete range, and merges it with those that it touches.
    fn record_complete(&self, mut start: Bytes, mut end: Bytes, mut since: u64) {
        let mut ranges = self.ranges();
        while let Some((other_start, other)) = ranges.range::<Bytes, _>(..=&end).next_back()
            && other.end >= start
        {
            let other_start = other_start.clone();
            end = end.max(other.end.clone());
            since = since.max(other.since);
            ranges.remove(&other_start);
            start = start.min(other_start);
        }

        if ranges.len() >= ENTRIES_MAX {
            ranges.clear();
        }
        ranges.insert(start, CompleteRange { end, since });
    }

    fn ranges(&self) -> MutexGuard<'_, BTreeMap<Bytes, CompleteRange>> {
        self.complete.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the ID of the key's table, if that table is indexed.
fn indexed_table(key: &[u8]) -> Option<u8> {
    match key {
        [TAG, id, ..] if TABLES.contains(id) => Some(*id),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
