//! The reasons why a log does not open.

use std::{io, path::PathBuf};

use thiserror::Error;

use crate::codec::CodecError;

/// Something durable that the log lacks, or cannot prove to have. The node may have promised it to a
/// quorum, so it must not vote.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Loss {
    /// Fsynced entries are missing.
    #[error(
        "the Raft log is shorter than it was: it was durable up to index {marker}, and now ends at \
         {}. The disk lost data, or this is an older copy of the data directory",
        found.map_or_else(|| "nothing".to_owned(), |found| found.to_string())
    )]
    Shorter {
        /// Last index that was durable.
        marker: u64,
        /// Last index found.
        found: Option<u64>,
    },
    /// The fsynced vote is missing. Voting again could elect two leaders in one term.
    #[error("this node's Raft vote was lost")]
    Vote,
    /// An entry differs from the one that the marker or a tail records.
    #[error("the log entry at index {index} has term {found}, but was stored with term {marker}")]
    Mismatch {
        /// Index of the entry.
        index: u64,
        /// Term in the marker or the tail.
        marker: u64,
        /// Term in the log.
        found: u64,
    },
    /// Without a sound manifest, an unreadable table file may have held any change.
    #[error("the Raft log's manifest is damaged, and so is one of its table files")]
    Table,
    /// The tails may have held the only copy of the last entries.
    #[error(
        "the files `tail-0` and `tail-1` are both missing or damaged, so the Raft log may lack its \
         last entries"
    )]
    Tails,
    /// The marker at this path has this problem.
    #[error("the log marker {} is {}, so the Raft log cannot be verified", .0.display(), .1)]
    Marker(PathBuf, &'static str),
}

/// An error from opening the log.
#[derive(Debug, Error)]
pub enum LogError {
    /// The log has lost data.
    #[error(transparent)]
    Lost(#[from] Loss),
    /// Data is undecodable or was written by a newer version.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A file operation failed.
    #[error("log: {0}")]
    Io(#[from] io::Error),
    /// A RocksDB error.
    #[error("log: {0}")]
    Rocks(#[from] rocksdb::Error),
}
