//! Runs a call's follow-up: the work that it does in external systems after its transaction has
//! committed, such as creating a credential or waiting for its revocation. Creation runs in its own
//! task, so that it completes even if the caller disconnects.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tenure_backends::follow_up::{AwaitedRevocation, FollowUp, PendingCredential};
use tenure_core::{
    dedupe::SavedResponse,
    lease::credential::{
        self, ChangeOutcome, CreationDetails, PendingRevocations, RevocationTarget,
    },
    types::{MountId, Namespace, UnixMillis, limits::CLEANUP_ROWS_MAX},
};
use tenure_edge::listen::Applied;
use tenure_proto::v1;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};
use tonic::Code;
use zeroize::Zeroizing;

use super::{
    AnyCall, CallResponse, Context, Generated, Pipeline, deferred_response::DeferredResponse,
};
use crate::{
    effects::{
        credentials::{CredentialManager, TxnPlanner, commit},
        driver::{Creation, CreationResult, IssueStamp, UserMarker},
        passwords,
        registry::Drivers,
    },
    error::Error,
    limits::{
        ACTIVE_WAIT_MARGIN_MS_MAX, CREDENTIAL_REVOCATION_WAIT_MS_MAX, DATABASE_STATEMENT_MS_MAX,
    },
    periodic, reason,
    state::State,
    telemetry::{Stage, Timeline},
};

/// The polling interval while waiting for revocations. Polling is needed because leases under a
/// prefix are cleaned up in steps.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a response waits for a periodic task that continues in the background.
const PERIODIC_WAIT: Duration = Duration::from_millis(250);

impl Pipeline {
    /// Runs a call's follow-up, and then returns its response.
    pub(super) async fn follow_up(
        &self,
        follow_up: FollowUp,
        (call, response): (&dyn AnyCall, CallResponse),
        context: &Context,
    ) -> Result<CallResponse, Error> {
        let state = &self.state;
        let credentials = &self.external_work.credentials;

        context.timeline.enter(Stage::External);
        match follow_up {
            FollowUp::Issue(issue) => {
                let (caller, result_receiver) = oneshot::channel();
                let (planned, deferred_response) = if issue.create.generates_secret_externally() {
                    (None, Some(self.defer_response(call, context, response)))
                } else {
                    (Some(response), None)
                };

                let task = IssueTask {
                    state: state.clone(),
                    credentials: Arc::clone(credentials),
                    namespace: context.planned_namespace()?,
                    issue: *issue,
                    deferred_response,
                };
                tokio::spawn(task.run(caller, context.timeline.clone()));

                let completed = match timeout_at(context.deadline, result_receiver).await {
                    Ok(Ok(outcome)) => outcome?,
                    Ok(Err(_)) => return Err(Error::active_node_lost(Applied::Maybe)),
                    Err(_) => return Err(Error::deadline(Applied::Maybe)),
                };
                match (planned, completed) {
                    (_, Some(completed)) => CallResponse::from_saved(&completed),
                    (Some(planned), None) => Ok(planned),
                    (None, None) => Err(Error::internal("the response was never completed")),
                }
            }
            FollowUp::Rotate(rotation) => {
                let status = rotation.status_if_interrupted;
                let state = state.clone();
                let credentials = Arc::clone(credentials);
                let timeline = context.timeline.clone();
                let rotation_task = tokio::spawn(async move {
                    let _ends_with_the_task = timeline;
                    passwords::rotate(&state, &credentials, &rotation).await
                });

                let error = match timeout_at(context.deadline, rotation_task).await {
                    Ok(Ok(outcome)) => return outcome.map(|()| response),
                    Ok(Err(_)) => Error::active_node_lost(Applied::Maybe),
                    Err(_) => Error::deadline(Applied::Maybe),
                };
                Err(passwords::with_status(error, status))
            }
            FollowUp::Reset(connection) => {
                for driver in credentials.drivers.databases() {
                    driver.reset(&connection);
                }
                Ok(response)
            }
            FollowUp::Periodic { mount, warning } => {
                if self.run_periodic(mount, context.deadline, context).await {
                    Ok(without_warning(response, &warning))
                } else {
                    Ok(response)
                }
            }
            FollowUp::StartPeriodic(mount) => {
                let until = Instant::now() + PERIODIC_WAIT;
                self.run_periodic(mount, until, context).await;
                Ok(response)
            }
            FollowUp::Revoke(revocation) => {
                let namespace = context.planned_namespace()?;
                wait_for_revocation(
                    state,
                    credentials,
                    &namespace,
                    &revocation,
                    context.deadline,
                )
                .await?;
                Ok(response)
            }
        }
    }

