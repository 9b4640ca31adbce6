//! Builds requests to the Kubernetes API.

use serde_json::Value;
use tenure_core::{request_error::RequestError, types::Secret};
use zeroize::Zeroizing;

use crate::{
    NodeAccess,
    external_call::{HttpsRequest, ServiceAccount},
    fields::Field,
    setting::trimmed,
};

/// An API server, and the token with which Tenure authenticates. It has no `Debug`.
#[derive(Clone, Copy)]
pub struct ApiServer<'a> {
    /// The base URL.
    pub host: &'a str,
    /// PEM-encoded CA certificates. If empty, the system trust store is used.
    pub ca_certificates: &'a str,
    /// The bearer token. Empty if there is none.
    pub token: &'a str,
}

impl<'a> ApiServer<'a> {
    /// Fills in empty settings from the service account of Tenure's pod.
    pub fn with_defaults(mut self, pod: Option<&'a ServiceAccount>) -> Self {
        let Some(pod) = pod else {
            return self;
        };

        if self.ca_certificates.is_empty() {
            self.ca_certificates = &pod.ca_certificates;
        }
        if self.token.is_empty() {
            self.token = &pod.token;
        }
        self
    }

    /// Returns a GET request. Every name in `path` must be validated.
    pub fn get(&self, path: &str) -> HttpsRequest {
        HttpsRequest {
            method: "GET",
            url: format!("{}{path}", self.host),
            headers: vec![
                header("authorization", format!("Bearer {}", self.token)),
                header("accept", "application/json".to_owned()),
            ],
            body: Zeroizing::default(),
            ca_certs: self.ca_certificates.to_owned(),
        }
    }

    /// Like [`Self::get`], for a request with a body.
    pub fn with_body(&self, method: &'static str, path: &str, body: &Value) -> HttpsRequest {
        let mut request = self.get(path);
        request.method = method;
        request
            .headers
            .push(header("content-type", "application/json".to_owned()));
        request.body = Zeroizing::new(body.to_string().into_bytes());
        request
    }
}

/// The settings of a secrets engine's API server, before the node's own are filled in.
#[derive(Clone)]
pub struct ApiSettings {
    /// The base URL. If empty, it is that of the cluster in which the node runs.
    pub host: String,
    /// PEM-encoded CA certificates, or empty.
    pub ca_certificates: String,
    /// The bearer token, or empty.
    pub token: Secret<String>,
    /// Required to use the node's environment and its pod's service account.
    pub node: Option<NodeAccess>,
    /// Whether empty settings may come from that service account.
    pub allows_pod_account: bool,
}

impl ApiSettings {
    /// Returns the access with which to read the pod's service account, if it is needed.
    pub fn pod_access(&self) -> Option<NodeAccess> {
        let is_complete = !self.ca_certificates.is_empty() && !self.token.expose().is_empty();
        self.node
            .filter(|_| self.allows_pod_account && !is_complete)
    }

    /// Returns the access with which to look up the node's API server, if that is needed.
    pub fn address_access(&self) -> Option<NodeAccess> {
        self.node.filter(|_| self.host.is_empty())
    }

    /// Returns the server, given what the two kinds of access have found.
    ///
    /// # Errors
    /// There is no host or no token. The message says what to configure.
    pub fn resolve<'a>(
        &'a self,
        address: Option<&'a str>,
        pod: Option<&'a ServiceAccount>,
    ) -> Result<ApiServer<'a>, &'static str> {
        let configured = ApiServer {
            host: address.unwrap_or(&self.host),
            ca_certificates: &self.ca_certificates,
            token: self.token.expose(),
        };

        match configured.with_defaults(pod) {
            ApiServer { host: "", .. } => {
                Err("the node does not run in a Kubernetes pod; set kubernetes_host in config")
            }
            ApiServer { token: "", .. } => Err(self.missing_token()),
            server => Ok(server),
        }
    }

    pub(crate) fn missing_token(&self) -> &'static str {
        match (self.node, self.allows_pod_account) {
            (None, _) => {
                "only the root namespace can use the node's Kubernetes service account; set service_account_jwt in config"
            }
            (_, false) => {
                "config has no service_account_jwt; set it, or set disable_local_ca_jwt=false to use the token of Tenure's pod"
            }
            (_, true) => {
                "Tenure's pod has no service account token; set service_account_jwt in config"
            }
        }
    }
}

fn header(name: &str, value: String) -> (String, Zeroizing<String>) {
    (name.to_owned(), Zeroizing::new(value))
}

/// Checks that a setting can be sent as a bearer token, and trims it.
pub(crate) fn check_token(field: &Field, token: String) -> Result<String, RequestError> {
    if token.trim().chars().all(|c| c.is_ascii_graphic()) {
        trimmed(field, token)
    } else {
        Err(RequestError::argument(field.name, "is not a valid token"))
    }
}
