//! Sends requests of Vault's HTTP API to the nodes of one cluster. It never retries, and parses
//! a body only to recognize a proxy's own response: each caller has its own rules for both.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use serde::{Deserialize, de::IgnoredAny};
use tenure_core::outbound::HttpsRequest;
use zeroize::Zeroizing;

use crate::https::{Delivery, FullResponse, HttpClient, SendError};

/// The timeout of each request. Listing a large directory is slow on some storage backends.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum size of a response, which is enough to list millions of names.
const RESPONSE_BYTES_MAX: usize = 512 << 20;

/// A header's name and value.
type Header = (String, Zeroizing<String>);
const NAMESPACE_HEADER: &str = "X-Vault-Namespace";

/// The fields of `sys/seal-status` that identify a cluster.
#[derive(Deserialize)]
pub struct SealStatus {
    /// Whether the node is sealed or uninitialized.
    pub sealed: bool,
    /// The cluster's ID.
    #[serde(default)]
    pub cluster_id: String,
    /// The version of Vault or OpenBao that the node reports.
    #[serde(default)]
    pub version: String,
    /// Present only if the node runs Tenure.
    pub tenure_version: Option<String>,
    /// When the snapshot was saved. Present only if the node serves an open snapshot.
    pub snapshot_time: Option<String>,
}

/// The nodes of a cluster, and the credentials to send to them.
pub struct ApiTransport {
    /// Each node's base URL and client.
    nodes: Vec<(String, HttpClient)>,
    /// The index of the node in use.
    current: AtomicUsize,
    credentials: Vec<Header>,
}

/// The node that one attempt of a request uses.
pub struct Attempt<'a> {
    transport: &'a ApiTransport,
    index: usize,
    base: &'a str,
    client: &'a HttpClient,
}

impl ApiTransport {
    /// Creates a transport without credentials, given each node's base URL and client.
    pub fn new(nodes: Vec<(String, HttpClient)>) -> Self {
        Self {
            nodes,
            current: AtomicUsize::new(0),
            credentials: Vec::new(),
        }
    }

    /// Sends this token with every request.
    ///
    /// # Errors
    /// The token is not a valid header value.
    pub fn add_token(&mut self, token: &str) -> Result<(), String> {
        self.add_credential("token", "X-Vault-Token", token.trim())
    }

    /// Sends every request to this namespace, unless it is empty.
    ///
    /// # Errors
    /// The namespace is not a valid header value.
    pub fn add_namespace(&mut self, namespace: &str) -> Result<(), String> {
        self.add_credential("namespace", NAMESPACE_HEADER, namespace)
    }

    /// Returns a transport with the same nodes and token, for another namespace.
    ///
    /// # Errors
    /// The namespace is not a valid header value.
    pub fn in_namespace(&self, namespace: &str) -> Result<Self, String> {
        let mut transport = Self {
            nodes: self.nodes.clone(),
            current: AtomicUsize::new(self.current.load(Ordering::Relaxed)),
            credentials: self.credentials.clone(),
        };

        transport
            .credentials
            .retain(|(name, _)| !name.eq_ignore_ascii_case(NAMESPACE_HEADER));
        transport.add_namespace(namespace)?;
        Ok(transport)
    }

    fn add_credential(&mut self, label: &str, name: &str, value: &str) -> Result<(), String> {
        if value.contains(char::is_control) {
            return Err(format!("the {label} contains a control character"));
        }

        if !value.is_empty() {
            self.credentials.push(header(name, value));
        }
        Ok(())
    }

    /// Selects the first unsealed node, and returns its status. It sends no credentials.
    ///
    /// # Errors
    /// Returns the last node's problem, if none is unsealed.
    pub async fn find_unsealed_node(&self, timeout: Duration) -> Result<SealStatus, String> {
        let mut problem = String::new();

        for (index, (base, client)) in self.nodes.iter().enumerate() {
            match seal_status(base, client, timeout).await {
                Ok(status) if !status.sealed => {
                    self.current.store(index, Ordering::Relaxed);
                    return Ok(status);
                }
                Ok(_) => problem = format!("{base} is sealed or uninitialized"),
                Err(error) => problem = error,
            }
        }

        Err(problem)
    }

