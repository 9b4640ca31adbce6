//! Verifies stored snapshots. A node may drop entries or a state only for a snapshot that has passed.

use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
};

use rocksdb::DB;

use super::{SNAPSHOTS_DIR, SnapshotDir, is_complete_name, name_prefix, read_meta};
use crate::{
    damage::is_damage,
    database_dir, files,
    state::{StateError, open_copy},
};

/// The snapshots of a data directory, down to the newest intact one.
#[derive(Default)]
pub(crate) struct VerifiedSnapshots {
    pub intact: Option<SnapshotDir>,
    /// The newer ones.
    pub damaged: Vec<PathBuf>,
}

impl VerifiedSnapshots {
    /// Reads every block of the snapshots, newest first. Changes nothing. Blocks.
    pub fn read(data_dir: &Path, cluster_id: &[u8; 16]) -> Result<Self, StateError> {
        let snapshots_dir = data_dir.join(SNAPSHOTS_DIR);
        let mut found = Self::default();
        if !snapshots_dir.is_dir() {
            return Ok(found);
        }

        let mut names = files::names_in(&snapshots_dir)?;
        names.retain(|name| {
            is_complete_name(name) && snapshots_dir.join(name).join("CURRENT").exists()
        });
        names.sort_by_key(|name| {
            Reverse(name.split('-').nth(1).and_then(database_dir::parse_number))
        });

        for name in names {
            let path = snapshots_dir.join(&name);
            let verified = open_copy(&path, None)
                .and_then(|db| read_meta(&db, cluster_id))
                .map(|meta| SnapshotDir::new(path.clone(), meta))
                .and_then(|snapshot| snapshot.verify().map(|()| snapshot));

            match verified {
                Ok(snapshot) if name.starts_with(&name_prefix(snapshot.meta().last_log_id)) => {
                    found.intact = Some(snapshot);
                    break;
                }
                Err(error) if is_damage(&error) => found.damaged.push(path),
                // A start ignores these too.
                Ok(_) | Err(StateError::OtherCluster) => {}
                Err(error) => return Err(error),
            }
        }

        Ok(found)
    }
}

/// Reads a large snapshot in steps, so that its caller can pace them.
pub(crate) struct SnapshotScan {
    db: DB,
    /// `None` after the last row.
    next_key: Option<Vec<u8>>,
    /// Keeps the files from being deleted.
    _snapshot: SnapshotDir,
}

impl SnapshotScan {
    /// Opens the snapshot. Blocks.
    pub fn new(snapshot: SnapshotDir) -> Result<Self, StateError> {
        Ok(Self {
            db: open_copy(snapshot.path(), snapshot.meta().last_log_id)?,
            next_key: Some(Vec::new()),
            _snapshot: snapshot,
        })
    }

    pub fn is_done(&self) -> bool {
        self.next_key.is_none()
    }

    /// Reads rows of about `bytes_max`, and returns their size. Blocks.
    pub fn advance(&mut self, bytes_max: u64) -> Result<u64, StateError> {
        let Some(start) = self.next_key.take() else {
            return Ok(0);
        };
        let mut rows = self.db.raw_iterator();
        let mut bytes = 0;

        rows.seek(start);
        while let Some((key, value)) = rows.item() {
            if bytes >= bytes_max {
                self.next_key = Some(key.to_vec());
                break;
            }

            bytes += (key.len() + value.len()) as u64;
            rows.next();
        }

        rows.status()?;
        Ok(bytes)
    }
}
