//! Attributes orphan tokens to the entities that they originate from. An orphan outlives its
//! creator's tokens, so the revocation of an entity lists it for a decision.

use std::collections::BTreeSet;

use super::{Context, TokenEntry, TokenError, TokenInfo, entry::find_by_hash};
use crate::{
    identity::ResolvedEntity,
    state::{OrphansByCreator, range_of},
    types::{
        EntityId,
        limits::{PAGE_ROWS_MAX, TOKEN_CREATORS_MAX},
    },
};

/// Returns the creators of a token that `caller` creates for `entity`.
pub(super) fn creators(caller: &TokenEntry, entity: Option<&ResolvedEntity>) -> Vec<EntityId> {
    let mut creators = caller.record.creators.clone();

    if let Some(id) = caller.entity.as_ref().map(|own| own.record().id)
        && entity.is_none_or(|entity| entity.record().id != id)
        && !creators.contains(&id)
    {
        // Keep the oldest, so that a long chain cannot hide its origin.
        creators.truncate(TOKEN_CREATORS_MAX - 1);
        creators.push(id);
    }

    creators
}

/// Returns the first valid orphans of these creators, and whether there may be more.
pub(super) fn created_by(
    context: Context<'_>,
    creators: &[EntityId],
) -> Result<(Vec<TokenInfo>, bool), TokenError> {
    let mut hashes = BTreeSet::new();
    for creator in creators {
        let range = range_of::<OrphansByCreator>(creator.as_bytes());
        let rows = context
            .view
            .peek_keys::<OrphansByCreator>(range, PAGE_ROWS_MAX + 1)?;

        hashes.extend(rows.into_iter().map(|((_, hash), _)| hash));
        if hashes.len() > PAGE_ROWS_MAX {
            break;
        }
    }

    let mut orphans = Vec::new();
    for hash in hashes.iter().take(PAGE_ROWS_MAX) {
        let Some(entry) = find_by_hash(context, hash)? else {
            continue;
        };

        // A token creates others only at or below its own namespace, so this creator is foreign.
        if !context.namespace().contains(entry.namespace()) {
            return Ok((Vec::new(), false));
        }

        orphans.push(TokenInfo::new(&entry, None, context.now));
    }

    Ok((orphans, hashes.len() > PAGE_ROWS_MAX))
}
