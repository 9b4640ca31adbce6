//! Configures and builds a [`Client`]. Connections are opened lazily, by the first call.

use std::{fmt, sync::Arc, time::Duration};

use tenure_tls::{ServerVerifier, without_byte_order_marks};
use tenure_url::HttpUrl;
use tonic::transport::{ClientTlsConfig, Endpoint, Identity};

use crate::{
    call::{Client, Settings},
    error::Error,
    limits::{
        CONNECT_TIMEOUT_MS, DEADLINE_MS, KEEP_ALIVE_INTERVAL_MS, KEEP_ALIVE_TIMEOUT_MS,
        READ_ATTEMPT_MS,
    },
    node::Node,
    secret::Secret,
    session::TokenSource,
    wire::authorization,
};

/// The client's user agent.
const USER_AGENT: &str = concat!("tenure-client/", env!("CARGO_PKG_VERSION"));

/// A builder for a [`Client`]. Server certificates are always verified; there is no option to skip
/// verification.
#[derive(Clone)]
pub struct Builder {
    addresses: Vec<String>,
    ca_pem: Option<Vec<u8>>,
    client_identity: Option<(Vec<u8>, Secret)>,
    tls_server_name: Option<String>,
    token: Option<Secret>,
    deadline: Duration,
    retry_window: Option<Duration>,
    read_attempt: Duration,
    connect_timeout: Duration,
    record_request_ids: bool,
}

impl Client {
    /// Returns a builder for a client.
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// Returns a builder with this client's addresses, TLS settings and time limits, but no token.
    /// Use it to connect with another client certificate.
    pub fn to_builder(&self) -> Builder {
        Builder {
            addresses: self.addresses().map(str::to_owned).collect(),
            deadline: self.settings.deadline,
            retry_window: self.settings.retry_window,
            ..Builder::clone(&self.settings.builder)
        }
    }
}

impl Builder {
    fn new() -> Self {
        Self {
            addresses: Vec::new(),
            ca_pem: None,
            client_identity: None,
            tls_server_name: None,
            token: None,
            deadline: Duration::from_millis(DEADLINE_MS),
            retry_window: None,
            read_attempt: Duration::from_millis(READ_ATTEMPT_MS),
            connect_timeout: Duration::from_millis(CONNECT_TIMEOUT_MS),
            record_request_ids: false,
        }
    }

    /// Adds a node address: `https://host:port`, or `http://host:port` without TLS.
    #[must_use]
    pub fn address(mut self, address: impl Into<String>) -> Self {
        self.addresses.push(address.into());
        self
    }

    /// Adds node addresses. They are tried in order.
    #[must_use]
    pub fn addresses<I>(mut self, addresses: I) -> Self
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        self.addresses.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Trusts only these PEM-encoded CA certificates, instead of the system's roots.
    #[must_use]
    pub fn ca_pem(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.ca_pem = Some(pem.into());
        self
    }

    /// Sets the client certificate for mutual TLS. `pem` holds the certificate and any
    /// intermediates, and `key` is the PEM-encoded private key.
    #[must_use]
    pub fn client_certificate(mut self, pem: impl Into<Vec<u8>>, key: Secret) -> Self {
        self.client_identity = Some((pem.into(), key));
        self
    }

    /// Sets the name to verify in server certificates, instead of the address's host.
    #[must_use]
    pub fn tls_server_name(mut self, name: impl Into<String>) -> Self {
        self.tls_server_name = Some(name.into());
        self
    }

    /// Sets the token to send with every call.
    #[must_use]
    pub fn token(mut self, token: Secret) -> Self {
        self.token = Some(token);
        self
    }

    /// Sets the time limit of a call, including retries. The default is 10 seconds.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets how long after its start a call may begin another round over the addresses. The default
    /// is the deadline. With zero, each address is tried once.
    #[must_use]
    pub fn retry_window(mut self, window: Duration) -> Self {
        self.retry_window = Some(window);
        self
    }

    /// Sets how long a read, or the opening of a stream, first waits for one node before it tries
    /// another. The default is 3 seconds. The limit grows by 50% after each timeout, and a read's
    /// last attempt waits until the deadline.
    #[must_use]
    pub fn read_attempt(mut self, attempt: Duration) -> Self {
        self.read_attempt = attempt;
        self
    }

    /// Sets the time limit for opening a connection, including the TLS handshake. The default is 2
    /// seconds.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Records the request ID of each response, for [`Client::last_request_id`].
    #[must_use]
    pub fn record_request_ids(mut self) -> Self {
        self.record_request_ids = true;
        self
    }

    /// The former name of [`Builder::record_request_ids`].
    #[deprecated(note = "renamed to `record_request_ids`")]
    #[must_use]
    pub fn note_request_ids(self) -> Self {
        self.record_request_ids()
    }

    /// Builds the client. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if there is no address, or if an address, a certificate or the token is invalid.
    pub fn build(mut self) -> Result<Client, Error> {
        if self.addresses.is_empty() {
            return Err(Error::config("no server address is configured"));
        }
        if let Some(token) = &self.token {
            authorization(token)?;
        }

        let nodes = self
            .addresses
            .iter()
            .map(|address| self.build_node(address).map(Arc::new))
            .collect::<Result<Vec<_>, _>>()?;

        Ok(Client::new(
            nodes,
            Settings {
                token: self.token.take().map(Arc::new).map(TokenSource::Fixed),
                deadline: self.deadline,
                retry_window: self.retry_window,
                read_attempt: self.read_attempt,
                connect_timeout: self.connect_timeout,
                request_id: self.record_request_ids.then(Arc::default),
                wrapping: None,
                rejected_logins: None,
                mfa_codes: Vec::new(),
                builder: Arc::new(self),
            },
        ))
    }

