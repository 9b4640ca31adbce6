//! A minimal HTTP/1.1 client with optional TLS. It sends one request per connection and does not
//! follow redirects.
//!
//! Requests and responses are never logged. Buffers owned by this module are zeroized; those of the
//! HTTP and TLS libraries are only freed with the connection.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Collected, Full, Limited};
use hyper_util::rt::TokioIo;
use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};
use zeroize::Zeroizing;

/// An error from an HTTP request. It never quotes the request.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The request timed out.
    #[error("request timed out after {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The TCP connection or TLS handshake failed.
    #[error("failed to connect to {0}: {1}")]
    Connect(String, io::Error),
    /// The connection was interrupted, or the response was not valid HTTP or was too large.
    #[error("the connection was interrupted or the response was invalid")]
    Interrupted,
}

/// The status and body of a response.
pub type StatusAndBody = (StatusCode, Zeroizing<Vec<u8>>);

/// The destination of a request.
pub struct HttpTarget {
    /// The `host:port` to use in error messages.
    pub name: String,
    /// The addresses to try, in order.
    pub addresses: Vec<SocketAddr>,
    /// The TLS configuration and the expected server name. `None` means plain HTTP.
    pub tls: Option<(ClientConfig, ServerName<'static>)>,
}

/// Sends a request and reads a response of at most `body_max` bytes, all within `time_limit`.
///
/// # Errors
/// No complete response arrived. An HTTP error status is not an error.
pub async fn exchange(
    target: HttpTarget,
    request: Request<Full<Bytes>>,
    body_max: usize,
    time_limit: Duration,
) -> Result<StatusAndBody, HttpError> {
    let response = round_trip(target, request, body_max, time_limit).await?;
    let status = response.status();
    let mut body = response.into_body().aggregate();
    let mut bytes = Zeroizing::new(vec![0; body.remaining()]);
    body.copy_to_slice(&mut bytes);
    Ok((status, bytes))
}

/// Like [`exchange`], but also returns the headers, and does not copy or zeroize the body.
pub(crate) async fn round_trip(
    target: HttpTarget,
    request: Request<Full<Bytes>>,
    body_max: usize,
    time_limit: Duration,
) -> Result<Response<Collected<Bytes>>, HttpError> {
    let attempt = async {
        let connected = TcpStream::connect(target.addresses.as_slice()).await;
        let connect_error = |error| HttpError::Connect(target.name.clone(), error);
        let tcp = connected.map_err(&connect_error)?;
        let Some((config, server)) = target.tls else {
            return send(tcp, request, body_max).await;
        };
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let stream = connector
            .connect(server, tcp)
            .await
            .map_err(connect_error)?;
        send(stream, request, body_max).await
    };
    timeout(time_limit, attempt)
        .await
        .unwrap_or(Err(HttpError::Timeout(time_limit)))
}

async fn send<S>(
    stream: S,
    request: Request<Full<Bytes>>,
    body_max: usize,
) -> Result<Response<Collected<Bytes>>, HttpError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|_| HttpError::Interrupted)?;
    let round_trip = async {
        let response = sender.send_request(request).await;
        let (head, body) = response.map_err(|_| HttpError::Interrupted)?.into_parts();
        let body = Limited::new(body, body_max).collect();
        let body = body.await.map_err(|_| HttpError::Interrupted)?;
        Ok(Response::from_parts(head, body))
    };
    // Drive the connection until the round trip completes.
    tokio::pin!(round_trip);
    tokio::select! {
        done = &mut round_trip => done,
        _ = connection => round_trip.await,
    }
}

/// Loads the system's trusted CA certificates.
pub fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    let found = rustls_native_certs::load_native_certs();
    let (_, _) = roots.add_parsable_certificates(found.certs);
    roots
}

/// Starts a TLS client configuration that trusts `roots`. The caller adds a client certificate, if
/// any.
///
/// # Errors
/// `roots` is empty.
pub fn client_config_builder(
    roots: RootCertStore,
) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>, String> {
    if roots.is_empty() {
        return Err("no CA certificates are available to verify the server".to_owned());
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    Ok(config.with_root_certificates(roots))
}
