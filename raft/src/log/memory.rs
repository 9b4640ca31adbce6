//! The log's in-memory state: its bounds, the vote, and a size-limited cache of the newest entries.
//! Replication and apply therefore rarely read RocksDB.

use std::{
    collections::VecDeque,
    ops::Range,
    time::{Duration, Instant},
};

use super::sizes::Sizes;
use crate::{
    limits::LOG_CACHE_BYTES_MAX,
    types::{Entry, LogId, Vote},
};

struct CachedEntry {
    entry: Entry,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct LogCache {
    pub vote: Option<Vote>,
    /// When this process last made a vote durable, and how long that took.
    pub vote_sync: Option<(Instant, Duration)>,
    pub sizes: Sizes,
    pub committed: Option<LogId>,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The last entry, or the purge point of an empty log.
    pub last: Option<LogId>,
    /// Index of the first stored entry, or one past `last` if the log is empty.
    first: u64,
    /// The newest entries, contiguous up to `last`.
    recent_entries: VecDeque<CachedEntry>,
    recent_bytes: usize,
}

impl LogCache {
    /// `newest` and `first` describe the entries on disk after the purge point.
    pub fn new(
        vote: Option<Vote>,
        committed: Option<LogId>,
        purged: Option<LogId>,
        newest: Option<LogId>,
        first: Option<u64>,
    ) -> Self {
        let after_purge = purged.map_or(0, |purged| purged.index() + 1);
        Self {
            vote,
            committed,
            purged,
            last: newest.or(purged),
            // Start right after the purge point even if that entry is missing on disk, so that
            // reading it fails instead of skipping it.
            first: match purged {
                Some(_) => after_purge,
                None => first.unwrap_or(0),
            },
            ..Self::default()
        }
    }

    /// Returns the part of `range` that the log holds.
    pub fn clamp(&self, range: Range<u64>) -> Range<u64> {
        let after_last = self.last.map_or(0, |last| last.index() + 1);
        range.start.max(self.first)..range.end.min(after_last)
    }

    /// Returns the index of the oldest cached entry. Earlier entries are only on disk.
    pub fn first_cached_index(&self) -> u64 {
        match self.recent_entries.front() {
            Some(oldest) => oldest.entry.log_id.index(),
            None => self.last.map_or(0, |last| last.index() + 1),
        }
    }

    /// Returns the entry at `index` if it is cached.
    pub fn cached_entry(&self, index: u64) -> Option<Entry> {
        let position = index.checked_sub(self.first_cached_index())?;
        let cached = self.recent_entries.get(usize::try_from(position).ok()?)?;
        Some(cached.entry.clone())
    }

    /// Returns the entries of a fully cached range, up to `bytes_max` but at least one.
    pub fn cached_entries(&self, range: Range<u64>, bytes_max: usize) -> Vec<Entry> {
        let skip = range.start.saturating_sub(self.first_cached_index()) as usize;
        let count = range.end.saturating_sub(range.start) as usize;
        let mut bytes = 0;
        self.recent_entries
            .iter()
            .skip(skip)
            .take(count)
            .enumerate()
            .take_while(|(position, recent)| {
                bytes += recent.bytes;
                *position == 0 || bytes <= bytes_max
            })
            .map(|(_, recent)| recent.entry.clone())
            .collect()
    }

    /// Adds an appended entry. The caller has checked that it follows the last one.
    pub fn push(&mut self, entry: Entry, bytes: usize) {
        if self.last.is_none() {
            self.first = entry.log_id.index();
        }
        self.last = Some(entry.log_id);
        self.sizes.add(entry.log_id.index(), bytes as u64);
        self.recent_bytes += bytes;
        self.recent_entries.push_back(CachedEntry { entry, bytes });
        while self.recent_bytes > tenure_platform::limit!(LOG_CACHE_BYTES_MAX)
            && self.recent_entries.len() > 1
        {
            self.drop_oldest();
        }
    }

    /// Removes the entries after `keep`. The caller has checked that `keep` precedes `last`.
    pub fn truncate(&mut self, keep: Option<LogId>) {
        let next = keep.map_or(0, |keep| keep.index() + 1);
        while let Some(newest) = self.recent_entries.back() {
            if newest.entry.log_id.index() < next {
                break;
            }
            self.recent_bytes -= newest.bytes;
            self.recent_entries.pop_back();
        }
        self.sizes.truncate(next);
        self.last = keep;
    }

    /// Removes the entries up to `upto`, inclusive.
    pub fn purge(&mut self, upto: LogId) {
        while self
            .recent_entries
            .front()
            .is_some_and(|oldest| oldest.entry.log_id.index() <= upto.index())
        {
            self.drop_oldest();
        }
        self.sizes.purge(upto.index());
        self.purged = Some(upto);
        self.first = upto.index() + 1;
        if self.last.is_none_or(|last| last.index() <= upto.index()) {
            self.last = Some(upto);
        }
    }

    fn drop_oldest(&mut self) {
        if let Some(oldest) = self.recent_entries.pop_front() {
            self.recent_bytes -= oldest.bytes;
        }
    }
}
