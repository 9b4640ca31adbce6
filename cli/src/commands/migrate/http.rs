//! Requests to one cluster over Vault's HTTP API, with retries.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::value::RawValue;
use tenure_core::outbound::HttpsRequest;
use tenure_outbound::https::{Delivery, HttpClient};
use zeroize::Zeroizing;

use super::error::{Error, Result};

/// The timeout of each request. Listing a large directory is slow on some storage backends.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a request is retried while the cluster is unavailable or limits the rate.
const RETRY_WINDOW: Duration = Duration::from_secs(60);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);
/// The maximum size of a response, which is enough to list millions of names.
const RESPONSE_BYTES_MAX: usize = 512 << 20;
/// The maximum length of a server's error message in the report.
const MESSAGE_CHARS_MAX: usize = 400;
const ESCAPED_IN_PATHS: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.');

/// The `data` of a response, as JSON text, so that numbers keep every digit.
pub(super) struct Data(Zeroizing<String>);

impl Data {
    pub fn new(text: impl Into<String>) -> Self {
        Self(Zeroizing::new(text.into()))
    }

    pub fn text(&self) -> &str {
        &self.0
    }

    pub fn parse<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_str(self.text()).map_err(|_| Error::malformed())
    }
}

/// A successful response.
#[derive(Default)]
pub(super) struct Response {
    pub data: Option<Data>,
    pub warnings: Vec<String>,
}

#[derive(Default, Deserialize)]
struct Envelope<'a> {
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    warnings: Option<Vec<String>>,
    errors: Option<Vec<String>>,
}

/// The fields of `sys/seal-status` that identify a cluster.
#[derive(Deserialize)]
pub(super) struct Status {
    pub sealed: bool,
    #[serde(default)]
    pub cluster_id: String,
    #[serde(default)]
    pub version: String,
    pub tenure_version: Option<String>,
}

/// A client for one cluster. Only [`super::source::Source`] and [`super::target::Target`] hold one.
pub(super) struct Http {
    /// "The source" or "Tenure", for messages.
    name: &'static str,
    /// Each node's base URL and client.
    nodes: Vec<(String, HttpClient)>,
    /// The index of the node in use.
    current: Cell<usize>,
    headers: Vec<(String, Zeroizing<String>)>,
}

impl Http {
    pub fn new(
        name: &'static str,
        nodes: Vec<(String, HttpClient)>,
        headers: Vec<(String, Zeroizing<String>)>,
    ) -> Self {
        Self {
            name,
            nodes,
            current: Cell::new(0),
            headers,
        }
    }

    /// Returns the status of the first unsealed node. It sends no token, and does not retry.
    pub async fn status(&self) -> std::result::Result<Status, String> {
        let mut problem = String::new();
        for (index, (base, client)) in self.nodes.iter().enumerate() {
            let request = request("GET", format!("{base}/v1/sys/seal-status"), &[], "");
            let response = client.request(&request, Delivery::Repeatable, REQUEST_TIMEOUT);
            problem = match response.await {
                Err(error) => error.problem,
                Ok((status, body)) => match serde_json::from_slice::<Status>(&body) {
                    Ok(found) if !found.sealed => {
                        self.current.set(index);
                        return Ok(found);
                    }
                    Ok(_) => format!("{base} is sealed"),
                    Err(_) => format!("{base} returned HTTP {status} and no seal status"),
                },
            };
        }
        Err(problem)
    }

    /// Sends a GET request. Returns `None` if nothing exists at the path.
    pub async fn get(&self, path: &str, query: &str) -> Result<Option<Data>> {
        match self.send("GET", path, query, "").await {
            Err(error) if error.status == Some(404) => Ok(None),
            response => Ok(response?.data),
        }
    }

