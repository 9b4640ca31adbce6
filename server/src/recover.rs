//! Quorum recovery on a stopped node. Needs neither configuration nor keys.

use bytes::Bytes;
use tenure_core::{
    state::{ExpirationHolds, RestoreMarks, SharedTable, key_of},
    types::UnixMillis,
};
pub use tenure_raft::recover::{LogFault, RecoverError, SurvivingNode};
use tenure_raft::txn::Op;

/// Makes `survivor` the only member of its cluster.
///
/// Acknowledged writes may be lost, as in a snapshot restore, so this writes the same marker record
/// as a restore does. Because of that record, watches that began before the recovery fail with
/// COMPACTED, and database users whose leases were lost are dropped.
///
/// If it [holds expiration](holds_expiration), those users remain until an operator resumes it.
///
/// # Errors
/// The disk fails; recovery can be tried again.
pub async fn recover(survivor: SurvivingNode, hold_expiration: bool) -> Result<(), RecoverError> {
    let mut writes = vec![put::<RestoreMarks>(&())];

    if holds_expiration(&survivor, hold_expiration) {
        let since = UnixMillis::new(survivor.recovery_time_ms());
        writes.push(put::<ExpirationHolds>(&since));
    }

    survivor.make_sole_member(writes).await
}

/// Returns whether a recovery holds expiration. It always does for a non-voter and for a fenced,
/// removed, forked or refused node, because another cluster may be serving. Scripts that recover a voter
/// would never resume it.
pub fn holds_expiration(survivor: &SurvivingNode, is_requested: bool) -> bool {
    is_requested
        || survivor.is_non_voter()
        || survivor.is_fenced()
        || survivor.is_removed()
        || survivor.is_forked()
        || !survivor.refused_by().is_empty()
}

/// Writes the only row of an unencrypted table.
fn put<T: SharedTable<Key = ()>>(value: &T::Value) -> Op {
    Op::Put {
        key: key_of::<T>(&()),
        value: Bytes::copy_from_slice(&T::encode(value)),
        create_revision: None,
    }
}
