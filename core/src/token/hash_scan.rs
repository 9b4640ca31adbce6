//! Reads one page of a table that is keyed by hash, and limits the time spent on deleted rows.
//!
//! A row limit is not enough: after a mass revocation, the store skips millions of deleted rows
//! between two stored ones. So each read covers one slice, the hashes that share their first byte,
//! and a page can end after any slice.

use std::time::Duration;

use bytes::Bytes;

use crate::state::{Table, View, successor};

/// A page ends when its reads have taken this long.
const PAGE_TIME_MAX: Duration = Duration::from_millis(100);
/// The most time that is counted for one read, so that a paused thread does not end a page.
const READ_TIME_MAX: Duration = Duration::from_millis(25);
/// Deleted rows slow down consecutive reads, unlike a busy CPU. So a page's time restarts after this
/// many fast reads in a row.
const FAST_READS: u32 = 3;
const FAST_READ_TIME: Duration = Duration::from_micros(500);

type Hash = [u8; 32];

/// Returns the time since any fixed instant. It affects only where a page ends.
pub type Stopwatch<'a> = &'a dyn Fn() -> Duration;

/// The position of a scan, and the time that its page has used.
pub(super) struct HashScan<'a> {
    after: Option<Hash>,
    stopwatch: Stopwatch<'a>,
    spent: Duration,
    fast_reads: u32,
}

impl<'a> HashScan<'a> {
    pub(super) fn new(after: Option<&Hash>, stopwatch: Stopwatch<'a>) -> Self {
        Self {
            after: after.copied(),
            stopwatch,
            spent: Duration::ZERO,
            fast_reads: 0,
        }
    }

    /// Returns whether hashes remain, and the page has time to read them.
    pub(super) fn can_read(&self) -> bool {
        !self.is_finished() && self.spent < PAGE_TIME_MAX
    }

    /// Calls `read` with the key range of the rest of the current slice.
    pub(super) fn read<T: Table, R>(
        &mut self,
        view: &View<'_>,
        read: impl FnOnce((Bytes, Bytes)) -> R,
    ) -> R {
        let (mut start, end) = view.range_of::<T>(&[self.slice()]);
        if let Some(after) = &self.after {
            start = successor(&view.range_of::<T>(after).0);
        }

        let started = (self.stopwatch)();
        let result = read((start, end));
        self.record((self.stopwatch)().saturating_sub(started));

        result
    }

    /// Moves past the `last` row that was read, or without one, past the current slice.
    pub(super) fn advance(&mut self, last: Option<&Hash>) {
        self.after = Some(last.copied().unwrap_or(last_hash(self.slice())));
    }

    /// Returns the last hash covered, which no row needs to have, or `None` at the end of the table.
    pub(super) fn cursor(&self) -> Option<&[u8]> {
        let after = self.after.as_ref()?;
        (!self.is_finished()).then_some(after.as_slice())
    }

    fn record(&mut self, elapsed: Duration) {
        if elapsed < FAST_READ_TIME {
            self.fast_reads += 1;
        } else {
            self.fast_reads = 0;
            self.spent += elapsed.min(READ_TIME_MAX);
        }

        if self.fast_reads >= FAST_READS {
            self.spent = Duration::ZERO;
        }
    }

    fn is_finished(&self) -> bool {
        self.after == Some(last_hash(u8::MAX))
    }

    fn slice(&self) -> u8 {
        match self.after {
            None => 0,
            Some(after) if after == last_hash(after[0]) => after[0].saturating_add(1),
            Some(after) => after[0],
        }
    }
}

fn last_hash(slice: u8) -> Hash {
    let mut hash = [u8::MAX; 32];
    hash[0] = slice;
    hash
}
