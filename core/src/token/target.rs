//! Finds the token that a request names. An ID or an accessor reaches only the request's namespace
//! and its descendants, except for those in which the caller's policies deny the action.

use super::{
    Action, CallerToken, Context, Permit, TokenEntry, TokenError, TokenTarget, authorize,
    entry::{find, find_by_hash},
};
use crate::{
    barrier::TokenHash,
    namespace,
    policy::DenyReason,
    state::{Accessors, ReadError, Row, Tokens},
    types::{Accessor, Namespace, TokenId},
};

/// Returns the valid token that a request targets.
///
/// # Errors
/// Fails if there is no such token or the state cannot be read.
pub(crate) fn lookup_target<A: Action>(
    permit: &Permit<'_, A>,
    target: &TokenTarget,
) -> Result<TokenEntry, TokenError> {
    let found = resolve(permit, target)?;
    Ok(found.ok_or(TokenError::NotFound)?.0)
}

/// Returns the valid token that a request targets, and its ID if the caller knows it.
pub(super) fn resolve<A: Action>(
    permit: &Permit<'_, A>,
    target: &TokenTarget,
) -> Result<Option<(TokenEntry, Option<TokenId>)>, TokenError> {
    let context = permit.context;
    let caller = &permit.caller;

    let (found, id) = match target {
        TokenTarget::Caller => {
            let found = current_entry(context, caller, &caller.entry.hash)?;
            return Ok(found.map(|entry| (entry, Some(TokenId::clone(&caller.id)))));
        }
        TokenTarget::Id(id) if id.is_batch() => (find(context, id)?, Some(id)),
        TokenTarget::Id(id) => {
            let hash = context.view.barrier().token_hash(id);
            (current_entry(context, caller, &hash)?, Some(id))
        }
        TokenTarget::Accessor(accessor)
            if caller.entry.record.accessor.as_ref() == Some(accessor) =>
        {
            (current_entry(context, caller, &caller.entry.hash)?, None)
        }
        TokenTarget::Accessor(accessor) => match hash_by_accessor(context, accessor)? {
            Some(hash) => (find_by_hash(context, &hash)?, None),
            None => return Ok(None),
        },
    };

    let Some(entry) = found.filter(|entry| context.namespace().contains(entry.namespace())) else {
        return Ok(None);
    };

    check_descendant(context, caller, &permit.action, entry.namespace())?;
    Ok(Some((entry, id.cloned())))
}

/// Checks that an action which is authorized in the context's namespace also reaches `home`. If the
/// caller has a rule for the action there, that rule decides.
pub(super) fn check_descendant(
    context: Context<'_>,
    caller: &CallerToken,
    action: &impl Action,
    home: &Namespace,
) -> Result<(), TokenError> {
    if home == context.namespace() {
        return Ok(());
    }

    match context.in_namespace(home, |home| authorize(home, caller, action).map(drop)) {
        Err(TokenError::NotGranted(denial))
            if matches!(denial.reason, DenyReason::NoRule | DenyReason::Operation) =>
        {
            Ok(())
        }
        result => result,
    }
}

/// Returns whether a listing may include the tokens of `home`.
pub(super) fn is_listable(
    context: Context<'_>,
    caller: &CallerToken,
    action: &impl Action,
    home: &Namespace,
) -> Result<bool, TokenError> {
    if !context.namespace().contains(home) {
        return Ok(false);
    }

    match check_descendant(context, caller, action, home) {
        Err(TokenError::NotGranted(_)) => Ok(false),
        result => result.map(|()| true),
    }
}

/// Returns the row of the token with the target's ID or accessor, even if that token is not valid.
pub(super) fn stored_row(
    context: Context<'_>,
    target: &TokenTarget,
) -> Result<Option<Row<Tokens>>, ReadError> {
    let hash = match target {
        TokenTarget::Caller => None,
        TokenTarget::Id(id) => Some(context.view.barrier().token_hash(id)),
        TokenTarget::Accessor(accessor) => hash_by_accessor(context, accessor)?,
    };
    let Some(hash) = hash else {
        return Ok(None);
    };

    let row = context.view.get::<Tokens>(&hash)?;
    Ok(row.filter(|row| context.namespace().contains(&row.value.namespace)))
}

/// Returns whether the target is outside the subtree of the request's namespace. For an accessor, the
/// result does not reveal whether its token or its namespace exists.
pub(super) fn is_out_of_reach(
    context: Context<'_>,
    target: &TokenTarget,
) -> Result<bool, TokenError> {
    let namespace = context.namespace();
    if namespace.is_root() {
        return Ok(false);
    }

    Ok(match target {
        TokenTarget::Caller => false,
        TokenTarget::Accessor(accessor) => reachable_namespace(context, accessor)?.is_none(),
        TokenTarget::Id(id) if id.is_batch() => {
            find(context, id)?.is_some_and(|entry| !namespace.contains(entry.namespace()))
        }
        TokenTarget::Id(id) => {
            let row = context
                .view
                .peek_row::<Tokens>(&context.view.barrier().token_hash(id))?;
            row.is_some_and(|row| !namespace.contains(&row.value.namespace))
        }
    })
}

/// Returns a valid token. If the caller has just spent a use, its entry is newer than the stored row.
fn current_entry(
    context: Context<'_>,
    caller: &CallerToken,
    hash: &TokenHash,
) -> Result<Option<TokenEntry>, TokenError> {
    if *hash == caller.entry.hash && (caller.is_current_in(context) || caller.entry.is_batch()) {
        return Ok(Some(TokenEntry::clone(&caller.entry)));
    }

    find_by_hash(context, hash)
}

fn hash_by_accessor(
    context: Context<'_>,
    accessor: &Accessor,
) -> Result<Option<TokenHash>, ReadError> {
    let Some(home) = reachable_namespace(context, accessor)? else {
        return Ok(None);
    };

    let view = context.view.in_namespace(&home);
    let row = view.get::<Accessors>(&view.barrier().accessor_hash(accessor))?;
    Ok(row.map(|row| row.value.token))
}

/// Returns the namespace that an accessor names, if it is the request's or a descendant.
fn reachable_namespace(
    context: Context<'_>,
    accessor: &Accessor,
) -> Result<Option<Namespace>, ReadError> {
    let id = accessor.namespace();
    if id == context.namespace().id() {
        return Ok(Some(context.namespace().clone()));
    }

    Ok(namespace::find(context.view, id)?
        .map(|record| record.namespace)
        .filter(|home| context.namespace().contains(home)))
}
