//! Records and reads the events of secrets.
//!
//! **Invariant:** every change that commits after [`SecretEvent::RecordingStarted`] has an event.

use crate::{
    cluster_version::{ClusterVersion, is_at_least},
    state::{KvDeletionKey, KvDeletions, ReadError, SecretEvent, SecretEvents, Txn, View},
};

/// The first cluster version that records secret events.
pub const SECRET_EVENTS_VERSION: ClusterVersion = ClusterVersion::V3;

/// A key that never has a row, because no transaction has revision 0. A transaction that skips its
/// event, because recording has not started, adds this key to its read set. Starting to record
/// deletes the key, so any such transaction still in flight conflicts and is planned again, this
/// time with its event.
const RECORDING_FENCE: u64 = 0;

/// Adds an event to the transaction, if the cluster version allows that. It reads nothing, so it
/// causes no conflicts between writes.
pub fn record_secret_event(view: &View<'_>, txn: &mut Txn, event: SecretEvent) {
    if is_at_least(view, SECRET_EVENTS_VERSION) {
        txn.emit_secret_event(event)
    } else {
        view.depend_on::<SecretEvents>(&RECORDING_FENCE)
    }
}

/// Returns the writes that must commit together with a raise of the cluster version. They are empty
/// if events are already being recorded.
pub fn start_recording(view: &View<'_>) -> Txn {
    let mut txn = Txn::default();
    if !is_at_least(view, SECRET_EVENTS_VERSION) {
        txn.delete::<SecretEvents>(&RECORDING_FENCE);
        txn.emit_secret_event(SecretEvent::RecordingStarted);
        txn.insert_key::<KvDeletions>(&KvDeletionKey::Backfill);
    }
    txn
}

/// Adds the writes that must commit together with the restore of a snapshot saved at cluster
/// version `snapshot_version`. A snapshot from before secret events has no index of kv deletion
/// times, so a backfill of that index is scheduled.
pub fn resume_recording(view: &View<'_>, txn: &mut Txn, snapshot_version: u32) {
    if snapshot_version < SECRET_EVENTS_VERSION.get() && is_at_least(view, SECRET_EVENTS_VERSION) {
        txn.insert_key::<KvDeletions>(&KvDeletionKey::Backfill);
    }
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
