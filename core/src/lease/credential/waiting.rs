//! Support for callers that wait for credentials to be revoked: checking progress, retrying
//! immediately, and forced revocation.

use super::{
    connection_key,
    revocation_queue::{delete_credential, requeue},
};
use crate::{
    barrier::{NameChain, TokenHash},
    lease::LeaseError,
    mount,
    random::Random,
    state::{
        ConnectionKey, CredentialQueue, CredentialRecord, Credentials, Leases, ReadError,
        RevocationStage, Row, Txn, View, key_of, range_of, successor,
    },
    token::Context,
    types::{MountId, UnixMillis, limits::PAGE_ROWS_MAX},
};

/// The status of revocations that have not completed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingRevocations {
    /// Connections that still have credentials to revoke.
    pub connections: Vec<ConnectionKey>,
    /// The most recent error from an external system, and its time.
    pub last_failure: Option<(String, UnixMillis)>,
}

impl PendingRevocations {
    fn add(&mut self, view: &View<'_>, record: &CredentialRecord) {
        let connection = connection_key(view, record.mount, &record.connection);
        if !self.connections.contains(&connection) {
            self.connections.push(connection);
        }
        let is_newer = |(_, at): &&(String, UnixMillis)| {
            let known = self.last_failure.as_ref();
            known.is_none_or(|(_, known)| known < at)
        };
        if let Some(failure) = record.last_failure.as_ref().filter(is_newer) {
            self.last_failure = Some(failure.clone());
        }
    }
}

/// The revocation that a caller waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RevocationTarget {
    /// Credentials of terminated leases under a prefix, optionally limited to one token.
    Prefix(NameChain, Option<TokenHash>),
    /// A mount and all credentials that it issued.
    Mount(MountId),
}

/// Returns whether any credential with a lease under the prefix still exists.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn any_under_prefix(view: &View<'_>, prefix: &NameChain) -> Result<bool, ReadError> {
    let range = range_of::<Credentials>(prefix.as_bytes());
    Ok(!view.peek_keys::<Credentials>(range, 1)?.is_empty())
}

/// Returns whether a commit has terminated a credential's lease, by deleting it or revoking its
/// prefix. A revocation waits only for such leases. Passing the expiry time does not count, because
/// a renewal may still commit.
fn termination_is_committed(
    context: Context<'_>,
    key: &NameChain,
    create_revision: u64,
) -> Result<bool, ReadError> {
    let lease = context.view.peek_revision::<Leases>(key)?;
    Ok(lease.is_none() || context.revocations.revokes_lease(key, create_revision))
}

/// Returns the status of the revocation that `end` identifies, or `None` if it is complete. The
/// scan stops at the first page with pending credentials.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn pending(
    context: Context<'_>,
    end: &RevocationTarget,
) -> Result<Option<PendingRevocations>, ReadError> {
    let view = context.view;
    let mut found = PendingRevocations::default();
    match end {
        RevocationTarget::Prefix(prefix, owner) => {
            let (mut start, end) = range_of::<Credentials>(prefix.as_bytes());
            while found.connections.is_empty() {
                let page = view.peek_keys::<Credentials>((start, end.clone()), PAGE_ROWS_MAX)?;
                let Some((last, _)) = page.last() else {
                    return Ok(None);
                };
                start = successor(&key_of::<Credentials>(last));

                for (key, create_revision) in &page {
                    if !termination_is_committed(context, key, *create_revision)? {
                        continue;
                    }

                    let row = view.peek_row::<Credentials>(key)?;
                    let matches_owner =
                        |row: &Row<Credentials>| owner.is_none_or(|owner| row.value.token == owner);
                    if let Some(row) = row.filter(matches_owner) {
                        found.add(view, &row.value);
                    }
                }
            }

            Ok(Some(found))
        }
        RevocationTarget::Mount(mount) => {
            let namespace = mount::namespace_of(view, *mount)?;
            let mounts = context
                .cache
                .mounts
                .singleton(&view.in_namespace(&namespace))?;
            let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
            if !mounts.any(|known| known.id == *mount) {
                return Ok(None);
            }

            let rows = view
                .peek_keys::<CredentialQueue>(CredentialQueue::mount_range(mount), PAGE_ROWS_MAX)?;
            for (queued, _) in rows {
                if let Some(row) = view.peek_row::<Credentials>(&queued.lease)? {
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
pub fn retry_now(
    context: Context<'_>,
    target: &RevocationTarget,
    random: &mut dyn Random,
) -> Result<Txn, LeaseError> {
    let view = context.view;
    let mut txn = Txn::default();

    let keys: Vec<NameChain> = match target {
        RevocationTarget::Prefix(prefix, _) => {
            let range = range_of::<Credentials>(prefix.as_bytes());
            view.peek_keys::<Credentials>(range, PAGE_ROWS_MAX)?
                .into_iter()
                .map(|(key, _)| key)
                .collect()
        }
        RevocationTarget::Mount(mount) => {
            let range = CredentialQueue::mount_range(mount);
            view.peek_keys::<CredentialQueue>(range, PAGE_ROWS_MAX)?
                .into_iter()
                .map(|(row, _)| row.lease)
                .collect()
        }
    };

    for key in keys {
        let row = view.peek_row::<Credentials>(&key)?;
        let is_backing_off =
            row.is_some_and(|row| row.value.queued.is_some_and(|(_, at)| at > context.now));
        if is_backing_off
            && let Some(mut row) = view.get::<Credentials>(&key)?
            && row
                .value
                .creation_deadline
                .is_none_or(|until| until <= context.now)
        {
            requeue(
                view,
                &mut txn,
                &mut row,
                (RevocationStage::Revoked, context.now),
            );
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
pub fn force_delete(
    context: Context<'_>,
    prefix: &NameChain,
    limit: usize,
) -> Result<Txn, LeaseError> {
    let view = context.view;
    let mut txn = Txn::default();

    let (mut start, end) = range_of::<Credentials>(prefix.as_bytes());
    let mut deleted = 0;
    while deleted < limit {
        let rows = view.peek::<Credentials>((start, end.clone()), limit)?;
        let Some(last) = rows.last() else { break };
        start = successor(&key_of::<Credentials>(&last.key));

        for row in &rows {
            let creation_deadline = row.value.creation_deadline;
            let is_creation_over = creation_deadline.is_none_or(|until| until <= context.now);
            if is_creation_over && termination_is_committed(context, &row.key, row.create_revision)?
            {
                view.depend_on::<Credentials>(&row.key);
                delete_credential(view, &mut txn, row);
                deleted += 1;
            }
        }
    }

    Ok(txn)
}
