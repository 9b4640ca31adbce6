//! Proxies services' HTTP and gRPC requests to the cluster, optionally adding the auto-auth token.
//! It makes no authorization decisions: the cluster authorizes each request with its token.

mod api;
mod caching;
pub mod config;
mod errors;
mod grants;
mod grpc;
mod http;
mod keys;
mod listener;
mod namespace;
mod paths;
mod plan;
mod relogin;
mod request_token;
mod web_pages;

use std::collections::HashSet;
use std::sync::Arc;

use ::http::{HeaderValue, Method, Request, Response, StatusCode};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use tenure_client::Relayed;
use tenure_edge::listen::{Applied, Protocol};
use tenure_edge::telemetry::Metrics;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, body::Body};
use tracing::{Instrument, Span, debug, info};

use self::caching::may_be_applied;
use self::config::{ProxyConfig, TokenUse};
pub(crate) use self::errors::http_status;
pub use self::keys::TABLES;
pub use self::listener::Listeners;
use self::plan::RequestPlan;
use self::request_token::RequestToken;
use crate::cache::{
    self, Cache, FlightOutcome, FlightRole, Key, response::X_CACHE, wait_for_outcome,
};
use crate::lifetimes::Lifetimes;
use crate::limits::{SHARED_CALLS_MAX, SHARED_WAITS_MAX, TEMPLATE_RESPONSE_BYTES_MAX};
use crate::session::{Clients, Relogin, Sessions};

/// Log targets, which match Vault Agent's.
const LOG: &str = "tenure_agent::cache";
const PROXY_LOG: &str = "tenure_agent::cache::apiproxy";

/// The header that requests response wrapping. Wrapped responses are single-use and never cached.
const WRAP_TTL: &str = "x-vault-wrap-ttl";

/// A shared handle that forwards requests to the cluster, through the cache.
#[derive(Clone)]
pub struct Proxy(Arc<Shared>);

struct Shared {
    clients: Clients,
    sessions: Sessions,
    relogin: Relogin,
    cache: Arc<Cache>,
    /// The agent's configured namespace.
    namespace: String,
    /// The mode for requests from listeners.
    default_mode: ProxyMode,
    /// The unary gRPC methods.
    unary: HashSet<String>,
    /// Limits revocations that continue after their caller disconnects.
    revocation_slots: Arc<Semaphore>,
}

/// How a request is proxied.
#[derive(Clone, Copy, Debug)]
struct ProxyMode {
    token: TokenUse,
    caches: bool,
    /// Whether the request is a template's. Templates may see the auto-auth token, and their
    /// non-renewable leases are tracked too, so that they learn of their expiry.
    is_internal: bool,
    /// Whether the request's namespace is relative to the agent's, instead of the root.
    prepends_namespace: bool,
}

impl ProxyMode {
    /// Returns the namespace that the request's namespace is relative to.
    fn base_namespace(self, configured: &str) -> &str {
        if self.prepends_namespace {
            configured
        } else {
            ""
        }
    }
}

/// A request being proxied.
struct Exchange {
    protocol: Protocol,
    request: Request<Bytes>,
    plan: RequestPlan,
    caller: RequestToken,
    /// The namespace in the forwarded header.
    namespace: String,
    /// The path from the root namespace and the method, for logs. For gRPC, these are the HTTP
    /// equivalents if known.
    path: String,
    method: Method,
    requested_at: Instant,
    deadline: Instant,
    mode: ProxyMode,
    /// The cache keys of the request and of its path, if it is cacheable.
    keys: Option<(Key, Key)>,
}

impl Exchange {
    /// Returns whether a client requests a lease of its own. A template's grant is cached, but only
    /// for the templates, which read it again to learn whether it is still valid.
    fn is_client_grant(&self) -> bool {
        self.plan.is_grant && !self.mode.is_internal
    }
}

/// A guard that a detached call holds, which limits the number of such calls.
enum CallGuard {
    /// Other requests wait for this call.
    Flight(cache::FlightGuard),
    /// The call is a revocation.
    Revocation(OwnedSemaphorePermit),
}

impl std::fmt::Debug for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Proxy").finish_non_exhaustive()
    }
}

impl Proxy {
    /// Creates a proxy that uses the newest of `clients` and the current session's token.
    ///
    /// # Errors
    /// The random source failed.
    pub fn new(
        config: &ProxyConfig,
        clients: Clients,
        sessions: Sessions,
        metrics: &Metrics,
    ) -> std::io::Result<Self> {
        let lifetimes = Lifetimes::new(clients.clone(), sessions.clone());
        let namespace = clients.borrow().namespace().to_owned();

        Ok(Self(Arc::new(Shared {
            namespace,
            clients,
            sessions,
            relogin: Relogin::default(),
            cache: Arc::new(Cache::new(metrics, lifetimes)?),
            default_mode: ProxyMode {
                token: config.token,
                caches: config.caches,
                is_internal: false,
                prepends_namespace: config.prepends_namespace,
            },
            unary: grpc::unary_methods(),
            revocation_slots: Arc::new(Semaphore::new(SHARED_CALLS_MAX)),
        })))
    }

