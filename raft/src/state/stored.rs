//! Reads the positions of a stopped node's state and snapshot. It must never write.

use std::path::Path;

use bytes::Bytes;

use super::{AppliedRecord, StateError, generation, keys, open};
use crate::{
    damage, database_dir,
    fence::record,
    files, rocks, snapshot,
    state_check::records::RESULT_KEY,
    types::{LogId, StoredMembership},
    view::decode_record,
};

/// The position of a state or a snapshot on disk. The default stands for an empty or missing one.
#[derive(Default)]
pub(crate) struct StoredState {
    pub applied: AppliedRecord,
    pub membership: StoredMembership,
    /// The ID of its last recovery, or 0.
    pub last_recovery: u64,
    /// The encoded result of its last state check, or nothing.
    pub last_check: Bytes,
    pub is_damaged: bool,
}

impl StoredState {
    fn read(dir: &Path, cluster_id: &[u8; 16]) -> Result<Self, StateError> {
        let db = rocks::open_read_only(dir)?;
        let (applied, membership) = generation::inspect(&db, cluster_id)?;

        let mut rows = db.raw_iterator();
        rows.seek_for_prev(record::RANGE.1);
        rows.status()?;

        let last_check = db
            .get(RESULT_KEY)?
            .map(|stored| decode_record(&stored))
            .transpose()?;

        Ok(Self {
            last_check: last_check.map(|record| record.value).unwrap_or_default(),
            is_damaged: fs_err::exists(dir.join(damage::FILE))?,
            applied,
            membership,
            last_recovery: rows.key().and_then(record::id_in_key).unwrap_or(0),
        })
    }
}

/// The state and the snapshot that [`super::State::open`] would find.
pub(crate) struct StoredStates {
    pub state: StoredState,
    pub snapshot: StoredState,
}

impl StoredStates {
    /// Returns the last entry in the state or the snapshot.
    pub fn last_log_id(&self) -> Option<LogId> {
        self.state.applied.log_id.max(self.snapshot.applied.log_id)
    }

    /// Reads a data directory. Blocks.
    pub fn read(data_dir: &Path, cluster_id: &[u8; 16]) -> Result<Self, StateError> {
        Ok(Self {
            state: read_state(&data_dir.join(open::STATE_DIR), cluster_id)?,
            snapshot: read_snapshot(&data_dir.join(snapshot::SNAPSHOTS_DIR), cluster_id)?,
        })
    }
}

fn read_state(state_dir: &Path, cluster_id: &[u8; 16]) -> Result<StoredState, StateError> {
    let Some(number) = open::stored_generation(state_dir)? else {
        return Ok(StoredState::default());
    };
    let dir = state_dir.join(open::generation_name(number));

    // A state that was never flushed has no rows, not even its cluster's ID.
    let is_flushed = dir.is_dir() && rocks::open_read_only(&dir)?.get(keys::APPLIED)?.is_some();
    if !is_flushed {
        return Ok(StoredState::default());
    }

    StoredState::read(&dir, cluster_id)
}

/// Returns the newest snapshot that is complete and usable.
fn read_snapshot(snapshots_dir: &Path, cluster_id: &[u8; 16]) -> Result<StoredState, StateError> {
    if !snapshots_dir.is_dir() {
        return Ok(StoredState::default());
    }

    let newest = files::names_in(snapshots_dir)?
        .into_iter()
        .filter(|name| {
            snapshot::is_complete_name(name) && database_dir::is_own(&snapshots_dir.join(name))
        })
        .filter_map(|name| {
            let stored = StoredState::read(&snapshots_dir.join(&name), cluster_id).ok()?;
            name.starts_with(&snapshot::name_prefix(stored.applied.log_id))
                .then_some(stored)
        })
        .max_by_key(|stored| stored.applied.log_id);

    Ok(newest.unwrap_or_default())
}
