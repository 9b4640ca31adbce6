//! Sends requests to one cloud service, and retries those that it throttles or fails.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use tenure_core::outbound::HttpsRequest;
use tenure_outbound::{
    https::{EgressPolicy, FullResponse, HttpClient},
    retry::Verdict,
};
use tenure_tls::{ServerVerifier, client_config_builder};
use tenure_url::HttpUrl;
use tokio::time::{Instant, sleep_until};
use zeroize::Zeroizing;

use crate::{limits::SEAL_RETRY_AFTER_MS_MAX, seal::provider::request::Attempts};

/// A body's initial capacity. Reallocating it would leave a copy of a secret in memory.
const BODY_CAPACITY: usize = 16 * 1_024;

type Body = Zeroizing<Vec<u8>>;

/// A request, and the secrets in it.
pub struct Request {
    http: HttpsRequest,
    policy: EgressPolicy,
    secrets: Vec<Zeroizing<String>>,
}

fn form_encode(value: &str) -> Zeroizing<String> {
    let mut encoded = Zeroizing::new(String::with_capacity(3 * value.len()));
    encoded.extend(utf8_percent_encode(value, NON_ALPHANUMERIC));
    encoded
}

impl Request {
    fn new(method: &'static str, url: &str, body: Body, policy: EgressPolicy) -> Self {
        let http = HttpsRequest {
            method,
            url: url.to_owned(),
            headers: Vec::new(),
            body,
            ca_certs: String::new(),
        };
        Self {
            http,
            policy,
            secrets: Vec::new(),
        }
    }

    /// Creates a request for the node's own identity. It never uses a proxy.
    pub fn metadata(url: &str, query: &[(&str, &str)]) -> Self {
        let mut url = url.to_owned();
        for (index, (name, value)) in query.iter().enumerate() {
            let separator = if index == 0 { '?' } else { '&' };
            url.push_str(&format!("{separator}{name}={}", *form_encode(value)));
        }
        Self::new("GET", &url, Body::default(), EgressPolicy::Metadata)
    }

    /// Creates a request that posts a form.
    pub fn form(url: &str, fields: &[(&str, &str)]) -> Self {
        let mut body = Zeroizing::new(Vec::with_capacity(BODY_CAPACITY));
        for (name, value) in fields {
            let separator = if body.is_empty() { "" } else { "&" };
            for part in [separator, name, "=", form_encode(value).as_str()] {
                body.extend_from_slice(part.as_bytes());
            }
        }
        Self::new("POST", url, body, EgressPolicy::AllowHttp)
            .header("content-type", "application/x-www-form-urlencoded")
    }

    /// Creates a request that posts JSON.
    pub fn json(url: &str, value: &impl Serialize) -> Result<Self, String> {
        let mut body = Zeroizing::new(Vec::with_capacity(BODY_CAPACITY));
        serde_json::to_writer(&mut *body, value).map_err(|error| error.to_string())?;
        let request = Self::new("POST", url, body, EgressPolicy::AllowHttp);
        Ok(request.header("content-type", "application/json"))
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        let value = Zeroizing::new(value.to_owned());
        self.http.headers.push((name.to_owned(), value));
        self
    }

    /// Adds an access token.
    pub fn bearer(self, token: &str) -> Self {
        let value = Zeroizing::new(["Bearer ", token].concat());
        self.header("authorization", &value).secret(token)
    }

    /// Marks a part of the request that must not appear in an error, even if the server echoes it.
    pub fn secret(mut self, secret: &str) -> Self {
        if !secret.is_empty() {
            self.secrets.push(Zeroizing::new(secret.to_owned()));
            self.secrets.push(form_encode(secret));
        }
        self
    }

    /// Returns the code and message of an error response, in the formats of both clouds and OAuth.
    fn describe_error(&self, body: &[u8]) -> String {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let fields = [
            "/error",
            "/error_description",
            "/error/status",
            "/error/code",
            "/error/message",
        ];
        let message = fields
            .iter()
            .filter_map(|field| body.pointer(field)?.as_str())
            .collect::<Vec<_>>()
            .join(": ");
        if message.is_empty() {
            return "no error message".to_owned();
        }
        self.secrets.iter().fold(message, |message, secret| {
            message.replace(secret.as_str(), "[redacted]")
        })
    }

