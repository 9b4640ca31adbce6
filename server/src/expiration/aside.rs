//! Cleanup work that failed and is waiting for its backoff, such as an unreadable record or one
//! whose removal is too large for a transaction. Deferring it lets the remaining work proceed.
//!
//! The queue is bounded. Like all of the manager's memory, it can be lost safely, because the
//! records stay in storage.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use tenure_core::types::UnixMillis;
use tokio::time::Instant;

use super::rounds::Kind;
use crate::limits::{CLEANUP_ASIDE_MAX, CLEANUP_ASIDE_RETRY_MS_MAX, CLEANUP_ASIDE_RETRY_MS_MIN};

/// A deferred unit of work.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    /// The storage key of a time index row, tombstone, orphan marker or cleanup task.
    Row(Bytes),
    /// A whole job, because the failing row is unknown or the queue is full.
    All(Kind),
}

/// The deferred work, with one exponential backoff for all of it.
#[derive(Debug, Default)]
pub(super) struct Aside {
    items: BTreeSet<Item>,
    /// The earliest expiry time among the items. The cursors have moved past it.
    due_from: Option<UnixMillis>,
    /// The time of the next retry, and the current backoff.
    retry: Option<(Instant, Duration)>,
}

impl Aside {
    /// Returns the number of deferred items.
    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns whether the row with this storage key is deferred.
    pub(super) fn has_row(&self, key: impl FnOnce() -> Bytes) -> bool {
        !self.items.is_empty() && self.items.contains(&Item::Row(key()))
    }

    /// Returns whether a whole job is deferred.
    pub(super) fn has_all(&self, kind: Kind) -> bool {
        self.items.contains(&Item::All(kind))
    }

    /// Defers a row that the job failed to process, or the whole job if `row` is `None`. `at` is
    /// the time at which the row was due.
    pub(super) fn put(&mut self, kind: Kind, row: Option<Bytes>, at: Option<UnixMillis>) {
        let item = match row {
            Some(row) if self.items.len() < CLEANUP_ASIDE_MAX => Item::Row(row),
            _ => Item::All(kind),
        };
        self.items.insert(item);
        self.due_from = match (self.due_from, at) {
            (Some(known), Some(at)) => Some(known.min(at)),
            (known, at) => known.or(at),
        };
        let now = Instant::now();
        if self.retry.is_none_or(|(at, _)| at <= now) {
            let most = Duration::from_millis(CLEANUP_ASIDE_RETRY_MS_MAX);
            let wait = match self.retry {
                Some((_, before)) => (before * 2).min(most),
                None => Duration::from_millis(CLEANUP_ASIDE_RETRY_MS_MIN),
            };
            self.retry = Some((now + wait, wait));
        }
    }

    /// Empties the queue if its backoff has elapsed, and otherwise returns `None`. The inner value
    /// is the time from which the time index must be read again, if any.
    pub(super) fn try_again(&mut self) -> Option<Option<UnixMillis>> {
        let is_time = self.retry.is_some_and(|(at, _)| at <= Instant::now());
        if !is_time || self.items.is_empty() {
            return None;
        }
        self.items.clear();
        Some(self.due_from.take())
    }

    /// Returns whether the queue is empty, and if so resets the backoff. Call it only when no job
    /// has work.
    pub(super) fn is_settled(&mut self) -> bool {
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
    async fn it_is_tried_again_after_longer_and_longer_waits() {
        let (first, most) = (CLEANUP_ASIDE_RETRY_MS_MIN, CLEANUP_ASIDE_RETRY_MS_MAX);
        let mut aside = Aside::default();
        assert!(aside.is_settled());
        let mut wait = first;
        for _ in 0..20 {
            aside.put(Kind::Expiry, row("a"), Some(UnixMillis::new(7)));
            aside.put(Kind::Expiry, row("b"), Some(UnixMillis::new(5)));
            assert!(aside.has_row(|| Bytes::from_static(b"a")) && aside.len() == 2);
            assert!(!aside.is_settled());
            tokio::time::advance(Duration::from_millis(wait - 1)).await;
            assert_eq!((aside.try_again(), aside.len()), (None, 2));
            tokio::time::advance(Duration::from_millis(1)).await;
            assert_eq!(aside.try_again(), Some(Some(UnixMillis::new(5))));
            assert_eq!(aside.len(), 0);
            wait = (wait * 2).min(most);
        }
        // The backoff resets once all deferred work has succeeded.
        assert!(aside.is_settled());
        aside.put(Kind::Tokens, row("c"), None);
        tokio::time::advance(Duration::from_millis(first)).await;
        assert_eq!((aside.try_again(), aside.len()), (Some(None), 0));
        assert_eq!(aside.try_again(), None);
    }

    #[test]
    fn it_is_bounded() {
        let mut aside = Aside::default();
        for number in 0..2 * CLEANUP_ASIDE_MAX as u64 {
            let key = Bytes::copy_from_slice(&number.to_be_bytes());
            aside.put(Kind::Tokens, Some(key), None);
        }
        assert_eq!(aside.len(), CLEANUP_ASIDE_MAX + 1);
        assert!(aside.has_all(Kind::Tokens) && !aside.has_all(Kind::Expiry));
    }
}
