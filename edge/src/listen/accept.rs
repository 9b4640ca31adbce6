//! The accept loop of a listener: connection limit, handshake timeout and draining. A connection
//! flood cannot use more than the limit allows, and legitimate clients still get in, because the
//! lowest-priority connection is preempted: closed to make room for the new one.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::{Request, Response};
use tenure_admission::{AdmissionError, ClientNetwork, FairLimiter, Slot, SlotClass, SlotLimits};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tower::Service;

use super::client_certificate::verified_chain;
use super::conn::{self, Activity, CloseReason, ConnInfo};
use super::handshake::HandshakePacer;
use super::proxy;
use super::shedding::Shedding;
use super::socket::{Socket, Stream};
use super::tls::TlsReload;
use crate::config::{ProxyProtocol, ProxyTrust};
use crate::limits::{ACCEPT_BACKOFF_MS, EdgeLimits, OPENING_GRACE_MS};
use crate::telemetry::ListenerMetrics;

/// The minimum interval between warnings that the listener is full.
const FULL_WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The result of shutting down a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainOutcome {
    /// The number of connections closed forcibly because the drain timeout passed.
    pub force_closed: usize,
}

/// A bound listener and the service behind it.
pub(super) struct Acceptor<S> {
    pub socket: Socket,
    pub tls: Option<TlsReload>,
    pub limits: EdgeLimits,
    pub proxies: ProxyTrust,
    pub shedding: Shedding,
    pub service: S,
    pub metrics: ListenerMetrics,
}

/// The state shared by a listener's connections.
struct Shared<S> {
    tls: Option<TlsReload>,
    limits: EdgeLimits,
    proxies: ProxyTrust,
    limiter: FairLimiter<ClientNetwork>,
    handshakes: HandshakePacer,
    service: S,
    metrics: ListenerMetrics,
    shedding: Shedding,
    /// Cancelled once the listener has stopped accepting.
    draining: CancellationToken,
    force_close: CancellationToken,
    force_closed_count: AtomicUsize,
}

impl<S> Acceptor<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send + 'static,
{
    /// Accepts connections until `stop` is cancelled, then drains them.
    pub async fn run(self, stop: CancellationToken) -> DrainOutcome {
        let Self {
            socket,
            tls,
            limits,
            proxies,
            shedding,
            service,
            metrics,
        } = self;

        let limiter = FairLimiter::new(SlotLimits {
            // No connections are reserved for operators, because they cannot be recognized before
            // their first request.
            reserved: 0,
            ..SlotLimits::with_total(limits.connections_max)
        });

        let drain_max = limits.drain_max;
        let force_close = CancellationToken::new();
        let force_closed_count = AtomicUsize::new(0);
        let shared = Arc::new(Shared {
            tls,
            limits,
            proxies,
            limiter,
            handshakes: HandshakePacer::new(),
            service,
            metrics,
            shedding,
            draining: CancellationToken::new(),
            force_close,
            force_closed_count,
        });

        let connections = TaskTracker::new();
        let tls_watcher = shared
            .tls
            .clone()
            .map(|tls| tokio::spawn(tls.watch(stop.clone())));

        let mut last_warning_at: Option<Instant> = None;
        loop {
            let accepted = tokio::select! {
                biased;
                () = stop.cancelled() => break,
                accepted = socket.accept() => accepted,
            };
            let (stream, remote) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    shared.metrics.accept_failed();
                    handle_accept_error(&error).await;
                    continue;
                }
            };

            let activity = Arc::new(Activity::new(Instant::now()));
            let slot = match shared.acquire_slot(remote, &activity) {
                Ok(slot) => slot,
                Err(full) => {
                    // Closing before the handshake is the cheapest way to reject.
                    drop(stream);
                    shared.metrics.record_rejected(full);

                    if last_warning_at.is_none_or(|at| at.elapsed() >= FULL_WARNING_INTERVAL) {
                        last_warning_at = Some(Instant::now());
                        let max = shared.limits.connections_max;
                        let remote = remote.map(tracing::field::display);
                        tracing::warn!(
                            remote,
                            max,
                            "connection rejected: the listener is at its connection limit"
                        );
                    }
                    continue;
                }
            };

            let shared = shared.clone();
            connections.spawn(async move {
                shared
                    .handle_connection(stream, remote, activity, slot)
                    .await;
            });
        }

        // Close the socket before any GOAWAY is sent. A client that reconnects is then refused,
        // which it can retry, instead of being reset after it has sent a request.
        drop(socket);
        shared.draining.cancel();
        connections.close();

        if tokio::time::timeout(drain_max, connections.wait())
            .await
            .is_err()
        {
            shared.force_close.cancel();
            connections.wait().await;
        }
        if let Some(tls_watcher) = tls_watcher {
            tls_watcher.abort();
        }

        DrainOutcome {
            force_closed: shared.force_closed_count.load(Ordering::Relaxed),
        }
    }
}

/// Handles a failed `accept`. Errors caused by the client are ignored. If the system is out of file
/// descriptors or memory, a short pause keeps the loop from spinning.
async fn handle_accept_error(error: &std::io::Error) {
    use std::io::ErrorKind;
    let is_client_error = matches!(
        error.kind(),
        ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset | ErrorKind::Interrupted
    );
    if !is_client_error {
        tracing::error!(%error, "failed to accept a connection");
        tokio::time::sleep(Duration::from_millis(ACCEPT_BACKOFF_MS)).await;
    }
}

