//! Executes the HTTPS requests that backends make to external systems.

use std::{io::Read, time::Duration};

use flate2::read::MultiGzDecoder;
use tenure_backends::external_call::{ExternalResult, HttpsRequest};
use tenure_outbound::https::SendError;
pub use tenure_outbound::https::{Delivery, EgressPolicy, is_allowed_address, request};
use tenure_outbound::{limits::OUTBOUND_RESPONSE_BYTES_MAX, retry::Backoff};
use tokio::time::Instant;
use zeroize::Zeroizing;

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
            Ok((status, body)) => match decompress(body) {
                Ok(body) => return ExternalResult::Https(status, body),
                Err(problem) => SendError {
                    problem,
                    was_sent: true,
                    is_too_large: false,
                },
            },
            Err(error) => error,
        };
        if error.was_sent || !backoff.wait().await {
            let problem = error.problem;
            tracing::warn!(problem, "request to an external system failed");
            return ExternalResult::Unreachable;
        }
    }
}

/// Returns a text body, decompressed if it is gzip. Some servers compress without being asked to.
pub(super) fn decompress(body: Zeroizing<Vec<u8>>) -> Result<Zeroizing<Vec<u8>>, String> {
    if !body.starts_with(&[0x1f, 0x8b]) {
        return Ok(body);
    }
    // The buffer never grows, which would leave a copy of a token behind.
    let bytes_read_max = OUTBOUND_RESPONSE_BYTES_MAX + 1;
    let mut text = Zeroizing::new(Vec::with_capacity(bytes_read_max));
    let mut decoder = MultiGzDecoder::new(body.as_slice()).take(bytes_read_max as u64);
    match decoder.read_to_end(&mut text) {
        Ok(length) if length < bytes_read_max => Ok(text),
        Ok(_) => Err(format!(
            "the decompressed response is larger than {OUTBOUND_RESPONSE_BYTES_MAX} bytes"
        )),
        Err(error) => Err(format!("failed to decompress the response: {error}")),
    }
}

/// Returns the timeout for one request.
pub(super) fn request_timeout(deadline: Instant) -> Duration {
    let remaining = deadline.saturating_duration_since(Instant::now());
    remaining.min(Duration::from_millis(OUTBOUND_REQUEST_MS_MAX))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::{Compression, write::GzEncoder};

    use super::*;

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn gzip_is_decompressed_up_to_the_response_limit() {
        let run = |body: Vec<u8>| decompress(body.into()).map(|text| text.to_vec());
        assert_eq!(run(b"{}".to_vec()).unwrap(), b"{}");
        assert_eq!(run([gzip(b"{"), gzip(b"}")].concat()).unwrap(), b"{}");
        let largest = vec![b' '; OUTBOUND_RESPONSE_BYTES_MAX];
        assert!(run(gzip(&largest)).unwrap() == largest);
        let too_large = run([gzip(&largest), gzip(b" ")].concat());
        assert!(too_large.is_err_and(|problem| problem.contains("larger than")));
        let mut truncated = gzip(b"{}");
        truncated.pop();
        assert!(run(truncated).is_err_and(|problem| problem.contains("failed to decompress")));
    }
}