    /// Starts a mount's periodic task, and waits for it until `until` or shortly before the call's
    /// deadline. Returns whether it has succeeded by then.
    async fn run_periodic(&self, mount: MountId, until: Instant, context: &Context) -> bool {
        let state = self.state.clone();
        let credentials = Arc::clone(&self.external_work.credentials);
        let task =
            tokio::spawn(async move { periodic::run_now(&state, &credentials, mount).await });
        let margin = Duration::from_millis(ACTIVE_WAIT_MARGIN_MS_MAX);
        let latest = context
            .deadline
            .checked_sub(margin)
            .unwrap_or(context.deadline);
        // The transaction has committed, whatever the result of this task.
        matches!(timeout_at(until.min(latest), task).await, Ok(Ok(true)))
    }
}

/// Removes a warning from the response to a write, unless it is wrapped.
fn without_warning(response: CallResponse, warning: &str) -> CallResponse {
    let Some(mut written) = response.message::<v1::WriteResponse>().cloned() else {
        return response;
    };

    written.warnings.retain(|other| other != warning);
    CallResponse::new(written)
}

/// The creation of one external credential.
struct IssueTask {
    state: State,
    credentials: Arc<CredentialManager>,
    namespace: Namespace,
    issue: PendingCredential,
    /// The response, if it can only be completed once the credential exists.
    deferred_response: Option<DeferredResponse>,
}

/// The result of issuing a credential. It carries the response only if the response was deferred
/// until the credential existed.
type IssueOutcome = Result<Option<SavedResponse>, Error>;

impl IssueTask {
    async fn run(self, caller: oneshot::Sender<IssueOutcome>, timeline: Timeline) {
        let begin_ms_max = Drivers::create_begin_ms_max(&self.issue.create);
        let begin_deadline_ms = self.issue.started_at.get() + begin_ms_max;
        let node = &self.state.node;
        // The creation must begin by this deadline. After it, the next active node may treat the
        // attempt as abandoned.
        let may_still_begin = || node.is_active() && node.cluster_time_ms() <= begin_deadline_ms;

        let deadline = Instant::now() + Duration::from_millis(DATABASE_STATEMENT_MS_MAX + 2_000);
        let drivers = &self.credentials.drivers;
        let marker = UserMarker {
            cluster: node.cluster_id(),
            lease: &self.issue.lease,
            issued: IssueStamp {
                revision: self.issue.revision,
                at: self.issue.started_at,
            },
        };
        let creation = drivers.create(&self.issue.create, marker, &may_still_begin, deadline);
        let Creation {
            result,
            change,
            details,
        } = creation.await;
        timeline.enter(Stage::Commit);

        // With a request ID, a caller that has disconnected can still fetch the response.
        let can_be_delivered = !caller.is_closed() || self.issue.request.is_some();
        let outcome = match result {
            CreationResult::Done(generated) if can_be_delivered => {
                self.confirm(generated, &details).await
            }
            CreationResult::Done(_) => {
                self.abandon(change, &details).await;
                Err(Error::deadline(Applied::No))
            }
            CreationResult::Rejected(problem) => {
                self.abandon(change, &details).await;
                let message = format!("the external system rejected the request: {problem}");
                let code = Code::FailedPrecondition;
                Err(Error::new(code, "SYSTEM_REFUSED", message))
            }
            CreationResult::Unreachable(problem) => {
                self.abandon(change, &details).await;
                let message = format!("failed to reach the external system: {problem}");
                Err(Error::new(
                    Code::Unavailable,
                    reason::SYSTEM_UNREACHABLE,
                    message,
                ))
            }
        };

        // A caller that still waits must hold the last clone, so that the timeline ends with it.
        drop(timeline);

        let is_issued = outcome.is_ok();
        if caller.send(outcome).is_err() && is_issued && self.issue.request.is_none() {
            // The caller is gone and cannot fetch the response, so revoke the credential.
            self.abandon(ChangeOutcome::Finished, &details).await;
        }
    }

    /// Confirms the credential: extends its short initial lease to the full TTL, and saves the
    /// response under the request ID.
    async fn confirm(
        &self,
        generated: Option<Zeroizing<Vec<u8>>>,
        details: &CreationDetails,
    ) -> IssueOutcome {
        let issue = &self.issue;
        let is_confirmed = AtomicBool::new(false);
        let completed = Mutex::new(None);
        let confirm: TxnPlanner<'_> = &|context, random| {
            let plan = credential::confirm(context, &issue.lease, details, random)?;
            let mut txn = plan.txn;
            is_confirmed.store(plan.response, Relaxed);

            let deferred_response = match (&self.deferred_response, &generated) {
                (Some(deferred_response), Some(generated)) if plan.response => {
                    let generated = Generated {
                        data: generated.to_vec(),
                        ttl_max: details.ttl_max,
                    };
                    Some(deferred_response.finish(context, generated, &mut txn)?)
                }
                _ => None,
            };
            completed
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone_from(&deferred_response);

            match &issue.request {
                Some(request) if plan.response => {
                    let response = deferred_response.unwrap_or_else(|| request.response.clone());
                    request.finish(context.view, &mut txn, response, context.now, random)?;
                }
                Some(request) => request.abandon(context.view, &mut txn)?,
                None => {}
            }
            Ok(txn)
        };

