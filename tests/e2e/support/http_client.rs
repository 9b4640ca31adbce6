//! A minimal HTTP/1.1 client with one keep-alive connection. Tests control every byte that it
//! sends.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use serde_json::Value;
use tenure_tests::server_cluster::ServerCluster;
use tenure_tests::time_limit;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

use crate::TestResult;

/// Only a hung node takes longer than this to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest response that the tests expect.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A connection, and the token to send with its requests.
pub struct Http {
    stream: Box<dyn Stream>,
    token: Option<String>,
    namespace: String,
    buffered: Vec<u8>,
    /// The server's address and TLS settings, if the client can reconnect.
    server: Option<(SocketAddr, Option<TlsConnector>)>,
    /// Whether the last response said that the node is closing the connection.
    is_closing: bool,
}

/// An HTTP response. `head` holds the status line and headers in lower case.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub head: String,
    pub body: String,
    original_head: String,
}

impl HttpResponse {
    /// Returns the first value of a header, in its original case.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.original_head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Returns the body as JSON, or `null` if it is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or(Value::Null)
    }

    /// Returns the string at a JSON pointer in the body.
    #[track_caller]
    pub fn text(&self, pointer: &str) -> TestResult<String> {
        let found = self.json();
        let found = found.pointer(pointer).and_then(Value::as_str);
        Ok(found.ok_or_else(|| format!("no {pointer} in {self:?}"))?.to_owned())
    }

    /// Fails unless the response has this status.
    #[track_caller]
    pub fn must_be(self, status: u16) -> TestResult<Self> {
        ensure!(self.status == status, "expected status {status}: {self:?}");
        Ok(self)
    }
}

impl Http {
    /// Connects to a node over TLS.
    pub async fn connect(cluster: &ServerCluster, index: usize, token: &str) -> TestResult<Self> {
        let address = cluster.node(index)?.api;
        let tcp = TcpStream::connect(address).await?;
        Self::over_tls(cluster, tcp, token).await
    }

    /// Connects to any server with a certificate from the cluster's CA.
    pub async fn connect_to(
        cluster: &ServerCluster,
        address: SocketAddr,
        token: &str,
    ) -> TestResult<Self> {
        let tcp = TcpStream::connect(address).await?;
        Self::over_tls(cluster, tcp, token).await
    }

