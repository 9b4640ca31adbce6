//! Looks up and lists leases that have terminated (expired or been revoked) while their credentials
//! still exist in an external system. Such a lease stays visible, with a TTL of zero, until the
//! credential is revoked there.

use std::collections::BTreeMap;

use super::{
    LeaseError, LeaseInfo, ListLeases,
    entry::validate_including_issuing,
    location::{LeaseLocation, locate},
};
use crate::{
    barrier::{NameChain, TokenHash},
    state::{CredentialRecord, Credentials, Leases, key_of, range_of, successor},
    token::{Action, Context, Permit, TokenEntry},
    types::{DisplayName, LeaseId, Ttl},
};

/// Returns the lease if it has terminated, its credential is not yet revoked, and the caller may
/// manage it.
pub(super) fn find<A: Action>(
    permit: &Permit<'_, A>,
    id: &LeaseId,
) -> Result<Option<LeaseInfo>, LeaseError> {
    let context = permit.context;
    let LeaseLocation { key, has_sudo } = locate(permit, id)?;
    let Some(row) = context.view.get::<Credentials>(&key)? else {
        return Ok(None);
    };
    let caller = permit.caller.entry();
    // A token newer than the lease is a different token that reuses the same custom ID.
    let is_own =
        row.value.token == *caller.hash() && caller.created_revision() < row.create_revision;
    let is_visible =
        (has_sudo || is_own) && has_terminated(context, &row.key, &mut BTreeMap::new())?;
    Ok(is_visible.then(|| lease_info(row.value)))
}

/// Returns whether a credential's lease is deleted or no longer valid. The row of an invalid lease
/// may remain until expiration or cleanup removes it.
fn has_terminated(
    context: Context<'_>,
    key: &NameChain,
    owners: &mut BTreeMap<TokenHash, Option<TokenEntry>>,
) -> Result<bool, LeaseError> {
    match context.view.get::<Leases>(key)? {
        Some(row) => Ok(validate_including_issuing(context, row, owners)?.is_none()),
        None => Ok(true),
    }
}

pub(super) fn lease_info(record: CredentialRecord) -> LeaseInfo {
    LeaseInfo {
        id: record.lease,
        payload: None,
        renewable: false,
        issue_time: record.created,
        expire_time: None,
        token_expire_time: None,
        last_renewal: None,
        ttl: Some(Ttl::ZERO),
        creation_ttl: None,
        owner_accessor: None,
        owner_name: DisplayName::from_record(String::new()),
        owner_role: None,
    }
}

/// Returns the terminated leases under a prefix, by key, from at most `limit` rows after `after`.
/// Also returns the last key visited if more rows may follow.
pub(super) fn list_page(
    permit: &Permit<'_, ListLeases>,
    prefix: &NameChain,
    after: Option<&NameChain>,
    limit: usize,
) -> Result<(BTreeMap<NameChain, LeaseInfo>, Option<NameChain>), LeaseError> {
    let context = permit.context;
    let (mut start, end) = range_of::<Credentials>(prefix.as_bytes());
    if let Some(after) = after {
        start = successor(&key_of::<Credentials>(after));
    }
    let rows = context
        .view
        .scan::<Credentials>((start, end.clone()), limit)?;
    let last = context.view.last_key_if_more(&rows, end)?;
    let mut found = BTreeMap::new();
    let mut owners = BTreeMap::new();
    for row in rows {
        if has_terminated(context, &row.key, &mut owners)? {
            found.insert(row.key, lease_info(row.value));
        }
    }
    Ok((found, last))
}
