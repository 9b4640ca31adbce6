//! Configures and builds a [`Client`]. Connections are opened lazily, by the first call.

mod endpoints;

use std::{fmt, sync::Arc, time::Duration};

use crate::{
    call::{Client, Settings},
    error::Error,
    limits::{CONNECT_TIMEOUT_MS, DEADLINE_MS, READ_ATTEMPT_MS},
    namespace::NamespacePath,
    secret::Secret,
    session::TokenSource,
    wire::authorization,
};

/// A builder for a [`Client`]. Server certificates are always verified; there is no option to skip
/// verification.
#[derive(Clone)]
pub struct Builder {
    addresses: Vec<String>,
    ca_pem: Option<Vec<u8>>,
    client_identity: Option<(Vec<u8>, Secret)>,
    tls_server_name: Option<String>,
    trusts_loopback: bool,
    token: Option<Secret>,
    namespace: String,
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

    /// Returns a builder with this client's addresses, namespace, TLS settings and time limits, but
    /// no token. Use it to connect with another client certificate.
    pub fn to_builder(&self) -> Builder {
        Builder {
            addresses: self.addresses().map(str::to_owned).collect(),
            namespace: self.namespace().to_owned(),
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
            trusts_loopback: false,
            token: None,
            namespace: String::new(),
            deadline: Duration::from_millis(DEADLINE_MS),
            retry_window: None,
            read_attempt: Duration::from_millis(READ_ATTEMPT_MS),
            connect_timeout: Duration::from_millis(CONNECT_TIMEOUT_MS),
            record_request_ids: false,
        }
    }

    /// Adds a node address: `https://host:port`, `http://host:port` without TLS, or
    /// `unix:///path` for a Unix socket.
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

    /// Accepts any certificate from a loopback address, for the `vault` command.
    #[cfg(feature = "internal-cli")]
    #[doc(hidden)]
    #[must_use]
    pub fn trust_loopback(mut self, trusts_loopback: bool) -> Self {
        self.trusts_loopback = trusts_loopback;
        self
    }

    /// Sets the token to send with every call.
    #[must_use]
    pub fn token(mut self, token: Secret) -> Self {
        self.token = Some(token);
        self
    }

    /// Selects a namespace by its path from the root, such as `shop/eu`. An empty path or `root`
    /// selects the root, which is the default.
    ///
    /// No call is sent to an address until it has [confirmed](Error::is_namespace_unsupported) that
    /// it receives the namespace. Health checks, seal status, initialization, unsealing and joining
    /// use no namespace.
    #[must_use]
    pub fn namespace(mut self, path: impl Into<String>) -> Self {
        self.namespace = path.into();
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

    /// Builds the client. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if there is no address, or if an address, a certificate, the namespace or the token is
    /// invalid.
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
                namespace: NamespacePath::parse(&self.namespace)?,
                deadline: self.deadline,
                retry_window: self.retry_window,
                read_attempt: self.read_attempt,
                connect_timeout: self.connect_timeout,
                request_id: self.record_request_ids.then(Arc::default),
                wrapping: None,
                rejected_logins: None,
                mfa_codes: Vec::new(),
                is_for_watches: false,
                lease_watches: Arc::default(),
                builder: Arc::new(self),
            },
        ))
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("addresses", &self.addresses)
            .field("namespace", &self.namespace)
            .field("token", &self.token)
            .field("deadline", &self.deadline)
            .finish_non_exhaustive()
    }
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
            "unix://",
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
