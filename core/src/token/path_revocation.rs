//! Revocation by source path, which is the request path that issued a token. One commit writes a
//! tombstone that revokes all tokens issued under a path, and their descendants. Tokens issued
//! there later are valid.
//!
//! Cleanup deletes the records in bounded steps, including the leases of batch tokens. The
//! tombstone is retained for longer than a batch token's max TTL, because batch tokens are not
//! stored and would otherwise become valid again.
//!
//! The number of path tombstones is unlimited, so they are not held in memory. Token validation
//! reads the tombstones for each prefix of the token's source path, but only if the token is no
//! newer than the latest path revocation in its namespace or an ancestor.

use super::{Context, Plan, TokenError};
use crate::{
    barrier::NameChain,
    namespace,
    random::Random,
    state::{
        CleanupQueue, CleanupTask, MountRecord, TokenPathTombstones, Txn, Urgency, key_of,
        range_of, successor,
    },
    types::{
        NamespaceId, Path, UnixMillis,
        limits::{BATCH_TTL_SECONDS_MAX, TOKEN_PATH_TOMBSTONE_MARGIN_MS},
    },
};

/// First segment of every path that issues tokens.
const AUTH: &str = "auth";

/// Returns whether tokens can be issued under a path.
pub(crate) fn issues_tokens(path: &Path) -> bool {
    path.segments().next() == Some(AUTH)
}

/// Adds the revocation of all tokens issued under `path` to a transaction.
pub(crate) fn revoke_path(
    context: Context<'_>,
    txn: &mut Txn,
    path: &NameChain,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let view = context.view;
    let namespace = context.namespace();
    let barrier = context.view.barrier();
    txn.mark_urgent(Urgency::Revocation);
    // This tombstone supersedes those on paths under it. Delete them only if any exist, because a
    // range deletion slows every later read. Those under a whole namespace are kept, because the
    // tombstone of a deleted child must still delete the child's revision row.
    let (_, end) = range_of::<TokenPathTombstones>(path.as_bytes());
    let longer_paths = (successor(&key_of::<TokenPathTombstones>(path)), end);
    if *path != namespace.chain()
        && !view
            .scan::<TokenPathTombstones>(longer_paths.clone(), 1)?
            .is_empty()
    {
        txn.delete_range(longer_paths);
    }

    // A tenant's revocation must not cause lookups for the tokens of other namespaces.
    let owner = if path.starts_with(&namespace.chain()) {
        namespace.id()
    } else {
        NamespaceId::ROOT
    };

    for key in [path, &TokenPathTombstones::revision_key(owner)] {
        txn.insert::<TokenPathTombstones>(barrier, key, &context.now, random)?;
    }
    txn.insert_plain::<CleanupQueue>(&CleanupTask::Path(path.clone()), &())?;
    Ok(())
}

/// Adds the revocation of all tokens from the logins at `route` of an auth method to a transaction.
///
/// # Errors
/// Storage cannot be read, or the tombstone cannot be encrypted.
pub fn revoke_logins(
    context: Context<'_>,
    txn: &mut Txn,
    mount: &MountRecord,
    route: &str,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let segments = mount.path.segments().chain(route.split('/'));
    revoke_path(context, txn, &context.view.name_chain(segments), random)
}

/// Deletes a tombstone that no token needs any more. That of a deleted namespace takes the
/// namespace's revision row with it, unless a restore has brought the namespace back.
pub(super) fn delete_tombstone(
    context: Context<'_>,
    txn: &mut Txn,
    path: &NameChain,
) -> Result<(), TokenError> {
    let view = context.view;
    txn.delete::<TokenPathTombstones>(path);

    // Only the chain of a whole namespace ends in an ID that has a revision row.
    let last = path.names().last();
    let Some(id) = last.and_then(|last| NamespaceId::from_slice(last.as_bytes())) else {
        return Ok(());
    };

    let key = TokenPathTombstones::revision_key(id);
    if view.mod_revision::<TokenPathTombstones>(&key)?.is_some()
        && namespace::find(view, id)?.is_none_or(|record| record.closing)
    {
        txn.delete::<TokenPathTombstones>(&key);
    }
    Ok(())
}

/// Checks the next `limit` path tombstones after `after`, and queues those past their retention
/// time for a final cleanup, which deletes them. Responds with the last path checked, or `None` if
/// there was none.
pub fn queue_old_path_tombstones(
    context: Context<'_>,
    after: Option<&NameChain>,
    limit: usize,
) -> Result<Plan<Option<NameChain>>, TokenError> {
    let view = context.view;
    let mut txn = Txn::default();
    let (_, end) = range_of::<TokenPathTombstones>(&[]);
    // Skip the revision rows, which sort first.
    let start = match after {
        Some(after) => successor(&key_of::<TokenPathTombstones>(after)),
        None => range_of::<TokenPathTombstones>(&TokenPathTombstones::REVISION_PREFIX).1,
    };
    let rows = view.peek::<TokenPathTombstones>((start, end), limit)?;
    for row in &rows {
        if retained_until(row.value) <= context.now {
            txn.insert_plain::<CleanupQueue>(&CleanupTask::Path(row.key.clone()), &())?;
        }
    }
    Ok(Plan {
        txn,
        response: rows.into_iter().next_back().map(|row| row.key),
    })
}

/// Returns when every batch token that was issued before `revoked` has expired.
pub(super) fn retained_until(revoked: UnixMillis) -> UnixMillis {
    let retention_ms = BATCH_TTL_SECONDS_MAX * 1_000 + TOKEN_PATH_TOMBSTONE_MARGIN_MS;
    revoked.saturating_add_ms(retention_ms)
}
