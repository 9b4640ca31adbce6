//! A cache of the newest events, decrypted once for all watches on a node. Events that it does not
//! hold are read from the state. It contains plaintext names, so it is cleared when the last stream
//! closes.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError},
};

use tenure_core::{
    event,
    state::{Event, ReadError, View},
    types::limits::EVENT_ROWS_READ_MAX,
};

use crate::limits::WATCH_EVENTS_SHARED_MAX;

/// The events of one transaction, in order.
#[derive(Clone)]
pub(super) struct RevisionEvents {
    pub(super) revision: u64,
    pub(super) events: Arc<[Event]>,
}

/// The result of reading events.
pub(super) enum EventPage {
    /// Events up to and including this revision. More may follow.
    Events(Vec<RevisionEvents>, u64),
    /// The requested events have been deleted. `oldest` is the earliest revision still available.
    Compacted { oldest: u64 },
}

#[derive(Default)]
struct RecentEvents {
    /// The cache holds all events after `from`, up to and including `to`.
    from: u64,
    to: u64,
    revisions: VecDeque<RevisionEvents>,
    count: usize,
}

/// The event cache. A restore needs no special handling: its revision is above everything cached,
/// earlier revisions count as compacted, and the cache restarts at the first read after it.
#[derive(Default)]
pub(super) struct EventCache(Mutex<RecentEvents>);

impl EventCache {
    /// Returns the next events after a revision, as of `view`.
    pub(super) fn after(&self, view: &View<'_>, after: u64) -> Result<EventPage, ReadError> {
        if after >= view.revision() {
            return Ok(EventPage::Events(Vec::new(), after));
        }
        let floor = event::floor(view)?;
        if after < floor {
            return Ok(EventPage::Compacted { oldest: floor + 1 });
        }
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if recent.revisions.is_empty() || after > recent.to {
            // The cache is empty or outdated, so restart it at the requested revision.
            *recent = RecentEvents {
                from: after,
                to: after,
                ..RecentEvents::default()
            };
        }
        if after < recent.from {
            drop(recent);
            let (revisions, to) = read_events(view, after)?;
            return Ok(EventPage::Events(revisions, to));
        }
        if recent.to < view.revision() {
            let (revisions, to) = read_events(view, recent.to)?;
            recent.extend(revisions, to);
        }
        Ok(recent.after(after, view.revision()))
    }

    /// Empties the cache.
    pub(super) fn clear(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = RecentEvents::default();
    }
}

/// Reads a page of events after a revision, and returns the revision that it covers. A page can be
/// short because its rows are large, so only an empty page means that there are no more.
fn read_events(view: &View<'_>, after: u64) -> Result<(Vec<RevisionEvents>, u64), ReadError> {
    let rows = event::page(view, after, EVENT_ROWS_READ_MAX)?;
    let to = rows.last().map_or(view.revision(), |(last, _)| *last);
    let revisions = rows.into_iter().map(|(revision, events)| RevisionEvents {
        revision,
        events: events.into(),
    });
    Ok((revisions.collect(), to))
}

impl RecentEvents {
    fn extend(&mut self, revisions: Vec<RevisionEvents>, to: u64) {
        self.count += revisions
            .iter()
            .map(|revisions| revisions.events.len())
            .sum::<usize>();
        self.revisions.extend(revisions);
        self.to = to;
        while self.count > WATCH_EVENTS_SHARED_MAX
            && let Some(oldest) = self.revisions.pop_front()
        {
            self.count = self.count.saturating_sub(oldest.events.len());
            self.from = oldest.revision;
        }
    }

    /// Returns the cached events after `after` and up to `view_revision`, the caller's revision.
    /// Other watches may have cached newer ones.
    fn after(&self, after: u64, view_revision: u64) -> EventPage {
        if after < self.from {
            // The requested events were just evicted. The next call reads them from the state.
            return EventPage::Events(Vec::new(), after);
        }
        let first = self
            .revisions
            .partition_point(|revisions| revisions.revision <= after);
        let cached = self.revisions.range(first..);
        let revisions = cached.take_while(|revisions| revisions.revision <= view_revision);
        let revisions: Vec<RevisionEvents> = revisions.take(EVENT_ROWS_READ_MAX).cloned().collect();
        let to = match revisions.last() {
            Some(last) if revisions.len() == EVENT_ROWS_READ_MAX => last.revision,
            _ => self.to.min(view_revision).max(after),
        };
        EventPage::Events(revisions, to)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tenure_core::{
        barrier::{Barrier, Keyring},
        state::{EventKind, EventSubject, Op, RestoreMarks, Txn},
        testing::{MemoryStore, TestRandom},
        types::{Path, UnixMillis},
    };

    use super::*;

    /// Commits `count` transactions, each with one event about this prefix.
    fn emit(store: &mut MemoryStore, barrier: &Barrier, prefix: &str, count: usize) {
        for _ in 0..count {
            let mut txn = Txn::default();
            txn.emit(Event {
                kind: EventKind::Revoked,
                subject: EventSubject::Prefix(Path::parse(prefix).unwrap()),
                at: UnixMillis::new(1),
                token: None,
                owner: None,
                expires: None,
            });
            txn.seal_events(barrier, &mut TestRandom::new(2)).unwrap();
            store.commit(txn.into_ops());
        }
    }

    /// Returns a page's first and last revision, the revision that it covers, and its last event's
    /// prefix.
    fn summarize(page: EventPage) -> Option<(u64, u64, u64, String)> {
        let EventPage::Events(revisions, to) = page else {
            return None;
        };
        let (first, last) = (revisions.first().unwrap(), revisions.last().unwrap());
        let EventSubject::Prefix(path) = &last.events.first().unwrap().subject else {
            return None;
        };
        Some((first.revision, last.revision, to, path.as_str().to_owned()))
    }

    /// A restored state has a different history, even at revisions that the cache holds. A watch
    /// must neither receive events from the old history nor skip the gap, so revisions before a
    /// restore must count as compacted.
    #[test]
    fn restore_invalidates_cached_events() {
        let mut random = TestRandom::new(1);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        let barrier = Barrier::new(&keyring).unwrap();
        let (mut old, mut new) = (MemoryStore::default(), MemoryStore::default());
        emit(&mut old, &barrier, "old", 10);
        let cache = EventCache::default();
        let view = View::new(&old, &barrier);
        let seen = summarize(cache.after(&view, 2).unwrap());
        assert_eq!(seen, Some((3, 10, 10, "old".to_owned())));

        emit(&mut new, &barrier, "saved", 4);
        // A restore's revision exceeds all earlier ones. Simulate that with empty commits.
        (0..8).for_each(|_| drop(new.commit(Vec::<Op>::new())));
        let mut txn = Txn::default();
        txn.insert_plain::<RestoreMarks>(&(), &()).unwrap();
        new.commit(txn.into_ops());
        emit(&mut new, &barrier, "new", 3);
        let view = View::new(&new, &barrier);
        for after in 0..13 {
            let page = cache.after(&view, after).unwrap();
            assert!(
                matches!(page, EventPage::Compacted { oldest: 14 }),
                "{after}"
            );
        }
        let seen = summarize(cache.after(&view, 13).unwrap());
        assert_eq!(seen, Some((14, 16, 16, "new".to_owned())));
        let seen = summarize(cache.after(&view, 14).unwrap());
        assert_eq!(seen, Some((15, 16, 16, "new".to_owned())));
    }
}