    /// Returns the names under a path, sorted. A directory's name ends in a slash.
    pub async fn list(&self, path: &str) -> Result<Vec<String>> {
        #[derive(Deserialize)]
        struct Listing {
            keys: Option<Vec<String>>,
        }
        let Some(data) = self.get(path, "?list=true").await? else {
            return Ok(Vec::new());
        };
        let mut names = data.parse::<Listing>()?.keys.unwrap_or_default();
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Sends a request, possibly more than once. Every write of a migration is idempotent, or fails
    /// if it is repeated.
    pub async fn send(
        &self,
        method: &'static str,
        path: &str,
        query: &str,
        body: &str,
    ) -> Result<Response> {
        check_path(path.strip_suffix('/').unwrap_or(path))?;
        let path = utf8_percent_encode(path, ESCAPED_IN_PATHS).to_string();

        let mut first_failure = None;
        let mut delay = RETRY_DELAY_MIN;
        loop {
            let index = self.current.get();
            let (base, client) = self.nodes.get(index).ok_or_else(Error::malformed)?;
            let request = request(
                method,
                format!("{base}/v1/{path}{query}"),
                &self.headers,
                body,
            );

            let delivery = Delivery::Repeatable;
            let sent =
                client.request_up_to(&request, delivery, RESPONSE_BYTES_MAX, REQUEST_TIMEOUT);
            let error = match sent.await {
                Err(error) => {
                    Error::fatal(format!("{} is unavailable: {}", self.name, error.problem))
                }
                Ok((status, body)) => match self.parse(status, &body) {
                    Err(error) if matches!(status, 412 | 429 | 502..=504) => error,
                    result => return result,
                },
            };

            if first_failure.get_or_insert_with(Instant::now).elapsed() > RETRY_WINDOW {
                return Err(error);
            }
            self.current.set((index + 1) % self.nodes.len());
            tokio::time::sleep(delay).await;
            delay = (delay * 2).min(RETRY_DELAY_MAX);
        }
    }

    fn parse(&self, status: u16, body: &[u8]) -> Result<Response> {
        let envelope = match body {
            [] => Ok(Envelope::default()),
            body => serde_json::from_slice::<Envelope<'_>>(body),
        };
        if (200..300).contains(&status) {
            let envelope = envelope.map_err(|_| Error::malformed())?;
            return Ok(Response {
                data: envelope.data.map(|data| Data::new(data.get())),
                warnings: envelope.warnings.unwrap_or_default(),
            });
        }

        let errors = envelope.unwrap_or_default().errors.unwrap_or_default();
        let words = errors.iter().flat_map(|error| error.split_whitespace());
        let message = words.collect::<Vec<_>>().join(" ");
        let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
        let problem = format!("{} returned HTTP {status}: {message}", self.name);

        let remedy = match status {
            300..400 => "Use the address of the active node.",
            401 | 403 => {
                "Use a valid token that has access to this path, or skip it with -exclude."
            }
            400..500 => {
                "Change it on the source or create it in Tenure by hand, or skip it with -exclude."
            }
            _ => "Check the server's log, and run the migration again.",
        };

        // One path can be unavailable because its external service is, so that is not fatal.
        let is_fatal = status == 429
            || matches!(status, 502..=504) && (errors.is_empty() || message.contains("sealed"));
        Err(Error {
            status: Some(status),
            ..if is_fatal {
                Error::fatal(problem)
            } else {
                Error::new(problem, remedy)
            }
        })
    }
}

fn request(
    method: &'static str,
    url: String,
    headers: &[(String, Zeroizing<String>)],
    body: &str,
) -> HttpsRequest {
    HttpsRequest {
        method,
        url,
        headers: headers.to_vec(),
        body: Zeroizing::new(body.as_bytes().to_vec()),
        ca_certs: String::new(),
    }
}

/// Rejects a path that a server would normalize, because it would then name another object.
pub(super) fn check_path(path: &str) -> Result<()> {
    if path.split('/').any(|part| matches!(part, "" | "." | "..")) {
        Err(Error::new(
            "Its path has an empty, `.` or `..` segment.",
            "Rename it on the source, or skip it with -exclude.",
        ))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_lead_to_another_path() {
        for path in ["db/roles/../creds/app", "kv//a", "kv/a/", "kv/./a", ""] {
            assert!(check_path(path).is_err(), "{path}");
        }
        assert!(check_path("kv/a..b/.c").is_ok());
        let escaped = utf8_percent_encode("kv/a b?list=true#%2e", ESCAPED_IN_PATHS);
        assert_eq!(escaped.to_string(), "kv/a%20b%3Flist%3Dtrue%23%252e");
    }

    #[test]
    fn errors_quote_only_the_servers_message() {
        let http = Http::new("The source", Vec::new(), Vec::new());
        let error = |status, body: &str| http.parse(status, body.as_bytes()).err().unwrap();
        for status in [200, 404, 500] {
            let error = error(status, r#"{"warnings":"hunter2","data":{"a":"hunter2"}}"#);
            assert!(!error.problem.contains("hunter2") && !error.is_fatal);
        }
        assert!(error(503, r#"{"errors":["Vault is sealed"]}"#).is_fatal);
        assert!(error(502, "<html>").is_fatal);
        assert!(!error(503, r#"{"errors":["failed to reach AWS"]}"#).is_fatal);
    }
}
