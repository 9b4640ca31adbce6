//! Credentials in other systems. Each is made between two commits: the first one puts it on a lease that ends by
//! itself soon, with all that it takes to end the credential; the second one gives that lease its life, if its owner
//! still has one. So whatever breaks off in between ends like any other lease. The end of a lease puts its
//! credential into a queue, where it stays until the other system has let it go. Nothing here calls that system.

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

/// The connection of this name.
pub fn connection_key(view: &View<'_>, mount: MountId, name: &str) -> ConnectionKey {
    let name = view.barrier().name_hash(&NameHash::of_mount(&mount), name);
    ConnectionKey { mount, name }
}
