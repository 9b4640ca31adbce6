//! The only way in which this crate reaches a cluster: requests of Vault's HTTP API. Each is
//! authorized and audited like any other client's.

use std::time::Duration;

pub use futures_util::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use zeroize::Zeroizing;

use crate::dispatch::Pause;

const ESCAPED_IN_PATHS: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.');

/// A connection to a cluster, with a token.
pub trait Cluster: Sync {
    /// Sends a request. It must not resend a write that may have been applied.
    ///
    /// The error describes why there is no response, and contains no secret.
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>>;

    /// Like [`Self::send`], for a request of a change. A connection that resends failed requests must
    /// implement this, and follow `rules`.
    fn send_with_rules<'a>(
        &'a self,
        request: Request,
        _rules: ResendRules<'a>,
    ) -> BoxFuture<'a, Result<Response, String>> {
        self.send(request)
    }

    /// Waits for a rate limit, until the pause is over or the command is interrupted. By default, it
    /// returns at once.
    fn wait(&self, _pause: Pause) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    /// Returns the path of the selected namespace, such as `shop/eu/`. Empty for the root.
    fn namespace(&self) -> &str {
        ""
    }

    /// Receives the progress of a scan of all tokens, after each page.
    fn report_token_page(&self, _tokens: u64, _next_page_token: &str) {}

    /// Returns whether the user has interrupted the command, so that no further write may start.
    fn is_interrupted(&self) -> bool {
        false
    }
}

/// The conditions under which a connection may resend a failed request.
#[derive(Clone, Copy)]
pub struct ResendRules<'a> {
    /// Must return true just before each resend.
    pub may_continue: &'a (dyn Fn() -> bool + Sync),
    /// Whether to resend after status 429. Otherwise the caller waits for the rate limit.
    pub includes_rate_limits: bool,
}

/// The same connection and token, with another namespace selected.
pub(crate) struct InNamespace<'a> {
    cluster: &'a dyn Cluster,
    path: String,
}

impl<'a> InNamespace<'a> {
    /// Selects the namespace at `path` from the root, which is empty or ends in a slash.
    pub fn new(cluster: &'a dyn Cluster, path: &str) -> Self {
        Self {
            cluster,
            path: path.to_owned(),
        }
    }
}

impl Cluster for InNamespace<'_> {
    fn send(&self, mut request: Request) -> BoxFuture<'_, Result<Response, String>> {
        request.namespace.get_or_insert_with(|| self.path.clone());
        self.cluster.send(request)
    }

    fn namespace(&self) -> &str {
        &self.path
    }

    fn report_token_page(&self, tokens: u64, next_page_token: &str) {
        self.cluster.report_token_page(tokens, next_page_token);
    }
}

/// The operation of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Reads an object.
    Get,
    /// Lists the names under a path.
    List,
    /// Lists the names under a path, recursively.
    Scan,
    /// Writes an object.
    Post,
    /// Deletes an object.
    Delete,
}

impl Method {
    /// Returns the HTTP method to use with [`Request::target`].
    pub fn http_name(self) -> &'static str {
        match self {
            Self::Get | Self::List | Self::Scan => "GET",
            Self::Post => "POST",
            Self::Delete => "DELETE",
        }
    }
}

/// A request. Does not implement `Debug` because it may hold secrets.
pub struct Request {
    /// The operation.
    pub method: Method,
    /// The namespace to use in place of [`Cluster::namespace`].
    pub namespace: Option<String>,
    /// The path after `/v1/`, without percent-encoding.
    pub path: String,
    /// For a read, the position of a further page. Otherwise empty.
    pub page_token: String,
    /// A JSON object for a write, and otherwise empty.
    pub body: Zeroizing<String>,
}

impl Request {
    /// Creates a request without a page token.
    pub fn new(method: Method, path: &str, body: String) -> Self {
        Self {
            method,
            namespace: None,
            path: path.to_owned(),
            page_token: String::new(),
            body: Zeroizing::new(body),
        }
    }

    /// Returns the encoded path and query of the URL, such as `/v1/sys/policies/acl?list=true`.
    pub fn target(&self) -> String {
        let path = utf8_percent_encode(&self.path, ESCAPED_IN_PATHS);
        match self.method {
            Method::List => format!("/v1/{path}?list=true"),
            Method::Scan => format!("/v1/{path}?scan=true"),
            _ if self.page_token.is_empty() => format!("/v1/{path}"),
            _ => format!(
                "/v1/{path}?page_token={}",
                utf8_percent_encode(&self.page_token, NON_ALPHANUMERIC)
            ),
        }
    }
}

/// An HTTP response. Does not implement `Debug` because it may hold secrets.
pub struct Response {
    /// The status code.
    pub status: u16,
    /// Whether a failed request may have been applied, if the server states that.
    pub may_be_applied: Option<bool>,
    /// The delay in the `Retry-After` header.
    pub retry_after: Option<Duration>,
    /// The whole body.
    pub body: Zeroizing<Vec<u8>>,
}

impl Response {
    /// Returns whether the request failed, and changed nothing.
    pub(crate) fn is_rejection(&self) -> bool {
        match self.may_be_applied {
            _ if (200..300).contains(&self.status) => false,
            Some(may_be_applied) => !may_be_applied,
            None => (400..500).contains(&self.status),
        }
    }
}
