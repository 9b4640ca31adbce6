//! Tests of the state: what apply writes and rejects, view isolation, and crash recovery.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::{Duration, Instant},
};

use futures_util::stream;
use openraft::{
    EntryPayload, RaftSnapshotBuilder,
    storage::{RaftStateMachine, Snapshot},
};
use prost::Message;
use tempfile::TempDir;
use tenure_proto::internal::{self, operation::Operation as Op};

use super::*;
use crate::{
    data_dir::files,
    types::{Command, Entry, LogId},
};

mod cluster_version;
mod damage;
mod deleted_rows;
mod memtables;
mod other_files;
mod state_check;
mod swap;
mod uncommitted;

const CLUSTER: [u8; 16] = [7; 16];

/// An observer that records its calls. It derives the revision from the state.
#[derive(Default)]
struct RecordingObserver {
    batches: Mutex<Vec<(u64, Revision, u64, usize)>>,
    resets: AtomicU64,
    /// If set, a reset checks that this other handle cannot open a view.
    other_handle: Mutex<Option<State>>,
    other_handle_could_read: AtomicBool,
    /// The revision and derived value of the other handle's view, during each call to `applied`.
    published: Mutex<Vec<(Revision, Revision)>>,
}

impl ApplyObserver for RecordingObserver {
    fn applied(&self, applied: AppliedBatch<'_>, derived: &mut Derived) {
        *derived = Some(Arc::new(applied.revision));
        if let Some(other_handle) = &*self.other_handle.lock().unwrap() {
            let view = other_handle.view().unwrap();
            let pair = (view.revision(), *view.derived().unwrap());
            self.published.lock().unwrap().push(pair);
        }
        self.batches.lock().unwrap().push((
            applied.log_index,
            applied.revision,
            applied.time_ms,
            applied.changes.len(),
        ));
    }

    fn reset(&self, state: &State) -> Derived {
        assert_eq!(
            state.view().unwrap().revision(),
            state.applied().revision,
            "the observer sees the new state"
        );
        if let Some(other_handle) = &*self.other_handle.lock().unwrap() {
            let could_read = other_handle.view().is_ok();
            self.other_handle_could_read
                .store(could_read, Ordering::Relaxed);
        }
        self.resets.fetch_add(1, Ordering::Relaxed);
        Some(Arc::new(state.applied().revision))
    }
}

fn open(dir: &Path) -> (State, StateMachine, Arc<RecordingObserver>) {
    let observer = Arc::new(RecordingObserver::default());
    let state = State::open(dir, CLUSTER, Arc::clone(&observer) as Arc<_>).unwrap();
    let machine = StateMachine::new(state.clone());
    (state, machine, observer)
}

fn put(key: &[u8], value: &[u8], create_revision: Option<u64>) -> Op {
    Op::Put(internal::Put {
        key: Bytes::copy_from_slice(key),
        value: Bytes::copy_from_slice(value),
        create_revision,
    })
}

fn delete_range(start: &[u8], end: &[u8]) -> Op {
    Op::DeleteRange(internal::KeyRange {
        start: Bytes::copy_from_slice(start),
        end: Bytes::copy_from_slice(end),
    })
}

/// A command whose transactions start at `first_revision`.
fn command(time_ms: u64, first_revision: u64, transactions: Vec<Vec<Op>>) -> internal::Command {
    internal::Command {
        format: 1,
        time_ms,
        first_revision,
        transactions: transactions
            .into_iter()
            .map(|operations| internal::Transaction {
                operations: operations
                    .into_iter()
                    .map(|operation| internal::Operation {
                        operation: Some(operation),
                    })
                    .collect(),
            })
            .collect(),
        swap_in: None,
        time_ahead_ms: 0,
    }
}

fn command_entry(index: u64, command: &internal::Command) -> Entry {
    Entry {
        log_id: LogId::new(1.into(), index),
        payload: EntryPayload::Normal(Command(command.encode_to_vec().into())),
    }
}

async fn apply(machine: &mut StateMachine, entries: Vec<Entry>) -> io::Result<()> {
    let items = entries.into_iter().map(|entry| Ok((entry, None)));
    machine.apply(stream::iter(items)).await
}

/// Entry `index` puts one key, at revision `index`.
fn one_put(index: u64) -> Entry {
    let key = [b"\x02k".as_slice(), &index.to_be_bytes()].concat();
    let put = put(&key, &index.to_be_bytes(), None);
    command_entry(index, &command(1000 + index, index, vec![vec![put]]))
}

