//! Loads a backup into a state that has no log. Only the loader can write to it, and freezing the
//! state consumes the loader.

use std::{path::Path, sync::Arc};

use rocksdb::WriteBatch;
use tenure_proto::internal::BackupRecord;

use super::{AppliedRecord, ApplyObserver, Generation, State, StateError, keys};
use crate::{
    backup::Summary,
    rocks,
    txn::{Op, Txn},
    view::{View, encode_record},
};

/// Builds a [`FrozenState`]. All of its methods block.
pub struct StateLoader {
    state: State,
    generation: Arc<Generation>,
    applied: AppliedRecord,
}

/// A state that can no longer change.
pub struct FrozenState(pub(crate) State);

impl StateLoader {
    /// Creates a state in an empty directory, with the backup's revision, time and cluster version.
    /// Its cluster ID is random, so that no client mistakes it for the backup's cluster.
    pub fn create(
        dir: &Path,
        backup: &Summary,
        observer: Arc<dyn ApplyObserver>,
    ) -> Result<Self, StateError> {
        let mut cluster_id = [0; 16];
        tenure_platform::fill_random(&mut cluster_id)?;

        let state = State::open(dir, cluster_id, observer)?;
        let generation = Arc::clone(state.view()?.generation());
        let loader = Self {
            state,
            generation,
            applied: AppliedRecord {
                revision: backup.revision,
                time_ms: backup.time_ms,
                cluster_version: backup.cluster_version,
                ..AppliedRecord::default()
            },
        };

        loader.write_with_position(WriteBatch::default())?;
        Ok(loader)
    }

    /// Adds one frame of the backup's records.
    pub fn add_records(&mut self, records: &[BackupRecord]) -> Result<(), StateError> {
        let mut batch = WriteBatch::default();
        let mut stored = Vec::new();

        for record in records {
            let created = record.create_revision;
            encode_record(&mut stored, created, record.mod_revision, &record.value);
            batch.put(&record.key, &stored);
        }

        self.write(batch)
    }

    /// Returns a view of the records so far. The observer has not seen them.
    pub fn view(&self) -> Result<View, StateError> {
        Ok(View::pin(Arc::clone(&self.generation))?)
    }

    /// Applies a transaction's writes at the next revision.
    pub fn apply(&mut self, txn: Txn) -> Result<(), StateError> {
        let revision = self.applied.revision.saturating_add(1);
        let at_revision = txn.at_revision.into_iter().map(|row| row.put(revision));
        let mut batch = WriteBatch::default();
        let mut stored = Vec::new();

        for op in txn.ops.into_iter().chain(at_revision) {
            match op {
                Op::Put {
                    key,
                    value,
                    create_revision,
                } => {
                    let created = create_revision.unwrap_or(revision);
                    encode_record(&mut stored, created, revision, &value);
                    batch.put(&key, &stored);
                }
                Op::Delete(key) => batch.delete(&key),
                Op::DeleteRange(start, end) => batch.delete_range(&start, &end),
            }
        }

        self.applied.revision = revision;
        self.write_with_position(batch)
    }

    /// Flushes the state, lets the observer load it, and publishes it.
    pub fn freeze(self) -> Result<FrozenState, StateError> {
        self.generation.flush()?;

        let view = self.view()?;
        let inner = &self.state.inner;
        inner.reset_observer(&view);
        inner.current.store(Arc::new(view));
        inner.applied.send_replace(self.applied.info());

        Ok(FrozenState(self.state))
    }

    fn write_with_position(&self, mut batch: WriteBatch) -> Result<(), StateError> {
        batch.put(keys::APPLIED, self.applied.encode());
        self.write(batch)
    }

    fn write(&self, batch: WriteBatch) -> Result<(), StateError> {
        let db = self.generation.db()?;
        Ok(db.write_opt(batch, &rocks::state_write_blocking())?)
    }
}
