//! Cleanup work that failed and is waiting for its backoff, such as an unreadable record or one
//! whose removal is too large for a transaction. Deferring it lets the remaining work proceed.
//!
//! The queue is bounded. Like all of the manager's memory, it can be lost safely, because the
//! records stay in storage.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use tenure_core::types::UnixMillis;
use tokio::time::Instant;

use crate::limits::{CLEANUP_RETRY_ITEMS_MAX, CLEANUP_RETRY_MS_MAX, CLEANUP_RETRY_MS_MIN};

/// A deferred unit of work.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DeferredItem {
    /// The storage key of a time index row, a cleanup task, or the record of a revocation that
    /// awaits cleanup (a tombstone or an orphan marker).
    Row(Bytes),
    /// A whole job, by name, because the failing row is unknown or the queue is full.
    WholeJob(&'static str),
}

/// The deferred work, with one exponential backoff for all of it.
#[derive(Debug, Default)]
pub(super) struct RetryQueue {
    items: BTreeSet<DeferredItem>,
    /// The earliest expiry time among the items. The time index cursors have already moved past it,
    /// so they must be rewound for the retry.
    due_from: Option<UnixMillis>,
    /// The time of the next retry, and the current backoff.
    retry: Option<(Instant, Duration)>,
}

impl RetryQueue {
    /// Returns the number of deferred items.
    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns whether the row with this storage key is deferred.
    pub(super) fn contains_row(&self, key: impl FnOnce() -> Bytes) -> bool {
        !self.items.is_empty() && self.items.contains(&DeferredItem::Row(key()))
    }

    /// Returns whether a whole job is deferred.
    pub(super) fn contains_job(&self, job: &'static str) -> bool {
        self.items.contains(&DeferredItem::WholeJob(job))
    }

    /// Defers a row that the job failed to process, or the whole job if `row` is `None`. `at` is
    /// the time at which the row was due.
    pub(super) fn defer(&mut self, job: &'static str, row: Option<Bytes>, at: Option<UnixMillis>) {
        let item = match row {
            Some(row) if self.items.len() < CLEANUP_RETRY_ITEMS_MAX => DeferredItem::Row(row),
            _ => DeferredItem::WholeJob(job),
        };
        self.items.insert(item);
        self.due_from = match (self.due_from, at) {
            (Some(earliest), Some(at)) => Some(earliest.min(at)),
            (earliest, at) => earliest.or(at),
        };
        let now = Instant::now();
        if self.retry.is_none_or(|(at, _)| at <= now) {
            let max_backoff = Duration::from_millis(CLEANUP_RETRY_MS_MAX);
            let backoff = match self.retry {
                Some((_, previous)) => (previous * 2).min(max_backoff),
                None => Duration::from_millis(CLEANUP_RETRY_MS_MIN),
            };
            self.retry = Some((now + backoff, backoff));
        }
    }

    /// Empties the queue if its backoff has elapsed, and otherwise returns `None`. The inner value
    /// is the time from which the time index must be read again, if any.
    pub(super) fn release_if_due(&mut self) -> Option<Option<UnixMillis>> {
        let backoff_elapsed = self.retry.is_some_and(|(at, _)| at <= Instant::now());
        if !backoff_elapsed || self.items.is_empty() {
            return None;
        }
        self.items.clear();
        Some(self.due_from.take())
    }

    /// Returns whether the queue is empty, and if so resets the backoff. Call it only when no job
    /// has work.
    pub(super) fn reset_if_empty(&mut self) -> bool {
        if self.items.is_empty() {
            self.retry = None;
        }
        self.items.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: &'static str) -> Option<Bytes> {
        Some(Bytes::from_static(key.as_bytes()))
    }

    #[tokio::test(start_paused = true)]
    async fn retries_with_exponential_backoff() {
        let (first, max_backoff) = (CLEANUP_RETRY_MS_MIN, CLEANUP_RETRY_MS_MAX);
        let mut queue = RetryQueue::default();
        assert!(queue.reset_if_empty());
        let mut backoff = first;
        for _ in 0..20 {
            queue.defer("Expiry", row("a"), Some(UnixMillis::new(7)));
            queue.defer("Expiry", row("b"), Some(UnixMillis::new(5)));
            assert!(queue.contains_row(|| Bytes::from_static(b"a")) && queue.len() == 2);
            assert!(!queue.reset_if_empty());
            tokio::time::advance(Duration::from_millis(backoff - 1)).await;
            assert_eq!((queue.release_if_due(), queue.len()), (None, 2));
            tokio::time::advance(Duration::from_millis(1)).await;
            assert_eq!(queue.release_if_due(), Some(Some(UnixMillis::new(5))));
            assert_eq!(queue.len(), 0);
            backoff = (backoff * 2).min(max_backoff);
        }
        // The backoff resets once all deferred work has succeeded.
        assert!(queue.reset_if_empty());
        queue.defer("RevokedTokens", row("c"), None);
        tokio::time::advance(Duration::from_millis(first)).await;
        assert_eq!((queue.release_if_due(), queue.len()), (Some(None), 0));
        assert_eq!(queue.release_if_due(), None);
    }

    #[test]
    fn queue_size_is_bounded() {
        let mut queue = RetryQueue::default();
        for number in 0..2 * CLEANUP_RETRY_ITEMS_MAX as u64 {
            let key = Bytes::copy_from_slice(&number.to_be_bytes());
            queue.defer("RevokedTokens", Some(key), None);
        }
        assert_eq!(queue.len(), CLEANUP_RETRY_ITEMS_MAX + 1);
        assert!(queue.contains_job("RevokedTokens") && !queue.contains_job("Expiry"));
    }
}