/// Copies a directory as it was at one moment, which is what a crash leaves. RocksDB and the closer
/// write and delete files in the background, so this starts again if anything changed meanwhile.
fn copy_tree(from: &Path, to: &Path) {
    let deadline = Instant::now() + tenure_testing::HANG_LIMIT;

    let entries = loop {
        match (read_tree(from), read_tree(from)) {
            (Ok(first), Ok(second)) if first == second => break first,
            (first, _) => assert!(Instant::now() < deadline, "{from:?}: {:?}", first.err()),
        }
    };

    for (path, content) in entries {
        let copy = to.join(path.strip_prefix(from).unwrap());
        match content {
            Some(bytes) => fs::write(copy, bytes).unwrap(),
            None => fs::create_dir_all(copy).unwrap(),
        }
    }
}

/// Returns `path` and everything under it, parents first. Directories have no content.
fn read_tree(path: &Path) -> io::Result<Vec<(PathBuf, Option<Vec<u8>>)>> {
    if !path.is_dir() {
        return Ok(vec![(path.to_owned(), Some(fs::read(path)?))]);
    }

    let mut entries = vec![(path.to_owned(), None)];
    for entry in fs::read_dir(path)? {
        entries.extend(read_tree(&entry?.path())?);
    }

    Ok(entries)
}

async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + tenure_testing::time_limit(Duration::from_secs(20));
    while !condition() {
        assert!(Instant::now() < deadline, "{what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// A node that catches up applies many entries in one write. A reader that arrives meanwhile must not
/// get the old rows with, say, an index of revocations that has already dropped their tombstone.
#[tokio::test]
async fn a_view_and_its_derived_value_are_published_together() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, observer) = open(dir.path());
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    let before = state.view().unwrap();
    *observer.other_handle.lock().unwrap() = Some(state.clone());
    let group = (2..=4).map(one_put).collect();
    apply(&mut machine, group).await.unwrap();
    observer.other_handle.lock().unwrap().take();

    assert_eq!(*observer.published.lock().unwrap(), [(1, 1); 3]);
    assert_eq!(before.derived::<Revision>(), Some(&1));
    let after = state.view().unwrap();
    assert_eq!(after.derived::<Revision>(), Some(&4));
}

#[tokio::test]
async fn transactions_write_records_with_their_revisions() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, observer) = open(dir.path());
    let first = command(
        500,
        1,
        vec![
            vec![put(b"\x02a", b"1", None), put(b"\x02b", b"2", None)],
            vec![put(b"\x02a", b"3", Some(1)), put(b"\x02c", b"4", None)],
        ],
    );
    // An earlier timestamp must not move cluster time back.
    let second = command(
        400,
        3,
        vec![vec![
            delete_range(b"\x02a", b"\x02c"),
            put(b"\x02b", b"5", None),
            delete_range(b"\x02z", b"\x02y"),
        ]],
    );
    let blank = Entry {
        log_id: LogId::new(1.into(), 3),
        payload: EntryPayload::Blank,
    };
    let mut published = state.watch_applied();
    apply(&mut machine, vec![command_entry(1, &first)])
        .await
        .unwrap();
    let before = state.view().unwrap();
    let more = vec![command_entry(2, &second), blank];
    apply(&mut machine, more).await.unwrap();

    let record = |value: &'static [u8], create_revision, mod_revision| {
        Some(crate::txn::Record {
            value: Bytes::from_static(value),
            create_revision,
            mod_revision,
        })
    };
    assert_eq!(before.get(b"\x02a").unwrap(), record(b"3", 1, 2));
    assert_eq!(before.scan(b"\x02", b"\x03", 10).unwrap().len(), 3);
    assert_eq!((before.revision(), before.applied_index()), (2, 1));

    let after = state.view().unwrap();
    assert_eq!(after.get(b"\x02a").unwrap(), None);
    assert_eq!(after.get(b"\x02b").unwrap(), record(b"5", 3, 3));
    assert_eq!(after.get(b"\x02c").unwrap(), record(b"4", 2, 2));
    let info = AppliedInfo {
        index: 3,
        term: 1,
        revision: 3,
        time_ms: 500,
        time_ahead_ms: 0,
        cluster_version: 1,
    };
    assert_eq!(state.applied(), info);
    assert_eq!(*published.borrow_and_update(), info);
    assert_eq!((after.revision(), after.time_ms()), (3, 500));
    assert_eq!(
        *observer.batches.lock().unwrap(),
        [(1, 2, 500, 4), (2, 3, 500, 3), (3, 3, 500, 0)]
    );
    state.probe().unwrap();
}

