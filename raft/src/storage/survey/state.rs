//! Surveys the state and the Raft snapshots.

use std::{
    cmp::Reverse,
    io,
    path::{Path, PathBuf},
};

use rocksdb::DB;

use super::{Depth, Health};
use crate::{
    data_dir::{
        damage,
        database_dir::{self, UnlistedTables},
        fault::{Fault, is_damage},
        files,
        layout::SNAPSHOTS_DIR,
    },
    rocks, snapshot,
    state::{self, StateError, generation},
    types::{LogId, StoredMembership},
};

/// A state or a snapshot that opens.
#[derive(Clone)]
pub(crate) struct StoredState {
    pub dir: PathBuf,
    pub last: Option<LogId>,
    pub membership: StoredMembership,
    pub has_unlisted_tables: bool,
}

impl StoredState {
    fn read(db: &DB, cluster_id: &[u8; 16]) -> Result<Self, StateError> {
        // A state that was never flushed has no rows, not even its cluster's ID.
        let (applied, membership) = match db.get(state::keys::APPLIED)? {
            Some(_) => generation::inspect(db, cluster_id)?,
            None => Default::default(),
        };

        Ok(Self {
            dir: db.path().to_owned(),
            last: applied.log_id,
            membership,
            has_unlisted_tables: UnlistedTables::find(db)? != UnlistedTables::None,
        })
    }

    /// Returns whether the state opens despite a fault: its manifest hides tables, or `CURRENT` does not
    /// name it.
    pub fn has_absorbed_fault(&self, data_dir: &Path) -> io::Result<bool> {
        Ok(state::check_current(data_dir).is_err()
            || (self.has_unlisted_tables && damage::is_manifest_torn(&self.dir)?))
    }

    pub fn is_marked(&self) -> bool {
        self.dir.join(damage::FILE).exists()
    }
}

/// Returns the state, unless it is missing or does not open.
pub(super) fn read(
    data_dir: &Path,
    cluster_id: &[u8; 16],
    depth: Depth,
) -> Result<(Option<StoredState>, Health), StateError> {
    let read = || {
        let Some(db) = state::open_stored(data_dir)? else {
            let health = match depth {
                Depth::Quick => Health::Unchecked,
                Depth::Full => Health::Verified,
            };
            return Ok((None, health));
        };

        let state = StoredState::read(&db, cluster_id)?;
        let health = if depth == Depth::Full {
            Health::from_verification(damage::verify_checksums(&db))?
        } else {
            Health::Unchecked
        };
        Ok((Some(state), health))
    };

    read().or_else(|error: StateError| {
        let fault = Fault::find(&error).ok_or(error)?;
        Ok((None, Health::Unusable(fault)))
    })
}

/// The snapshots of a data directory, down to the newest one without a known fault.
#[derive(Default)]
pub(crate) struct Snapshots {
    /// The newest one that opens.
    pub newest: Option<StoredState>,
    pub verified: Option<StoredState>,
    pub damaged: Vec<PathBuf>,
}

impl Snapshots {
    pub(super) fn read(data_dir: &Path, cluster_id: &[u8; 16], depth: Depth) -> io::Result<Self> {
        let parent = data_dir.join(SNAPSHOTS_DIR);
        let mut found = Self::default();
        if !parent.is_dir() {
            return Ok(found);
        }

        let mut names = files::names_in(&parent)?;
        names.retain(|name| {
            let dir = parent.join(name);
            snapshot::is_complete_name(name) && !dir.is_symlink() && dir.join("CURRENT").exists()
        });
        names.sort_by_key(|name| {
            Reverse(name.split('-').nth(1).and_then(database_dir::parse_number))
        });

        for name in names {
            let dir = parent.join(name);
            match found.add(&dir, cluster_id, depth) {
                Ok(()) => break,
                Err(error) if is_damage(&error) => found.damaged.push(dir),
                // Opening the state warns about these, and ignores them.
                Err(StateError::OtherCluster | StateError::SnapshotMismatch) => {}
                Err(_) if depth == Depth::Quick => {}
                Err(error) => return Err(error.into()),
            }
        }

        Ok(found)
    }

    fn add(&mut self, dir: &Path, cluster_id: &[u8; 16], depth: Depth) -> Result<(), StateError> {
        let db = rocks::open_read_only(dir)?;
        let snapshot = StoredState::read(&db, cluster_id)?;

        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        if !name.starts_with(&snapshot::name_prefix(snapshot.last)) {
            return Err(StateError::SnapshotMismatch);
        }
        self.newest.get_or_insert_with(|| snapshot.clone());

        if depth == Depth::Full {
            damage::verify_checksums(&db)?;
            self.verified = Some(snapshot);
        }
        Ok(())
    }
}
