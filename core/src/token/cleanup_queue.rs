//! The on-disk queue of cleanup tasks: cubbyholes of deleted tokens, and tokens revoked by path
//! or by entity. Without the queue, cleanup could not find these rows. A revocation writes just
//! one queue row, however much there is to delete.

use super::{Context, Plan, TokenError};
use crate::{
    barrier::TokenHash,
    state::{
        CleanupQueue, CleanupTask, CubbyholeSecrets, Cubbyholes, ReadError, Txn, View, key_of,
        range_of, successor,
    },
};

/// Returns the next task after `after`, to pass to [`super::clean_up_path`],
/// [`super::clean_up_entities`] or [`clean_up_cubbyhole`].
pub fn next_cleanup_task(
    view: &View<'_>,
    after: Option<&CleanupTask>,
) -> Result<Option<CleanupTask>, ReadError> {
    let (mut start, end) = range_of::<CleanupQueue>(&[]);
    if let Some(after) = after {
        start = successor(&key_of::<CleanupQueue>(after));
    }
    let rows = view.peek::<CleanupQueue>((start, end), 1)?;
    Ok(rows.into_iter().next().map(|row| row.key))
}

/// Deletes the cubbyhole of a token whose record is being deleted. Its secrets are already
/// inaccessible. Their rows are queued for cleanup, because they may be many and large.
pub(super) fn queue_cubbyhole_cleanup(
    view: &View<'_>,
    txn: &mut Txn,
    token: &TokenHash,
) -> Result<(), TokenError> {
    if view.peek_revision::<Cubbyholes>(token)?.is_none() {
        // The token has no cubbyhole. Add the absent row to the read set, so that a concurrent
        // first write causes a conflict. An existing row is deliberately left out of the read set,
        // so that a token cannot delay its revocation by writing repeatedly.
        view.depend_on::<Cubbyholes>(token);
        return Ok(());
    }
    txn.delete::<Cubbyholes>(token);
    txn.insert_plain::<CleanupQueue>(&CleanupTask::Cubbyhole(*token), &())?;
    Ok(())
}

/// Cleans up the cubbyhole of `first`, and those that follow it in the queue, until about `limit` rows
/// are deleted or a task `is_skipped`. Responds with the last token whose cubbyhole it reached.
pub fn clean_up_cubbyholes(
    context: Context<'_>,
    first: TokenHash,
    limit: usize,
    is_skipped: impl Fn(&CleanupTask) -> bool,
) -> Result<Plan<TokenHash>, TokenError> {
    let mut txn = Txn::default();
    let mut token = first;
    loop {
        txn.append(clean_up_cubbyhole(context, &token, limit - txn.ops().len())?.txn);
        let next = next_cleanup_task(context.view, Some(&CleanupTask::Cubbyhole(token)))?;
        match next.filter(|task| txn.ops().len() < limit && !is_skipped(task)) {
            Some(CleanupTask::Cubbyhole(next)) => token = next,
            Some(CleanupTask::Path(_) | CleanupTask::Entities) | None => {
                return Ok(Plan {
                    txn,
                    response: token,
                });
            }
        }
    }
}

/// Deletes up to `limit` cubbyhole secrets of a deleted token. Responds with whether more may
/// remain.
pub fn clean_up_cubbyhole(
    context: Context<'_>,
    token: &TokenHash,
    limit: usize,
) -> Result<Plan<bool>, TokenError> {
    let view = context.view;
    let mut txn = Txn::default();
    let task = CleanupTask::Cubbyhole(*token);
    let mut more = false;
    if let Some(row) = view.get::<CleanupQueue>(&task)? {
        let (mut start, end) = range_of::<CubbyholeSecrets>(token.as_bytes());
        let mut deleted = 0;
        loop {
            // Large secrets can make a page shorter than `limit`, so only an empty page marks the
            // end.
            let page = view.peek_keys::<CubbyholeSecrets>((start, end.clone()), limit)?;
            let Some((last, _)) = page.last() else { break };
            start = successor(&key_of::<CubbyholeSecrets>(last));

            // Newer secrets belong to a different token that reuses the same custom ID.
            for (key, _) in page
                .iter()
                .filter(|(_, created)| *created <= row.create_revision)
            {
                txn.delete::<CubbyholeSecrets>(key);
                deleted += 1;
            }

            if deleted >= limit {
                more = true;
                break;
            }
        }

        if !more {
            txn.delete::<CleanupQueue>(&task);
        }
    }

    Ok(Plan {
        txn,
        response: more,
    })
}
