//! Deletes what entity tombstones have revoked, and later the tombstones. Tokens have no index by
//! entity, so one pass over all tokens and batch token leases serves every tombstone that existed
//! when it began.

use super::{Context, Plan, TokenError, path_revocation::retained_until, table_walk};
use crate::{
    barrier::{NameChain, TokenHash},
    lease,
    random::Random,
    state::{
        BatchOwner, CleanupQueue, CleanupTask, EntityTombstones, RevokedEntity, Txn, key_of,
        range_of, successor,
    },
};

/// Position of a pass between steps. Cleanup can restart without it at any time.
#[derive(Clone, Debug)]
pub struct EntityCursor {
    /// Revision of the latest revocation when the pass began.
    revision: Option<u64>,
    position: Position,
}

/// The phase of a pass, and the last row visited in it.
#[derive(Clone, Debug)]
enum Position {
    Tokens(Option<TokenHash>),
    Leases(Option<(NameChain, NameChain)>),
    /// Runs only if another pass is queued. Continuous revocations would otherwise keep old tombstones.
    Tombstones(Option<RevokedEntity>),
}

/// Plans one step of [`CleanupTask::Entities`], revoking at most `limit` rows. Responds with the next
/// cursor, or `None` at the end of a pass.
pub fn clean_up_entities(
    context: Context<'_>,
    cursor: Option<EntityCursor>,
    limit: usize,
    random: &mut dyn Random,
) -> Result<Plan<Option<EntityCursor>>, TokenError> {
    let view = context.view;
    let task = CleanupTask::Entities;
    let latest = view.peek_revision::<CleanupQueue>(&task)?;
    let EntityCursor { revision, position } = cursor.unwrap_or(EntityCursor {
        revision: latest,
        position: Position::Tokens(None),
    });

    let mut txn = Txn::default();
    let next = match position {
        Position::Tokens(after) => match revoke_tokens(context, &mut txn, after, limit, random)? {
            None => Some(Position::Leases(None)),
            last => Some(Position::Tokens(last)),
        },
        Position::Leases(after) => {
            let is_revoked = |owner: &BatchOwner| {
                context.revocations.revokes_entity(
                    &owner.namespace,
                    owner.entity,
                    owner.created_revision,
                )
            };
            let all_paths = NameChain::default();
            let (last, _) = lease::delete_batch_token_leases(
                context,
                &mut txn,
                &all_paths,
                after.as_ref(),
                limit,
                is_revoked,
            )?;
            match last {
                None => (revision != latest).then_some(Position::Tombstones(None)),
                last => Some(Position::Leases(last)),
            }
        }
        Position::Tombstones(after) => {
            delete_old_tombstones(context, &mut txn, after.as_ref(), limit, revision)?
                .map(|last| Position::Tombstones(Some(last)))
        }
    };

    // A revocation during this pass needs another one.
    if next.is_none() && revision == latest {
        view.depend_on::<CleanupQueue>(&task);
        txn.delete::<CleanupQueue>(&task);
    }

    Ok(Plan {
        txn,
        response: next.map(|position| EntityCursor { revision, position }),
    })
}

/// Revokes up to `limit` of the next covered tokens, with their trees. Returns the last one visited.
fn revoke_tokens(
    context: Context<'_>,
    txn: &mut Txn,
    after: Option<TokenHash>,
    limit: usize,
    random: &mut dyn Random,
) -> Result<Option<TokenHash>, TokenError> {
    let revocations = context.revocations;

    table_walk::revoke_next(
        context,
        txn,
        after,
        limit,
        |row| {
            revocations.revokes_entity(&row.value.namespace, row.value.entity, row.create_revision)
        },
        random,
    )
}

/// Checks the next `limit` entity tombstones after `after`, and deletes those that no token can need
/// any more. Responds with the last one checked, or `None` if there was none.
pub fn delete_old_entity_tombstones(
    context: Context<'_>,
    after: Option<&RevokedEntity>,
    limit: usize,
) -> Result<Plan<Option<RevokedEntity>>, TokenError> {
    // Every revocation writes the task, and so conflicts with this step.
    let task = context
        .view
        .mod_revision::<CleanupQueue>(&CleanupTask::Entities)?;
    let cleaned_up_to = task.is_none().then_some(u64::MAX);

    let mut txn = Txn::default();
    let response = delete_old_tombstones(context, &mut txn, after, limit, cleaned_up_to)?;
    Ok(Plan { txn, response })
}

/// Deletes those of the next `limit` tombstones that are past their retention, and no newer than the
/// revision `cleaned_up_to`. Returns the last one visited.
fn delete_old_tombstones(
    context: Context<'_>,
    txn: &mut Txn,
    after: Option<&RevokedEntity>,
    limit: usize,
    cleaned_up_to: Option<u64>,
) -> Result<Option<RevokedEntity>, TokenError> {
    let view = context.view;
    let (mut start, end) = range_of::<EntityTombstones>(&[]);
    if let Some(after) = after {
        start = successor(&key_of::<EntityTombstones>(after));
    }
    let rows = view.peek::<EntityTombstones>((start, end), limit)?;

    for row in &rows {
        if Some(row.mod_revision) <= cleaned_up_to && retained_until(row.value) <= context.now {
            view.depend_on::<EntityTombstones>(&row.key);
            txn.delete::<EntityTombstones>(&row.key);
        }
    }
    Ok(rows.last().map(|row| row.key))
}
