//! Fencing: a recovered cluster stops the members that the recovery removed.
//!
//! On an operator's request, the new cluster signs a notice for each old member. It sends the notice
//! to that member, and attaches it when it rejects the member's calls. An unsealed member verifies
//! the notice, stops Raft, and stores a signed receipt with its last memberships. The receipts show
//! whether the old cluster can still form a quorum.

pub(crate) mod confirmation;
pub(crate) mod file;
pub(crate) mod history;
mod key;
pub(crate) mod record;
#[cfg(test)]
mod tests;

pub(crate) use self::key::decode_unverified;
pub use self::{
    key::FenceKey,
    record::{awaits_fence, can_fence, is_unresolved},
};
