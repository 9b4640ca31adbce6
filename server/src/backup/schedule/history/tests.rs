//! Tests of the history against a bucket that can deny reads and deletions.

use std::sync::Arc;

use futures_util::{StreamExt, stream};

use tenure_raft::backup::FormatError;

use super::*;

const INTERVAL: u64 = 10;

#[derive(Default)]
struct State {
    /// Whether each file is intact.
    files: BTreeMap<String, bool>,
    /// Files that cannot be read, whatever their content.
    archived: BTreeSet<String>,
    /// Files that have valid checksums and an undecodable record.
    undecodable: BTreeSet<String>,
    reads: usize,
    writes_undecodable: bool,
    corrupts_writes: bool,
    denies_read: bool,
    denies_delete: bool,
}

#[derive(Clone, Default)]
struct Bucket(Arc<Mutex<State>>);

impl Bucket {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn deny_rule(&self, read: bool, delete: bool) {
        let mut state = self.state();
        (state.denies_read, state.denies_delete) = (read, delete);
    }

    async fn times(&self) -> Vec<u64> {
        let snapshots = names().snapshots(self.list("").await.unwrap());
        snapshots.iter().map(|snapshot| snapshot.time).collect()
    }
}

#[tonic::async_trait]
impl Destination for Bucket {
    fn locate(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn list(&self, _: &str) -> Result<Vec<(String, u64)>, String> {
        let state = self.state();
        Ok(state.files.keys().map(|name| (name.clone(), 1)).collect())
    }

    async fn store(&self, name: &str, _: Content) -> Result<u64, String> {
        let is_intact = !self.state().corrupts_writes;
        self.state().files.insert(name.to_owned(), is_intact);
        if self.state().writes_undecodable {
            self.state().undecodable.insert(name.to_owned());
        }

        let verified = self.verify(name, 1).await;
        verified.map(|()| 1).map_err(|error| error.to_string())
    }

    async fn verify(&self, name: &str, _: u64) -> Result<(), VerifyError> {
        let mut state = self.state();
        state.reads += 1;

        if state.denies_read || state.archived.contains(name) {
            return Err("unreadable".to_owned().into());
        }
        if state.undecodable.contains(name) {
            return Err(VerifyError::Undecodable("a record".to_owned()));
        }

        (state.files[name].then_some(())).ok_or(FormatError::Checksum.into())
    }

    async fn delete(&self, name: &str) -> Result<(), String> {
        let mut state = self.state();
        if state.denies_delete {
            return Err("denied".to_owned());
        }
        state.files.remove(name);
        Ok(())
    }
}

fn names() -> Names {
    Names::new("a", [0; 16])
}

/// Returns a history whose bucket has a file for each time, which is intact or not.
fn history_of(files: &[(u64, bool)]) -> (History, Bucket) {
    let bucket = Bucket::default();
    let file = |&(time, is_intact): &(u64, bool)| (names().format(time).unwrap(), is_intact);
    bucket.state().files = files.iter().map(file).collect();
    (activate(&bucket), bucket)
}

/// Returns the history of a node that has just become active.
fn activate(bucket: &Bucket) -> History {
    History::new(names(), Box::new(bucket.clone()), Counter::default())
}

async fn save_and_prune(history: &History, time: u64, retain: u64) {
    let snapshot = attempt(history, time).await.unwrap();
    history
        .apply_retention(&snapshot, retain, Duration::MAX)
        .await
        .unwrap();
}

async fn attempt(history: &History, time: u64) -> Result<Snapshot, String> {
    match history.clean_up(time - INTERVAL).await? {
        Some(snapshot) => Ok(snapshot),
        None => history.store(time, stream::empty().boxed()).await,
    }
}

#[tokio::test]
async fn only_a_verified_file_is_resumed_from() {
    let (history, bucket) = history_of(&[(10, false), (20, false), (30, true), (99, true)]);
    assert_eq!(history.resume(50).await.unwrap().unwrap().time, 30);
    assert_eq!(history.resume(25).await, Ok(None));
    bucket.deny_rule(true, true);
    assert_eq!(history.resume(50).await, Ok(None));
}

#[tokio::test]
async fn retention_spares_the_verified_snapshot_and_later_ones() {
    for (retain, expected) in [
        (1, &[40, 90][..]),
        (3, &[20, 30, 40, 90]),
        (4, &[10, 20, 30, 40, 90]),
        (99, &[10, 20, 30, 40, 90]),
    ] {
        let (history, bucket) = history_of(&[30, 10, 90, 20].map(|time| (time, true)));
        let snapshot = attempt(&history, 40).await.unwrap();
        history
            .apply_retention(&snapshot, retain, Duration::MAX)
            .await
            .unwrap();
        assert_eq!(bucket.times().await, expected, "retain {retain}");
    }
}

#[tokio::test]
async fn unreadable_uploads_are_kept_one_per_interval() {
    let (history, bucket) = history_of(&[(10, true), (20, true)]);
    bucket.deny_rule(true, false);
    for time in 30..45 {
        attempt(&history, time).await.unwrap_err();
    }
    assert_eq!(bucket.times().await, [10, 20, 30, 40]);
    bucket.deny_rule(false, false);
    let snapshot = attempt(&history, 45).await.unwrap();
    history
        .apply_retention(&snapshot, 3, Duration::MAX)
        .await
        .unwrap();
    assert_eq!(bucket.times().await, [20, 30, 40]);
}

#[tokio::test]
async fn damaged_uploads_leave_one_file_and_displace_no_snapshot() {
    let (history, bucket) = history_of(&[(10, true), (20, true)]);
    bucket.state().corrupts_writes = true;
    for (time, denies_delete, left) in [(30, false, 30), (31, false, 31), (50, true, 31)] {
        bucket.deny_rule(false, denies_delete);
        attempt(&history, time).await.unwrap_err();
        assert_eq!(bucket.times().await, [10, 20, left]);
    }
    bucket.deny_rule(false, false);
    bucket.state().corrupts_writes = false;
    let snapshot = attempt(&history, 60).await.unwrap();
    history
        .apply_retention(&snapshot, 3, Duration::MAX)
        .await
        .unwrap();
    assert_eq!(bucket.times().await, [10, 20, 60]);
}

#[tokio::test]
async fn an_archived_snapshot_is_kept_until_retention_reaches_it() {
    let (history, bucket) = history_of(&[(10, true), (20, true)]);
    bucket.state().archived.insert(names().format(20).unwrap());
    assert_eq!(history.resume(30).await, Ok(None));
    for (time, expected) in [
        (30, &[10, 20, 30][..]),
        (40, &[10, 20, 30, 40]),
        (50, &[30, 40, 50]),
    ] {
        let snapshot = attempt(&history, time).await.unwrap();
        history
            .apply_retention(&snapshot, 3, Duration::MAX)
            .await
            .unwrap();
        assert_eq!(bucket.times().await, expected);
    }
}

#[tokio::test]
async fn a_suspect_file_is_retained_only_if_it_proves_intact() {
    for (is_intact, expected) in [(false, [10, 30]), (true, [20, 30])] {
        let (history, bucket) = history_of(&[(10, true), (20, is_intact)]);
        bucket.deny_rule(true, false);
        assert_eq!(history.resume(30).await, Ok(None));
        bucket.deny_rule(false, false);
        let snapshot = attempt(&history, 30).await.unwrap();
        history
            .apply_retention(&snapshot, 2, Duration::MAX)
            .await
            .unwrap();
        assert_eq!(bucket.times().await, expected);
    }
}

#[tokio::test]
async fn undecodable_snapshots_are_kept_one_per_interval_and_reported() {
    let (history, bucket) = history_of(&[(10, true)]);
    bucket.state().writes_undecodable = true;

    for time in 20..35 {
        attempt(&history, time).await.unwrap_err();
    }
    assert_eq!(bucket.times().await, [10, 20, 30]);
    assert_eq!(bucket.state().reads, 4, "each file is read twice");
    assert!(history.is_latest_undecodable());

    bucket.state().writes_undecodable = false;
    attempt(&history, 40).await.unwrap();
    assert!(!history.is_latest_undecodable());
}

#[tokio::test]
async fn undecodable_snapshots_displace_no_snapshot_in_later_runs_or_after_a_failover() {
    for failover_time in [None, Some(50), Some(60), Some(70)] {
        let (mut history, bucket) = history_of(&[(10, true), (20, true)]);
        bucket.state().writes_undecodable = true;
        attempt(&history, 30).await.unwrap_err();
        attempt(&history, 40).await.unwrap_err();
        bucket.state().writes_undecodable = false;

        for (time, expected) in [
            (50, &[10, 20, 30, 40, 50][..]),
            (60, &[20, 30, 40, 50, 60]),
            (70, &[50, 60, 70]),
        ] {
            if failover_time == Some(time) {
                history = activate(&bucket);
                history.resume(time).await.unwrap();
            }

            save_and_prune(&history, time, 3).await;
            assert_eq!(bucket.times().await, expected, "{failover_time:?}");
        }
    }
}

#[tokio::test]
async fn damaged_and_unreadable_files_of_another_node_displace_no_snapshot() {
    let (history, bucket) = history_of(&[(10, true), (20, false), (30, true), (40, true)]);
    bucket.state().archived.insert(names().format(30).unwrap());

    save_and_prune(&history, 50, 3).await;

    assert_eq!(bucket.times().await, [10, 30, 40, 50]);
}

#[tokio::test]
async fn older_files_are_read_once_and_only_before_a_deletion() {
    let (history, bucket) = history_of(&[(10, true), (20, true), (30, true)]);

    for (time, older_reads) in [(40, 0), (50, 2), (60, 0)] {
        bucket.state().reads = 0;
        save_and_prune(&history, time, 4).await;

        assert_eq!(bucket.state().reads, 1 + older_reads, "{time}");
    }
}

#[tokio::test]
async fn files_that_there_was_no_time_to_verify_do_not_count() {
    let (history, bucket) = history_of(&[(10, true), (20, true)]);

    let snapshot = attempt(&history, 30).await.unwrap();
    history
        .apply_retention(&snapshot, 2, Duration::ZERO)
        .await
        .unwrap();

    assert_eq!(bucket.times().await, [10, 20, 30]);
}
