//! The result of inspecting a request before it is forwarded.

use bytes::Bytes;
use http::Method;

use crate::cache::Revocation;

/// How the proxy handles a request.
#[derive(Debug, Default)]
pub struct RequestPlan {
    /// Whether it is safe to retry.
    pub repeatable: bool,
    /// The body bytes that go into the cache key, if the request is cacheable.
    pub cache_body: Option<Bytes>,
    /// Whether it is a login, which ignores the request's token.
    pub is_login: bool,
    /// Whether it grants a lease, which is renewed but never served again.
    pub is_grant: bool,
    /// The IDs of the leases that it renews.
    pub renewed_leases: Vec<String>,
    /// What it revokes.
    pub revocation: Option<Revocation>,
    /// The equivalent HTTP method and path (`/v1/…`) of a gRPC call.
    pub http_equivalent: Option<(Method, String)>,
    /// Whether its response contains the request's own token.
    pub returns_own_token: bool,
}
