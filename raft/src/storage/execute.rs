//! Runs an accepted plan. It decides nothing.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use fs_err::File;
use openraft::LogIdOptionExt;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use tenure_platform::reached;

use super::{
    LogFault, OpenError,
    plan::{Plan, Step},
    run_blocking,
    survey::Surveyed,
};
use crate::{
    data_dir::{
        damage::{self, Damage},
        database_dir, files,
        layout::{LOG_DIR, MARKER_FILE},
        repair_record::RepairRecord,
    },
    log::{self, LogStore, StoredLog, marker::Marker},
    state::{self, ApplyObserver, NoObserver, State, StateMachine},
    types::{Entry, LogId, Vote},
};

/// An open data directory. The log continues the state, and the snapshot covers all purged entries.
pub struct Storage {
    /// The log.
    pub log: LogStore,
    /// The state.
    pub state: State,
    pub(crate) repair_record: Arc<RepairRecord>,
}

/// A data directory whose log may be opened for writing. That deletes the files that the manifest
/// does not list, and the rest of a damaged write-ahead file.
pub(crate) struct CheckedLog(PathBuf);

impl CheckedLog {
    pub fn data_dir(&self) -> &Path {
        &self.0
    }

    #[cfg(test)]
    pub fn assume(data_dir: &Path) -> Self {
        Self(data_dir.to_owned())
    }
}

/// A data directory with a plan that has not run yet.
pub(crate) struct Accepted {
    found: Arc<Surveyed>,
    plan: Plan,
    locks: Vec<File>,
}

impl Accepted {
    pub(super) fn new(found: Surveyed, plan: Plan, lock: Option<File>) -> Self {
        let found = Arc::new(found);
        let locks = Vec::from_iter(lock);
        Self { found, plan, locks }
    }

    /// Returns the directory and the position of the state or snapshot from which the plan continues.
    pub fn base(&self) -> Option<(&Path, LogId)> {
        let state = (self.found.state.iter()).filter(|_| !self.plan.sets_state_aside());
        let mut copies = state.chain(&self.found.snapshots.verified);

        let copy = copies.find(|copy| copy.last == self.plan.applied)?;
        Some((&copy.dir, copy.last?))
    }

    /// Returns the log. Only its entries after [`Self::base`] and up to [`Self::last`] are valid.
    pub fn log(&self) -> &StoredLog {
        &self.found.log
    }

    /// Returns the last entry that the plan keeps.
    pub fn last(&self) -> Option<LogId> {
        self.plan.last
    }

    /// Returns the highest term in which the node may have voted or stored an entry.
    pub fn highest_term(&self) -> u64 {
        let log = &self.found.survey.log;
        let marked = log.marker.and_then(|slots| slots.mark.last);
        let last = self.plan.last.max(marked).max(log.tail_end).max(log.last());

        let voted_term = log.vote.map_or(0, |vote| vote.leader_id.term);
        voted_term.max(last.map_or(0, |id| id.committed_leader_id().term))
    }

    /// Returns what the plan loses, if no start accepts the log.
    pub fn log_fault(&self) -> Option<&LogFault> {
        self.plan.restart.as_ref().map(|(_, fault)| fault)
    }

    pub fn is_forked(&self) -> bool {
        self.found.survey.log.is_forked()
    }

    pub fn keeps_damaged_state(&self) -> bool {
        self.plan.keeps_damaged_state()
    }

    pub fn rebuilds_state(&self) -> bool {
        self.plan.sets_state_aside()
    }

    pub fn copies_state_aside(&self) -> bool {
        self.plan.steps.contains(&Step::CopyStateAside)
    }

    /// Returns the last entry of a damaged state that is rebuilt from a shorter log.
    pub fn lost_state_end(&self) -> Option<LogId> {
        let state = self.found.survey.state;
        state.filter(|_| state.index() > self.plan.last.index())
    }

    /// Runs the plan of a recovery, and adds a vote for a new term and that term's first `entries`.
    pub async fn recover(mut self, vote: Vote, entries: Vec<Entry>) -> Result<(), OpenError> {
        if let Some((kept, _)) = self.plan.restart {
            self.run_steps(&(Arc::new(NoObserver) as _)).await?;
            return run_blocking(move || Ok(self.found.log.restart(kept, vote, &entries)?)).await;
        }

        let mut log = self.open(Arc::new(NoObserver)).await?.log;
        log.save_vote(&vote).await?;
        let appended = log.blocking_append(entries).await;
        log.close();
        Ok(appended.map_err(io::Error::other)?)
    }

