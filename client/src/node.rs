//! One server address and its connection. The address may be a load balancer, in which case a new
//! connection can reach another node.

use std::{
    error::Error as _,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{runtime::Handle, time::Instant};
use tonic::{
    ConnectError, Status,
    transport::{Channel, Endpoint},
};

use crate::{
    health::HEALTH_CHECK,
    limits::IDLE_CHECK_AFTER_MS,
    retry::{Idempotency, random_u64},
    wire::unary,
};

pub(crate) struct Node {
    pub(crate) address: String,
    endpoint: Endpoint,
    /// The runtime that the client was built in, which runs every channel's task.
    runtime: Handle,
    /// The channel for new calls, and when it was created.
    current: Mutex<(Channel, Instant)>,
    /// When the node last responded, if it ever did.
    responded_at: Mutex<Option<Instant>>,
}

impl Node {
    /// Creates a node that connects on first use. Must be called within a Tokio runtime.
    pub(crate) fn new(address: String, endpoint: Endpoint) -> Self {
        Self {
            address,
            current: Mutex::new((endpoint.connect_lazy(), Instant::now())),
            runtime: Handle::current(),
            endpoint,
            responded_at: Mutex::new(None),
        }
    }

    pub(crate) fn channel(&self) -> Channel {
        self.current().0.clone()
    }

    /// Awaits `call`, which must send nothing until it is polled.
    ///
    /// A call on an idle connection triggers a ping, and a late reply closes the connection. A
    /// write would then have an unknown outcome after only a short stall, so a health check goes
    /// first. If that fails, the write was not sent and is safe to retry.
    pub(crate) async fn attempt<A>(
        &self,
        idempotency: Idempotency,
        call: impl Future<Output = Result<A, Status>>,
    ) -> Result<A, Status> {
        if idempotency == Idempotency::Once && self.is_idle() {
            let request = tonic::Request::new(Default::default());
            let checked = unary(self.channel(), HEALTH_CHECK, request).await;
            // An error from the server also shows that the connection works.
            if let Some(failure) = checked.err().filter(is_transport_failure) {
                return Err(Status::from_error(Box::new(ConnectError(failure.into()))));
            }
        }
        let result = call.await;
        if !result.as_ref().is_err_and(is_transport_failure) {
            *self.responded_at() = Some(Instant::now());
        }
        result
    }

    fn is_idle(&self) -> bool {
        let limit = Duration::from_millis(IDLE_CHECK_AFTER_MS);
        self.responded_at().is_some_and(|at| at.elapsed() >= limit)
    }

    /// Makes later calls use a new connection. Calls in progress finish on the old one.
    ///
    /// A channel is kept for `min_age` plus up to half of that, so that calls which fail together
    /// redial once, and clients which fail together do not redial together.
    pub(crate) fn redial(&self, min_age: Duration) {
        let jitter = min_age / 200 * (random_u64() % 100) as u32;
        let mut current = self.current();
        if current.1.elapsed() >= min_age.saturating_add(jitter) {
            let _in_runtime = self.runtime.enter();
            *current = (self.endpoint.connect_lazy(), Instant::now());
        }
    }

    fn current(&self) -> MutexGuard<'_, (Channel, Instant)> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn responded_at(&self) -> MutexGuard<'_, Option<Instant>> {
        let responded_at = self.responded_at.lock();
        responded_at.unwrap_or_else(PoisonError::into_inner)
    }
}

/// Only a status from the transport has a source.
fn is_transport_failure(status: &Status) -> bool {
    status.source().is_some()
}
