//! Interprets responses of the Kubernetes API. A proxy can send any status code, so a statement
//! about an object counts only if the body names that object.

use std::time::Duration;

use serde_json::Value;

/// The longest part of an error message that is passed on.
const MESSAGE_CHARS_MAX: usize = 400;

/// A response. It has no `Debug`, because it may hold a token.
pub struct ApiResponse {
    /// The status code.
    pub status: u16,
    /// The body, or `null` if it is not JSON.
    pub body: Value,
    /// The delay in the `Retry-After` header.
    pub retry_after: Option<Duration>,
}

impl ApiResponse {
    /// Parses a response.
    pub fn new(status: u16, body: &[u8]) -> Self {
        Self {
            status,
            body: serde_json::from_slice(body).unwrap_or_default(),
            retry_after: None,
        }
    }

    /// Returns whether the server is too busy. The request had no effect, and can be repeated.
    pub fn is_throttled(&self) -> bool {
        self.status == 429
    }

    /// Returns whether the status code is 2xx.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns whether the request was rejected, and so had no effect.
    pub fn is_rejection(&self) -> bool {
        (300..500).contains(&self.status) && self.status != 408
    }

    /// Returns the metadata of the object with this name, if the response is that object.
    pub fn metadata(&self, name: &str) -> Option<&Value> {
        let metadata = &self.body["metadata"];
        (self.is_success() && metadata["name"] == name).then_some(metadata)
    }

    /// Returns whether the response is a Kubernetes `Status` about the object with this name.
    pub fn is_status_for(&self, name: &str) -> bool {
        self.body["kind"] == "Status" && self.body["details"]["name"] == name
    }

    /// Returns whether Kubernetes reports that the object with this name does not exist.
    pub fn is_missing(&self, name: &str) -> bool {
        self.status == 404 && self.is_status_for(name)
    }

    /// Returns the message of a Kubernetes `Status`.
    pub fn message(&self) -> Option<&str> {
        self.body["message"]
            .as_str()
            .filter(|_| self.body["kind"] == "Status")
    }

    /// Describes an unexpected response. Only a `Status` is quoted, because the host may be any server.
    pub fn problem(&self) -> String {
        let status = self.status;
        if self.is_throttled() {
            return format!("Kubernetes responded {status}: it is throttling Tenure's requests");
        }
        let Some(message) = self.message() else {
            return format!("the response, with status {status}, is not one of the Kubernetes API");
        };

        let message = message
            .chars()
            .map(|c| if c.is_control() { ' ' } else { c });
        let message: String = message.take(MESSAGE_CHARS_MAX).collect();
        format!("Kubernetes responded {status}: {message}")
    }
}
