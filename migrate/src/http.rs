//! Requests to one cluster over Vault's HTTP API, with retries.

use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use tenure_outbound::{
    api_transport::ApiTransport,
    https::Delivery,
    retry::{RetryPolicy, Verdict, retry_after},
};
use zeroize::Zeroizing;

use crate::{
    compare::Fields,
    error::{Error, Result},
};

/// How long a request is retried while the cluster is unavailable or limits the rate.
const RETRY_WINDOW: Duration = Duration::from_secs(60);
/// The maximum length of a server's error message in the report.
const MESSAGE_CHARS_MAX: usize = 400;
/// Parts of the errors for a namespace that is sealed, locked or gone.
const CLOSED_NAMESPACE: [&str; 3] = [
    "namespace is sealed",
    "namespace has been locked",
    "namespace not found",
];
const ESCAPED_IN_PATHS: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.');

/// The `data` of a response, as JSON text, so that numbers keep every digit.
pub(crate) struct Data(Zeroizing<String>);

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
pub(crate) struct Response {
    pub data: Option<Data>,
    pub warnings: Vec<String>,
}

#[derive(Default, Deserialize)]
struct Envelope {
    warnings: Option<Vec<String>>,
    errors: Option<Vec<String>>,
}

/// A client for one cluster. Only [`crate::source::Source`] and [`crate::target::Target`] hold one.
pub(crate) struct Http {
    /// "The source" or "Tenure", for messages.
    name: &'static str,
    transport: ApiTransport,
}

impl Http {
    pub fn new(name: &'static str, transport: ApiTransport) -> Self {
        Self { name, transport }
    }

    /// Returns a client for the namespace with this path from the root.
    pub fn in_namespace(&self, namespace: &str) -> Result<Self> {
        match self.transport.in_namespace(namespace.trim_end_matches('/')) {
            Ok(transport) => Ok(Self::new(self.name, transport)),
            Err(problem) => Err(Error::new(problem, "Skip the namespace with -exclude.")),
        }
    }

    /// Returns the UUID of `sys/`, which identifies the namespace that requests reach.
    pub async fn uuid(&self) -> Result<Zeroizing<String>> {
        let mounts = self.send("GET", "sys/mounts", "", "").await?.data;
        let mounts: Value = mounts.ok_or_else(Error::malformed)?.parse()?;
        let uuid = mounts["sys/"]["uuid"]
            .as_str()
            .ok_or_else(Error::malformed)?;

        Ok(Zeroizing::new(uuid.to_owned()))
    }

    /// Returns the details that the listing of a path has for each name.
    pub async fn key_info(&self, path: &str) -> Result<Fields> {
        let Some(data) = self.get(path, "?list=true").await? else {
            return Ok(Fields::new());
        };

        let listing: Value = data.parse()?;
        Ok(listing["key_info"].as_object().cloned().unwrap_or_default())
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
        let target = format!("/v1/{}{query}", utf8_percent_encode(path, ESCAPED_IN_PATHS));

        let policy = RetryPolicy::within(Delivery::Repeatable, u32::MAX, RETRY_WINDOW);
        policy.run(|| self.attempt(method, &target, body)).await
    }

    /// Sends a request to one node. After a transient failure, it selects the next node.
    async fn attempt(
        &self,
        method: &'static str,
        target: &str,
        body: &str,
    ) -> (Result<Response>, Verdict) {
        let Some(attempt) = self.transport.attempt() else {
            return (Err(Error::malformed()), Verdict::Final);
        };

        let sent = attempt.send(method, target, body, Delivery::Repeatable);
        let (error, delay) = match sent.await {
            Err(error) => {
                let problem = format!("{} is unavailable: {}", self.name, error.problem);
                (Error::fatal(problem), None)
            }
            Ok(response) => match self.parse(response.status().as_u16(), response.body()) {
                Err(error) if matches!(error.status, Some(412 | 429 | 502..=504)) => {
                    (error, retry_after(response.headers()))
                }
                result => return (result, Verdict::Final),
            },
        };

        attempt.fail_over();
        (Err(error), Verdict::MayHaveEffect(delay))
    }

    fn parse(&self, status: u16, body: &[u8]) -> Result<Response> {
        let envelope = match body {
            [] => Ok(Envelope::default()),
            body => serde_json::from_slice::<Envelope>(body),
        };
        if (200..300).contains(&status) {
            let envelope = envelope.map_err(|_| Error::malformed())?;
            let body = str::from_utf8(body).map_err(|_| Error::malformed())?;
            return Ok(Response {
                data: tenure_json::field(body, "data").map(Data::new),
                warnings: envelope.warnings.unwrap_or_default(),
            });
        }

        let mut errors = envelope.unwrap_or_default().errors.unwrap_or_default();
        // Tenure repeats Vault's message at the start of its own.
        if matches!(errors.as_slice(), [short, long] if long.starts_with(short.as_str())) {
            errors.remove(0);
        }

        let message = errors
            .iter()
            .flat_map(|error| error.split_whitespace())
            .collect::<Vec<_>>()
            .join(" ");
        let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
        let problem = format!("{} returned HTTP {status}: {message}", self.name);

        // Without a status, this is neither retried nor mistaken for a deleted object.
        if matches!(status, 404 | 503) && CLOSED_NAMESPACE.iter().any(|part| message.contains(part))
        {
            let remedy = "Check that the namespace exists and is neither sealed nor locked, or \
                skip it with -exclude.";
            return Err(Error::new(problem, remedy));
        }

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
        let mut error = if is_fatal {
            Error::fatal(problem)
        } else {
            Error::new(problem, remedy)
        };
        error.status = Some(status);
        Err(error)
    }
}

/// Rejects a path that a server would normalize, because it would then name another object.
pub(crate) fn check_path(path: &str) -> Result<()> {
    if path.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return Err(Error::new(
            "Its path has an empty, `.` or `..` segment.",
            "Rename it on the source, or skip it with -exclude.",
        ));
    }
    Ok(())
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
        let http = Http::new("The source", ApiTransport::new(Vec::new()));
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
