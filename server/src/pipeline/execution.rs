//! Takes an authorized call through its stages on this node, over as many attempts as it needs.
//!
//! An attempt plans the call on one pinned state, audits it, and acts on the [`Decision`]. It ends
//! in a [`Step`]: the call is finished, forwarded or planned again. `attempt.rs` chooses the state
//! for each attempt.

use std::{sync::Arc, time::Duration};

use tenure_backends::external_call::{ExternalCall, ExternalCalls};
use tenure_core::state::Store;
use tenure_platform::blocking::block_in_place;
use tenure_raft::{batch::SubmitError, uncommitted::Basis};
use tokio::time::sleep;

use super::{
    Access, AnyCall, CallResponse, Context, Execution, Pipeline,
    attempt::{Expectation, Replan, StateSource},
    cpu_queues,
    decide::{Commit, Decision, Success},
    effect::AuthorizedBy,
};
use crate::{
    error::Error,
    state::{ExpiryWait, PendingExpiry, Pinned, Prepared, Submitter, Unsealed},
    telemetry::Stage,
};

/// The interval at which a repeated request checks whether the original has completed.
const PENDING_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Pipeline {
    /// Takes a call that must be authorized by its token through the stages from authentication to
    /// its node-local effect.
    pub(super) async fn execute_authorized(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        access: Access,
    ) -> Result<Execution, Error> {
        let mut running = RunningCall::new(self, call, context, access);

        // The loop ends by the deadline, because pinning a state checks it.
        let outcome = loop {
            // Authenticate, route, authorize and plan.
            let (attempt, decision) = running.plan().await?;
            if self.state.node.is_frozen() && !self.snapshot_allows(call, context, &decision) {
                return Err(Error::snapshot_read_only());
            }
            if decision.leads_to_a_commit() {
                self.admit_write(call, context, Some(&decision))?;
            }
            if self.must_forward(&decision, access) {
                return Ok(Execution::Forward);
            }

            // Audit the request, before it has any side effect.
            self.audit_step(call, context, &decision).await?;

            // Commit, or obtain what the plan lacks.
            let step = match decision {
                Decision::Commit(commit) => running.commit(&attempt, commit).await?,
                Decision::Respond(response) => attempt.respond(response),
                Decision::CallExternal(pending) => Box::pin(running.call_external(pending)).await?,
                Decision::AwaitExpiry(pending) => Box::pin(running.await_expiry(pending)).await?,
                Decision::AwaitOriginal => await_original(context).await,
                Decision::Discarded => Step::Replan(Replan::Unconfirmed),
                Decision::Forward => Step::Forward,
            };
            match step {
                Step::Finish(outcome) => break outcome,
                Step::Forward => return Ok(Execution::Forward),
                Step::Replan(cause) => running.expect_after(cause),
            }
        };

        // Make the external call that follows the commit, and run the node-local effect.
        running.finish(outcome).await.map(Execution::Done)
    }
}

/// How an attempt ends.
enum Step {
    /// The call has its result, and is not planned again.
    Finish(Outcome),
    /// The call must run on the active node. Its transaction was not proposed.
    Forward,
    /// The call is planned again. Its transaction was not proposed.
    Replan(Replan),
}

/// The result of a call's last attempt.
struct Outcome {
    response: Result<Success, Error>,
    committed: Committed,
    authorized_by: AuthorizedBy,
}

/// What a call has committed, which decides whether its errors report that it may be applied.
#[derive(Clone, Copy)]
enum Committed {
    Nothing,
    Writes,
    /// A use of the caller's token, with any other writes.
    TokenUse,
}

impl Committed {
    fn adjust(self, error: Error) -> Error {
        match self {
            Self::Nothing => error,
            Self::Writes => error.after_commit(),
            Self::TokenUse => error.after_token_use(),
        }
    }
}

/// What an attempt was planned on.
struct Attempt {
    source: StateSource,
    /// The uncommitted writes that the plan could see, and whether it read any.
    basis: Option<Basis>,
    keys: Arc<Unsealed>,
    authorized_by: AuthorizedBy,
}

impl Attempt {
    /// Ends an attempt whose result needs no commit. The result, even an error, is valid only if a
    /// quorum has confirmed the state.
    fn respond(&self, response: Result<Success, Error>) -> Step {
        match self.source {
            StateSource::Confirmed => self.finish(response, Committed::Nothing),
            StateSource::Latest | StateSource::Applied => Step::Replan(Replan::Unconfirmed),
        }
    }

