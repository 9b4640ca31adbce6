//! Token revocation. One transaction revokes a tree of any size, which is invalid on every node
//! once it commits. Cleanup deletes the remaining records later.

use super::{
    Context, Entry, Permit, Plan, Precondition, Revoke, RevokeOrphan, Target, TokenError,
    cleanup_queue::leave_cubbyhole, denial::WAY_BACK, entry::live, lookup::resolve,
    token_lease::key_of_token_lease,
};
use crate::{
    barrier::TokenHash,
    lease, quota,
    random::Random,
    state::{
        About, Accessors, Due, DueKind, Event, EventKind, ExpirationHolds, Leases, LeasesByToken,
        OrphanMarkers, ReadError, Row, TimeIndex, TokenChildren, TokenLeases, TokenRecord, Tokens,
        Tombstones, Txn, View, key_of, range_of, successor,
    },
    types::{
        Expiry,
        limits::{PAGE_ROWS_MAX, ROOT_TOKENS_LOOK_ROWS_MAX},
    },
};

/// Maximum number of leases to delete in the same transaction as their token. One expiration step
/// handles 256 tokens and must stay below the transaction size limit.
const LEASES_ENDED_AT_ONCE: usize = 4;

/// The result of a token revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revoked {
    /// Whether the token existed. Revoking a missing token is not an error.
    pub found: bool,
    /// Warnings for the caller.
    pub warnings: Vec<String>,
}

/// Revokes a token and all its descendants, except those that were orphaned.
pub fn revoke(
    permit: &Permit<'_, Revoke>,
    random: &mut dyn Random,
) -> Result<Plan<Revoked>, TokenError> {
    let context = permit.context;
    let target = &permit.action.0;
    let mut txn = Txn::default();
    let mut warnings = Vec::new();
    let found = match resolve(context, &permit.caller, target)? {
        // A caller on its last use is already being revoked.
        Some((entry, _)) if permit.caller.spent && entry.hash == permit.caller.entry.hash => true,
        Some((entry, _)) if entry.is_batch() => return Err(Precondition::BatchRevocation.into()),
        Some((entry, _)) => {
            let (record, created) = (&entry.record, entry.created);
            warnings.extend(last_root(context, &entry, true)?);
            end_tree(context, &mut txn, &entry.hash, record, created, random)?;
            tell(context, &mut txn, EventKind::Revoked, &entry);
            true
        }
        None => end_held(context, &mut txn, target, random)?,
    };
    if !found && matches!(target, Target::Accessor(_)) {
        warnings.push("no token has this accessor".to_owned());
    }
    Ok(Plan {
        txn,
        response: Revoked { found, warnings },
    })
}

/// Terminates an expired token while expiration is held after a restore, because nothing else would
/// revoke the credentials in its tree. Returns `false` if there is no hold or no such token.
fn end_held(
    context: Context<'_>,
    txn: &mut Txn,
    target: &Target,
    random: &mut dyn Random,
) -> Result<bool, TokenError> {
    let (view, barrier) = (context.view, context.view.barrier());
    if view.glance::<ExpirationHolds>(&())?.is_none() {
        return Ok(false);
    }
    let hash = match target {
        Target::Caller => return Ok(false),
        Target::Id(id) => barrier.token_hash(id),
        Target::Accessor(accessor) => {
            match view.get::<Accessors>(&barrier.accessor_hash(accessor))? {
                Some(row) => row.value.token,
                None => return Ok(false),
            }
        }
    };
    let Some(row) = view.get::<Tokens>(&hash)? else {
        return Ok(false);
    };
    view.note::<Tombstones>(&hash);
    end_expired(context, txn, row, random)?;
    Ok(true)
}

/// Terminates the tree of an expired token, and emits its expiry event unless it was already
/// revoked.
pub(super) fn end_expired(
    context: Context<'_>,
    txn: &mut Txn,
    row: Row<Tokens>,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let created = row.create_revision;
    end_tree(context, txn, &row.key, &row.value, created, random)?;
    let ancestors = context
        .revocations
        .uncut(&row.value.ancestors, created)
        .to_vec();
    if !context.revocations.kill(&row.key, &ancestors, created) {
        let entry = Entry {
            hash: row.key,
            record: row.value,
            created,
            ancestors,
            parent: None,
            entity: None,
        };
        tell(context, txn, EventKind::Expired, &entry);
    }
    Ok(())
}

/// Revokes a token and its leases. Its children become orphans, and they and their descendants stay
/// valid.
pub fn revoke_orphan(
    permit: &Permit<'_, RevokeOrphan>,
    random: &mut dyn Random,
) -> Result<Plan<Revoked>, TokenError> {
    let context = permit.context;
    let (entry, _) =
        resolve(context, &permit.caller, &permit.action.0)?.ok_or(TokenError::NotFound)?;
    if entry.is_batch() {
        return Err(Precondition::BatchRevocation.into());
    }
    let (view, mut txn) = (context.view, Txn::default());
    if has_children(view, &entry.hash)? || has_leases(view, &entry.hash)? {
        txn.insert::<OrphanMarkers>(view.barrier(), &entry.hash, &context.now, random)?;
    }
    remove(view, &mut txn, &entry.hash, &entry.record, entry.created)?;
    tell(context, &mut txn, EventKind::Revoked, &entry);
    Ok(Plan {
        txn,
        response: Revoked {
            found: true,
            warnings: last_root(context, &entry, false)?.into_iter().collect(),
        },
    })
}

