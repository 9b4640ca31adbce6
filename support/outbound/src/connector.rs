//! Opens connections for the HTTP client: applies the egress policy, then connects directly or
//! through a proxy, with optional TLS.

use std::{
    future::ready,
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::Uri;
use hyper_util::{
    client::{
        legacy::connect::{Connected, Connection, HttpConnector, proxy::Tunnel},
        proxy::matcher::Intercept,
    },
    rt::TokioIo,
};
use rustls::{ClientConfig, pki_types::ServerName};
use tenure_url::HttpUrl;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpStream, UnixStream, lookup_host},
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::TlsConnector;
use tower::{BoxError, Service, ServiceExt, service_fn};

use crate::{
    egress::EgressPolicy,
    limits::{
        CONNECT_MS_MAX, CONNECT_SPREAD_MS_MAX, CONNECT_STAGGER_MS_MAX, OUTBOUND_REQUEST_MS_MAX,
        PROXY_LOOKUP_MS_MAX,
    },
};

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// How to connect to a server.
#[derive(Clone)]
pub(crate) struct Connector {
    pub policy: EgressPolicy,
    pub proxy: Option<Intercept>,
    /// A socket to connect to instead of the URL's host.
    pub unix_socket: Option<PathBuf>,
    /// The addresses to connect to instead of those that the URL's host resolves to.
    pub addresses: Option<Vec<IpAddr>>,
    /// `None` means plain HTTP.
    pub tls: Option<Arc<ClientConfig>>,
    /// The name that the certificate must have, if it is not the URL's host.
    pub server_name: Option<String>,
    /// How long sent data may stay unacknowledged before the connection counts as broken.
    #[cfg_attr(target_os = "macos", expect(dead_code, reason = "it needs Linux"))]
    pub ack_timeout: Option<Duration>,
    /// Resolves a host name.
    pub resolve: fn(String) -> BoxFuture<io::Result<Vec<IpAddr>>>,
}

/// Resolves a host name with the system's resolver.
pub(crate) fn resolve(host: String) -> BoxFuture<io::Result<Vec<IpAddr>>> {
    Box::pin(async move { Ok(lookup_host((host, 0)).await?.map(|at| at.ip()).collect()) })
}

impl Connector {
    async fn connect(self, uri: Uri) -> Result<TokioIo<Stream>, BoxError> {
        if let Some(path) = &self.unix_socket {
            return Ok(TokioIo::new(Stream {
                io: Box::new(UnixStream::connect(path).await?),
                is_proxied: false,
            }));
        }

        let url = HttpUrl::parse(&uri.to_string())?;
        let tcp = match &self.proxy {
            None => self.connect_directly(&url).await?,
            Some(proxy) => self.connect_through(proxy, &url).await?,
        };
        let is_proxied = self.proxy.is_some() && self.tls.is_none();
        let io: Box<dyn Io> = match self.tls {
            None => Box::new(tcp),
            Some(config) => {
                let name = self.server_name.unwrap_or_else(|| url.host().to_owned());
                let name = ServerName::try_from(name)?;
                Box::new(TlsConnector::from(config).connect(name, tcp).await?)
            }
        };
        Ok(TokioIo::new(Stream { io, is_proxied }))
    }

    async fn connect_directly(&self, url: &HttpUrl) -> Result<TcpStream, BoxError> {
        let mut addresses = match &self.addresses {
            Some(addresses) => addresses.clone(),
            None => (self.resolve)(url.host().to_owned()).await?,
        };
        addresses.retain(|address| self.policy.allows(*address));
        if addresses.is_empty() {
            return Err(BLOCKED.into());
        }

        self.connect_to_any(&addresses, url.port()).await
    }

    async fn connect_through(
        &self,
        proxy: &Intercept,
        url: &HttpUrl,
    ) -> Result<TcpStream, BoxError> {
        if !self.allows_through_proxy(url).await {
            return Err(BLOCKED.into());
        }

        let proxy_url = HttpUrl::parse(&proxy.uri().to_string())?;
        let addresses = resolve(proxy_url.host().to_owned()).await?;
        let tcp = self.connect_to_any(&addresses, proxy_url.port()).await?;
        if !url.is_tls() {
            return Ok(tcp);
        }

        let mut tcp = Some(TokioIo::new(tcp));
        let connected = service_fn(move |_: Uri| ready(tcp.take().ok_or_else(not_connected)));
        let mut tunnel = Tunnel::new(proxy.uri().clone(), connected);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Ok(tunnel.oneshot(url.uri().clone()).await?.into_inner())
    }

    async fn allows_through_proxy(&self, url: &HttpUrl) -> bool {
        // The lookup could use all of the request's time, and cannot change the result.
        if self.policy == EgressPolicy::Unrestricted {
            return true;
        }

        // Behind a proxy, external names often do not resolve.
        let lookup = (self.resolve)(url.host().to_owned());
        let mut addresses = timeout(Duration::from_millis(PROXY_LOOKUP_MS_MAX), lookup)
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default();
        addresses.extend(url.ip());

        self.policy.allows_through_proxy(url.host(), &addresses)
    }

    /// Returns the first connection that opens. The attempts overlap (RFC 8305), so that an address
    /// that drops packets cannot use all of the request's time.
    async fn connect_to_any(&self, addresses: &[IpAddr], port: u16) -> Result<TcpStream, BoxError> {
        let share_ms = CONNECT_SPREAD_MS_MAX / addresses.len().max(1) as u64;
        let delay = Duration::from_millis(share_ms.min(CONNECT_STAGGER_MS_MAX));
        let mut untried = addresses.iter();
        let mut attempts = JoinSet::new();
        let mut last_error: BoxError = not_connected().into();

        loop {
            if let Some(address) = untried.next() {
                let uri: Uri = format!("tcp://{}", SocketAddr::new(*address, port)).parse()?;
                attempts.spawn(self.tcp_connector().oneshot(uri));
            }

            match timeout(delay, attempts.join_next()).await {
                Ok(Some(attempt)) => match attempt? {
                    Ok(tcp) => return Ok(tcp.into_inner()),
                    Err(error) => last_error = error.into(),
                },
                Ok(None) => return Err(last_error),
                Err(_) => {}
            }
        }
    }

    fn tcp_connector(&self) -> HttpConnector {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(Duration::from_millis(CONNECT_MS_MAX)));
        #[cfg(target_os = "linux")]
        tcp.set_tcp_user_timeout(self.ack_timeout);
        tcp
    }
}

fn not_connected() -> io::Error {
    io::ErrorKind::NotConnected.into()
}

const BLOCKED: &str = "link-local, unspecified and cloud metadata addresses are blocked";

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = BoxError;
    type Future = BoxFuture<Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        // The pool can finish a connection in the background, beyond its request's time limit.
        let time_limit = Duration::from_millis(OUTBOUND_REQUEST_MS_MAX);
        let connecting = timeout(time_limit, self.clone().connect(uri));
        Box::pin(async move { connecting.await? })
    }
}

trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A TCP or TLS connection.
pub(crate) struct Stream {
    io: Box<dyn Io>,
    /// Whether the peer is a proxy that expects absolute URLs.
    is_proxied: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
