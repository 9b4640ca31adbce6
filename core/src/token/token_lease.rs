//! Lease IDs for tokens. A token's lease ID starts with its source path (the request path that
//! issued it), so the token can be listed, looked up and revoked like a lease. The last segment is
//! a keyed hash of the token's hash. Clients cannot compute it, and it reveals neither the token
//! nor its accessor.

use super::{
    Context, TokenEntry, TokenError,
    revoke::{emit_termination, revoke_tree},
};
use crate::{
    barrier::{Barrier, NameChain, TokenHash},
    random::Random,
    state::{EventKind, TokenRecord, Txn},
    types::{LeaseId, Path},
};

/// Returns a token's key in the table of token leases.
pub(crate) fn key_of_token_lease(
    barrier: &Barrier,
    token: &TokenHash,
    record: &TokenRecord,
) -> NameChain {
    let suffix = format!(
        "h{}",
        hex::encode(barrier.token_lease_hash(token).as_bytes())
    );
    let suffix = record.namespace.id().qualify(suffix);
    barrier.name_chain(
        &record.namespace,
        record.path.split('/').chain([suffix.as_str()]),
    )
}

/// Returns a token's lease ID, or `None` if its source path is not a valid path.
pub(crate) fn lease_id_of(barrier: &Barrier, token: &TokenEntry) -> Option<LeaseId> {
    let path = Path::parse(&token.record.path).ok()?;
    Some(
        LeaseId::for_token(path, &barrier.token_lease_hash(&token.hash))
            .in_namespace(token.record.namespace.id()),
    )
}

/// Revokes a token and its descendants, and emits the event.
pub(crate) fn revoke_entry(
    context: Context<'_>,
    txn: &mut Txn,
    token: &TokenEntry,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    revoke_tree(
        context,
        txn,
        &token.hash,
        &token.record,
        token.created,
        random,
    )?;
    emit_termination(context, txn, EventKind::Revoked, token);
    Ok(())
}
