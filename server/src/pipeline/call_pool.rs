//! Bounds the connections that clients can make the node open to an external system, such as one LDAP
//! directory.

use std::{sync::Arc, time::Duration};

use tenure_admission::{
    ClientNetwork, FairLimiter, Preemptible, PreemptionPriority, SlotClass, SlotLimits,
};
use tenure_edge::listen::Applied;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::Context;
use crate::error::Error;

/// The calls that use or wait for a connection.
pub(super) struct CallPool {
    connections: Arc<Semaphore>,
    /// Slots for running and waiting calls.
    slots: FairLimiter<ClientNetwork>,
    started: Instant,
    /// The error message for a call that gets no slot.
    rejection: &'static str,
}

impl CallPool {
    pub fn new(connections_max: usize, calls_max: usize, rejection: &'static str) -> Self {
        Self {
            connections: Arc::new(Semaphore::new(connections_max)),
            slots: FairLimiter::new(SlotLimits::with_total(calls_max)),
            started: Instant::now(),
            rejection,
        }
    }

    /// Takes a slot for a call. Only authorized callers get the reserved ones, so that logins cannot
    /// delay them.
    pub fn enter(&self, is_authorized: bool, context: &Context) -> Result<PoolSlot, Error> {
        let client = ClientNetwork::from_address(context.address());
        let class = if is_authorized {
            SlotClass::Unrestricted
        } else {
            SlotClass::Common
        };

        // A client that sends many calls at once evicts its own calls, not those of others.
        let waiter = Arc::new(Waiter::new(self.started));
        let slot = self
            .slots
            .acquire_preemptible(client, class, waiter.clone());

        Ok(PoolSlot {
            _slot: Box::new(slot.map_err(|_| overloaded(self.rejection))?),
            waiter,
            rejection: self.rejection,
        })
    }

    /// Waits until the call may open a connection.
    pub async fn connection(
        &self,
        slot: &PoolSlot,
        deadline: Instant,
    ) -> Result<OwnedSemaphorePermit, Error> {
        slot.acquire(Arc::clone(&self.connections), deadline).await
    }
}

/// A call's place in a pool, which it keeps while it waits and runs.
pub(super) struct PoolSlot {
    _slot: Box<dyn Send + Sync>,
    waiter: Arc<Waiter>,
    rejection: &'static str,
}

impl PoolSlot {
    /// Waits for a permit, like [`Self::wait`].
    pub async fn acquire(
        &self,
        semaphore: Arc<Semaphore>,
        deadline: Instant,
    ) -> Result<OwnedSemaphorePermit, Error> {
        let permit = self.wait(semaphore.acquire_owned(), deadline).await?;
        permit.map_err(|_| Error::stopping())
    }

    /// Waits for `ready`, unless the deadline passes or the slot is evicted first.
    pub async fn wait<T>(
        &self,
        ready: impl Future<Output = T>,
        deadline: Instant,
    ) -> Result<T, Error> {
        tokio::select! {
            ready = timeout_at(deadline, ready) => ready.map_err(|_| Error::deadline(Applied::No)),
            () = self.waiter.evicted.cancelled() => Err(overloaded(self.rejection)),
        }
    }
}

/// Longer than any node's uptime.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// A call that is waiting for a connection. Calls are served in arrival order, so the newest one is
/// evicted first.
struct Waiter {
    priority: PreemptionPriority,
    evicted: CancellationToken,
}

impl Waiter {
    /// Creates a waiter that arrives now, in a pool that started at `started`.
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

pub(super) fn overloaded(message: &str) -> Error {
    Error::new(Code::ResourceExhausted, "OVERLOADED", message)
}
