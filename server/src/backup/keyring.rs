//! Collects a snapshot's seal records, which determine the keys it is encrypted with. They are
//! readable without the barrier, and are gathered as the file streams past. They must not be
//! trusted until the file is verified.

use std::collections::BTreeMap;

use bytes::Bytes;
use tenure_core::state::{
    Keyrings, RecoverableRootKeys, RecoveryKeys, RootKeys, RootKeysBefore, SealConfigs,
    ShareDigestSets, Store, StoreError, StoredRecord, StoredRootKeys, key_of, read_plain,
};
use tenure_raft::backup::BackupFrame;
use tonic::Code;

use crate::{
    error::Error,
    state::{Keys, Unsealed},
};

/// The seal records found in a snapshot.
pub struct SealRecords {
    wanted_keys: Vec<Bytes>,
    found: BTreeMap<Bytes, StoredRecord>,
}

impl Default for SealRecords {
    fn default() -> Self {
        Self {
            wanted_keys: vec![
                key_of::<SealConfigs>(&()),
                key_of::<ShareDigestSets>(&()),
                key_of::<Keyrings>(&()),
                key_of::<RootKeys>(&()),
                key_of::<StoredRootKeys>(&()),
                key_of::<RecoveryKeys>(&()),
                key_of::<RecoverableRootKeys>(&()),
            ],
            found: BTreeMap::new(),
        }
    }
}

impl SealRecords {
    /// Creates a collector for the records that a node with these keys needs to decrypt the
    /// snapshot's keyring.
    ///
    /// # Errors
    /// This node is sealed.
    pub fn for_keys(keys: &Keys) -> Result<Self, Error> {
        let keys = keys.get().ok_or_else(Error::sealed)?;

        // Needed if the snapshot was taken after a key rotation that the current state does not
        // include.
        let root_key_copy = key_of::<RootKeysBefore>(&keys.barrier.term());
        let mut records = Self::default();
        records.wanted_keys.push(root_key_copy);

        Ok(records)
    }

    /// Stores the seal records found in a decoded frame.
    pub fn collect_from(&mut self, frame: &BackupFrame) {
        let BackupFrame::Records(records) = frame else {
            return;
        };
        for record in records
            .iter()
            .filter(|row| self.wanted_keys.contains(&row.key))
        {
            // Copy the bytes, because a clone would keep the whole frame in memory.
            let stored = StoredRecord {
                value: Bytes::copy_from_slice(&record.value),
                create_revision: record.create_revision,
                mod_revision: record.mod_revision,
            };
            self.found
                .insert(Bytes::copy_from_slice(&record.key), stored);
        }
    }

    /// Decrypts the snapshot's keys with this node's current `keys`, and returns them. Returns
    /// `None` if that fails, in which case the restore would seal the node.
    ///
    /// # Errors
    /// The snapshot has no keyring, so it could never be unsealed.
    pub fn unseal_with(&self, keys: &Keys) -> Result<Option<Unsealed>, Error> {
        let has_keyring = read_plain::<SealConfigs>(self, &())?.is_some()
            && read_plain::<Keyrings>(self, &())?.is_some();
        if !has_keyring {
            let message = "the snapshot has no keyring: it was taken from a cluster that was not \
                 initialized";
            return Err(Error::new(Code::InvalidArgument, "NO_KEYRING", message));
        }
        Ok(keys.keys_for_state(self))
    }

    /// Returns whether recovery unseal is disabled in both the snapshot and `state`, or enabled in
    /// both with the same keys.
    ///
    /// # Errors
    /// A record cannot be read.
    pub fn has_same_recovery_unseal(&self, state: &dyn Store) -> Result<bool, Error> {
        let current = read_plain::<RecoverableRootKeys>(state, &())?;
        Ok(read_plain::<RecoverableRootKeys>(self, &())? == current)
    }
}

impl Store for SealRecords {
    fn get(&self, key: &[u8]) -> Result<Option<StoredRecord>, StoreError> {
        Ok(self.found.get(key).cloned())
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, StoreError> {
        let inside = |key: &[u8]| start <= key && key < end;
        let rows = self.found.iter().filter(|(key, _)| inside(key));
        Ok(rows
            .take(limit)
            .map(|(key, stored)| (key.clone(), stored.clone()))
            .collect())
    }

    fn revision(&self) -> u64 {
        0
    }
}
