//! Applies a restore by creating a new generation (state database) from a [`RestoreDraft`], the
//! remaining corrections, the old generation's membership and node IDs, and the log entry's own writes.
//!
//! A node accepts no write meanwhile, so the active node builds its draft beforehand. After a crash,
//! a node has either the new generation, or the old one and a log that replays the entry.

use std::{
    path::Path,
    sync::{Arc, Weak},
};

use rocksdb::WriteBatch;
use tenure_platform::reached;
use tenure_proto::internal;

use super::{AppliedRecord, Inner, RestoreDraft, State, StateError, keys, open};
use crate::{
    backup::staging::RestoreId,
    data_dir::database_dir,
    rocks,
    view::{self, View, ViewError},
};

/// Key range of this crate's records. They belong to the cluster, so a restore keeps them.
const CLUSTER_RECORDS: (&[u8], &[u8]) = (b"\x01", b"\x02");

impl State {
    /// Builds the draft of a staged restore. The restore's final entry uses it, unless it has been
    /// dropped by then. Blocks.
    pub(crate) fn draft_restore(
        &self,
        staged: &View,
        id: RestoreId,
        chunks: u64,
        correction_chunks: u64,
    ) -> Result<Arc<RestoreDraft>, StateError> {
        let draft = RestoreDraft::build(&self.inner, staged, id, chunks, correction_chunks)?;
        let draft = Arc::new(draft);

        // An abandoned restore can finish its draft after the next restore has.
        let mut drafts = self.inner.restore_drafts();
        drafts.retain(|draft| draft.strong_count() > 0);
        drafts.push(Arc::downgrade(&draft));
        Ok(draft)
    }
}

/// Replaces the state with the staged backup. `batch` holds the entry's writes, and `after` the
/// resulting applied record. Blocks.
pub(super) fn replace_state(
    inner: &Arc<Inner>,
    activation: &internal::SwapIn,
    batch: WriteBatch,
    after: &AppliedRecord,
) -> Result<(), StateError> {
    fail::fail_point!("swap::before");
    let before = View::clone(&inner.current.load());
    let number = before.generation().number() + 1;
    let dir = inner.dirs.state.join(open::generation_name(number));

    let prepared = prepare(inner, &before, activation, batch, &dir, number).and_then(|view| {
        if view.applied_record() != after {
            return Err(StateError::SnapshotMismatch);
        }
        fail::fail_point!("swap::before_current");
        open::set_current(&inner.dirs.state, number)?;
        Ok(view)
    });

    let view = match prepared {
        Ok(view) => view,
        Err(error) => {
            // Keep the generation if `CURRENT` already names it, because the next start opens it.
            let is_current = open::current_generation(&inner.dirs.state).ok() == Some(number);
            if !is_current && let Err(error) = database_dir::remove(&dir) {
                tracing::warn!(%error, "failed to remove the files of a failed restore");
            }
            return Err(error);
        }
    };
    fail::fail_point!("swap::after_current");

    // As in a snapshot install, only the observer can read until it has loaded the new state.
    before.generation().retire();
    inner.reset_observer(&view);
    let applied = view.applied();
    inner.current.store(Arc::new(view));
    inner.applied.send_replace(applied);

    tracing::info!(revision = applied.revision, "restored a backup");
    Ok(())
}

/// Creates, opens and flushes the new generation.
fn prepare(
    inner: &Inner,
    before: &View,
    activation: &internal::SwapIn,
    mut batch: WriteBatch,
    dir: &Path,
    number: u64,
) -> Result<View, StateError> {
    // The chunks were verified before the proposal and cannot have been modified since, so a
    // mismatch means a local disk fault.
    let draft = find_or_build_draft(inner, before, activation)?;
    if draft.sha256.as_slice() != activation.sha256.as_ref() {
        return Err(StateError::Staged(
            "its digest does not match the log entry".to_owned(),
        ));
    }

    database_dir::remove(dir)?;
    database_dir::copy(draft.path(), dir, |_| true)?;
    fail::fail_point!("swap::copied");

    let new = inner.open_generation(dir.to_path_buf(), number)?;
    draft.corrections.clone().finish(activation, before, &new)?;

    before.for_each_record(CLUSTER_RECORDS.0, CLUSTER_RECORDS.1, |key, record| {
        let mut stored = Vec::new();
        view::encode_record(
            &mut stored,
            record.create_revision,
            record.mod_revision,
            &record.value,
        );
        batch.put(&key, &stored);
        Ok::<(), ViewError>(())
    })?;
    if let Some(membership) = before.get_raw(keys::MEMBERSHIP)? {
        batch.put(keys::MEMBERSHIP, &membership);
    }

    new.db()?.write_opt(batch, &rocks::state_write_blocking())?;
    new.flush()?;
    Ok(View::pin(Arc::new(new))?)
}

fn find_or_build_draft(
    inner: &Inner,
    before: &View,
    activation: &internal::SwapIn,
) -> Result<Arc<RestoreDraft>, StateError> {
    let id = RestoreId::try_from(activation.restore_id.as_ref());
    let id = id.map_err(|_| StateError::Staged("invalid restore ID".to_owned()))?;

    let existing = (inner.restore_drafts().iter())
        .filter_map(Weak::upgrade)
        .find(|draft| draft.corrections.id == id);
    if let Some(draft) = existing {
        reached("restore used an earlier draft");
        return Ok(draft);
    }

    RestoreDraft::build(inner, before, id, activation.pieces, 0).map(Arc::new)
}
