//! The request pipeline, which authorizes every call, plans it (computes its writes and response)
//! and commits it. The API adapters and forwarding all go through it; there is no other path.
//!
//! | Stage | Runs in | Code |
//! |---|---|---|
//! | rate limit | `call` | `rate_limit.rs` |
//! | authenticate, route, authorize, plan | `execute_authorized` | `decide.rs` |
//! | audit the request | `execute_authorized` | `audit.rs` |
//! | commit | `execute_authorized` | `state/submitter.rs` |
//! | external call | `finish` | `follow_up.rs`, then `effect.rs` |
//! | audit the response, respond | `serve` | `audit.rs` |
//!
//! A plan that needs the result of an external call stops, and runs again once `external_work.rs`
//! has the result. A standby forwards a call as soon as it finds that the active node is needed.
//!
//! A call is planned on a pinned view: a snapshot of the state that records everything the call
//! reads. If any of that changes before the transaction is sequenced, the call is planned again,
//! until its deadline. A write's view includes the uncommitted writes of earlier calls. A plan that
//! read any of those has an effect only through its own commit; otherwise it is discarded.
//!
//! After the commit, a call may have a follow-up (work in an external system, such as creating a
//! credential) and a node-local effect (work on this node, such as sealing it).

mod all_pages;
mod any_call;
mod audit;
mod call;
mod contention;
mod context;
mod decide;
mod deferred_response;
mod effect;
mod expected_mount;
mod external_work;
mod follow_up;
pub mod forward;
mod interrupted_issue;
mod list_window;
mod lists;
mod lockout;
pub mod older_leader;
mod parameters;
mod rate_limit;
mod recheck;
mod response;
mod self_removal;
mod unauthenticated_access;
pub mod wrap;

use std::{sync::Arc, time::Duration};

use tenure_backends::follow_up::FollowUp;
use tenure_core::{
    dedupe::DedupeError,
    state::{Store, View},
};
use tenure_raft::batch::SubmitError;
use tokio::time::sleep;
use tonic::{Request, Response, Status};

pub use self::{
    all_pages::run_blocking,
    any_call::{AnyCall, AuthorizedCall, CallKind},
    call::{
        Access, Call, Effect, EffectContext, ListOptions, Planned, Scope, ShareCharge,
        UnauthenticatedEndpoint, UnauthenticatedScope,
    },
    context::{CallOptions, Context, token_from_metadata},
    expected_mount::ExpectedMount,
    external_work::ExternalWork,
    list_window::ListWindow,
    parameters::{CallParameters, RawParameters},
    response::CallResponse,
    wrap::WrapSettings,
};
use self::{decide::Decision, effect::AuthorizedBy};
use crate::{
    audit::Audit,
    error::Error,
    instance::Instance,
    state::{ExpiryWait, Prepared, RateLimiter, State, Submitter},
};

/// The interval at which a repeated request checks whether the original has completed.
const PENDING_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of executing a call on this node.
#[must_use]
pub enum Execution {
    /// The call is complete.
    Done(CallResponse),
    /// The call must run on the active node. Nothing was committed.
    Forward,
}

/// A node's request pipeline.
pub struct Pipeline {
    /// The replicated state.
    pub state: State,
    /// The node components that effects act on.
    pub instance: Arc<Instance>,
    /// The rate limiter.
    pub rates: Arc<RateLimiter>,
    /// Executes external calls and slow computations.
    pub external_work: ExternalWork,
    /// Renders a response as HTTP JSON, for response wrapping and audit records.
    pub render: wrap::Render,
    /// The stream over which a standby forwards calls.
    pub forwarder: forward::Forwarder,
    /// The audit devices.
    pub audit: Arc<Audit>,
}

impl Pipeline {
    /// Serves a call that arrived on a client listener.
    ///
    /// # Errors
    /// The status to return to the client.
    pub async fn call(
        &self,
        request: Request<Box<dyn AnyCall>>,
        options: CallOptions,
    ) -> Result<Response<CallResponse>, Status> {
        // A sealed node reports that it is sealed, even if the token is malformed.
        self.state.check_unsealed()?;
        let rate_limits = self.check_rate_limit(&request, &request.get_ref().path())?;
        self.mark_authenticated(&request);
        let context = Context::from_request(&request, options)?;
        match self.serve(&**request.get_ref(), &context).await {
            Ok(response) => {
                let mut response = Response::new(response);
                rate_limits.write_to(response.metadata_mut());
                Ok(response)
            }
            Err(mut status) => {
                rate_limits.write_to(status.metadata_mut());
                Err(status)
            }
        }
    }

