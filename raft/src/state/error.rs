//! Errors of the state and its views.

use std::{io, path::PathBuf};

use thiserror::Error;

use crate::{codec::CodecError, damage};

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
    /// Generations (state databases) exist, but the file that names the current one does not.
    #[error(
        "state/CURRENT is missing or unreadable; move the data directory aside and join the \
         cluster as a new node"
    )]
    CurrentLost,
    /// The current generation's directory is missing.
    #[error(
        "state/{0} is missing; move the data directory aside and join the cluster as a new node"
    )]
    GenerationLost(String),
    /// A snapshot's content does not match its metadata.
    #[error("the snapshot's content does not match its metadata")]
    SnapshotMismatch,
    /// The manifest in this directory lacks flushed files. The text starts like RocksDB's for damage.
    #[error("Corruption: the manifest in {} ends early", .0.display())]
    ShortManifest(PathBuf),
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

impl StateError {
    /// Returns whether the state's files are damaged or missing.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Self::CurrentLost | Self::GenerationLost(_)) || damage::is_damage(self)
    }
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
