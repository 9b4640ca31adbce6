//! Executes the HTTPS requests that backends make to external systems.

use std::time::Duration;

use tenure_backends::external_call::{ExternalResult, HttpsRequest};
pub use tenure_outbound::https::{
    Delivery, EgressPolicy, SendError, is_allowed_address, request,
};
use tokio::time::Instant;

use crate::limits::OUTBOUND_REQUEST_MS_MAX;

/// Sends a request. Any HTTP response is a result, whatever its status.
pub async fn send(https_request: &HttpsRequest, deadline: Instant) -> ExternalResult {
    let remaining = deadline.saturating_duration_since(Instant::now());
    let timeout = remaining.min(Duration::from_millis(OUTBOUND_REQUEST_MS_MAX));
    match request(https_request, EgressPolicy::HttpsOnly, Delivery::Repeatable, timeout).await {
        Ok((status, body)) => ExternalResult::Https(status, body),
        Err(SendError { problem, .. }) => {
            tracing::warn!(problem, "request to an external system failed");
            ExternalResult::Unreachable
        }
    }
}
