//! Token revocation. One transaction revokes a tree of any size, which is invalid on every node
//! once it commits. Cleanup deletes the remaining records later.

use super::{
    Context, MissingPrivilege, Permit, Plan, Revoke, RevokeOrphan, TokenEntry, TokenError,
    TokenPrecondition, TokenTarget,
    ancestry::may_block_children,
    cleanup_queue::queue_cubbyhole_cleanup,
    denial::GENERATE_ROOT_HINT,
    entry::find_by_hash,
    mistaken_target,
    target::{check_descendant, is_out_of_reach, resolve, stored_row},
    token_lease::key_of_token_lease,
};
use crate::{
    barrier::TokenHash,
    lease, quota,
    random::Random,
    state::{
        Accessors, Due, DueKind, Event, EventKind, EventSubject, ExpirationHolds, Leases,
        LeasesByToken, OrphanMarkers, OrphansByCreator, ReadError, Row, TimeIndex, TokenChildren,
        TokenLeases, TokenRecord, Tokens, Tombstones, Txn, View, key_of, range_of, successor,
    },
    types::{
        Expiry,
        limits::{PAGE_ROWS_MAX, ROOT_TOKEN_SCAN_ROWS_MAX},
    },
};

/// Maximum number of leases to delete in the same transaction as their token. One expiration step
/// handles 256 tokens and must stay below the transaction size limit.
const INLINE_LEASE_DELETIONS_MAX: usize = 4;

/// The result of a token revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevokeOutcome {
    /// Whether the token existed. Revoking a missing token is not an error.
    pub found: bool,
    /// Warnings for the caller.
    pub warnings: Vec<String>,
}

/// Revokes a token and all its descendants, except those that were orphaned.
pub fn revoke(
    permit: &Permit<'_, Revoke>,
    random: &mut dyn Random,
) -> Result<Plan<RevokeOutcome>, TokenError> {
    let context = permit.context;
    let target = &permit.action.0;
    let mut txn = Txn::default();
    let mut warnings = Vec::new();

    let found = match resolve(permit, target)? {
        // A caller on its last use is already being revoked.
        Some((entry, _)) if permit.caller.last_use && entry.hash == permit.caller.entry.hash => {
            true
        }
        Some((entry, _)) if entry.is_batch() => {
            return Err(TokenPrecondition::BatchRevocation.into());
        }
        Some((entry, _)) => {
            let record = &entry.record;
            let created = entry.created;
            warnings.extend(last_root_warning(context, &entry, true)?);
            revoke_tree(context, &mut txn, &entry.hash, record, created, random)?;
            emit_termination(context, &mut txn, EventKind::Revoked, &entry);
            true
        }
        // The token may be valid, so this must not look like a success.
        None if is_out_of_reach(context, target)? => {
            return Err(MissingPrivilege::OtherNamespace.into());
        }
        None => revoke_if_expiration_paused(permit, &mut txn, target, random)?,
    };

    if !found {
        mistaken_target::check(permit)?;

        let warning = match target {
            TokenTarget::Accessor(_) => "no token has this accessor",
            TokenTarget::Id(_) | TokenTarget::Caller => tenure_proto::TOKEN_NOT_MATCHED,
        };
        warnings.push(warning.to_owned());
    }

    Ok(Plan {
        txn,
        response: RevokeOutcome { found, warnings },
    })
}

/// Revokes an already expired token while the expiration manager is paused after a snapshot
/// restore, because nothing else would revoke the credentials in the token's tree. Returns `false`
/// if expiration is not paused or the token does not exist.
fn revoke_if_expiration_paused(
    permit: &Permit<'_, Revoke>,
    txn: &mut Txn,
    target: &TokenTarget,
    random: &mut dyn Random,
) -> Result<bool, TokenError> {
    let context = permit.context;
    let view = context.view;
    if view.peek_row::<ExpirationHolds>(&())?.is_none() {
        return Ok(false);
    }

    let Some(row) = stored_row(context, target)? else {
        return Ok(false);
    };

    check_descendant(
        context,
        &permit.caller,
        &permit.action,
        &row.value.namespace,
    )?;

    view.depend_on::<Tombstones>(&row.key);
    expire_tree(context, txn, row, random)?;
    Ok(true)
}