    fn finish(&self, response: Result<Success, Error>, committed: Committed) -> Step {
        Step::Finish(Outcome {
            response,
            committed,
            authorized_by: self.authorized_by,
        })
    }
}

/// A call, with everything that it carries from one attempt to the next.
struct RunningCall<'a> {
    pipeline: &'a Pipeline,
    call: &'a dyn AnyCall,
    context: &'a Context,
    access: Access,
    expectation: Expectation,
    external_results: ExternalCalls,
    submitter: Submitter<'a>,
    expiry_wait: ExpiryWait,
}

impl<'a> RunningCall<'a> {
    fn new(
        pipeline: &'a Pipeline,
        call: &'a dyn AnyCall,
        context: &'a Context,
        access: Access,
    ) -> Self {
        let contended = pipeline.predict_contention(call, context, access);
        Self {
            pipeline,
            call,
            context,
            access,
            expectation: Expectation::new(access, contended.is_some()),
            external_results: pipeline.external_work.new_results(),
            submitter: Submitter::new(&pipeline.state, contended, context.deadline),
            expiry_wait: ExpiryWait::default(),
        }
    }

    fn expect_after(&mut self, cause: Replan) {
        self.expectation = self.expectation.after(cause, self.access);
    }

    /// Pins a state, and authenticates, routes, authorizes and plans the call on it.
    async fn plan(&mut self) -> Result<(Attempt, Decision), Error> {
        let pipeline = self.pipeline;
        let call = self.call;
        let context = self.context;
        let worker = if self.external_results.has_slow_plan() {
            context.timeline.enter(Stage::Compute);
            let job = cpu_queues::job(
                call.kind().method,
                call.encoded_len(),
                &self.external_results,
                context,
            );
            Some(Box::pin(pipeline.external_work.cpu.plans.worker(job)).await?)
        } else {
            None
        };

        let needs_request_record =
            || pipeline.audit.is_enabled() && !context.audit.is_request_recorded();
        let source = self.expectation.state_source(needs_request_record);
        context.timeline.enter(Stage::Read);
        let mut pinned = self.pin(source).await?;
        fail::fail_point!("execution::pinned");

        context.timeline.enter(Stage::Plan);
        // The node may have applied a verdict against itself while it caught up.
        let is_forwarded = pipeline.forwards_while_withdrawn(call.kind())?;
        self.expiry_wait.adjust_time(&mut pinned);
        // Fetch the keys after pinning, so that the keyring has every barrier key that the pinned
        // state uses.
        let keys = pipeline.state.keys.get().ok_or_else(Error::sealed)?;

        let results = &mut self.external_results;
        if source == StateSource::Confirmed && pinned.is_quorum_confirmed {
            results.confirm_revision(pinned.state.revision());
        }
        let decision = if is_forwarded {
            Ok(Decision::Forward)
        } else {
            let mut decide = || pipeline.decide(call, context, (&pinned, &keys), results);
            match worker {
                Some(_worker) => block_in_place(decide),
                None => decide(),
            }
        };

        let attempt = Attempt {
            source,
            basis: pinned.state.0.basis(),
            keys,
            authorized_by: AuthorizedBy::Token {
                is_quorum_confirmed: pinned.is_quorum_confirmed,
            },
        };

        // A pinned state keeps the storage engine from deleting old files and record versions, so
        // release it before waiting.
        drop(pinned);

        let commits = matches!(decision, Ok(Decision::Commit(_)));
        if !commits
            && attempt
                .basis
                .is_some_and(|basis| basis.depends_on.is_some())
        {
            context.timeline.enter(Stage::Wait);
        }
        if !commits && self.submitter.discard(attempt.basis).await {
            return Ok((attempt, Decision::Discarded));
        }
        Ok((attempt, decision?))
    }

    async fn pin(&mut self, source: StateSource) -> Result<Pinned, Error> {
        let state = &self.pipeline.state;
        let deadline = self.context.deadline;
        let kind = self.call.kind();
        match source {
            // A list can report the revision that it is complete at, and the latest state lacks
            // uncommitted revocations.
            StateSource::Latest if kind.is_list => {
                self.submitter.wait_for_earlier_writes().await;
                state.pin_local(deadline).await
            }
            StateSource::Latest => self.submitter.pin_latest().await,
            _ if kind.allows_stale_state => Box::pin(state.pin_allowing_stale(deadline)).await,
            _ => state.pin(source == StateSource::Confirmed, deadline).await,
        }
    }

