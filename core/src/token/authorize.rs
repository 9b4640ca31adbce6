//! Authorization. A token's policies decide by the logical path and operation of each action.
//!
//! Every operation requires a [`Permit`], the proof that policies allow it, and only
//! [`authorize`] creates one.

use std::borrow::Cow;

use super::{
    Action, CallerToken, Context, Denial, MissingPrivilege, RequiredAccess, TokenEntry, TokenError,
};
use crate::{
    policy::{Acl, DenyReason, Parameters, RequestParameters},
    state::ReadError,
};

/// Proof that a caller is authorized for one action. It holds the context it was checked against,
/// so the action cannot be planned on a different view.
pub struct Permit<'a, A> {
    pub(crate) context: Context<'a>,
    pub(crate) action: A,
    pub(crate) caller: CallerToken,
    sudo: bool,
}

impl<'a, A> Permit<'a, A> {
    /// Returns the authorized caller.
    pub fn caller(&self) -> &CallerToken {
        &self.caller
    }

    /// Returns the authorized action.
    pub fn action(&self) -> &A {
        &self.action
    }

    /// Returns the context that the action was authorized against.
    pub fn context(&self) -> Context<'a> {
        self.context
    }

    /// Returns whether the caller has `sudo` on the action's path.
    pub fn has_sudo(&self) -> bool {
        self.sudo
    }

    /// Fails unless the caller has `sudo`. `operation` completes the phrase "sudo is required to".
    pub(super) fn require_sudo(&self, operation: &'static str) -> Result<(), MissingPrivilege> {
        if self.sudo {
            Ok(())
        } else {
            Err(MissingPrivilege::NoSudo(operation))
        }
    }
}

impl<A: Action> Permit<'_, A> {
    /// Describes the rule that allowed the action, if the caller may read the rule's policies.
    pub(crate) fn visible_rule(&self) -> Option<String> {
        let acl = self.caller.entry.acl(self.context).ok()?;
        let access = self.action.required_access().root_protected();

        // The rule that lacks `sudo` can be the bound's.
        let layer = denying_layer(self.context, &acl, &access).ok()?;
        Denial::new(
            self.context,
            &acl,
            &layer,
            &access,
            None,
            DenyReason::Sudo,
            false,
        )
        .ok()?
        .visible_explanation()
    }
}

/// Authorizes `caller` for an action. A caller that was identified on another view is validated
/// again: it may have been revoked since, and the transaction must depend on its validity and its
/// policies.
///
/// # Errors
/// Fails if the token is no longer valid, its policies deny the action, or the state cannot be
/// read.
pub fn authorize<'a, A: Action>(
    context: Context<'a>,
    caller: &CallerToken,
    action: A,
) -> Result<Permit<'a, A>, TokenError> {
    authorize_with(context, caller, action, context.parameters)
}

/// Like [`authorize`], with explicit parameters, for requests whose parameters are known only after
/// routing.
///
/// # Errors
/// Same as [`authorize`].
pub fn authorize_with<'a, A: Action>(
    context: Context<'a>,
    caller: &CallerToken,
    action: A,
    parameters: &dyn RequestParameters,
) -> Result<Permit<'a, A>, TokenError> {
    let (caller, acl) = current_caller_and_acl(context, caller)?;
    permit(context, caller, &acl, action, parameters)
}

/// Like [`authorize`], for an action on the caller itself. If no rule of a descendant namespace
/// decides, the caller's rule in its own namespace does.
///
/// # Errors
/// Same as [`authorize`].
pub fn authorize_here_or_at_home<'a, A: Action>(
    context: Context<'a>,
    caller: &CallerToken,
    action: A,
) -> Result<Permit<'a, A>, TokenError> {
    let (caller, acl) = current_caller_and_acl(context, caller)?;
    let mut reasons = Vec::new();
    for layer in acl.layers() {
        reasons.extend(evaluate_layer(context, &layer, &action.required_access())?.0);
    }

    let entry = caller.entry();
    let is_undecided = |reason| matches!(reason, &DenyReason::NoRule | &DenyReason::Operation);
    if !reasons.is_empty()
        && reasons.iter().all(is_undecided)
        && context.in_namespace(entry.namespace(), |home| is_allowed(home, entry, &action))?
    {
        return Ok(Permit {
            context,
            action,
            caller,
            sudo: false,
        });
    }

    permit(context, caller, &acl, action, context.parameters)
}

/// Authorizes many actions of one caller, whose token and policies it reads only once.
pub struct Authorizer<'a> {
    context: Context<'a>,
    caller: CallerToken,
    acl: Acl,
}

impl<'a> Authorizer<'a> {
    /// Validates the caller and reads its policies.
    ///
    /// # Errors
    /// Fails if the token is no longer valid or the state cannot be read.
    pub fn new(context: Context<'a>, caller: &CallerToken) -> Result<Self, TokenError> {
        let (caller, acl) = current_caller_and_acl(context, caller)?;
        Ok(Self {
            context,
            caller,
            acl,
        })
    }

    /// Authorizes an action as a request with these parameters.
    ///
    /// # Errors
    /// Fails if the policies deny the action.
    pub fn authorize<A: Action>(
        &self,
        action: A,
        parameters: &'a dyn RequestParameters,
    ) -> Result<Permit<'a, A>, TokenError> {
        let context = Context {
            parameters,
            ..self.context
        };
        permit(context, self.caller.clone(), &self.acl, action, parameters)
    }
}

