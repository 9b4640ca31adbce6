//! Builds requests to the Kubernetes API.

use serde_json::Value;
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::config::Config;
use crate::{external_call::HttpsRequest, request::Request};

/// The API server of a mount, with the defaults from Tenure's own pod.
pub(super) struct ApiServer<'a> {
    host: &'a str,
    ca_certificates: &'a str,
    /// The token with which Tenure authenticates, if it has one.
    pub reviewer_token: Option<&'a str>,
}

impl<'a> ApiServer<'a> {
    pub fn new<'r: 'a>(request: &Request<'r>, config: &'a Config) -> Result<Self, RequestError> {
        let pod = match request.node_access() {
            Some(node) if !config.disable_local_ca_jwt => request.service_account(node)?,
            _ => None,
        };

        Ok(Self {
            host: &config.host,
            ca_certificates: match (config.ca_certificates.as_str(), pod) {
                ("", Some(pod)) => &pod.ca_certificates,
                (configured, _) => configured,
            },
            reviewer_token: match config.reviewer_jwt.as_str() {
                "" => pod.map(|pod| pod.token.as_str()),
                configured => Some(configured),
            },
        })
    }

    pub fn get(&self, path: &str, token: &str) -> HttpsRequest {
        HttpsRequest {
            method: "GET",
            url: format!("{}{path}", self.host),
            headers: vec![
                header("authorization", format!("Bearer {token}")),
                header("accept", "application/json".to_owned()),
            ],
            body: Zeroizing::default(),
            ca_certs: self.ca_certificates.to_owned(),
        }
    }

    pub fn post(&self, path: &str, token: &str, body: &Value) -> HttpsRequest {
        let mut request = self.get(path, token);
        request.method = "POST";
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
