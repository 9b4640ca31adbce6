//! Tests of snapshot export and import: a 64 MiB state transfers intact, and modified streams are
//! rejected.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use openraft::{
    EntryPayload, RaftSnapshotBuilder,
    storage::{RaftStateMachine, Snapshot},
};
use prost::Message;
use tempfile::TempDir;
use tenure_proto::internal::{self, SnapshotChunk, SnapshotHeader, snapshot_chunk::Part};

use super::*;
use crate::{
    codec::CodecError,
    data_dir::layout::{INCOMING_DIR, SNAPSHOTS_DIR},
    state::{NoObserver, State, StateMachine},
    types::{Command, Entry, LogId, Vote},
};

const CLUSTER: [u8; 16] = [7; 16];
const ROW_BYTES: usize = 64 << 10;

/// Returns deterministic pseudo-random bytes.
fn pseudo_random_bytes(seed: u64, bytes: usize) -> Bytes {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut out = Vec::with_capacity(bytes + 8);
    while out.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        out.extend_from_slice(&state.to_le_bytes());
    }
    out.truncate(bytes);
    out.into()
}

fn row(index: u64) -> Entry {
    let put = internal::Put {
        key: Bytes::from([b"\x02".as_slice(), &index.to_be_bytes()].concat()),
        value: pseudo_random_bytes(index, ROW_BYTES),
        create_revision: None,
    };
    let command = internal::Command {
        format: 1,
        time_ms: index,
        first_revision: index,
        transactions: vec![internal::Transaction {
            operations: vec![internal::Operation {
                operation: Some(internal::operation::Operation::Put(put)),
            }],
        }],
        swap_in: None,
        time_ahead_ms: 0,
    };
    Entry {
        log_id: LogId::new(2.into(), index),
        payload: EntryPayload::Normal(Command(command.encode_to_vec().into())),
    }
}

fn open(dir: &Path) -> (State, StateMachine) {
    let state = State::open(dir, CLUSTER, Arc::new(NoObserver)).unwrap();
    (state.clone(), StateMachine::new(state))
}

/// Returns a snapshot with `rows` rows, and its chunks, starting with the header.
async fn exported(dir: &Path, rows: u64) -> (SnapshotDir, Vec<SnapshotChunk>) {
    let (_, mut machine) = open(dir);
    for index in 1..=rows {
        let item = stream::iter([Ok((row(index), None))]);
        machine.apply(item).await.unwrap();
    }
    let mut builder = machine.get_snapshot_builder().await;
    let Snapshot { snapshot, .. } = builder.build_snapshot().await.unwrap();
    let vote = Vote::new_committed(2, 1);
    let chunks = export(snapshot.clone(), header(&snapshot, CLUSTER, &vote))
        .map(|chunk| chunk.unwrap())
        .collect()
        .await;
    (snapshot, chunks)
}

fn first_header(chunks: &[SnapshotChunk]) -> SnapshotHeader {
    match &chunks[0].part {
        Some(Part::Header(header)) => header.clone(),
        _ => panic!("a stream starts with its header"),
    }
}

async fn import(
    dir: &Path,
    header: &SnapshotHeader,
    chunks: &[SnapshotChunk],
) -> Result<(Vote, SnapshotMeta, SnapshotDir), ImportError> {
    let mut import = SnapshotImport::begin(dir, CLUSTER, header)?;
    for chunk in &chunks[1..] {
        import.push(chunk.clone()).await?;
    }
    import.finish().await
}

/// Returns the position and content of the n-th data chunk.
fn data(chunks: &mut [SnapshotChunk], nth: usize) -> (usize, &mut internal::SnapshotData) {
    chunks
        .iter_mut()
        .enumerate()
        .filter_map(|(position, chunk)| match &mut chunk.part {
            Some(Part::Data(data)) => Some((position, data)),
            _ => None,
        })
        .nth(nth)
        .unwrap()
}

