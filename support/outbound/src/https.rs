//! Sends requests to external services, with time and size limits. Redirects are not followed.
//!
//! Requests and responses are never logged. Buffers owned by this module are zeroized; those of the
//! HTTP and TLS libraries are only freed with the connection.

use std::{
    collections::HashMap,
    error::Error,
    net::IpAddr,
    sync::{Arc, LazyLock, Mutex, PoisonError},
    time::{Duration, Instant},
};

use bytes::{Buf, Bytes};
use http::{HeaderValue, Request, Response, header::PROXY_AUTHORIZATION};
use http_body_util::{BodyExt, Collected, Full, LengthLimitError, Limited};
use hyper_util::{
    client::legacy::{Client, connect::capture_connection},
    rt::{TokioExecutor, TokioTimer},
};
use rustls::ClientConfig;
use tenure_core::outbound::HttpsRequest;
use tenure_tls::{ServerVerifier, client_config_builder};
use tenure_url::HttpUrl;
use tokio::time::timeout;
use zeroize::Zeroizing;

pub use crate::egress::{EgressPolicy, is_allowed_address};
use crate::{
    connector::{Connector, resolve},
    limits::{
        OUTBOUND_REQUEST_MS_MAX, OUTBOUND_RESPONSE_BYTES_MAX, POOL_ACK_MS_MAX, POOL_AGE_MS_MAX,
        POOL_IDLE_CONNECTIONS_MAX, POOL_IDLE_MS_MAX,
    },
    proxy::proxy_for,
};

#[cfg(test)]
mod tests;

/// Whether a request may use a pooled connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Delivery {
    /// The request gets a connection of its own, and is never sent twice.
    AtMostOnce,
    /// The request is harmless to repeat, so it may use a pooled connection. The server may have
    /// closed that connection, so if it breaks, the request is sent once more on a new one.
    Repeatable,
}

/// A request failed without a response.
#[derive(Debug)]
pub struct SendError {
    /// The error message. It never quotes the request.
    pub problem: String,
    /// Whether the request may have reached the server.
    pub was_sent: bool,
    /// Whether a response arrived, but exceeded the size limit.
    pub is_too_large: bool,
}

impl From<String> for SendError {
    fn from(problem: String) -> Self {
        Self {
            problem,
            was_sent: false,
            is_too_large: false,
        }
    }
}

/// The status and body of a response.
pub type StatusAndBody = (u16, Zeroizing<Vec<u8>>);

/// A response with its headers and its whole body.
pub type FullResponse = Response<Zeroizing<Vec<u8>>>;

/// Sends a request and returns the response, whatever its status. A `Host` header in the request
/// overrides the one derived from the URL.
///
/// # Errors
/// The URL is invalid or not allowed by `policy`, or no complete response arrived.
pub async fn request(
    outgoing: &HttpsRequest,
    policy: EgressPolicy,
    delivery: Delivery,
    time_limit: Duration,
) -> Result<StatusAndBody, SendError> {
    let client = HttpClient::shared(&outgoing.url, &outgoing.ca_certs, policy)?;
    client.request(outgoing, delivery, time_limit).await
}

/// Like [`request`], but also returns the response's headers, and reads up to `body_max` bytes.
///
/// # Errors
/// See [`request`].
pub async fn request_with_headers(
    outgoing: &HttpsRequest,
    policy: EgressPolicy,
    delivery: Delivery,
    body_max: usize,
    time_limit: Duration,
) -> Result<FullResponse, SendError> {
    let client = HttpClient::shared(&outgoing.url, &outgoing.ca_certs, policy)?;
    let response = client.request_with_headers(outgoing, delivery, body_max, time_limit);
    response.await
}

/// Returns the time limit for one attempt of a request that must finish by `deadline`.
pub fn request_timeout(deadline: tokio::time::Instant) -> Duration {
    let remaining = deadline.saturating_duration_since(tokio::time::Instant::now());
    remaining.min(Duration::from_millis(OUTBOUND_REQUEST_MS_MAX))
}

/// A client for one server.
#[derive(Clone)]
pub struct HttpClient {
    /// The server, and its proxy if any, for error messages.
    name: String,
    /// The credentials for the proxy of a plain HTTP server, which every request carries.
    proxy_credentials: Option<HeaderValue>,
    pooled: Client<Connector, Full<Bytes>>,
    unpooled: Client<Connector, Full<Bytes>>,
}

impl HttpClient {
    /// Creates a client for the server of `url`, with its own TLS settings. `server_name` is the
    /// name that the certificate must have, if it is not the URL's host.
    ///
    /// # Errors
    /// The URL or the proxy is invalid or not allowed, or `tls` fails.
    pub fn new(
        url: &HttpUrl,
        policy: EgressPolicy,
        tls: impl FnOnce() -> Result<ClientConfig, String>,
        server_name: Option<String>,
    ) -> Result<Self, String> {
        if policy == EgressPolicy::HttpsOnly && !url.is_tls() {
            return Err("the URL must start with https://".to_owned());
        }
        let connector = Connector {
            policy,
            proxy: match policy {
                EgressPolicy::Metadata => None,
                _ => proxy_for(url, |name| std::env::var(name).ok())?,
            },
            tls: url.is_tls().then(tls).transpose()?.map(Arc::new),
            server_name,
            unix_socket: None,
            addresses: None,
            ack_timeout: None,
            resolve,
        };
        Ok(Self::with_connector(url, connector))
    }

