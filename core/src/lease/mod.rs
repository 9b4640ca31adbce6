//! Lease operations. As in [`token`](crate::token), each is a pure function that takes an
//! authorized request (a permit) and returns the transaction to commit and the response (a plan).
//! Nothing here commits, blocks or holds state.
//!
//! A lease is valid if its record exists, it has not expired, no prefix tombstone (the record of a
//! prefix revocation) covers it, and its token is valid. This is checked on every use. An external
//! credential is revoked asynchronously after its lease terminates, that is, expires or is revoked
//! (see [`credential`]).

mod action;
mod cleanup;
pub mod credential;
mod entry;
mod error;
mod grant;
mod info;
mod irrevocable;
mod list;
mod list_prefixes;
mod location;
mod lookup;
mod misdirected;
mod moved;
mod payload;
mod pending_revocation;
mod renew;
mod revoke;
mod token_lease;

pub use action::{
    GrantLease, LeaseListScope, ListLeases, LookupLease, ReadPayload, RenewLease,
    RenewMalformedLease, RevokeLease, RevokePrefix,
};
pub use cleanup::{PrefixCursor, PrefixProgress, clean_up_prefix, queue_revoked_credentials};
pub(crate) use cleanup::{Termination, delete_batch_token_leases, delete_token_leases, remove};
pub use error::{LeaseError, LeasePrecondition};
pub use grant::{GrantRequest, GrantedLease, grant};
pub use info::LeaseInfo;
pub use irrevocable::{Irrevocable, IrrevocablePage, list_irrevocable};
pub use list::{CountBy, LeaseCountGroup, LeaseCountPage, LeasePage, count, list, list_children};
pub use location::select_namespace;
pub use lookup::lookup;
pub use misdirected::{matches_nothing, prefix_warning};
pub use moved::moved_mount_warnings;
pub use payload::payload;
pub(crate) use payload::{find_payload, is_readable};
pub use renew::{RenewedLease, renew};
pub use revoke::{key_of_lease, revoke, revoke_prefix};
pub(crate) use revoke::{revoke_namespace, write_prefix_tombstone};

#[cfg(test)]
pub(crate) mod tests;
