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
mod answer;
mod any_call;
mod audit;
mod call;
mod context;
mod decide;
mod external_work;
mod follow_up;
pub mod forward;
mod late_answer;
mod list_window;
mod lists;
mod lockout;
pub mod older_leader;
mod parameters;
mod recheck;
mod unauthenticated_access;
pub mod wrap;

use std::{sync::Arc, time::Duration};

use tenure_backends::{follow_up::FollowUp, question::Question};
use tenure_core::state::View;
use tenure_places::Claim;
use tenure_raft::batch::SubmitError;
use tokio::time::sleep;
use tonic::{Request, Response, Status};

use self::decide::Decision;
pub(crate) use self::external_work::compute_aside;
pub use self::{
    all_pages::run_blocking,
    answer::Answer,
    any_call::{AnyCall, CallKind, Permitted},
    call::{
        Access, Call, Effect, EffectContext, ListOptions, Planned, Ration, Scope,
        UnauthenticatedScope,
    },
    context::{CallOptions, Context},
    external_work::ExternalWork,
    list_window::ListWindow,
    parameters::{CallParameters, RawParameters},
    unauthenticated_access::UnauthenticatedEndpoint,
    wrap::Wrap,
};
use crate::{
    audit::Audit,
    error::Error,
    instance::Instance,
    requester::Requester,
    state::{Backoff, Limited, RateLimitHeaders, RateLimiter, State, transaction},
};