    /// Commits the planned transaction. Success proves that the plan's reads were current.
    async fn commit(&mut self, attempt: &Attempt, commit: Commit) -> Result<Step, Error> {
        self.context.timeline.enter(Stage::Commit);

        let basis = attempt.basis;
        if let Some(key) = self.submitter.contended_key()
            && basis.is_some_and(|basis| basis.depends_on.is_some())
        {
            self.pipeline
                .record_contention(self.call, self.context, self.access, key);
        }

        let committed = if commit.spends_use {
            Committed::TokenUse
        } else {
            Committed::Writes
        };
        let prepared = Prepared::new(commit.reads, commit.txn, basis, &attempt.keys.barrier)?;
        match self.submitter.submit(prepared).await {
            Ok(_) => Ok(attempt.finish(commit.response, committed)),
            // This node is no longer active, and nothing was proposed.
            Err(SubmitError::NotActive) => Ok(Step::Forward),
            Err(SubmitError::Conflict) => Ok(Step::Replan(Replan::Conflict)),
            Err(error) => Err(error.into()),
        }
    }

    /// Executes the external call at which the plan stopped.
    async fn call_external(&mut self, pending: ExternalCall) -> Result<Step, Error> {
        self.context.timeline.enter(match pending {
            ExternalCall::Compute { .. }
            | ExternalCall::ComputeParts { .. }
            | ExternalCall::SlowPlan => Stage::Compute,
            ExternalCall::WriteIntent(_) => Stage::Commit,
            _ => Stage::External,
        });

        let work = &self.pipeline.external_work;
        let state = &self.pipeline.state;
        work.execute(state, pending, &mut self.external_results, self.context)
            .await?;
        Ok(Step::Replan(Replan::ExternalResult))
    }

    /// Waits until no renewal of an expired token or lease can commit any more.
    async fn await_expiry(&mut self, pending: PendingExpiry) -> Result<Step, Error> {
        let state = &self.pipeline.state;
        let deadline = self.context.deadline;
        self.context.timeline.enter(Stage::Wait);
        self.expiry_wait.wait(state, pending, deadline).await?;
        Ok(Step::Replan(Replan::Waited))
    }

    /// Counts a login's outcome. If the call succeeded, runs its follow-up and then its node-local
    /// effect, either of which may complete or replace the response.
    async fn finish(&mut self, outcome: Outcome) -> Result<CallResponse, Error> {
        let pipeline = self.pipeline;
        let call = self.call;
        let context = self.context;
        let adjust = move |error| outcome.committed.adjust(error);

        let error = outcome.response.as_ref().err();
        pipeline.count_login(&self.external_results, error);
        if let Some(warning) = error.and_then(|error| error.log_warning.as_ref()) {
            tracing::warn!("{warning}");
        }

        let Success {
            mut response,
            after_commit,
        } = outcome.response.map_err(adjust)?;
        for warning in after_commit.log_warnings {
            tracing::warn!("{warning}");
        }
        if let Some(follow_up) = after_commit.follow_up {
            let completed = pipeline.follow_up(follow_up, (call, response), context);
            response = Box::pin(completed).await.map_err(adjust)?;
        }

        let effect = pipeline.run_effect(call, context, outcome.authorized_by, response);
        effect.await.map_err(adjust)
    }
}

/// Gives an earlier request with the same request ID time to complete.
async fn await_original(context: &Context) -> Step {
    context.timeline.enter(Stage::Wait);
    sleep(PENDING_POLL_INTERVAL).await;
    Step::Replan(Replan::Waited)
}

#[cfg(test)]
mod tests {
    use tenure_edge::listen::Applied;

    use super::*;
    use crate::reason;

    #[test]
    fn errors_after_a_commit_do_not_invite_a_resend() {
        let adjusted = |committed: Committed, error| {
            let error = committed.adjust(error);
            (error.reason, error.applied)
        };
        let (sealed, invalid) = (Error::sealed, || Error::invalid_argument(""));
        let lost = ("ACTIVE_NODE_LOST", Applied::Maybe);
        assert_eq!(
            adjusted(Committed::Nothing, sealed()),
            (reason::SEALED, Applied::No)
        );
        assert_eq!(adjusted(Committed::Writes, sealed()), lost);
        assert_eq!(adjusted(Committed::Writes, Error::no_active_node()), lost);
        assert_eq!(adjusted(Committed::TokenUse, sealed()), lost);
        assert_eq!(adjusted(Committed::Writes, invalid()).1, Applied::No);
        assert_eq!(adjusted(Committed::TokenUse, invalid()).1, Applied::Maybe);
    }
}
