//! Tests of which revisions the index of past events selects, and of its bounds.

use tenure_core::{
    barrier::{Barrier, Keyring},
    event::EventTopic,
    state::{Event, EventKind, EventSubject, Events, RestoreMarks, SecretEvent, SecretEvents, Txn},
    testing::{MemoryStore, TestRandom},
    types::{LeaseId, Namespace, Path, UnixMillis},
};

use super::*;
use crate::state::{Topic, WatchIndex};

struct Node {
    store: MemoryStore,
    barrier: Barrier,
    index: Arc<WatchIndex>,
}

impl Node {
    /// Commits one transaction per letter, with an event for a lease at that path. A dash commits
    /// one without events.
    fn with_events(paths: &str) -> Self {
        let mut random = TestRandom::new(1);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        let mut node = Self {
            store: MemoryStore::default(),
            barrier: Barrier::new(&keyring).unwrap(),
            index: Arc::default(),
        };

        for letter in paths.chars() {
            let mut txn = Txn::default();
            if letter != '-' {
                let path = Path::parse(&letter.to_string()).unwrap();
                txn.emit(Event {
                    namespace: Namespace::ROOT,
                    kind: EventKind::Renewed,
                    subject: EventSubject::Lease(LeaseId::issue(path, &mut random)),
                    at: UnixMillis::default(),
                    token: None,
                    owner: None,
                    expires: None,
                });
            }
            node.commit(txn);
        }

        node
    }

    fn commit(&mut self, mut txn: Txn) {
        txn.seal_events(&self.barrier, &mut TestRandom::new(2))
            .unwrap();
        self.store.commit(txn.into_ops());
    }

    fn watch(&self, prefix: &str) -> Subscription {
        let ends_only = false;
        let topic = EventTopic::LeasesUnder {
            namespace: Namespace::ROOT.id(),
            prefix,
            ends_only,
        };
        self.index.subscribe([Topic::Leases(topic)])
    }

    fn create_segment<T: EventTable>(&self, after: u64) -> Option<Arc<Segment>> {
        let view = View::root(&self.store, &self.barrier);
        self.watch("").create_segment::<T>(&view, after).unwrap()
    }
}

#[test]
fn a_watch_reads_only_the_rows_of_its_topics() {
    let node = Node::with_events("-aa-bba-b-");
    let segment = node.create_segment::<Events>(0).unwrap();

    for (prefix, range, expected) in [
        ("a", (0, 10), &[(0, 4), (6, 8)][..]),
        ("a", (2, 7), &[(2, 4), (6, 7)]),
        ("a", (3, 6), &[]),
        ("b", (0, 99), &[(3, 6), (7, 10)]),
        ("c", (0, 10), &[]),
        ("", (0, 10), &[(0, 10)]),
    ] {
        let ranges = node.watch(prefix).ranges_in(&segment, range);
        assert_eq!(ranges, expected, "{prefix:?} in {range:?}");
    }
}

#[test]
fn a_segment_ends_at_a_full_page_or_the_next_segment() {
    let node = Node::with_events(&("a".repeat(265) + "baaaa"));
    let watch = node.watch("b");

    let full = node.create_segment::<Events>(10).unwrap();
    assert_eq!(watch.ranges_in(&full, (10, 270)), [(265, 266)]);

    node.create_segment::<Events>(4).unwrap();
    for (after, last) in [
        (3, None),
        (4, Some(10)),
        (9, Some(10)),
        (10, Some(266)),
        (266, None),
    ] {
        let segment = watch.segment::<Events>(after);
        assert_eq!(segment.map(|segment| segment.last), last, "{after}");
    }
    assert!(watch.segment::<SecretEvents>(10).is_none());
}

#[test]
fn unavailable_events_are_not_indexed() {
    let mut node = Node::with_events("aa");
    assert!(node.create_segment::<Events>(2).is_none());

    let mut restore = Txn::default();
    restore.insert_plain::<RestoreMarks>(&(), &()).unwrap();
    node.commit(restore);
    assert!(node.create_segment::<Events>(2).is_none());
}

#[test]
fn no_watch_of_secrets_skips_an_interruption() {
    let mut node = Node::with_events("");
    let mut txn = Txn::default();
    let change = SecretEvent::MountChanged(Namespace::ROOT, Path::parse("kv").unwrap());
    txn.emit_secret_event(change);
    node.commit(txn);

    let segment = node.create_segment::<SecretEvents>(0).unwrap();
    let watch = node
        .index
        .subscribe([Topic::AnySecret(Namespace::ROOT.id())]);
    assert_eq!(watch.ranges_in(&segment, (0, 1)), [(0, 1)]);
}

#[test]
fn segments_are_evicted_by_size_and_age() {
    let index = WatchIndex::default();
    for last in [3, 2, 1] {
        let segment = Segment {
            after: last - 1,
            last,
            revisions: Box::default(),
            entries: vec![0; WATCH_HISTORY_BYTES_MAX / 10].into(),
        };
        index.lock().history.insert(0, Arc::new(segment), 0);
    }

    index.advance_time(WATCH_HISTORY_MS_MAX - 1);
    let keys: Vec<_> = index.lock().history.segments.keys().copied().collect();
    assert_eq!(keys, [(0, 1), (0, 2)]);

    index.advance_time(WATCH_HISTORY_MS_MAX);
    assert_eq!(index.lock().history.bytes, 0);
}
