//! Checks that snapshots use bounded memory: building, sending, receiving and installing 256 MiB
//! (or `TENURE_SNAPSHOT_MIB`) must add at most 16 MiB.

#![allow(unsafe_code)]
#![allow(clippy::expect_used, clippy::panic, clippy::print_stdout)]

use std::{env, path::Path};

use bytes::Bytes;
use futures_util::StreamExt;
use openraft::{
    RaftSnapshotBuilder,
    storage::{RaftStateMachine, Snapshot},
};
use prost::Message;
use tempfile::TempDir;
use tenure_proto::internal::{SnapshotChunk, snapshot_chunk::Part};
use tenure_raft::{
    snapshot::{self, SnapshotImport},
    types::Vote,
};

mod memory;
use memory::{
    CLUSTER, ENTRY_BYTES, apply, assert_bounded_memory, dir_to_fill, entry, fill_in_child_process,
    open, rows,
};

const STATE_MIB: usize = 256;

/// Returns the size of the state to send.
fn state_bytes() -> usize {
    let configured = env::var("TENURE_SNAPSHOT_MIB").ok();
    let configured = configured.and_then(|mib| mib.parse().ok());
    configured.unwrap_or(STATE_MIB) << 20
}

async fn fill(dir: &Path) {
    let (state, mut machine) = open(dir);
    let mut rng_state = 0x9e37_79b9_7f4a_7c15;
    for index in 1..=(state_bytes() / ENTRY_BYTES) as u64 {
        apply(
            &mut machine,
            entry(index, rows(index, &mut rng_state), None),
        )
        .await;
    }
    state.flush().expect("flush");
}

/// Encodes and decodes a chunk, as the transport would.
fn over_the_wire(chunk: SnapshotChunk) -> SnapshotChunk {
    let bytes = Bytes::from(chunk.encode_to_vec());
    SnapshotChunk::decode(bytes).expect("a chunk")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system: heavy load"]
async fn a_snapshot_of_256_mib_takes_at_most_16_mib_of_memory() {
    if let Some(dir) = dir_to_fill() {
        return fill(Path::new(&dir)).await;
    }
    let (from, to) = (TempDir::new().expect("dir"), TempDir::new().expect("dir"));
    fill_in_child_process(from.path());
    let (_, mut sender) = open(from.path());
    let (state, mut receiver) = open(to.path());
    assert_bounded_memory("snapshot", async {
        let mut builder = sender.get_snapshot_builder().await;
        let Snapshot { snapshot, .. } = builder.build_snapshot().await.expect("build");
        let header = snapshot::header(&snapshot, CLUSTER, &Vote::new_committed(1, 1));
        let mut chunks = snapshot::export(snapshot, header);
        let Some(Ok(SnapshotChunk {
            part: Some(Part::Header(header)),
        })) = chunks.next().await
        else {
            panic!("a stream starts with its header");
        };
        assert!(header.total_bytes as usize >= state_bytes());
        let mut import = SnapshotImport::begin(to.path(), CLUSTER, &header).expect("begin");
        while let Some(chunk) = chunks.next().await {
            let chunk = over_the_wire(chunk.expect("chunk"));
            import.push(chunk).await.expect("push");
        }
        let (_, meta, received) = import.finish().await.expect("finish");
        receiver
            .install_snapshot(&meta, received)
            .await
            .expect("install");
        assert_eq!(
            state.applied().index,
            meta.last_log_id.map_or(0, |id| id.index())
        );
    })
    .await;
}
