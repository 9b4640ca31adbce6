//! The newest lease events, decrypted once for all watches on a node. Apply adds new events, and a
//! watch that resumes from an earlier revision adds the ones that it had to read from the state.
//! They contain plaintext names, so they are kept only while a lease watch is open.

use std::{collections::VecDeque, sync::Arc};

use tenure_core::{
    event,
    state::{Event, Events, ReadError, View},
    types::limits::EVENT_ROWS_READ_MAX,
};
use tenure_platform::limit;

use super::{EventTable, Subscription};
use crate::limits::{UNWATCHED_ROW_EVENTS_MAX, WATCH_EVENTS_SHARED_MAX};

/// The events of one transaction, in order.
#[derive(Clone)]
pub struct RevisionEvents {
    /// The transaction's revision.
    pub revision: u64,
    /// Its events.
    pub events: Arc<[Event]>,
}

/// The result of reading events.
pub enum EventPage {
    /// Events up to and including this revision. More may follow.
    Events(Vec<RevisionEvents>, u64),
    /// The requested events have been deleted.
    Compacted {
        /// The earliest revision that is still available.
        oldest: u64,
    },
}

/// All events after a revision, up to the last applied one, except for large rows that concerned no
/// open watch. A mass cleanup would otherwise fill the cache with them.
pub(super) struct RecentEvents {
    from: u64,
    /// The revision of the last row that was left out.
    omitted: u64,
    revisions: VecDeque<RevisionEvents>,
    count: usize,
}

impl RecentEvents {
    pub(super) fn after(revision: u64) -> Self {
        Self {
            from: revision,
            omitted: 0,
            revisions: VecDeque::new(),
            count: 0,
        }
    }

    pub(super) fn push(&mut self, revision: u64, events: Vec<Event>, has_watch: bool) {
        if !has_watch && events.len() > limit!(UNWATCHED_ROW_EVENTS_MAX) {
            self.omitted = revision;
            return;
        }

        self.count += events.len();
        let events = events.into();
        self.revisions
            .push_back(RevisionEvents { revision, events });
        while self.count > limit!(WATCH_EVENTS_SHARED_MAX)
            && let Some(oldest) = self.revisions.pop_front()
        {
            self.count -= oldest.events.len();
            self.from = oldest.revision;
        }
    }

    /// Adds all events after `after` and up to `last`, if they directly precede the others and fit.
    fn prepend(&mut self, older: &[RevisionEvents], (after, last): (u64, u64)) {
        let count = self.count + older.iter().map(|row| row.events.len()).sum::<usize>();
        if last == self.from && count <= limit!(WATCH_EVENTS_SHARED_MAX) {
            older
                .iter()
                .rev()
                .for_each(|row| self.revisions.push_front(row.clone()));
            (self.from, self.count) = (after, count);
        }
    }

    fn page(&self, (after, last): (u64, u64)) -> EventPage {
        let first = self.revisions.partition_point(|row| row.revision <= after);
        let rows = self
            .revisions
            .range(first..)
            .take_while(|row| row.revision <= last);
        let rows: Vec<RevisionEvents> = rows.take(limit!(EVENT_ROWS_READ_MAX)).cloned().collect();
        let to = match rows.last() {
            Some(newest) if rows.len() == limit!(EVENT_ROWS_READ_MAX) => newest.revision,
            _ => last,
        };
        EventPage::Events(rows, to)
    }
}

