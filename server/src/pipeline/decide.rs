//! Decides a call on one pinned state (a snapshot): identifies the token, authorizes the call,
//! plans it (computes its writes and response), and spends a token use. Nothing here writes or
//! waits. A `Scope` is the caller and the state that the call reads.

use tenure_backends::{
    external_call::{ExternalCall, ExternalCalls, Planning},
    follow_up::AfterCommit,
};
use tenure_core::{
    dedupe::{DedupeError, PendingRequest, RequestKey, SavedResponse},
    policy::Operation,
    quota,
    state::{Txn, Urgency, View, ViewReadSet},
    token,
    types::{PolicySet, Secret, limits::CREDENTIAL_ISSUE_MS_MAX},
};
use tonic::Code;
use zeroize::Zeroizing;

use super::{
    Access, AnyCall, CallResponse, Context, Pipeline, Planned, Scope, UnauthenticatedPlan,
    UnauthenticatedScope, interrupted_issue,
    namespace::{Selection, check_split, check_wrapping_token},
    parameters::CallParameters,
    wrap::wrapping_unsupported,
};
use crate::{
    error::Error,
    limits::SAVED_RESPONSE_BYTES_MAX,
    random::SystemRandom,
    state::{PendingExpiry, Pinned, Unsealed},
};

/// The result of planning a call on one pinned state.
// A decision is never stored, so a box would only cost each write an allocation.
#[allow(clippy::large_enum_variant)]
pub(super) enum Decision {
    /// A transaction to commit.
    Commit(Commit),
    /// A result that needs no commit.
    Respond(Result<Success, Error>),
    /// The plan stopped at this external call, and must run again with its result.
    CallExternal(ExternalCall),
    /// The plan met a token or lease whose expiry is not final yet, and must run again once it is.
    AwaitExpiry(PendingExpiry),
    /// An earlier request with the same request ID is still in progress, and will complete soon.
    AwaitOriginal,
    /// The plan read uncommitted rows and commits nothing, so its result must not be used.
    Discarded,
    /// The call must run on the active node.
    Forward,
}

impl Decision {
    /// Returns whether the call ends in an error.
    fn is_failure(&self) -> bool {
        matches!(
            self,
            Self::Respond(Err(_))
                | Self::Commit(Commit {
                    response: Err(_),
                    ..
                })
        )
    }

    /// Returns whether the call is expected to commit. A read can too, for example by spending a use
    /// of its token or by issuing a credential.
    pub(super) fn leads_to_a_commit(&self) -> bool {
        match self {
            Self::Commit(_) | Self::Forward => true,
            Self::CallExternal(call) => call.is_for_active_node(),
            Self::Respond(_) | Self::AwaitExpiry(_) | Self::AwaitOriginal | Self::Discarded => {
                false
            }
        }
    }
}

/// A planned transaction, and the result to return once it has committed.
pub(super) struct Commit {
    pub reads: ViewReadSet,
    pub txn: Txn,
    /// The result, which is an error only if the call spends a use or is a login with MFA.
    pub response: Result<Success, Error>,
    /// Whether the transaction spends a use of the caller's token.
    pub spends_use: bool,
}

/// The response of a successful plan, and the work to do before it is returned.
pub(super) struct Success {
    pub response: CallResponse,
    pub after_commit: AfterCommit,
}

impl Planned<CallResponse> {
    fn split(self) -> (Txn, Success) {
        let success = Success {
            response: self.response,
            after_commit: self.after_commit,
        };
        (self.txn, success)
    }
}

impl Pipeline {
    /// Decides what to do next with a call.
    pub(super) fn decide(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        (pinned, keys): (&Pinned, &Unsealed),
        calls: &mut ExternalCalls,
    ) -> Result<Decision, Error> {
        let view = View::root(&pinned.state, &keys.barrier);
        let state = (pinned, &view, keys);
        let decision = match calls.plan(|calls| self.select_and_plan(call, context, state, calls)) {
            Planning::Finished(decision) => decision,
            Planning::Suspended(pending) => return Ok(Decision::CallExternal(pending)),
        };
        // A commit makes an expiry final by itself, because it conflicts with any renewal of what it
        // read. That does not hold for the rows of a list.
        let is_final = matches!(decision, Ok(Decision::Commit(_))) && !call.kind().is_list;
        match PendingExpiry::find(pinned, &view) {
            Some(expiry) if !is_final => Ok(Decision::AwaitExpiry(expiry)),
            _ => decision,
        }
    }

