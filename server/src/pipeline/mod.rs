//! The one way in which a call becomes a decision and a decision a commit. Adapters and forwarding stand
//! around it; there is no second way.
//!
//! ```text
//! rate limit → identify → route → authorize → plan (ask, again) → audit → commit → effect → audit → answer
//! ```
//!
//! A call plans on a pinned view, which notes all that it reads. If any of that changes before its
//! transaction is sequenced, it is sent back and plans again, until its deadline.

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

/// How often a repeated request looks whether the first one has its answer.
const PENDING_LOOK_EVERY: Duration = Duration::from_millis(50);

/// The pipeline of one node.
pub struct Pipeline {
    /// What it reads and writes.
    pub state: State,
    /// The node that effects act on.
    pub instance: Arc<Instance>,
    /// How often clients may call.
    pub rates: Arc<RateLimiter>,
    /// Who answers what the state doesn't hold.
    pub external_work: ExternalWork,
    /// Turns an answer into the JSON that waits for whoever unwraps it, and that audits record.
    pub render: wrap::Render,
    /// Where calls are recorded.
    pub audit: Arc<Audit>,
}

impl Pipeline {
    /// Serves a call that came in on a listener.
    ///
    /// # Errors
    /// The status for the client.
    pub async fn call(
        &self,
        request: Request<Box<dyn AnyCall>>,
        options: CallOptions,
    ) -> Result<Response<Answer>, Status> {
        // Whatever the token looks like.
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

    /// Counts a request whose body is a file or a stream, like any other, against the rate limit of its path.
    ///
    /// # Errors
    /// It is one too many.
    pub fn admit<T>(&self, request: &Request<T>, call: &dyn AnyCall) -> Result<(), Status> {
        self.count(request, &call.path())?;
        self.note_caller(request);
        Ok(())
    }

    /// Counts the request against the rate limit of its path. A sealed node knows of none, and
    /// refuses anyway.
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

    /// Serves a call whose caller is known to the edge, here or on the active node.
    ///
    /// # Errors
    /// The status for the client.
    pub async fn serve(&self, call: &dyn AnyCall, context: &Context) -> Result<Answer, Status> {
        let answer = self.serve_here_or_there(call, context).await;
        self.audit_answer(call, context, answer).await
    }

    /// The same before its answer is recorded.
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
            // Nobody has begun it: it may go to the next active node, or be done here.
            let found_nobody = sent.as_ref().is_err_and(forward::found_nobody);
            if found_nobody && context.waits && active_node.wait().await {
                continue;
            }
            self.instance.metrics.forwarded(kind.method);
            context.audit.set_forwarded(!found_nobody);
            return sent;
        }
    }

    /// Carries a call out on this node. `None`: it belongs on the active one.
    ///
    /// # Errors
    /// The refusal that the caller sees.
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
        // To wrap an answer is a write.
        let writes = access == Access::Write || access == Access::Read && context.wrap.is_some();
        if writes && !self.state.node.is_active() {
            return Ok(None);
        }
        if context.allows_unauthenticated(kind.unauthenticated) {
            return self.carry_out_for_anybody(call, context).await;
        }
        self.carry_out_permitted(call, context, access).await
    }

    /// Whether a call leads to what any node answers, by what this one knows.
    async fn is_anywhere(&self, call: &dyn AnyCall, context: &Context) -> Result<bool, Error> {
        let pinned = self.state.pin(false, context.deadline).await?;
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::new(&pinned.state, &keys.barrier);
        let bounds = self.state.ttl.load();
        Ok(call.is_anywhere(pinned.context(&view, &keys, &bounds, &(), None)))
    }

    /// For a caller whose token may. `None`: the call belongs on the active node.
    async fn carry_out_permitted(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        access: Access,
    ) -> Result<Option<Answer>, Error> {
        let kind = call.kind();
        // A write is proven current by its commit; a refusal needs a proof, too.
        let mut confirm = access != Access::Write;
        let (mut answers, mut backoff) = (self.external_work.answers(), Backoff::default());
        // Ends at the deadline at the latest: `pin` looks at it.
        loop {
            let pinned = match kind.shows_last_state {
                true => self.state.pin_last(context.deadline).await?,
                false => self.state.pin(confirm, context.deadline).await?,
            };
            // After the state is pinned: apply has given these keys all terms that are in it.
            let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
            // That of a run before this one doesn't count any more.
            answers.take_follow_up();
            let decision = self.decide(call, context, (&pinned, &keys), &answers);
            let is_proven = pinned.is_proven;
            // It pins files and old versions in the store: not while anything is waited for.
            drop(pinned);
            let question = answers.take_open();
            // What is asked on a standby would be asked again on the active node.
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
                // Whoever has shown that they may make the call isn't kept waiting by strangers who log in.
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
                // Its answer comes soon; a use-limited token has paid for this one already.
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
                // Nothing was proposed, and this node is active no more.
                Err(SubmitError::NotActive) => return Ok(None),
                Err(SubmitError::Conflict) => backoff.wait(context.deadline).await,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Does what there is to do once the transaction of a call stands, and gives the answer, which may only be whole
    /// then.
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

    /// What a call does on this node once it is decided.
    async fn act(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        (permitted, is_proven): (bool, bool),
        answer: Answer,
    ) -> Result<Answer, Error> {
        if let Some(ration) = call.ration() {
            // Who holds a share isn't held up by those who make some up.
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

    /// Whether a call does something on this node.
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
