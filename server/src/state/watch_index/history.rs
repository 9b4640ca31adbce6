//! An index of past events by topic, which the watches that resume on a node share. The first watch
//! to reach a page of event rows indexes it as a segment. Every watch then reads only the rows that
//! have one of its topics. A segment holds hashes and revisions, and no plaintext.
//!
//! **Invariant:** a segment indexes every event row that was ever committed in its range. It cannot
//! become wrong, because rows never change and a restore never reuses a revision.

use std::{
    collections::{BTreeMap, VecDeque},
    hash::BuildHasher,
    sync::Arc,
};

use tenure_core::{
    event,
    state::{ReadError, View},
    types::limits::EVENT_ROWS_READ_MAX,
};
use tenure_platform::{limit, reached};

use super::{Subscription, event_table::EventTable};
use crate::limits::{WATCH_HISTORY_BYTES_MAX, WATCH_HISTORY_MS_MAX};

/// The bits of a segment's entry that hold the row's position. The others are from a topic's hash.
const ROW_MASK: u32 = 0xff;
const _: () = assert!(EVENT_ROWS_READ_MAX <= ROW_MASK as usize + 1);

/// The memory that a segment takes besides its entries and revisions.
const SEGMENT_OVERHEAD_BYTES: usize = 160;

/// The revisions after the first number, up to and including the second.
pub type RevisionRange = (u64, u64);

/// An event table's ID, and the last revision of a segment of that table.
type SegmentKey = (u8, u64);

/// The topics of one page of event rows.
pub struct Segment {
    after: u64,
    /// The last revision that the segment covers.
    pub last: u64,
    /// The revision of each row.
    revisions: Box<[u64]>,
    /// One entry for each topic of each row, sorted. A collision causes only a needless read.
    entries: Box<[u32]>,
}

impl Segment {
    fn size_bytes(&self) -> usize {
        SEGMENT_OVERHEAD_BYTES + size_of_val(&*self.revisions) + size_of_val(&*self.entries)
    }

    /// Returns the positions of the rows that have a topic.
    fn rows_with(&self, topic: u64) -> impl Iterator<Item = usize> {
        let prefix = entry_prefix(topic);
        let first = self.entries.partition_point(|entry| *entry < prefix);

        self.entries[first..]
            .iter()
            .take_while(move |entry| **entry & !ROW_MASK == prefix)
            .map(|entry| (entry & ROW_MASK) as usize)
    }

    /// Returns the widest range that has no rows but these consecutive ones.
    fn range_around(&self, rows: &[usize]) -> RevisionRange {
        let previous = rows.first().and_then(|row| row.checked_sub(1));
        let next = rows.last().and_then(|row| self.revisions.get(row + 1));

        (
            previous.map_or(self.after, |row| self.revisions[row]),
            next.map_or(self.last, |revision| revision - 1),
        )
    }
}

fn entry_prefix(topic: u64) -> u32 {
    topic as u32 & !ROW_MASK
}

/// A node's segments. Those of one table do not overlap.
#[derive(Default)]
pub(super) struct History {
    segments: BTreeMap<SegmentKey, Arc<Segment>>,
    /// Each segment's expiry time, in order of creation. Evicting in this order keeps the segments
    /// that watches are passing, however far behind those watches are.
    expiries: VecDeque<(u64, SegmentKey)>,
    bytes: usize,
}

impl History {
    /// Returns the first segment that ends after a revision.
    fn next(&self, table: u8, after: u64) -> Option<&Arc<Segment>> {
        let keys = (table, after.checked_add(1)?)..=(table, u64::MAX);
        self.segments.range(keys).next().map(|(_, segment)| segment)
    }

    fn insert(&mut self, table: u8, segment: Arc<Segment>, now_ms: u64) {
        let key = (table, segment.last);
        self.bytes += segment.size_bytes();
        if let Some(replaced) = self.segments.insert(key, segment) {
            self.bytes -= replaced.size_bytes();
        }

        let expires_ms = now_ms.saturating_add(WATCH_HISTORY_MS_MAX);
        self.expiries.push_back((expires_ms, key));
        self.evict(now_ms);
    }

    /// Drops the segments that have expired or exceed the size limit.
    pub(super) fn evict(&mut self, now_ms: u64) {
        while let Some(&(expires_ms, key)) = self.expiries.front()
            && (expires_ms <= now_ms || self.bytes > limit!(WATCH_HISTORY_BYTES_MAX))
        {
            self.expiries.pop_front();
            if let Some(segment) = self.segments.remove(&key) {
                self.bytes -= segment.size_bytes();
            }
        }
    }
}

impl Subscription {
    /// Returns the segment that covers the revision following `after`, if there is one.
    pub fn segment<T: EventTable>(&self, after: u64) -> Option<Arc<Segment>> {
        let index = self.index.lock();
        let next = index.history.next(T::ID, after);
        next.filter(|segment| segment.after <= after).cloned()
    }

    /// Waits until no other watch is creating a segment, so that no page is indexed twice.
    pub async fn indexing_turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.index.indexing.lock().await
    }

    /// Indexes the next page of events after a revision. Returns `None` if `view` does not have them.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn create_segment<T: EventTable>(
        &self,
        view: &View<'_>,
        after: u64,
    ) -> Result<Option<Arc<Segment>>, ReadError> {
        let (hasher, end) = {
            let index = self.index.lock();
            let next = index.history.next(T::ID, after);
            let end = next.map_or(u64::MAX, |segment| segment.after);
            (index.hasher.clone(), end.min(view.revision()))
        };
        if after >= end || after < event::floor(view)? {
            return Ok(None);
        }

        let (rows, last) = T::page(view, (after, end))?;
        let mut entries = Vec::new();
        for (position, row) in (0_u32..).zip(&rows) {
            T::for_each_trigger(&row.value, |trigger| {
                entries.push(entry_prefix(hasher.hash_one(trigger)) | position);
            });
        }
        entries.sort_unstable();
        entries.dedup();

        let segment = Arc::new(Segment {
            after,
            last,
            revisions: rows.iter().map(|row| row.key).collect(),
            entries: entries.as_slice().into(),
        });
        reached("past events indexed by topic");

        let mut index = self.index.lock();
        let now_ms = index.now_ms;
        index.history.insert(T::ID, Arc::clone(&segment), now_ms);
        Ok(Some(segment))
    }

    /// Returns the parts of a range in which a segment may have events for this watch, in order.
    pub fn ranges_in(&self, segment: &Segment, (after, last): RevisionRange) -> Vec<RevisionRange> {
        let topics = self.topics.iter();
        let mut rows: Vec<usize> = topics.flat_map(|topic| segment.rows_with(*topic)).collect();
        rows.retain(|row| (after + 1..=last).contains(&segment.revisions[*row]));
        rows.sort_unstable();
        rows.dedup();

        rows.chunk_by(|row, next| row + 1 == *next)
            .map(|rows| segment.range_around(rows))
            .map(|(from, to)| (from.max(after), to.min(last)))
            .collect()
    }
}

#[cfg(test)]
mod tests;