#[tokio::test]
async fn writes_of_one_entry_take_effect_in_order() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    let delete = |key: &'static [u8]| Op::Delete(Bytes::from_static(key));
    let transactions = vec![
        vec![put(b"\x02a", b"1", None), put(b"\x02b", b"1", None)],
        vec![delete_range(b"\x02a", b"\x02c"), put(b"\x02b", b"2", None)],
        vec![put(b"\x02c", b"3", None), delete(b"\x02d")],
        vec![delete(b"\x02c"), put(b"\x02d", b"4", None)],
    ];
    let entry = command_entry(1, &command(1, 1, transactions));
    apply(&mut machine, vec![entry]).await.unwrap();
    let rows = state.view().unwrap().scan(b"\x02", b"\x03", 10).unwrap();
    let rows = rows.iter().map(|(key, row)| (key[1], row.mod_revision));
    assert_eq!(rows.collect::<Vec<_>>(), [(b'b', 2), (b'd', 4)]);
}

#[tokio::test]
async fn invalid_entry_fails_and_changes_nothing() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    let mut newer = command(1, 2, vec![]);
    newer.format = crate::limits::CLUSTER_VERSION + 1;
    let missing_operation = internal::Command {
        transactions: vec![internal::Transaction {
            operations: vec![internal::Operation { operation: None }],
        }],
        ..command(1, 2, vec![])
    };
    let invalid_entries = [
        command_entry(2, &newer),
        command_entry(2, &missing_operation),
        command_entry(2, &command(1, 1, vec![vec![put(b"\x02a", b"", None)]])),
        command_entry(2, &command(1, 0, vec![vec![put(b"\x02a", b"", None)]])),
        command_entry(2, &command(1, 2, vec![vec![put(keys::APPLIED, b"", None)]])),
        command_entry(2, &command(1, 2, vec![vec![put(b"", b"", None)]])),
        command_entry(
            2,
            &command(1, 2, vec![vec![delete_range(b"\x00", b"\x03")]]),
        ),
        Entry {
            log_id: LogId::new(1.into(), 2),
            payload: EntryPayload::Normal(Command(Bytes::from_static(b"\xff\xff"))),
        },
    ];
    for entry in invalid_entries {
        let error = apply(&mut machine, vec![entry]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert_eq!(state.applied().index, 1);
        assert_eq!(state.view().unwrap().revision(), 1);
    }
}

/// An entry that Raft rejected leaves a gap in the revisions. The next entry must still apply.
#[tokio::test]
async fn revision_gap_is_allowed() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    let later = command(1, 5, vec![vec![put(b"\x02a", b"", None)]]);
    apply(&mut machine, vec![command_entry(2, &later)])
        .await
        .unwrap();
    let record = state.view().unwrap().get(b"\x02a").unwrap().unwrap();
    assert_eq!(
        (state.view().unwrap().revision(), record.mod_revision),
        (5, 5)
    );
}

/// Flushed entries are not replayed, so on open the observer must reload its derived data from the
/// state. Without that reset, revoked tokens would be valid again after a restart.
#[tokio::test]
async fn open_resets_the_observer() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    state.flush().unwrap();
    drop((machine, state));
    let (state, _, observer) = open(dir.path());
    assert_eq!(observer.resets.load(Ordering::Relaxed), 1);
    assert_eq!(state.applied().revision, 1);
}

#[tokio::test]
async fn view_is_isolated_from_later_writes() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    apply(&mut machine, (1..=50).map(one_put).collect())
        .await
        .unwrap();
    let view = state.view().unwrap();
    for index in 51..=200 {
        apply(&mut machine, vec![one_put(index)]).await.unwrap();
        if index == 100 {
            state.flush().unwrap();
        }
    }
    assert_eq!(view.scan(b"\x02", b"\x03", 1000).unwrap().len(), 50);
    assert_eq!(view.revision(), 50);
    let now = state.view().unwrap();
    assert_eq!(now.scan(b"\x02", b"\x03", 1000).unwrap().len(), 200);
    let part = now.scan_bounded(b"\x02", b"\x03", 7, 1 << 20).unwrap();
    assert_eq!((part.rows.len(), part.more), (7, true));
    // Each row has 10 bytes of key and 8 of value.
    let part = now.scan_bounded(b"\x02", b"\x03", 100, 40).unwrap();
    assert_eq!((part.rows.len(), part.more), (3, true));
    drop((state, machine, now));
    assert_eq!(view.scan(b"\x02", b"\x03", 1000).unwrap().len(), 50);
}