    /// Returns the state through which auto-auth holds back requests during a login.
    pub(crate) fn relogin(&self) -> Relogin {
        self.0.relogin.clone()
    }

    /// Returns the cache.
    pub(crate) fn cache(&self) -> &Arc<Cache> {
        &self.0.cache
    }

    /// Subscribes to the lease IDs and token accessors from [`Self::execute_internal`] that have
    /// expired or been revoked.
    pub fn lease_terminations(&self) -> broadcast::Receiver<Arc<str>> {
        self.0.cache.lease_terminations()
    }

    /// Executes one of the agent's own `/v1/…` requests, with the auto-auth token unless it has
    /// one. It always uses the cache, so that templates share leases with other clients.
    pub async fn execute_internal(&self, request: Request<Bytes>) -> Response<Bytes> {
        let mode = ProxyMode {
            token: TokenUse::IfMissing,
            caches: true,
            is_internal: true,
            prepends_namespace: true,
        };
        let response = self.execute(request, mode).await.into_response();

        let (head, body) = response.into_parts();
        match Limited::new(body, TEMPLATE_RESPONSE_BYTES_MAX)
            .collect()
            .await
        {
            Ok(body) => Response::from_parts(head, body.to_bytes()),
            Err(_) => {
                let message = "the response is too large or was interrupted";
                let error_response = errors::json(StatusCode::BAD_GATEWAY, message);
                let mut response = Response::new(error_response.body);
                *response.status_mut() = error_response.status;
                response
            }
        }
    }

    /// Serves a request whose body has been read.
    async fn serve(&self, request: Request<Bytes>) -> Response<Body> {
        let protocol = Protocol::from_request(&request);
        if protocol == Protocol::Grpc && request.uri().path() == grpc::CHECK_NAMESPACE_SUPPORT {
            return self.check_namespace_support(&request).await.into_response();
        }

        let relayed_response = self.execute(request, self.0.default_mode).await;
        errors::response(protocol, relayed_response)
    }

    /// Forwards a request with a streaming body or response.
    async fn stream(&self, mut request: Request<Body>) -> Response<Body> {
        let protocol = Protocol::from_request(&request);
        if let Err(status) = namespace::prepend(self.base_namespace(), request.headers_mut()) {
            return errors::response(protocol, errors::from_status(protocol, &status));
        }

        let path = paths::redact_for_log(request.uri().path());
        let method = request.method().clone();
        self.wait_for_session(&request, self.0.default_mode.token)
            .await;
        let caller = self.select_token(&mut request, self.0.default_mode.token, (&path, &method));
        let request = self.observe_renewals(request, caller.token());

        info!(target: PROXY_LOG, path, %method, "forwarding request");
        let client = self.0.clients.borrow().clone();
        match client.relay_stream(request).await {
            Ok(mut response) => {
                if protocol == Protocol::Http {
                    let code = errors::metrics_code(response.status());
                    response.extensions_mut().insert(code);
                }
                response
            }
            Err(error) => {
                let error_response =
                    errors::from_status(protocol, &errors::cluster_unreachable(&error));
                errors::response(protocol, error_response)
            }
        }
    }

    /// Logs a request and selects its token, setting the auto-auth token's header if needed.
    fn select_token<T>(
        &self,
        request: &mut Request<T>,
        token: TokenUse,
        (path, method): (&str, &Method),
    ) -> RequestToken {
        info!(target: LOG, path, %method, "received request");
        let client_token = request_token::own_token(request.headers());
        let session = match (token, &client_token) {
            (TokenUse::Never, _) | (TokenUse::IfMissing, Some(_)) => None,
            (TokenUse::IfMissing, None) | (TokenUse::Always, _) => self.0.sessions.borrow().clone(),
        };

        match (session, client_token) {
            (Some(session), _) => {
                debug!(target: LOG, path, %method, "using auto auth token");
                request_token::set_token(request.headers_mut(), &session.token);
                RequestToken::Agent(session)
            }
            (None, Some(_)) if token == TokenUse::Always => {
                request_token::remove_token(request.headers_mut());
                RequestToken::Anonymous
            }
            (None, Some(client_token)) => RequestToken::Own(client_token),
            (None, None) => RequestToken::Anonymous,
        }
    }

