//! Opens a data directory: its log, its state and its snapshot, reconciled with each other.
//!
//! The three become durable independently. Raft applies an entry once a quorum has stored it, which
//! need not include this node, so a flush can make the state durable ahead of the log. Code that
//! reads or extends the log must therefore get it from [`open`] or [`inspect`].

mod reconcile;
mod repair;
#[cfg(test)]
mod tests;

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use openraft::{
    LogIdOptionExt, RaftLogReader,
    storage::{RaftLogStorage, RaftStateMachine},
};
use tenure_platform::{blocking::spawn_blocking, reached};

pub use self::reconcile::OpenError;
use self::reconcile::{Repairs, check_vote, read_entry, reconcile};
use crate::{
    damage::is_damage,
    log::{self, LogReader, LogStore, Salvage, WalDamage},
    repair_record::RepairRecord,
    snapshot::VerifiedSnapshots,
    state::{AppliedInfo, ApplyObserver, State, StateMachine, StoredState, StoredStates},
    types::{LogId, StoredMembership, Vote},
};

/// An open data directory. The log continues the state, and the snapshot covers all purged entries.
pub(crate) struct Storage {
    pub log: LogStore,
    pub state: State,
    pub repair_record: Arc<RepairRecord>,
}

/// A data directory that is being opened.
#[derive(Clone)]
struct Directory {
    path: PathBuf,
    cluster_id: [u8; 16],
    observer: Arc<dyn ApplyObserver>,
    repair_record: Arc<RepairRecord>,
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
    let dir = Directory {
        path: data_dir.to_owned(),
        cluster_id,
        observer,
        repair_record: Arc::new(RepairRecord::load(data_dir)?),
    };

    let error = match dir.open().await {
        Ok(storage) => return Ok(storage),
        Err(error) => error,
    };

    let is_in_log = matches!(error, OpenError::Log(_)) || log::is_marked_damaged(data_dir);
    if is_in_log && is_damage(&error) && dir.repair_log(&error).await? {
        return dir.open().await;
    }
    Err(error)
}

impl Directory {
    async fn open(&self) -> Result<Storage, OpenError> {
        let log = self.run_blocking(|dir| {
            dir.reject_lost_data()?;
            Ok(LogStore::open(&dir.path)?)
        });
        let mut log = log.await?;
        let mut reader = log.get_log_reader().await;

        let mut storage = Storage {
            state: self.open_or_rebuild_state(&mut reader).await?,
            log,
            repair_record: Arc::clone(&self.repair_record),
        };

        let applied = storage.state.view()?.applied_record().log_id;
        let repairs = reconcile(&mut reader, applied, storage.state.snapshot_log_id()).await?;
        if storage.state.snapshot_log_id().is_none() {
            self.discard_damaged_snapshots(storage.state.clone())
                .await?;
        }
        storage.repair(&repairs).await?;

        match find_term_ends(&mut reader).await {
            Err(error) if is_damage(&error) => Err(error.into()),
            _ => Ok(storage),
        }
    }

    /// Fails if the log has lost synced entries or a vote. Opening it for writing would destroy what
    /// a recovery can still read. Blocks.
    fn reject_lost_data(&self) -> Result<(), OpenError> {
        // RocksDB reports a running server, whose files change while they are read.
        let _lock = match log::lock_out_writers(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            lock => lock?,
        };
        let vote = LogReader::open_read_only(&self.path)?.bounds().vote;

        // An unreadable state is rebuilt or reported later.
        if let Ok(stored) = StoredStates::read(&self.path, &self.cluster_id) {
            check_vote(vote, stored.last_log_id())?;
        }
        Ok(())
    }

    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, OpenError> + Send + 'static,
    ) -> Result<T, OpenError> {
        let dir = self.clone();
        spawn_blocking(move || work(&dir))
            .await
            .map_err(io::Error::other)?
    }
}

/// Reads the entries in which Raft will look for the ends of the terms. Damage to one can be repaired
/// now, but would fail Raft's start.
async fn find_term_ends(log: &mut LogReader) -> io::Result<()> {
    let bounds = log.bounds();
    let Some(last) = bounds.last.filter(|_| bounds.last != bounds.purged) else {
        return Ok(());
    };

    let first = read_entry(log, bounds.purged.next_index()).await?.log_id;
    log.get_key_log_ids(first..=last).await.map(drop)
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
    let last = match repairs.rebase {
        Some(rebase) if !rebase.keeps_later_entries => Some(rebase.onto),
        _ => log.bounds().last,
    };

    Ok(Inspection::new(newest, last, log))
}

/// Returns what remains of a data directory whose log has lost data: its state, and the entries that
/// follow it without a gap. Changes neither. Blocks.
pub(crate) fn inspect_remains(
    data_dir: &Path,
    cluster_id: [u8; 16],
) -> Result<(Inspection, Salvage), OpenError> {
    let stored = StoredStates::read(data_dir, &cluster_id)?;
    let base = stored.last_log_id();
    let newest = if stored.state.applied.log_id == base {
        stored.state
    } else {
        stored.snapshot
    };

    // Keep the applied entries too where possible, because the state may be damaged as well.
    let snapshots = VerifiedSnapshots::read(data_dir, &cluster_id)?;
    let snapshot = snapshots
        .intact
        .and_then(|intact| intact.meta().last_log_id);
    let mut salvage = Salvage::open(data_dir, snapshot, WalDamage::Skip)?;
    if base.is_some_and(|applied| !salvage.has_entry(applied)) {
        salvage = Salvage::open(data_dir, base, WalDamage::Skip)?;
    }
    let log = salvage.reader();

    Ok((Inspection::new(newest, log.bounds().last, log), salvage))
}

impl Inspection {
    fn new(state: StoredState, last: Option<LogId>, log: LogReader) -> Self {
        Self {
            applied: state.applied.info(),
            membership: state.membership,
            cluster_version: state.applied.cluster_version,
            last_recovery: state.last_recovery,
            last_check: state.last_check,
            is_damaged: state.is_damaged,
            last,
            vote: log.bounds().vote,
            log,
        }
    }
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
