//! Lease IDs for tokens. A token's lease ID lies under its source path, so the token can be listed,
//! looked up and revoked like a lease. The last segment is a keyed hash of the token's hash.
//! Clients cannot compute it, and it reveals neither the token nor its accessor.

use super::{
    Context, Entry, TokenError,
    revoke::{end_tree, tell},
};
use crate::{
    barrier::{Barrier, NameChain, TokenHash},
    random::Random,
    state::{EventKind, Txn},
    types::{LeaseId, Path},
};

/// Returns a token's key in the table of token leases.
pub(crate) fn key_of_token_lease(barrier: &Barrier, token: &TokenHash, path: &str) -> NameChain {
    let suffix = format!(
        "h{}",
        hex::encode(barrier.token_lease_hash(token).as_bytes())
    );
    barrier.name_chain(path.split('/').chain([suffix.as_str()]))
}

/// Returns a token's lease ID, or `None` if its source path is not a valid path.
pub(crate) fn lease_id_of(barrier: &Barrier, token: &Entry) -> Option<LeaseId> {
    let path = Path::parse(&token.record.path).ok()?;
    Some(LeaseId::of_token(
        path,
        &barrier.token_lease_hash(&token.hash),
    ))
}

/// Revokes a token and its descendants, and emits the event.
pub(crate) fn end(
    context: Context<'_>,
    txn: &mut Txn,
    token: &Entry,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    end_tree(
        context,
        txn,
        &token.hash,
        &token.record,
        token.created,
        random,
    )?;
    tell(context, txn, EventKind::Revoked, token);
    Ok(())
}
