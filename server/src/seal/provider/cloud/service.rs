//! Sends requests to one cloud service, and retries those that it throttles or fails.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use http::{Response, StatusCode, header::RETRY_AFTER};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use tenure_core::outbound::HttpsRequest;
use tenure_outbound::{
    https::{Delivery, EgressPolicy, HttpClient},
    limits::OUTBOUND_RESPONSE_BYTES_MAX,
    retry::Backoff,
};
use tenure_tls::{ServerVerifier, client_config_builder};
use tenure_url::HttpUrl;
use time::{OffsetDateTime, format_description::well_known::Rfc2822};
use tokio::time::{Instant, sleep_until};
use zeroize::Zeroizing;

use crate::limits::{SEAL_REQUEST_MS_MAX, SEAL_REQUEST_RETRIES_MAX, SEAL_RETRY_AFTER_MS_MAX};

/// A body's initial capacity. Reallocating it would leave a copy of a secret in memory.
const BODY_CAPACITY: usize = 16 * 1_024;
/// The time that must remain for a request after waiting for `Retry-After`.
const RESPONSE_ALLOWANCE: Duration = Duration::from_secs(2);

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

    async fn send_once(&self, deadline: Instant) -> Result<Response<Body>, String> {
        let url =
            HttpUrl::parse(&self.http.url).map_err(|error| format!("invalid URL: {error}"))?;
        let tls = || Ok(client_config_builder(ServerVerifier::new(&[])?)?.with_no_client_auth());
        // No pooled connection may keep the root key in a buffer.
        let client = HttpClient::new(&url, self.policy, tls, None)?;
        let time_limit = deadline.saturating_duration_since(Instant::now());
        let delivery = Delivery::AtMostOnce;
        let body_max = OUTBOUND_RESPONSE_BYTES_MAX;
        let response = client.request_with_headers(&self.http, delivery, body_max, time_limit);
        response.await.map_err(|error| error.problem)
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
        let deadline = Instant::now() + Duration::from_millis(SEAL_REQUEST_MS_MAX);
        let last_start = deadline - RESPONSE_ALLOWANCE;
        let mut backoff = Backoff::new(SEAL_REQUEST_RETRIES_MAX, last_start);

        loop {
            self.wait_until_allowed(last_start).await?;
            let response = request
                .send_once(deadline)
                .await
                .map_err(|problem| format!("{}: {problem}", self.name))?;
            let status = response.status();
            if status.is_success() {
                return Ok(response.into_body());
            }

            let is_transient = matches!(status.as_u16(), 408 | 429 | 500 | 502..=504);
            let delay = response
                .headers()
                .get(RETRY_AFTER)
                .filter(|_| is_transient)
                .and_then(|value| retry_after(value.to_str().ok()?, SystemTime::now()));
            let until = delay.map(|delay| Instant::now() + delay);
            self.hold_back(until);

            let is_in_time = until.is_none_or(|until| until <= last_start);
            if !(is_transient && is_in_time && backoff.wait().await) {
                let message = request.describe_error(response.body());
                return Err(ServiceError {
                    problem: format!("{} responded {}: {message}", self.name, status.as_u16()),
                    is_unauthenticated: status == StatusCode::UNAUTHORIZED,
                });
            }
        }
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

/// Parses a `Retry-After` header, which holds seconds or a date, and limits the delay.
fn retry_after(value: &str, now: SystemTime) -> Option<Duration> {
    let until_date = || {
        let date = OffsetDateTime::parse(value, &Rfc2822).ok()?;
        let date = u64::try_from(date.unix_timestamp()).ok()?;
        Some(date.saturating_sub(now.duration_since(UNIX_EPOCH).ok()?.as_secs()))
    };
    let seconds = value.parse().ok().or_else(until_date)?;
    Some(Duration::from_secs(seconds).min(Duration::from_millis(SEAL_RETRY_AFTER_MS_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_and_is_limited() {
        let now = UNIX_EPOCH + Duration::from_secs(784_111_770);
        for (value, seconds) in [
            ("3", Some(3)),
            ("18446744073709551615", Some(300)),
            ("Sun, 06 Nov 1994 08:49:37 GMT", Some(7)),
            ("Sun, 06 Nov 1994 08:00:00 GMT", Some(0)),
            ("-1", None),
            ("soon", None),
        ] {
            let expected = seconds.map(Duration::from_secs);
            assert_eq!(retry_after(value, now), expected, "{value}");
        }
    }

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
