//! Executes the work that a call needs outside the state: calls to external systems, and CPU-heavy
//! computations. No snapshot of the state is kept open while waiting.

use std::sync::Arc;

use tenure_backends::{
    FailedLogins,
    external_call::{ExternalCall, ExternalCalls, ExternalResult},
    ldap::{LdapCall, LdapOutcome},
};
use tokio_util::sync::CancellationToken;

use super::{
    Context,
    bind_turns::{BindTurn, BindTurns, SharedByKey},
    call_pool::CallPool,
    challenge_queue::ChallengeQueue,
    cpu_queues::{self, CpuQueues},
};
use crate::{
    effects::{
        calls::{self, compute_blocking, compute_with_keys, take_pooled_key},
        credentials::CredentialManager,
    },
    error::Error,
    limits::{LDAP_CALLS_WAITING_MAX, LDAP_CONNECTIONS_MAX},
    state::State,
};

/// Executes a node's external calls and computations.
pub struct ExternalWork {
    pub(super) cpu: CpuQueues,
    /// The key is a directory's URLs, so that one that hangs delays only the mounts that use it.
    directories: SharedByKey<Vec<String>, CallPool>,
    challenges: ChallengeQueue,
    bind_turns: BindTurns,
    /// The failed logins that this node has counted.
    pub(super) failed_logins: Arc<FailedLogins>,
    /// Creates and revokes credentials in external systems.
    pub(super) credentials: Arc<CredentialManager>,
}

impl ExternalWork {
    /// Creates the executor, with idle pools.
    pub fn new(credentials: Arc<CredentialManager>) -> Self {
        Self {
            cpu: CpuQueues::new(),
            directories: SharedByKey::default(),
            challenges: ChallengeQueue::new(),
            bind_turns: BindTurns::default(),
            failed_logins: Arc::default(),
            credentials,
        }
    }

    /// Returns an empty set of external results for a new call.
    pub fn new_results(&self) -> ExternalCalls {
        ExternalCalls::new(Arc::clone(&self.failed_logins))
    }

    /// Executes an external call, and adds its result to `results`. An LDAP login first only waits
    /// for its turn, so that its next plan sees any lockout that began in the meantime.
    ///
    /// # Errors
    /// Too many computations are waiting, or the deadline has passed. A rejection or timeout from
    /// an external system is a result, not an error.
    pub async fn execute(
        &self,
        state: &State,
        call: ExternalCall,
        results: &mut ExternalCalls,
        context: &Context,
    ) -> Result<(), Error> {
        let result = match &call {
            ExternalCall::Compute { computation, input }
                if let Some(key) = take_pooled_key(*computation, input, state) =>
            {
                ExternalResult::Computed(Some(key))
            }
            // A computation continues if the caller disconnects, so it keeps its worker.
            ExternalCall::Compute { computation, input } => {
                let job = cpu_queues::job(computation.name, input.len(), results, context);
                let worker = self.cpu.slow.worker(job).await?;
                ExternalResult::Computed(
                    compute_blocking(*computation, input.clone(), worker).await?,
                )
            }
            ExternalCall::ComputeParts {
                computation,
                inputs,
            } => {
                let bytes = inputs.iter().map(|input| input.len()).sum();
                let mut job = cpu_queues::job(computation.name, bytes, results, context);

                // Other clients get their turns between the parts.
                let mut outputs = Vec::with_capacity(inputs.len());
                for input in inputs {
                    let worker = self.cpu.short.worker(job).await?;
                    job.is_continuation = true;
                    outputs
                        .push(compute_with_keys(*computation, input.clone(), state, worker).await?);
                }
                ExternalResult::ComputedParts(outputs)
            }
            ExternalCall::Ldap(call) => {
                let urls = call.server.urls.iter().map(ToString::to_string).collect();
                let pool = self.directories.get(urls, || {
                    let rejection =
                        "too many logins are waiting for the LDAP directory; try again later";
                    CallPool::new(LDAP_CONNECTIONS_MAX, LDAP_CALLS_WAITING_MAX, rejection)
                });
                let slot = pool.enter(results.login.is_authorized(), context)?;

                let turn = BindTurn::held_by(results);
                if call.password.is_some()
                    && turn.is_none()
                    && let Some(attempt) = results.login.limited_attempt()
                {
                    let turn = self.bind_turns.wait(attempt, &self.failed_logins, state);
                    results.guard = Some(Arc::new(slot.wait(turn, context.deadline).await?));
                    return Ok(());
                }

                let connection = pool.connection(&slot, context.deadline).await?;
                let outcome = self.call_ldap(call.clone(), turn, (pool, slot, connection), context);
                ExternalResult::Ldap(outcome.await?)
            }
            ExternalCall::AcmeChallenge(challenge) => {
                let turn = self
                    .challenges
                    .wait(challenge.mount, &challenge.account, context);
                let _turn = turn.await?;
                calls::execute(&call, state, &self.credentials.drivers, context.deadline).await?
            }
            call => {
                calls::execute(call, state, &self.credentials.drivers, context.deadline).await?
            }
        };

        results.add(call, result);
        Ok(())
    }

    /// Runs an LDAP call in its own task, which keeps `guards`. If the client leaves, the task can
    /// still record a stalled server or a wrong password.
    async fn call_ldap(
        &self,
        call: Box<LdapCall>,
        turn: Option<Arc<BindTurn>>,
        guards: impl Send + 'static,
        context: &Context,
    ) -> Result<LdapOutcome, Error> {
        let credentials = Arc::clone(&self.credentials);
        let deadline = context.deadline;
        let abandoned = CancellationToken::new();
        let _cancel_on_drop = abandoned.clone().drop_guard();
        let task = tokio::spawn(async move {
            let _guards = guards;
            let outcome = credentials
                .drivers
                .call_ldap(&call, deadline, &abandoned)
                .await;
            if let Some(turn) = turn {
                turn.set_uncounted_failure(matches!(outcome, LdapOutcome::Denied { .. }));
            }
            outcome
        });
        task.await
            .map_err(|_| Error::internal("the LDAP request failed unexpectedly"))
    }
}
