//! Proxies services' HTTP and gRPC requests to the cluster, optionally adding the auto-auth token.
//! It makes no authorization decisions: the cluster authorizes each request with its token.

mod api;
mod caching;
mod caller;
pub mod config;
mod grpc;
mod http;
mod keys;
mod listener;
mod paths;
mod plan;
mod refusal;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use ::http::{HeaderValue, Method, Request, Response, StatusCode};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use tenure_client::Relayed;
use tenure_edge::listen::{Applied, Deadline, Protocol};
use tenure_edge::telemetry::Metrics;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, body::Body};
use tracing::{Instrument, Span, debug, info};

use self::caching::may_be_done;
use self::caller::Caller;
use self::config::{ProxyConfig, TokenUse};
pub use self::keys::TABLES;
pub use self::listener::Listeners;
use self::plan::Plan;
pub(crate) use self::refusal::http_status;
use crate::cache::{self, Cache, Key, Outcome, Turn, kept::X_CACHE, outcome_of};
use crate::lifetimes::Lifetimes;
use crate::limits::{
    FORWARD_MS_MAX, SHARED_CALLS_MAX, SHARED_WAITS_MAX, TEMPLATE_ANSWER_BYTES_MAX,
};
use crate::session::{Clients, Sessions};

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
    cache: Arc<Cache>,
    /// The mode for requests from listeners.
    usual: Manner,
    /// The unary gRPC methods.
    unary: HashSet<String>,
    /// Limits revocations that continue after their caller disconnects.
    places: Arc<Semaphore>,
}

/// How a request is proxied.
#[derive(Clone, Copy, Debug)]
struct Manner {
    token: TokenUse,
    caches: bool,
    /// Whether non-renewable leases are tracked too, so that templates learn of their expiry.
    follows_all: bool,
}

/// A request being proxied.
struct Exchange {
    protocol: Protocol,
    request: Request<Bytes>,
    plan: Plan,
    caller: Caller,
    /// The path and method to log. For gRPC, these are the HTTP equivalents if known.
    path: String,
    method: Method,
    asked_at: Instant,
    until: Instant,
    manner: Manner,
    /// The cache keys of the request and of its path, if it is cacheable.
    keys: Option<(Key, Key)>,
}

