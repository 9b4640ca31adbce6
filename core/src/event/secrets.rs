//! Reads the events of secrets, and starts recording them in data that has none yet.
//!
//! **Invariant:** every change that commits after [`SecretEvent::RecordingStarted`] has an event.

use super::resume_floor;
use crate::state::{KvDeletionKey, KvDeletions, ReadError, SecretEvent, SecretEvents, Txn, View};

/// The first cluster version that records secret events and indexes kv deletion times.
const FIRST_RECORDING_VERSION: u32 = 3;

/// Returns the writes that must commit together with a raise of the cluster version. They are empty
/// if events are already being recorded.
pub fn start_recording(view: &View<'_>) -> Txn {
    let mut txn = Txn::default();
    if view.cluster_version() < FIRST_RECORDING_VERSION {
        txn.emit_secret_event(SecretEvent::RecordingStarted);
        txn.insert_key::<KvDeletions>(&KvDeletionKey::Backfill);
    }
    txn
}

/// Adds the writes that must commit together with the restore of a snapshot saved at cluster
/// version `snapshot_version`. A snapshot from before secret events has no index of kv deletion
/// times, so a backfill of that index is scheduled.
pub fn resume_recording(txn: &mut Txn, snapshot_version: u32) {
    if snapshot_version < FIRST_RECORDING_VERSION {
        txn.insert_key::<KvDeletions>(&KvDeletionKey::Backfill);
    }
}

/// Like [`resume_floor`], for a watch of secrets. An opened snapshot from before secret events has no
/// history, so a watch cannot resume from any earlier revision in it.
pub fn secret_resume_floor(view: &View<'_>) -> Result<u64, ReadError> {
    if view.cluster_version() < FIRST_RECORDING_VERSION {
        return Ok(view.revision());
    }
    resume_floor(view)
}

/// Returns the secret events of the first `rows` transactions after revision `after` and up to
/// `last`, with their revisions. Large rows shorten a page, so only an empty one is the last.
pub fn secret_page(
    view: &View<'_>,
    (after, last): (u64, u64),
    rows: usize,
) -> Result<Vec<(u64, Vec<SecretEvent>)>, ReadError> {
    let rows = view.peek::<SecretEvents>(SecretEvents::range_between(after, last), rows)?;
    Ok(rows.into_iter().map(|row| (row.key, row.value)).collect())
}