/// The interval at which a repeated request checks whether the original has completed.
const PENDING_LOOK_EVERY: Duration = Duration::from_millis(50);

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
    ) -> Result<Response<Answer>, Status> {
        // A sealed node reports that it is sealed, even if the token is malformed.
        self.state.check_unsealed()?;
        let rate_limits = self.count(&request, &request.get_ref().path())?;
        self.note_caller(&request);
        let context = Context::of(&request, options)?;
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
        self.count(request, &call.path())?;
        self.note_caller(request);
        Ok(())
    }

    /// Counts the request against its path's rate limit. A sealed node cannot read the limits, and
    /// rejects the request anyway.
    fn count<T>(&self, request: &Request<T>, path: &str) -> Result<RateLimitHeaders, Status> {
        let Some(keys) = self.state.keys.get() else {
            return Ok(RateLimitHeaders::default());
        };
        let taken = (self.rates).take(&keys, &self.state.node, path, request.remote_addr());
        taken.map_err(|limited: Limited| {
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
    pub async fn serve(&self, call: &dyn AnyCall, context: &Context) -> Result<Answer, Status> {
        let answer = self.serve_here_or_there(call, context).await;
        self.audit_answer(call, context, answer).await
    }

    /// Executes the call locally or forwards it, without auditing the response.
    async fn serve_here_or_there(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<Answer, Status> {
        let kind = call.kind();
        let mut active_node = self
            .state
            .active_node_wait(context.deadline, call.encoded_len());
        loop {
            let done = self.carry_out(call, context).await;
            match done.inspect_err(Error::log_denial)? {
                Some(answer) => return Ok(answer),
                None if kind.access == Access::Here => {
                    return Err(Error::needs_active_node().into());
                }
                None if context.forwarded => return Err(Error::no_active_node().into()),
                None if context.options.no_forwarding => return Err(Error::not_passed_on().into()),
                None => {}
            }
            self.check_for_older_leader(call, context).await?;
            self.note_headers(context);
            let body = bytes::Bytes::from_owner(call.encode());
            let sent = forward::send(&self.state.node, kind, body, context).await;
            if let Some(error) = sent.as_ref().err().and_then(older_leader::unknown_method) {
                return Err(error.into());
            }
            // No node started the call, so it is safe to retry on the next active node, which may
            // be this one.
            let found_nobody = sent.as_ref().is_err_and(forward::found_nobody);
            if found_nobody && context.waits && active_node.wait().await {
                continue;
            }
            self.instance.metrics.forwarded(kind.method);
            context.audit.set_forwarded(!found_nobody);
            return sent;
        }
    }

    /// Executes a call on this node. Returns `None` if it must run on the active node.
    ///
    /// # Errors
    /// The error to return to the caller.
    pub async fn carry_out(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<Option<Answer>, Error> {
        self.state.check_unsealed()?;
        let kind = call.kind();
        let access = match kind.access {
            Access::Routed if self.is_anywhere(call, context).await? => Access::Read,
            Access::Routed => Access::Write,
            access => access,
        };
        // Wrapping a response is a write.
        let writes = access == Access::Write || access == Access::Read && context.wrap.is_some();
        if writes && !self.state.node.is_active() {
            return Ok(None);
        }
        if context.allows_unauthenticated(kind.unauthenticated) {
            return self.carry_out_for_anybody(call, context).await;
        }
        self.carry_out_permitted(call, context, access).await
    }

    /// Returns whether the call's endpoint can be served by a standby, according to this node's
    /// local state.
    async fn is_anywhere(&self, call: &dyn AnyCall, context: &Context) -> Result<bool, Error> {
        let pinned = self.state.pin(false, context.deadline).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let bounds = self.state.ttl.load();
        Ok(call.is_anywhere(pinned.context(&view, &keys, &bounds, &(), None)))
    }

    /// Executes a call that must be authorized by its token. Returns `None` if it must run on the
    /// active node.
    async fn carry_out_permitted(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        access: Access,
    ) -> Result<Option<Answer>, Error> {
        let kind = call.kind();
        // A commit confirms that a write's state was current. Any response without a commit,
        // including an error, needs a quorum-confirmed state.
        let mut confirm = access != Access::Write;
        let (mut answers, mut backoff) = (self.external_work.answers(), Backoff::default());
        // The loop ends by the deadline, because `pin` checks it.
        loop {
            let pinned = match kind.shows_last_state {
                true => self.state.pin_last(context.deadline).await?,
                false => self.state.pin(confirm, context.deadline).await?,
            };
            // Fetch the keys after pinning, so that they include every key term in the pinned
            // state.
            let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
            // Discard the follow-up from the previous planning attempt.
            answers.take_follow_up();
            let decision = self.decide(call, context, (&pinned, &keys), &answers);
            let is_proven = pinned.is_proven;
            // A pinned state keeps old files and versions alive, so release it before waiting.
            drop(pinned);
            let question = answers.take_open();
            // An external call made on a standby would have to be repeated on the active node.
            let is_for_active = question.as_ref().is_some_and(Question::is_for_active_node);
            let writes = access == Access::Write || is_for_active;
            if question.is_some() && writes && !self.state.node.is_active() {
                return Ok(None);
            }
            let next = (question.is_some(), answers.has_follow_up());
            if !self.audit_step(call, context, next, &decision).await? {
                return Ok(None);
            }
            if let Some(question) = question {
                // Authorized callers may use the reserved slots, so that unauthenticated logins
                // cannot delay them.
                let claim = match answers.is_of_login() {
                    true => Claim::Common,
                    false => Claim::Any,
                };
                let found = self
                    .external_work
                    .answer(&self.state, &question, claim, context);
                let answer = found.await?;
                answers.add(question, answer);
                continue;
            }
            let (reads, txn, answer) = match decision? {
                Decision::Elsewhere => return Ok(None),
                // The original request will complete soon. It has already spent a use-limited
                // token's use.
                Decision::Answer(Err(error)) if error.reason == "REQUEST_PENDING" => {
                    sleep(PENDING_LOOK_EVERY).await;
                    continue;
                }
                Decision::Answer(answer) if confirm => {
                    self.count_login(&answers, &answer);
                    let follow_up = answers.take_follow_up();
                    let answer = self.finish(call, context, follow_up, answer?).await?;
                    let done = self.act(call, context, (true, is_proven), answer);
                    return done.await.map(Some);
                }
                Decision::Answer(_) => {
                    confirm = true;
                    continue;
                }
                Decision::Commit(reads, txn, answer) => (reads, txn, answer),
            };
            let txn = transaction(reads, txn, &keys.barrier)?;
            match self.state.node.submit(txn, context.deadline).await {
                Ok(_) => {
                    self.count_login(&answers, &answer);
                    let follow_up = answers.take_follow_up();
                    let finished = self.finish(call, context, follow_up, answer?).await;
                    let answer = finished.map_err(Error::behind_a_commit)?;
                    let done = self.act(call, context, (true, is_proven), answer);
                    return done.await.map(Some).map_err(Error::behind_a_commit);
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
        answer: Answer,
    ) -> Result<Answer, Error> {
        match follow_up {
            Some(follow_up) => self.follow_up(follow_up, (call, answer), context).await,
            None => Ok(answer),
        }
    }

    /// Applies the key share rate limit, then runs the call's node-local effect, if any.
    async fn act(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        (permitted, is_proven): (bool, bool),
        answer: Answer,
    ) -> Result<Answer, Error> {
        if let Some(ration) = call.ration() {
            // Holders of a real share must not be rate limited along with clients that submit fake
            // ones.
            let knows = |share| self.instance.attempts.knows_share(share);
            let is_holder = matches!(ration, Ration::Share(share) if knows(share));
            self.instance
                .share_rate
                .spend(&context.remote, permitted || is_holder)?;
        }
        let on = self.effect_context(context, permitted, is_proven);
        match call.effect(&on) {
            Some(effect) => {
                let done = effect.await?.unwrap_or(answer);
                self.wrap_effect(call, context, done).await
            }
            None => Ok(answer),
        }
    }

    /// Returns whether the call has a node-local effect.
    fn has_effect(&self, call: &dyn AnyCall, context: &Context) -> bool {
        let on = self.effect_context(context, true, false);
        call.effect(&on).is_some()
    }

    fn effect_context<'a>(
        &'a self,
        context: &'a Context,
        permitted: bool,
        is_proven: bool,
    ) -> EffectContext<'a> {
        EffectContext {
            instance: &self.instance,
            requester: Requester {
                remote: &context.remote,
                permitted,
                deadline: context.deadline,
                is_proven,
            },
        }
    }
}
