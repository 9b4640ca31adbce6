//! Downloads signed public documents, such as CRLs and OCSP responses, for backends.

use std::time::Duration;

use tenure_backends::external_call::{Download, DownloadError, ExternalResult};
use tenure_outbound::{https::download, retry::Backoff};
use tokio::time::Instant;

/// Downloads a document, and retries if the server is unreachable, overloaded or failing.
pub async fn execute(request: &Download, deadline: Instant) -> ExternalResult {
    // Leave time for the handler to try another server, or to go on without the document.
    let now = Instant::now();
    let available = deadline.saturating_duration_since(now).mul_f32(0.75);
    let deadline = now + available.min(Duration::from_millis(request.time_limit_ms));
    let mut backoff = Backoff::new(request.retries, deadline);
    loop {
        let time_limit = deadline.saturating_duration_since(Instant::now());
        let post = (request.post.as_ref()).map(|(content_type, body)| (*content_type, &body[..]));
        let (problem, is_outage) =
            match download(&request.url, post, request.bytes_max, time_limit).await {
                Ok((200, body)) => return ExternalResult::Downloaded(Ok(body)),
                Ok((status, _)) => (
                    format!("the server responded {status}"),
                    matches!(status, 408 | 429 | 500..),
                ),
                Err(error) => (error.problem, !error.is_too_large),
            };
        if !is_outage || !backoff.wait().await {
            tracing::warn!(problem, "failed to download {}", request.description);
            return ExternalResult::Downloaded(Err(DownloadError { problem, is_outage }));
        }
    }
}
