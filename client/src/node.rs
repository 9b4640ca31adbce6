//! One server address and its connection. The address may be a load balancer, in which case a new
//! connection can reach another node.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{runtime::Handle, time::Instant};
use tonic::transport::{Channel, Endpoint};

use crate::retry::random_u64;

pub(crate) struct Node {
    pub(crate) address: String,
    endpoint: Endpoint,
    /// The runtime that the client was built in, which runs every channel's task.
    runtime: Handle,
    /// The channel for new calls, and when it was created.
    current: Mutex<(Channel, Instant)>,
}

impl Node {
    /// Creates a node that connects on first use. Must be called within a Tokio runtime.
    pub(crate) fn new(address: String, endpoint: Endpoint) -> Self {
        Self {
            address,
            current: Mutex::new((endpoint.connect_lazy(), Instant::now())),
            runtime: Handle::current(),
            endpoint,
        }
    }

    pub(crate) fn channel(&self) -> Channel {
        self.current().0.clone()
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
}
