//! Presents tokens as leases: the caller's own, or with `sudo` any. Token leases are listed, looked
//! up and revoked like other leases, but cannot be renewed through the lease API.

use std::collections::BTreeMap;

use super::{LeaseError, LeaseInfo, ListLeases};
use crate::{
    barrier::NameChain,
    state::{Row, TokenLeases, key_of, range_of, successor},
    token::{
        Action, Permit, TokenEntry, cached_token_spellings, find_by_hash, key_of_token_lease,
        lease_id_of, normalize_source_path,
    },
    types::LeaseId,
};

/// Returns the valid token behind a lease ID, if the caller may manage it. Unknown and terminated
/// tokens, and those the caller may not manage, all produce the same error.
pub(super) fn resolve<A: Action>(
    permit: &Permit<'_, A>,
    id: &LeaseId,
) -> Result<TokenEntry, LeaseError> {
    let context = permit.context;
    let Some(row) = find_row(permit, id)? else {
        return Err(LeaseError::not_found(permit, id));
    };
    let caller = &permit.caller;
    if row.value == *caller.entry().hash() {
        // If the caller has just spent a use, its entry is newer than the stored row.
        return Ok(caller.entry().clone());
    }
    let token = find_by_hash(context, &row.value)?;
    token
        .filter(|token| permit.has_sudo() && is_indexed_at(permit, token, &row.key))
        .ok_or_else(|| LeaseError::not_found(permit, id))
}

/// Returns the index row of a lease ID. With `sudo`, its username can have any case, as in the
/// listing from which a client builds the ID.
fn find_row<A>(
    permit: &Permit<'_, A>,
    id: &LeaseId,
) -> Result<Option<Row<TokenLeases>>, LeaseError> {
    let view = permit.context.view;
    let exact = view.get::<TokenLeases>(&view.name_chain(id.segments()))?;
    if exact.is_some() || !permit.has_sudo() {
        return Ok(exact);
    }

    let text = id.text();
    let mut spellings = cached_token_spellings(permit.context, &text)?;
    spellings.insert(normalize_source_path(permit.context, &text)?);

    for spelling in spellings {
        if let Some(row) = view.get(&view.name_chain(spelling.split('/')))? {
            return Ok(Some(row));
        }
    }
    Ok(None)
}

/// Returns whether the index row at `key` was written for this token.
fn is_indexed_at<A>(permit: &Permit<'_, A>, token: &TokenEntry, key: &NameChain) -> bool {
    let barrier = permit.context.view.barrier();
    key_of_token_lease(barrier, token.hash(), token.record()) == *key
}

/// Returns the details of a token's lease. Only the token itself sees its accessor, because
/// permission to manage leases does not imply permission to manage tokens.
pub(super) fn info<A>(permit: &Permit<'_, A>, id: LeaseId, token: &TokenEntry) -> LeaseInfo {
    let record = token.record();
    let is_callers_token = token.hash() == permit.caller.entry().hash();
    LeaseInfo {
        id,
        payload: None,
        renewable: record.renewable,
        issue_time: record.created,
        expire_time: record.expiry.at(),
        token_expire_time: token.earlier_ancestor_expiry(),
        last_renewal: record.last_renewal,
        ttl: record.expiry.remaining(permit.context.now),
        creation_ttl: record.creation_ttl,
        owner_accessor: record.accessor.clone().filter(|_| is_callers_token),
        owner_name: record.display_name.clone(),
        owner_role: record.role.clone(),
    }
}

/// Returns the valid token leases under a prefix, by key, from at most `limit` rows after `after`.
/// Also returns the last key visited if more rows may follow.
pub(super) fn page(
    permit: &Permit<'_, ListLeases>,
    prefix: &NameChain,
    after: Option<&NameChain>,
    limit: usize,
) -> Result<(BTreeMap<NameChain, LeaseInfo>, Option<NameChain>), LeaseError> {
    let context = permit.context;
    let view = permit.context.view;
    let (mut start, end) = range_of::<TokenLeases>(prefix.as_bytes());
    if let Some(after) = after {
        start = successor(&key_of::<TokenLeases>(after));
    }
    let rows = view.scan::<TokenLeases>((start, end.clone()), limit)?;
    let last = view.last_key_if_more(&rows, end)?;

    let mut found = BTreeMap::new();
    for row in rows {
        let token = find_by_hash(context, &row.value)?;
        let Some(token) = token.filter(|token| is_indexed_at(permit, token, &row.key)) else {
            continue;
        };
        if let Some(id) = lease_id_of(view.barrier(), &token) {
            found.insert(row.key, info(permit, id, &token));
        }
    }

    Ok((found, last))
}
