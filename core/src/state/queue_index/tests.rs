use proptest::{collection::vec, prelude::*, sample::Index};

use super::*;
use crate::{
    state::{Op, Tokens, range_of},
    testing::MemoryStore,
};

const KEYS: u8 = 24;

#[derive(Clone, Default)]
struct IndexedState {
    store: MemoryStore,
    index: QueueIndex,
}

impl IndexedState {
    fn apply(&mut self, op: Op) {
        match &op {
            Op::Put { key, .. } => self.index.put(key),
            Op::Delete(key) => self.index.delete(key),
            Op::DeleteRange(start, end) => self.index.delete_range(start, end),
            Op::PutAtRevision { .. } => unreachable!(),
        }

        self.store.commit(vec![op]);
    }

    /// Compares a scan with the store's. Returns the key from which the store had to be scanned.
    fn check_scan(&self, start: u8, end: u8, limit: usize) -> Option<Bytes> {
        let (start, end) = (key(start), key(end));
        let mut scanned_from = None;

        let rows = self
            .index
            .scan(&self.store, (&start, &end), limit, |from, limit| {
                scanned_from = Some(Bytes::copy_from_slice(from));
                self.store.scan(from, &end, limit)
            });

        assert_eq!(rows.unwrap(), self.store.scan(&start, &end, limit).unwrap());
        scanned_from
    }
}

fn key(number: u8) -> Bytes {
    vec![TAG, CleanupQueue::ID, number].into()
}

fn put(number: u8) -> Op {
    Op::Put {
        key: key(number),
        value: Bytes::new(),
        create_revision: None,
    }
}

fn any_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        8 => (0..KEYS).prop_map(put),
        8 => (0..KEYS).prop_map(|number| Op::Delete(key(number))),
        1 => (0..KEYS).prop_map(|number| Op::DeleteRange(key(number), key(number + 5))),
    ]
}

#[test]
fn polling_a_busy_queue_scans_the_store_once() {
    let mut state = IndexedState::default();
    assert_eq!(state.check_scan(0, KEYS, 1), Some(key(0)));

    for number in (0..KEYS).rev() {
        state.apply(put(number));
        assert_eq!(state.check_scan(0, KEYS, 2), None);

        state.apply(Op::Delete(key(number)));
        assert_eq!(state.check_scan(0, KEYS, 2), None);
    }
}

#[test]
fn draining_a_backlog_does_not_rescan_its_deleted_rows() {
    let mut state = IndexedState::default();
    state.store.commit((0..KEYS).map(put).collect::<Vec<_>>());

    for number in 0..KEYS {
        state.apply(Op::Delete(key(number)));
        assert_eq!(state.check_scan(0, KEYS, 1), Some(key(number)));
    }
}

#[test]
fn only_ranges_within_an_indexed_table_are_covered() {
    let (start, end) = range_of::<CredentialQueue>(&[]);
    assert!(QueueIndex::covers(&start, &end));
    assert!(!QueueIndex::covers(&start, &successor(&end)));

    let (start, end) = range_of::<Tokens>(&[]);
    assert!(!QueueIndex::covers(&start, &end));
}

proptest! {
    #[test]
    fn scans_of_current_and_earlier_states_match_the_store(
        steps in vec((any_op(), any::<Index>(), 0..KEYS, 1..KEYS, 1..6_usize), 1..100),
    ) {
        let mut state = IndexedState::default();
        let mut history = Vec::new();

        for (op, earlier, start, length, limit) in steps {
            history.push(state.clone());
            state.apply(op);

            state.check_scan(start, start + length, limit);
            earlier.get(&history).check_scan(start, start + length, limit);
        }
    }
}