/// Terminates the tree of an expired token, and emits its expiry event unless it was already
/// revoked.
pub(super) fn expire_tree(
    context: Context<'_>,
    txn: &mut Txn,
    row: Row<Tokens>,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let created = row.create_revision;
    revoke_tree(context, txn, &row.key, &row.value, created, random)?;

    let ancestors = context
        .revocations
        .effective_ancestors(&row.value.ancestors, created)
        .to_vec();
    if !context
        .revocations
        .revokes_token(&row.key, &ancestors, created)
    {
        let entry = TokenEntry {
            hash: row.key,
            record: row.value.into(),
            created,
            ancestors,
            parent: None,
            ancestors_expire: None,
            ancestor_entities: Vec::new(),
            entity: None,
        };
        emit_termination(context, txn, EventKind::Expired, &entry);
    }

    Ok(())
}

/// Revokes the tree of a token that a path or entity tombstone covers, and emits its event. Returns
/// `false` if the token already has a tombstone of its own.
pub(super) fn revoke_covered(
    context: Context<'_>,
    txn: &mut Txn,
    token: Row<Tokens>,
    random: &mut dyn Random,
) -> Result<bool, TokenError> {
    let hash = token.key;
    let created = token.create_revision;

    // Conflict with a concurrent revocation of the token, so that its event is emitted only once.
    context.view.depend_on::<Tokens>(&hash);
    context.view.depend_on::<Tombstones>(&hash);
    if context.revocations.revokes_token(&hash, &[], created) {
        return Ok(false);
    }

    revoke_tree(context, txn, &hash, &token.value, created, random)?;

    let entry = TokenEntry {
        hash,
        ancestors: token.value.ancestors.clone(),
        record: token.value.into(),
        created,
        parent: None,
        ancestors_expire: None,
        ancestor_entities: Vec::new(),
        entity: None,
    };
    emit_termination(context, txn, EventKind::Revoked, &entry);
    Ok(true)
}

/// Revokes a token and its leases. Its children become orphans, and they and their descendants stay
/// valid.
pub fn revoke_orphan(
    permit: &Permit<'_, RevokeOrphan>,
    random: &mut dyn Random,
) -> Result<Plan<RevokeOutcome>, TokenError> {
    let context = permit.context;
    let (entry, _) = resolve(permit, &permit.action.0)?.ok_or(TokenError::NotFound)?;
    if entry.is_batch() {
        return Err(TokenPrecondition::BatchRevocation.into());
    }
    if may_block_children(context, &entry)? {
        let problem = "a disabled or deleted entity blocks its children, and as orphans they could work \
            again; revoke it with its children instead";
        return Err(TokenError::argument("token", problem));
    }

    let view = context.view;
    let mut txn = Txn::default();
    if has_children(view, &entry.hash)? || has_leases(view, &entry.hash)? {
        txn.insert::<OrphanMarkers>(view.barrier(), &entry.hash, &context.now, random)?;
    }
    remove(view, &mut txn, &entry.hash, &entry.record, entry.created)?;
    emit_termination(context, &mut txn, EventKind::Revoked, &entry);

    Ok(Plan {
        txn,
        response: RevokeOutcome {
            found: true,
            warnings: last_root_warning(context, &entry, false)?
                .into_iter()
                .collect(),
        },
    })
}

