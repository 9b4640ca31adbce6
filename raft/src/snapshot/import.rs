//! Writes a stream of chunks to a snapshot directory. It verifies the cluster ID, format, file
//! names, sizes, counts and checksums, and finally the metadata and every block of the database
//! itself. An unfinished directory is removed.

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
};

use fs_err::File;
use tenure_platform::blocking::spawn_blocking;
use tenure_proto::internal::{
    SnapshotChunk, SnapshotData, SnapshotFile, SnapshotHeader, snapshot_chunk::Part,
};
use thiserror::Error;

use super::{SnapshotDir, read_meta, unused_path, wire_checksum};
use crate::{
    codec::{self, CodecError},
    data_dir::{
        damage::verify_checksums,
        database_dir::{self, is_snapshot_file},
        files,
        layout::INCOMING_DIR,
    },
    limits::{SNAPSHOT_CHUNK_BYTES, SNAPSHOT_FILES_MAX},
    rocks,
    state::error::StateError,
    types::{SnapshotMeta, Vote},
};

/// An error from receiving a snapshot.
#[derive(Debug, Error)]
pub enum ImportError {
    /// Sent by a node of another cluster.
    #[error("the snapshot belongs to another cluster")]
    OtherCluster,
    /// A message is undecodable or has a newer format.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A file name is not allowed. The name is untrusted, so it is not included.
    #[error("the snapshot contains a file with an invalid name")]
    FileName,
    /// A chunk arrived out of order.
    #[error("unexpected snapshot chunk: {0}")]
    Unexpected(&'static str),
    /// A size or count differs from the declared one, or exceeds a limit.
    #[error("invalid snapshot size: {0}")]
    Size(&'static str),
    /// The data was corrupted in transit.
    #[error("snapshot checksum mismatch")]
    Checksum,
    /// The content is unreadable or does not match the header.
    #[error("invalid snapshot, probably because the sender's copy is damaged: {0}")]
    State(#[from] StateError),
    /// A file operation failed.
    #[error("snapshot: {0}")]
    Io(#[from] io::Error),
}

/// A snapshot that is being received.
pub struct SnapshotImport {
    /// The partly written directory. Moved to a blocking thread during a push. Stays `None` if that
    /// push fails or is cancelled.
    staging: Option<Staging>,
}

impl SnapshotImport {
    /// Begins receiving the snapshot that `header` describes.
    pub fn begin(
        data_dir: &Path,
        cluster_id: [u8; 16],
        header: &SnapshotHeader,
    ) -> Result<Self, ImportError> {
        Ok(Self {
            staging: Some(Staging::new(data_dir, cluster_id, header)?),
        })
    }

    /// Processes the next chunk after the header. The import cannot continue after an error.
    pub async fn push(&mut self, chunk: SnapshotChunk) -> Result<(), ImportError> {
        let mut staging = self.take()?;
        let (staging, result) = blocking(move || {
            let result = staging.accept(chunk);
            (staging, result)
        })
        .await?;
        result?;
        self.staging = Some(staging);
        Ok(())
    }

    /// Syncs and verifies the directory after the last chunk. Unless it is installed, the directory
    /// is deleted with its last handle, because a snapshot that Raft did not accept must not be
    /// found at the next start.
    pub async fn finish(mut self) -> Result<(Vote, SnapshotMeta, SnapshotDir), ImportError> {
        let staging = self.take()?;
        blocking(move || staging.finish()).await?
    }

    fn take(&mut self) -> Result<Staging, ImportError> {
        self.staging
            .take()
            .ok_or(ImportError::Unexpected("a chunk after a failure"))
    }
}

async fn blocking<T: Send + 'static>(
    operation: impl FnOnce() -> T + Send + 'static,
) -> Result<T, io::Error> {
    spawn_blocking(operation).await.map_err(io::Error::other)
}

/// The file that is being received.
struct PartialFile {
    file: File,
    left_bytes: u64,
    checksum: crc32fast::Hasher,
}

struct Staging {
    dir: PathBuf,
    cluster_id: [u8; 16],
    vote: Vote,
    meta: SnapshotMeta,
    files_left: u64,
    bytes_left: u64,
    receiving: Option<PartialFile>,
    ended: bool,
    /// Set once a `SnapshotDir` owns the directory.
    released: bool,
}

impl Drop for Staging {
    fn drop(&mut self) {
        if self.released {
            return;
        }
        if let Err(error) = database_dir::remove(&self.dir) {
            tracing::warn!(%error, "failed to remove a partial snapshot; it will be removed at the next start");
        }
    }
}

impl Staging {
    fn new(
        data_dir: &Path,
        cluster_id: [u8; 16],
        header: &SnapshotHeader,
    ) -> Result<Self, ImportError> {
        codec::check_format("snapshot", header.format)?;
        if header.cluster_id != cluster_id.as_slice() {
            return Err(ImportError::OtherCluster);
        }
        if header.file_count > SNAPSHOT_FILES_MAX {
            return Err(ImportError::Size("too many files"));
        }

        let vote = header.vote.as_ref().ok_or(CodecError::Missing {
            what: "vote of a snapshot",
        })?;
        let meta = codec::snapshot_meta_from_proto(header)?;

        let dir = unused_path(&data_dir.join(INCOMING_DIR), "");
        files::create_private_dir(&dir)?;

        Ok(Self {
            dir,
            cluster_id,
            vote: codec::vote_from_proto(vote),
            meta,
            files_left: header.file_count,
            bytes_left: header.total_bytes,
            receiving: None,
            ended: false,
            released: false,
        })
    }

    fn accept(&mut self, chunk: SnapshotChunk) -> Result<(), ImportError> {
        if self.ended {
            return Err(ImportError::Unexpected("data after the end marker"));
        }
        match chunk.part {
            Some(Part::File(file)) => self.begin_file(&file),
            Some(Part::Data(data)) => self.write(&data),
            Some(Part::FileEnd(checksum)) => self.end_file(checksum),
            Some(Part::End(_)) => self.end(),
            Some(Part::Header(_)) => Err(ImportError::Unexpected("a second header")),
            None => Err(ImportError::Unexpected("an empty chunk")),
        }
    }

    fn begin_file(&mut self, file: &SnapshotFile) -> Result<(), ImportError> {
        if self.receiving.is_some() {
            return Err(ImportError::Unexpected(
                "a new file before the previous one ended",
            ));
        }
        if !is_snapshot_file(&file.name) {
            return Err(ImportError::FileName);
        }

        self.files_left = self
            .files_left
            .checked_sub(1)
            .ok_or(ImportError::Size("more files than declared"))?;
        self.bytes_left = self
            .bytes_left
            .checked_sub(file.size_bytes)
            .ok_or(ImportError::Size("more bytes than declared"))?;

        self.receiving = Some(PartialFile {
            // A second file of the same name fails here.
            file: files::create_private_file(&self.dir.join(&file.name))?,
            left_bytes: file.size_bytes,
            checksum: crc32fast::Hasher::new(),
        });
        Ok(())
    }

    fn write(&mut self, data: &SnapshotData) -> Result<(), ImportError> {
        let Some(receiving) = &mut self.receiving else {
            return Err(ImportError::Unexpected("data outside of a file"));
        };
        if data.bytes.is_empty() || data.bytes.len() > SNAPSHOT_CHUNK_BYTES {
            return Err(ImportError::Size("an empty or oversized chunk"));
        }
        if wire_checksum(crc32fast::hash(&data.bytes)) != data.crc32 {
            return Err(ImportError::Checksum);
        }
        receiving.left_bytes = receiving
            .left_bytes
            .checked_sub(data.bytes.len() as u64)
            .ok_or(ImportError::Size("a file is longer than declared"))?;
        receiving.checksum.update(&data.bytes);
        receiving.file.write_all(&data.bytes)?;
        Ok(())
    }

    fn end_file(&mut self, checksum: u32) -> Result<(), ImportError> {
        let Some(receiving) = self.receiving.take() else {
            return Err(ImportError::Unexpected("a file end without a file"));
        };
        if receiving.left_bytes != 0 {
            return Err(ImportError::Size("a file is shorter than declared"));
        }
        if wire_checksum(receiving.checksum.finalize()) != checksum {
            return Err(ImportError::Checksum);
        }
        receiving.file.sync_all()?;
        Ok(())
    }

    fn end(&mut self) -> Result<(), ImportError> {
        if self.receiving.is_some() {
            return Err(ImportError::Unexpected(
                "the end marker before the last file ended",
            ));
        }
        if self.files_left != 0 || self.bytes_left != 0 {
            return Err(ImportError::Size("fewer files or bytes than declared"));
        }
        self.ended = true;
        Ok(())
    }

    fn finish(mut self) -> Result<(Vote, SnapshotMeta, SnapshotDir), ImportError> {
        if !self.ended {
            return Err(ImportError::Size("the stream was truncated"));
        }
        files::sync_dir(&self.dir)?;

        let db = rocks::open_read_only(&self.dir).map_err(StateError::from)?;
        let meta = read_meta(&db, &self.cluster_id)?;
        if meta != self.meta {
            return Err(StateError::SnapshotMismatch.into());
        }

        // The stream's checksums cover only what the sender read, which may have been damaged already.
        verify_checksums(&db).map_err(StateError::from)?;

        let snapshot = SnapshotDir::from_received(self.dir.clone(), meta);
        self.released = true;
        Ok((self.vote, self.meta.clone(), snapshot))
    }
}
