//! The external call for HTTP requests. Its [`HttpMode`] selects the rules that the node applies. In
//! every mode, redirects are not followed and cloud metadata addresses are blocked.
//!
//! | Mode | Plain HTTP | Retried after | An error if the status is | gzip | Runs on |
//! |---|---|---|---|---|---|
//! | `Repeatable` | rejected | any failure | 408, 429 or 5xx | as is | any node |
//! | `AtMostOnce` | allowed | a failure to connect | never | decompressed | the active node |
//! | `Kubernetes` | rejected | 429, a failure to connect, or any failure of a GET | never | as is | any node for a GET, else the active node |
//! | `Download` | allowed | an outage | not 200 | as is | any node |
//! | `Document` | allowed | nothing | not 200 | decompressed | the active node |

use std::sync::Arc;

use tenure_core::outbound::HttpsRequest;
use zeroize::Zeroizing;

use crate::document::DocumentOptions;

/// An HTTP request to an external system. Does not implement `Debug` because it may hold secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct OutboundCall {
    /// The request.
    pub request: HttpsRequest,
    /// How it is sent.
    pub mode: HttpMode,
}

/// The rules for an HTTP request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HttpMode {
    /// An API request over HTTPS. It is retried, so it must be harmless to repeat.
    Repeatable,
    /// A request that must not be repeated, such as one that redeems a code. Runs only on the active
    /// node, because a standby's result is lost when it forwards the call.
    AtMostOnce,
    /// A request of the Kubernetes secrets engine, which waits while the API server throttles it.
    Kubernetes,
    /// Downloads a signed public document, such as a CRL, within its own limits.
    Download(Download),
    /// Reads a JSON document through the node's cache. Runs only on the active node, so that a
    /// standby forwards a login before it has audited any part of it.
    Document(DocumentOptions),
}

/// The description and limits of a download.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Download {
    /// Names the document in logs, such as "a CRL".
    pub description: &'static str,
    /// The maximum size of the document.
    pub bytes_max: usize,
    /// The maximum number of retries.
    pub retries: u32,
    /// The time limit for all attempts together.
    pub time_limit_ms: u64,
}

impl OutboundCall {
    /// Creates a download. It carries no credentials, and trusts the system's CA certificates.
    /// `post` is the content type and body of a POST request, or `None` for a GET request.
    pub fn download(url: String, post: Option<(&str, Vec<u8>)>, download: Download) -> Self {
        let (method, headers, body) = match post {
            Some((content_type, body)) => ("POST", header("content-type", content_type), body),
            None => ("GET", Vec::new(), Vec::new()),
        };
        let request = HttpsRequest {
            method,
            url,
            headers,
            body: body.into(),
            ca_certs: String::new(),
        };
        let mode = HttpMode::Download(download);
        Self { request, mode }
    }

    /// Creates a request for a JSON document. `url` must come from the mount's configuration and not
    /// from the caller. If the PEM-encoded `ca_certs` are empty, the system's trust store is used.
    pub fn document(url: String, ca_certs: &str, options: DocumentOptions) -> Self {
        let request = HttpsRequest {
            method: "GET",
            url,
            // Some firewalls reject requests without a user agent.
            headers: header("user-agent", "tenure"),
            body: Zeroizing::default(),
            ca_certs: ca_certs.to_owned(),
        };
        let mode = HttpMode::Document(options);
        Self { request, mode }
    }
}

fn header(name: &str, value: &str) -> Vec<(String, Zeroizing<String>)> {
    vec![(name.to_owned(), value.to_owned().into())]
}

/// A response that the call's mode accepts. Does not implement `Debug` because it may hold secrets.
#[derive(Clone)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The body. A cached document is shared by the requests that read it.
    pub body: Arc<Zeroizing<Vec<u8>>>,
    /// Whether this is a cached copy that is older than the request.
    pub is_cached: bool,
}

impl HttpResponse {
    /// Creates a response that has just arrived.
    pub fn new(status: u16, body: impl Into<Zeroizing<Vec<u8>>>) -> Self {
        Self {
            status,
            body: Arc::new(body.into()),
            is_cached: false,
        }
    }
}

/// Why an HTTP request has no usable response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpError {
    /// The error message. It may name internal hosts.
    pub problem: String,
    /// Whether the server is unreachable, overloaded or failing. Otherwise it works, but rejected
    /// the request or sent an unusable response.
    pub is_outage: bool,
}

impl HttpError {
    /// Creates the error for a server that is unreachable, overloaded or failing.
    pub fn outage(problem: impl Into<String>) -> Self {
        Self {
            problem: problem.into(),
            is_outage: true,
        }
    }

    /// Creates the error for a response that arrived but cannot be used.
    pub fn unusable(problem: impl Into<String>) -> Self {
        Self {
            problem: problem.into(),
            is_outage: false,
        }
    }
}

/// The result of an HTTP request.
pub type HttpResult = Result<HttpResponse, HttpError>;
