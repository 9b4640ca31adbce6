//! HTTP API requests whose responses are checked for their expected content.

use bytes::Bytes;
use http::Method;
use serde_json::Value;
use tenure_tests::server_cluster::Outcome;

use crate::http_client::{HttpClient, HttpEndpoint};

/// A request, and a string that its response must contain.
pub struct Request<'a> {
    path: String,
    token: &'a str,
    body: Option<Bytes>,
    expected: &'a str,
}

impl<'a> Request<'a> {
    /// Creates a request for a path under `/v1/`: a POST if it has a body, and otherwise a GET.
    pub fn new(path: &str, token: &'a str, body: Option<Bytes>) -> Self {
        Self {
            path: format!("/v1/{path}"),
            token,
            body,
            expected: "",
        }
    }

    /// Creates a GET request.
    pub fn get(path: &str, token: &'a str) -> Self {
        Self::new(path, token, None)
    }

    /// Creates a POST request.
    pub fn post(path: &str, token: &'a str, body: &Value) -> Self {
        Self::new(path, token, Some(body.to_string().into()))
    }

    /// Sets the string that the response must contain.
    pub fn expecting(self, expected: &'a str) -> Self {
        Self { expected, ..self }
    }

    fn check(&self, status: u16, body: &[u8]) -> Outcome<()> {
        let path = &self.path;
        let body = str::from_utf8(body).map_err(|error| format!("{path}: {error}"))?;

        if !(200..300).contains(&status) {
            Err(format!("{path}: status {status}: {:.200}", body.trim()))
        } else if body.contains(r#""error":""#) {
            Err(format!("{path}: an item of the batch failed"))
        } else if !body.contains(self.expected) {
            Err(format!("{path}: the response lacks {}", self.expected))
        } else {
            Ok(())
        }
    }
}

/// A connection that is reopened for the next request if the server closes it.
pub struct Connection {
    endpoint: HttpEndpoint,
    http: HttpClient,
}

impl Connection {
    /// Opens a connection.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub async fn open(endpoint: &HttpEndpoint) -> Outcome<Self> {
        Ok(Self {
            endpoint: endpoint.clone(),
            http: endpoint.connect().await?,
        })
    }

    /// Replaces the connection with a new one.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub async fn reopen(&mut self) -> Outcome<()> {
        self.http = self.endpoint.connect().await?;
        Ok(())
    }

    /// Sends a request once, and returns the response's body.
    ///
    /// # Errors
    /// Fails if the request fails, or the response lacks the expected content.
    pub async fn send(&mut self, request: &Request<'_>) -> Outcome<Bytes> {
        if !self.http.is_open().await {
            self.reopen().await?;
        }

        let method = if request.body.is_some() {
            Method::POST
        } else {
            Method::GET
        };
        let body = request.body.clone().unwrap_or_default();
        let (status, response) = self
            .http
            .call(method, &request.path, request.token, body)
            .await?;

        request.check(status, &response)?;
        Ok(response)
    }

    /// Like [`send`](Self::send), but parses the body. An empty body is `null`.
    ///
    /// # Errors
    /// Also fails if the body is not JSON.
    pub async fn json(&mut self, request: &Request<'_>) -> Outcome<Value> {
        let body = self.send(request).await?;
        if body.is_empty() {
            return Ok(Value::Null);
        }

        serde_json::from_slice(&body).map_err(|error| format!("{}: {error}", request.path))
    }
}

/// Returns the string at a JSON pointer in a response.
///
/// # Errors
/// Fails if there is no such string.
pub fn string_at(response: &Value, pointer: &str) -> Outcome<String> {
    response
        .pointer(pointer)
        .and_then(Value::as_str)
        .map(str::to_owned)
        .ok_or_else(|| format!("the response has no string at {pointer}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_successful_response_with_the_expected_content_counts() {
        let request = Request::get("kv/data/a", "").expecting("mine");

        assert_eq!(request.check(200, br#"["mine"]"#), Ok(()));
        assert!(request.check(403, br#"["mine"]"#).is_err());
        assert!(request.check(200, br#"["other"]"#).is_err());
        assert!(request.check(200, br#"["mine",{"error":"x"}]"#).is_err());
    }
}
