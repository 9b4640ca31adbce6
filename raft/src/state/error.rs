//! Errors of the state and its views.

use std::io;

use thiserror::Error;

use crate::{codec::CodecError, data_dir::fault::Fault};

/// An error from reading a view.
#[derive(Debug, Error)]
pub enum ViewError {
    /// A snapshot replaced this view's state. Open a new view.
    #[error("the state was replaced by a snapshot")]
    GenerationReplaced,
    /// A record cannot be decoded by this build.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A RocksDB or disk error.
    #[error("state: {0}")]
    Rocks(#[from] rocksdb::Error),
}

/// An error from opening or using the state.
#[derive(Debug, Error)]
pub enum StateError {
    /// The state has another cluster's ID, or none.
    #[error("the state belongs to another cluster")]
    OtherCluster,
    /// A fault that RocksDB does not report.
    #[error("{0}")]
    Damaged(#[from] Fault),
    /// A snapshot's content does not match its metadata.
    #[error("the snapshot's content does not match its metadata")]
    SnapshotMismatch,
    /// A staged backup differs from the one that was verified.
    #[error("failed to restore the staged backup: {0}")]
    Staged(String),
    /// A read failed, or the state is being replaced.
    #[error(transparent)]
    View(#[from] ViewError),
    /// A RocksDB error.
    #[error("state: {0}")]
    Rocks(#[from] rocksdb::Error),
    /// A file operation failed.
    #[error("state: {0}")]
    Io(#[from] io::Error),
}

impl From<StateError> for io::Error {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Io(error) => error,
            other => Self::other(other),
        }
    }
}

impl From<CodecError> for StateError {
    fn from(error: CodecError) -> Self {
        Self::View(ViewError::Codec(error))
    }
}
