//! Sends HTTP API requests to this node without a connection. They take the same route as a
//! client's, so they are authorized and audited. They are never forwarded, which would send the
//! root token to another process.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, header::CONTENT_TYPE};
use http_body_util::{BodyExt, Full};
use serde_json::Value;
use tenure_core::types::TokenId;
use tenure_edge::listen::{Deadline, RequestId};
use tokio::time::Instant;
use tonic::{body::Body, service::Routes};
use tower::Service;
use zeroize::Zeroizing;

use crate::{
    api::{ApiRouter, Services},
    config::UnauthenticatedAccess,
    pipeline::RateLimitExempt,
};

/// The timeout of one request. Generating a large RSA key can take this long.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

/// The HTTP API of this node, with the root token of a self-initialization.
pub struct LocalApi {
    router: ApiRouter,
    root: TokenId,
}

/// An HTTP response. Does not implement `Debug` because it may hold secrets.
pub struct LocalResponse {
    /// The status code.
    pub status: u16,
    /// The whole body.
    pub body: Zeroizing<Vec<u8>>,
}

impl LocalResponse {
    /// Returns the messages of an error response.
    pub(super) fn errors(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let errors = body["errors"].as_array().into_iter().flatten();
        let errors: Vec<_> = errors.filter_map(Value::as_str).map(str::trim).collect();
        errors.join("; ")
    }
}

impl LocalApi {
    pub(super) fn new(services: Arc<Services>, root: TokenId) -> Self {
        let access = UnauthenticatedAccess::default();
        let router = ApiRouter::new(services, Routes::default(), access, false);
        Self { router, root }
    }

    /// Sends a request with the root token. `target` is an encoded path and query, such as
    /// `/v1/sys/mounts`, and `body` is JSON or empty.
    ///
    /// # Errors
    /// The request is malformed.
    pub async fn send(
        &self,
        method: &str,
        target: &str,
        body: &[u8],
    ) -> Result<LocalResponse, String> {
        let response = self.send_with(method, target, body, HeaderMap::new(), None);
        let response = response.await;
        fail::fail_point!("self_init::after_write", method != "GET", |_| {
            std::process::abort()
        });
        response
    }

    /// Sends a request with further headers, and with `token` instead of the root token.
    pub(super) async fn send_with(
        &self,
        method: &str,
        target: &str,
        body: &[u8],
        mut headers: HeaderMap,
        token: Option<&str>,
    ) -> Result<LocalResponse, String> {
        let token = HeaderValue::from_str(token.unwrap_or(self.root.expose()));
        let mut token = token.map_err(|_| "the token is not a valid header value")?;
        token.set_sensitive(true);
        headers.insert("x-vault-token", token);

        let yes = HeaderValue::from_static("true");
        headers.insert("x-vault-no-request-forwarding", yes);
        let content_type = match method {
            "PATCH" => "application/merge-patch+json",
            _ => "application/json",
        };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));

        let body = Bytes::from_owner(Zeroizing::new(body.to_vec()));
        let mut request = Request::builder()
            .method(method)
            .uri(target)
            .extension(RequestId::next())
            .extension(RateLimitExempt)
            .extension(Deadline(Instant::now() + REQUEST_TIMEOUT))
            .body(Body::new(Full::new(body)))
            .map_err(|error| format!("invalid request: {error}"))?;
        *request.headers_mut() = headers;

        // As for a client that disconnects, a request that has started runs to its end.
        let response = tokio::spawn(self.router.clone().call(request)).await;
        let Ok(response) = response.map_err(|_| "the request was interrupted")?;

        let status = response.status().as_u16();
        let body = response
            .into_body()
            .collect()
            .await
            .map_err(|status| status.message().to_owned())?;
        let body = Zeroizing::new(body.to_bytes().into());
        Ok(LocalResponse { status, body })
    }
}
