//! Tests with a compaction of the log that does not finish.

use std::sync::mpsc;

use openraft::storage::RaftLogStorage;
use rocksdb::{Cache, CompactionDecision, DB};
use tempfile::TempDir;
use tenure_testing::HANG_LIMIT;
use tokio::{sync::watch, task::spawn_blocking, time::timeout};

use super::{LogStore, append, log_id, terms_and_indexes};
use crate::rocks;

struct BlockedLog {
    /// Dropping this resumes the compaction. It comes first, because closing the log waits for that.
    _blocker: mpsc::Sender<()>,
    log: LogStore,
    _dir: TempDir,
}

impl BlockedLog {
    /// Returns a log whose first compaction has started and is blocked.
    async fn new() -> Self {
        let (blocker, unblocked) = mpsc::channel();
        let (started, mut has_started) = watch::channel(false);
        let mut options = rocks::log_options().unwrap();
        options.set_compaction_filter("blocked", move |_: u32, _: &[u8], _: &[u8]| {
            started.send_replace(true);
            let _ = unblocked.recv();
            CompactionDecision::Keep
        });

        let dir = TempDir::new().unwrap();
        let mut blocked = Self {
            _blocker: blocker,
            log: LogStore::open_with(&crate::storage::CheckedLog::assume(dir.path()), &options)
                .unwrap(),
            _dir: dir,
        };

        // Eight files start a compaction.
        for _ in 0..8 {
            blocked.append_and_purge().await;
            blocked.log.db().flush().unwrap();
        }
        let start = timeout(HANG_LIMIT, has_started.changed()).await;
        start.expect("no compaction started").unwrap();

        blocked
    }

    /// Appends an entry and purges all earlier ones.
    async fn append_and_purge(&mut self) {
        let last = self.log.last_index();
        append(&mut self.log, 1, last + 1..last + 2).await;
        self.log.purge(log_id(1, last)).await.unwrap();
    }
}

#[tokio::test]
async fn purges_do_not_make_appends_wait_for_a_compaction() {
    let mut blocked = BlockedLog::new().await;

    // RocksDB delays writes at 64 files in level 0. A flush can cover two purges.
    for round in 0..128 {
        let appended = timeout(HANG_LIMIT, blocked.append_and_purge()).await;
        assert!(appended.is_ok(), "append {round} is blocked");
    }

    let last = blocked.log.last_index();
    assert_eq!(terms_and_indexes(&mut blocked.log).await, [(1, last)]);
}

#[tokio::test]
async fn the_state_is_compacted_while_the_log_is() {
    let _blocked = BlockedLog::new().await;

    let compaction = spawn_blocking(|| {
        let dir = TempDir::new().unwrap();
        let options = rocks::state_options(&Cache::new_lru_cache(1 << 20)).unwrap();
        let state = DB::open(&options, dir.path()).unwrap();
        state.put("key", "value").unwrap();

        state.compact_range(Some("a"), Some("z"));
        state.live_files().unwrap()
    });
    let compacted = timeout(HANG_LIMIT, compaction).await;

    let files = compacted.expect("the compaction is blocked").unwrap();
    assert_ne!(files[0].level, 0);
}

#[tokio::test]
async fn delayed_and_stopped_writes_are_reported_as_a_stall() {
    let blocked = BlockedLog::new().await;
    assert!(!blocked.log.stats().unwrap().is_stalled);

    for trigger in [
        "level0_slowdown_writes_trigger",
        "level0_stop_writes_trigger",
    ] {
        blocked.log.db().set_options(&[(trigger, "8")]).unwrap();
        assert!(blocked.log.stats().unwrap().is_stalled, "{trigger}");
    }
}
