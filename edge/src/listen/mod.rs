//! The listeners: what reaches this process from outside passes here, bounded, before anything
//! looks at it. Decides nothing about tokens; knows no service but health.

mod accept;
mod conn;
mod layers;
mod methods;
mod protocol;
pub mod proxy;
mod refusal;
mod socket;
mod stack;
mod tls;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use http::{Extensions, HeaderMap, Request, Response};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;

pub use accept::Drained;
pub use conn::ConnInfo;
pub use layers::{BodyBudget, Deadline, RequestId, Reservation, ResponseBudget};
pub use methods::Methods;
pub use protocol::{Protocol, brings_file};
pub use refusal::{APPLIED_KEY, Applied, ERROR_DOMAIN, refusal, refusal_until};
pub use tls::{TlsError, TlsReload};

use crate::config::{ListenAddress, ListenerConfig, ListenerTls, ProxyTrust};
use crate::limits::EdgeLimits;
use crate::telemetry::Metrics;
use accept::Acceptor;
use socket::Socket;

/// Why a listener could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The address can't be had.
    #[error("listener {address}: {source}")]
    Bind {
        /// The address.
        address: ListenAddress,
        /// What the system said.
        source: std::io::Error,
    },
    /// Certificate and key can't be used.
    #[error("listener {address}: {source}")]
    Tls {
        /// The address.
        address: ListenAddress,
        /// What is wrong with them.
        source: TlsError,
    },
}

/// Tells requests of those who operate the cluster, for whom places are kept on a full node. By default
/// nobody is one.
#[derive(Clone, Default)]
pub struct Operators(Option<Arc<IsOperators>>);

type IsOperators = dyn Fn(&HeaderMap, &Extensions) -> bool + Send + Sync;

impl Operators {
    /// Those of whom `is_one` says so, by the headers and the connection of a request. It is asked only
    /// on a full node, and must not wait.
    pub fn new(is_one: impl Fn(&HeaderMap, &Extensions) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(is_one)))
    }

    fn sent<T>(&self, request: &Request<T>) -> bool {
        let is_one = self.0.as_ref();
        is_one.is_some_and(|is_one| is_one(request.headers(), request.extensions()))
    }
}

impl std::fmt::Debug for Operators {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Operators").finish_non_exhaustive()
    }
}

/// What answers the requests of a listener: any HTTP service, in a box. So the layers around it and the
/// protocols below it are compiled once, here, and not again for each process that listens.
pub type BoxedService = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// What the edge needs from the process.
#[derive(Clone, Debug)]
pub struct Edge {
    /// Where requests and connections are counted.
    pub metrics: Arc<Metrics>,
    /// The methods that exist.
    pub methods: Arc<Methods>,
    /// What the bodies of all calls may hold in memory.
    pub bodies: BodyBudget,
    /// For whom places are kept.
    pub operators: Operators,
    /// How those who speak HTTP are told what was refused in gRPC.
    pub refuse_http: fn(&Status) -> Response<Body>,
}

/// A client listener that is bound and not yet served.
#[derive(Debug)]
pub struct ClientListener {
    socket: Socket,
    address: ListenAddress,
    tls: Option<TlsReload>,
    limits: EdgeLimits,
    proxies: ProxyTrust,
}

impl ClientListener {
    /// Binds the address and loads the certificate, so that a mistake shows at start.
    pub async fn bind(config: &ListenerConfig) -> Result<Self, ListenError> {
        let tls = match &config.tls {
            ListenerTls::Disabled => None,
            ListenerTls::Files(files) => {
                let files = files.clone();
                let loaded = tokio::task::spawn_blocking(move || TlsReload::load(files)).await;
                let tls = loaded.unwrap_or(Err(TlsError::Interrupted));
                Some(tls.map_err(|source| ListenError::Tls {
                    address: config.address.clone(),
                    source,
                })?)
            }
        };
        let (socket, address) = bind(&config.address).await?;
        if tls.is_none() && address.tcp().is_some() {
            tracing::warn!(
                %address,
                "TLS IS OFF on this listener (tls_disable): whoever is on the path reads every token"
            );
        }
        Ok(Self {
            socket,
            address,
            tls,
            limits: config.limits.clone(),
            proxies: config.proxies.clone(),
        })
    }

    /// Where it listens, the port resolved.
    pub fn address(&self) -> &ListenAddress {
        &self.address
    }

    /// The same listener once more, to be served by other limits while this one drains.
    pub fn again(&self, limits: EdgeLimits) -> std::io::Result<Self> {
        Ok(Self {
            socket: self.socket.again()?,
            address: self.address.clone(),
            tls: self.tls.clone(),
            limits,
            proxies: self.proxies.clone(),
        })
    }

    /// The limits that it is served by.
    pub fn limits(&self) -> &EdgeLimits {
        &self.limits
    }

    /// Reloads its certificate (on SIGHUP); none in plain text.
    pub fn tls_reload(&self) -> Option<TlsReload> {
        self.tls.clone()
    }
}

async fn bind(address: &ListenAddress) -> Result<(Socket, ListenAddress), ListenError> {
    let bound = Socket::bind(address).await;
    bound.map_err(|source| ListenError::Bind {
        address: address.clone(),
        source,
    })
}

/// Serves clients until `stop` is cancelled: then no new connection is accepted, the open ones get
/// a GOAWAY, calls in flight have the drain time to end, and what is left is cut.
///
/// The stack of `stack.rs` is put around `service`. When a deadline passes or a client goes away, the future of
/// its call is dropped: what must not stop half-way has to run in a task of its own.
pub fn serve_clients(
    listener: ClientListener,
    service: BoxedService,
    edge: Edge,
    stop: CancellationToken,
) -> BoxFuture<'static, Drained> {
    let acceptor = Acceptor {
        service: stack::client_stack(
            service,
            &listener.limits,
            listener.proxies.forwarded_for.as_ref(),
            &edge,
        ),
        socket: listener.socket,
        tls: listener.tls,
        limits: listener.limits,
        proxies: listener.proxies,
        metrics: edge.metrics.listener("client"),
    };
    Box::pin(acceptor.run(stop))
}

/// A plain-text listener for `grpc.health.v1` and nothing else. (Orchestrators probe
/// without TLS; there is nothing to read here but three yes-or-no answers.)
#[derive(Debug)]
pub struct HealthListener {
    socket: Socket,
    address: ListenAddress,
}

impl HealthListener {
    /// Binds the address.
    pub async fn bind(address: SocketAddr) -> Result<Self, ListenError> {
        let (socket, address) = bind(&ListenAddress::Tcp(address)).await?;
        Ok(Self { socket, address })
    }

    /// Where it listens, the port resolved.
    pub fn address(&self) -> &ListenAddress {
        &self.address
    }
}

/// Serves health checks, which is all that `health` may have, under small limits, until `stop` is
/// cancelled.
pub fn serve_health(
    listener: HealthListener,
    health: BoxedService,
    edge: Edge,
    stop: CancellationToken,
) -> BoxFuture<'static, Drained> {
    let limits = EdgeLimits::health_only();
    let acceptor = Acceptor {
        service: stack::client_stack(health, &limits, None, &edge),
        socket: listener.socket,
        tls: None,
        limits,
        proxies: ProxyTrust::default(),
        metrics: edge.metrics.listener("health"),
    };
    Box::pin(acceptor.run(stop))
}

#[cfg(test)]
mod tests;