    async fn execute_once(&self, mut request: Request<Bytes>, mode: ProxyMode) -> Relayed {
        let protocol = Protocol::from_request(&request);
        let base = mode.base_namespace(&self.0.namespace);
        let namespace = match namespace::prepend(base, request.headers_mut()) {
            Ok(namespace) => namespace,
            Err(status) => return errors::from_status(protocol, &status),
        };

        // Disable compression, because the proxy inspects responses.
        request.headers_mut().remove("accept-encoding");
        request.headers_mut().remove("grpc-accept-encoding");

        let plan = match protocol {
            Protocol::Grpc => match grpc::plan(&mut request) {
                Some(plan) => plan,
                None => return errors::compressed(),
            },
            Protocol::Http => http::plan(&mut request),
        };

        let (path, method) = match &plan.http_equivalent {
            Some((method, path)) => (path.as_str(), method.clone()),
            None => (request.uri().path(), request.method().clone()),
        };
        let path = paths::redact_for_log(&namespace::full_path(&namespace, path));

        let caller = self.select_token(&mut request, mode.token, (&path, &method));
        if plan.returns_own_token && caller.is_agent() {
            // Unwrapping the response would reveal the agent's token.
            request.headers_mut().remove(WRAP_TTL);
        }

        let mut exchange = Exchange {
            protocol,
            requested_at: Instant::now(),
            deadline: relogin::deadline(&request),
            request,
            plan,
            caller,
            namespace,
            path,
            method,
            mode,
            keys: None,
        };
        if mode.caches {
            exchange.keys = self.cache_keys(&exchange);
            self.release_renewed_grants(&exchange);
        }

        self.resolve(exchange).await
    }

    async fn resolve(&self, exchange: Exchange) -> Relayed {
        let exchange = Arc::new(exchange);
        let Some((key, path_key)) = exchange.keys else {
            // Revoked entries must be evicted even if the caller disconnects.
            if exchange.plan.revocation.is_some()
                && let Ok(permit) = Arc::clone(&self.0.revocation_slots).try_acquire_owned()
            {
                return self
                    .run_detached(exchange, CallGuard::Revocation(permit))
                    .await;
            }
            return self.forward(&exchange).await;
        };

        // A granted lease has one holder.
        let lookups = if exchange.is_client_grant() {
            0
        } else {
            SHARED_WAITS_MAX
        };
        for _ in 0..lookups {
            if let Some(relayed_response) = self.0.cache.find(&key) {
                debug!(target: cache::LOG, path = exchange.path, "returning cached response");
                return relayed_response;
            }

            match self.0.cache.single_flight.join(key, path_key) {
                FlightRole::First(flight) => {
                    return self.run_detached(exchange, CallGuard::Flight(flight)).await;
                }
                FlightRole::Wait(call) => {
                    match timeout_at(exchange.deadline, wait_for_outcome(call)).await {
                        Ok(FlightOutcome::Cached | FlightOutcome::Failed) => {}
                        Ok(FlightOutcome::Uncacheable) | Err(_) => break,
                    }
                }
                FlightRole::Unshared => break,
            }
        }

        let relayed_response = self.forward(&exchange).await;
        self.cache_response(&exchange, &relayed_response);
        relayed_response
    }

    /// Runs a call in its own task, so that it continues if the caller disconnects.
    async fn run_detached(&self, exchange: Arc<Exchange>, guard: CallGuard) -> Relayed {
        let proxy = self.clone();
        let protocol = exchange.protocol;
        let call = async move {
            let relayed_response = proxy.forward(&exchange).await;
            match guard {
                CallGuard::Flight(flight) => {
                    flight.done(proxy.cache_response(&exchange, &relayed_response))
                }
                CallGuard::Revocation(permit) => drop(permit),
            }
            relayed_response
        };

        let relayed_response = tokio::spawn(call.instrument(Span::current())).await;
        relayed_response.unwrap_or_else(|_| {
            let message = "the request was aborted";
            let status = tenure_edge::listen::error_status(
                Code::Internal,
                "INTERNAL",
                message,
                Applied::Maybe,
            );
            errors::from_status(protocol, &status)
        })
    }

    /// Forwards a request, and evicts the entries that it revoked.
    async fn forward(&self, exchange: &Exchange) -> Relayed {
        let path = &exchange.path;
        let method = &exchange.method;
        if exchange.mode.caches {
            debug!(target: cache::LOG, path, %method, "forwarding request");
        }
        info!(target: PROXY_LOG, path, %method, "forwarding request");

        let client = self.0.clients.borrow().clone();
        let remaining = exchange.deadline.saturating_duration_since(Instant::now());
        let relayed = client.relay(&exchange.request, exchange.plan.repeatable, remaining);
        let to_response =
            |error| errors::from_status(exchange.protocol, &errors::cluster_unreachable(&error));
        let mut relayed_response = relayed.await.unwrap_or_else(to_response);

        if let Some(revocation) = &exchange.plan.revocation
            && may_be_applied(exchange.protocol, &relayed_response)
        {
            self.0
                .cache
                .evict_revoked(revocation, &exchange.namespace, exchange.caller.token());
        }

        if exchange.plan.returns_own_token
            && !exchange.mode.is_internal
            && exchange.caller.leaks_agent_token(&relayed_response.body)
        {
            match exchange.protocol {
                Protocol::Grpc => {
                    grpc::redact_token(exchange.request.uri().path(), &mut relayed_response);
                }
                Protocol::Http => http::redact_token(&mut relayed_response),
            }
        }

        if exchange.mode.caches {
            let miss = HeaderValue::from_static("MISS");
            relayed_response.headers.insert(X_CACHE, miss);
        }

        relayed_response
    }
}