    /// Serves and audits a call whose context has been built, forwarding it to the active node if
    /// necessary.
    ///
    /// # Errors
    /// The status to return to the client.
    pub async fn serve(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<CallResponse, Status> {
        let response = self.execute_or_forward(call, context).await;
        self.audit_response(call, context, response).await
    }

    /// Executes the call locally or forwards it, without auditing the response.
    async fn execute_or_forward(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<CallResponse, Status> {
        let kind = call.kind();
        let mut active_node = self
            .state
            .active_node_wait(context.deadline, call.encoded_len());
        loop {
            let result = self.execute(call, context).await;
            match result.inspect_err(Error::log_denial)? {
                Execution::Done(response) => return Ok(response),
                Execution::Forward if kind.access == Access::Local => {
                    return Err(Error::needs_active_node().into());
                }
                Execution::Forward if context.forwarded => {
                    return Err(Error::no_active_node().into());
                }
                Execution::Forward if context.options.no_forwarding => {
                    return Err(Error::forwarding_disabled().into());
                }
                Execution::Forward => {}
            }
            self.check_for_older_leader(call, context).await?;
            self.capture_audit_headers(context);
            let body = bytes::Bytes::from_owner(call.encode());
            let sent = match self_removal::is_requested(&self.state.node, kind, &body) {
                true => self_removal::forward(self, kind, body, context).await,
                false => forward::send(self, kind, body, context).await,
            };
            if let Some(error) = sent.as_ref().err().and_then(older_leader::unknown_method) {
                return Err(error.into());
            }
            if let Ok(response) = &sent {
                older_leader::check_raise(kind, response)?;
            }
            // No node started the call, so it is safe to retry on the next active node, which may
            // be this one.
            let was_not_delivered = sent.as_ref().is_err_and(forward::is_no_active_node);
            if was_not_delivered
                && context.waits_for_active.applies(&self.state.node)
                && active_node.wait().await
            {
                continue;
            }
            self.instance.metrics.record_forwarded(kind.method);
            context.audit.set_forwarded(!was_not_delivered);
            return sent;
        }
    }

    /// Executes a call on this node.
    ///
    /// # Errors
    /// The error to return to the caller.
    pub async fn execute(&self, call: &dyn AnyCall, context: &Context) -> Result<Execution, Error> {
        self.state.check_unsealed()?;
        let kind = call.kind();
        let access = match kind.access {
            Access::Routed if self.runs_on_standby(call, context).await? => Access::Read,
            Access::Routed => Access::Write,
            access => access,
        };
        // Wrapping a response is a write.
        let writes = access == Access::Write || access == Access::Read && context.wrap.is_some();
        if writes && !self.state.node.is_active() {
            return Ok(Execution::Forward);
        }
        if context.allows_unauthenticated(kind.unauthenticated) {
            return self.execute_unauthenticated(call, context).await;
        }
        self.execute_authorized(call, context, access).await
    }

    /// Takes a call that must be authorized by its token through the stages from authentication to
    /// its node-local effect.
    async fn execute_authorized(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        access: Access,
    ) -> Result<Execution, Error> {
        // A successful commit proves that a write was planned on the current state. Any response
        // without a commit, including an error, must instead be computed on a state that a quorum
        // has confirmed.
        let mut needs_quorum_read = access != Access::Write;
        let mut external_results = self.external_work.new_results();
        let contended = self.predict_contention(call, context, access);
        let mut expects_commit = access == Access::Write || contended.is_some();
        let mut submitter = Submitter::new(&self.state, contended, context.deadline);
        let mut expiry_wait = ExpiryWait::default();
        // The loop ends by the deadline, because `pin` checks it.
        loop {
            let worker = match external_results.has_slow_plan() {
                true => {
                    let slot_class = external_work::slot_class(&external_results);
                    Some(self.external_work.plan_worker(slot_class, context).await?)
                }
                false => None,
            };
            // The request's audit record describes committed state, and is not written during a
            // turn that other calls are waiting for.
            let on_latest_state =
                expects_commit && (!self.audit.is_enabled() || context.audit.is_request_recorded());
            let mut pinned = if on_latest_state && call.kind().is_list {
                // A list can report the revision that it is complete at, and the latest state lacks
                // uncommitted revocations.
                submitter.wait_for_earlier_writes().await;
                self.state.pin_local(context.deadline).await?
            } else if on_latest_state {
                submitter.pin_latest().await?
            } else if call.kind().allows_stale_state {
                self.state.pin_allowing_stale(context.deadline).await?
            } else {
                self.state.pin(needs_quorum_read, context.deadline).await?
            };
            expiry_wait.adjust_time(&mut pinned);
            // Fetch the keys after pinning, so that the keyring has every barrier key that the
            // pinned state uses.
            let keys = self.state.keys.get().ok_or_else(Error::sealed)?;

            // Authenticate, route, authorize and plan.
            if needs_quorum_read && !on_latest_state && pinned.is_quorum_confirmed {
                external_results.confirm_revision(pinned.state.revision());
            }
            let decision = {
                let mut decide =
                    || self.decide(call, context, (&pinned, &keys), &mut external_results);
                match worker {
                    Some(_worker) => run_blocking(decide),
                    None => decide(),
                }
            };
            let basis = pinned.state.0.basis();
            let authorized_by = AuthorizedBy::Token {
                is_quorum_confirmed: pinned.is_quorum_confirmed,
            };
            // A pinned state keeps the storage engine from deleting old files and record versions,
            // so release it before waiting.
            drop(pinned);
            let commits = matches!(decision, Ok(Decision::Commit { .. }));
            if !commits && submitter.discard(basis).await {
                // The plan read uncommitted rows. Repeat it now that they are applied.
                (needs_quorum_read, expects_commit) = (true, false);
                continue;
            }
            let decision = decision?;
            if self.must_forward(&decision, access) {
                return Ok(Execution::Forward);
            }

            // Audit the request, before it has any side effect.
            let has_follow_up = external_results.has_follow_up();
            self.audit_step(call, context, &decision, has_follow_up)
                .await?;

            // Commit, or obtain what the plan lacks and plan again.
            let mut adjust_error: fn(Error) -> Error = |error| error;
            let response = match decision {
                Decision::Forward => return Ok(Execution::Forward),
                Decision::AwaitExpiry(pending) => {
                    expiry_wait
                        .wait(&self.state, pending, context.deadline)
                        .await?;
                    continue;
                }
                Decision::CallExternal(pending) => {
                    let work = &self.external_work;
                    work.execute(&self.state, pending, &mut external_results, context)
                        .await?;
                    expects_commit |= access == Access::Write;
                    continue;
                }
                // An earlier request with the same request ID is still in progress and will
                // complete soon. If the token is use-limited, that request has already spent the
                // use.
                Decision::Respond(Err(error)) if error.reason == DedupeError::Pending.reason() => {
                    sleep(PENDING_POLL_INTERVAL).await;
                    continue;
                }
                Decision::Respond(response) if needs_quorum_read && !on_latest_state => response,
                Decision::Respond(_) => {
                    (needs_quorum_read, expects_commit) = (true, false);
                    continue;
                }
                Decision::Commit {
                    reads,
                    txn,
                    response,
                    spends_use,
                } => {
                    adjust_error = match spends_use {
                        true => Error::after_token_use,
                        false => Error::after_commit,
                    };
                    if let Some(key) = submitter.contended_key()
                        && basis.is_some_and(|basis| basis.depends_on.is_some())
                    {
                        self.record_contention(call, context, access, key);
                    }
                    let prepared = Prepared::new(reads, txn, basis, &keys.barrier)?;
                    match submitter.submit(prepared).await {
                        Ok(_) => response,
                        // This node is no longer active, and nothing was proposed.
                        Err(SubmitError::NotActive) => return Ok(Execution::Forward),
                        Err(SubmitError::Conflict) => {
                            expects_commit = true;
                            continue;
                        }
                        Err(error) => return Err(error.into()),
                    }
                }
            };
            self.count_login(&external_results, &response);
            if response.is_ok() {
                for warning in external_results.take_log_warnings() {
                    tracing::warn!("{warning}");
                }
            }

            // Make the external call that follows the commit, and run the node-local effect.
            let follow_up = external_results.take_follow_up();
            let response = response.map_err(adjust_error)?;
            let finished = self.finish(call, context, follow_up, authorized_by, response);
            return finished.await.map(Execution::Done).map_err(adjust_error);
        }
    }

    /// Runs the call's follow-up and then its node-local effect, if it has them. Returns the
    /// response, which either step may complete or replace.
    async fn finish(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        follow_up: Option<FollowUp>,
        authorized_by: AuthorizedBy,
        response: CallResponse,
    ) -> Result<CallResponse, Error> {
        let response = match follow_up {
            Some(follow_up) => self.follow_up(follow_up, (call, response), context).await?,
            None => response,
        };
        self.run_effect(call, context, authorized_by, response)
            .await
    }

    /// Returns whether a standby must forward the call instead of auditing and acting on this
    /// decision.
    fn must_forward(&self, decision: &Decision, access: Access) -> bool {
        let needs_active_node = match decision {
            // An external call made on a standby would have to be repeated on the active node.
            Decision::CallExternal(call) => access == Access::Write || call.is_for_active_node(),
            // Only the node that executes a call audits it, so a standby must forward before it
            // writes the request record. Without auditing, no check is needed here: submitting the
            // transaction fails on a standby, and the call is forwarded then.
            Decision::Commit { .. } => self.audit.is_enabled(),
            Decision::Forward | Decision::AwaitExpiry(_) | Decision::Respond(_) => false,
        };
        needs_active_node && !self.state.node.is_active()
    }

    /// Returns whether the call's endpoint can be served by a standby, according to this node's
    /// local state.
    async fn runs_on_standby(&self, call: &dyn AnyCall, context: &Context) -> Result<bool, Error> {
        let pinned = self.state.pin_local(context.deadline).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let ttl = self.state.ttl.load();
        Ok(call.runs_on_standby(pinned.context(&view, &keys, &ttl, &(), None)))
    }
}
