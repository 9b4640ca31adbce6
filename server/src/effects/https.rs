//! Executes the HTTPS requests that backends make to external systems.

use std::time::Duration;

use tenure_backends::external_call::{ExternalResult, HttpsRequest};
pub use tenure_outbound::https::{Delivery, EgressPolicy, is_allowed_address, request};
use tenure_outbound::retry::Backoff;
use tokio::time::Instant;

use crate::limits::{HTTPS_RETRIES, OUTBOUND_REQUEST_MS_MAX};

/// Sends a request, and retries it if the server is unreachable, overloaded or failing. Any other
/// HTTP response is a result, whatever its status.
pub async fn send(outgoing: &HttpsRequest, deadline: Instant) -> ExternalResult {
    let mut backoff = Backoff::new(HTTPS_RETRIES, deadline);
    loop {
        let (policy, timeout) = (EgressPolicy::HttpsOnly, request_timeout(deadline));
        let problem = match request(outgoing, policy, Delivery::Repeatable, timeout).await {
            Ok((status @ (408 | 429 | 500..), _)) => format!("the server responded {status}"),
            Ok((status, body)) => return ExternalResult::Https(status, body),
            Err(error) => error.problem,
        };
        if !backoff.wait().await {
            tracing::warn!(problem, "request to an external system failed");
            return ExternalResult::Unreachable;
        }
    }
}

/// Sends a request that must not be repeated. It is retried only if it cannot have reached the
/// server.
pub async fn send_once(outgoing: &HttpsRequest, deadline: Instant) -> ExternalResult {
    let mut backoff = Backoff::new(HTTPS_RETRIES, deadline);
    loop {
        let (policy, timeout) = (EgressPolicy::AllowHttp, request_timeout(deadline));
        let error = match request(outgoing, policy, Delivery::AtMostOnce, timeout).await {
            Ok((status, body)) => return ExternalResult::Https(status, body),
            Err(error) => error,
        };
        if error.was_sent || !backoff.wait().await {
            let problem = error.problem;
            tracing::warn!(problem, "request to an external system failed");
            return ExternalResult::Unreachable;
        }
    }
}

/// Returns the timeout for one request.
pub(super) fn request_timeout(deadline: Instant) -> Duration {
    let remaining = deadline.saturating_duration_since(Instant::now());
    remaining.min(Duration::from_millis(OUTBOUND_REQUEST_MS_MAX))
}
