//! Repairs a damaged log or state at the start, each from the other. Nothing is dropped or moved
//! until its replacement has been verified.

use std::{io, path::PathBuf, pin::pin, sync::Arc};

use futures_util::TryStreamExt;
use openraft::{LogIdOptionExt, RaftLogReader, storage::RaftStateMachine};

use super::{Directory, OpenError};
use crate::{
    database_dir, files,
    log::{self, LogReader, Salvage, WalDamage},
    snapshot::{SnapshotDir, VerifiedSnapshots},
    state::{self, NoObserver, State, StateError, StateMachine},
    types::LogId,
};

/// The space that a rebuild needs besides that of the snapshot and the log.
const REBUILD_RESERVE_BYTES: u64 = 16 << 20;

impl Directory {
    /// Replaces a log that does not open with its entries after a snapshot. Returns `false` if the
    /// damage is in entries that no intact snapshot or state includes.
    pub(super) async fn repair_log(&self, cause: &OpenError) -> Result<bool, OpenError> {
        tracing::error!(%cause, "found damage in the Raft log");
        let _lock = log::lock_out_writers(&self.path)?;

        let VerifiedSnapshots { intact, damaged } = self.verify_snapshots().await?;
        let mut salvage = match intact {
            Some(snapshot) => self.salvage_after(snapshot.meta().last_log_id).await?,
            None => None,
        };
        if salvage.is_none() {
            salvage = self.salvage_after_state().await.unwrap_or_else(|error| {
                tracing::error!(%error, "failed to repair the Raft log from the state");
                None
            });
        }
        let Some(salvage) = salvage else {
            return Ok(false);
        };

        self.run_blocking(move |dir| {
            dir.repair_record.add("Raft log");
            salvage.replace_log()?;

            // A start would not recognize a damaged snapshot as its own.
            for snapshot in &damaged {
                database_dir::remove(snapshot)?;
            }
            Ok(true)
        })
        .await
    }

    /// Returns the entries after `base`, unless a synced one is unreadable.
    async fn salvage_after(&self, base: Option<LogId>) -> Result<Option<Salvage>, OpenError> {
        self.run_blocking(move |dir| {
            let salvage = Salvage::open(&dir.path, base, WalDamage::Stop)?;
            Ok(Some(salvage).filter(Salvage::is_complete))
        })
        .await
    }

    /// Like [`Self::salvage_after`], for a new snapshot of the state.
    async fn salvage_after_state(&self) -> Result<Option<Salvage>, OpenError> {
        let state = self.run_blocking(|dir| {
            let state = State::open(&dir.path, dir.cluster_id, Arc::new(NoObserver))?;
            state.verify_blocks()?;
            Ok(state)
        });
        let state = state.await?;

        let applied = state.view()?.applied_record().log_id;
        let salvage = self.salvage_after(applied).await?;

        if salvage.is_some() && applied.is_some() {
            let builder = StateMachine::new(state).get_snapshot_builder().await;
            let snapshot = builder.build().await?;
            self.run_blocking(move |_| Ok(snapshot.verify()?)).await?;
        }
        Ok(salvage)
    }

    /// Opens the state. If it is damaged, and the snapshot and the log hold all of it, sets it aside
    /// and opens an empty one, which the start then fills.
    pub(super) async fn open_or_rebuild_state(
        &self,
        log: &mut LogReader,
    ) -> Result<State, OpenError> {
        let (opened, is_damaged) = self.run_blocking(|dir| Ok(dir.open_state())).await?;
        if !is_damaged {
            return Ok(opened?);
        }

        let damaged_snapshots = match self.check_rebuild(log).await {
            Ok(snapshots) => snapshots,
            Err(reason) => {
                tracing::error!(%reason, "the damaged state cannot be rebuilt from the Raft log");
                return Ok(opened?);
            }
        };

        self.run_blocking(move |dir| {
            drop(opened);

            dir.repair_record.add("state");
            if let Err(error) = state::set_aside(&dir.path, &damaged_snapshots) {
                tracing::error!(%error, "failed to set the damaged state aside");
            }
            Ok(dir.open_state().0?)
        })
        .await
    }

    /// Opens the state, and also returns whether it is damaged. Reads all of it only if it is marked
    /// as damaged. Blocks.
    fn open_state(&self) -> (Result<State, StateError>, bool) {
        let opened = State::open(&self.path, self.cluster_id, Arc::clone(&self.observer));
        let is_damaged = match &opened {
            Ok(state) => state.is_damaged() && state.verify_blocks().is_err_and(|e| e.is_damage()),
            Err(error) => error.is_damage(),
        };

        (opened, is_damaged)
    }

    /// Verifies everything that a rebuild reads, and the space that it writes. Returns the snapshots
    /// that it must not use.
    async fn check_rebuild(&self, log: &mut LogReader) -> Result<Vec<PathBuf>, OpenError> {
        let VerifiedSnapshots { intact, damaged } = self.verify_snapshots().await?;
        let base = intact.as_ref().and_then(|intact| intact.meta().last_log_id);

        let bounds = log.bounds();
        if bounds.purged.index() > base.index() || bounds.last.is_none() {
            return Err(io::Error::other("no intact snapshot covers the purged entries").into());
        }

        // The start compares the snapshot's own entry too.
        let first = base.index().unwrap_or(0).max(bounds.purged.next_index());
        let mut entries = pin!(log.entries_stream(first..).await);
        let mut next = first;
        while let Some(entry) = entries.try_next().await? {
            next += u64::from(entry.log_id.index() == next);
        }
        if next < bounds.last.next_index() {
            return Err(io::Error::other(format!("entry {next} is missing from the log")).into());
        }

        self.run_blocking(move |dir| Ok(dir.check_space(intact.as_ref())?))
            .await?;
        Ok(damaged)
    }

    /// Fails unless a second state fits on the disk. Blocks.
    fn check_space(&self, snapshot: Option<&SnapshotDir>) -> io::Result<()> {
        let mut needed = REBUILD_RESERVE_BYTES + database_dir::size_bytes(&log::dir(&self.path))?;
        if let Some(snapshot) = snapshot {
            needed += database_dir::size_bytes(snapshot.path())?;
        }

        let free = files::disk_space(&self.path)?.free;
        if free < needed {
            return Err(io::Error::other(format!(
                "it needs {needed} bytes of free space, and the disk has {free}; enlarge the volume \
                 and restart the node"
            )));
        }
        Ok(())
    }

    /// Deletes the snapshots that are too damaged to open, if there are any and the state verifies.
    /// The start builds a new one where the log needs it.
    pub(super) async fn discard_damaged_snapshots(&self, state: State) -> Result<(), OpenError> {
        self.run_blocking(move |dir| {
            let snapshots = VerifiedSnapshots::read(&dir.path, &dir.cluster_id).unwrap_or_default();
            if snapshots.damaged.is_empty() || state.verify_blocks().is_err() {
                return Ok(());
            }

            dir.repair_record.add("Raft snapshot");
            for snapshot in &snapshots.damaged {
                database_dir::remove(snapshot)?;
            }
            Ok(())
        })
        .await
    }

    async fn verify_snapshots(&self) -> Result<VerifiedSnapshots, OpenError> {
        self.run_blocking(|dir| Ok(VerifiedSnapshots::read(&dir.path, &dir.cluster_id)?))
            .await
    }
}
