//! Translates between HTTP and the ACME endpoints of a pki mount, whose clients send HEAD requests
//! and understand only problem documents.

use http::Request;
use tenure_backends::secrets::pki::acme::{error_document, is_protocol_path};
use tonic::{Status, body::Body, metadata::MetadataMap};
use tonic_types::StatusExt;

use super::reply::Reply;
use crate::{operations::secrets::raw_body, pipeline::token_from_metadata};

/// Returns whether a request comes from an ACME client. Other clients can use the same paths in
/// other engines, but only with a token.
pub fn is_request(request: &Request<Body>) -> bool {
    let has_no_token = || {
        let metadata = MetadataMap::from_headers(request.headers().clone());
        matches!(token_from_metadata(&metadata), Ok(None))
    };
    let path = request
        .uri()
        .path()
        .strip_prefix("/v1/")
        .unwrap_or_default();
    path.contains("/acme/") && is_protocol_path(path) && has_no_token()
}

/// Turns the reply for an error into a problem document.
pub fn to_problem(reply: Reply, error: &Status) -> Reply {
    let delay = error
        .get_details_retry_info()
        .and_then(|info| info.retry_delay);
    let seconds = delay.map(|delay| delay.as_millis().div_ceil(1_000).max(1));
    let seconds = seconds.and_then(|seconds| u32::try_from(seconds).ok());

    reply.map_error(|status| raw_body(error_document(status, error.message(), seconds)))
}