/// Creates the permit if `acl`, the caller's current ACL, allows the action.
fn permit<'a, A: Action>(
    context: Context<'a>,
    caller: CallerToken,
    acl: &Acl,
    action: A,
    parameters: &dyn RequestParameters,
) -> Result<Permit<'a, A>, TokenError> {
    let access = action.required_access();
    let request = Context {
        parameters,
        ..context
    };
    let (reason, sudo) = evaluate(request, acl, &access)?;
    if let Some(reason) = reason {
        let accessor = caller.entry().record().accessor.clone();
        let layer = denying_layer(request, acl, &access)?;
        let denial = Denial::new(request, acl, &layer, &access, accessor, reason, sudo)?;
        return Err(TokenError::NotGranted(Box::new(denial)));
    }
    drop(access);
    Ok(Permit {
        context,
        action,
        caller,
        sudo,
    })
}

/// Returns whether each action is allowed. The caller is validated only once.
///
/// # Errors
/// Fails if the token is no longer valid or the state cannot be read.
pub fn allowed<A: Action>(
    context: Context<'_>,
    caller: &CallerToken,
    actions: impl IntoIterator<Item = A>,
) -> Result<Vec<bool>, TokenError> {
    let (_, acl) = current_caller_and_acl(context, caller)?;
    let is_allowed = |action: A| {
        Ok(evaluate(context, &acl, &action.required_access())?
            .0
            .is_none())
    };
    actions.into_iter().map(is_allowed).collect()
}

/// Returns whether any of the actions is allowed, ignoring parameter constraints. If none is, skip
/// existence checks, because their timing would reveal whether the object exists.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn may_be_allowed<A: Action>(
    context: Context<'_>,
    caller: &CallerToken,
    actions: impl IntoIterator<Item = A>,
) -> Result<bool, TokenError> {
    let acl = caller.entry.acl(context)?;
    let context = Context {
        parameters: &(),
        ..context
    };
    for action in actions {
        let (reason, _) = evaluate(context, &acl, &action.required_access())?;
        if matches!(reason, None | Some(DenyReason::Parameters)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether a valid token other than the caller's is allowed to perform an action.
pub(crate) fn is_allowed<A: Action>(
    context: Context<'_>,
    entry: &TokenEntry,
    action: &A,
) -> Result<bool, TokenError> {
    let acl = entry.acl(context)?;
    let (reason, _) = evaluate(context, &acl, &action.required_access())?;
    Ok(reason.is_none())
}

fn current_caller_and_acl(
    context: Context<'_>,
    caller: &CallerToken,
) -> Result<(CallerToken, Acl), TokenError> {
    let caller = caller.validate_in(context)?;
    let acl = caller.entry.acl(context)?;
    Ok((caller, acl))
}

/// Returns the request's parameters if the rule for `path` constrains them. They always come from
/// the request and never from the action, so every submitted field is checked even if it is unused.
fn constrained_parameters<'a>(
    context: Context<'a>,
    acl: &Acl,
    path: &str,
    access: &RequiredAccess<'_>,
) -> Option<Parameters<'a>> {
    acl.constrains_parameters(path, access.operation)
        .then(|| context.parameters.parameters())
}

/// Returns the reason for denial, if any, and whether the caller has `sudo` on the path. Each layer
/// decides separately, so that a fallback in one cannot bypass a restriction in the other.
fn evaluate(
    context: Context<'_>,
    acl: &Acl,
    access: &RequiredAccess<'_>,
) -> Result<(Option<DenyReason>, bool), ReadError> {
    acl.layers()
        .try_fold((None, true), |(reason, sudo), layer| {
            let (own_reason, own_sudo) = evaluate_layer(context, &layer, access)?;
            Ok((reason.or(own_reason), sudo && own_sudo))
        })
}

/// Returns the first layer that denies the access, or else the granting one.
fn denying_layer<'a>(
    context: Context<'_>,
    acl: &'a Acl,
    access: &RequiredAccess<'_>,
) -> Result<Cow<'a, Acl>, ReadError> {
    for layer in acl.layers() {
        if evaluate_layer(context, &layer, access)?.0.is_some() {
            return Ok(layer);
        }
    }
    Ok(acl.unbounded())
}

fn evaluate_layer(
    context: Context<'_>,
    acl: &Acl,
    access: &RequiredAccess<'_>,
) -> Result<(Option<DenyReason>, bool), ReadError> {
    let wrap_ttl = context.wrap_ttl;
    let normalized = acl.normalize(context, &access.path)?;
    let parameters = constrained_parameters(context, &normalized.acl, &normalized.path, access);
    let decision = normalized
        .acl
        .decide(&normalized.path, access.operation, parameters.as_ref());
    let mut sudo = decision.sudo();

    let is_allowed_at = |path| {
        let parameters = constrained_parameters(context, acl, path, access);
        let decided = acl.decide(path, access.operation, parameters.as_ref());
        let permit = decided.into_permit();
        permit.is_ok_and(|permit| permit.wrapping().allows(wrap_ttl))
    };

    let reason = match decision.into_permit() {
        // The request must satisfy the rule's wrapping requirement and its TTL limits.
        Ok(decided) if !decided.wrapping().allows(wrap_ttl) => Some(DenyReason::Wrapping),
        Ok(_) if access.root_protected && !sudo => Some(DenyReason::Sudo),
        Ok(_) => None,
        Err(_) if access.any_token => None,
        Err(DenyReason::NoRule | DenyReason::Operation)
            if access.fallback_path.is_some_and(is_allowed_at) =>
        {
            sudo = false;
            None
        }
        Err(_)
            if access
                .fallback_prefix
                .is_some_and(|prefix| acl.allows_any_under(prefix)) =>
        {
            None
        }
        Err(reason) => Some(reason),
    };

    Ok((reason, sudo))
}