    /// Connects to a node from the given local address.
    pub async fn connect_from(
        cluster: &ServerCluster,
        source: [u8; 4],
        index: usize,
        token: &str,
    ) -> TestResult<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((source, 0).into())?;
        let tcp = socket.connect(cluster.node(index)?.api).await?;
        Self::over_tls(cluster, tcp, token).await
    }

    async fn over_tls(cluster: &ServerCluster, tcp: TcpStream, token: &str) -> TestResult<Self> {
        let address = tcp.peer_addr()?;
        let mut roots = rustls::RootCertStore::empty();
        let ca = CertificateDer::from_pem_slice(cluster.ca.pem().as_bytes());
        roots.add(ca?)?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let name = ServerName::IpAddress(address.ip().into());
        let connector = TlsConnector::from(Arc::new(config));
        let tls = connector.connect(name, tcp).await?;
        let protocol = tls.get_ref().1.alpn_protocol().map(<[u8]>::to_vec);
        if protocol.as_deref() != Some(b"http/1.1") {
            bail!("ALPN chose {protocol:?}");
        }
        Ok(Self { server: Some((address, Some(connector))), ..Self::from_stream(tls, token) })
    }

    /// Connects without TLS.
    pub async fn plain(address: SocketAddr, token: &str) -> TestResult<Self> {
        let tcp = TcpStream::connect(address).await?;
        Ok(Self { server: Some((address, None)), ..Self::from_stream(tcp, token) })
    }

    /// Connects to a Unix socket.
    pub async fn unix(path: &Path, token: &str) -> TestResult<Self> {
        let unix = UnixStream::connect(path).await?;
        Ok(Self::from_stream(unix, token))
    }

    fn from_stream(stream: impl Stream + 'static, token: &str) -> Self {
        Self {
            stream: Box::new(stream),
            token: (!token.is_empty()).then(|| token.to_owned()),
            namespace: String::new(),
            buffered: Vec::new(),
            server: None,
            is_closing: false,
        }
    }

    /// Returns the connection, for another protocol to use.
    pub fn into_stream(self) -> Box<dyn Stream> {
        self.stream
    }

    /// Opens a new connection. A node closes its client connections one second after it is sealed
    /// or loses its quorum.
    pub async fn reconnect(&mut self) -> TestResult {
        let (address, connector) = self.server.clone().ok_or("the client cannot reconnect")?;
        let tcp = TcpStream::connect(address).await?;
        self.stream = match connector {
            Some(connector) => {
                let name = ServerName::IpAddress(address.ip().into());
                Box::new(connector.connect(name, tcp).await?)
            }
            None => Box::new(tcp),
        };
        self.buffered.clear();
        self.is_closing = false;
        Ok(())
    }

    /// Sets the token for later requests. An empty string sends none.
    pub fn with_token(&mut self, token: &str) -> &mut Self {
        self.token = (!token.is_empty()).then(|| token.to_owned());
        self
    }

    /// Sets the namespace header of later calls of [`Self::request`]. An empty string sends none.
    pub fn in_namespace(&mut self, namespace: &str) -> &mut Self {
        namespace.clone_into(&mut self.namespace);
        self
    }

    /// Sends a GET request, which must return 200.
    pub async fn read(&mut self, path: &str) -> TestResult<HttpResponse> {
        let response = self.request("GET", path, "").await?;
        ensure!(response.status == 200, "GET {path}: {response:?}");
        Ok(response)
    }

    /// Sends a POST request, which must succeed.
    pub async fn write(&mut self, path: &str, body: Value) -> TestResult<HttpResponse> {
        let response = self.request("POST", path, &body.to_string()).await?;
        ensure!(response.status < 300, "POST {path}: {response:?}");
        Ok(response)
    }

    /// Sends a request for a path under `/v1/`.
    pub async fn request(
        &mut self,
        method: &str,
        path: &str,
        body: &str,
    ) -> TestResult<HttpResponse> {
        let mut headers = match &self.token {
            Some(token) => format!("x-vault-token: {token}\r\n"),
            None => String::new(),
        };
        if !self.namespace.is_empty() {
            headers.extend(["x-vault-namespace: ", &self.namespace, "\r\n"]);
        }

        self.send(method, &format!("/v1/{path}"), &headers, body).await
    }

    /// Sends a request with custom headers, each terminated by CRLF. Does not add the token.
    pub async fn send(
        &mut self,
        method: &str,
        target: &str,
        headers: &str,
        body: &str,
    ) -> TestResult<HttpResponse> {
        if self.is_closing {
            self.reconnect().await?;
        }
        let length = match body {
            "" => String::new(),
            body => format!("content-length: {}\r\n", body.len()),
        };
        let request =
            format!("{method} {target} HTTP/1.1\r\nhost: localhost\r\n{headers}{length}\r\n{body}");
        self.send_raw(request.as_bytes(), method == "HEAD").await
    }

    /// Sends raw bytes and returns the response.
    pub async fn send_raw(&mut self, bytes: &[u8], without_body: bool) -> TestResult<HttpResponse> {
        let exchange = async {
            self.stream.write_all(bytes).await?;
            self.stream.flush().await?;
            self.read_response(without_body).await
        };
        let result = tokio::time::timeout(time_limit(RESPONSE_TIMEOUT), exchange).await;
        result.map_err(|_| "timed out waiting for the response".to_owned())?
    }

    /// Sends the head of a request, including the token. The caller sends the body.
    pub async fn send_head(&mut self, method: &str, target: &str, headers: &str) -> TestResult {
        let token = self.token.clone().unwrap_or_default();
        let head = format!(
            "{method} {target} HTTP/1.1\r\nhost: localhost\r\nx-vault-token: {token}\r\n{headers}\r\n"
        );
        Ok(self.stream.write_all(head.as_bytes()).await?)
    }

    /// Downloads a file of any size, and closes the connection.
    pub async fn download(&mut self, target: &str) -> TestResult<Vec<u8>> {
        self.send_head("GET", target, "connection: close\r\n").await?;
        self.stream.flush().await?;
        let mut received = Vec::new();
        self.stream.read_to_end(&mut received).await?;
        let end = received.windows(4).position(|window| window == b"\r\n\r\n");
        let body = received.split_off(end.ok_or("no head")? + 4);
        let head = String::from_utf8_lossy(&received).to_lowercase();
        let is_file = head.starts_with("http/1.1 200") && head.contains("application/octet-stream");
        ensure!(is_file, "{head}");
        if head.contains("transfer-encoding: chunked") { decode_chunked(&body) } else { Ok(body) }
    }

    /// Uploads a file of any size and returns the response.
    pub async fn upload(
        &mut self,
        method: &str,
        target: &str,
        file: &[u8],
    ) -> TestResult<HttpResponse> {
        let length = format!("content-length: {}\r\n", file.len());
        self.send_head(method, target, &length).await?;
        // A node may reject the upload before it has read all of it.
        let _ = self.stream.write_all(file).await;
        let _ = self.stream.flush().await;
        let result =
            tokio::time::timeout(time_limit(RESPONSE_TIMEOUT), self.read_response(false)).await;
        result.map_err(|_| "timed out waiting for the response".to_owned())?
    }

    async fn read_response(&mut self, without_body: bool) -> TestResult<HttpResponse> {
        let head = loop {
            let end = self.buffered.windows(4).position(|w| w == b"\r\n\r\n");
            if let Some(end) = end {
                break self.buffered.drain(..end + 4).collect::<Vec<u8>>();
            }
            self.fill_buffer().await?;
        };
        let original_head = String::from_utf8(head)?;
        let head = original_head.to_lowercase();
        self.is_closing = head.contains("\r\nconnection: close\r\n");
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        let status = status.ok_or_else(|| format!("no status: {head}"))?;
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let length = length.map_or(Ok(0), |length| length.trim().parse::<usize>());
        let length = if without_body { 0 } else { length? };
        while self.buffered.len() < length {
            self.fill_buffer().await?;
        }
        let body = self.buffered.drain(..length).collect();
        Ok(HttpResponse { status, head, body: String::from_utf8(body)?, original_head })
    }

    async fn fill_buffer(&mut self) -> TestResult {
        let mut buffer = vec![0; 16 << 10];
        let count = self.stream.read(&mut buffer).await?;
        if count == 0 {
            bail!("the connection was closed");
        }
        self.buffered.extend_from_slice(&buffer[..count]);
        if self.buffered.len() > RESPONSE_BYTES_MAX {
            bail!("the response is too large");
        }
        Ok(())
    }
}

/// Decodes a body with chunked transfer encoding.
fn decode_chunked(mut body: &[u8]) -> TestResult<Vec<u8>> {
    let mut decoded = Vec::new();
    loop {
        let end = body.windows(2).position(|window| window == b"\r\n");
        let (length, rest) = body.split_at(end.ok_or("no chunk")?);
        let length = usize::from_str_radix(&String::from_utf8_lossy(length), 16)?;
        if length == 0 {
            return Ok(decoded);
        }
        decoded.extend_from_slice(rest.get(2..2 + length).ok_or("truncated chunk")?);
        body = rest.get(4 + length..).ok_or("chunk without a terminator")?;
    }
}
