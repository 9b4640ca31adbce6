//! Deletes the tokens that a path tombstone has revoked, and the leases of its batch tokens.
//!
//! A pass follows the index of tokens by source path, which costs a random read for each token. If
//! the path turns out to hold a large share of all tokens, the pass walks the token table first, and
//! then returns to the index. Only the index decides that no token remains.

use std::collections::BTreeMap;

use super::{
    Context, Plan, TokenError,
    entry::is_exempt_path,
    path_revocation::{delete_tombstone, retained_until},
    revoke::revoke_covered,
    table_walk,
};
use crate::{
    barrier::{NameChain, TokenHash},
    lease,
    random::Random,
    state::{
        CleanupQueue, CleanupTask, Row, TokenLeases, TokenPathTombstones, Tokens, Txn, key_of,
        range_of, successor,
    },
    types::Namespace,
};

/// The number of tokens from which a path's share of all tokens is estimated.
const SAMPLE_TOKENS: usize = 64;
/// A random read costs about as much as reading this many tokens in key order.
const RANDOM_READ_COST: usize = 8;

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
    /// Whether this pass has begun a walk of the token table.
    has_walked: bool,
}

/// The phase of a pass, and the last row visited in it.
#[derive(Clone, Debug)]
enum Position {
    /// Stored tokens, which are processed first.
    Tokens(Option<NameChain>),
    /// A walk of the token table, which interrupts `Tokens`.
    Table(Option<TokenHash>),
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

    let mut step = CleanupStep {
        context,
        path,
        tombstone_revision,
        limit,
        covered_paths: BTreeMap::new(),
    };
    let (next, found) = match &cursor.position {
        Position::Tokens(after) => {
            let (last, revoked) = step.revoke_indexed(&mut txn, after.as_ref(), random)?;
            let next = if !cursor.has_walked && step.is_walk_cheaper(&revoked) {
                cursor.has_walked = true;
                Position::Table(None)
            } else {
                last.map_or(Position::Leases(None), |last| Position::Tokens(Some(last)))
            };
            (Some(next), !revoked.is_empty())
        }
        Position::Table(after) => (Some(step.walk_table(&mut txn, *after, random)), true),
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
                delete_tombstone(context, &mut txn, path)?;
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
    /// Whether each source path that the step has seen is under `path`.
    covered_paths: BTreeMap<(Namespace, String), bool>,
}

impl CleanupStep<'_> {
    /// Revokes the next tokens in the index that the path tombstone covers. Returns the last row
    /// visited, if any, and the revoked tokens.
    fn revoke_indexed(
        &self,
        txn: &mut Txn,
        after: Option<&NameChain>,
        random: &mut dyn Random,
    ) -> Result<(Option<NameChain>, Vec<TokenHash>), TokenError> {
        let view = self.context.view;
        let (mut start, end) = range_of::<TokenLeases>(self.path.as_bytes());
        if let Some(after) = after {
            start = successor(&key_of::<TokenLeases>(after));
        }
        let rows = view.peek::<TokenLeases>((start, end), self.limit)?;
        let last = rows.last().map(|row| row.key.clone());

        let mut revoked = Vec::new();
        for row in rows {
            // Renewals of newer tokens must cause no conflict.
            if let Some(token) = view.peek_row::<Tokens>(&row.value)?
                && self.is_revocable(&token)
                && revoke_covered(self.context, txn, token, random)?
            {
                revoked.push(row.value);
            }
        }

        Ok((last, revoked))
    }

    /// Returns whether to walk the token table, after a page of the index has yielded `revoked`.
    fn is_walk_cheaper(&mut self, revoked: &[TokenHash]) -> bool {
        if revoked.len() <= self.limit / 2 {
            return false;
        }

        // An earlier leader may have cleaned the start of the table, so the sample is taken next to
        // a token that it has left.
        let sample = table_walk::next_tokens(self.context.view, revoked.last(), SAMPLE_TOKENS);
        let sample = sample.unwrap_or_default();
        let covered = sample.iter().filter(|token| self.covers(token)).count();

        covered * RANDOM_READ_COST > sample.len()
    }

    /// Revokes the next covered tokens in the token table, and returns the next position.
    fn walk_table(
        &mut self,
        txn: &mut Txn,
        after: Option<TokenHash>,
        random: &mut dyn Random,
    ) -> Position {
        let mut planned = Txn::default();
        let walked = table_walk::revoke_next(
            self.context,
            &mut planned,
            after,
            self.limit,
            |token| self.covers(token),
            random,
        );

        // A damaged token of another path must not block this cleanup. If the token is of this path,
        // the index leads to the same error.
        let Ok(last) = walked else {
            return Position::Tokens(None);
        };

        txn.append(planned);
        last.map_or(Position::Tokens(None), |last| Position::Table(Some(last)))
    }

    /// Returns whether the tombstone revokes a token of any source path.
    fn covers(&mut self, token: &Row<Tokens>) -> bool {
        if !self.is_revocable(token) {
            return false;
        }

        let barrier = self.context.view.barrier();
        let source = self
            .covered_paths
            .entry((token.value.namespace.clone(), token.value.path.clone()));
        *source.or_insert_with_key(|(namespace, source)| {
            barrier
                .name_chain(namespace, source.split('/'))
                .starts_with(self.path)
        })
    }

    /// Returns whether the tombstone revokes a token that was issued under its path.
    fn is_revocable(&self, token: &Row<Tokens>) -> bool {
        !is_exempt_path(&token.value.namespace, &token.value.path)
            && token.create_revision <= self.tombstone_revision
    }
}