    /// Runs the plan, and opens the directory.
    pub(super) async fn open(
        mut self,
        observer: Arc<dyn ApplyObserver>,
    ) -> Result<Storage, OpenError> {
        let state = self.run_steps(&observer).await?;
        let state = self.open_state(state, &observer).await?;

        run_blocking(move || {
            // Closing the lock file later would release RocksDB's lock as well.
            let checked = CheckedLog(self.found.data_dir.clone());
            drop(self);

            Ok(Storage {
                repair_record: Arc::new(RepairRecord::load(checked.data_dir())?),
                log: LogStore::open(checked)?,
                state,
            })
        })
        .await
    }

    /// Returns the state if a step has opened it.
    async fn run_steps(
        &mut self,
        observer: &Arc<dyn ApplyObserver>,
    ) -> Result<Option<State>, OpenError> {
        // Another start or recovery may have surveyed the directory too.
        if !self.locks.is_empty() || self.plan.replaces_log() {
            let log_dir = self.found.data_dir.join(LOG_DIR);
            files::create_private_dir(&log_dir)?;
            self.locks.push(log::lock_exclusively(&log_dir)?);
        }

        let mut state = None;
        for step in self.plan.steps.iter().cloned() {
            tracing::info!(?step, "repairing the data directory");

            if let Step::InstallSnapshot | Step::BuildSnapshot { .. } = step {
                let opened = self.open_state(state, observer).await?;
                change_state(opened.clone(), &step).await?;
                state = Some(opened);
            } else {
                let found = Arc::clone(&self.found);
                run_blocking(move || Ok(change_files(&found, &step)?)).await?;
            }
        }

        Ok(state)
    }

    async fn open_state(
        &self,
        opened: Option<State>,
        observer: &Arc<dyn ApplyObserver>,
    ) -> Result<State, OpenError> {
        if let Some(state) = opened {
            return Ok(state);
        }

        let data_dir = self.found.data_dir.clone();
        let cluster_id = self.found.cluster_id;
        let observer = Arc::clone(observer);
        run_blocking(move || Ok(State::open(&data_dir, cluster_id, observer)?)).await
    }
}

/// Runs a step that needs the open state.
async fn change_state(state: State, step: &Step) -> Result<(), OpenError> {
    let mut machine = StateMachine::new(state);

    if let Step::BuildSnapshot { verifies } = *step {
        let snapshot = machine.get_snapshot_builder().await.build().await?;
        if verifies {
            run_blocking(move || Ok(snapshot.verify()?)).await?;
        }
    } else if let Some(stored) = machine.get_current_snapshot().await? {
        machine
            .install_snapshot(&stored.meta, stored.snapshot)
            .await?;
    }

    Ok(())
}

/// Runs any other step. Blocks.
fn change_files(found: &Surveyed, step: &Step) -> io::Result<()> {
    let data_dir = &found.data_dir;
    let damaged = &found.snapshots.damaged;

    match step {
        Step::Report(part) => RepairRecord::load(data_dir).map(|record| record.add(part)),
        Step::RewriteMarker => {
            tracing::warn!("one of the two copies in the log marker is damaged; using the other");
            let mark = found.log.slots.unwrap_or_default().mark;
            Marker::create_with(&data_dir.join(MARKER_FILE), mark).map(drop)
        }
        Step::MarkLog(fault) => Damage::load(&data_dir.join(LOG_DIR)).map(|log| log.record(fault)),
        Step::MarkState(fault, reason) => {
            tracing::error!(%reason, "the damaged state cannot be rebuilt");
            (found.state.iter())
                .try_for_each(|state| Damage::load(&state.dir).map(|state| state.record(fault)))
        }
        Step::UnmarkState => (found.state.iter())
            .try_for_each(|state| files::remove_file_if_exists(&state.dir.join(damage::FILE))),
        Step::SetStateAside => state::set_aside(data_dir, damaged),
        Step::CopyStateAside => {
            (found.state.iter()).try_for_each(|state| state::copy_aside(data_dir, &state.dir))
        }
        Step::DiscardDamagedSnapshots => {
            damaged.iter().try_for_each(|dir| database_dir::remove(dir))
        }
        Step::RewriteLog(kept) => {
            reached("log rebased onto the state");
            found.log.replace(*kept)
        }
        Step::InstallSnapshot | Step::BuildSnapshot { .. } => Ok(()),
    }
}
