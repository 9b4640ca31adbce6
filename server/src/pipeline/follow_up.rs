//! The work that a call does in external systems after its transaction has committed, such as
//! creating a credential or waiting for its revocation. Creation runs in its own task, so that it
//! completes even if the caller disconnects.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tenure_backends::follow_up::{End, FollowUp, Issue, Making};
use tenure_core::{
    dedupe::RecordedAnswer,
    lease::credential::{self, EndOf, Made, Pending},
    state::View,
    types::{UnixMillis, limits::CLEANUP_ROWS_MAX},
};
use tenure_edge::listen::Applied;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};
use tonic::Code;
use zeroize::Zeroizing;

use super::{Answer, AnyCall, Context, Pipeline, late_answer::LateAnswer};
use crate::{
    effects::{
        credentials::{Credentials, MadeCredential, Rule, commit},
        passwords,
    },
    error::Error,
    limits::{
        ACTIVE_ANSWER_MS_MAX, AWS_ISSUE_BEGIN_MS_MAX, CREDENTIAL_END_WAIT_MS_MAX,
        DATABASE_ISSUE_BEGIN_MS_MAX, DATABASE_STATEMENT_MS_MAX,
    },
    periodic,
    state::State,
};

/// The polling interval while waiting for revocations. Polling is needed because leases under a
/// prefix are cleaned up in steps.
const LOOK_EVERY: Duration = Duration::from_millis(100);

impl Pipeline {
    /// Runs a call's follow-up, and then returns its response.
    pub(super) async fn follow_up(
        &self,
        follow_up: FollowUp,
        (call, answer): (&dyn AnyCall, Answer),
        context: &Context,
    ) -> Result<Answer, Error> {
        let (state, credentials) = (&self.state, &self.external_work.credentials);
        match follow_up {
            FollowUp::Issue(issue) => {
                let (caller, told) = oneshot::channel();
                let (planned, late) = match issue.making.is_drawn_there() {
                    true => (None, Some(self.late(call, context, answer))),
                    false => (Some(answer), None),
                };
                let issuing = Issuing {
                    state: state.clone(),
                    credentials: Arc::clone(credentials),
                    issue: *issue,
                    late,
                };
                tokio::spawn(issuing.run(caller));
                let completed = match timeout_at(context.deadline, told).await {
                    Ok(Ok(outcome)) => outcome?,
                    Ok(Err(_)) => return Err(Error::active_node_lost(Applied::Maybe)),
                    Err(_) => return Err(Error::deadline(Applied::Maybe)),
                };
                match (planned, completed) {
                    (_, Some(completed)) => Answer::recorded(&completed),
                    (Some(planned), None) => Ok(planned),
                    (None, None) => Err(Error::internal("the response was never completed")),
                }
            }
            FollowUp::Rotate(rotation) => {
                let (state, credentials) = (state.clone(), Arc::clone(credentials));
                let changing = tokio::spawn(async move {
                    passwords::change(&state, &credentials, &rotation).await
                });
                match timeout_at(context.deadline, changing).await {
                    Ok(Ok(outcome)) => outcome.map(|()| answer),
                    Ok(Err(_)) => Err(Error::active_node_lost(Applied::Maybe)),
                    Err(_) => Err(Error::deadline(Applied::Maybe)),
                }
            }
            FollowUp::Reset(connection) => {
                credentials.databases.reset(&connection);
                Ok(answer)
            }
            FollowUp::Periodic(mount) => {
                let (state, credentials) = (state.clone(), Arc::clone(credentials));
                let work =
                    tokio::spawn(async move { periodic::now(&state, &credentials, mount).await });
                let margin = Duration::from_millis(ACTIVE_ANSWER_MS_MAX);
                let until = context.deadline.checked_sub(margin);
                // The transaction has committed, whatever the result of this task.
                let _ = timeout_at(until.unwrap_or(context.deadline), work).await;
                Ok(answer)
            }
            FollowUp::End(end) => {
                wait_for_end(state, credentials, &end, context.deadline).await?;
                Ok(answer)
            }
        }
    }
}

/// The creation of one external credential.
struct Issuing {
    state: State,
    credentials: Arc<Credentials>,
    issue: Issue,
    /// The response, if it can only be completed once the credential exists.
    late: Option<LateAnswer>,
}

/// The completed response, if it had to be completed.
type Outcome = Result<Option<RecordedAnswer>, Error>;

impl Issuing {
    async fn run(self, caller: oneshot::Sender<Outcome>) {
        let begin_ms_max = match self.issue.making {
            Making::Aws(_) => AWS_ISSUE_BEGIN_MS_MAX,
            Making::Postgres(_) => DATABASE_ISSUE_BEGIN_MS_MAX,
        };
        let latest = self.issue.began.get() + begin_ms_max;
        let node = &self.state.node;
        // After this time, the next active node may treat the attempt as abandoned.
        let is_in_time = || node.is_active() && node.cluster_time_ms() <= latest;
        let deadline = Instant::now() + Duration::from_millis(DATABASE_STATEMENT_MS_MAX + 2_000);
        let (making, lease) = (&self.issue.making, &self.issue.lease);
        let making =
            self.credentials
                .make((making, lease, node.cluster_id()), &is_in_time, deadline);
        let (answer, made) = making.await;
        // With a request ID, a caller that has disconnected can still fetch the response.
        let is_wanted = !caller.is_closed() || self.issue.request.is_some();
        let outcome = match answer {
            MadeCredential::Done(drawn) if is_wanted => self.confirm(drawn).await,
            MadeCredential::Done(_) => {
                self.abandon(made).await;
                Err(Error::deadline(Applied::No))
            }
            MadeCredential::Refused(problem) => {
                self.abandon(made).await;
                let message = format!("the external system rejected the request: {problem}");
                let code = Code::FailedPrecondition;
                Err(Error::new(code, "SYSTEM_REFUSED", message))
            }
            MadeCredential::Unreachable(problem) => {
                self.abandon(made).await;
                let message = format!("failed to reach the external system: {problem}");
                Err(Error::new(Code::Unavailable, "SYSTEM_UNREACHABLE", message))
            }
        };
        let is_made = outcome.is_ok();
        if caller.send(outcome).is_err() && is_made && self.issue.request.is_none() {
            // The caller is gone and cannot fetch the response, so revoke the credential.
            self.abandon(Made::Yes).await;
        }
    }