#[tokio::test]
async fn crash_recovers_from_last_flush_and_log_replay() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    apply(&mut machine, (1..=10).map(one_put).collect())
        .await
        .unwrap();
    state.flush().unwrap();
    apply(&mut machine, (11..=20).map(one_put).collect())
        .await
        .unwrap();
    let expected = state.view().unwrap().scan(b"\x00", b"\x03", 99);
    assert!(expected.is_err(), "metadata keys are not records");
    let expected = state.view().unwrap().scan(b"\x02", b"\x03", 99).unwrap();

    // Simulate a crash by copying what is on disk now.
    let crashed = TempDir::new().unwrap();
    copy_tree(dir.path(), crashed.path());
    let (state, mut machine, _) = open(crashed.path());
    assert_eq!(state.applied().index, 10);
    assert_eq!(state.applied().revision, 10);
    assert_eq!(
        machine.applied_state().await.unwrap().0,
        Some(LogId::new(1.into(), 10))
    );
    apply(&mut machine, (11..=20).map(one_put).collect())
        .await
        .unwrap();
    assert_eq!(
        state.view().unwrap().scan(b"\x02", b"\x03", 99).unwrap(),
        expected
    );
}

#[tokio::test]
async fn install_replaces_generation_and_invalidates_views() {
    let (leader_dir, dir) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_, mut leader, _) = open(leader_dir.path());
    apply(&mut leader, (1..=30).map(one_put).collect())
        .await
        .unwrap();
    let Snapshot { meta, snapshot } = leader
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();
    // This entry is not in the snapshot.
    apply(&mut leader, vec![one_put(31)]).await.unwrap();

    let (state, mut machine, observer) = open(dir.path());
    apply(&mut machine, (1..=5).map(one_put).collect())
        .await
        .unwrap();
    *observer.other_handle.lock().unwrap() = Some(state.clone());
    let old_view = state.view().unwrap();
    let old_dir = dir.path().join("state/gen-1");
    machine.install_snapshot(&meta, snapshot).await.unwrap();

    assert!(matches!(
        old_view.get(b"\x02"),
        Err(ViewError::GenerationReplaced)
    ));
    assert!(matches!(
        old_view.scan(b"\x02", b"\x03", 1),
        Err(ViewError::GenerationReplaced)
    ));
    // Once for the open, once for the install.
    assert_eq!(observer.resets.load(Ordering::Relaxed), 2);
    assert!(!observer.other_handle_could_read.load(Ordering::Relaxed));
    assert_eq!((state.applied().index, state.generation()), (30, 2));
    let rows = state.view().unwrap().scan(b"\x02", b"\x03", 99).unwrap();
    assert_eq!(rows.len(), 30);
    let current = machine.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!(current.meta, meta);

    assert!(old_dir.exists(), "an open view must keep the old database");
    drop(old_view);
    wait_until("the old generation is deleted with its last view", || {
        !old_dir.exists()
    })
    .await;
    // Apply continues, and a reopen finds the new generation.
    apply(&mut machine, vec![one_put(31)]).await.unwrap();
    observer.other_handle.lock().unwrap().take();
    drop((state, machine, observer, current));
    let (state, _, _) = open(dir.path());
    assert_eq!((state.applied().index, state.generation()), (31, 2));
}

#[tokio::test]
async fn install_with_mismatched_metadata_is_rejected() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    let mut builder = machine.get_snapshot_builder().await;
    let Snapshot { mut meta, snapshot } = builder.build_snapshot().await.unwrap();
    meta.last_log_id = Some(LogId::new(1.into(), 2));
    assert!(machine.install_snapshot(&meta, snapshot).await.is_err());
    assert_eq!(state.generation(), 1);
    assert_eq!(state.view().unwrap().revision(), 1);
    assert!(!dir.path().join("state/gen-2").exists());
}

