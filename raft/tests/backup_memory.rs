//! Checks that backups use bounded memory: saving a 128 MiB state and restoring it must each add at
//! most 16 MiB.

#![allow(unsafe_code)]
#![allow(clippy::expect_used, clippy::panic, clippy::print_stdout)]

use std::{fs, path::Path};

use bytes::Bytes;
use futures_util::StreamExt;
use prost::Message;
use tempfile::TempDir;
use tenure_proto::internal::SwapIn;
use tenure_raft::backup::{self, BackupFrame, Decoder};

mod memory;
use memory::{
    CLUSTER, ENTRY_BYTES, apply, assert_bounded_memory, dir_to_fill, entry, fill_in_child_process,
    open, rows,
};

const STATE_BYTES: usize = 128 << 20;
const CHUNK_BYTES: usize = 1 << 20;
const RESTORE: [u8; 16] = [9; 16];

/// Runs in the child process. Fills the state, backs it up, and writes the backup into the state in
/// chunks, as the upload for a restore does. The last step of the restore is left to the parent
/// process, which measures it: the `SwapIn` message that activates the restore, and its log index,
/// are passed in the files `swap` and `index`.
async fn fill(dir: &Path) {
    let (state, mut machine) = open(dir);
    let (mut rng_state, mut index) = (0x9e37_79b9_7f4a_7c15, 0);
    for _ in 0..STATE_BYTES / ENTRY_BYTES {
        index += 1;
        apply(
            &mut machine,
            entry(index, rows(index, &mut rng_state), None),
        )
        .await;
    }
    let mut frames = backup::save(state.view().expect("view"), CLUSTER, ());
    let (mut decoder, mut unstaged, mut chunks) = (Decoder::default(), Vec::new(), 0_u64);
    let mut sha256 = Bytes::new();
    loop {
        let frame = frames.next().await.transpose().expect("frame");
        let ended = frame.is_none();
        unstaged.extend_from_slice(&frame.clone().unwrap_or_default());
        decoder.push(&frame.unwrap_or_default());
        while let Some(part) = decoder.next_frame().expect("part") {
            if let BackupFrame::End(summary) = part {
                sha256 = Bytes::copy_from_slice(&summary.sha256);
            }
        }
        while unstaged.len() >= CHUNK_BYTES || (ended && !unstaged.is_empty()) {
            let chunk: Vec<u8> = unstaged.drain(..unstaged.len().min(CHUNK_BYTES)).collect();
            // Keys of uploaded chunks: the tag 3, the restore's ID and the chunk's number.
            let key = [&[3][..], &RESTORE, &chunks.to_be_bytes()].concat();
            (index, chunks) = (index + 1, chunks + 1);
            apply(&mut machine, entry(index, vec![(key, chunk)], None)).await;
        }
        if ended {
            break;
        }
    }
    let activation = SwapIn {
        restore_id: Bytes::from_static(&RESTORE),
        pieces: chunks,
        sha256,
        ..SwapIn::default()
    };
    fs::write(dir.join("swap"), activation.encode_to_vec()).expect("write");
    fs::write(dir.join("index"), (index + 1).to_string()).expect("write");
    state.flush().expect("flush");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system: heavy load"]
async fn a_backup_of_128_mib_takes_at_most_16_mib_of_memory() {
    if let Some(dir) = dir_to_fill() {
        return fill(Path::new(&dir)).await;
    }
    let dir = TempDir::new().expect("dir");
    fill_in_child_process(dir.path());
    let activation = fs::read(dir.path().join("swap")).expect("read the restore message");
    let activation = SwapIn::decode(activation.as_slice()).expect("decode the restore message");
    let index = fs::read_to_string(dir.path().join("index")).expect("index");
    let index = index.parse().expect("a number");

    let (state, mut machine) = open(dir.path());
    // Warm up, so that the code pages that a save uses are already resident.
    let mut warm_up = backup::save(state.view().expect("view"), CLUSTER, ());
    assert!(warm_up.next().await.is_some() && warm_up.next().await.is_some());
    drop(warm_up);
    assert_bounded_memory("save", async {
        let mut frames = backup::save(state.view().expect("view"), CLUSTER, ());
        let mut bytes = 0;
        while let Some(frame) = frames.next().await {
            bytes += frame.expect("frame").len();
        }
        assert!(bytes > STATE_BYTES, "{bytes}");
    })
    .await;
    assert_bounded_memory("restore", async {
        apply(&mut machine, entry(index, Vec::new(), Some(activation))).await;
    })
    .await;
    assert_eq!(state.view().expect("view").restores(), 1);
}
