//! Quorum recovery on a stopped node. Needs neither configuration nor keys.

use bytes::Bytes;
use tenure_core::state::{RestoreMarks, key_of};
pub use tenure_raft::recover::{RecoverError, SurvivingNode};
use tenure_raft::txn::Op;

/// Makes `survivor` the only member of its cluster.
///
/// Acknowledged writes may be lost, as in a snapshot restore, so this writes the same marker record
/// as a restore does. Because of that record, watches that began before the recovery fail with
/// COMPACTED, and database users whose leases were lost are dropped.
///
/// # Errors
/// The disk fails; recovery can be tried again.
pub async fn recover(survivor: SurvivingNode) -> Result<(), RecoverError> {
    let restore_marker = Op::Put {
        key: key_of::<RestoreMarks>(&()),
        value: Bytes::new(),
        create_revision: None,
    };
    survivor.make_sole_member(vec![restore_marker]).await
}