impl<S> Shared<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send + 'static,
{
    /// Counts a connection from `remote` against the limits, until the returned slot is dropped.
    fn acquire_slot(
        &self,
        remote: Option<SocketAddr>,
        activity: &Arc<Activity>,
    ) -> Result<Slot<ClientNetwork>, AdmissionError> {
        let remote = remote.map(|remote| remote.ip());
        // Unix socket clients and trusted proxies stand for many clients, so no per-client limit
        // applies.
        let class = if remote.is_none_or(|remote| self.proxies.is_trusted_proxy(remote)) {
            SlotClass::Unrestricted
        } else {
            SlotClass::Common
        };
        let network = ClientNetwork::from_address(remote);
        self.limiter
            .acquire_preemptible(network, class, activity.clone())
    }

    async fn handle_connection(
        &self,
        mut stream: Stream,
        remote: Option<SocketAddr>,
        activity: Arc<Activity>,
        mut slot: Slot<ClientNetwork>,
    ) {
        let _open = self.metrics.track_connection();

        let mut info = ConnInfo {
            remote,
            local: None,
            tls: self.tls.is_some(),
            client_certificates: None,
            activity: activity.clone(),
            remote_text: Arc::default(),
        };
        if let Either::Left(tcp) = &stream {
            // Disable Nagle's algorithm for small messages. A failure affects only latency.
            let _ = tcp.os_socket().map(|socket| socket.set_nodelay(true));
            info.local = tcp.local_addr().ok();
        }

        if self.proxies.protocol != ProxyProtocol::Off
            && let (Either::Left(tcp), Some(remote)) = (&mut stream, remote)
        {
            let client = proxy::read_client_address(tcp, remote, &self.proxies.protocol);
            match self.with_handshake_timeout(&activity, client).await {
                Ok(Some(client)) => info.remote = Some(client),
                Ok(None) => return,
                Err(error) => {
                    self.metrics.proxy_rejected();
                    tracing::debug!(%remote, %error, "connection rejected during the PROXY protocol exchange");
                    return;
                }
            }

            if info.remote != Some(remote) {
                // Charge the connection to the real client instead of the proxy.
                match self.acquire_slot(info.remote, &activity) {
                    Ok(client_slot) => slot = client_slot,
                    Err(full) => return self.metrics.record_rejected(full),
                }
            }
        }

        let reason = match &self.tls {
            None => self.serve(stream, info).await,
            Some(tls) => {
                // Boxed, so that the connection does not keep the handshake's memory.
                let handshake = Box::pin(self.handshakes.accept(tls.current(), stream));
                let stream = match self.with_handshake_timeout(&activity, handshake).await {
                    Ok(Some(stream)) => stream,
                    Ok(None) => return,
                    Err(error) => {
                        let timed_out = error.kind() == std::io::ErrorKind::TimedOut;
                        let failure = if timed_out { "timeout" } else { "handshake" };
                        self.metrics.tls_failed(failure);
                        let remote = info.remote.map(tracing::field::display);
                        tracing::debug!(remote, %error, "TLS handshake failed");
                        return;
                    }
                };

                let chain = stream.get_ref().1.peer_certificates();
                info.client_certificates = chain.and_then(verified_chain);
                self.serve(stream, info).await
            }
        };

        drop(slot);
        self.record_close(reason);
    }

    /// Runs a step that precedes HTTP, with the handshake timeout. Returns `None` if the
    /// connection is preempted, or if the listener stops and the step does not finish soon.
    async fn with_handshake_timeout<T>(
        &self,
        activity: &Activity,
        step: impl Future<Output = std::io::Result<T>>,
    ) -> std::io::Result<Option<T>> {
        // At shutdown, allow a short grace period: the client may have finished its side of the
        // handshake and already sent a request.
        let stopped = async {
            self.draining.cancelled().await;
            tokio::time::sleep(Duration::from_millis(OPENING_GRACE_MS)).await;
        };
        tokio::select! {
            () = stopped => Ok(None),
            () = self.force_close.cancelled() => Ok(None),
            () = activity.preempted() => {
                self.metrics.record_preempted();
                Ok(None)
            }
            done = tokio::time::timeout(self.limits.handshake_max, step) => match done {
                Ok(done) => done.map(Some),
                Err(_) => Err(std::io::ErrorKind::TimedOut.into()),
            }
        }
    }

    async fn serve<IO>(&self, io: IO, info: ConnInfo) -> CloseReason
    where
        IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let service = self.service.clone();
        conn::serve(
            io,
            info,
            service,
            &self.limits,
            self.shedding.clone(),
            &self.draining,
            &self.force_close,
        )
        .await
    }

    fn record_close(&self, reason: CloseReason) {
        match reason {
            CloseReason::Closed => {}
            CloseReason::Forced => {
                self.force_closed_count.fetch_add(1, Ordering::Relaxed);
                self.metrics.force_closed();
            }
            CloseReason::NoPreface => self.metrics.record_silent(),
            CloseReason::Preempted => self.metrics.record_preempted(),
        }
    }
}
