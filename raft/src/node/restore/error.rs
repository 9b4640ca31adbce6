//! The errors of a restore.

use crate::{
    backup::{FormatError, staging::StagedError},
    batch::SubmitError,
    limits::{CORRECTIONS_CLUSTER_VERSION, RESTORE_BYTES_MAX},
};

/// An error from a restore. Nothing was restored, unless it is [`SubmitError::MaybeApplied`].
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// Another restore is in progress.
    #[error("another restore is in progress")]
    Busy,
    /// This node is not active.
    #[error("this node is not the active node")]
    NotActive,
    /// The chunks do not form a valid backup file.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// Members may not support the snapshot's data formats.
    #[error("the snapshot has cluster version {snapshot}, but the cluster is at version {cluster}")]
    ClusterVersionTooLow {
        /// Cluster version of the snapshot.
        snapshot: u32,
        /// Version of this cluster.
        cluster: u32,
    },
    /// Members may not support corrections.
    #[error(
        "credentials have changed since the snapshot, and only cluster version \
         {CORRECTIONS_CLUSTER_VERSION} can keep those changes"
    )]
    CorrectionsUnsupported,
    /// The snapshot exceeds the size limit.
    #[error("the snapshot exceeds the limit of {RESTORE_BYTES_MAX} bytes")]
    TooLarge,
    /// A member has too little free disk space.
    #[error(
        "not enough disk space on {member} for this restore: {free} bytes are free, \
         {needed} needed; nothing was restored. Free up space or enlarge the disk, then \
         retry"
    )]
    DiskFull {
        /// Name of the member.
        member: String,
        /// Free bytes.
        free: u64,
        /// Required bytes.
        needed: u64,
    },
    /// Leadership changed, and the staged chunks were lost.
    #[error("leadership changed during the restore, nothing was restored: {0}")]
    Lost(String),
    /// A record that the final transaction read was modified concurrently.
    #[error("the restore conflicted with a concurrent write; nothing was restored")]
    Changed,
    /// Committing the final entry or an earlier one failed.
    #[error(transparent)]
    Submit(#[from] SubmitError),
    /// A disk error or unreadable data.
    #[error("restore: {0}")]
    Failed(String),
}

impl From<StagedError> for RestoreError {
    fn from(error: StagedError) -> Self {
        match error {
            StagedError::Format(error) => Self::Format(error),
            StagedError::Missing(_) => Self::Lost(error.to_string()),
            StagedError::View(error) => Self::Failed(error.to_string()),
        }
    }
}
