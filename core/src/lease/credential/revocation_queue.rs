//! The revocation queue. A terminated lease's credential stays queued until the external system has
//! revoked it.

use tenure_backoff::Backoff;

use super::connection_key;
use crate::{
    barrier::NameChain,
    lease::LeaseError,
    random::Random,
    state::{
        ConnectionKey, CredentialQueue, Credentials, LeasedCredential, QueuedCredential, ReadError,
        RevocationStage, Row, Txn, View, key_of, range_of,
    },
    token::Context,
    types::{
        MountId, UnixMillis,
        limits::{
            CREDENTIAL_PROBLEM_BYTES_MAX, CREDENTIAL_RETRY_MS_MAX, CREDENTIAL_RETRY_MS_MIN,
            CREDENTIAL_REVOKE_FAILURES_MAX,
        },
    },
};

/// The external system's result for an attempt to revoke a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RevocationResult {
    /// The credential no longer exists. Holds the time at which the call started.
    Revoked(UnixMillis),
    /// The credential still exists. Holds the error message.
    Failed(String),
}

/// Queues the credential of a terminated lease for revocation.
pub(in crate::lease) fn queue(
    txn: &mut Txn,
    key: &NameChain,
    credential: &LeasedCredential,
    (stage, at): (RevocationStage, UnixMillis),
) {
    let queue_key = |stage, at| QueuedCredential {
        connection: ConnectionKey {
            mount: credential.mount,
            name: credential.connection,
        },
        stage,
        at,
        lease: key.clone(),
    };
    txn.delete::<CredentialQueue>(&queue_key(RevocationStage::Live, UnixMillis::new(0)));
    txn.insert_key::<CredentialQueue>(&queue_key(stage, at));
}

/// Moves a credential to another stage and due time in the queue.
pub(super) fn requeue(
    view: &View<'_>,
    txn: &mut Txn,
    row: &mut Row<Credentials>,
    (stage, at): (RevocationStage, UnixMillis),
) {
    let connection = connection_key(view, row.value.mount, &row.value.connection);
    let queue_key = |stage, at| QueuedCredential {
        connection,
        stage,
        at,
        lease: row.key.clone(),
    };
    if let Some((stage, at)) = row.value.queued {
        txn.delete::<CredentialQueue>(&queue_key(stage, at));
    }
    txn.insert_key::<CredentialQueue>(&queue_key(stage, at));
    row.value.queued = Some((stage, at));
}

/// Returns the next connection after `after` that has credentials to revoke. Connections are
/// returned one at a time, because their number is unlimited.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn next_connection(
    view: &View<'_>,
    after: Option<&ConnectionKey>,
) -> Result<Option<ConnectionKey>, ReadError> {
    let (mut start, end) = range_of::<CredentialQueue>(&[]);
    if let Some(after) = after {
        start = CredentialQueue::connection_range(after).1;
    }
    loop {
        let first = view.peek_keys::<CredentialQueue>((start, end.clone()), 1)?;
        let Some((first, _)) = first.into_iter().next() else {
            return Ok(None);
        };
        if first.stage != RevocationStage::Live {
            return Ok(Some(first.connection));
        }
        start = CredentialQueue::connection_range(&first.connection).1;
    }
}

/// Returns up to `limit` of a connection's credentials that are due for revocation. If none is due,
/// returns the next due time instead.
///
/// The search starts at `after`, if given, because skipping many deleted rows is slow. Pass the
/// last credential previously returned, or the first one whose result is not yet recorded.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn next_due(
    view: &View<'_>,
    connection: &ConnectionKey,
    now: UnixMillis,
    (after, limit): (Option<&QueuedCredential>, usize),
) -> Result<(Vec<QueuedCredential>, Option<UnixMillis>), ReadError> {
    let mut next: Option<UnixMillis> = None;
    for stage in RevocationStage::PENDING {
        let (start, end) = CredentialQueue::stage_range(connection, stage);
        let after = after.filter(|after| after.stage == stage);

        let mut first = None;
        for start in after
            .map(key_of::<CredentialQueue>)
            .into_iter()
            .chain([start])
        {
            let rows = view
                .peek_keys::<CredentialQueue>((start, end.clone()), limit)?
                .into_iter()
                .map(|(row, _)| row);
            let (due, later): (Vec<_>, Vec<_>) = rows.partition(|row| row.at <= now);
            if !due.is_empty() {
                return Ok((due, None));
            }
            first = later.first().map(|row| row.at);
        }

        next = match (next, first) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        };
    }

    Ok((Vec::new(), next))
}