    /// Creates a client for a server that the user named. It trusts the CA certificates in `ca`, or
    /// the system's if that is empty. `identity` is a client certificate and its key. All are PEM.
    /// With `trusts_loopback`, it accepts any certificate on a direct connection to this machine.
    ///
    /// # Errors
    /// The proxy, a certificate or the key is invalid.
    pub fn with_pem(
        url: &HttpUrl,
        ca: &[u8],
        identity: Option<(&[u8], &[u8])>,
        server_name: Option<String>,
        trusts_loopback: bool,
    ) -> Result<Self, String> {
        let is_direct = proxy_for(url, |name| std::env::var(name).ok())?.is_none();

        let tls = || {
            let verifier = if trusts_loopback && is_direct && url.connects_to_loopback() {
                ServerVerifier::accepting_any_certificate()
            } else {
                ServerVerifier::new(ca)?
            };

            let config = client_config_builder(verifier)?;
            let Some((certificate, key)) = identity else {
                return Ok(config.with_no_client_auth());
            };
            let chain = tenure_pem::certificates(certificate)
                .map_err(|error| format!("invalid client certificate: {error}"))?;
            let key = tenure_pem::private_key(key)
                .map_err(|error| format!("invalid client key: {error}"))?;
            config
                .with_client_auth_cert(chain, key)
                .map_err(|error| format!("invalid client certificate or key: {error}"))
        };
        Self::new(url, EgressPolicy::Unrestricted, tls, server_name)
    }

    /// Creates a client that sends its requests for `url` to the Unix socket at `path`.
    pub fn for_unix_socket(url: &HttpUrl, path: &str) -> Self {
        let connector = Connector {
            policy: EgressPolicy::Unrestricted,
            proxy: None,
            unix_socket: Some(path.into()),
            addresses: None,
            tls: None,
            server_name: None,
            ack_timeout: None,
            resolve,
        };

        Self {
            name: format!("unix://{path}"),
            ..Self::with_connector(url, connector)
        }
    }

    /// Creates a client that connects directly to one of `addresses`, and accepts any certificate.
    /// It is for fetching a proof from a server that may have no certificate yet.
    ///
    /// # Errors
    /// TLS cannot be set up.
    pub fn unverified(url: &HttpUrl, addresses: Vec<IpAddr>) -> Result<Self, String> {
        let tls = || client_config_builder(ServerVerifier::accepting_any_certificate());
        let tls = url.is_tls().then(tls).transpose()?;
        let connector = Connector {
            policy: EgressPolicy::AllowHttp,
            proxy: None,
            unix_socket: None,
            addresses: Some(addresses),
            tls: tls.map(|tls| Arc::new(tls.with_no_client_auth())),
            server_name: None,
            ack_timeout: None,
            resolve,
        };
        Ok(Self::with_connector(url, connector))
    }

    fn with_connector(url: &HttpUrl, connector: Connector) -> Self {
        let proxy = connector.proxy.as_ref();
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(Duration::from_millis(POOL_IDLE_MS_MAX))
            .pool_max_idle_per_host(POOL_IDLE_CONNECTIONS_MAX);

        Self {
            name: match proxy {
                Some(proxy) => format!("{} through the proxy {}", url.authority(), proxy.uri()),
                None => url.authority().to_owned(),
            },
            proxy_credentials: proxy
                .filter(|_| !url.is_tls())
                .and_then(|proxy| proxy.basic_auth().cloned()),
            pooled: builder.build(Connector {
                ack_timeout: Some(Duration::from_millis(POOL_ACK_MS_MAX)),
                ..connector.clone()
            }),
            unpooled: builder.pool_max_idle_per_host(0).build(connector),
        }
    }

    /// Returns the process's client for the server of `url`. It trusts the CA certificates in
    /// `ca_certs`, or the system's if that is empty.
    ///
    /// # Errors
    /// The URL, the proxy or a certificate is invalid or not allowed.
    pub fn shared(url: &str, ca_certs: &str, policy: EgressPolicy) -> Result<Self, String> {
        type Clients = HashMap<(String, String, EgressPolicy), (Instant, HttpClient)>;
        static CLIENTS: LazyLock<Mutex<Clients>> = LazyLock::new(Mutex::default);
        let url = HttpUrl::parse(url).map_err(|problem| format!("invalid URL: {problem}"))?;
        let server = format!("{}://{}", url.scheme(), url.authority());
        let key = (server, ca_certs.to_owned(), policy);
        let mut clients = CLIENTS.lock().unwrap_or_else(PoisonError::into_inner);
        let age_max = Duration::from_millis(POOL_AGE_MS_MAX);
        clients.retain(|_, (created, _)| created.elapsed() < age_max);
        if let Some((_, client)) = clients.get(&key) {
            return Ok(client.clone());
        }
        let tls = || {
            let verifier = ServerVerifier::from_stored(ca_certs)?;
            Ok(client_config_builder(verifier)?.with_no_client_auth())
        };
        let client = Self::new(&url, policy, tls, None)?;
        clients.insert(key, (Instant::now(), client.clone()));
        Ok(client)
    }

