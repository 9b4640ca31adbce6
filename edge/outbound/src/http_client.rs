//! A minimal HTTP/1.1 client with optional TLS. It sends one request per connection and does not
//! follow redirects.
//!
//! Requests and responses are never logged. Buffers owned by this module are zeroized; those of the
//! HTTP and TLS libraries are only freed with the connection.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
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
    Late(Duration),
    /// The TCP connection or TLS handshake failed.
    #[error("failed to connect to {0}: {1}")]
    Connect(String, io::Error),
    /// The connection was interrupted, or the response was not valid HTTP or was too large.
    #[error("the connection was interrupted or the response was invalid")]
    Broken,
}

/// The status and body of a response.
pub type Answer = (StatusCode, Zeroizing<Vec<u8>>);

/// The destination of a request.
pub struct Target {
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
    to: Target,
    request: Request<Full<Bytes>>,
    body_max: usize,
    wait: Duration,
) -> Result<Answer, HttpError> {
    let whole = async {
        let connected = TcpStream::connect(to.addresses.as_slice()).await;
        let failed = |error| HttpError::Connect(to.name.clone(), error);
        let tcp = connected.map_err(&failed)?;
        let Some((config, server)) = to.tls else {
            return send(tcp, request, body_max).await;
        };
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let stream = connector.connect(server, tcp).await.map_err(failed)?;
        send(stream, request, body_max).await
    };
    timeout(wait, whole)
        .await
        .unwrap_or(Err(HttpError::Late(wait)))
}

async fn send<S>(
    stream: S,
    request: Request<Full<Bytes>>,
    body_max: usize,
) -> Result<Answer, HttpError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|_| HttpError::Broken)?;
    let talk = async {
        let answer = sender.send_request(request).await;
        let answer = answer.map_err(|_| HttpError::Broken)?;
        let status = answer.status();
        let body = Limited::new(answer.into_body(), body_max).collect();
        let mut body = body.await.map_err(|_| HttpError::Broken)?.aggregate();
        let mut bytes = Zeroizing::new(vec![0; body.remaining()]);
        body.copy_to_slice(&mut bytes);
        Ok((status, bytes))
    };
    // Drive the connection until the round trip completes.
    tokio::pin!(talk);
    tokio::select! {
        done = &mut talk => done,
        _ = connection => talk.await,
    }
}

/// Loads the system's trusted CA certificates.
pub fn system_authorities() -> RootCertStore {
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
pub fn trusting(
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