    /// Extends the lease to its full TTL, and saves the response under the request ID.
    async fn confirm(&self, drawn: Option<Zeroizing<Vec<u8>>>) -> Outcome {
        let (issue, lives) = (&self.issue, AtomicBool::new(false));
        let completed = Mutex::new(None);
        let confirm: Rule<'_> = &|context, random| {
            let plan = credential::confirm(context, &issue.lease, random)?;
            let mut txn = plan.txn;
            lives.store(plan.response, Relaxed);
            let late = match (&self.late, &drawn) {
                (Some(late), Some(drawn)) if plan.response => {
                    Some(late.finish(context, drawn, &mut txn)?)
                }
                _ => None,
            };
            completed
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone_from(&late);
            match &issue.request {
                Some(request) if plan.response => {
                    let answer = late.unwrap_or_else(|| request.answer.clone());
                    request.finish(context.view, &mut txn, answer, context.now, random)?;
                }
                Some(request) => request.forget(context.view, &mut txn)?,
                None => {}
            }
            Ok(txn)
        };
        let committed = commit(&self.state, confirm).await;
        committed.map_err(Error::behind_a_commit)?;
        match lives.load(Relaxed) {
            true => Ok(completed
                .into_inner()
                .unwrap_or_else(PoisonError::into_inner)),
            false => {
                let message = "the token became invalid or the mount was removed while the credential \
                     was being created; the credential is being revoked";
                Err(Error::new(Code::Aborted, "LEASE_ENDED", message))
            }
        }
    }

    /// Revokes the lease now. If that fails, the lease expires soon anyway.
    async fn abandon(&self, made: Made) {
        let issue = &self.issue;
        let abandon: Rule<'_> = &|context, random| {
            let mut txn = credential::abandon(context, &issue.lease, made, random)?;
            if let Some(request) = &issue.request {
                request.forget(context.view, &mut txn)?;
            }
            Ok(txn)
        };
        if let Err(error) = commit(&self.state, abandon).await {
            tracing::debug!(
                reason = error.reason,
                "failed to revoke an undelivered credential; it will expire shortly"
            );
        }
    }
}

/// Waits, for a bounded time, until credentials have been revoked in their external systems.
async fn wait_for_end(
    state: &State,
    credentials: &Credentials,
    end: &End,
    deadline: Instant,
) -> Result<(), Error> {
    let since = Instant::now();
    let most = since + Duration::from_millis(CREDENTIAL_END_WAIT_MS_MAX);
    let margin = Duration::from_millis(ACTIVE_ANSWER_MS_MAX);
    let until = most.min(deadline.checked_sub(margin).unwrap_or(since));
    let (mut progress, mut began) = (credentials.progress(), None);
    loop {
        let (now, Some(pending)) = look(state, &end.of, deadline).await? else {
            return Ok(());
        };
        if began.is_none() {
            began = Some(now);
            commit(state, &|context, random| {
                Ok(credential::hurry(context, &end.of, random)?)
            })
            .await?;
            credentials.hurry(&pending.connections);
        }
        let refused = pending.refused.filter(|(_, at)| Some(*at) >= began);
        let problem = refused.map(|(problem, _)| problem);
        let problem = problem.or_else(|| credentials.away_since(&pending.connections, since));
        let is_late = Instant::now() >= until;
        if end.force
            && let EndOf::Prefix(prefix, _) = &end.of
            && (problem.is_some() || is_late)
        {
            tracing::warn!(
                "force-revoking leases: their credentials may remain in the external system"
            );
            let let_go: Rule<'_> =
                &|context, _| Ok(credential::let_go(context, prefix, CLEANUP_ROWS_MAX)?);
            if commit(state, let_go).await? {
                continue;
            }
        }
        let why = match (problem, is_late) {
            (Some(problem), _) => problem,
            (None, true) => "timed out waiting".to_owned(),
            (None, false) => {
                let next = (Instant::now() + LOOK_EVERY).min(until);
                let _ = timeout_at(next, progress.changed()).await;
                continue;
            }
        };
        let message = format!(
            "the leases are revoked, but their credentials have not been removed from the \
             external system yet ({why}); removal will be retried, or use revoke-force to \
             abandon them"
        );
        let reason = "CREDENTIAL_NOT_ENDED";
        return Err(Error {
            applied: Applied::Maybe,
            ..Error::new(Code::FailedPrecondition, reason, message)
        });
    }
}

/// Returns the current cluster time, and the revocations that are still pending, if any.
async fn look(
    state: &State,
    end: &EndOf,
    deadline: Instant,
) -> Result<(UnixMillis, Option<Pending>), Error> {
    let pinned = state.pin(false, deadline).await?;
    let keys = state.keys.get().ok_or_else(Error::sealed)?;
    let view = View::new(&pinned.state, &keys.barrier);
    let bounds = state.ttl.load_full();
    let context = pinned.context(&view, &keys, &bounds, &(), None);
    let pending = credential::pending(context, end)?;
    Ok((pinned.now, pending))
}
