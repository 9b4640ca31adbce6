//! Tests of starts and recoveries on directories whose last entries are only in the tails.

use super::{damage::membership, *};
use crate::{log::tail, types::NodeId};

const ALONE: &[NodeId] = &[1];
const THREE: &[NodeId] = &[1, 2, 3];

/// Returns a crash image. Its state has applied entry 2, its marker has entry 4, and its tails have the
/// entries 5 to 7, of which the last two are of term 2.
async fn crashed(voters: &[NodeId]) -> Directory {
    let mut entries = history("1111122");
    entries[0].payload = EntryPayload::Membership(membership(voters));
    let dir = Directory::new(entries[..4].to_vec(), entries[..3].to_vec()).await;

    let mut log = LogStore::open_unchecked(dir.path()).unwrap();
    log.create_tails().await;
    for entry in entries.drain(4..) {
        log.save_committed(Some(log_id(1, 3))).await.unwrap();
        log.blocking_append([entry]).await.unwrap();
    }
    let image = log.crash_image();
    log.close();

    dir.remove("log");
    for name in ["log", "marker"].into_iter().chain(tail::FILES) {
        fs::rename(image.path().join(name), dir.path().join(name)).unwrap();
    }
    dir
}

fn complete() -> Ends {
    Ends {
        snapshot: Some(2),
        purged: None,
        last: log_id(2, 7),
    }
}

impl Directory {
    fn remove_files(&self, names: &[&str]) {
        for name in names {
            fs::remove_file(self.path().join(name)).unwrap();
        }
    }

    /// Returns what the recovery has reported, and the last entry that it has kept.
    async fn recover(&self) -> (Option<LogFault>, u64) {
        let survivor = SurvivingNode::open(self.path()).await.unwrap();
        let (fault, last) = (survivor.log_fault(), survivor.last_index());
        survivor.make_sole_member(Vec::new()).await.unwrap();

        let mut log = self.open().await.unwrap().log;
        let entries = log.get_log_reader().await.try_get_log_entries(3..).await;
        let mut ids = entries.unwrap().into_iter().map(|entry| entry.log_id);
        let kept = ids.rfind(|id| id.committed_leader_id().term <= 2);
        assert_eq!(kept.index().unwrap_or(2), last);

        (fault, last)
    }
}

#[tokio::test]
async fn a_crash_needs_no_repair() {
    let dir = crashed(THREE).await;

    dir.assert_opens_as(complete()).await;
    assert_eq!(dir.last_repair(), None);
}

#[tokio::test]
async fn a_lost_tail_is_replaced_and_reported() {
    let dir = crashed(THREE).await;
    dir.remove_files(&["tail-0"]);

    dir.assert_opens_as(complete()).await;
    assert_eq!(dir.last_repair().as_deref(), Some("log tail"));
    assert!(dir.path().join("tail-0").exists());
}

#[tokio::test]
async fn a_state_is_rebuilt_up_to_the_end_of_the_tails() {
    let dir = crashed(THREE).await;
    fs::write(dir.path().join("state/gen-1/CURRENT"), "damaged").unwrap();

    dir.assert_opens_as(complete()).await;
    assert_eq!(dir.last_repair().as_deref(), Some("state"));
}

#[tokio::test]
async fn a_recovery_keeps_the_entries_in_the_tails() {
    assert_eq!(crashed(THREE).await.recover().await, (None, 7));

    let dir = crashed(ALONE).await;
    dir.remove_files(&["marker"]);
    assert_eq!(dir.recover().await, (Some(LogFault::UnknownLoss(8)), 7));
}

#[tokio::test]
async fn a_recovery_counts_the_entries_in_the_tails_as_lost_after_a_gap() {
    let dir = crashed(ALONE).await;
    dir.remove("log");
    dir.assert_start_changes_nothing("shorter than it was")
        .await;

    assert_eq!(dir.recover().await, (Some(LogFault::LostEntries(3..=7)), 2));
    assert!(dir.path().join("damaged-log/9/tail-1").exists());
    let log = dir.open().await.unwrap().log;
    assert_eq!(log.committed(), Some(log_id(1, 2)));
}

#[tokio::test]
async fn without_both_tails_a_start_refuses_and_a_recovery_admits_an_unknown_loss() {
    let dir = crashed(ALONE).await;
    dir.remove_files(&tail::FILES);
    dir.assert_start_changes_nothing("both missing or damaged")
        .await;

    assert_eq!(dir.recover().await, (Some(LogFault::UnknownLoss(5)), 4));
}
