//! Leases on credentials in external systems.
//!
//! A credential is created between two commits. The first grants a short lease that holds
//! everything needed to revoke the credential. The second extends the lease to its full TTL if the
//! owner is still valid. An interrupted request therefore just leaves a lease that expires.
//!
//! When a lease terminates, its credential is queued until the external system confirms the
//! revocation. Nothing here calls that system.

mod ending;
mod making;
mod waiting;

pub(crate) use ending::has_any;
pub(super) use ending::queue;
pub use ending::{EndResult, is_needed, next_connection, next_ended, settle};
pub(super) use making::max_ttl;
pub use making::{Made, NewCredential, abandon, confirm, issue, lend_until_its_end};
pub use waiting::{EndOf, Pending, are_under, hurry, let_go, pending};

use crate::{
    barrier::NameHash,
    state::{ConnectionKey, View},
    types::MountId,
};

/// Returns the key of a mount's named connection.
pub fn connection_key(view: &View<'_>, mount: MountId, name: &str) -> ConnectionKey {
    let name = view.barrier().name_hash(&NameHash::of_mount(&mount), name);
    ConnectionKey { mount, name }
}
