//! One server address and its connection. The address may be a load balancer, in which case a new
//! connection can reach another node.

use std::{
    collections::HashSet,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use tokio::{
    runtime::Handle,
    time::{Instant, timeout},
};
use tonic::Status;

use crate::{
    error::Error,
    limits::{CHECKED_NAMESPACES_MAX, IDLE_CHECK_AFTER_MS},
    retry::random_u64,
    transport::{Endpoints, Transport, is_transport_failure},
};

/// Part of the server's message when a certificate login or renewal has no certificate.
const NO_CLIENT_CERTIFICATE: &str = "no TLS client certificate";

pub(crate) struct Node {
    pub(crate) address: String,
    endpoints: Endpoints,
    /// The runtime that the client was built in, which runs every transport's task.
    runtime: Handle,
    /// The transport for new calls, and when it was created.
    current: Mutex<(Transport, Instant)>,
    /// When the node last responded, if it ever did.
    responded_at: Mutex<Option<Instant>>,
    watches: OnceLock<Arc<Node>>,
    /// The namespaces that passed the check at this address, on any of its connections.
    confirmed: Arc<Mutex<HashSet<String>>>,
}

impl Node {
    /// Creates a node that connects on first use. Must be called within a Tokio runtime.
    pub(crate) fn new(address: String, endpoints: Endpoints) -> Self {
        Self {
            address,
            current: Mutex::new((Transport::new(&endpoints), Instant::now())),
            runtime: Handle::current(),
            endpoints,
            responded_at: Mutex::new(None),
            watches: OnceLock::new(),
            confirmed: Arc::default(),
        }
    }

    /// Returns the same address with a second connection. Servers and proxies limit the streams of a
    /// connection, and a watch holds its stream for good.
    pub(crate) fn for_watches(&self) -> Arc<Node> {
        let watches = self.watches.get_or_init(|| {
            let _in_runtime = self.runtime.enter();
            Arc::new(Self {
                confirmed: Arc::clone(&self.confirmed),
                ..Self::new(self.address.clone(), self.endpoints.clone())
            })
        });

        Arc::clone(watches)
    }

    pub(crate) fn transport(&self) -> Transport {
        self.current().0.clone()
    }

    /// Returns whether the address has confirmed that it receives `namespace` unchanged.
    pub(crate) fn has_confirmed(&self, namespace: &str) -> bool {
        self.confirmed().contains(namespace)
    }

    pub(crate) fn record_confirmed(&self, namespace: String) {
        let mut confirmed = self.confirmed();
        // An agent's clients can name any number of namespaces that do not exist.
        if confirmed.len() >= CHECKED_NAMESPACES_MAX {
            confirmed.clear();
        }
        confirmed.insert(namespace);
    }

    /// Waits up to `limit` until it is known how to reach the node. After a failure, any call is
    /// safe to retry.
    pub(crate) async fn ready(&self, limit: Duration) -> Result<(), Error> {
        self.probe_within(limit, self.transport().ready()).await
    }

    /// Like [`Self::ready`], for a call that cannot be repeated and expires at `deadline`.
    ///
    /// A call on an idle connection triggers a ping, and a late reply closes the connection. A
    /// write would then have an unknown outcome after only a short stall, so a probe goes first.
    pub(crate) async fn ready_for_write(
        &self,
        limit: Duration,
        deadline: Instant,
    ) -> Result<(), Error> {
        let transport = self.transport();
        if !self.is_idle() || !transport.has_route() {
            return self.ready(limit).await;
        }

        // Pings tell a slow node from a hung one, but they do not pass through a proxy.
        let limit = if transport.is_fallback() {
            limit
        } else {
            deadline.saturating_duration_since(Instant::now())
        };

        self.probe_within(limit, transport.check()).await
    }

    async fn probe_within(
        &self,
        limit: Duration,
        probe: impl Future<Output = Result<(), Status>>,
    ) -> Result<(), Error> {
        match timeout(limit, probe).await {
            Ok(probed) => probed.map_err(|status| Error::from_status(&status, &self.address)),
            Err(_) => Err(Error::probe_timeout(limit, &self.address)),
        }
    }

    /// Awaits `call`, and records whether the node responded.
    pub(crate) async fn attempt<A>(
        &self,
        call: impl Future<Output = Result<A, Status>>,
    ) -> Result<A, Status> {
        let result = call.await;
        if !result.as_ref().is_err_and(is_transport_failure) {
            *self.responded_at() = Some(Instant::now());
        }
        result
    }

    /// Converts a call's status, and adds the cause if gRPC-Web hid the client certificate.
    pub(crate) fn call_error(&self, status: &Status) -> Error {
        let error = Error::from_status(status, &self.address);
        let transport = self.transport();
        if !error.message().contains(NO_CLIENT_CERTIFICATE) || !transport.is_fallback() {
            return error;
        }

        // Transient gRPC failures may have caused the fallback.
        transport.forget_route();
        error.with_fallback_note(
            "the server ignores client certificates over gRPC-Web, so connect to a node directly \
             or through a TCP load balancer",
        )
    }

    fn is_idle(&self) -> bool {
        let limit = Duration::from_millis(IDLE_CHECK_AFTER_MS);
        self.responded_at().is_some_and(|at| at.elapsed() >= limit)
    }

    /// Makes later calls use a new connection. Calls in progress finish on the old one.
    ///
    /// A transport is kept for `min_age` plus up to half of that, so that calls which fail together
    /// redial once, and clients which fail together do not redial together.
    pub(crate) fn redial(&self, min_age: Duration) {
        let jitter = min_age / 200 * (random_u64() % 100) as u32;
        let mut current = self.current();
        if current.1.elapsed() >= min_age.saturating_add(jitter) {
            let _in_runtime = self.runtime.enter();
            *current = (current.0.reconnected(&self.endpoints), Instant::now());
        }
    }

    fn current(&self) -> MutexGuard<'_, (Transport, Instant)> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn confirmed(&self) -> MutexGuard<'_, HashSet<String>> {
        self.confirmed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn responded_at(&self) -> MutexGuard<'_, Option<Instant>> {
        let responded_at = self.responded_at.lock();
        responded_at.unwrap_or_else(PoisonError::into_inner)
    }
}
