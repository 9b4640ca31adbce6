//! Decides whether the live state descends from a snapshot. Only then does a credential that the
//! snapshot has and the live state lacks count as revoked, and only then does the live state know of
//! every revocation since.

use super::needs_exact;
use crate::{
    request_error::RequestError,
    state::{HistoryId, ReadError, RestoreMarks, RestoreOrigins, Store, Txn, key_of, read_plain},
    types::ClusterVersion,
};

/// Checks that the live state includes every write in a snapshot of the same cluster.
///
/// # Errors
/// The live state lacks part of the snapshot's history, or a state cannot be read.
pub fn check_history(
    cluster_id: [u8; 16],
    snapshot: &dyn Store,
    live: &dyn Store,
) -> Result<(), RequestError> {
    let history = history_id(cluster_id, snapshot)?;
    let included = if history == history_id(cluster_id, live)? {
        Some(live.revision())
    } else {
        read_plain::<RestoreOrigins>(live, &history)?
    };

    if included.is_some_and(|revision| snapshot.revision() <= revision) {
        return Ok(());
    }
    Err(lacks_history())
}

/// Returns the error for a live state that does not descend from the snapshot.
pub(super) fn lacks_history() -> RequestError {
    needs_exact(
        "the cluster cannot tell which credentials were revoked after this snapshot, because it may \
         lack part of the snapshot's history after another restore or a quorum recovery",
    )
}

/// Adds to a restore's transaction that the new state includes the snapshot's history. `cluster_id`
/// is that of the snapshot.
///
/// # Errors
/// The snapshot cannot be read.
pub fn record_origin(
    txn: &mut Txn,
    cluster_id: [u8; 16],
    snapshot: &dyn Store,
    live: &dyn Store,
) -> Result<(), RequestError> {
    if live.cluster_version() >= ClusterVersion::V10.get() {
        let history = history_id(cluster_id, snapshot)?;
        txn.insert_plain::<RestoreOrigins>(&history, &snapshot.revision())?;
    }
    Ok(())
}

fn history_id(cluster_id: [u8; 16], state: &dyn Store) -> Result<HistoryId, ReadError> {
    Ok(HistoryId {
        cluster_id,
        restore_revision: state.mod_revision(&key_of::<RestoreMarks>(&()))?,
    })
}