    fn build_node(&self, address: &str) -> Result<Node, Error> {
        // Credentials in a URL must not leak into the error message.
        let invalid = |reason: &str| {
            if address.contains('@') {
                Error::config(format!("invalid address: {reason}"))
            } else {
                Error::config(format!("invalid address {address:?}: {reason}"))
            }
        };
        let url = HttpUrl::parse(address)
            .and_then(HttpUrl::require_no_path)
            .map_err(invalid)?;

        let mut endpoint = Endpoint::from(url.uri().clone())
            .user_agent(USER_AGENT)
            .map_err(|error| invalid(&error.to_string()))?
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(Duration::from_millis(KEEP_ALIVE_INTERVAL_MS))
            .keep_alive_timeout(Duration::from_millis(KEEP_ALIVE_TIMEOUT_MS));

        if url.is_tls() {
            endpoint = endpoint
                .tls_config_with_verifier(self.tls_config()?, Arc::new(self.verifier()?))
                .map_err(|error| match self.client_identity {
                    Some(_) => Error::config(format!(
                        "invalid TLS settings: {}; check that the client certificate is X.509 \
                         version 3 and matches its key",
                        format_error_chain(&error)
                    )),
                    None => invalid(&format_error_chain(&error)),
                })?;
        }

        Ok(Node::new(
            address.trim_end_matches('/').to_owned(),
            endpoint,
        ))
    }

    fn verifier(&self) -> Result<ServerVerifier, Error> {
        match self.ca_pem.as_deref() {
            Some(pem) if !is_pem(pem, b"CERTIFICATE") => Err(Error::config(
                "the CA file contains no PEM certificate (BEGIN CERTIFICATE)",
            )),
            pem => ServerVerifier::new(pem.unwrap_or_default()).map_err(Error::config),
        }
    }

    fn tls_config(&self) -> Result<ClientTlsConfig, Error> {
        // `connect_timeout` covers only the TCP connection.
        let mut config = ClientTlsConfig::new().timeout(self.connect_timeout);
        if let Some((certificate, key)) = &self.client_identity {
            if !is_pem(certificate, b"CERTIFICATE")
                || !is_pem(key.expose().as_bytes(), b"PRIVATE KEY")
            {
                return Err(Error::config(
                    "the client certificate or its key is not valid PEM",
                ));
            }
            config = config.identity(Identity::from_pem(
                without_byte_order_marks(certificate),
                without_byte_order_marks(key.expose().as_bytes()),
            ));
        }

        if let Some(name) = &self.tls_server_name {
            config = config.domain_name(name);
        }

        Ok(config)
    }
}

/// Returns whether `text` contains a PEM block of this kind.
fn is_pem(text: &[u8], kind: &[u8]) -> bool {
    let text = without_byte_order_marks(text);
    let mut kinds = text
        .split(|byte| *byte == b'\n')
        .map(<[u8]>::trim_ascii)
        .filter_map(|line| line.strip_prefix(b"-----BEGIN ")?.strip_suffix(b"-----"));
    // A key's label may include its algorithm, as in "EC PRIVATE KEY".
    kinds.any(|found| found.ends_with(kind))
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("addresses", &self.addresses)
            .field("token", &self.token)
            .field("deadline", &self.deadline)
            .finish_non_exhaustive()
    }
}

fn format_error_chain(error: &dyn std::error::Error) -> String {
    let mut message = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        message.push_str(": ");
        message.push_str(&error.to_string());
        source = error.source();
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;

    #[tokio::test]
    async fn build_rejects_invalid_configuration() {
        for address in [
            "",
            "host:8200",
            "ftp://host:8200",
            "https://",
            "https://host:8200/v1",
            "https://user:pass@host:8200",
            "http://host:port",
            "http://host:",
            "http://host:70000",
        ] {
            let error = Client::builder().address(address).build().unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Config, "{address}");
            assert!(!error.to_string().contains("pass"), "{address}");
        }
        assert!(Client::builder().build().is_err());
        let error = Client::builder()
            .address("http://127.0.0.1:1")
            .token(Secret::new("canary\n"))
            .build()
            .unwrap_err();
        assert!(!format!("{error:?} {error}").contains("canary"));
        assert!(
            Client::builder()
                .address("https://127.0.0.1:1")
                .ca_pem("not pem")
                .build()
                .is_err()
        );
        let certificate = "-----BEGIN CERTIFICATE-----\n";
        let error = Client::builder()
            .address("https://127.0.0.1:1")
            .client_certificate(certificate, Secret::new("canary"))
            .build()
            .unwrap_err();
        assert!(error.to_string().contains("not valid PEM"), "{error}");
        assert!(!error.to_string().contains("canary"), "{error}");
    }

    #[tokio::test]
    async fn debug_does_not_show_the_token() {
        let builder = Client::builder()
            .address("http://127.0.0.1:1")
            .token(Secret::new("hvs.canary"));
        assert!(!format!("{builder:?}").contains("canary"));
        let client = builder.build().unwrap();
        let output = format!("{client:?} {client:#?}");
        assert!(!output.contains("canary"), "{output}");
        assert!(output.contains("127.0.0.1:1"), "{output}");
    }
}
