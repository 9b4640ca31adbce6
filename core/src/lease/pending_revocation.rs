//! Looks up and lists leases that have terminated (expired or been revoked) while their credentials
//! still exist in an external system. Such a lease stays visible, with a TTL of zero, until the
//! credential is revoked there.

use std::collections::BTreeMap;

use super::{LeaseError, LeaseInfo, ListLeases, entry::validate_including_issuing};
use crate::{
    barrier::{NameChain, TokenHash},
    state::{
        CredentialQueue, CredentialRecord, Credentials, Leases, QueuedCredential, RevocationStage,
        Row, key_of, range_of, successor,
    },
    token::{Context, Permit, TokenEntry},
    types::{DisplayName, LeaseId, Ttl, limits::PAGE_ROWS_MAX},
};

/// A credential that the external system repeatedly failed to revoke.
#[derive(Clone, Debug)]
pub struct Irrevocable {
    /// The credential's lease.
    pub info: LeaseInfo,
    /// Accessor of the mount that issued it.
    pub mount: String,
    /// Error from the last revocation attempt.
    pub problem: String,
}

/// A page of irrevocable leases.
#[derive(Clone, Debug, Default)]
pub struct IrrevocablePage {
    /// The leases on this page.
    pub leases: Vec<Irrevocable>,
    /// Cursor for the next page, or `None` on the last page.
    pub next: Option<QueuedCredential>,
}

/// Returns the lease if it has terminated, its credential is not yet revoked, and the caller may
/// manage it.
pub(super) fn find<A>(
    permit: &Permit<'_, A>,
    id: &LeaseId,
) -> Result<Option<LeaseInfo>, LeaseError> {
    let context = permit.context;
    let key = context.view.name_chain(id.segments());
    let Some(row) = context.view.get::<Credentials>(&key)? else {
        return Ok(None);
    };
    let caller = permit.caller.entry();
    // A token newer than the lease is a different token that reuses the same custom ID.
    let is_own =
        row.value.token == *caller.hash() && caller.created_revision() < row.create_revision;
    let is_visible =
        (permit.has_sudo() || is_own) && has_terminated(context, &row.key, &mut BTreeMap::new())?;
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

fn lease_info(record: CredentialRecord) -> LeaseInfo {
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

/// Returns a page of irrevocable leases, starting after `after`.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn list_irrevocable(
    permit: &Permit<'_, ListLeases>,
    after: Option<&QueuedCredential>,
    limit: usize,
) -> Result<IrrevocablePage, LeaseError> {
    let context = permit.context;
    let view = permit.context.view;
    let limit = limit.clamp(1, PAGE_ROWS_MAX);
    let mounts = context.cache.mounts.singleton(view)?;

    let (mut start, end) = range_of::<CredentialQueue>(&[]);
    if let Some(after) = after {
        start = successor(&key_of::<CredentialQueue>(after));
    }

    let mut page = IrrevocablePage::default();
    // The queue is ordered by connection and then by stage, so other stages can be skipped.
    while page.leases.len() < limit {
        let first = view.peek_keys::<CredentialQueue>((start, end.clone()), 1)?;
        let Some((queued, _)) = first.into_iter().next() else {
            page.next = None;
            break;
        };

        let (irrevocable_start, _) =
            CredentialQueue::stage_range(&queued.connection, RevocationStage::Irrevocable);
        start = match queued.stage {
            // Skip ahead to this connection's irrevocable rows, if it has any.
            RevocationStage::Revoked | RevocationStage::Expired => irrevocable_start,
            // The last stage: skip to the next connection.
            RevocationStage::Live => CredentialQueue::connection_range(&queued.connection).1,
            RevocationStage::Irrevocable => {
                if let Some(Row { value, .. }) = view.peek_row::<Credentials>(&queued.lease)? {
                    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
                    let mount = mounts.find(|mount| mount.id == value.mount);
                    let problem = value.last_failure.as_ref();
                    page.leases.push(Irrevocable {
                        mount: mount.map_or_else(String::new, |mount| mount.accessor.clone()),
                        problem: problem.map_or_else(String::new, |(problem, _)| problem.clone()),
                        info: lease_info(value),
                    });
                }

                let after_row = successor(&key_of::<CredentialQueue>(&queued));
                page.next = Some(queued);
                after_row
            }
        };
    }

    Ok(page)
}
