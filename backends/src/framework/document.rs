//! Public JSON documents that a backend fetches over HTTP, such as an identity provider's keys. Each
//! node caches them per mount, and limits how often requests can make it fetch one.

use std::sync::Arc;

use serde_json::Value;
use tenure_core::{request_error::RequestError, types::MountId};

use super::{
    errors::UNREACHABLE,
    external_call::{ExternalCall, ExternalResult, HttpsRequest},
    request::Request,
};

/// A kind of document. A response that is not of the expected kind counts as a failed fetch, so it
/// never replaces a cached copy.
#[derive(Clone, Copy)]
pub struct DocumentKind {
    /// The name, which must be unique. Logs and errors show it.
    pub name: &'static str,
    /// Checks the JSON that a URL returned, and describes what is wrong with it.
    pub check: fn(json: &Value, url: &str) -> Result<(), String>,
}

impl PartialEq for DocumentKind {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for DocumentKind {}

/// A request for a document.
#[derive(Clone, PartialEq, Eq)]
pub struct DocumentRequest {
    /// What the URL must return.
    pub kind: DocumentKind,
    /// The URL, which must come from the mount's configuration and not from the caller.
    pub url: String,
    /// PEM-encoded CA certificates for verifying the server. If empty, the system's trust store is
    /// used.
    pub ca_certs: String,
    /// Where to cache the document. `None` always fetches it, so it is only for authorized callers.
    pub cache: Option<CacheScope>,
    /// Whether to fetch the document again, because the cached copy seems outdated or the cached
    /// result is an error. The cached result is still returned if the document was fetched too often
    /// recently.
    pub refresh: bool,
}

impl DocumentRequest {
    /// Returns the HTTP request that fetches the document.
    pub fn to_https(&self) -> HttpsRequest {
        HttpsRequest {
            method: "GET",
            url: self.url.clone(),
            // Some firewalls reject requests without a user agent.
            headers: vec![("user-agent".to_owned(), "tenure".to_owned().into())],
            body: Vec::new().into(),
            ca_certs: self.ca_certs.clone(),
        }
    }

    /// Checks that a response body is the requested document.
    ///
    /// # Errors
    /// Describes what is wrong with the body.
    pub fn check(&self, body: &[u8]) -> Result<(), String> {
        let json = serde_json::from_slice(body).map_err(|_| "the response is not JSON")?;
        (self.kind.check)(&json, &self.url)
    }
}

/// The part of the cache that belongs to one configuration of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CacheScope {
    /// The mount.
    pub mount: MountId,
    /// A value that changes with the configuration. The documents of other generations are dropped.
    pub generation: u64,
}

/// A fetched document.
#[derive(Clone, Debug)]
pub struct Document {
    /// The JSON text, which has passed [`DocumentRequest::check`].
    pub body: Arc<[u8]>,
    /// Whether this copy is older than the request.
    pub is_cached: bool,
}

/// A document, or why it could not be fetched.
pub type DocumentResult = Result<Document, String>;

impl<'a> Request<'a> {
    /// Returns a document, from the node's cache if possible.
    ///
    /// # Errors
    /// Fails while the result is pending (see [`Self::call_external`]).
    pub fn fetch_document(
        &self,
        document: DocumentRequest,
    ) -> Result<&'a DocumentResult, RequestError> {
        match self.call_external(ExternalCall::Document(document))? {
            ExternalResult::Document(result) => Ok(result),
            _ => Err(UNREACHABLE),
        }
    }
}
