//! The request pipeline, which authorizes, plans and commits every call. The API adapters and
//! forwarding all go through it; there is no other path.
//!
//! ```text
//! rate limit → identify → route → authorize → plan ⇄ external calls → audit → commit → effect → audit → respond
//! ```
//!
//! A call is planned on a pinned view, which records everything it reads. If any of that changes
//! before the transaction is sequenced, the call is planned again, until its deadline.

mod all_pages;
mod any_call;
mod audit;
mod call;
mod context;
mod decide;
mod deferred_response;
mod external_work;
mod follow_up;
pub mod forward;
mod list_window;
mod lists;
mod lockout;
pub mod older_leader;
mod parameters;
mod recheck;
mod response;
mod unauthenticated_access;
pub mod wrap;

use std::{sync::Arc, time::Duration};

use tenure_admission::SlotClass;
use tenure_backends::{external_call::ExternalCall, follow_up::FollowUp};
use tenure_core::state::View;
use tenure_raft::batch::SubmitError;
use tokio::time::sleep;
use tonic::{Request, Response, Status};

use self::decide::Decision;
pub use self::{
    all_pages::run_blocking,
    any_call::{AnyCall, AuthorizedCall, CallKind},
    call::{
        Access, Call, Effect, EffectContext, ListOptions, Planned, Scope, ShareCharge,
        UnauthenticatedScope,
    },
    context::{CallOptions, Context},
    external_work::ExternalWork,
    list_window::ListWindow,
    parameters::{CallParameters, RawParameters},
    response::CallResponse,
    unauthenticated_access::UnauthenticatedEndpoint,
    wrap::WrapSettings,
};
use crate::{
    audit::Audit,
    error::Error,
    instance::Instance,
    requester::Requester,
    state::{Backoff, RateLimitHeaders, RateLimited, RateLimiter, State, transaction},
};

