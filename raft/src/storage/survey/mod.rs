//! Reads what a data directory holds, and which parts of it are damaged. It must never change a data
//! file, and decides nothing.

mod log;
mod state;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

#[cfg(test)]
pub(super) use self::log::Run;
pub(super) use self::{
    log::LogSurvey,
    state::{Snapshots, StoredState},
};
use super::{OpenError, Refusal, error::Space, run_blocking};
use crate::{
    data_dir::{database_dir, fault::Fault, files, layout::LOG_DIR},
    log::StoredLog,
    state::StateError,
    types::{LogId, Membership, NodeId},
};

/// The space that a rebuild needs besides that of the snapshot and the log.
const REBUILD_RESERVE_BYTES: u64 = 16 << 20;

/// How much a survey reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// What a start reads anyway.
    Quick,
    /// Every block.
    Full,
}

/// What is known about the files of the log or the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Health {
    /// What a start reads is intact.
    Unchecked,
    /// Every block is intact.
    Verified,
    /// A start would not reach this fault.
    Damaged(Fault),
    /// A start would fail on this fault, or make it worse.
    Unusable(Fault),
}

impl Health {
    /// Returns the outcome of reading every block. Fails for an error that is not damage.
    fn from_verification(verified: io::Result<()>) -> io::Result<Self> {
        match verified {
            Ok(()) => Ok(Self::Verified),
            Err(error) => Fault::find(&error).map(Self::Damaged).ok_or(error),
        }
    }

    pub fn fault(&self) -> Option<&Fault> {
        match self {
            Self::Unchecked | Self::Verified => None,
            Self::Damaged(fault) | Self::Unusable(fault) => Some(fault),
        }
    }
}

/// The facts from which a plan is made. Each position is the last entry that a part includes.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    pub log: LogSurvey,
    pub state: Option<LogId>,
    pub state_health: Health,
    /// Whether an earlier process has recorded damage to the state.
    pub is_state_marked: bool,
    /// Whether the state opens despite a fault.
    pub has_absorbed_state_fault: bool,
    pub has_unlisted_state_tables: bool,
    /// The newest snapshot that opens, which the state would adopt.
    pub snapshot: Option<LogId>,
    /// The newest snapshot whose blocks were all read.
    pub verified_snapshot: Option<LogId>,
    /// Whether a snapshot after that one is damaged.
    pub has_damaged_snapshots: bool,
    /// The members of each membership that was read, by its index.
    pub members: BTreeMap<u64, Vec<NodeId>>,
    pub space: Space,
}

impl Survey {
    /// Returns whether no fault was found.
    pub fn is_sound(&self) -> bool {
        let is_state_sound = self.state_health.fault().is_none() && !self.is_state_marked;
        is_state_sound && self.log.is_sound() && !self.has_damaged_snapshots
    }
}

/// A survey, and the files that it describes.
pub(super) struct Surveyed {
    pub survey: Survey,
    pub data_dir: PathBuf,
    pub cluster_id: [u8; 16],
    pub log: StoredLog,
    pub state: Option<StoredState>,
    pub snapshots: Snapshots,
}

impl Surveyed {
    pub async fn read(
        data_dir: &Path,
        cluster_id: [u8; 16],
        depth: Depth,
    ) -> Result<Self, OpenError> {
        let data_dir = data_dir.to_owned();
        let mut found = run_blocking(move || Self::read_files(data_dir, cluster_id, depth)).await?;

        match log::find_old_recovery(found.log.reader()).await {
            Ok(index) => found.survey.log.old_recovery = index,
            // openraft turns the error into text, so its fault has to be found again.
            Err(error) => {
                return run_blocking(move || {
                    let health = Health::from_verification(found.log.verify())?;
                    let fault = health.fault().ok_or(error)?;

                    found.survey.log.health = Health::Unusable(fault.clone());
                    Ok(found)
                })
                .await;
            }
        }
        Ok(found)
    }

    fn read_files(
        data_dir: PathBuf,
        cluster_id: [u8; 16],
        depth: Depth,
    ) -> Result<Self, OpenError> {
        let (state, state_health) = match state::read(&data_dir, &cluster_id, depth) {
            Err(StateError::OtherCluster) => return Err(Refusal::OtherCluster.into()),
            read => read?,
        };
        let snapshots = Snapshots::read(&data_dir, &cluster_id, depth)?;

        let last = |copy: &Option<StoredState>| copy.as_ref().and_then(|copy| copy.last);
        let applied = last(&state).max(last(&snapshots.verified));
        let first = match depth {
            Depth::Quick => applied,
            Depth::Full => last(&snapshots.verified),
        };
        let (log, log_survey) = log::read(&data_dir, log::Scan { first, applied }, depth)?;

        let mut members = log_survey.members.clone();
        for copy in [&snapshots.verified, &state].into_iter().flatten() {
            let index = copy.membership.log_id().map(|id| id.index());
            members.extend(index.map(|index| (index, member_ids(copy.membership.membership()))));
        }

        let space = match state_health.fault() {
            Some(_) => measure_space(&data_dir, &snapshots)?,
            None => Space::default(),
        };

        let absorbed = state
            .as_ref()
            .map(|state| state.has_absorbed_fault(&data_dir));
        let survey = Survey {
            log: log_survey,
            state: last(&state),
            state_health,
            is_state_marked: state.as_ref().is_some_and(StoredState::is_marked),
            has_absorbed_state_fault: absorbed.transpose()?.unwrap_or(false),
            has_unlisted_state_tables: state
                .as_ref()
                .is_some_and(|state| state.has_unlisted_tables),
            snapshot: last(&snapshots.newest),
            verified_snapshot: last(&snapshots.verified),
            has_damaged_snapshots: !snapshots.damaged.is_empty(),
            members,
            space,
        };
        Ok(Self {
            survey,
            data_dir,
            cluster_id,
            log,
            state,
            snapshots,
        })
    }
}

fn member_ids(membership: &Membership) -> Vec<NodeId> {
    membership.nodes().map(|(id, _)| *id).collect()
}

fn measure_space(data_dir: &Path, snapshots: &Snapshots) -> io::Result<Space> {
    let log = Some(data_dir.join(LOG_DIR)).filter(|dir| dir.is_dir());
    let snapshot = snapshots.verified.as_ref().map(|snapshot| &snapshot.dir);

    let mut needed = REBUILD_RESERVE_BYTES;
    for dir in log.iter().chain(snapshot) {
        needed += database_dir::size_bytes(dir)?;
    }

    let free = files::disk_space(data_dir)?.free;
    Ok(Space { needed, free })
}
