//! Executes the work that a call needs outside the state: calls to external systems, and CPU-heavy
//! computations. Slow computations, short computations and slow plans each have a bounded pool,
//! shared fairly between client addresses. No snapshot of the state is kept open while waiting.

use std::{sync::Arc, time::Duration};

use tenure_admission::{
    ClientNetwork, FairLimiter, Preemptible, PreemptionPriority, SlotClass, SlotLimits,
};
use tenure_backends::{
    FailedLogins,
    external_call::{Computation, ExternalCall, ExternalCalls, ExternalResult, Output},
    ldap::{LdapCall, LdapOutcome},
};
use tenure_edge::listen::Applied;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;
use tonic::Code;
use zeroize::Zeroizing;

use super::{
    Context,
    bind_turns::{BindTurn, BindTurns, SharedByKey},
};
use crate::{
    effects::{
        calls::{self, compute_blocking},
        credentials::CredentialManager,
    },
    error::Error,
    limits::{
        COMPUTATIONS_WAITING_MAX, LDAP_CALLS_WAITING_MAX, LDAP_CONNECTIONS_MAX,
        SHORT_COMPUTATIONS_WAITING_MAX, SLOW_PLANS_WAITING_MAX,
    },
    state::State,
};

/// Executes a node's external calls and computations.
pub struct ExternalWork {
    slow: Pool,
    /// A separate pool, so that a millisecond key operation does not wait behind password hashing.
    short: Pool,
    /// For plans that are slow themselves, such as those that encode a large CRL.
    plans: Pool,
    /// Bounds the connections that unauthenticated clients can make the node open to each directory.
    /// The key is its URLs, so that a directory that hangs delays only the mounts that use it.
    directories: SharedByKey<Vec<String>, Pool>,
    bind_turns: BindTurns,
    started: Instant,
    /// The failed logins that this node has counted.
    pub(super) failed_logins: Arc<FailedLogins>,
    /// Creates and revokes credentials in external systems.
    pub(super) credentials: Arc<CredentialManager>,
}

struct Pool {
    /// Limits running computations to half of the CPUs, which leaves the rest for Raft.
    workers: Arc<Semaphore>,
    /// Slots for running and waiting computations.
    waiting: FairLimiter<ClientNetwork>,
}

impl Pool {
    fn new(waiting_max: usize) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, |count| count.get());
        Self::with_workers((processors / 2).max(1), waiting_max)
    }

    fn with_workers(workers: usize, waiting_max: usize) -> Self {
        Self {
            workers: Arc::new(Semaphore::new(workers)),
            waiting: FairLimiter::new(SlotLimits::with_total(waiting_max)),
        }
    }

    /// Waits for a free worker.
    async fn worker(
        &self,
        slot: &PoolSlot,
        deadline: Instant,
    ) -> Result<OwnedSemaphorePermit, Error> {
        let worker = slot.wait(Arc::clone(&self.workers).acquire_owned(), deadline);
        worker.await?.map_err(|_| Error::stopping())
    }
}