    /// Like [`request`], but with this client's TLS settings.
    ///
    /// # Errors
    /// A header is invalid, or no complete response arrived.
    pub async fn request(
        &self,
        outgoing: &HttpsRequest,
        delivery: Delivery,
        time_limit: Duration,
    ) -> Result<StatusAndBody, SendError> {
        let body_max = OUTBOUND_RESPONSE_BYTES_MAX;
        let response = self.request_with_headers(outgoing, delivery, body_max, time_limit);
        let (head, body) = response.await?.into_parts();
        Ok((head.status.as_u16(), body))
    }

    /// Like [`request_with_headers`], but with this client's TLS settings.
    ///
    /// # Errors
    /// A header is invalid, or no complete response arrived.
    pub async fn request_with_headers(
        &self,
        outgoing: &HttpsRequest,
        delivery: Delivery,
        body_max: usize,
        time_limit: Duration,
    ) -> Result<FullResponse, SendError> {
        let body = Bytes::from_owner(outgoing.body.clone());
        let request = build_request(outgoing.method, &outgoing.url, &outgoing.headers, body)?;
        let response = self.send(request, delivery, body_max, time_limit);
        let (head, body) = response.await?.into_parts();
        let mut body = body.aggregate();
        let mut bytes = Zeroizing::new(vec![0; body.remaining()]);
        body.copy_to_slice(&mut bytes);
        Ok(Response::from_parts(head, bytes))
    }

    /// Sends a request and reads a response of at most `body_max` bytes, all within `time_limit`.
    pub(crate) async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
        delivery: Delivery,
        body_max: usize,
        time_limit: Duration,
    ) -> Result<Response<Collected<Bytes>>, SendError> {
        if let Some(credentials) = self.proxy_credentials.clone() {
            request
                .headers_mut()
                .insert(PROXY_AUTHORIZATION, credentials);
        }

        let (client, repeat) = match delivery {
            Delivery::AtMostOnce => (&self.unpooled, None),
            Delivery::Repeatable => (&self.pooled, Some(request.clone())),
        };
        let connection = capture_connection(&mut request);

        let mut is_too_large = false;
        let round_trip = async {
            let response = match (client.request(request).await, repeat) {
                (Err(error), Some(repeat)) if !error.is_connect() => {
                    self.unpooled.request(repeat).await
                }
                (response, _) => response,
            };
            // The client's own error names only the stage that failed.
            let response = response.map_err(|error| describe(error.source().unwrap_or(&error)));
            let (head, body) = response?.into_parts();

            let body = Limited::new(body, body_max).collect().await;
            let body = body.map_err(|error| {
                is_too_large = error.is::<LengthLimitError>();
                let cause = describe(&*error);
                format!("failed to read a response of up to {body_max} bytes: {cause}")
            })?;
            Ok::<_, String>(Response::from_parts(head, body))
        };

        let cause = match timeout(time_limit, round_trip).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(cause)) => cause,
            Err(_) => format!("timed out after {} ms", time_limit.as_millis()),
        };

        let was_sent = connection.connection_metadata().is_some();
        let problem = if was_sent {
            format!("the request to {} failed: {cause}", self.name)
        } else {
            format!("failed to connect to {}: {cause}", self.name)
        };
        Err(SendError {
            problem,
            was_sent,
            is_too_large,
        })
    }
}

pub(crate) fn build_request(
    method: &str,
    url: &str,
    headers: &[(String, Zeroizing<String>)],
    body: Bytes,
) -> Result<Request<Full<Bytes>>, String> {
    let mut request = Request::builder().method(method).uri(url);
    for (name, value) in headers {
        let mut value = HeaderValue::from_maybe_shared(Bytes::from_owner(value.clone()))
            .map_err(|_| format!("the {name} header has invalid characters"))?;
        value.set_sensitive(true);
        request = request.header(name, value);
    }
    let request = request.body(Full::new(body));
    request.map_err(|error| format!("failed to build the request: {error}"))
}

/// Returns the messages of an error and its causes.
fn describe(error: &(dyn Error + 'static)) -> String {
    let messages: Vec<_> = std::iter::successors(Some(error), |&error| error.source())
        .map(ToString::to_string)
        .collect();
    messages.join(": ")
}
