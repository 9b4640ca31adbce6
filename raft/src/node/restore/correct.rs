//! Stages corrections to a backup's records, and controls the writes that they must cover.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use tenure_proto::internal as wire;
use tokio::time::Instant;

use super::{Restore, RestoreError, space::CHUNKS_PER_SPACE_CHECK, write_gate::WriteGate};
use crate::{
    backup::{is_backed_up, staging},
    batch::KeyFilter,
    limits::CORRECTIONS_CLUSTER_VERSION,
    txn::Record,
};

impl Restore {
    /// Starts to record the keys that are written in these ranges, for [`Self::take_changed_keys`].
    /// From now on, the restore fails if this node's activation ends.
    ///
    /// # Errors
    /// This node is not active.
    pub fn watch_writes(&mut self, ranges: Vec<(Bytes, Bytes)>) -> Result<(), RestoreError> {
        self.gate = None;
        self.gate = Some(WriteGate::open(&self.node, ranges)?);
        Ok(())
    }

    /// Makes writes to the selected application records wait, until the restore is activated or
    /// dropped. Call [`Self::take_changed_keys`] next, to wait for the writes in progress.
    ///
    /// # Errors
    /// [`Self::watch_writes`] was not called.
    pub fn pause_writes(&self, keys: KeyFilter) -> Result<(), RestoreError> {
        self.gate()?.pause(keys);
        Ok(())
    }

    /// Returns the watched keys that were written since the last call. Any view that is taken
    /// afterwards includes all writes from before this call.
    ///
    /// # Errors
    /// Leadership changed, the deadline passed, or too many keys were written.
    pub async fn take_changed_keys(
        &self,
        deadline: Instant,
    ) -> Result<BTreeSet<Bytes>, RestoreError> {
        self.gate()?.take_changed(&self.node, deadline).await
    }

    fn gate(&self) -> Result<&WriteGate, RestoreError> {
        let gate = self.gate.as_ref();
        gate.ok_or_else(|| RestoreError::Failed("writes are not watched".to_owned()))
    }

    /// Stages one chunk of changes to the backup's records. `None` deletes a record, and a later change
    /// to a key replaces an earlier one. The chunk must fit in a transaction.
    ///
    /// # Errors
    /// The cluster version is too low, a disk is too full, or this node is no longer active.
    pub async fn correct(
        &mut self,
        changes: Vec<(Bytes, Option<Record>)>,
    ) -> Result<(), RestoreError> {
        let view = self.node.view().map_err(|_| RestoreError::NotActive)?;
        if view.cluster_version() < CORRECTIONS_CLUSTER_VERSION {
            return Err(RestoreError::CorrectionsUnsupported);
        }
        drop(view);

        // Every node would stop at a key that it cannot apply.
        if !changes.iter().all(|(key, _)| is_backed_up(key)) {
            let problem = "a correction has a reserved key";
            return Err(RestoreError::Failed(problem.to_owned()));
        }

        let chunk = Bytes::from(encode_corrections(changes));
        self.bytes = self.bytes.saturating_add(chunk.len() as u64);
        if (self.corrections + 1).is_multiple_of(CHUNKS_PER_SPACE_CHECK) {
            self.check_disk_space().await?;
        }

        let key = staging::correction_key(&self.id, self.corrections);
        self.commit_chunk(key, chunk.clone()).await?;
        self.corrections += 1;
        self.corrections_digest.update(&chunk);
        Ok(())
    }
}

fn encode_corrections(changes: Vec<(Bytes, Option<Record>)>) -> Vec<u8> {
    let corrections = changes.into_iter().map(|(key, record)| match record {
        Some(record) => wire::Correction {
            key,
            value: Some(record.value),
            create_revision: record.create_revision,
            mod_revision: record.mod_revision,
        },
        None => wire::Correction {
            key,
            ..wire::Correction::default()
        },
    });

    let corrections = corrections.collect();
    wire::Corrections { corrections }.encode_to_vec()
}
