//! Transactions on a single node: conflicts and disk usage.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant as Clock},
};

use bytes::Bytes;
use tenure_raft::{
    batch::SubmitError,
    clock::SystemClock,
    limits::LOG_BYTES_MAX,
    node::{Node, NodeConfig, TokensOnly},
    options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES, Timing},
    state::NoObserver,
    tls::PeerTlsOptions,
    txn::{Op, ReadSet, Txn},
};
use tenure_testing::time_limit;
use tokio::time::Instant;

const ROUNDS: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(20);

/// Starts an active single-node cluster.
async fn active_node(dir: &Path) -> Node {
    let config = NodeConfig {
        data_dir: dir.to_owned(),
        name: "alone".to_owned(),
        peer_listen: Some("127.0.0.1:0".parse().expect("an address")),
        peer_address: "127.0.0.1:1".to_owned(),
        api_address: "http://127.0.0.1:2".to_owned(),
        seeds: Vec::new(),
        timing: Timing::default(),
        snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
        trailing_entries: TRAILING_ENTRIES,
        cache_bytes: tenure_raft::rocks::STATE_CACHE_BYTES,
        clock: Arc::new(SystemClock),
        tls: PeerTlsOptions::default(),
    };
    let routes = tonic::service::Routes::default();
    let node = Node::start(config, Arc::new(NoObserver), Arc::new(TokensOnly), routes);
    let node = node.await.expect("a node");
    node.bootstrap().await.expect("bootstrap");
    node.set_unsealed(true).await;
    let deadline = Clock::now() + time_limit(TIMEOUT);
    while node.activate().await.is_err() {
        assert!(Clock::now() < deadline, "not active in time");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let raised = node
        .raise_to_minimum(Default::default(), deadline.into())
        .await;
    raised.expect("the minimum cluster version");
    node
}

async fn wait_until(description: &str, condition: impl Fn() -> bool) {
    let deadline = Clock::now() + time_limit(TIMEOUT);
    while !condition() {
        assert!(
            Clock::now() < deadline,
            "timed out waiting until {description}"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns the size of the files under `path`.
fn disk_usage(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(files) => files.flatten().map(|file| disk_usage(&file.path())).sum(),
        Err(_) => path.metadata().map_or(0, |metadata| metadata.len()),
    }
}

/// Reads and writes one key, against the current state.
async fn write(node: Node, key: Bytes) -> Result<u64, SubmitError> {
    let revision = node.view().expect("a view").revision();
    let txn = Txn {
        read_revision: revision,
        reads: ReadSet {
            keys: vec![key.clone()],
            ranges: Vec::new(),
        },
        ops: vec![Op::Put {
            key,
            value: Bytes::from_static(b"v"),
            create_revision: None,
        }],
        ..Txn::default()
    };
    node.submit(txn, Instant::now() + time_limit(TIMEOUT)).await
}

/// A conflict must be reported only once the conflicting write is applied. Otherwise the retry
/// would read a stale state and conflict again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conflict_is_reported_after_the_change_is_applied() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = active_node(dir.path()).await;
    let mut conflicts = 0;
    for round in 0..ROUNDS {
        // Each round has its own key and two writers, so the loser's retry cannot conflict.
        let key = Bytes::from(format!("\x02key {round}"));
        let writers = [0, 1].map(|_| {
            let (node, key) = (node.clone(), key.clone());
            tokio::spawn(async move {
                match write(node.clone(), key.clone()).await {
                    Err(SubmitError::Conflict) => write(node, key).await.map(|_| true),
                    first => first.map(|_| false),
                }
            })
        });
        for writer in writers {
            let written = writer.await.expect("a writer");
            conflicts += usize::from(written.unwrap_or_else(|e| panic!("round {round}: {e}")));
        }
    }
    assert!(conflicts > 0, "no transactions conflicted");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system: heavy load"]
async fn large_entries_are_purged_by_size() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = active_node(dir.path()).await;
    let put = Op::Put {
        key: Bytes::from_static(b"\x02large"),
        value: Bytes::from(vec![7; 1 << 20]),
        create_revision: None,
    };
    // Write twice the log's size limit, in far fewer than `TRAILING_ENTRIES` entries, so that only
    // the size limit can cause a purge.
    for _ in 0..2 * LOG_BYTES_MAX / (1 << 20) {
        let txn = Txn {
            ops: vec![put.clone()],
            ..Txn::default()
        };
        node.submit(txn, Instant::now() + time_limit(TIMEOUT))
            .await
            .expect("a write");
    }
    let log = dir.path().join("log");
    wait_until("the log is purged", || disk_usage(&log) <= LOG_BYTES_MAX).await;
    let view = node.view().expect("a view");
    assert_eq!(
        view.mod_revision(b"\x02large").expect("a read"),
        Some(view.revision())
    );
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system: heavy load"]
async fn a_quiet_node_frees_the_obsolete_files_of_its_snapshot() {
    const LIVE_MIB: u64 = 24;
    let dir = tempfile::tempdir().expect("a directory");
    let node = active_node(dir.path()).await;
    // Each snapshot flushes one more copy of the rows. The fourth file starts a compaction, which
    // is still running when the last snapshot links all four.
    for _ in 0..4 {
        for row in 0..LIVE_MIB {
            let txn = Txn {
                ops: vec![Op::Put {
                    key: Bytes::from(format!("\x02row {row}")),
                    value: Bytes::from(vec![7; 1 << 20]),
                    create_revision: None,
                }],
                ..Txn::default()
            };
            let written = node.submit(txn, Instant::now() + time_limit(TIMEOUT)).await;
            written.expect("a write");
        }
        let applied = node.view().expect("a view").applied_index();
        node.snapshot().await;
        let is_taken = || node.status().expect("a status").snapshot_index >= Some(applied);
        wait_until("the snapshot is taken", is_taken).await;
    }
    let snapshots = dir.path().join("snapshots");
    let has_shrunk = || disk_usage(&snapshots) < (3 * LIVE_MIB) << 20;
    wait_until("the snapshot is replaced", has_shrunk).await;
    node.shutdown().await;
}
