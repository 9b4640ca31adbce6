//! The root token of a cluster that initializes itself. It is never stored or returned: the active
//! node derives it from the barrier's keys and a seed in the pending marker. A new leader can
//! therefore continue with the same token.

use super::{Context, Plan, TokenError, create_root, find_by_hash};
use crate::{
    random::{Random, array},
    state::{PendingSelfInit, SelfInits, Txn},
    types::TokenId,
};

/// Returns the root token of `pending`. If that token does not exist, the plan creates one from a
/// new seed and stores the marker. A revoked token never becomes valid again.
///
/// # Errors
/// The state cannot be read, or a record cannot be encrypted.
pub fn self_init_root(
    context: Context<'_>,
    mut pending: PendingSelfInit,
    random: &mut dyn Random,
) -> Result<Plan<TokenId>, TokenError> {
    let barrier = context.view.barrier();
    let id = barrier.self_init_token(&pending.token_seed);
    if find_by_hash(context, &barrier.token_hash(&id))?.is_some() {
        let txn = Txn::default();
        return Ok(Plan { txn, response: id });
    }
    pending.token_seed = array(random);
    let id = barrier.self_init_token(&pending.token_seed);
    let mut txn = create_root(context, Some(id.clone()), random)?.txn;
    txn.insert::<SelfInits>(barrier, &(), &pending, random)?;
    Ok(Plan { txn, response: id })
}

/// Returns whether the root token of `pending` is valid.
///
/// # Errors
/// The state cannot be read.
pub fn has_self_init_root(
    context: Context<'_>,
    pending: &PendingSelfInit,
) -> Result<bool, TokenError> {
    let barrier = context.view.barrier();
    let id = barrier.self_init_token(&pending.token_seed);
    Ok(find_by_hash(context, &barrier.token_hash(&id))?.is_some())
}
