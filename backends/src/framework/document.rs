//! Public JSON documents that a backend fetches over HTTP, such as an identity provider's keys. Each
//! node caches them per mount, and limits how often requests can make it fetch one.

use serde_json::Value;
use tenure_core::types::MountId;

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

impl DocumentKind {
    /// Checks that the response body from `url` is a document of this kind.
    ///
    /// # Errors
    /// Describes what is wrong with the body.
    pub fn check_body(&self, body: &[u8], url: &str) -> Result<(), String> {
        let json = serde_json::from_slice(body).map_err(|_| "the response is not JSON")?;
        (self.check)(&json, url)
    }
}

/// How a document is checked and cached.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct DocumentOptions {
    /// What the URL must return.
    pub kind: DocumentKind,
    /// Where to cache the document. `None` always fetches it, so it is only for authorized callers.
    pub cache: Option<CacheScope>,
    /// Whether to fetch the document again, because the cached copy seems outdated or the cached
    /// result is an error. The cached result is still returned if the document was fetched too often
    /// recently.
    pub refresh: bool,
}

/// The part of the cache that belongs to one configuration of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CacheScope {
    /// The mount.
    pub mount: MountId,
    /// A value that changes with the configuration. The documents of other generations are dropped.
    pub generation: u64,
}
