//! Deletes a revoked token tree in bounded steps. Revocation writes only a tombstone on the tree's
//! root token, which makes the whole tree invalid; this module deletes the records afterwards.
//!
//! The deepest tokens are deleted first, so cleanup never leaves a record without its ancestors. A
//! token's leases are deleted before the token. The tombstone is deleted only after a full pass
//! finds nothing under it.

use std::collections::{BTreeMap, VecDeque};

use super::{
    Context, Plan, TokenError,
    revoke::{has_children, remove},
};
use crate::{
    barrier::TokenHash,
    lease,
    state::{
        OrphanMarkers, ReadError, Row, TokenChildren, Tokens, Tombstones, Txn, View, key_of,
        range_of, successor,
    },
};

/// The number of a token's children that are read at a time.
const CHILDREN_PAGE_ROWS: usize = 64;

/// Position of a tree cleanup between steps. It is only an optimization: cleanup can restart from
/// the default cursor at any time.
#[derive(Clone, Debug, Default)]
pub struct TreeCursor {
    /// The depth-first stack of tokens, from the tree's root down, each with its last visited
    /// child.
    stack: Vec<(TokenHash, Option<TokenHash>)>,
    /// Whether this pass has found a revoked record.
    found_revoked: bool,
}

/// Progress of a tree cleanup after a step.
#[derive(Clone, Debug)]
pub enum TreeProgress {
    /// Continue from this cursor.
    More(TreeCursor),
    /// Cleanup is complete. This transaction deletes the tombstone.
    Done,
}

/// Plans one cleanup step for the tombstone on `tree_root`, visiting at most `limit` records. If
/// the transaction conflicts, repeat the step with the same cursor.
pub fn clean_up(
    context: Context<'_>,
    tree_root: &TokenHash,
    cursor: TreeCursor,
    limit: usize,
) -> Result<Plan<TreeProgress>, TokenError> {
    plan_step(context, tree_root, cursor, &mut { limit })
}

/// Plans one cleanup step for each tombstone, visiting at most `limit` records in total. Thousands
/// of small trees are thus cleaned up as fast as one large tree.
pub fn clean_up_some(
    context: Context<'_>,
    trees: impl IntoIterator<Item = (TokenHash, TreeCursor)>,
    limit: usize,
) -> Result<Plan<Vec<(TokenHash, TreeProgress)>>, TokenError> {
    let mut txn = Txn::default();
    let mut progress = Vec::new();
    let mut budget = limit;
    for (tree_root, cursor) in trees {
        let plan = plan_step(context, &tree_root, cursor, &mut budget)?;
        txn.append(plan.txn);
        progress.push((tree_root, plan.response));
        // Checking the tombstone itself costs one record.
        budget = budget.saturating_sub(1);
        if budget == 0 {
            break;
        }
    }
    Ok(Plan {
        txn,
        response: progress,
    })
}

fn plan_step(
    context: Context<'_>,
    tree_root: &TokenHash,
    mut cursor: TreeCursor,
    budget: &mut usize,
) -> Result<Plan<TreeProgress>, TokenError> {
    let view = context.view;
    let mut txn = Txn::default();
    let Some(tombstone_revision) = context.revocations.tombstone(tree_root) else {
        return Ok(Plan {
            txn,
            response: TreeProgress::Done,
        });
    };

    // Add the tombstone to the read set, so that this step conflicts with a newer tombstone on the
    // same token instead of deleting it.
    view.depend_on::<Tombstones>(tree_root);
    if cursor.stack.is_empty() {
        cursor = TreeCursor {
            stack: vec![(*tree_root, None)],
            found_revoked: false,
        };
    }

    walk_tree(context, &mut txn, &mut cursor, tombstone_revision, budget)?;

    let response = if !cursor.stack.is_empty() {
        TreeProgress::More(cursor)
    } else if cursor.found_revoked {
        // Verify with another pass: nothing may remain when the tombstone is deleted.
        TreeProgress::More(TreeCursor::default())
    } else {
        delete_root_or_tombstone(view, &mut txn, tree_root, tombstone_revision)?
    };
    Ok(Plan { txn, response })
}

