//! Tests of the history against a bucket that can deny reads and deletions.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::{StreamExt, stream};

use super::*;

#[derive(Default)]
struct State {
    /// Whether each file is intact.
    files: BTreeMap<String, bool>,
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
        self.state().files.insert(name.to_owned(), true);
        self.verify(name, 1).await.map(|()| 1)
    }

    async fn verify(&self, name: &str, _: u64) -> Result<(), String> {
        let state = self.state();
        let is_verified = !state.denies_read && state.files[name];
        is_verified.then_some(()).ok_or("unreadable".to_owned())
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
    let history = History::new(names(), Box::new(bucket.clone()), Counter::default());
    (history, bucket)
}

async fn attempt(history: &History, time: u64) -> Result<Snapshot, String> {
    match history.clean_up().await? {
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
async fn failed_attempts_leave_one_file_and_displace_no_snapshot() {
    let (history, bucket) = history_of(&[(10, true), (20, true)]);
    bucket.deny_rule(true, true);
    for time in 30..35 {
        attempt(&history, time).await.unwrap_err();
        assert_eq!(bucket.times().await, [10, 20, 30]);
    }
    bucket.deny_rule(false, false);
    let snapshot = attempt(&history, 40).await.unwrap();
    history.apply_retention(&snapshot, 3).await.unwrap();
    assert_eq!(bucket.times().await, [10, 20, 40]);
    attempt(&history, 50).await.unwrap();
    assert_eq!(bucket.times().await, [10, 20, 40, 50]);
}

#[tokio::test]
async fn a_leftover_that_cannot_be_deleted_counts_once_it_is_verified() {
    let (history, bucket) = history_of(&[]);
    bucket.deny_rule(true, true);
    attempt(&history, 10).await.unwrap_err();
    bucket.deny_rule(false, true);
    assert_eq!(attempt(&history, 20).await.unwrap().time, 10);
    bucket.deny_rule(false, false);
    attempt(&history, 30).await.unwrap();
    assert_eq!(bucket.times().await, [10, 30]);
}

#[tokio::test]
async fn a_suspect_file_is_retained_only_if_it_proves_intact() {
    for (is_intact, expected) in [(false, [10, 30]), (true, [20, 30])] {
        let (history, bucket) = history_of(&[(10, true), (20, is_intact)]);
        bucket.deny_rule(true, false);
        assert_eq!(history.resume(30).await, Ok(None));
        bucket.deny_rule(false, false);
        let snapshot = attempt(&history, 30).await.unwrap();
        history.apply_retention(&snapshot, 2).await.unwrap();
        assert_eq!(bucket.times().await, expected);
    }
}
