//! The reasons why a data directory does not open, each with its remedy.

use std::{io, path::PathBuf};

use thiserror::Error;

use crate::{
    data_dir::fault::Fault,
    log::{LogError, Loss},
    state::StateError,
};

const REJOIN: &str = "Move the data directory aside and join the cluster as a new node";
const OR_RECOVER: &str = "If this is the only node, run `tenure operator raft recover` instead: see \
                          docs/operations/damaged-nodes.md#repair-a-single-node";
const OR_RESTORE: &str = "If this is the only node, restore a snapshot: see \
                          docs/operations/damaged-nodes.md#repair-a-single-node";

/// Why a data directory has no plan. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// A leader has contradicted a committed entry. The node must not serve its history.
    #[error(
        "this node stopped because its leader's log contradicts an entry that it has committed. Keep \
         this data directory, which may have the only copy of acknowledged writes. If a majority \
         still serves, join it as a new node. Otherwise choose the history to keep: see \
         docs/operations/damaged-nodes.md#the-leader-contradicts-a-node"
    )]
    Forked,
    /// The log has lost synced entries, its vote or its marker.
    #[error("{0}. {REJOIN}. {OR_RECOVER}")]
    Lost(Loss),
    /// No verified copy includes the log's damaged entries.
    #[error(
        "the Raft log is damaged, and no intact state or Raft snapshot includes the affected \
         entries: {0}. {REJOIN}. {OR_RECOVER}"
    )]
    LogDamaged(Fault),
    /// The state is damaged, and cannot be rebuilt.
    #[error(
        "the state is damaged, and the intact Raft snapshot and log entries do not add up to it: \
         {0}. {REJOIN}. {OR_RESTORE}"
    )]
    StateDamaged(Fault),
    /// Only a lack of space prevents the rebuild of the state.
    #[error(
        "the state is damaged: {fault}. Its rebuild needs {} bytes of free space, and the disk has \
         {}. No data is lost: enlarge the volume, and try again",
        space.needed, space.free
    )]
    NoSpace {
        /// The state's fault.
        fault: Fault,
        /// The space in question.
        space: Space,
    },
    /// The state's cluster ID is not the node's.
    #[error(
        "the state belongs to another cluster than the file `node` names. That file is damaged, or \
         the directory mixes the files of two nodes. {REJOIN}. {OR_RESTORE}"
    )]
    OtherCluster,
    /// Neither the state nor the snapshot reaches the log's purge point, given here.
    #[error(
        "the Raft log was purged up to index {0}, but the state and its intact Raft snapshot end \
         earlier. {REJOIN}. {OR_RESTORE}"
    )]
    StateBehindLog(u64),
    /// The synced entries after this index cannot follow the state.
    #[error("the Raft log contradicts the state after index {0}. {REJOIN}. {OR_RESTORE}")]
    Contradiction(u64),
    /// A recovery has no state, no snapshot and no first entry to continue from.
    #[error(
        "nothing can be recovered: the start of the Raft log is damaged or missing, and no state or \
         Raft snapshot includes it. Keep the data directory, and recover another member or restore a \
         snapshot"
    )]
    NothingLeft,
    /// The log has lost data, which the node may have promised to other members.
    #[error(
        "this node's Raft log is damaged or has lost data, and its cluster has other members. \
         Recover one of those instead. {REJOIN}. If no member can be recovered, restore a snapshot"
    )]
    OtherMembers,
}

/// The disk space for a rebuild of the state, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub(super) needed: u64,
    pub(super) free: u64,
}

/// An error from opening a data directory.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The directory is not safe to open.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// This directory has a fault that its survey did not find.
    #[error("the data in {} is damaged: {}. {REJOIN}. {OR_RESTORE}", .0.display(), .1)]
    Damaged(PathBuf, Fault),
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The state cannot be opened.
    #[error(transparent)]
    State(#[from] StateError),
    /// A disk operation failed, or with [`io::ErrorKind::WouldBlock`], another process has the lock.
    #[error("failed to open the data directory: {0}")]
    Io(#[from] io::Error),
}
