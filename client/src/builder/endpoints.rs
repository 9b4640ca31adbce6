//! Turns an address and the builder's TLS settings into the endpoints of a node.

use std::{sync::Arc, time::Duration};

use http::Uri;
use rustls::pki_types::ServerName;
use tenure_tls::{ServerVerifier, client_config_builder};
use tenure_url::{HttpUrl, unix_socket_path};
use tonic::{
    codegen::StdError,
    transport::{ClientTlsConfig, Endpoint, Identity},
};

use super::Builder;
use crate::{
    error::Error,
    limits::{KEEP_ALIVE_INTERVAL_MS, KEEP_ALIVE_TIMEOUT_MS},
    node::Node,
    transport::{Endpoints, Http1Endpoint, Socket, USER_AGENT},
};

impl Builder {
    pub(super) fn build_node(&self, address: &str) -> Result<Node, Error> {
        let socket = unix_socket_path(address).map_err(|reason| invalid(address, reason))?;
        let mut endpoints = match socket {
            Some(path) => self
                .unix_endpoints(path)
                .map_err(|error| invalid(address, &error.to_string()))?,
            None => self.tcp_endpoints(address)?,
        };

        endpoints.http2 = endpoints
            .http2
            .user_agent(USER_AGENT)
            .map_err(|error| invalid(address, &error.to_string()))?
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(Duration::from_millis(KEEP_ALIVE_INTERVAL_MS))
            .keep_alive_timeout(Duration::from_millis(KEEP_ALIVE_TIMEOUT_MS));

        Ok(Node::new(
            address.trim_end_matches('/').to_owned(),
            endpoints,
        ))
    }

    fn unix_endpoints(&self, path: &str) -> Result<Endpoints, StdError> {
        let origin = Uri::from_static("http://localhost");

        Ok(Endpoints {
            http2: Endpoint::from_shared(format!("unix://{path}"))?.origin(origin.clone()),
            http1: Http1Endpoint {
                origin,
                socket: Socket::Unix(path.into()),
                connect_timeout: self.connect_timeout,
            },
        })
    }

    fn tcp_endpoints(&self, address: &str) -> Result<Endpoints, Error> {
        let url = HttpUrl::parse(address)
            .and_then(HttpUrl::require_no_path)
            .map_err(|reason| invalid(address, reason))?;

        let mut http2 = Endpoint::from(url.uri().clone());
        let mut http1 = Http1Endpoint {
            origin: url.uri().clone(),
            socket: Socket::Plaintext,
            connect_timeout: self.connect_timeout,
        };

        if url.is_tls() {
            let name = self.tls_server_name.as_deref().unwrap_or(url.host());
            let config = self.http2_tls()?.domain_name(name);
            let verifier = self.verifier(&url)?;

            http2 = http2
                .tls_config_with_verifier(config, Arc::new(verifier.clone()))
                .map_err(|error| self.invalid_tls(address, &error))?;

            let tls = self.http1_tls(verifier, name);
            http1.socket = tls.map_err(|error| self.invalid_tls(address, &*error))?;
        }

        Ok(Endpoints { http2, http1 })
    }

    fn verifier(&self, url: &HttpUrl) -> Result<ServerVerifier, Error> {
        // The client uses no proxy, so this connection stays on the machine.
        if self.trusts_loopback && url.connects_to_loopback() {
            return Ok(ServerVerifier::accepting_any_certificate());
        }

        match self.ca_pem.as_deref() {
            // The verifier would trust the system's CAs instead.
            Some([]) => Err(Error::config("the CA file contains no PEM certificate")),
            pem => ServerVerifier::new(pem.unwrap_or_default()).map_err(Error::config),
        }
    }

    fn http2_tls(&self) -> Result<ClientTlsConfig, Error> {
        // `connect_timeout` covers only the TCP connection.
        let mut config = ClientTlsConfig::new().timeout(self.connect_timeout);
        if let Some((certificate, key)) = &self.client_identity {
            let chain = tenure_pem::certificates(certificate).map_err(|error| {
                Error::config(format!("the client certificate is not valid PEM: {error}"))
            })?;
            let pem = tenure_pem::identity(&chain, key.expose().as_bytes()).map_err(|error| {
                Error::config(format!("the client key is not valid PEM: {error}"))
            })?;
            config = config.identity(Identity::from_pem(pem.as_bytes(), pem.as_bytes()));
        }

        // A load balancer that terminates TLS without ALPN may still pass HTTP/2 through.
        Ok(config.assume_http2(true))
    }

    fn http1_tls(&self, verifier: ServerVerifier, name: &str) -> Result<Socket, StdError> {
        let builder = client_config_builder(verifier)?;
        let mut config = match &self.client_identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let chain = tenure_pem::certificates(certificate)?;
                let key = tenure_pem::private_key(key.expose().as_bytes())?;
                builder.with_client_auth_cert(chain, key)?
            }
        };
        config.alpn_protocols = vec![b"http/1.1".to_vec()];

        Ok(Socket::Tls(
            Arc::new(config),
            ServerName::try_from(name.to_owned())?,
        ))
    }

    fn invalid_tls(&self, address: &str, error: &dyn std::error::Error) -> Error {
        let reason = format_error_chain(error);
        match self.client_identity {
            Some(_) => Error::config(format!(
                "invalid TLS settings: {reason}; check that the client certificate is X.509 \
                 version 3 and matches its key"
            )),
            None => invalid(address, &reason),
        }
    }
}

fn invalid(address: &str, reason: &str) -> Error {
    // Credentials in a URL must not leak into the error message.
    if address.contains('@') {
        Error::config(format!("invalid address: {reason}"))
    } else {
        Error::config(format!("invalid address {address:?}: {reason}"))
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