        commit_in(&self.state, &self.namespace, confirm)
            .await
            .map_err(Error::after_commit)?;
        if is_confirmed.load(Relaxed) {
            Ok(completed
                .into_inner()
                .unwrap_or_else(PoisonError::into_inner))
        } else {
            let message = "the token became invalid or the mount was removed while the credential \
                     was being created; the credential is being revoked";
            Err(Error::new(Code::Aborted, "LEASE_ENDED", message))
        }
    }

    /// Revokes the lease now. If that fails, the lease expires soon anyway, because it still has
    /// its short initial TTL.
    async fn abandon(&self, created: ChangeOutcome, details: &CreationDetails) {
        let issue = &self.issue;
        let abandon: TxnPlanner<'_> = &|context, random| {
            let mut txn = credential::abandon(context, &issue.lease, created, details, random)?;
            if let Some(request) = &issue.request {
                request.abandon(context.view, &mut txn)?;
            }
            Ok(txn)
        };
        if let Err(error) = commit_in(&self.state, &self.namespace, abandon).await {
            tracing::debug!(
                reason = error.reason,
                "failed to revoke an undelivered credential; it will expire shortly"
            );
        }
    }
}

/// Like [`commit`], but plans in `namespace`.
async fn commit_in(
    state: &State,
    namespace: &Namespace,
    planner: TxnPlanner<'_>,
) -> Result<bool, Error> {
    commit(state, &|root, random| {
        root.in_namespace(namespace, |context| planner(context, random))
    })
    .await
}

/// Waits, for a bounded time, until credentials have been revoked in their external systems.
async fn wait_for_revocation(
    state: &State,
    credentials: &CredentialManager,
    namespace: &Namespace,
    revocation: &AwaitedRevocation,
    deadline: Instant,
) -> Result<(), Error> {
    let wait_start = Instant::now();
    let max_wait = wait_start + Duration::from_millis(CREDENTIAL_REVOCATION_WAIT_MS_MAX);
    let margin = Duration::from_millis(ACTIVE_WAIT_MARGIN_MS_MAX);
    let wait_deadline = max_wait.min(deadline.checked_sub(margin).unwrap_or(wait_start));

    let mut progress = credentials.progress();
    let mut started_at = None;
    loop {
        let (now, Some(pending)) =
            pending_revocations(state, namespace, &revocation.credentials, deadline).await?
        else {
            return Ok(());
        };

        if started_at.is_none() {
            started_at = Some(now);
            commit_in(state, namespace, &|context, random| {
                Ok(credential::retry_now(
                    context,
                    &revocation.credentials,
                    random,
                )?)
            })
            .await?;
            credentials.retry_now(&pending.connections);
        }

        let problem = pending
            .last_failure
            .filter(|(_, at)| Some(*at) >= started_at)
            .map(|(problem, _)| problem)
            .or_else(|| credentials.outage_since(&pending.connections, wait_start));
        let is_past_deadline = Instant::now() >= wait_deadline;

        if revocation.force
            && let RevocationTarget::Prefix(prefix, _) = &revocation.credentials
            && (problem.is_some() || is_past_deadline)
        {
            tracing::warn!(
                "force-revoking leases: their credentials may remain in the external system"
            );
            let force_revoke: TxnPlanner<'_> =
                &|context, _| Ok(credential::force_delete(context, prefix, CLEANUP_ROWS_MAX)?);
            if commit_in(state, namespace, force_revoke).await? {
                continue;
            }
        }

        let cause = match (problem, is_past_deadline) {
            (Some(problem), _) => problem,
            (None, true) => "timed out waiting".to_owned(),
            (None, false) => {
                let next = (Instant::now() + POLL_INTERVAL).min(wait_deadline);
                let _ = timeout_at(next, progress.changed()).await;
                continue;
            }
        };

        let message = format!(
            "the leases are revoked, but their credentials have not been removed from the \
             external system yet ({cause}); removal will be retried, or use revoke-force to \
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
async fn pending_revocations(
    state: &State,
    namespace: &Namespace,
    revocation: &RevocationTarget,
    deadline: Instant,
) -> Result<(UnixMillis, Option<PendingRevocations>), Error> {
    let pinned = state.pin_local(deadline).await?;
    state.read(&pinned, |root| {
        let pending = root.in_namespace(namespace, |context| {
            credential::pending(context, revocation)
        })?;
        Ok((root.now, pending))
    })
}
