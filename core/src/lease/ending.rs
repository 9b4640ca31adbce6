//! Leases that have ended while another system still has what was on them: who may handle them sees them until then,
//! with no time left. It writes nothing.

use std::collections::BTreeMap;

use super::{LeaseError, LeaseInfo, ListLeases, entry::alive};
use crate::{
    barrier::{NameChain, TokenHash},
    state::{
        CredentialQueue, CredentialRecord, Credentials, Leases, QueuedCredential, Row, Stage,
        key_of, range_of, successor,
    },
    token::{Context, Entry, Permit},
    types::{DisplayName, LeaseId, Ttl, limits::PAGE_ROWS_MAX},
};

/// A credential that another system refuses to end.
#[derive(Clone, Debug)]
pub struct Irrevocable {
    /// Its lease.
    pub info: LeaseInfo,
    /// Accessor of the mount that made it.
    pub mount: String,
    /// Why it was refused last.
    pub problem: String,
}

/// A page of them.
#[derive(Clone, Debug, Default)]
pub struct IrrevocablePage {
    /// The rows.
    pub leases: Vec<Irrevocable>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<QueuedCredential>,
}

/// The lease of this id, if the caller may handle it and it has ended, and its credential hasn't.
pub(super) fn find<A>(
    permit: &Permit<'_, A>,
    id: &LeaseId,
) -> Result<Option<LeaseInfo>, LeaseError> {
    let context = permit.context;
    let key = context.view.barrier().name_chain(id.segments());
    let Some(row) = context.view.get::<Credentials>(&key)? else {
        return Ok(None);
    };
    let caller = permit.caller.entry();
    // A token that is younger is another one, under a chosen id.
    let is_own =
        row.value.token == *caller.hash() && caller.created_revision() < row.create_revision;
    let is_shown =
        (permit.has_sudo() || is_own) && has_ended(context, &row.key, &mut BTreeMap::new())?;
    Ok(is_shown.then(|| info(row.value)))
}

/// Whether a credential's lease is gone or no longer [`alive`]. Its row may stay until expiry or clean-up removes it.
fn has_ended(
    context: Context<'_>,
    key: &NameChain,
    owners: &mut BTreeMap<TokenHash, Option<Entry>>,
) -> Result<bool, LeaseError> {
    match context.view.get::<Leases>(key)? {
        Some(row) => Ok(alive(context, row, owners)?.is_none()),
        None => Ok(true),
    }
}

fn info(record: CredentialRecord) -> LeaseInfo {
    LeaseInfo {
        id: record.lease,
        payload: None,
        renewable: false,
        issue_time: record.created,
        expire_time: None,
        last_renewal: None,
        ttl: Some(Ttl::ZERO),
        creation_ttl: None,
        owner_accessor: None,
        owner_name: DisplayName::from_record(String::new()),
        owner_role: None,
    }
}

/// Those under a prefix after `after`, by their place, of at most `limit` rows; and the last row that was looked at,
/// if there may be more.
pub(super) fn page(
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
    let (mut found, mut owners) = (BTreeMap::new(), BTreeMap::new());
    for row in rows {
        if has_ended(context, &row.key, &mut owners)? {
            found.insert(row.key, info(row.value));
        }
    }
    Ok((found, last))
}

/// A page of the credentials that other systems refuse to end, behind `after`.
///
/// # Errors
/// The state can't be read.
pub fn irrevocable(
    permit: &Permit<'_, ListLeases>,
    after: Option<&QueuedCredential>,
    limit: usize,
) -> Result<IrrevocablePage, LeaseError> {
    let (context, view) = (permit.context, permit.context.view);
    let limit = limit.clamp(1, PAGE_ROWS_MAX);
    let mounts = context.cache.mounts.of(view)?;
    let (mut start, end) = range_of::<CredentialQueue>(&[]);
    if let Some(after) = after {
        start = successor(&key_of::<CredentialQueue>(after));
    }
    let mut page = IrrevocablePage::default();
    while page.leases.len() < limit {
        let first = view.peek_ages::<CredentialQueue>((start, end.clone()), 1)?;
        let Some((queued, _)) = first.into_iter().next() else {
            page.next = None;
            break;
        };
        let (in_stage, _) = CredentialQueue::in_stage(&queued.connection, Stage::Irrevocable);
        start = match queued.stage {
            // Those of this connection lie further on, or there are none.
            Stage::Revoked | Stage::Expired => in_stage,
            Stage::Live => CredentialQueue::of_connection(&queued.connection).1,
            Stage::Irrevocable => {
                if let Some(Row { value, .. }) = view.glance::<Credentials>(&queued.lease)? {
                    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
                    let mount = mounts.find(|mount| mount.id == value.mount);
                    let problem = value.refused.as_ref();
                    page.leases.push(Irrevocable {
                        mount: mount.map_or_else(String::new, |mount| mount.accessor.clone()),
                        problem: problem.map_or_else(String::new, |(problem, _)| problem.clone()),
                        info: info(value),
                    });
                }
                let behind = successor(&key_of::<CredentialQueue>(&queued));
                page.next = Some(queued);
                behind
            }
        };
    }
    Ok(page)
}