    fn client(&self) -> Result<HttpClient, String> {
        let url =
            HttpUrl::parse(&self.http.url).map_err(|error| format!("invalid URL: {error}"))?;
        let tls = || Ok(client_config_builder(ServerVerifier::new(&[])?)?.with_no_client_auth());
        HttpClient::new(&url, self.policy, tls, None)
    }
}

/// Why a request failed. It never quotes a secret of the request.
pub struct ServiceError {
    /// The error message.
    pub problem: String,
    /// Whether the service rejected the access token.
    pub is_unauthenticated: bool,
}

impl From<String> for ServiceError {
    fn from(problem: String) -> Self {
        Self {
            problem,
            is_unauthenticated: false,
        }
    }
}

impl From<ServiceError> for String {
    fn from(error: ServiceError) -> Self {
        error.problem
    }
}

/// A cloud service. Its `Retry-After` holds back all of the node's requests to it.
pub struct Service {
    name: &'static str,
    not_before: Mutex<Option<Instant>>,
}

impl Service {
    /// Creates a service. `name` identifies it in errors.
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            not_before: Mutex::default(),
        }
    }

    /// Sends a request and parses its JSON response.
    pub async fn send<T: DeserializeOwned>(&self, request: &Request) -> Result<T, ServiceError> {
        let body = self.send_raw(request).await?;
        // Omit the parser's error, which may quote the response.
        serde_json::from_slice(&body)
            .map_err(|_| format!("failed to parse the response of {}", self.name).into())
    }

    /// Sends a request, which must be harmless to repeat, and returns the body of its response.
    pub async fn send_raw(&self, request: &Request) -> Result<Body, ServiceError> {
        let client = request
            .client()
            .map_err(|problem| format!("{}: {problem}", self.name))?;
        let attempts = Attempts::new(&client, &request.http);
        let response = attempts.policy().run(|| self.attempt(&attempts)).await?;

        let status = response.status();
        if status.is_success() {
            return Ok(response.into_body());
        }
        let message = request.describe_error(response.body());
        Err(ServiceError {
            problem: format!("{} responded {}: {message}", self.name, status.as_u16()),
            is_unauthenticated: status == StatusCode::UNAUTHORIZED,
        })
    }

    async fn attempt(&self, attempts: &Attempts<'_>) -> (Result<FullResponse, String>, Verdict) {
        if let Err(problem) = self.wait_until_allowed(attempts.last_start()).await {
            return (Err(problem), Verdict::Final);
        }

        let sent = attempts.send_once().await;
        let verdict = Verdict::for_result(&sent);
        let delay_max = Duration::from_millis(SEAL_RETRY_AFTER_MS_MAX);
        self.hold_back(
            verdict
                .retry_after()
                .map(|delay| Instant::now() + delay.min(delay_max)),
        );

        let result = sent.map_err(|error| format!("{}: {}", self.name, error.problem));
        (result, verdict)
    }

    async fn wait_until_allowed(&self, last_start: Instant) -> Result<(), String> {
        let not_before = *self.not_before();
        match not_before {
            Some(at) if at > last_start => Err(format!(
                "{} is throttling this node, and asked it to wait for another {} seconds",
                self.name,
                at.saturating_duration_since(Instant::now()).as_secs()
            )),
            Some(at) => {
                sleep_until(at).await;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn hold_back(&self, until: Option<Instant>) {
        let mut not_before = self.not_before();
        *not_before = until.max(*not_before);
    }

    fn not_before(&self) -> MutexGuard<'_, Option<Instant>> {
        self.not_before
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_omit_secrets_that_the_server_echoes() {
        let request = Request::form("http://127.0.0.1:1", &[("a", "x y"), ("b", "s~1")]);
        assert_eq!(*request.http.body, b"a=x%20y&b=s%7E1");
        let request = request.secret("s~1").bearer("t0ken");
        let oauth = br#"{"error":"invalid_client","error_description":"s~1 in b=s%7E1"}"#;
        let expected = "invalid_client: [redacted] in b=[redacted]";
        assert_eq!(request.describe_error(oauth), expected);
        let api = br#"{"error":{"code":401,"status":"UNAUTHENTICATED","message":"bad t0ken"}}"#;
        assert_eq!(
            request.describe_error(api),
            "UNAUTHENTICATED: bad [redacted]"
        );
        assert_eq!(request.describe_error(b"t0ken"), "no error message");
    }
}
