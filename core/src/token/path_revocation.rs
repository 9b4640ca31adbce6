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

use super::{Context, Plan, TokenError, entry::ROOT_PATH, revoke::revoke_covered};
use crate::{
    barrier::NameChain,
    lease,
    random::Random,
    state::{
        CleanupQueue, CleanupTask, TokenLeases, TokenPathTombstones, Tokens, Txn, Urgency, key_of,
        range_of, successor,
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

/// Position of a path cleanup between steps. It is only an optimization: cleanup can restart from
/// the default cursor at any time.
#[derive(Clone, Debug, Default)]
pub struct PathCursor {
    /// Revision of the tombstone that this pass cleans up.
    revision: u64,
    /// The last row visited.
    position: Position,
    /// Whether this pass has found a revoked record.
    found: bool,
}

/// The phase of a pass, and the last row visited in it.
#[derive(Clone, Debug)]
enum Position {
    /// Stored tokens, which are processed first.
    Tokens(Option<NameChain>),
    /// Leases of batch tokens.
    Leases(Option<(NameChain, NameChain)>),
}

impl Default for Position {
    fn default() -> Self {
        Self::Tokens(None)
    }
}

/// Progress of a path cleanup after a step.
#[derive(Clone, Debug)]
pub enum PathProgress {
    /// Continue from this cursor.
    More(PathCursor),
    /// No revoked token remains. The tombstone is retained while batch tokens may still be
    /// unexpired.
    Done,
}

/// Plans one cleanup step for a path tombstone, visiting at most `limit` rows. New tokens under the
/// path are valid and do not conflict with the step.
pub fn clean_up_path(
    context: Context<'_>,
    path: &NameChain,
    mut cursor: PathCursor,
    limit: usize,
    random: &mut dyn Random,
) -> Result<Plan<PathProgress>, TokenError> {
    let mut txn = Txn::default();
    let Some(row) = context.view.get::<TokenPathTombstones>(path)? else {
        // A tombstone on a shorter path has superseded this one.
        txn.delete::<CleanupQueue>(&CleanupTask::Path(path.clone()));
        return Ok(Plan {
            txn,
            response: PathProgress::Done,
        });
    };

    let tombstone_revision = row.mod_revision;
    if cursor.revision != tombstone_revision {
        cursor = PathCursor {
            revision: tombstone_revision,
            ..PathCursor::default()
        };
    }

    let step = CleanupStep {
        context,
        path,
        tombstone_revision,
        limit,
    };
    let (next, found) = match &cursor.position {
        Position::Tokens(after) => {
            let page = step.revoke_tokens(&mut txn, after.as_ref(), random)?;
            let next = page.0.map(|last| Position::Tokens(Some(last)));
            (Some(next.unwrap_or(Position::Leases(None))), page.1)
        }
        Position::Leases(after) => {
            let after = after.as_ref();
            let page =
                lease::delete_batch_token_leases(context, &mut txn, path, after, limit, |owner| {
                    owner.created_revision <= tombstone_revision
                })?;
            (page.0.map(|last| Position::Leases(Some(last))), page.1)
        }
    };

    cursor.found |= found;
    let response = match (next, cursor.found) {
        (Some(position), _) => PathProgress::More(PathCursor { position, ..cursor }),
        // Verify with another pass: nothing may remain when the tombstone is deleted.
        (None, true) => PathProgress::More(PathCursor::default()),
        (None, false) => {
            txn.delete::<CleanupQueue>(&CleanupTask::Path(path.clone()));
            if retained_until(row.value) <= context.now {
                txn.delete::<TokenPathTombstones>(path);
            }
            PathProgress::Done
        }
    };

    Ok(Plan { txn, response })
}

/// The parameters of one cleanup step.
struct CleanupStep<'a> {
    context: Context<'a>,
    path: &'a NameChain,
    tombstone_revision: u64,
    limit: usize,
}

impl CleanupStep<'_> {
    /// Revokes the next stored tokens that the path tombstone covers. Returns the last row visited,
    /// if any, and whether any token was revoked.
    fn revoke_tokens(
        &self,
        txn: &mut Txn,
        after: Option<&NameChain>,
        random: &mut dyn Random,
    ) -> Result<(Option<NameChain>, bool), TokenError> {
        let context = self.context;
        let view = self.context.view;
        let (mut start, end) = range_of::<TokenLeases>(self.path.as_bytes());
        if let Some(after) = after {
            start = successor(&key_of::<TokenLeases>(after));
        }
        let rows = view.peek::<TokenLeases>((start, end), self.limit)?;
        let last = rows.last().map(|row| row.key.clone());

        let mut found = false;
        for row in rows {
            let hash = row.value;
            let token = view.get::<Tokens>(&hash)?;
            let Some(token) = token.filter(|token| token.value.path != ROOT_PATH) else {
                continue;
            };

            if token.create_revision <= self.tombstone_revision {
                found |= revoke_covered(context, txn, token, random)?;
            }
        }

        Ok((last, found))
    }
}
