//! The response of an endpoint.

use std::collections::BTreeMap;

use tenure_core::{lease::LeaseInfo, types::Ttl};
use zeroize::Zeroizing;

use super::{backend::Login, mfa::MfaValidation};

/// An endpoint's response. Does not implement `Debug` because it may hold secrets.
#[derive(Default)]
pub struct Reply {
    /// A JSON object, or empty if the response has no data.
    pub data: Zeroizing<Vec<u8>>,
    /// Whether the requested resource is deleted. If so, `data` holds its remaining metadata.
    pub deleted: bool,
    /// A hint for when to read the secret again.
    pub lease_duration: Option<Ttl>,
    /// The names in a list response.
    pub keys: Vec<String>,
    /// A JSON object with details for each of `keys`, if the list has any.
    pub key_info: BTreeMap<String, String>,
    /// The token of the next page. Empty on the last page.
    pub next_page: String,
    /// Warnings for the caller.
    pub warnings: Vec<String>,
    /// The lease on the returned secret.
    pub lease: Option<LeaseInfo>,
    /// The accessor of a credential in `data`, which a wrapped response discloses.
    pub accessor: String,
    /// The HTTP status of a partially failed write. `data` describes the failures.
    pub partial_status: Option<u16>,
    /// The authenticated user. Unless a second factor is missing, a token is created in the same
    /// transaction.
    pub login: Option<Login>,
    /// The codes with which to complete an earlier login.
    pub mfa_validation: Option<MfaValidation>,
    /// The response of a read or write that is not JSON. `data` is then empty.
    pub raw: Option<RawBody>,
}

impl Reply {
    /// Creates a reply with the given JSON data.
    pub fn json(text: String) -> Self {
        Self {
            data: Zeroizing::new(text.into_bytes()),
            ..Self::default()
        }
    }

    /// Creates a successful reply that is not JSON.
    pub fn raw(content_type: &'static str, body: Vec<u8>) -> Self {
        Self::raw_with_status(200, content_type, body)
    }

    /// Like [`Self::raw`], with another HTTP status.
    pub fn raw_with_status(http_status: u16, content_type: &'static str, body: Vec<u8>) -> Self {
        RawBody::new(http_status, content_type, body).into()
    }

    /// Like [`Self::raw`], for public content that clients and proxies may cache.
    pub fn cacheable(content_type: &'static str, body: Vec<u8>, max_age_seconds: u32) -> Self {
        Self::from(RawBody {
            max_age_seconds,
            ..RawBody::new(200, content_type, body)
        })
    }
}

impl From<RawBody> for Reply {
    fn from(raw: RawBody) -> Self {
        Self {
            raw: Some(raw),
            ..Self::default()
        }
    }
}

/// A response that is not JSON. Over HTTP, it is the whole body, so it cannot carry warnings.
#[derive(Default)]
pub struct RawBody {
    /// The media type, or empty if there is no content.
    pub content_type: &'static str,
    /// The content.
    pub body: Vec<u8>,
    /// The HTTP status.
    pub http_status: u16,
    /// How long the content may be cached, in seconds. If 0, it must not be stored.
    pub max_age_seconds: u32,
    /// The `Replay-Nonce` header, or empty.
    pub replay_nonce: String,
    /// The `Location` header, or empty.
    pub location: String,
    /// The `Link` headers.
    pub links: Vec<String>,
    /// The `Retry-After` header in seconds, or 0.
    pub retry_after_seconds: u32,
    /// A JSON object that the audit log records in plaintext, or empty.
    pub summary: String,
}

impl RawBody {
    /// Creates a response without further headers.
    pub fn new(http_status: u16, content_type: &'static str, body: Vec<u8>) -> Self {
        Self {
            content_type,
            body,
            http_status,
            ..Self::default()
        }
    }
}