impl Subscription {
    /// Returns the next lease events after the revision `after` and up to `last`, as of `view`.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn lease_events(
        &self,
        view: &View<'_>,
        (after, last): (u64, u64),
    ) -> Result<EventPage, ReadError> {
        let mut last = last.min(view.revision());
        if after >= last {
            return Ok(EventPage::Events(Vec::new(), after));
        }
        let floor = event::floor(view)?;
        if after < floor {
            return Ok(EventPage::Compacted { oldest: floor + 1 });
        }

        if let Some(recent) = &self.index.lock().recent {
            // Only a row that was left out before this watch opened can concern it.
            let from = recent.from.max(recent.omitted.min(self.subscribed_at));
            if after >= from {
                return Ok(recent.page((after, last)));
            }
            last = last.min(from);
        }

        let (rows, last) = Events::page(view, (after, last))?;
        let rows = rows.into_iter().map(|row| RevisionEvents {
            revision: row.key,
            events: row.value.into(),
        });
        let rows: Vec<_> = rows.collect();
        if let Some(recent) = &mut self.index.lock().recent {
            recent.prepend(&rows, (after, last));
        }

        Ok(EventPage::Events(rows, last))
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        barrier::{Barrier, Keyring},
        event::EventTopic,
        state::{EventKind, EventSubject, Op, RestoreMarks, Txn},
        testing::{MemoryStore, TestRandom},
        types::{Namespace, Path, UnixMillis},
    };
    use tenure_raft::state::Change;

    use super::*;
    use crate::state::{Topic, WatchIndex};

    /// A state whose entries are reported to an index.
    struct Node {
        store: MemoryStore,
        barrier: Barrier,
        index: Arc<WatchIndex>,
    }

    impl Node {
        fn new() -> Self {
            let keyring = Keyring::generate(UnixMillis::new(0), &mut TestRandom::new(1));
            Self {
                store: MemoryStore::default(),
                barrier: Barrier::new(&keyring).unwrap(),
                index: Arc::default(),
            }
        }

        fn view(&self) -> View<'_> {
            View::root(&self.store, &self.barrier)
        }

        fn watch(&self) -> Subscription {
            self.index
                .subscribe([Topic::Leases(EventTopic::AnyPrefix(Namespace::ROOT.id()))])
        }

        /// Commits `count` transactions, each with `events` events about this prefix.
        fn emit(&mut self, prefix: &str, count: usize, events: usize) {
            let mut txn = Txn::default();
            for _ in 0..events {
                txn.emit(Event {
                    namespace: Namespace::ROOT,
                    kind: EventKind::Revoked,
                    subject: EventSubject::Prefix(Path::parse(prefix).unwrap()),
                    at: UnixMillis::new(1),
                    token: None,
                    owner: None,
                    expires: None,
                });
            }
            (txn.seal_events(&self.barrier, &mut TestRandom::new(2))).unwrap();
            let Some(Op::PutAtRevision { prefix, value }) = txn.ops().first() else {
                panic!("the transaction has no event row");
            };
            for _ in 0..count {
                self.store.commit(txn.clone().into_ops());
                let revision = self.view().revision();
                let change = Change::Put {
                    key: [&prefix[..], &revision.to_be_bytes()].concat().into(),
                    value: value.clone(),
                    revision,
                    created: true,
                };
                self.index.applied(&[change], revision, Some(&self.barrier));
            }
        }

        /// Reads all pages, and returns each row's revision and prefix.
        fn read(&self, watch: &Subscription, mut after: u64, last: u64) -> Vec<(u64, String)> {
            let mut seen = Vec::new();
            while after < last {
                let page = watch.lease_events(&self.view(), (after, last)).unwrap();
                let EventPage::Events(rows, to) = page else {
                    panic!("the events after {after} are compacted");
                };
                for row in rows {
                    let EventSubject::Prefix(path) = &row.events[0].subject else {
                        panic!("not a prefix event");
                    };
                    seen.push((row.revision, path.as_str().to_owned()));
                }
                after = to;
            }
            seen
        }

        fn cached_after(&self) -> Option<u64> {
            self.index.lock().recent.as_ref().map(|recent| recent.from)
        }
    }

    fn rows(prefix: &str, after: u64, last: u64) -> Vec<(u64, String)> {
        let revisions = after + 1..=last;
        revisions.map(|at| (at, prefix.to_owned())).collect()
    }

    #[test]
    fn resuming_watches_share_the_events_that_they_read() {
        let (mut node, page) = (Node::new(), EVENT_ROWS_READ_MAX as u64);
        node.emit("a", 2 * EVENT_ROWS_READ_MAX + 5, 1);
        assert_eq!(node.cached_after(), None);
        let watch = node.watch();
        node.emit("a", EVENT_ROWS_READ_MAX + 5, 1);
        let last = 3 * page + 10;
        for cached_after in [2 * page + 2, page + 2, 2, 2] {
            assert_eq!(node.read(&watch, 2, last), rows("a", 2, last));
            assert_eq!(node.cached_after(), Some(cached_after));
        }
        assert_eq!(node.read(&watch, 7, 9), rows("a", 7, 9));
        drop(watch);
        assert_eq!(node.cached_after(), None);
    }

    #[test]
    fn evicted_events_are_read_from_the_state() {
        let mut node = Node::new();
        let watch = node.watch();
        node.emit("a", 3, WATCH_EVENTS_SHARED_MAX / 2);
        assert_eq!(node.read(&watch, 0, 3), rows("a", 0, 3));
        assert_eq!(node.cached_after(), Some(1));
    }

    #[test]
    fn large_unwatched_rows_are_not_cached_but_reach_later_watches() {
        let mut node = Node::new();
        let _other = node
            .index
            .subscribe([Topic::Leases(EventTopic::AnyToken(Namespace::ROOT.id()))]);
        node.emit("a", 1, 1);
        node.emit("a", 2, UNWATCHED_ROW_EVENTS_MAX + 1);
        node.emit("a", 1, 1);
        assert_eq!(node.index.lock().recent.as_ref().unwrap().count, 2);

        let watch = node.watch();
        node.emit("a", 1, UNWATCHED_ROW_EVENTS_MAX + 1);
        for after in 0..5 {
            assert_eq!(node.read(&watch, after, 5), rows("a", after, 5));
        }
    }

    /// A restored state has a different history, even at revisions that the cache holds. A watch
    /// must neither receive events from the old history nor skip the gap, so revisions before a
    /// restore must count as compacted.
    #[test]
    fn restore_invalidates_cached_events() {
        let (mut node, mut restored) = (Node::new(), Node::new());
        let watch = node.watch();
        node.emit("old", 10, 1);
        assert_eq!(node.read(&watch, 2, 10), rows("old", 2, 10));

        restored.emit("saved", 4, 1);
        // A restore's revision exceeds all earlier ones. Simulate that with empty commits.
        (0..8).for_each(|_| drop(restored.store.commit(Vec::<Op>::new())));
        let mut txn = Txn::default();
        txn.insert_plain::<RestoreMarks>(&(), &()).unwrap();
        restored.store.commit(txn.into_ops());
        node.store = restored.store;
        node.index.reset(13);
        node.emit("new", 3, 1);
        for after in 0..13 {
            let page = watch.lease_events(&node.view(), (after, 16)).unwrap();
            assert!(
                matches!(page, EventPage::Compacted { oldest: 14 }),
                "{after}"
            );
        }
        assert_eq!(node.read(&watch, 13, 16), rows("new", 13, 16));
    }
}
