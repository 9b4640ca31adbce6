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
//! newer than the latest path revocation.

use super::{Context, Plan, TokenError};
use crate::{
    barrier::NameChain,
    random::Random,
    state::{
        CleanupQueue, CleanupTask, TokenPathTombstones, Txn, Urgency, key_of, range_of, successor,
    },
    types::{
        Path, UnixMillis,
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
    let barrier = context.view.barrier();
    txn.mark_urgent(Urgency::Revocation);
    // This tombstone supersedes those on paths under it. Delete them only if any exist, because a
    // range deletion slows every later read.
    let (_, end) = range_of::<TokenPathTombstones>(path.as_bytes());
    let longer_paths = (successor(&key_of::<TokenPathTombstones>(path)), end);
    if !view
        .scan::<TokenPathTombstones>(longer_paths.clone(), 1)?
        .is_empty()
    {
        txn.delete_range(longer_paths);
    }
    for key in [path, &NameChain::default()] {
        txn.insert::<TokenPathTombstones>(barrier, key, &context.now, random)?;
    }
    txn.insert_plain::<CleanupQueue>(&CleanupTask::Path(path.clone()), &())?;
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
    // Skip the row with the empty key. It only records the revision of the latest path revocation,
    // and is never deleted.
    let after = after.cloned().unwrap_or_default();
    let start = successor(&key_of::<TokenPathTombstones>(&after));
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
