//! Tests of reconciliation and quorum recovery, on directories whose log, state and snapshot were
//! written separately.

mod damage;
mod manifest;
mod tails;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
};

use bytes::Bytes;
use futures_util::stream;
use openraft::{
    EntryPayload, LogIdOptionExt, RaftLogReader,
    storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine, StorageHelper},
};
use prost::Message;
use tempfile::TempDir;
use tenure_proto::internal as wire;

use super::*;
use crate::{
    data_dir::{completeness, database_dir::UnlistedTables, repair_record::RepairRecord},
    identity::NodeIdentity,
    log::{
        LogStore,
        marker::{Mark, Marker},
    },
    recover::SurvivingNode,
    state::{NoObserver, State, StateMachine},
    types::{Command, Entry, LogId, Member, Membership, Role, Vote},
};

const CLUSTER: [u8; 16] = [7; 16];

fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(term.into(), index)
}

/// Returns a membership of three voters, followed by an entry for each digit, with that term. As on
/// a leader, each term starts with a blank entry.
fn history(terms: &str) -> Vec<Entry> {
    let member = |id: u64| Member {
        name: format!("n{id}"),
        peer_address: String::new(),
        api_address: String::new(),
        public_key: Bytes::new(),
        role: Role::Voter,
    };
    let nodes: BTreeMap<_, _> = (1..=3).map(|id| (id, member(id))).collect();
    let membership = Membership::new(vec![BTreeSet::from([1, 2, 3])], nodes).unwrap();
    let mut entries = vec![Entry {
        log_id: log_id(0, 0),
        payload: EntryPayload::Membership(membership),
    }];

    let mut previous = 0;
    for (index, term) in (1..).zip(terms.bytes().map(|digit| u64::from(digit - b'0'))) {
        let mut entry = command(term, index);
        if term != previous {
            entry.payload = EntryPayload::Blank;
        }
        entries.push(entry);
        previous = term;
    }
    entries
}

fn command(term: u64, index: u64) -> Entry {
    let command = wire::Command {
        format: 1,
        first_revision: index,
        time_ms: index,
        transactions: vec![wire::Transaction::default()],
        ..Default::default()
    };
    Entry {
        log_id: log_id(term, index),
        payload: EntryPayload::Normal(Command(command.encode_to_vec().into())),
    }
}

struct Directory(TempDir);

/// The last indexes of a directory's parts.
#[derive(Debug, PartialEq)]
struct Ends {
    snapshot: Option<u64>,
    purged: Option<u64>,
    last: LogId,
}

impl Ends {
    fn rebased(index: u64, last: LogId) -> Self {
        Self {
            snapshot: Some(index),
            purged: Some(index),
            last,
        }
    }
}

