//! The agent's listeners. They use the `edge` crate's listeners and limits, and apply each
//! listener's access rules before the proxy.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::BodyExt;
use tenure_client::{PROBE_HEADER, proto, remove_connection_headers};
use tenure_edge::listen::{
    Applied, BodyBudget, BoxedService, ClientListener, Edge, HealthListener, ListenError, Methods,
    OperatorMatcher, Protocol, TlsReload, error_status, is_upload, serve_clients, serve_health,
};
use tenure_edge::telemetry::Metrics;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status, body::Body};
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tracing::{debug, info};

use super::config::{AgentListener, ProxyConfig, TokenUse};
use super::web_pages::{self, has_request_header};
use super::{LOG, Proxy, api, errors as reply, grpc};
use crate::session::Sessions;

/// The snapshot endpoint, whose response is streamed.
const SNAPSHOT: &str = "/v1/sys/storage/raft/snapshot";
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
/// Streaming methods of the standard gRPC services.
const STANDARD_STREAMS: [&str; 3] = [
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// Listeners that are bound but not yet serving.
pub struct Listeners {
    bound: Vec<(ClientListener, BoxedService)>,
    health: Vec<HealthListener>,
    edge: Edge,
    proxy: Proxy,
    caches: bool,
    /// Whether the agent is healthy only while it has a session.
    needs_session: bool,
}

/// One listener's access rules.
struct Gate {
    proxy: Proxy,
    metrics: Arc<Metrics>,
    requires_header: bool,
    requires_local_host: bool,
    metrics_only: bool,
    quit: Option<CancellationToken>,
}

impl Listeners {
    /// Binds all addresses, so that errors surface at startup. A quit request cancels `quit`.
    ///
    /// # Errors
    /// An address cannot be bound, or a certificate is invalid.
    pub async fn bind(
        config: &ProxyConfig,
        proxy: &Proxy,
        metrics: &Arc<Metrics>,
        quit: &CancellationToken,
    ) -> Result<Self, ListenError> {
        let mut bound = Vec::new();
        let mut health = Vec::new();
        if config.token != TokenUse::Never {
            debug!(target: LOG, "auto-auth token is allowed to be used; configuring inmem sink");
        }

        for listener in &config.listeners {
            let gate = Arc::new(Gate::new(listener, proxy, metrics, quit));
            let service = tower::service_fn(move |request| {
                let gate = Arc::clone(&gate);
                async move { Ok::<_, Infallible>(gate.handle(request).await) }
            });

            let socket = ClientListener::bind(&listener.edge).await?;
            info!(target: LOG, addr = %socket.address(), "starting listener");
            bound.push((socket, BoxedService::new(service)));
            if let Some(address) = listener.edge.health_address {
                health.push(HealthListener::bind(address).await?);
            }
        }

        Ok(Self {
            bound,
            health,
            edge: edge(metrics),
            proxy: proxy.clone(),
            caches: config.caches,
            needs_session: config.token != TokenUse::Never,
        })
    }

    /// Returns handles for reloading the listeners' certificates on SIGHUP.
    pub fn tls_reloads(&self) -> Vec<TlsReload> {
        self.bound
            .iter()
            .filter_map(|(listener, _)| listener.tls_reload())
            .collect()
    }

    /// Serves until `stop` is cancelled and the requests in progress have finished.
    pub async fn serve(self, stop: CancellationToken) {
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(self.proxy.cache()).sweep(stop.clone()));
        tasks.spawn(Arc::clone(self.proxy.cache()).process_events(stop.clone()));
        if self.caches {
            let cache = self.proxy.cache();
            let sessions = self.proxy.0.sessions.clone();
            tasks.spawn(Arc::clone(cache).follow_sessions(sessions, stop.clone()));
        }

        for (listener, service) in self.bound {
            let serving = serve_clients(listener, service, self.edge.clone(), stop.clone());
            tasks.spawn(async move {
                serving.await;
            });
        }

        for listener in self.health {
            let (reporter, service) = tonic_health::server::health_reporter();
            let sessions = self.proxy.0.sessions.clone();
            let reports = report_health(reporter, sessions, self.needs_session);
            let stopped = stop.clone();
            tasks.spawn(async move {
                stopped.run_until_cancelled(reports).await;
            });

            let service = BoxedService::new(tonic::service::Routes::new(service));
            let serving = serve_health(listener, service, self.edge.clone(), stop.clone());
            tasks.spawn(async move {
                serving.await;
            });
        }

        while tasks.join_next().await.is_some() {}
    }
}

