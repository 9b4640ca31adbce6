//! Leases on credentials in external systems.
//!
//! A credential is created between two commits. The first grants a short lease that holds
//! everything needed to revoke the credential. The second extends the lease to its full TTL if the
//! owner is still valid. An interrupted request therefore just leaves a lease that expires.
//!
//! When a lease terminates (expires or is revoked), its credential is queued until the external
//! system confirms the revocation. Nothing here calls that system.

mod issuance;
mod revocation_queue;
mod waiting;

pub(super) use issuance::renewal_ttls;
pub use issuance::{
    ChangeOutcome, CreationDetails, LocalCredential, NewCredential, RoleTtls, abandon, confirm,
    grant_self_expiring, issue, issue_local,
};
pub(crate) use revocation_queue::mount_has_credentials;
pub(super) use revocation_queue::queue;
pub use revocation_queue::{
    RevocationResult, connection_has_credentials, next_connection, next_due, record_results,
};
pub use waiting::{
    PendingRevocations, RevocationTarget, any_under_prefix, force_delete, pending, retry_now,
};

use crate::{
    barrier::NameHash,
    state::{ConnectionKey, View},
    types::MountId,
};

/// Returns the key of a mount's named connection.
pub fn connection_key(view: &View<'_>, mount: MountId, name: &str) -> ConnectionKey {
    let name = view.barrier().name_hash(&NameHash::for_mount(&mount), name);
    ConnectionKey { mount, name }
}