impl Directory {
    /// Stores a log, and a state with a snapshot at index 2 if it gets that far.
    async fn new(log_entries: Vec<Entry>, applied: Vec<Entry>) -> Self {
        let dir = Self(TempDir::new().unwrap());
        let identity = NodeIdentity {
            cluster_id: CLUSTER,
            node_id: 1,
            name: "n1".to_owned(),
        };
        identity.save(dir.path()).unwrap();

        let mut log = LogStore::open_unchecked(dir.path()).unwrap();
        log.save_vote(&Vote::new_committed(8, 1)).await.unwrap();
        for entry in log_entries {
            log.blocking_append([entry]).await.unwrap();
        }

        let state = State::open(dir.path(), CLUSTER, Arc::new(NoObserver)).unwrap();
        let mut machine = StateMachine::new(state.clone());
        for entry in applied {
            machine
                .apply(stream::iter([Ok((entry, None))]))
                .await
                .unwrap();
            if state.applied().index == 2 {
                machine.get_snapshot_builder().await.build().await.unwrap();
            }
        }
        state.flush().unwrap();

        dir
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    async fn open(&self) -> Result<Storage, OpenError> {
        open(self.path(), CLUSTER, Arc::new(NoObserver)).await
    }

    async fn purge(&self, upto: LogId) -> LogStore {
        let mut log = LogStore::open_unchecked(self.path()).unwrap();
        log.purge(upto).await.unwrap();
        log
    }

    fn lower_marker(&self, last: LogId) {
        let path = self.path().join("marker");
        let mark = Mark {
            last: Some(last),
            ..Marker::read(&path).unwrap()
        };
        Marker::create_with(&path, mark).unwrap();
    }

    fn remove(&self, name: &str) {
        fs::remove_dir_all(self.path().join(name)).unwrap();
    }

    /// Checks that an inspection predicts the repair without writing, that the repair lasts, and
    /// that Raft accepts the result.
    async fn assert_opens_as(&self, expected: Ends) {
        let before = contents(self.path());
        let survivor = SurvivingNode::open(self.path()).await.unwrap();
        assert_eq!(
            log_id(survivor.last_term(), survivor.last_index()),
            expected.last
        );
        drop(survivor);
        assert!(contents(self.path()) == before, "an inspection wrote");

        for _ in 0..2 {
            let Storage { mut log, state, .. } = self.open().await.unwrap();
            let bounds = log.get_log_reader().await.bounds();
            let found = Ends {
                snapshot: state.snapshot_log_id().index(),
                purged: bounds.purged.index(),
                last: bounds.last.unwrap(),
            };
            assert_eq!(found, expected);
            assert!(state.applied().index >= found.snapshot.unwrap_or(0));

            let mut machine = StateMachine::new(state);
            StorageHelper::new(&mut log, &mut machine)
                .get_initial_state()
                .await
                .unwrap();
            self.wait_for_snapshot_cleanup().await;
        }
    }

    /// A replaced snapshot is deleted by a thread, which a real restart would not outlive.
    async fn wait_for_snapshot_cleanup(&self) {
        while fs::read_dir(self.path().join("snapshots")).unwrap().count() > 1 {
            tokio::task::yield_now().await;
        }
    }

    async fn assert_is_rejected(&self, expected: &str) {
        self.assert_start_changes_nothing(expected).await;
        assert!(SurvivingNode::open(self.path()).await.is_err());
    }

    async fn assert_start_changes_nothing(&self, expected: &str) {
        let before = contents(self.path());
        let error = self.open().await.err().unwrap().to_string();

        assert!(error.contains(expected), "{error}");
        assert!(contents(self.path()) == before, "the start wrote");
    }

    fn last_repair(&self) -> Option<String> {
        let record = RepairRecord::load(self.path()).unwrap();
        record.last().map(|part| part.to_string())
    }
}

fn contents(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    if path.is_file() {
        return BTreeMap::from([(path.to_owned(), fs::read(path).unwrap())]);
    }

    let children = fs::read_dir(path).unwrap();
    let children = children.flat_map(|entry| contents(&entry.unwrap().path()));
    children.chain([(path.to_owned(), Vec::new())]).collect()
}

#[tokio::test]
async fn a_consistent_directory_keeps_its_log() {
    for (applied, snapshot) in [
        (Vec::new(), None),
        (history("11122"), Some(2)),
        (history("1112233"), Some(2)),
    ] {
        let dir = Directory::new(history("1112233"), applied).await;
        dir.assert_opens_as(Ends {
            snapshot,
            purged: None,
            last: log_id(3, 7),
        })
        .await;
    }
}

#[tokio::test]
async fn a_log_that_is_behind_the_state_continues_from_it() {
    for log in [Vec::new(), history("111"), history("11111")] {
        let dir = Directory::new(log, history("111122")).await;
        dir.assert_opens_as(Ends::rebased(6, log_id(2, 6))).await;
    }
}

#[tokio::test]
async fn a_snapshot_that_ends_before_the_purge_point_is_replaced() {
    let dir = Directory::new(history("111"), history("11111")).await;
    dir.purge(log_id(1, 5)).await;
    dir.assert_opens_as(Ends::rebased(5, log_id(1, 5))).await;
}

#[tokio::test]
async fn a_snapshot_that_is_ahead_of_the_state_is_installed() {
    let dir = Directory::new(history("1"), history("11")).await;
    dir.remove("state");
    dir.assert_opens_as(Ends::rebased(2, log_id(1, 2))).await;
}

#[tokio::test]
async fn a_truncation_that_a_crash_undid_is_repeated() {
    // The truncated entries can have a lower or a higher term than the committed ones.
    for log in ["11111", "1111111", "11133", "1113333"] {
        let dir = Directory::new(history(log), history("11122")).await;
        dir.lower_marker(log_id(1, 3));
        dir.assert_opens_as(Ends::rebased(5, log_id(2, 5))).await;
    }
}

#[tokio::test]
async fn a_fork_by_an_earlier_recovery_is_purged_and_later_entries_stay() {
    let mut log = history("11122333");
    log[4] = command(2, 4);

    for (applied, index) in [("1111", 4), ("1111233", 7)] {
        let dir = Directory::new(log.clone(), history(applied)).await;
        dir.assert_opens_as(Ends::rebased(index, log_id(3, 8)))
            .await;
    }

    // This recovery had no effect, because the state was past both of its entries.
    for (applied, index) in [("11111", 5), ("111111", 6)] {
        let dir = Directory::new(log[..=5].to_vec(), history(applied)).await;
        dir.assert_opens_as(Ends::rebased(index, log_id(1, index)))
            .await;
    }
}

#[tokio::test]
async fn an_entry_lost_by_a_purge_is_skipped_only_if_the_state_has_it() {
    let dir = Directory::new(history("111111"), history("1111")).await;
    dir.purge(log_id(1, 2)).await.delete_entry(3);
    dir.assert_opens_as(Ends::rebased(4, log_id(1, 6))).await;

    let dir = Directory::new(history("111111"), history("11")).await;
    dir.purge(log_id(1, 2)).await.delete_entry(3);
    dir.assert_is_rejected("entry 3 is missing").await;
}

#[tokio::test]
async fn lost_synced_data_is_never_repaired() {
    let dir = Directory::new(history("111"), history("11111")).await;
    dir.remove("log");
    dir.assert_is_rejected("shorter than it was").await;

    fs::remove_file(dir.path().join("marker")).unwrap();
    dir.assert_is_rejected("vote was lost").await;

    let dir = Directory::new(history("11111"), history("111")).await;
    dir.purge(log_id(1, 4)).await;
    dir.assert_is_rejected("purged up to index 4").await;

    let dir = Directory::new(history("1111111"), history("11122")).await;
    dir.assert_is_rejected("contradicts the state").await;
}

#[tokio::test]
async fn recovery_appends_after_a_state_that_is_ahead_of_the_log() {
    let dir = Directory::new(history("111"), history("111111")).await;
    let survivor = SurvivingNode::open(dir.path()).await.unwrap();
    assert_eq!(survivor.last_write_ms(), Some(6));
    survivor.make_sole_member(Vec::new()).await.unwrap();
    dir.wait_for_snapshot_cleanup().await;

    let Storage { mut log, state, .. } = dir.open().await.unwrap();
    let entries = log
        .get_log_reader()
        .await
        .try_get_log_entries(..)
        .await
        .unwrap();
    let ids: Vec<_> = entries.iter().map(|entry| entry.log_id).collect();
    assert_eq!(ids, [7, 8, 9].map(|index| log_id(9, index)));
    assert_eq!(state.snapshot_log_id(), Some(log_id(1, 6)));
}

/// Returns a directory whose log ends at index 3, with a membership in which this node has `role`
/// and does not vote. Only the log has the cluster version.
async fn outside_the_voters(role: Role, version: u32) -> Directory {
    let nodes = BTreeMap::from([
        (
            1,
            Member {
                role,
                ..Member::default()
            },
        ),
        (2, Member::default()),
    ]);
    let membership = Membership::new(vec![BTreeSet::from([2])], nodes).unwrap();
    let raise = wire::Command {
        format: version,
        ..Default::default()
    };

    let mut entries = history("111");
    entries[2].payload = EntryPayload::Normal(Command(raise.encode_to_vec().into()));
    entries[3].payload = EntryPayload::Membership(membership);

    Directory::new(entries, history("1")).await
}

#[tokio::test]
async fn recovering_a_non_voter_requires_cluster_version_7() {
    let dir = outside_the_voters(Role::NonVoter, 6).await;
    let error = SurvivingNode::open(dir.path()).await.err().unwrap();
    assert!(error.to_string().contains("requires version 7"), "{error}");

    let dir = outside_the_voters(Role::NonVoter, 7).await;
    let survivor = SurvivingNode::open(dir.path()).await.unwrap();
    assert!(survivor.is_non_voter() && survivor.can_fence());
    assert_eq!(survivor.complete_until_ms(), None);
}

/// With a voter's role, the node's promotion has not finished.
#[tokio::test]
async fn a_recovery_point_counts_only_if_the_log_reaches_it() {
    for role in [Role::NonVoter, Role::Voter] {
        let dir = outside_the_voters(role, 7).await;

        for (recorded, expected) in [
            (log_id(1, 3), Some(9)),
            (log_id(1, 4), None),
            (log_id(2, 3), None),
        ] {
            completeness::save(dir.path(), 9, &recorded).unwrap();
            let survivor = SurvivingNode::open(dir.path()).await.unwrap();

            assert!(survivor.is_non_voter());
            assert_eq!(survivor.complete_until_ms(), expected);
        }
    }
}
