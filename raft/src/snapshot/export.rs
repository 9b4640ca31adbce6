//! Streams a snapshot directory as chunks. The reading thread waits for a slow receiver, so only a
//! few chunks are in memory at a time.

use std::{
    io::{self, Read},
    path::Path,
};

use bytes::{Bytes, BytesMut};
use fs_err::File;
use futures_util::Stream;
use tenure_platform::blocking::{self, BlockingSender, spawn_blocking};
use tenure_proto::internal::{
    Blank, SnapshotChunk, SnapshotData, SnapshotFile, SnapshotHeader, snapshot_chunk::Part,
};
use tokio_stream::wrappers::ReceiverStream;

use super::{SnapshotDir, list_files, wire_checksum};
use crate::{
    codec,
    limits::{FORMAT, SNAPSHOT_CHUNK_BYTES, SNAPSHOT_CHUNKS_QUEUED},
    types::Vote,
};

type ChunkSender = BlockingSender<io::Result<SnapshotChunk>>;

/// Returns a snapshot's header. [`export`] fills in the file and byte counts.
pub fn header(snapshot: &SnapshotDir, cluster_id: [u8; 16], vote: &Vote) -> SnapshotHeader {
    let meta = snapshot.meta();
    SnapshotHeader {
        format: FORMAT,
        cluster_id: Bytes::copy_from_slice(&cluster_id),
        vote: Some(codec::vote_to_proto(vote)),
        last_log_id: meta.last_log_id.as_ref().map(codec::log_id_to_proto),
        last_membership: Some(codec::stored_membership_to_proto(&meta.last_membership)),
        file_count: 0,
        total_bytes: 0,
    }
}

/// Streams a snapshot: the header, then each file's name, data and checksum, then an end marker.
/// The directory is kept until the stream is dropped. Must be called inside the Tokio runtime;
/// files are read on a blocking thread.
pub fn export(
    snapshot: SnapshotDir,
    header: SnapshotHeader,
) -> impl Stream<Item = io::Result<SnapshotChunk>> + Send + Unpin + use<> {
    let (chunks, queue) = blocking::channel(SNAPSHOT_CHUNKS_QUEUED);
    spawn_blocking(move || {
        if let Err(StopReason::Failed(error)) = send_all(snapshot.path(), header, &chunks) {
            // The receiver may already have been dropped.
            let _ = chunks.send(Err(error), None);
        }
    });
    ReceiverStream::new(queue)
}

enum StopReason {
    /// The receiver was dropped.
    ReceiverGone,
    Failed(io::Error),
}

impl From<io::Error> for StopReason {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

fn send_all(
    dir: &Path,
    mut header: SnapshotHeader,
    chunks: &ChunkSender,
) -> Result<(), StopReason> {
    let mut list = Vec::new();
    header.total_bytes = 0;
    for name in list_files(dir)? {
        let size_bytes = fs_err::metadata(dir.join(&name))?.len();
        header.total_bytes += size_bytes;
        list.push(SnapshotFile { name, size_bytes });
    }
    header.file_count = list.len() as u64;
    send(chunks, Part::Header(header))?;
    for file in list {
        send_file(dir, file, chunks)?;
    }
    send(chunks, Part::End(Blank {}))
}

fn send_file(dir: &Path, file: SnapshotFile, chunks: &ChunkSender) -> Result<(), StopReason> {
    let mut source = File::open(dir.join(&file.name))?;
    let mut remaining = file.size_bytes;
    send(chunks, Part::File(file))?;

    let mut file_checksum = crc32fast::Hasher::new();
    while remaining > 0 {
        let size = remaining.min(SNAPSHOT_CHUNK_BYTES as u64);
        let mut bytes = BytesMut::zeroed(size as usize);
        source.read_exact(&mut bytes)?;
        file_checksum.update(&bytes);
        send(
            chunks,
            Part::Data(SnapshotData {
                crc32: wire_checksum(crc32fast::hash(&bytes)),
                bytes: bytes.freeze(),
            }),
        )?;
        remaining -= size;
    }

    send(
        chunks,
        Part::FileEnd(wire_checksum(file_checksum.finalize())),
    )
}

fn send(chunks: &ChunkSender, part: Part) -> Result<(), StopReason> {
    chunks
        .send(Ok(SnapshotChunk { part: Some(part) }), None)
        .map_err(|_| StopReason::ReceiverGone)
}