/// Returns a warning if no root token remains after revoking this token, and its tree if
/// `with_tree` is set. The search is bounded.
///
/// If another root token is found, it enters the read set, so that one of two concurrent
/// revocations of the last two gets the warning. A warning adds nothing to the read set, so the
/// revocation does not conflict with the cleanup of terminated root tokens.
fn last_root(
    context: Context<'_>,
    ended: &Entry,
    with_tree: bool,
) -> Result<Option<String>, TokenError> {
    if !ended.record.policies.is_root() {
        return Ok(None);
    }
    let unnoted = context.view.again();
    let look = Context {
        view: &unnoted,
        ..context
    };
    let (mut start, end) = range_of::<Tokens>(&[]);
    for _ in 0..ROOT_TOKENS_LOOK_ROWS_MAX.div_ceil(PAGE_ROWS_MAX) {
        let range = (start.clone(), end.clone());
        let rows = context.view.peek::<Tokens>(range, PAGE_ROWS_MAX)?;
        let Some(last) = rows.last().map(|row| row.key) else {
            return Ok(Some(format!("this was the last root token: {WAY_BACK}")));
        };
        for row in rows {
            let goes =
                row.key == ended.hash || (with_tree && row.value.ancestors.contains(&ended.hash));
            if row.value.policies.is_root() && !goes && live(look, &row.key)?.is_some() {
                // Read it again through the real view, to add it to the read set.
                live(context, &row.key)?;
                return Ok(None);
            }
        }
        start = successor(&key_of::<Tokens>(&last));
    }
    Ok(Some(format!(
        "this may have been the last root token: {WAY_BACK}"
    )))
}

/// Emits the event for the termination of a token and everything that depends on it.
pub(super) fn tell(context: Context<'_>, txn: &mut Txn, kind: EventKind, entry: &Entry) {
    // Only batch tokens lack an accessor. They have no record, and so no events.
    let Some(accessor) = entry.record.accessor.clone() else {
        return;
    };
    txn.tell(Event {
        kind,
        about: About::Token(accessor),
        at: context.now,
        token: Some(entry.hash),
        owner: None,
        expires: None,
    });
}

/// Revokes a token created at revision `created`, with its descendants and their leases. A leaf
/// with few leases is deleted directly. Any other token gets a tombstone.
pub(super) fn end_tree(
    context: Context<'_>,
    txn: &mut Txn,
    hash: &TokenHash,
    record: &TokenRecord,
    created: u64,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let view = context.view;
    if !has_children(view, hash)? && end_few_leases(context, txn, hash)? {
        remove(view, txn, hash, record, created)?;
    } else {
        txn.insert::<Tombstones>(view.barrier(), hash, &context.now, random)?;
    }
    Ok(())
}

/// Deletes a token's leases if there are only a few, and returns `false` otherwise. This spares
/// most leaves a tombstone, which every node holds in memory until cleanup. The range enters the
/// read set, so a concurrent grant causes a conflict.
fn end_few_leases(
    context: Context<'_>,
    txn: &mut Txn,
    hash: &TokenHash,
) -> Result<bool, TokenError> {
    let view = context.view;
    let ended = lease::Ended::new(EventKind::Revoked, context.now);
    let range = range_of::<LeasesByToken>(hash.as_bytes());
    let rows = view.scan::<LeasesByToken>(range, LEASES_ENDED_AT_ONCE + 1)?;
    if rows.len() > LEASES_ENDED_AT_ONCE {
        return Ok(false);
    }
    for row in &rows {
        match view.get::<Leases>(&row.key.1)? {
            Some(lease) => lease::remove(view.barrier(), txn, &lease, ended),
            None => txn.delete::<LeasesByToken>(&row.key),
        }
    }
    Ok(true)
}

/// Returns whether the token has any child rows. The range enters the read set, so a concurrently
/// created child causes a conflict.
pub(super) fn has_children(view: &View<'_>, hash: &TokenHash) -> Result<bool, ReadError> {
    let first = view.scan::<TokenChildren>(range_of::<TokenChildren>(hash.as_bytes()), 1)?;
    Ok(!first.is_empty())
}

/// Returns whether the token has any leases. The range enters the read set, so a concurrent grant
/// causes a conflict.
pub(super) fn has_leases(view: &View<'_>, hash: &TokenHash) -> Result<bool, ReadError> {
    let first = view.scan::<LeasesByToken>(range_of::<LeasesByToken>(hash.as_bytes()), 1)?;
    Ok(!first.is_empty())
}

/// Deletes the rows of a single token that was created at revision `created`.
pub(super) fn remove(
    view: &View<'_>,
    txn: &mut Txn,
    hash: &TokenHash,
    record: &TokenRecord,
    created: u64,
) -> Result<(), TokenError> {
    let barrier = view.barrier();
    quota::tally_token(txn, hash, &record.path, created);
    txn.delete::<Tokens>(hash);
    leave_cubbyhole(view, txn, hash)?;
    txn.delete::<TokenLeases>(&key_of_token_lease(barrier, hash, &record.path));
    if let Some(accessor) = &record.accessor {
        txn.delete::<Accessors>(&barrier.accessor_hash(accessor));
    }
    if let Some(parent) = record.ancestors.last() {
        txn.delete::<TokenChildren>(&(*parent, *hash));
    }
    if let Expiry::At(at) = record.expiry {
        txn.delete::<TimeIndex>(&Due {
            at,
            kind: DueKind::Token(*hash),
        });
    }
    Ok(())
}
