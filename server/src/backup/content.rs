//! Checks that a snapshot's content can be read: its rows, and the keys that a restore needs.

use tenure_backup::BackupFrame;
use tenure_core::{
    barrier::Barrier,
    seal::{SealError, follow, recovery, shared_key},
    state::{RowCheck, SealConfigs, StoredRecord, Table, UndecodableRows, View, read_plain},
};

use super::keyring::SealRecords;

/// A fault in a snapshot whose checksums are valid.
#[derive(Debug, thiserror::Error)]
pub enum ContentError {
    /// Some rows cannot be read.
    #[error(transparent)]
    Rows(#[from] UndecodableRows),
    /// The keyring or another seal record is missing or unusable.
    #[error("the snapshot's seal records are unusable: {0}")]
    Seal(#[from] SealError),
    /// Recovery unseal is enabled, but would fail.
    #[error("the snapshot's recovery key does not decrypt its copy of the root key")]
    RecoveryUnseal,
}

/// Decrypts and decodes a snapshot frame by frame, in constant memory.
#[derive(Default)]
pub struct ContentCheck {
    rows: RowCheck,
    seal: SealRecords,
}

impl ContentCheck {
    /// Checks the rows of the next frame.
    pub fn add(&mut self, barrier: &Barrier, frame: BackupFrame) {
        self.seal.collect_from(&frame);

        let BackupFrame::Records(records) = frame else {
            return;
        };
        for record in records {
            let row = StoredRecord {
                value: record.value,
                create_revision: record.create_revision,
                mod_revision: record.mod_revision,
            };
            self.rows.add(barrier, &record.key, &row);
        }
    }

    /// Returns the row counts so far.
    pub fn rows(&self) -> &RowCheck {
        &self.rows
    }

    /// Returns the result, after the last frame.
    ///
    /// # Errors
    /// See [`ContentError`].
    pub fn result(&self, barrier: &Barrier) -> Result<(), ContentError> {
        self.rows.result()?;

        read_plain::<SealConfigs>(&self.seal, &())
            .map_err(SealError::from)?
            .ok_or(SealError::Missing(SealConfigs::NAME))?;

        // The keyring and the recovery copy are encrypted with other keys than the rows.
        let root = follow(&self.seal, barrier)?.root;
        if !recovery::is_enabled(&self.seal)? {
            return Ok(());
        }

        let recovery_key = shared_key(&View::root(&self.seal, barrier))?;
        match recovery::recover_root_key(&self.seal, &recovery_key) {
            Ok(recovered) if recovered == root => Ok(()),
            _ => Err(ContentError::RecoveryUnseal),
        }
    }
}
