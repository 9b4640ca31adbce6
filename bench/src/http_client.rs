//! An HTTP/1.1 client on one keep-alive connection, like OpenBao's own clients.

use std::{net::SocketAddr, sync::Arc};

use bytes::Bytes;
use http::{Method, Request, Response, header::HOST, request::Builder};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use rustls::{ClientConfig, RootCertStore, client::Resumption, crypto::aws_lc_rs};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use serde_json::Value;
use tenure_tests::server_cluster::Outcome;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

/// The address of an HTTP server, and the settings for TLS if it requires that.
#[derive(Clone)]
pub struct HttpEndpoint {
    /// The server's address.
    pub address: SocketAddr,
    /// The result of [`tls_config`].
    pub tls: Option<Arc<ClientConfig>>,
}

/// Returns TLS settings that trust a CA. Each connection does a full handshake, like the first
/// connection of a process.
///
/// # Errors
/// Fails if its certificate is invalid.
pub fn tls_config(ca_pem: &str) -> Outcome<Arc<ClientConfig>> {
    let certificate = CertificateDer::from_pem_slice(ca_pem.as_bytes());
    let mut roots = RootCertStore::empty();
    roots
        .add(certificate.map_err(|error| error.to_string())?)
        .map_err(|error| error.to_string())?;

    // Servers prefer different key exchanges, whose costs differ.
    let mut provider = aws_lc_rs::default_provider();
    provider.kx_groups = vec![aws_lc_rs::kx_group::X25519];

    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

impl HttpEndpoint {
    /// Opens a connection.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub async fn connect(&self) -> Outcome<HttpClient> {
        let address = self.address;
        let connect = async || -> Result<_, Box<dyn std::error::Error>> {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let Some(tls) = self.tls.clone() else {
                return Ok(start(stream).await?);
            };
            let stream = TlsConnector::from(tls).connect(address.ip().into(), stream);
            Ok(start(stream.await?).await?)
        };
        let send = connect().await;
        Ok(HttpClient {
            send: send.map_err(|error| format!("failed to connect to {address}: {error}"))?,
            host: address.to_string(),
        })
    }
}

async fn start(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> hyper::Result<SendRequest<Full<Bytes>>> {
    let (send, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(send)
}

/// An HTTP connection.
pub struct HttpClient {
    send: SendRequest<Full<Bytes>>,
    host: String,
}

impl HttpClient {
    /// Opens a connection without TLS.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub async fn connect(address: SocketAddr) -> Outcome<Self> {
        HttpEndpoint { address, tls: None }.connect().await
    }

    /// Waits until the connection can take a request. Returns false if it was closed.
    pub async fn is_open(&mut self) -> bool {
        self.send.ready().await.is_ok()
    }

    /// Sends a request, and returns the response's status and body.
    ///
    /// # Errors
    /// Fails if the connection fails.
    pub async fn call(
        &mut self,
        method: Method,
        path: &str,
        token: &str,
        body: Bytes,
    ) -> Outcome<(u16, Bytes)> {
        let mut request = Request::builder().method(method).uri(path);
        if !token.is_empty() {
            request = request.header("x-vault-token", token);
        }
        let response = self.exchange(request, body).await?;
        Ok((response.status().as_u16(), response.into_body()))
    }

    /// Sends a request with any headers, and returns the whole response.
    ///
    /// # Errors
    /// Fails if the request is invalid or the connection fails.
    pub async fn exchange(&mut self, request: Builder, body: Bytes) -> Outcome<Response<Bytes>> {
        let request = request
            .header(HOST, &self.host)
            .body(Full::new(body))
            .map_err(|error| error.to_string())?;
        self.send.ready().await.map_err(|error| error.to_string())?;
        let response = self
            .send
            .send_request(request)
            .await
            .map_err(|error| error.to_string())?;
        let (head, body) = response.into_parts();
        let body = body.collect().await.map_err(|error| error.to_string())?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    /// Sends a JSON request and returns the JSON response, or `null` if it is empty.
    ///
    /// # Errors
    /// Fails if the connection fails, the status is not 2xx, or the body is not JSON.
    pub async fn json(
        &mut self,
        method: Method,
        path: &str,
        token: &str,
        body: &Value,
    ) -> Outcome<Value> {
        let sent = match body {
            Value::Null => Bytes::new(),
            body => body.to_string().into(),
        };
        let (status, body) = self.call(method, path, token, sent).await?;
        if !(200..300).contains(&status) {
            return Err(format!("{path}: status {status}"));
        }
        if body.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&body).map_err(|error| format!("{path}: {error}"))
    }

    /// Sends a GET request and returns the body as a string.
    ///
    /// # Errors
    /// Fails if the connection fails or the status is not 200.
    pub async fn get(&mut self, path: &str) -> Outcome<String> {
        let (status, body) = self.call(Method::GET, path, "", Bytes::new()).await?;
        match status {
            200 => Ok(String::from_utf8_lossy(&body).into_owned()),
            status => Err(format!("{path}: status {status}")),
        }
    }
}
