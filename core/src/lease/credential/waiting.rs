//! Support for callers that wait for credentials to be revoked: checking progress, retrying
//! immediately, and forced revocation.

use super::{
    connection_key,
    ending::{forget, put},
};
use crate::{
    barrier::{NameChain, TokenHash},
    lease::LeaseError,
    random::Random,
    state::{
        ConnectionKey, CredentialQueue, CredentialRecord, Credentials, Leases, ReadError, Row,
        Stage, Txn, View, key_of, range_of, successor,
    },
    token::Context,
    types::{MountId, UnixMillis, limits::PAGE_ROWS_MAX},
};

/// The status of revocations that have not completed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pending {
    /// Connections that still have credentials to revoke.
    pub connections: Vec<ConnectionKey>,
    /// The most recent error from an external system, and its time.
    pub refused: Option<(String, UnixMillis)>,
}

impl Pending {
    fn add(&mut self, view: &View<'_>, record: &CredentialRecord) {
        let connection = connection_key(view, record.mount, &record.connection);
        if !self.connections.contains(&connection) {
            self.connections.push(connection);
        }
        let is_newer = |(_, at): &&(String, UnixMillis)| {
            let known = self.refused.as_ref();
            known.is_none_or(|(_, known)| known < at)
        };
        if let Some(refused) = record.refused.as_ref().filter(is_newer) {
            self.refused = Some(refused.clone());
        }
    }
}

/// The revocation that a caller waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndOf {
    /// Credentials of terminated leases under a prefix, optionally limited to one token.
    Prefix(NameChain, Option<TokenHash>),
    /// A mount and all credentials that it issued.
    Mount(MountId),
}

/// Returns whether any credential with a lease under the prefix still exists.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn are_under(view: &View<'_>, prefix: &NameChain) -> Result<bool, ReadError> {
    let range = range_of::<Credentials>(prefix.as_bytes());
    Ok(!view.peek_ages::<Credentials>(range, 1)?.is_empty())
}

/// Returns whether a commit has terminated a credential's lease, by deleting it or revoking its
/// prefix. A revocation waits only for such leases. Passing the expiry time does not count, because
/// a renewal may still commit.
fn end_is_committed(
    context: Context<'_>,
    key: &NameChain,
    created: u64,
) -> Result<bool, ReadError> {
    let lease = context.view.peek_revision::<Leases>(key)?;
    Ok(lease.is_none() || context.revocations.kill_lease(key, created))
}

/// Returns the status of a revocation, or `None` if it is complete. The scan stops at the first
/// page with pending credentials.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn pending(context: Context<'_>, end: &EndOf) -> Result<Option<Pending>, ReadError> {
    let view = context.view;
    let mut found = Pending::default();
    match end {
        EndOf::Prefix(prefix, owner) => {
            let (mut start, end) = range_of::<Credentials>(prefix.as_bytes());
            while found.connections.is_empty() {
                let page = view.peek_ages::<Credentials>((start, end.clone()), PAGE_ROWS_MAX)?;
                let Some((last, _)) = page.last() else {
                    return Ok(None);
                };
                start = successor(&key_of::<Credentials>(last));
                for (key, created) in &page {
                    if !end_is_committed(context, key, *created)? {
                        continue;
                    }
                    let row = view.glance::<Credentials>(key)?;
                    let is_its =
                        |row: &Row<Credentials>| owner.is_none_or(|owner| row.value.token == owner);
                    if let Some(row) = row.filter(is_its) {
                        found.add(view, &row.value);
                    }
                }
            }
            Ok(Some(found))
        }
        EndOf::Mount(mount) => {
            let mounts = context.cache.mounts.of(view)?;
            let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
            if !mounts.any(|known| known.id == *mount) {
                return Ok(None);
            }
            let rows =
                view.peek_ages::<CredentialQueue>(CredentialQueue::of_mount(mount), PAGE_ROWS_MAX)?;
            for (queued, _) in rows {
                if let Some(row) = view.glance::<Credentials>(&queued.lease)? {
                    found.add(view, &row.value);
                }
            }
            Ok(Some(found))
        }
    }
}

/// Makes the target's previously failed revocations due now, at the front of the queue.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn hurry(
    context: Context<'_>,
    end: &EndOf,
    random: &mut dyn Random,
) -> Result<Txn, LeaseError> {
    let (view, mut txn) = (context.view, Txn::default());
    let keys: Vec<NameChain> = match end {
        EndOf::Prefix(prefix, _) => {
            let range = range_of::<Credentials>(prefix.as_bytes());
            let rows = view.peek_ages::<Credentials>(range, PAGE_ROWS_MAX)?;
            rows.into_iter().map(|(key, _)| key).collect()
        }
        EndOf::Mount(mount) => {
            let range = CredentialQueue::of_mount(mount);
            let rows = view.peek_ages::<CredentialQueue>(range, PAGE_ROWS_MAX)?;
            rows.into_iter().map(|(row, _)| row.lease).collect()
        }
    };
    for key in keys {
        let row = view.glance::<Credentials>(&key)?;
        let waits = row.is_some_and(|row| row.value.queued.is_some_and(|(_, at)| at > context.now));
        if waits
            && let Some(mut row) = view.get::<Credentials>(&key)?
            && row.value.unsettled_until.is_none()
        {
            put(view, &mut txn, &mut row, (Stage::Revoked, context.now));
            txn.update(view.barrier(), &row, random)?;
        }
    }
    Ok(txn)
}

/// Deletes the records of up to `limit` credentials of terminated leases under a prefix, without
/// revoking them in the external system. A credential that is still being created is skipped,
/// because it may yet appear and must then be revoked. The transaction is empty if none remain.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn let_go(context: Context<'_>, prefix: &NameChain, limit: usize) -> Result<Txn, LeaseError> {
    let (view, mut txn) = (context.view, Txn::default());
    let (mut start, end) = range_of::<Credentials>(prefix.as_bytes());
    let mut gone = 0;
    while gone < limit {
        let rows = view.peek::<Credentials>((start, end.clone()), limit)?;
        let Some(last) = rows.last() else { break };
        start = successor(&key_of::<Credentials>(&last.key));
        for row in &rows {
            let unsettled = row.value.unsettled_until;
            let is_settled = unsettled.is_none_or(|until| until <= context.now);
            if is_settled && end_is_committed(context, &row.key, row.create_revision)? {
                view.note::<Credentials>(&row.key);
                forget(view, &mut txn, row);
                gone += 1;
            }
        }
    }
    Ok(txn)
}