#[tokio::test]
async fn open_removes_crash_leftovers() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    let mut builder = machine.get_snapshot_builder().await;
    for index in 1..=3 {
        apply(&mut machine, vec![one_put(index)]).await.unwrap();
        builder.build_snapshot().await.unwrap();
    }
    let snapshots = dir.path().join("snapshots");
    wait_until("older snapshots are deleted", || {
        files::names_in(&snapshots).unwrap().len() == 1
    })
    .await;
    drop((state, machine, builder));

    let leftovers = [
        "state/gen-2",
        "incoming/restore",
        "snapshots/new-7.tmp",
        "incoming/4",
        "snapshots/new-5",
        "snapshots/1-2-6",
    ];
    for leftover in leftovers {
        let leftover = dir.path().join(leftover);
        fs::create_dir_all(&leftover).unwrap();
        fs::write(leftover.join("000001.sst"), "half").unwrap();
    }
    fs::write(dir.path().join("state/CURRENT.new"), "gen-9").unwrap();
    let (state, mut machine, _) = open(dir.path());
    for leftover in leftovers {
        assert!(!dir.path().join(leftover).exists(), "{leftover}");
    }
    assert_eq!((state.applied().index, state.generation()), (3, 1));
    let current = machine.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!(current.meta.last_log_id, Some(LogId::new(1.into(), 3)));
}

#[tokio::test]
async fn lost_or_foreign_state_is_rejected() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, observer) = open(dir.path());
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    drop((state, machine));
    let open = |cluster| State::open(dir.path(), cluster, Arc::clone(&observer) as Arc<_>);
    assert!(matches!(open([8; 16]), Err(StateError::OtherCluster)));

    // Nothing shows which of two generations is the current one.
    fs::create_dir(dir.path().join("state/gen-3")).unwrap();
    fs::write(dir.path().join("state/CURRENT"), "gen-2").unwrap();
    assert!(matches!(open(CLUSTER), Err(StateError::Damaged(_))));
    fs::remove_file(dir.path().join("state/CURRENT")).unwrap();
    assert!(matches!(open(CLUSTER), Err(StateError::Damaged(_))));
}

/// Replays the overlapping range deletions that earlier releases wrote once a minute.
#[tokio::test]
async fn range_deletions_do_not_accumulate_in_the_memtable() {
    const DELETIONS: u64 = 3_000;
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    for index in 1..=DELETIONS {
        let end = [b"\x02k".as_slice(), &index.to_be_bytes()].concat();
        let transaction = vec![delete_range(b"\x02k", &end)];
        let entry = command_entry(index, &command(index, index, vec![transaction]));
        apply(&mut machine, vec![entry]).await.unwrap();
    }
    let view = state.view().unwrap();
    let db = view.generation().db().unwrap();

    let deadline = Instant::now() + tenure_testing::HANG_LIMIT;
    while entries_in_memtables(db) >= DELETIONS / 4 {
        assert!(Instant::now() < deadline, "the memtables were not flushed");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn entries_in_memtables(db: &rocksdb::DB) -> u64 {
    let counts = ["active-mem-table", "imm-mem-tables"].map(|table| {
        let property = format!("rocksdb.num-entries-{table}");
        db.property_int_value(property.as_str()).unwrap().unwrap()
    });

    counts.iter().sum()
}

#[tokio::test]
async fn deleted_rows_that_slow_a_scan_down_are_compacted_away() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    let keys = || (0..10_000_u32).map(|n| [b"\x02j".as_slice(), &n.to_be_bytes()].concat());
    let puts = keys().map(|key| put(&key, b"", None)).collect();
    let deletes = keys().map(|key| Op::Delete(key.into())).collect();
    let entries = vec![
        command_entry(1, &command(1, 1, vec![puts])),
        command_entry(2, &command(2, 2, vec![deletes])),
    ];
    apply(&mut machine, entries).await.unwrap();

    let compacted = state.clone();
    tokio::spawn(async move { compacted.compact_deleted_rows().await });

    let generation = Arc::clone(state.view().unwrap().generation());
    let stored_rows = || {
        let db = generation.db().unwrap();
        let in_memory = entries_in_memtables(db);
        let files = db.live_files().unwrap();
        in_memory + files.iter().map(|file| file.num_entries).sum::<u64>()
    };
    let deadline = Instant::now() + tenure_testing::time_limit(Duration::from_secs(30));
    for index in 3.. {
        apply(&mut machine, vec![one_put(index)]).await.unwrap();
        for _ in 0..20 {
            let found = state.view().unwrap().scan(b"\x02j", b"\x02k", 1);
            assert!(found.unwrap().is_empty());
        }

        let rows = stored_rows();
        if rows < 2_000 {
            break;
        }
        assert!(Instant::now() < deadline, "{rows} rows are stored");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