/// A guard that a detached call holds, which limits the number of such calls.
enum Hold {
    /// Other requests wait for this call.
    Lead(cache::Lead),
    /// The call is a revocation.
    Place(OwnedSemaphorePermit),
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
        Ok(Self(Arc::new(Shared {
            clients,
            sessions,
            cache: Arc::new(Cache::new(metrics, lifetimes)?),
            usual: Manner {
                token: config.token,
                caches: config.caches,
                follows_all: false,
            },
            unary: grpc::unary_methods(),
            places: Arc::new(Semaphore::new(SHARED_CALLS_MAX)),
        })))
    }

    /// Returns the cache.
    pub(crate) fn cache(&self) -> &Arc<Cache> {
        &self.0.cache
    }

    /// Subscribes to the lease IDs and token accessors from [`Self::execute_internal`] that have
    /// expired or been revoked.
    pub fn lease_ends(&self) -> broadcast::Receiver<Arc<str>> {
        self.0.cache.lease_ends()
    }

    /// Executes one of the agent's own `/v1/…` requests, with the auto-auth token unless it has
    /// one. It always uses the cache, so that templates share leases with other clients.
    pub async fn answer(&self, request: Request<Bytes>) -> Response<Bytes> {
        let manner = Manner {
            token: TokenUse::WhereNone,
            caches: true,
            follows_all: true,
        };
        let response = self.carry_out(request, manner).await.into_response();
        let (head, body) = response.into_parts();
        match Limited::new(body, TEMPLATE_ANSWER_BYTES_MAX)
            .collect()
            .await
        {
            Ok(body) => Response::from_parts(head, body.to_bytes()),
            Err(_) => {
                let message = "the response is too large or was interrupted";
                let refused = refusal::json(StatusCode::BAD_GATEWAY, message);
                let mut response = Response::new(refused.body);
                *response.status_mut() = refused.status;
                response
            }
        }
    }

    /// Serves a request whose body has been read.
    async fn serve(&self, request: Request<Bytes>) -> Response<Body> {
        let protocol = Protocol::of(&request);
        let answer = self.carry_out(request, self.0.usual).await;
        refusal::response(protocol, answer)
    }

    /// Forwards a request with a streaming body or response.
    async fn stream(&self, mut request: Request<Body>) -> Response<Body> {
        let protocol = Protocol::of(&request);
        let (path, method) = (
            paths::logged(request.uri().path()),
            request.method().clone(),
        );
        self.receive(&mut request, self.0.usual.token, (&path, &method));
        info!(target: PROXY_LOG, path, %method, "forwarding request");
        let client = self.0.clients.borrow().clone();
        match client.relay_stream(request).await {
            Ok(mut response) => {
                if protocol == Protocol::Http {
                    let code = refusal::code_of(response.status());
                    response.extensions_mut().insert(code);
                }
                response
            }
            Err(error) => {
                let refused = refusal::said(protocol, &refusal::unanswered(&error));
                refusal::response(protocol, refused)
            }
        }
    }

    /// Logs a request and selects its token, setting the auto-auth token's header if needed.
    fn receive<T>(
        &self,
        request: &mut Request<T>,
        token: TokenUse,
        (path, method): (&str, &Method),
    ) -> Caller {
        info!(target: LOG, path, %method, "received request");
        let own = caller::own_token(request.headers());
        let session = match (token, &own) {
            (TokenUse::Never, _) | (TokenUse::WhereNone, Some(_)) => None,
            (TokenUse::WhereNone, None) | (TokenUse::Always, _) => self.0.sessions.borrow().clone(),
        };
        match (session, own) {
            (Some(session), _) => {
                debug!(target: LOG, path, %method, "using auto auth token");
                caller::show(request.headers_mut(), &session.token);
                Caller::Agent(session)
            }
            (None, Some(_)) if token == TokenUse::Always => {
                caller::hide(request.headers_mut());
                Caller::Nobody
            }
            (None, Some(own)) => Caller::Own(own),
            (None, None) => Caller::Nobody,
        }
    }

    async fn carry_out(&self, mut request: Request<Bytes>, manner: Manner) -> Relayed {
        let protocol = Protocol::of(&request);
        // Disable compression, because the proxy inspects responses.
        request.headers_mut().remove("accept-encoding");
        request.headers_mut().remove("grpc-accept-encoding");
        let plan = match protocol {
            Protocol::Grpc => match grpc::plan(&mut request) {
                Some(plan) => plan,
                None => return refusal::compressed(),
            },
            Protocol::Http => http::plan(&mut request),
        };
        let (path, method) = match &plan.over_http {
            Some((method, path)) => (paths::logged(path), method.clone()),
            None => (
                paths::logged(request.uri().path()),
                request.method().clone(),
            ),
        };
        let caller = self.receive(&mut request, manner.token, (&path, &method));
        if plan.tells_own_token && caller.is_agent() {
            // Unwrapping the response would reveal the agent's token.
            request.headers_mut().remove(WRAP_TTL);
        }
        let deadline = request.extensions().get::<Deadline>();
        let asked_at = Instant::now();
        let latest = asked_at + Duration::from_millis(FORWARD_MS_MAX);
        let mut exchange = Exchange {
            protocol,
            asked_at,
            until: deadline.map_or(latest, |deadline| deadline.0.min(latest)),
            request,
            plan,
            caller,
            path,
            method,
            manner,
            keys: None,
        };
        if manner.caches {
            exchange.keys = self.keys_of(&exchange);
        }
        self.resolve(exchange).await
    }

    async fn resolve(&self, exchange: Exchange) -> Relayed {
        let exchange = Arc::new(exchange);
        let Some((key, path_key)) = exchange.keys else {
            // Revoked entries must be evicted even if the caller disconnects.
            if exchange.plan.ends.is_some()
                && let Ok(place) = Arc::clone(&self.0.places).try_acquire_owned()
            {
                return self.undisturbed(exchange, Hold::Place(place)).await;
            }
            return self.forward(&exchange).await;
        };
        for _ in 0..SHARED_WAITS_MAX {
            if let Some(answer) = self.0.cache.find(&key) {
                debug!(target: cache::LOG, path = exchange.path, "returning cached response");
                return answer;
            }
            match self.0.cache.sharing.turn(key, path_key) {
                Turn::First(lead) => return self.undisturbed(exchange, Hold::Lead(lead)).await,
                Turn::Wait(call) => match timeout_at(exchange.until, outcome_of(call)).await {
                    Ok(Outcome::Kept | Outcome::Failed) => {}
                    Ok(Outcome::Plain) | Err(_) => break,
                },
                Turn::Alone => break,
            }
        }
        let answer = self.forward(&exchange).await;
        self.keep(&exchange, &answer);
        answer
    }

    /// Runs a call in its own task, so that it continues if the caller disconnects.
    async fn undisturbed(&self, exchange: Arc<Exchange>, hold: Hold) -> Relayed {
        let (proxy, protocol) = (self.clone(), exchange.protocol);
        let call = async move {
            let answer = proxy.forward(&exchange).await;
            match hold {
                Hold::Lead(lead) => lead.done(proxy.keep(&exchange, &answer)),
                Hold::Place(place) => drop(place),
            }
            answer
        };
        let answer = tokio::spawn(call.instrument(Span::current())).await;
        answer.unwrap_or_else(|_| {
            let message = "the request was aborted";
            let status =
                tenure_edge::listen::refusal(Code::Internal, "INTERNAL", message, Applied::Maybe);
            refusal::said(protocol, &status)
        })
    }

    /// Forwards a request, and evicts the entries that it revoked.
    async fn forward(&self, exchange: &Exchange) -> Relayed {
        let (path, method) = (&exchange.path, &exchange.method);
        if exchange.manner.caches {
            debug!(target: cache::LOG, path, %method, "forwarding request");
        }
        info!(target: PROXY_LOG, path, %method, "forwarding request");
        let client = self.0.clients.borrow().clone();
        let left = exchange.until.saturating_duration_since(Instant::now());
        let relayed = client.relay(&exchange.request, exchange.plan.repeatable, left);
        let unanswered = |error| refusal::said(exchange.protocol, &refusal::unanswered(&error));
        let mut answer = relayed.await.unwrap_or_else(unanswered);
        if let Some(ends) = &exchange.plan.ends
            && may_be_done(exchange.protocol, &answer)
        {
            self.0.cache.end(ends, exchange.caller.token());
        }
        if exchange.plan.tells_own_token && exchange.caller.agents_token_is_in(&answer.body) {
            match exchange.protocol {
                Protocol::Grpc => {
                    grpc::without_token(exchange.request.uri().path(), &mut answer);
                }
                Protocol::Http => http::without_token(&mut answer),
            }
        }
        if exchange.manner.caches {
            let miss = HeaderValue::from_static("MISS");
            answer.headers.insert(X_CACHE, miss);
        }
        answer
    }
}