impl ExternalWork {
    /// Creates the executor, with idle pools.
    pub fn new(credentials: Arc<CredentialManager>) -> Self {
        Self {
            slow: Pool::new(COMPUTATIONS_WAITING_MAX),
            short: Pool::new(SHORT_COMPUTATIONS_WAITING_MAX),
            plans: Pool::new(SLOW_PLANS_WAITING_MAX),
            directories: SharedByKey::default(),
            bind_turns: BindTurns::default(),
            started: Instant::now(),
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
        let slot_class = slot_class(results);
        let result = match &call {
            ExternalCall::Compute {
                computation: work,
                input,
            } => {
                let inputs = vec![input.clone()];
                let outputs = self.compute(&self.slow, *work, inputs, slot_class, context);
                ExternalResult::Computed(outputs.await?.pop().flatten())
            }
            ExternalCall::ComputeParts {
                computation: work,
                inputs,
            } => {
                let outputs = self.compute(&self.short, *work, inputs.clone(), slot_class, context);
                ExternalResult::ComputedParts(outputs.await?)
            }
            ExternalCall::Ldap(call) => {
                let urls = call.server.urls.iter().map(ToString::to_string).collect();
                let create = || Pool::with_workers(LDAP_CONNECTIONS_MAX, LDAP_CALLS_WAITING_MAX);
                let pool = self.directories.get(urls, create);
                let slot = self.enter(&pool, slot_class, context)?;
                let turn = BindTurn::held_by(results);
                if call.password.is_some()
                    && turn.is_none()
                    && let Some(attempt) = results.limited_login_attempt()
                {
                    let turn = self.bind_turns.wait(attempt, &self.failed_logins, state);
                    results.guard = Some(Arc::new(slot.wait(turn, context.deadline).await?));
                    return Ok(());
                }
                let connection = pool.worker(&slot, context.deadline).await?;
                let outcome = self.call_ldap(call.clone(), turn, (pool, slot, connection), context);
                ExternalResult::Ldap(outcome.await?)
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
        let (credentials, deadline) = (Arc::clone(&self.credentials), context.deadline);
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
        (task.await).map_err(|_| Error::internal("the LDAP request failed unexpectedly"))
    }

    /// Processes the inputs in sequence, releasing the worker to other callers in between.
    async fn compute(
        &self,
        pool: &Pool,
        work: Computation,
        inputs: Vec<Zeroizing<Vec<u8>>>,
        slot_class: SlotClass,
        context: &Context,
    ) -> Result<Vec<Output>, Error> {
        let slot = Arc::new(self.enter(pool, slot_class, context)?);
        let mut outputs = Vec::with_capacity(inputs.len());
        for input in inputs {
            let worker = pool.worker(&slot, context.deadline).await?;
            // The computation continues if the caller disconnects, so it must keep the slot and the
            // worker.
            let guards = (Arc::clone(&slot), worker);
            outputs.push(compute_blocking(work, input, guards).await?);
        }
        Ok(outputs)
    }

    /// Waits until a slow plan may run. The worker is released when the result is dropped.
    pub(super) async fn plan_worker(
        &self,
        slot_class: SlotClass,
        context: &Context,
    ) -> Result<(PoolSlot, OwnedSemaphorePermit), Error> {
        let slot = self.enter(&self.plans, slot_class, context)?;
        let worker = self.plans.worker(&slot, context.deadline).await?;
        Ok((slot, worker))
    }

    /// Takes one of a pool's slots for a call.
    fn enter(
        &self,
        pool: &Pool,
        slot_class: SlotClass,
        context: &Context,
    ) -> Result<PoolSlot, Error> {
        let client = ClientNetwork::from_address(context.address());
        // A client that sends many calls at once evicts its own calls, not those of others.
        let waiter = Arc::new(Waiter::new(self.started));
        let preemptible = Arc::clone(&waiter) as Arc<dyn Preemptible>;
        let slot = pool
            .waiting
            .acquire_preemptible(client, slot_class, preemptible);
        Ok(PoolSlot {
            _slot: Box::new(slot.map_err(|_| overloaded())?),
            waiter,
        })
    }
}

/// Returns the slots that a call may use. Only authorized callers get the reserved ones, so that
/// logins and other unauthenticated requests cannot delay them.
pub(super) fn slot_class(results: &ExternalCalls) -> SlotClass {
    match results.is_login_attempt() || results.is_unauthenticated() {
        true => SlotClass::Common,
        false => SlotClass::Unrestricted,
    }
}

/// A call's place in a pool, which it keeps while it waits and runs.
pub(super) struct PoolSlot {
    _slot: Box<dyn Send + Sync>,
    waiter: Arc<Waiter>,
}

impl PoolSlot {
    /// Waits for `ready`, unless the deadline passes or the slot is evicted first.
    async fn wait<T>(&self, ready: impl Future<Output = T>, deadline: Instant) -> Result<T, Error> {
        tokio::select! {
            ready = timeout_at(deadline, ready) => ready.map_err(|_| Error::deadline(Applied::No)),
            () = self.waiter.evicted.cancelled() => Err(overloaded()),
        }
    }
}

/// Longer than any node's uptime.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// A call that is waiting for a worker. Calls are served in arrival order, so the newest one is
/// evicted first.
struct Waiter {
    priority: PreemptionPriority,
    evicted: CancellationToken,
}

impl Waiter {
    /// Creates a waiter that arrives now, on a node that started at `started`.
    fn new(started: Instant) -> Self {
        // The limiter evicts the waiter with the earliest timestamp. Count backwards from the far
        // future, so that the newest waiter has the earliest one.
        let since = started + FOREVER.saturating_sub(started.elapsed());
        Self {
            priority: PreemptionPriority { level: 0, since },
            evicted: CancellationToken::new(),
        }
    }
}

impl Preemptible for Waiter {
    fn priority(&self) -> Option<PreemptionPriority> {
        Some(self.priority)
    }

    fn preempt(&self) {
        self.evicted.cancel();
    }
}

fn overloaded() -> Error {
    let message = "too many logins, key operations or CRL fetches are in progress; try again later";
    Error::new(Code::ResourceExhausted, "OVERLOADED", message)
}
