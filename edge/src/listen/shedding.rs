//! Sheds clients (closes their connections) while this node cannot serve them. A load balancer
//! redirects only new connections, so existing ones must be closed. Shedding never interrupts a
//! call.
//!
//! Connections that make only status, health and unseal calls stay open. Those calls still work,
//! and closing them would only make their clients reconnect in a loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::{HeaderValue, Request, Response, StatusCode, Version, header::CONNECTION};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The paths, by prefix, of the calls that address this particular node, and that work even while
/// it cannot serve other requests.
const NODE_PATHS: [&str; 11] = [
    "/grpc.",
    "/tenure.v1.SealService/",
    "/tenure.v1.ClusterService/GetMetrics",
    "/tenure.v1.ClusterService/Join",
    "/v1/sys/health",
    "/v1/sys/init",
    "/v1/sys/leader",
    "/v1/sys/metrics",
    "/v1/sys/seal-status",
    "/v1/sys/storage/raft/join",
    "/v1/sys/unseal",
];

/// Tells listeners when to shed their clients. Clones share the state. The default never sheds.
#[derive(Clone)]
pub struct Shedding {
    condition: Arc<dyn Fn() -> bool + Send + Sync>,
    published: watch::Sender<bool>,
}

impl Default for Shedding {
    fn default() -> Self {
        Self::new(|| false)
    }
}

impl std::fmt::Debug for Shedding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shedding").finish_non_exhaustive()
    }
}

impl Shedding {
    /// Sheds clients while `condition` holds. It is evaluated for every response, so it must be
    /// cheap.
    pub fn new(condition: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self {
            condition: Arc::new(condition),
            published: watch::Sender::new(false),
        }
    }

    /// Evaluates the condition and notifies all connections, so that idle ones are shed too. Call
    /// this periodically.
    pub fn refresh(&self) {
        let now = (self.condition)();
        self.published
            .send_if_modified(|before| std::mem::replace(before, now) != now);
    }
}

/// Decides when one connection is shed.
pub(super) struct ConnectionShedder {
    shedding: Shedding,
    /// Whether the connection has made a call that another node could serve.
    is_sheddable: AtomicBool,
    responded_while_shedding: CancellationToken,
}

impl ConnectionShedder {
    pub(super) fn new(shedding: Shedding) -> Self {
        Self {
            shedding,
            is_sheddable: AtomicBool::new(false),
            responded_while_shedding: CancellationToken::new(),
        }
    }

    pub(super) fn on_request<B>(&self, request: &Request<B>) {
        let path = request.uri().path();
        if !NODE_PATHS.iter().any(|prefix| path.starts_with(prefix)) {
            self.is_sheddable.store(true, Ordering::Relaxed);
        }
    }

    /// Makes this the connection's last response, if the connection must be shed.
    pub(super) fn on_response<B>(&self, version: Version, response: &mut Response<B>) {
        // An upgrade needs its own `Connection` header. Its session is shed afterwards.
        if !self.applies() || response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return;
        }
        if version == Version::HTTP_2 {
            self.responded_while_shedding.cancel();
        } else {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
    }

    /// Resolves when the connection must be shut down gracefully. That is immediately after an
    /// HTTP/2 response during shedding, and otherwise `delay` after shedding starts. The delay is
    /// needed because closing an idle HTTP/1.1 connection can race with its next request, so a busy
    /// client should see `Connection: close` first.
    pub(super) async fn due(&self, delay: Duration) {
        let mut published = self.shedding.published.subscribe();
        let without_response = async {
            // The sender is a field of `self`, so the channel stays open.
            while published.wait_for(|is_on| *is_on).await.is_ok() {
                tokio::time::sleep(delay).await;
                if self.applies() {
                    return;
                }
            }
        };
        self.responded_while_shedding
            .run_until_cancelled(without_response)
            .await;
    }

    fn applies(&self) -> bool {
        self.is_sheddable.load(Ordering::Relaxed) && (self.shedding.condition)()
    }
}