/// Returns a warning if no root token remains after revoking this token, and its tree if
/// `with_tree` is set. The search is bounded.
///
/// If another root token is found, that token is added to the read set. If the last two root tokens
/// are revoked concurrently, one revocation therefore conflicts, is planned again and gets the
/// warning. If none is found, nothing is added to the read set, so the revocation does not conflict
/// with the cleanup of expired or revoked root tokens.
fn last_root_warning(
    context: Context<'_>,
    revoked: &TokenEntry,
    with_tree: bool,
) -> Result<Option<String>, TokenError> {
    if !revoked.record.policies.is_root() {
        return Ok(None);
    }

    let untracked_view = context.view.fork();
    let untracked = Context {
        view: &untracked_view,
        ..context
    };

    let (mut start, end) = range_of::<Tokens>(&[]);
    for _ in 0..ROOT_TOKEN_SCAN_ROWS_MAX.div_ceil(PAGE_ROWS_MAX) {
        let range = (start.clone(), end.clone());
        let rows = context.view.peek::<Tokens>(range, PAGE_ROWS_MAX)?;
        let Some(last) = rows.last().map(|row| row.key) else {
            return Ok(Some(format!(
                "this was the last root token: {GENERATE_ROOT_HINT}"
            )));
        };

        for row in rows {
            let is_revoked = row.key == revoked.hash
                || (with_tree && row.value.ancestors.contains(&revoked.hash));
            if row.value.policies.is_root()
                && !is_revoked
                && find_by_hash(untracked, &row.key)?.is_some()
            {
                // Read it again through the real view, to add it to the read set.
                find_by_hash(context, &row.key)?;
                return Ok(None);
            }
        }

        start = successor(&key_of::<Tokens>(&last));
    }

    Ok(Some(format!(
        "this may have been the last root token: {GENERATE_ROOT_HINT}"
    )))
}

/// Emits the event for the termination of a token and everything that depends on it.
pub(super) fn emit_termination(
    context: Context<'_>,
    txn: &mut Txn,
    kind: EventKind,
    entry: &TokenEntry,
) {
    // Only batch tokens lack an accessor. They have no record, and so no events.
    let Some(accessor) = entry.record.accessor.clone() else {
        return;
    };
    txn.emit(Event {
        namespace: entry.record.namespace.clone(),
        kind,
        subject: EventSubject::Token(accessor),
        at: context.now,
        token: Some(entry.hash),
        owner: None,
        expires: None,
    });
}

/// Revokes a token created at revision `created`, with its descendants and their leases. A leaf
/// with few leases is deleted directly. Any other token gets a tombstone: a record that invalidates
/// its whole tree until cleanup has deleted the tree.
pub(super) fn revoke_tree(
    context: Context<'_>,
    txn: &mut Txn,
    hash: &TokenHash,
    record: &TokenRecord,
    created: u64,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let view = context.view;
    if !has_children(view, hash)? && delete_leases_if_few(context, txn, hash)? {
        remove(view, txn, hash, record, created)?;
    } else {
        txn.insert::<Tombstones>(view.barrier(), hash, &context.now, random)?;
    }
    Ok(())
}

/// Deletes a token's leases if there are only a few, and returns `false` otherwise. This spares
/// most leaves a tombstone, which every node holds in memory until cleanup. The range enters the
/// read set, so a concurrent grant causes a conflict.
fn delete_leases_if_few(
    context: Context<'_>,
    txn: &mut Txn,
    hash: &TokenHash,
) -> Result<bool, TokenError> {
    let view = context.view;
    let termination = lease::Termination::new(EventKind::Revoked, context.now);
    let range = range_of::<LeasesByToken>(hash.as_bytes());
    let rows = view.scan::<LeasesByToken>(range, INLINE_LEASE_DELETIONS_MAX + 1)?;
    if rows.len() > INLINE_LEASE_DELETIONS_MAX {
        return Ok(false);
    }
    for row in &rows {
        match view.get::<Leases>(&row.key.1)? {
            Some(lease) => lease::remove(view.barrier(), txn, &lease, termination),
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
    quota::tally_token_removal(txn, hash, record, created);
    txn.delete::<Tokens>(hash);
    queue_cubbyhole_cleanup(view, txn, hash)?;
    txn.delete::<TokenLeases>(&key_of_token_lease(barrier, hash, record));
    if let Some(accessor) = &record.accessor {
        txn.delete_in::<Accessors>(
            &view.in_namespace(&record.namespace),
            &barrier.accessor_hash(accessor),
        );
    }
    if let Some(parent) = record.ancestors.last() {
        txn.delete::<TokenChildren>(&(*parent, *hash));
    }
    for creator in record.indexed_creators() {
        txn.delete::<OrphansByCreator>(&(*creator, *hash));
    }
    if let Expiry::At(at) = record.expiry {
        txn.delete::<TimeIndex>(&Due {
            at,
            kind: DueKind::Token(*hash),
        });
    }
    Ok(())
}
