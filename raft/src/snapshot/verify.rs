//! Verifies a stored snapshot of any size.

use rocksdb::DB;

use super::SnapshotDir;
use crate::state::{StateError, open_copy};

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