    /// Selects the call's namespace, and decides the call there.
    fn select_and_plan(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        (pinned, view, keys): (&Pinned, &View<'_>, &Unsealed),
        external_results: &ExternalCalls,
    ) -> Result<Decision, Error> {
        let parameters =
            CallParameters::new(call, context.raw_parameters.as_ref(), self.declared_fields);
        let ttl_config = self.state.ttl.load();
        let root = token::Context {
            client_certificates: context.client_certificates(),
            wrap_ttl: context.wrap.as_ref().map(|wrap| wrap.ttl),
            ..pinned.context(view, keys, &ttl_config, &parameters, context.address())
        };

        let selection = match Selection::new(root, context, Some(call)) {
            Ok(selection) => selection,
            Err(error) => return Ok(Decision::Respond(Err(error))),
        };

        root.in_namespace(&selection.namespace, |selected| {
            if self.audit.is_enabled() {
                context.audit.set_path(call.path(), selected, &keys.barrier);
                if !selection.exists() {
                    context.audit.clear_mount();
                }
            }

            let decision =
                self.authenticate_and_plan(call, context, (selected, &selection), external_results);
            if decision.as_ref().map_or(true, Decision::is_failure)
                && selection.exists()
                && let Err(error) = check_split(selected, context.token().ok(), call)
            {
                return Ok(Decision::Respond(Err(error)));
            }

            decision
        })
    }

    /// Identifies the caller, then routes, authorizes and plans the call, all on one state.
    fn authenticate_and_plan(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        (token_context, selection): (token::Context<'_>, &Selection),
        external_results: &ExternalCalls,
    ) -> Result<Decision, Error> {
        let view = token_context.view;

        if selection.is_available()
            && let Some(plan) =
                self.plan_unauthenticated(call, context, token_context, external_results)
        {
            let txn = plan.failure_writes;

            return Ok(match to_decision(token_context, plan.result) {
                Decision::Respond(Err(error)) if !txn.is_empty() => Decision::Commit(Commit {
                    reads: view.take_reads(),
                    txn,
                    response: Err(error),
                    spends_use: false,
                }),
                decision => decision,
            });
        }

        let caller = match identify_caller(call, context, token_context) {
            Ok(caller) => caller,
            Err(error) => return Ok(Decision::Respond(Err(error))),
        };
        context.timeline.set_authenticated();
        if self.audit.is_enabled() {
            context.audit.set_caller(&caller);
        }

        let scope = Scope {
            context: token_context,
            requested: &selection.requested,
            caller: &caller,
            deadline: context.deadline,
            is_retry: context.is_retry,
            external_results,
        };
        if caller.is_use_limited() && !is_exempt_from_use_limit(call, &scope) {
            self.decide_use_limited(call, scope, context, selection)
        } else {
            Ok(to_decision(
                token_context,
                self.check_and_plan(call, scope, context, selection),
            ))
        }
    }

    /// Plans a call that needs no token. Returns `None` if it needs one.
    fn plan_unauthenticated(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        token_context: token::Context<'_>,
        external_results: &ExternalCalls,
    ) -> Option<UnauthenticatedPlan<CallResponse>> {
        let planned = call.plan_unauthenticated(&UnauthenticatedScope {
            context: token_context,
            requested_path: context.requested_namespace.path(),
            token: context.token().ok(),
            mfa_headers: &context.mfa_headers,
            external_results,
        })?;

        if self.audit.is_enabled() {
            let operation = match call.operation() {
                Some(operation @ (Operation::Read | Operation::List)) => operation,
                _ => Operation::Update,
            };
            context.audit.set_unauthenticated(operation);
            context.audit.set_login_user(planned.user.clone());
        }

        // An unauthenticated read cannot be wrapped unless it writes, as an OIDC callback does.
        // Otherwise anyone could create any number of wrapping tokens, for example by reading a
        // CA certificate.
        let is_wrapped_read = call.kind().access == Access::Read && context.wrap.is_some();
        Some(planned.and_then(|planned| {
            if is_wrapped_read && planned.txn.is_empty() {
                Err(wrapping_unsupported())
            } else {
                self.wrap(call, context, token_context, planned)
            }
        }))
    }

    /// Decides the call of a use-limited token. It spends a use whether it succeeds or fails, in the
    /// same transaction. A wrapping token spends none if the namespace is at fault.
    fn decide_use_limited(
        &self,
        call: &dyn AnyCall,
        scope: Scope<'_>,
        context: &Context,
        selection: &Selection,
    ) -> Result<Decision, Error> {
        if let Err(error) = check_wrapping_token(selection, &scope, call) {
            context.audit.set_denied();
            return Ok(Decision::Respond(Err(error)));
        }
        if !self.state.node.is_active() {
            return Ok(Decision::Forward);
        }

        let view = scope.context.view;
        let spend = token::spend_use(scope.context, scope.caller, &mut SystemRandom)?;
        let mut txn = spend.txn;
        // A last use revokes the token, but must not carry any write into the revocations' reserve.
        txn.set_urgency(Urgency::Ordinary);

        let scope = Scope {
            caller: &spend.response,
            ..scope
        };
        let response = self
            .check_and_plan(call, scope, context, selection)
            .map(|planned| {
                let (writes, success) = planned.split();
                txn.append(writes);
                success
            });
        quota::update_lease_counts(scope.context, &mut txn, &mut SystemRandom)?;

        Ok(Decision::Commit(Commit {
            reads: view.take_reads(),
            txn,
            response,
            spends_use: true,
        }))
    }

    /// Plans the call of an identified caller, if the caller can use the namespace.
    fn check_and_plan(
        &self,
        call: &dyn AnyCall,
        scope: Scope<'_>,
        context: &Context,
        selection: &Selection,
    ) -> Result<Planned<CallResponse>, Error> {
        selection
            .check_caller(&scope, || call.authorize(scope).map(drop))
            .inspect_err(|_| context.audit.set_denied())?;

        self.plan(call, scope, context)
    }

    /// Authorizes and plans the call of an identified caller, and wraps its response.
    fn authorize_and_plan(
        &self,
        call: &dyn AnyCall,
        scope: Scope<'_>,
        context: &Context,
    ) -> Result<Planned<CallResponse>, Error> {
        let permitted = call.authorize(scope);
        if self.audit.is_enabled() {
            let access = permitted.as_ref().map(|permitted| permitted.access());
            context
                .audit
                .set_authorization(scope.context, scope.caller, access);
        }

        let permitted = permitted?;
        if let Some(expected) = &context.expected_mount {
            expected.check(scope.context)?;
        }

        let view = scope.context.view;
        let authorized = view.mark_reads();
        let planned = permitted.plan(&context.options.list);
        // A list is read from the applied state, and commits only to spend a token use or to be
        // wrapped. Neither depends on the names, so writes among them must not conflict with it.
        let writes = planned.as_ref().is_ok_and(|plan| !plan.txn.is_empty());
        if call.kind().is_list && !writes {
            view.forget_reads_since(authorized);
        }

        let planned = planned?;
        // An incomplete response is wrapped later, when it is complete.
        if planned.after_commit.completes_response() {
            Ok(planned)
        } else {
            self.wrap(call, context, scope.context, planned)
        }
    }

    /// Like [`Self::authorize_and_plan`]. If the call has a request ID, also replays or writes its
    /// idempotency record.
    fn plan(
        &self,
        call: &dyn AnyCall,
        scope: Scope<'_>,
        context: &Context,
    ) -> Result<Planned<CallResponse>, Error> {
        let view = scope.context.view;
        let now = scope.context.now;

        let Some(key) = request_key(call, &scope)? else {
            return self.authorize_and_plan(call, scope, context);
        };

        let term = self.state.node.leadership().borrow().term;
        let (saved, interrupted) = match key.saved_response(view, now) {
            Err(DedupeError::Pending) => {
                let attempt = key.interrupted_attempt(view, term)?;
                (None, Some(attempt.ok_or(DedupeError::Pending)?))
            }
            saved => (saved?, None),
        };

        if let Some(saved) = saved {
            // A caller that has lost permission must not receive the saved response.
            return match call.reauthorize(scope) {
                Err(error) if error.code == Code::PermissionDenied => Err(error),
                _ => Ok(Planned::read_only(CallResponse::from_saved(&saved)?)),
            };
        }

        let planned = self.authorize_and_plan(call, scope, context);
        let attempt = planned
            .as_ref()
            .ok()
            .and_then(|planned| planned.after_commit.issue_attempt(term));
        let mut planned = match interrupted {
            None => planned?,
            Some(old) => {
                interrupted_issue::replace(scope.context, &old, attempt.as_ref(), planned)?
            }
        };

        if !planned.txn.is_empty() {
            let response = SavedResponse {
                bytes: Secret::new(planned.response.encode()),
                // Requesting wrapping does not guarantee it, because some calls have an empty
                // response.
                wrapped: planned.response.wrap_info().is_some(),
            };

            // A transit encryption that creates its key can return more than an idempotency record
            // holds, so its response is not saved. It is safe to repeat, because the retry uses the
            // key that now exists.
            if response.bytes.expose().len() > SAVED_RESPONSE_BYTES_MAX
                && call.runs_on_standby(scope.context)
            {
                return Ok(planned);
            }

            // The record stays pending until the external system has created the credential.
            let until = now.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
            let pending = PendingRequest::new(key.clone(), response.clone(), until);
            if let Some(link) = planned.after_commit.work_link(view) {
                link.store(view, &mut planned.txn, &pending, now, &mut SystemRandom)?;
            }
            if planned.after_commit.defer_idempotency_record(&pending) {
                pending.begin(view, &mut planned.txn, attempt, &mut SystemRandom)?
            } else {
                key.record(view, &mut planned.txn, response, now, &mut SystemRandom)?
            }
        }

        Ok(planned)
    }
}

/// Authenticates the token of a call.
pub(super) fn identify_caller(
    call: &dyn AnyCall,
    context: &Context,
    token_context: token::Context<'_>,
) -> Result<token::CallerToken, Error> {
    if !call.revokes_caller() {
        return Ok(token::identify(token_context, context.token()?)?);
    }

    // A proxy may have dropped the token.
    let token = context.token().map_err(|_| Error::unverified_token())?;
    Ok(token::identify_for_revocation(token_context, token)?)
}

/// Returns whether the call spends no token use. A wrapped lookup spends one, because it creates a
/// token. So does a wrapping token's lookup, so that its recipient can detect the interception.
fn is_exempt_from_use_limit(call: &dyn AnyCall, scope: &Scope<'_>) -> bool {
    call.is_mount_lookup()
        && scope.context.wrap_ttl.is_none()
        && *scope.caller.policies() != PolicySet::response_wrapping()
}

/// Updates the lease count quotas for a plan that spends no token use, and decides what to do with it.
fn to_decision(
    context: token::Context<'_>,
    planned: Result<Planned<CallResponse>, Error>,
) -> Decision {
    let planned = planned.and_then(|mut planned| {
        quota::update_lease_counts(context, &mut planned.txn, &mut SystemRandom)?;
        Ok(planned.split())
    });

    match planned {
        Ok((txn, success)) if !txn.is_empty() => Decision::Commit(Commit {
            reads: context.view.take_reads(),
            txn,
            response: Ok(success),
            spends_use: false,
        }),
        Err(error) if error.reason == DedupeError::Pending.reason() => Decision::AwaitOriginal,
        planned => Decision::Respond(planned.map(|(_, success)| success)),
    }
}

/// Returns the key of the call's idempotency record, if it has a request ID.
fn request_key(call: &dyn AnyCall, scope: &Scope<'_>) -> Result<Option<RequestKey>, Error> {
    let id = call.request_id();
    if id.is_empty() {
        return Ok(None);
    }
    let entry = scope.caller.entry();
    // A new token that reuses an old token's ID is a different caller.
    let created = entry.created_revision().to_be_bytes();
    // The same request with wrapping has a different response, so it gets a different key.
    let wrap_ttl = scope
        .context
        .wrap_ttl
        .map(|ttl| ttl.as_seconds().to_be_bytes());
    let wrap_ttl = wrap_ttl.as_ref().map_or(&[][..], |ttl| &ttl[..]);
    // The request may hold secrets, so concatenate it in one allocation that is zeroized.
    let body = Zeroizing::new([&*call.encode(), &created[..], wrap_ttl].concat());
    let method = call.kind().method;
    let key = RequestKey::new(scope.context.view, entry.hash(), id, method, &body)?;
    Ok(Some(key))
}
