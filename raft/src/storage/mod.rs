//! Opens a data directory: its log, its state and its snapshot, reconciled with each other.
//!
//! The three become durable independently. Raft applies an entry once a quorum has stored it, which
//! need not include this node, so a flush can make the state durable ahead of the log. Code that
//! reads or extends the log must therefore get it from [`open`] or [`inspect`].

mod reconcile;
#[cfg(test)]
mod tests;

use std::{io, path::Path, sync::Arc};

use bytes::Bytes;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use tenure_platform::{blocking::spawn_blocking, reached};

pub use self::reconcile::OpenError;
use self::reconcile::{Repairs, reconcile};
use crate::{
    log::{LogReader, LogStore},
    state::{AppliedInfo, ApplyObserver, State, StateMachine, StoredStates},
    types::{LogId, StoredMembership, Vote},
};

/// An open data directory. The log continues the state, and the snapshot covers all purged entries.
pub(crate) struct Storage {
    pub log: LogStore,
    pub state: State,
}

/// The content that a data directory has once it is reconciled.
pub(crate) struct Inspection {
    /// The position of the state.
    pub applied: AppliedInfo,
    /// The membership at that position.
    pub membership: StoredMembership,
    /// The cluster version at that position.
    pub cluster_version: u32,
    /// The ID of the last recovery up to that position, or 0.
    pub last_recovery: u64,
    /// The encoded result of the last state check up to that position, or nothing.
    pub last_check: Bytes,
    /// Whether the node has found damage in its state.
    pub is_damaged: bool,
    /// The last entry in the state or the log.
    pub last: Option<LogId>,
    pub vote: Option<Vote>,
    /// The log. Only its entries after `applied` and up to `last` are valid.
    pub log: LogReader,
}

/// Opens a data directory or creates an empty one, and repairs it. A repair that a crash interrupts
/// is completed by the next call.
pub(crate) async fn open(
    data_dir: &Path,
    cluster_id: [u8; 16],
    observer: Arc<dyn ApplyObserver>,
) -> Result<Storage, OpenError> {
    let data_dir = data_dir.to_owned();
    let opened = spawn_blocking(move || {
        let log = LogStore::open(&data_dir)?;
        let state = State::open(&data_dir, cluster_id, observer)?;
        Ok::<_, OpenError>(Storage { log, state })
    });
    let mut storage = opened.await.map_err(io::Error::other)??;

    let mut reader = storage.log.get_log_reader().await;
    let applied = storage.state.view()?.applied_record().log_id;
    let repairs = reconcile(&mut reader, applied, storage.state.snapshot_log_id()).await?;
    storage.repair(&repairs).await?;

    Ok(storage)
}

/// Returns what [`open`] would find, or its error, without writing anything. Blocks.
pub(crate) async fn inspect(
    data_dir: &Path,
    cluster_id: [u8; 16],
) -> Result<Inspection, OpenError> {
    let mut log = LogReader::open_read_only(data_dir)?;
    let StoredStates { state, snapshot } = StoredStates::read(data_dir, &cluster_id)?;
    let repairs = reconcile(&mut log, state.applied.log_id, snapshot.applied.log_id).await?;

    let newest = if repairs.installs_snapshot {
        snapshot
    } else {
        state
    };
    let bounds = log.bounds();
    let last = match repairs.rebase {
        Some(rebase) if !rebase.keeps_later_entries => Some(rebase.onto),
        _ => bounds.last,
    };

    Ok(Inspection {
        applied: newest.applied.info(),
        membership: newest.membership,
        cluster_version: newest.applied.cluster_version,
        last_recovery: newest.last_recovery,
        last_check: newest.last_check,
        is_damaged: newest.is_damaged,
        last,
        vote: bounds.vote,
        log,
    })
}

impl Storage {
    /// Makes the repairs. The snapshot is durable before the log loses any entry.
    async fn repair(&mut self, repairs: &Repairs) -> io::Result<()> {
        let mut machine = StateMachine::new(self.state.clone());

        if repairs.installs_snapshot
            && let Some(stored) = machine.get_current_snapshot().await?
        {
            tracing::info!("completing an interrupted install of a Raft snapshot");

            let snapshot = stored.snapshot.clone();
            spawn_blocking(move || snapshot.verify())
                .await
                .map_err(io::Error::other)??;
            machine
                .install_snapshot(&stored.meta, stored.snapshot)
                .await?;
        }

        if repairs.builds_snapshot {
            tracing::info!("building a Raft snapshot to cover the entries that the log lacks");
            machine.get_snapshot_builder().await.build().await?;
        }

        if let Some(rebase) = repairs.rebase {
            reached("log rebased onto the state");
            tracing::warn!(
                index = rebase.onto.index(),
                "purging the Raft log up to the applied entry, because {}",
                rebase.reason
            );

            if !rebase.keeps_later_entries {
                self.log.truncate_after(Some(rebase.onto)).await?;
            }
            self.log.purge(rebase.onto).await?;
            self.log.sync().await?;
        }

        Ok(())
    }
}
