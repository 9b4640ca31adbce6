//! Builds requests to the Kubernetes API.

use serde_json::Value;
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use crate::{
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