#[tokio::test]
async fn transfers_64_mib_state_intact() {
    const ROWS: u64 = 1024;
    let (from, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (snapshot, chunks) = exported(from.path(), ROWS).await;
    let header = first_header(&chunks);
    assert!(header.total_bytes >= ROWS * ROW_BYTES as u64);
    let (state, mut machine) = open(to.path());
    let (vote, meta, received) = import(to.path(), &header, &chunks).await.unwrap();
    assert_eq!(vote, Vote::new_committed(2, 1));
    assert_eq!(&meta, snapshot.meta());
    machine.install_snapshot(&meta, received).await.unwrap();
    let count = |dir| files::names_in(&to.path().join(dir)).unwrap().len();
    assert_eq!((count(INCOMING_DIR), count(SNAPSHOTS_DIR)), (0, 1));
    let view = state.view().unwrap();
    assert_eq!((view.revision(), view.time_ms()), (ROWS, ROWS));
    for index in 1..=ROWS {
        let key = [b"\x02".as_slice(), &index.to_be_bytes()].concat();
        let record = view.get(&key).unwrap().unwrap();
        assert!(
            record.value == pseudo_random_bytes(index, ROW_BYTES),
            "row {index}"
        );
        assert_eq!(record.mod_revision, index);
    }
}

#[tokio::test]
async fn modified_streams_are_rejected() {
    let (from, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_, chunks) = exported(from.path(), 40).await;
    let good = first_header(&chunks);
    let (_keep_open, _machine) = open(to.path());
    let import_error = async |header: &SnapshotHeader, chunks: &[SnapshotChunk]| {
        let error = import(to.path(), header, chunks).await.unwrap_err();
        let incoming = files::names_in(&to.path().join(INCOMING_DIR)).unwrap();
        assert!(incoming.is_empty(), "a rejected snapshot must be removed");
        error
    };
    let flip = |data: &mut internal::SnapshotData| {
        let mut bytes = data.bytes.to_vec();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x10;
        data.bytes = bytes.into();
    };

    let mut flipped = chunks.clone();
    flip(data(&mut flipped, 2).1);
    let error = import_error(&good, &flipped).await;
    assert!(matches!(error, ImportError::Checksum));
    // Fix the chunk's checksum, so that only the file's checksum fails.
    let changed = data(&mut flipped, 2).1;
    changed.crc32 = crc32fast::hash(&changed.bytes);
    let error = import_error(&good, &flipped).await;
    assert!(matches!(error, ImportError::Checksum));

    let mut shorter = chunks.clone();
    let position = data(&mut shorter, 1).0;
    shorter.remove(position);
    let error = import_error(&good, &shorter).await;
    assert!(matches!(error, ImportError::Size(_)));
    for length in [1, 2, chunks.len() / 2, chunks.len() - 1] {
        let error = import_error(&good, &chunks[..length]).await;
        assert!(matches!(error, ImportError::Size(_)), "cut at {length}");
    }
    let mut header_and_last_chunk_only = chunks[..1].to_vec();
    header_and_last_chunk_only.push(chunks[chunks.len() - 1].clone());
    let error = import_error(&good, &header_and_last_chunk_only).await;
    assert!(matches!(error, ImportError::Size(_)));
    let mut longer = chunks.clone();
    longer.push(chunks[1].clone());
    let error = import_error(&good, &longer).await;
    assert!(matches!(error, ImportError::Unexpected(_)));

    for name in [
        "../x.sst",
        "/etc/passwd",
        "a/b",
        "..",
        "",
        "CURRENT/../1.sst",
        "LOCK",
        "1.log",
    ] {
        let mut renamed = chunks.clone();
        if let Some(Part::File(file)) = &mut renamed[1].part {
            file.name = name.to_owned();
        }
        let error = import_error(&good, &renamed).await;
        assert!(matches!(error, ImportError::FileName), "{name}");
    }

    let mut header = good.clone();
    header.cluster_id = Bytes::from_static(&[8; 16]);
    let error = import_error(&header, &chunks).await;
    assert!(matches!(error, ImportError::OtherCluster));
    let mut header = good.clone();
    header.format += 1;
    let error = import_error(&header, &chunks).await;
    assert!(matches!(
        error,
        ImportError::Codec(CodecError::NewerFormat { .. })
    ));
    // Intact, but the header describes another state.
    let mut header = good.clone();
    header.last_log_id = Some(internal::LogId { term: 2, index: 41 });
    let error = import_error(&header, &chunks).await;
    assert!(matches!(
        error,
        ImportError::State(StateError::SnapshotMismatch)
    ));
    import(to.path(), &good, &chunks).await.unwrap();
}

#[tokio::test]
async fn content_from_another_cluster_is_rejected() {
    let (from, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_, chunks) = exported(from.path(), 1).await;
    let mut header = first_header(&chunks);
    header.cluster_id = Bytes::from_static(&[8; 16]);
    let mut import = SnapshotImport::begin(to.path(), [8; 16], &header).unwrap();
    for chunk in &chunks[1..] {
        import.push(chunk.clone()).await.unwrap();
    }
    assert!(matches!(
        import.finish().await,
        Err(ImportError::State(StateError::OtherCluster))
    ));
}

#[tokio::test]
async fn uninstalled_snapshot_is_deleted() {
    let (from, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_, chunks) = exported(from.path(), 1).await;
    let (_, _, received) = import(to.path(), &first_header(&chunks), &chunks)
        .await
        .unwrap();
    let path = received.path().to_owned();
    assert!(path.starts_with(to.path().join(INCOMING_DIR)));
    drop(received);
    let deadline =
        std::time::Instant::now() + tenure_testing::time_limit(std::time::Duration::from_secs(20));
    while path.exists() {
        assert!(
            std::time::Instant::now() < deadline,
            "the directory was not removed"
        );
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}

/// The stream's own checksums are valid, because the sender computes them from the damaged file.
#[tokio::test]
async fn damage_in_any_block_of_a_table_is_rejected() {
    /// RocksDB does not read all bytes of the footer.
    const FOOTER_BYTES: usize = 53;
    let sender = TempDir::new().unwrap();
    let receiver = TempDir::new().unwrap();
    let (snapshot, intact) = exported(sender.path(), 4).await;

    let names = list_files(snapshot.path()).unwrap();
    let table = snapshot
        .path()
        .join(names.iter().find(|name| is_table(name)).unwrap());
    let original = fs::read(&table).unwrap();

    // The filter, the index and the properties follow the rows.
    let in_rows = (0..4 * ROW_BYTES).step_by(ROW_BYTES / 2);
    let in_metadata = (4 * ROW_BYTES..original.len() - FOOTER_BYTES).step_by(23);

    let mut accepted = Vec::new();
    for offset in in_rows.chain(in_metadata) {
        let mut damaged = original.clone();
        damaged[offset] ^= 1;
        fs::write(&table, damaged).unwrap();

        let chunks: Vec<_> = export(snapshot.clone(), first_header(&intact))
            .map(Result::unwrap)
            .collect()
            .await;
        if import(receiver.path(), &first_header(&chunks), &chunks)
            .await
            .is_ok()
        {
            accepted.push(offset);
        }
    }

    assert!(accepted.is_empty(), "{accepted:?} of {}", original.len());
}