/// Records the results of revocation attempts, and reschedules those that need a retry.
///
/// # Errors
/// Fails if the state cannot be read or a record cannot be encrypted.
pub fn record_results(
    context: Context<'_>,
    results: &[(QueuedCredential, RevocationResult)],
    random: &mut dyn Random,
) -> Result<Txn, LeaseError> {
    let view = context.view;
    let barrier = context.view.barrier();
    let mut txn = Txn::default();

    for (queued, result) in results {
        txn.delete::<CredentialQueue>(queued);
        let Some(mut row) = view.get::<Credentials>(&queued.lease)? else {
            continue;
        };

        match result {
            RevocationResult::Revoked(started) => match row.value.creation_deadline {
                // The call that creates the credential may still take effect, so revoke again
                // later.
                Some(until) if *started < until => {
                    requeue(view, &mut txn, &mut row, (RevocationStage::Revoked, until));
                    txn.update(barrier, &row, random)?;
                }
                _ => delete_credential(view, &mut txn, &row),
            },
            RevocationResult::Failed(problem) => {
                let record = &mut row.value;
                record.failures = record.failures.saturating_add(1);
                record.last_failure = Some((truncate_message(problem), context.now));

                let stage = if record.failures < CREDENTIAL_REVOKE_FAILURES_MAX {
                    RevocationStage::Expired
                } else {
                    RevocationStage::Irrevocable
                };
                let at = context.now.saturating_add_ms(backoff_ms(record.failures));
                requeue(view, &mut txn, &mut row, (stage, at));
                txn.update(barrier, &row, random)?;
            }
        }
    }

    Ok(txn)
}

fn backoff_ms(failures: u32) -> u64 {
    let backoff = Backoff::from_millis(CREDENTIAL_RETRY_MS_MIN, CREDENTIAL_RETRY_MS_MAX, 0);
    u64::try_from(backoff.step(failures.saturating_sub(1)).as_millis()).unwrap_or(u64::MAX)
}

fn truncate_message(problem: &str) -> String {
    let end = problem.floor_char_boundary(CREDENTIAL_PROBLEM_BYTES_MAX);
    problem.get(..end).unwrap_or_default().to_owned()
}

/// Deletes all records of a credential.
pub(super) fn delete_credential(view: &View<'_>, txn: &mut Txn, row: &Row<Credentials>) {
    txn.delete::<Credentials>(&row.key);
    if let Some((stage, at)) = row.value.queued {
        txn.delete::<CredentialQueue>(&QueuedCredential {
            connection: connection_key(view, row.value.mount, &row.value.connection),
            stage,
            at,
            lease: row.key.clone(),
        });
    }
    txn.tally.record_credential_removal(row);
}

/// Returns whether any credential issued by the mount still exists.
pub(crate) fn mount_has_credentials(view: &View<'_>, mount: &MountId) -> Result<bool, ReadError> {
    let range = CredentialQueue::mount_range(mount);
    Ok(!view.scan::<CredentialQueue>(range, 1)?.is_empty())
}

/// Returns whether any credential issued through the connection still exists. If so, the connection
/// is needed to revoke it.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn connection_has_credentials(
    view: &View<'_>,
    mount: MountId,
    connection: &str,
) -> Result<bool, ReadError> {
    let connection = connection_key(view, mount, connection);
    let range = CredentialQueue::connection_range(&connection);
    Ok(!view.scan::<CredentialQueue>(range, 1)?.is_empty())
}
