//! Finds the namespace that a lease ID's suffix names, and the caller's rights there.
//!
//! If the caller has a rule for the action in the lease's namespace, that rule decides. Otherwise an
//! ancestor's token is authorized in its own namespace, and reaches only the leases that it owns. An
//! unknown suffix gives the same result as a namespace in which the caller has neither.

use super::LeaseError;
use crate::{
    barrier::NameChain,
    namespace,
    policy::DenyReason,
    state::{Credentials, Leases},
    token::{self, Action, Context, Permit, TokenEntry, authorize},
    types::{LeaseId, Namespace, TokenId},
};

/// Where a lease would be stored, and whether the caller may manage other tokens' leases there.
pub(super) struct LeaseLocation {
    pub(super) key: NameChain,
    pub(super) has_sudo: bool,
}

/// Returns the namespace in which to authorize an action on a lease, or `None` for the requested one.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn select_namespace(
    context: Context<'_>,
    token: Option<&TokenId>,
    id: &LeaseId,
    action: &impl Action,
) -> Result<Option<Namespace>, LeaseError> {
    let Some(token) = token.filter(|_| !id.namespace().is_root()) else {
        return Ok(None);
    };
    let Some(caller) = token::find(context, token)? else {
        return Ok(None);
    };

    // A descendant's token would be reported as invalid in the requested namespace.
    let own = &caller.record().namespace;
    let requested = context.namespace();
    let fallback = (own != requested && requested.contains(own)).then(|| own.clone());

    let Some(target) = named_namespace(context, id)?.filter(|target| own.contains(target)) else {
        return Ok(fallback);
    };

    context.in_namespace(&target, |context| {
        if *own == target || has_rule(context, &caller, action)? {
            Ok(Some(target.clone()))
        } else if is_owner(context, &caller, id)? {
            Ok(Some(own.clone()))
        } else {
            Ok(fallback)
        }
    })
}

/// Locates a lease of the permit's namespace or of a descendant.
pub(super) fn locate<A: Action>(
    permit: &Permit<'_, A>,
    id: &LeaseId,
) -> Result<LeaseLocation, LeaseError> {
    let context = permit.context;
    if id.namespace() == context.namespace().id() {
        return Ok(LeaseLocation {
            key: context.view.name_chain(id.segments()),
            has_sudo: permit.has_sudo(),
        });
    }

    let target = named_namespace(context, id)?.ok_or_else(|| LeaseError::not_found(permit, id))?;
    context.in_namespace(&target, |context| {
        let has_sudo = has_rule(context, permit.caller.entry(), &permit.action)?
            && authorize(context, &permit.caller, &permit.action)?.has_sudo();

        Ok(LeaseLocation {
            key: context.view.name_chain(id.segments()),
            has_sudo,
        })
    })
}

/// Returns the namespace of the ID's suffix, if it has one that the context's namespace contains.
fn named_namespace(context: Context<'_>, id: &LeaseId) -> Result<Option<Namespace>, LeaseError> {
    let named = id.namespace();
    let current = context.namespace();
    if named.is_root() {
        return Ok(None);
    }
    if named == current.id() {
        return Ok(Some(current.clone()));
    }

    Ok(namespace::find(context.view, named)?
        .map(|record| record.namespace)
        .filter(|found| current.contains(found)))
}

/// Returns whether a rule allows, constrains or denies the action in the context's namespace.
fn has_rule(
    context: Context<'_>,
    caller: &TokenEntry,
    action: &impl Action,
) -> Result<bool, LeaseError> {
    let access = action.required_access();
    let acl = caller.acl(context)?;
    let reason = acl
        .decide(&access.path, access.operation, None)
        .into_permit()
        .err();

    Ok(!matches!(
        reason,
        Some(DenyReason::NoRule | DenyReason::Operation)
    ))
}

/// Returns whether the caller owns the lease, or its credential that awaits revocation.
fn is_owner(context: Context<'_>, caller: &TokenEntry, id: &LeaseId) -> Result<bool, LeaseError> {
    let view = context.view;
    let key = view.name_chain(id.segments());
    let owner = match view.peek_row::<Leases>(&key)? {
        Some(lease) => Some(lease.value.token),
        None => view
            .peek_row::<Credentials>(&key)?
            .map(|row| row.value.token),
    };

    Ok(owner.as_ref() == Some(caller.hash()))
}