    /// Starts an attempt at the node in use. Returns `None` if there are no nodes.
    pub fn attempt(&self) -> Option<Attempt<'_>> {
        let index = self.current.load(Ordering::Relaxed);
        let (base, client) = self.nodes.get(index)?;

        Some(Attempt {
            transport: self,
            index,
            base,
            client,
        })
    }
}

impl Attempt<'_> {
    /// Sends a request to `target`, an escaped path and query. Returns the response.
    ///
    /// # Errors
    /// No complete response arrived from the server. A proxy's own response says nothing about the path.
    pub async fn send(
        &self,
        method: &'static str,
        target: &str,
        body: &str,
        delivery: Delivery,
    ) -> Result<FullResponse, SendError> {
        let mut request = request(method, format!("{}{target}", self.base), body);
        request
            .headers
            .extend_from_slice(&self.transport.credentials);

        let response = self
            .client
            .request_with_headers(&request, delivery, RESPONSE_BYTES_MAX, REQUEST_TIMEOUT)
            .await?;

        let status = response.status().as_u16();
        if is_from_proxy(status, response.body()) {
            return Err(SendError {
                problem: format!(
                    "a proxy at {} responded with HTTP {status} in place of the server",
                    self.base
                ),
                was_sent: true,
                is_too_large: false,
            });
        }

        Ok(response)
    }

    /// Makes later attempts use the next node. Attempts that fail together skip only one node.
    pub fn fail_over(self) {
        let next = (self.index + 1) % self.transport.nodes.len();
        self.transport.current.store(next, Ordering::Relaxed);
    }
}

/// The fields of which every error of the API has one. A deleted version's 404 is an envelope.
#[derive(Deserialize)]
struct ErrorBody {
    errors: Option<Vec<String>>,
    lease_id: Option<IgnoredAny>,
}

fn is_from_proxy(status: u16, body: &[u8]) -> bool {
    match status {
        // The API uses 204 for no content, and Caddy an empty 200 for a request without a route.
        200 => body.is_empty(),
        // Redirects and limits mean the same from anyone.
        ..400 | 413 | 414 | 429 | 431 => false,
        _ => !serde_json::from_slice::<ErrorBody>(body)
            .is_ok_and(|body| body.errors.is_some() || body.lease_id.is_some()),
    }
}

async fn seal_status(
    base: &str,
    client: &HttpClient,
    timeout: Duration,
) -> Result<SealStatus, String> {
    let request = request("GET", format!("{base}/v1/sys/seal-status"), "");
    let (code, body) = client
        .request(&request, Delivery::Repeatable, timeout)
        .await
        .map_err(|error| format!("{base}: {}", error.problem))?;

    serde_json::from_slice(&body)
        .map_err(|_| format!("{base} returned HTTP {code} and no seal status"))
}

fn request(method: &'static str, url: String, body: &str) -> HttpsRequest {
    HttpsRequest {
        method,
        url,
        headers: vec![
            header("X-Vault-Request", "true"),
            header("Content-Type", "application/json"),
        ],
        body: Zeroizing::new(body.as_bytes().to_vec()),
        ca_certs: String::new(),
    }
}

fn header(name: &str, value: &str) -> Header {
    (name.to_owned(), Zeroizing::new(value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_apis_body_shows_that_the_server_responded() {
        for (status, body, expected) in [
            (404, r#"{"errors":[]}"#, false),
            (404, r#"{"lease_id":"","data":{"data":null}}"#, false),
            (204, "", false),
            (429, "slow down", false),
            (404, "404 page not found", true),
            (404, r#"{"message":"no route","request_id":"1"}"#, true),
            (405, "<html>", true),
            (500, "", true),
            (200, "", true),
        ] {
            assert_eq!(
                is_from_proxy(status, body.as_bytes()),
                expected,
                "{status} {body}"
            );
        }
    }
}
