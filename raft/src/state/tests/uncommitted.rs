//! A view with uncommitted writes must return what the state returns once they are applied.

use proptest::{prelude::*, test_runner::TestRunner};

use super::*;
use crate::{
    batch::encode,
    txn,
    uncommitted::{EntryRows, Uncommitted},
};

const KEYS: u8 = 12;

fn key(number: u8) -> Bytes {
    Bytes::from(vec![2, number])
}

/// A transaction that puts the keys paired with a value, and deletes the others.
fn operations(writes: &[(u8, Option<u8>)]) -> Vec<txn::Op> {
    let operation = |&(number, value): &(u8, Option<u8>)| match value {
        Some(value) => txn::Op::Put {
            key: key(number),
            value: Bytes::from(vec![value; usize::from(value)]),
            create_revision: value.is_multiple_of(2).then_some(1),
        },
        None => txn::Op::Delete(key(number)),
    };
    writes.iter().map(operation).collect()
}

fn assert_same_reads(view: &View, expected: &View) {
    assert_eq!(view.revision(), expected.revision());
    for key in (0..KEYS).map(key) {
        assert_eq!(view.get(&key).unwrap(), expected.get(&key).unwrap());
        let revisions = [view, expected].map(|view| view.mod_revision(&key).unwrap());
        assert_eq!(revisions[0], revisions[1]);
    }
    for (start, end) in [(0, KEYS), (3, 8), (8, 3)] {
        for (limit, bytes) in [
            (0, 99),
            (1, 99),
            (3, 99),
            (99, 0),
            (99, 1),
            (99, 9),
            (99, 99),
        ] {
            let scan = |view: &View| view.scan_bounded(&key(start), &key(end), limit, bytes);
            let (actual, expected) = (scan(view).unwrap(), scan(expected).unwrap());
            assert_eq!((actual.rows, actual.more), (expected.rows, expected.more));
        }
    }
}

#[test]
fn uncommitted_writes_read_like_applied_ones() {
    let dir = TempDir::new().unwrap();
    let (state, _, _) = open(dir.path());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let transaction = prop::collection::vec((0..KEYS, prop::option::weighted(0.5, 0u8..6)), 1..5);
    let transactions = prop::collection::vec((transaction, any::<bool>()), 1..7);
    let result = TestRunner::default().run(&transactions, |transactions| {
        let mut machine = StateMachine::new(state.clone());
        let mut views = vec![state.view().unwrap()];
        let applied = views[0].revision();
        let mut entries: Vec<Arc<EntryRows>> = Vec::new();
        for ((writes, starts_entry), revision) in transactions.iter().zip(applied + 1..) {
            if *starts_entry || entries.is_empty() {
                entries.push(Arc::default());
            }
            let ops = operations(writes);
            entries.last().unwrap().record(revision, &ops);
            let command = internal::Command {
                transactions: vec![encode(ops)],
                ..command(1, revision, Vec::new())
            };
            let entry = command_entry(revision, &command);
            runtime.block_on(apply(&mut machine, vec![entry])).unwrap();
            views.push(state.view().unwrap());
        }
        // Apply can be behind or ahead of the moment at which the writes were obtained.
        for base in &views {
            for latest in &views {
                let writes = Uncommitted::new(0, entries.clone(), applied, latest.revision());
                let view = base.clone().with(writes);
                let is_ahead = latest.revision() > base.revision();
                assert_eq!(
                    view.basis().map(|basis| basis.depends_on),
                    is_ahead.then_some(None)
                );
                assert_same_reads(&view, if is_ahead { latest } else { base });
                let depends_on = view.basis().and_then(|basis| basis.depends_on);
                assert_eq!(depends_on, is_ahead.then_some(latest.revision()));
            }
        }
        Ok(())
    });
    result.unwrap();
}
