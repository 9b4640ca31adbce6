//! Client and health listeners. Every incoming request passes through their resource limits before
//! any handler sees it. They make no authorization decisions.

mod accept;
mod browser;
mod client_certificate;
mod conn;
mod counting_io;
#[doc(hidden)]
pub mod fuzz;
mod handshake;
mod layers;
mod methods;
mod polling;
mod protocol;
pub mod proxy;
mod shedding;
mod socket;
mod stack;
mod status;
mod tls;
mod upgrade;

use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

pub use accept::DrainOutcome;
pub use browser::{GrpcWebTranslator, is_cross_origin};
pub use conn::{ConnInfo, HealthWatchSlot};
pub use layers::{
    BodyBudget, BoxedService, Deadline, Edge, LimitedStream, OperatorMatcher, RequestId,
    Reservation, ResponseBudget, WriteShare, WriteTicket,
};
pub use methods::Methods;
pub use protocol::{Protocol, is_upload};
pub use shedding::Shedding;
pub use socket::bindable_address;
pub use status::{
    APPLIED_KEY, Applied, ERROR_DOMAIN, error_status, error_status_with_details,
    restore_plain_trailers, without_plain_trailers,
};
pub use tls::{CertificateValidity, TlsError, TlsReload};
pub use upgrade::{Upgrade, UpgradedIo};

use crate::config::{ListenAddress, ListenerConfig, ListenerTls, ProxyTrust};
use crate::limits::EdgeLimits;
use accept::Acceptor;
use browser::TranslateGrpcWeb;
use socket::Socket;

/// An error from opening a listener.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The address could not be bound.
    #[error("failed to listen on {address}: {source}")]
    Bind {
        /// The listener's address.
        address: ListenAddress,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The TLS certificate or key could not be loaded.
    #[error("listener {address}: {source}")]
    Tls {
        /// The listener's address.
        address: ListenAddress,
        /// The underlying error.
        source: TlsError,
    },
}

/// A client listener that is bound but not yet serving.
#[derive(Debug)]
pub struct ClientListener {
    socket: Socket,
    address: ListenAddress,
    tls: Option<TlsReload>,
    limits: EdgeLimits,
    proxies: ProxyTrust,
    shedding: Shedding,
    grpc_web: Option<GrpcWebTranslator>,
}

impl ClientListener {
    /// Binds the address and loads the certificate, so that errors surface at startup.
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
                "TLS IS OFF on this listener (tls_disable): anyone on the network path can \
                 read tokens"
            );
        }

        Ok(Self {
            socket,
            address,
            tls,
            limits: config.limits.clone(),
            proxies: config.proxies.clone(),
            shedding: Shedding::default(),
            grpc_web: None,
        })
    }

    /// Makes the listener ask its clients to reconnect elsewhere whenever `shedding` is active.
    #[must_use]
    pub fn with_shedding(self, shedding: Shedding) -> Self {
        Self { shedding, ..self }
    }

    /// Makes the listener accept same-origin gRPC-Web. Without a translator, it rejects gRPC-Web.
    #[must_use]
    pub fn with_grpc_web(self, translator: GrpcWebTranslator) -> Self {
        let grpc_web = Some(translator);
        Self { grpc_web, ..self }
    }

    /// Returns the bound address, with the actual port.
    pub fn address(&self) -> &ListenAddress {
        &self.address
    }

    /// Duplicates the listener with new limits, so that it can keep accepting while this one
    /// drains.
    pub fn try_clone_with_limits(&self, limits: EdgeLimits) -> std::io::Result<Self> {
        Ok(Self {
            socket: self.socket.try_clone()?,
            address: self.address.clone(),
            tls: self.tls.clone(),
            limits,
            proxies: self.proxies.clone(),
            shedding: self.shedding.clone(),
            grpc_web: self.grpc_web,
        })
    }

    /// Returns the listener's limits.
    pub fn limits(&self) -> &EdgeLimits {
        &self.limits
    }

    /// Returns the handle that reloads the certificate on SIGHUP, or `None` without TLS.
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

/// Serves clients until `stop` is cancelled. It then stops accepting, sends GOAWAY on open
/// connections, waits up to the drain timeout for in-flight calls, and closes the rest.
///
/// `service` is wrapped in the middleware of `stack.rs`. A call's future is dropped when its
/// deadline passes or its client disconnects, so work that must not be interrupted has to run in
/// its own task.
pub fn serve_clients(
    listener: ClientListener,
    service: BoxedService,
    edge: Edge,
    stop: CancellationToken,
) -> BoxFuture<'static, DrainOutcome> {
    let forwarded_for = listener.proxies.forwarded_for.as_ref();
    let stack = stack::client_stack(service, &listener.limits, forwarded_for, &edge);
    let acceptor = Acceptor {
        service: TranslateGrpcWeb::new(stack, listener.grpc_web),
        socket: listener.socket,
        tls: listener.tls,
        limits: listener.limits,
        proxies: listener.proxies,
        shedding: listener.shedding,
        metrics: edge.metrics.listener("client"),
    };
    Box::pin(acceptor.run(stop))
}

/// A plaintext listener that serves only `grpc.health.v1`. Orchestrators probe without TLS, and the
/// responses reveal only three serving statuses.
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

    /// Returns the bound address, with the actual port.
    pub fn address(&self) -> &ListenAddress {
        &self.address
    }
}

/// Serves health checks with small limits until `stop` is cancelled. `health` must expose nothing
/// else.
pub fn serve_health(
    listener: HealthListener,
    health: BoxedService,
    edge: Edge,
    stop: CancellationToken,
) -> BoxFuture<'static, DrainOutcome> {
    let limits = EdgeLimits::health_only();
    let acceptor = Acceptor {
        service: stack::client_stack(health, &limits, None, &edge),
        socket: listener.socket,
        tls: None,
        limits,
        proxies: ProxyTrust::default(),
        shedding: Shedding::default(),
        metrics: edge.metrics.listener("health"),
    };
    Box::pin(acceptor.run(stop))
}

#[cfg(test)]
mod tests;