/// Reports `SERVING` unless a session is required and missing.
async fn report_health(reporter: HealthReporter, mut sessions: Sessions, needs_session: bool) {
    loop {
        let is_serving = !needs_session || sessions.borrow_and_update().is_some();
        let status = if is_serving {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        reporter.set_service_status("", status).await;
        if sessions.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Returns the listeners' shared configuration.
fn edge(metrics: &Arc<Metrics>) -> Edge {
    let mut methods = Methods::default();
    // These are Tenure's own descriptors. A failure would only leave calls unnamed in the metrics.
    let _ = methods.add_descriptors(proto::FILE_DESCRIPTOR_SET);
    for path in STANDARD_STREAMS {
        methods.add_streamed(path);
    }
    methods.add(HEALTH_CHECK);
    methods.add_patterns(api::PATTERNS.into_iter().chain(["/v1/{path...}"]), |path| {
        api::PATTERNS
            .into_iter()
            .find(|pattern| *pattern == path)
            .unwrap_or("/v1/{path...}")
    });
    Edge {
        metrics: Arc::clone(metrics),
        methods: Arc::new(methods),
        bodies: BodyBudget::default(),
        operators: OperatorMatcher::default(),
        http_error: reply::http_error,
    }
}

impl Gate {
    fn new(
        listener: &AgentListener,
        proxy: &Proxy,
        metrics: &Arc<Metrics>,
        quit: &CancellationToken,
    ) -> Self {
        Self {
            proxy: proxy.clone(),
            metrics: Arc::clone(metrics),
            requires_header: listener.requires_header,
            requires_local_host: web_pages::requires_local_host(&listener.edge),
            metrics_only: listener.metrics_only,
            quit: listener.enable_quit.then(|| quit.clone()),
        }
    }

    async fn handle(&self, mut request: Request<Body>) -> Response<Body> {
        if let Some(message) = web_pages::rejection(&request, self.requires_local_host) {
            let status = error_status(
                Code::PermissionDenied,
                "PERMISSION_DENIED",
                message,
                Applied::No,
            );
            return reply::http_error(&status);
        }

        // Hop-by-hop headers do not reach the cluster, so they must not affect decisions here
        // either.
        remove_connection_headers(request.headers_mut());
        let protocol = Protocol::from_request(&request);
        let is_metrics = protocol == Protocol::Http && request.uri().path() == api::METRICS;
        if self.requires_header && !is_metrics && !has_request_header(request.headers()) {
            let message = "missing 'X-Vault-Request' header";
            let reason = "MISSING_REQUEST_HEADER";
            let status = error_status(Code::FailedPrecondition, reason, message, Applied::No);
            return reply::response(protocol, reply::from_status(protocol, &status));
        }

        let path = request.uri().path();
        let is_agent_api = protocol == Protocol::Http && path.starts_with("/agent/");
        if self.metrics_only && path != api::METRICS {
            let message = "this listener serves only metrics";
            let status = error_status(Code::Unimplemented, "METRICS_ONLY", message, Applied::No);
            return reply::response(protocol, reply::from_status(protocol, &status));
        }

        if path == HEALTH_CHECK && request.headers().contains_key(PROBE_HEADER) {
            // An empty message has the status `UNKNOWN`.
            return grpc::success(&[]).into_response();
        }

        if !is_agent_api && self.is_stream(protocol, &request) {
            return self.proxy.stream(request).await;
        }

        let request = match read_body(request).await {
            Ok(request) => request,
            Err(status) => return reply::response(protocol, reply::from_status(protocol, &status)),
        };
        if is_agent_api {
            let cache = self.proxy.cache();
            let base = self.proxy.base_namespace();
            let response = api::handle(&request, base, cache, &self.metrics, self.quit.as_ref());
            return reply::response(protocol, response);
        }

        self.proxy.serve(request).await
    }

    fn is_stream(&self, protocol: Protocol, request: &Request<Body>) -> bool {
        match protocol {
            Protocol::Grpc => !self.proxy.0.unary.contains(request.uri().path()),
            Protocol::Http => is_upload(request) || request.uri().path() == SNAPSHOT,
        }
    }
}

/// Reads a request's size-limited body. Like the cluster, ignores the body of other methods than
/// POST, PUT and PATCH.
async fn read_body(request: Request<Body>) -> Result<Request<Bytes>, Status> {
    let (head, body) = request.into_parts();
    let has_body = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
    let body = if has_body {
        body.collect().await?.to_bytes()
    } else {
        Bytes::new()
    };
    Ok(Request::from_parts(head, body))
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;

    use super::web_pages::REQUEST_HEADER;
    use super::*;
    use crate::testing::unreachable_client;

    fn gate() -> Gate {
        let metrics = Arc::new(Metrics::new());
        let (_clients, clients) = watch::channel(unreachable_client());
        let (_sessions, sessions) = watch::channel(None);
        let config = ProxyConfig::default();
        let proxy = Proxy::new(&config, clients, sessions, &metrics).unwrap();

        Gate {
            proxy,
            metrics,
            requires_header: true,
            requires_local_host: true,
            metrics_only: false,
            quit: None,
        }
    }

    /// The cluster cannot check the header for a response from the cache.
    #[tokio::test]
    async fn the_agent_itself_rejects_a_malformed_namespace() {
        let request = |content_type| {
            Request::post("/v1/secret/a")
                .header(REQUEST_HEADER, "true")
                .header("content-type", content_type)
                .header("x-vault-namespace", "a//b")
                .body(Body::empty())
                .unwrap()
        };

        let http = gate().handle(request("application/json")).await;
        assert_eq!(http.status(), 400);

        let grpc = gate().handle(request("application/grpc")).await;
        assert_eq!(grpc.headers()["tenure-reason"], "INVALID_ARGUMENT");
    }

    #[tokio::test]
    async fn the_support_check_succeeds_during_an_outage() {
        let request = Request::post(grpc::CHECK_NAMESPACE_SUPPORT)
            .header(REQUEST_HEADER, "true")
            .header("content-type", "application/grpc")
            .header("x-vault-namespace", "/shop");

        let response = gate().handle(request.body(Body::empty()).unwrap()).await;

        let body = response.into_body().collect().await.unwrap().to_bytes();
        assert!(body.ends_with(b"\x05shop/"), "{body:?}");
    }

    #[tokio::test]
    async fn hop_by_hop_headers_are_ignored() {
        let gate = gate();
        let request = Request::get("/v1/auth/token/lookup-self")
            .header("connection", "content-type")
            .header("content-type", "application/grpc");
        // The cluster would not see the content type, so this is handled as HTTP, not gRPC.
        let response = gate.handle(request.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), 412);
    }

    #[tokio::test]
    async fn a_web_page_is_rejected() {
        let request = Request::get("/v1/secret/a")
            .header(REQUEST_HEADER, "true")
            .header("host", "pages.test:8100");

        let response = gate().handle(request.body(Body::empty()).unwrap()).await;

        assert_eq!(response.status(), 403);
    }
}
