//! A pool of HTTP/1.1 connections, for a proxy that does not accept HTTP/2.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{TryFutureExt, future::BoxFuture};
use http::{HeaderValue, Request, Response, Uri, Version, header};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector};
use hyper_timeout::TimeoutConnector;
use hyper_util::{
    client::legacy::{Builder, Client, ResponseFuture, connect::HttpConnector},
    rt::{TokioExecutor, TokioIo, TokioTimer},
};
use rustls::{ClientConfig, pki_types::ServerName};
#[cfg(not(unix))]
use tokio::net::TcpStream as UnixStream;
#[cfg(unix)]
use tokio::net::UnixStream;
use tonic::{Status, body::Body, codegen::Service};

use super::{
    USER_AGENT,
    failure::{interrupted, not_sent},
};
use crate::{
    limits::{HTTP1_IDLE_CONNECTIONS_MAX, HTTP1_IDLE_MS_MAX, KEEP_ALIVE_INTERVAL_MS},
    relay::remove_connection_headers,
};

/// How to connect to an address with HTTP/1.1.
#[derive(Clone)]
pub(crate) struct Http1Endpoint {
    pub(crate) origin: Uri,
    pub(crate) socket: Socket,
    pub(crate) connect_timeout: Duration,
}

/// The kind of connection.
#[derive(Clone)]
pub(crate) enum Socket {
    Plaintext,
    /// The TLS configuration, and the name that the certificate must have.
    Tls(Arc<ClientConfig>, ServerName<'static>),
    Unix(PathBuf),
}

pub(super) struct Http1Client {
    origin: Uri,
    pool: Pool,
}

enum Pool {
    Plaintext(Client<HttpConnector, Body>),
    Tls(Client<TimeoutConnector<HttpsConnector<HttpConnector>>, Body>),
    Unix(Client<UnixConnector, Body>),
}

impl Http1Endpoint {
    pub(super) fn client(&self) -> Http1Client {
        // HTTP/1.1 has no pings with which to detect a dead peer.
        let keep_alive = Some(Duration::from_millis(KEEP_ALIVE_INTERVAL_MS));
        let mut tcp = HttpConnector::new();
        tcp.set_keepalive(keep_alive);
        tcp.set_keepalive_interval(keep_alive);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(self.connect_timeout));

        let mut builder = Builder::new(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(Duration::from_millis(HTTP1_IDLE_MS_MAX))
            .pool_max_idle_per_host(HTTP1_IDLE_CONNECTIONS_MAX);

        let pool = match self.socket.clone() {
            Socket::Unix(path) => Pool::Unix(builder.build(UnixConnector(path))),
            Socket::Plaintext => Pool::Plaintext(builder.build(tcp)),
            Socket::Tls(config, name) => {
                tcp.enforce_http(false);
                let name = Arc::new(FixedServerNameResolver::new(name));
                let mut tls = TimeoutConnector::new(HttpsConnector::new(tcp, config, true, name));
                tls.set_connect_timeout(Some(self.connect_timeout));
                Pool::Tls(builder.build(tls))
            }
        };

        Http1Client {
            origin: self.origin.clone(),
            pool,
        }
    }
}

impl Http1Client {
    pub(super) async fn send(&self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        let mut uri = self.origin.clone().into_parts();
        uri.path_and_query = request.uri().path_and_query().cloned();
        *request.uri_mut() = Uri::from_parts(uri).map_err(not_sent)?;
        *request.version_mut() = Version::HTTP_11;

        let user_agent = request.headers_mut().entry(header::USER_AGENT);
        user_agent.or_insert(HeaderValue::from_static(USER_AGENT));

        match self.pool.request(request).await {
            Ok(mut response) => {
                remove_connection_headers(response.headers_mut());
                Ok(response.map(Body::new))
            }
            Err(error) if error.is_connect() => Err(not_sent(error)),
            Err(error) => Err(interrupted(error)),
        }
    }
}

impl Pool {
    fn request(&self, request: Request<Body>) -> ResponseFuture {
        match self {
            Self::Plaintext(client) => client.request(request),
            Self::Unix(client) => client.request(request),
            Self::Tls(client) => client.request(request),
        }
    }
}

#[derive(Clone)]
struct UnixConnector(PathBuf);

impl Service<Uri> for UnixConnector {
    type Response = TokioIo<UnixStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        #[cfg(unix)]
        let connecting = UnixStream::connect(self.0.clone());
        #[cfg(not(unix))]
        let connecting = std::future::ready(Err(io::Error::from(io::ErrorKind::Unsupported)));

        Box::pin(connecting.map_ok(TokioIo::new))
    }
}
