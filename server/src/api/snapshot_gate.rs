//! Admits only one token to an open snapshot. The snapshot's other tokens may have been revoked
//! since, and none of them expires, because the clock is frozen.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::{Request, Response, header::AUTHORIZATION};
use http_body_util::BodyExt;
use tenure_core::types::{TokenId, UnixMillis};
use tenure_edge::listen::Protocol;
use tenure_proto::{Rpc, v1};
use tonic::{Status, body::Body, metadata::MetadataMap};

use super::console;
use crate::{
    error::Error,
    pipeline::{RateLimitExempt, token_from_metadata},
};

/// The token that an open snapshot accepts.
#[derive(Clone)]
pub struct SnapshotGate {
    /// The token. Comparisons take constant time.
    pub token: TokenId,
    /// The wall clock time from which it is rejected too.
    pub expires: Option<UnixMillis>,
}

impl SnapshotGate {
    /// Returns whether the token has expired by the wall clock.
    pub fn has_expired(&self) -> bool {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or(Duration::MAX);

        self.expires
            .is_some_and(|expires| now >= Duration::from_millis(expires.get()))
    }

    /// Returns whether a request may be routed. No admitted request has another token in its headers.
    pub(super) fn admit(&self, request: &mut Request<Body>) -> bool {
        let metadata = MetadataMap::from_headers(request.headers().clone());
        let token = token_from_metadata(&metadata).ok().flatten();

        if token.as_ref() == Some(&self.token) && !self.has_expired() {
            // The snapshot's rate limits were meant for its cluster, and cannot be changed here.
            request.extensions_mut().insert(RateLimitExempt);
            return true;
        }

        // With another HTTP method, a public path reaches the pipeline.
        request.headers_mut().remove("x-vault-token");
        request.headers_mut().remove(AUTHORIZATION);
        is_public(request)
    }
}

fn is_public(request: &Request<Body>) -> bool {
    let path = request.uri().path();

    match Protocol::from_request(request) {
        Protocol::Grpc => {
            path == v1::GetSealStatusRequest::METHOD
                || path == v1::CheckNamespaceSupportRequest::METHOD
                || path.starts_with("/grpc.health.v1.Health/")
        }
        Protocol::Http => {
            matches!(path, "/v1/sys/health" | "/v1/sys/seal-status") || console::serves(path)
        }
    }
}

/// Responds to a request that was not admitted.
pub(super) async fn reject(request: Request<Body>) -> Response<Body> {
    let mut error = Error::invalid_token();
    error.message += "; an open snapshot accepts only the token that it was opened with";
    let status = Status::from(error);

    if Protocol::from_request(&request) == Protocol::Grpc {
        return status.into_http();
    }

    // Many clients send the whole body before they read the response.
    let mut body = request.into_body();
    while let Some(Ok(_)) = body.frame().await {}

    super::http::error_response(&status)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate(expires_ms: u64) -> SnapshotGate {
        SnapshotGate {
            token: TokenId::parse("own").unwrap(),
            expires: Some(UnixMillis::new(expires_ms)),
        }
    }

    fn request(path: &str, token: &str, bearer: &str) -> Request<Body> {
        Request::get(path)
            .header("x-vault-token", token)
            .header(AUTHORIZATION, format!("Bearer {bearer}"))
            .body(Body::empty())
            .unwrap()
    }

    #[test]
    fn only_the_token_that_the_pipeline_would_use_counts() {
        let gate = gate(u64::MAX);

        assert!(gate.admit(&mut request("/v1/a", "own", "other")));
        assert!(gate.admit(&mut request("/v1/a", "", "own")));
        assert!(!gate.admit(&mut request("/v1/a", "other", "own")));
        assert!(!gate.admit(&mut request("/v1/sys/health/../a", "", "")));
    }

    #[test]
    fn an_expired_token_is_rejected() {
        assert!(!gate(1).admit(&mut request("/v1/a", "own", "own")));
    }

    #[test]
    fn a_public_request_loses_other_tokens() {
        let mut request = request("/v1/sys/health", "other", "other");

        assert!(gate(u64::MAX).admit(&mut request));
        assert!(request.headers().is_empty());
    }
}
