//! Executes the HTTPS requests that backends make to external systems.

use std::time::Duration;

use tenure_backends::question::{Answer, HttpsRequest};
pub use tenure_outbound::https::{Reach, Unanswered, authorities, is_outside, request};
use tokio::time::Instant;

use crate::limits::OUTSIDE_REQUEST_MS_MAX;

/// Sends a request. Any HTTP response is a result, whatever its status.
pub async fn send(asked: &HttpsRequest, deadline: Instant) -> Answer {
    let left = deadline.saturating_duration_since(Instant::now());
    let wait = left.min(Duration::from_millis(OUTSIDE_REQUEST_MS_MAX));
    match request(asked, Reach::OUTSIDE, wait).await {
        Ok((status, body)) => Answer::Https(status, body),
        Err(Unanswered { problem, .. }) => {
            tracing::warn!(problem, "request to an external system failed");
            Answer::Unreachable
        }
    }
}