/// Deletes revoked tokens and their leases depth-first, until the pass is complete or the budget
/// is spent. Does not delete the tree's root token.
fn walk_tree(
    context: Context<'_>,
    txn: &mut Txn,
    cursor: &mut TreeCursor,
    tombstone_revision: u64,
    budget: &mut usize,
) -> Result<(), TokenError> {
    let view = context.view;
    let mut children: BTreeMap<TokenHash, VecDeque<TokenHash>> = BTreeMap::new();
    // The token that was pushed last. A leaf is deleted next, and need not be read again.
    let mut pushed: Option<Row<Tokens>> = None;

    while *budget > 0 {
        let Some((node, after)) = cursor.stack.last_mut() else {
            break;
        };
        let node = *node;

        let unvisited = children.entry(node).or_default();
        if unvisited.is_empty() {
            *unvisited = next_children(view, &node, after.as_ref(), *budget)?;
        }

        let Some(child) = unvisited.pop_front() else {
            let deleted =
                lease::delete_token_leases(context, txn, &node, tombstone_revision, *budget)?;
            cursor.found_revoked |= deleted > 0;
            if deleted > 0 && deleted >= *budget {
                // More leases may remain, so the next step checks again.
                *budget = 0;
                break;
            }

            *budget -= deleted;
            cursor.stack.pop();
            if !cursor.stack.is_empty() {
                let row = match pushed.take() {
                    None => view.get::<Tokens>(&node)?,
                    leaf => leaf,
                };

                // Check the revocation again: a new token may have reused this custom ID since the
                // token was pushed onto the stack.
                if let Some(row) = row
                    && is_revoked(context, &node, &row)
                {
                    remove(view, txn, &node, &row.value, row.create_revision)?;
                }
                cursor.found_revoked = true;
            }

            continue;
        };

        *after = Some(child);
        // Count each record against the budget once, when it is first visited.
        *budget -= 1;

        match view.get::<Tokens>(&child)? {
            None => txn.delete::<TokenChildren>(&(node, child)),
            Some(row) if is_revoked(context, &child, &row) => {
                cursor.stack.push((child, None));
                pushed = Some(row);
            }
            // An orphaned child is no longer part of this tree and stays valid.
            Some(_) => {}
        }
    }

    Ok(())
}

fn is_revoked(context: Context<'_>, hash: &TokenHash, row: &Row<Tokens>) -> bool {
    let revocations = context.revocations;
    let ancestors = revocations.effective_ancestors(&row.value.ancestors, row.create_revision);
    revocations.revokes_token(hash, ancestors, row.create_revision)
}

/// Deletes the root token of an otherwise empty tree, or the tombstone once that token is gone.
fn delete_root_or_tombstone(
    view: &View<'_>,
    txn: &mut Txn,
    tree_root: &TokenHash,
    tombstone_revision: u64,
) -> Result<TreeProgress, TokenError> {
    if let Some(row) = view.get::<Tokens>(tree_root)?
        && row.create_revision <= tombstone_revision
    {
        // Delete the tombstone in a later transaction, so that any view that still sees the record
        // also finds the tombstone.
        remove(view, txn, tree_root, &row.value, row.create_revision)?;
        return Ok(TreeProgress::More(TreeCursor::default()));
    }

    txn.delete::<Tombstones>(tree_root);
    Ok(TreeProgress::Done)
}

/// Deletes up to `limit` leases of a token that was revoked with `revoke-orphan`, which leaves its
/// children valid. Once the token has no leases or children, deletes its orphan marker (the row
/// that records that revocation). The response is whether there was anything to do.
pub fn sweep_marker(
    context: Context<'_>,
    hash: &TokenHash,
    limit: usize,
) -> Result<Plan<bool>, TokenError> {
    let view = context.view;
    let mut txn = Txn::default();
    if let Some(marker_revision) = context.revocations.marker(hash) {
        view.depend_on::<OrphanMarkers>(hash);
        let deleted = lease::delete_token_leases(context, &mut txn, hash, marker_revision, limit)?;
        if deleted == 0 && !has_children(view, hash)? {
            txn.delete::<OrphanMarkers>(hash);
        }
    }
    let response = !txn.is_empty();
    Ok(Plan { txn, response })
}

fn next_children(
    view: &View<'_>,
    parent: &TokenHash,
    after: Option<&TokenHash>,
    limit: usize,
) -> Result<VecDeque<TokenHash>, ReadError> {
    let (mut start, end) = range_of::<TokenChildren>(parent.as_bytes());
    if let Some(after) = after {
        start = successor(&key_of::<TokenChildren>(&(*parent, *after)));
    }

    let rows = view.scan::<TokenChildren>((start, end), limit.min(CHILDREN_PAGE_ROWS))?;
    Ok(rows.iter().map(|row| row.key.1).collect())
}