/// The interval at which a repeated request checks whether the original has completed.
const PENDING_POLL_INTERVAL: Duration = Duration::from_millis(50);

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
            Ok(answer) => {
                let mut response = Response::new(answer);
                rate_limits.write_to(response.metadata_mut());
                Ok(response)
            }
            Err(mut status) => {
                rate_limits.write_to(status.metadata_mut());
                Err(status)
            }
        }
    }

    /// Applies the path's rate limit to a request whose body is a file or a stream.
    ///
    /// # Errors
    /// The rate limit is exceeded.
    pub fn admit<T>(&self, request: &Request<T>, call: &dyn AnyCall) -> Result<(), Status> {
        self.check_rate_limit(request, &call.path())?;
        self.mark_authenticated(request);
        Ok(())
    }

    /// Counts the request against its path's rate limit. A sealed node cannot read the limits, and
    /// rejects the request anyway.
    fn check_rate_limit<T>(
        &self,
        request: &Request<T>,
        path: &str,
    ) -> Result<RateLimitHeaders, Status> {
        let Some(keys) = self.state.keys.get() else {
            return Ok(RateLimitHeaders::default());
        };
        let taken = (self.rates).take(&keys, &self.state.node, path, request.remote_addr());
        taken.map_err(|limited: RateLimited| {
            let mut status = Status::from(limited.error());
            limited.write_to(status.metadata_mut());
            status
        })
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
                Some(response) => return Ok(response),
                None if kind.access == Access::Local => {
                    return Err(Error::needs_active_node().into());
                }
                None if context.forwarded => return Err(Error::no_active_node().into()),
                None if context.options.no_forwarding => {
                    return Err(Error::forwarding_disabled().into());
                }
                None => {}
            }
            self.check_for_older_leader(call, context).await?;
            self.capture_audit_headers(context);
            let body = bytes::Bytes::from_owner(call.encode());
            let sent = forward::send(&self.state.node, kind, body, context).await;
            if let Some(error) = sent.as_ref().err().and_then(older_leader::unknown_method) {
                return Err(error.into());
            }
            // No node started the call, so it is safe to retry on the next active node, which may
            // be this one.
            let was_not_delivered = sent.as_ref().is_err_and(forward::is_no_active_node);
            if was_not_delivered && context.waits_for_active && active_node.wait().await {
                continue;
            }
            self.instance.metrics.record_forwarded(kind.method);
            context.audit.set_forwarded(!was_not_delivered);
            return sent;
        }
    }

    /// Executes a call on this node. Returns `None` if it must run on the active node.
    ///
    /// # Errors
    /// The error to return to the caller.
    pub async fn execute(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<Option<CallResponse>, Error> {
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
            return Ok(None);
        }
        if context.allows_unauthenticated(kind.unauthenticated) {
            return self.execute_unauthenticated(call, context).await;
        }
        self.execute_authorized(call, context, access).await
    }

    /// Returns whether the call's endpoint can be served by a standby, according to this node's
    /// local state.
    async fn runs_on_standby(&self, call: &dyn AnyCall, context: &Context) -> Result<bool, Error> {
        let pinned = self.state.pin(false, context.deadline).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let ttl = self.state.ttl.load();
        Ok(call.runs_on_standby(pinned.context(&view, &keys, &ttl, &(), None)))
    }

    /// Executes a call that must be authorized by its token. Returns `None` if it must run on the
    /// active node.
    async fn execute_authorized(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        access: Access,
    ) -> Result<Option<CallResponse>, Error> {
        let kind = call.kind();
        // A commit confirms that a write's state was current. Any response without a commit,
        // including an error, needs a quorum-confirmed state.
        let mut confirm = access != Access::Write;
        let (mut external_results, mut backoff) =
            (self.external_work.new_results(), Backoff::default());
        // The loop ends by the deadline, because `pin` checks it.
        loop {
            let pinned = match kind.allows_stale_state {
                true => self.state.pin_allowing_stale(context.deadline).await?,
                false => self.state.pin(confirm, context.deadline).await?,
            };
            // Fetch the keys after pinning, so that they include every key term in the pinned
            // state.
            let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
            // Discard the follow-up from the previous planning attempt.
            external_results.take_follow_up();
            let decision = self.decide(call, context, (&pinned, &keys), &external_results);
            let is_quorum_confirmed = pinned.is_quorum_confirmed;
            // A pinned state keeps old files and versions alive, so release it before waiting.
            drop(pinned);
            let external_call = external_results.take_pending();
            // An external call made on a standby would have to be repeated on the active node.
            let is_for_active = external_call
                .as_ref()
                .is_some_and(ExternalCall::is_for_active_node);
            let writes = access == Access::Write || is_for_active;
            if external_call.is_some() && writes && !self.state.node.is_active() {
                return Ok(None);
            }
            let next = (external_call.is_some(), external_results.has_follow_up());
            if !self.audit_step(call, context, next, &decision).await? {
                return Ok(None);
            }
            if let Some(external_call) = external_call {
                // Authorized callers may use the reserved slots, so that unauthenticated logins
                // cannot delay them.
                let claim = match external_results.is_login_attempt() {
                    true => SlotClass::Common,
                    false => SlotClass::Unrestricted,
                };
                let pending_result =
                    self.external_work
                        .execute(&self.state, &external_call, claim, context);
                let response = pending_result.await?;
                external_results.add(external_call, response);
                continue;
            }
            let (reads, txn, response) = match decision? {
                Decision::Forward => return Ok(None),
                // The original request will complete soon. It has already spent a use-limited
                // token's use.
                Decision::Respond(Err(error)) if error.reason == "REQUEST_PENDING" => {
                    sleep(PENDING_POLL_INTERVAL).await;
                    continue;
                }
                Decision::Respond(response) if confirm => {
                    self.count_login(&external_results, &response);
                    let follow_up = external_results.take_follow_up();
                    let response = self.finish(call, context, follow_up, response?).await?;
                    let result =
                        self.run_effect(call, context, (true, is_quorum_confirmed), response);
                    return result.await.map(Some);
                }
                Decision::Respond(_) => {
                    confirm = true;
                    continue;
                }
                Decision::Commit(reads, txn, response) => (reads, txn, response),
            };
            let txn = transaction(reads, txn, &keys.barrier)?;
            match self.state.node.submit(txn, context.deadline).await {
                Ok(_) => {
                    self.count_login(&external_results, &response);
                    let follow_up = external_results.take_follow_up();
                    let finished = self.finish(call, context, follow_up, response?).await;
                    let response = finished.map_err(Error::after_commit)?;
                    let result =
                        self.run_effect(call, context, (true, is_quorum_confirmed), response);
                    return result.await.map(Some).map_err(Error::after_commit);
                }
                // This node is no longer active, and nothing was proposed.
                Err(SubmitError::NotActive) => return Ok(None),
                Err(SubmitError::Conflict) => backoff.wait(context.deadline).await,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Runs the call's follow-up, if any, after its transaction has committed. Returns the
    /// response, which the follow-up may complete.
    async fn finish(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        follow_up: Option<FollowUp>,
        response: CallResponse,
    ) -> Result<CallResponse, Error> {
        match follow_up {
            Some(follow_up) => self.follow_up(follow_up, (call, response), context).await,
            None => Ok(response),
        }
    }

    /// Applies the key share rate limit, then runs the call's node-local effect, if any.
    async fn run_effect(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        (permitted, is_quorum_confirmed): (bool, bool),
        response: CallResponse,
    ) -> Result<CallResponse, Error> {
        if let Some(charge) = call.share_charge() {
            // Holders of a real share must not be rate limited along with clients that submit fake
            // ones.
            let is_known_share = |share| self.instance.attempts.knows_share(share);
            let is_holder = matches!(charge, ShareCharge::Share(share) if is_known_share(share));
            self.instance
                .share_rate
                .spend(&context.remote, permitted || is_holder)?;
        }
        let effect_context = self.effect_context(context, permitted, is_quorum_confirmed);
        match call.effect(&effect_context) {
            Some(effect) => {
                let result = effect.await?.unwrap_or(response);
                self.wrap_effect(call, context, result).await
            }
            None => Ok(response),
        }
    }

    /// Returns whether the call has a node-local effect.
    fn has_effect(&self, call: &dyn AnyCall, context: &Context) -> bool {
        let effect_context = self.effect_context(context, true, false);
        call.effect(&effect_context).is_some()
    }

    fn effect_context<'a>(
        &'a self,
        context: &'a Context,
        permitted: bool,
        is_quorum_confirmed: bool,
    ) -> EffectContext<'a> {
        EffectContext {
            instance: &self.instance,
            requester: Requester {
                remote: &context.remote,
                permitted,
                deadline: context.deadline,
                is_quorum_confirmed,
            },
        }
    }
}
