//! Lease rules. Like the [`token`](crate::token) rules, they are pure functions from a permit to a
//! plan. Nothing here commits, blocks or holds state.
//!
//! A lease is valid if its record exists, it has not expired, no prefix tombstone revokes it, and
//! its token is valid. This is checked on every use. An external credential is revoked
//! asynchronously after its lease terminates (see [`credential`]).

mod action;
mod cleanup;
pub mod credential;
mod ending;
mod entry;
mod error;
mod grant;
mod list;
mod lookup;
mod payload;
mod renew;
mod revoke;
mod token_lease;

pub use action::{
    GrantLease, ListLeases, LookupLease, ReadPayload, RenewLease, RenewNothing, RevokeLease,
    RevokePrefix, Whose,
};
pub(crate) use cleanup::{Ended, clear_of_batch, clear_owned, remove};
pub use cleanup::{PrefixCursor, PrefixProgress, clean_up_prefix};
pub use ending::{Irrevocable, IrrevocablePage, irrevocable};
pub use error::{LeaseError, LeasePrecondition};
pub use grant::{GrantRequest, Granted, grant};
pub use list::{Count, CountBy, Group, Listing, count, list, list_children};
pub use lookup::{LeaseInfo, lookup};
pub use payload::payload;
pub(crate) use payload::{is_readable, payload_of};
pub use renew::{Renewed, renew};
pub(crate) use revoke::mark;
pub use revoke::{revoke, revoke_prefix};

#[cfg(test)]
mod tests;
