//! Executes the HTTP requests that backends make to external systems, by the rules of each
//! [`HttpMode`]. `documents.rs` adds the cache for documents, and `kubernetes/` sends that engine's requests.

use std::{io::Read, time::Duration};

use flate2::read::MultiGzDecoder;
use tenure_backends::external_call::{HttpError, HttpMode, HttpResponse, HttpResult, OutboundCall};
pub use tenure_outbound::https::{Delivery, EgressPolicy, is_allowed_address, request};
use tenure_outbound::{
    https::{SendError, StatusAndBody, request_up_to},
    limits::OUTBOUND_RESPONSE_BYTES_MAX,
    retry::Backoff,
};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::limits::{HTTPS_RETRIES, OUTBOUND_REQUEST_MS_MAX};

/// A failed attempt to send a request.
pub(super) struct Failure {
    pub error: HttpError,
    /// Whether the request may have reached the server.
    was_sent: bool,
    is_too_large: bool,
}

impl Failure {
    fn allows_retry(&self, mode: HttpMode) -> bool {
        match mode {
            HttpMode::Repeatable => true,
            HttpMode::AtMostOnce | HttpMode::Kubernetes => !self.was_sent,
            HttpMode::Download(_) => self.error.is_outage,
            // The cache decides when a document is fetched again.
            HttpMode::Document(_) => false,
        }
    }
}

/// Sends a request, and retries it as far as its mode allows. Logs a final failure. `calls.rs` sends
/// `HttpMode::Kubernetes` elsewhere, so that mode has only the strictest rules here.
pub async fn send(call: &OutboundCall, deadline: Instant) -> HttpResult {
    let result = send_with_retries(call, deadline).await;
    result.map_err(|failure| log_failure(call, failure.error))
}

/// Like [`send`], but returns `None` and logs nothing if the response exceeds the call's size limit.
pub async fn send_unless_too_large(call: &OutboundCall, deadline: Instant) -> Option<HttpResult> {
    match send_with_retries(call, deadline).await {
        Err(failure) if failure.is_too_large => None,
        result => Some(result.map_err(|failure| log_failure(call, failure.error))),
    }
}

async fn send_with_retries(
    call: &OutboundCall,
    deadline: Instant,
) -> Result<HttpResponse, Failure> {
    let (deadline, retries) = match call.mode {
        HttpMode::Download(download) => {
            // Leave time for the handler to try another server, or to go on without the document.
            let now = Instant::now();
            let available = deadline.saturating_duration_since(now).mul_f32(0.75);
            let time_limit = Duration::from_millis(download.time_limit_ms);
            (now + available.min(time_limit), download.retries)
        }
        _ => (deadline, HTTPS_RETRIES),
    };

    let mut backoff = Backoff::new(retries, deadline);
    loop {
        let time_limit = match call.mode {
            HttpMode::Download(_) => deadline.saturating_duration_since(Instant::now()),
            _ => request_timeout(deadline),
        };
        let failure = match attempt(call, time_limit).await {
            Ok(response) => return Ok(response),
            Err(failure) => failure,
        };
        if !failure.allows_retry(call.mode) || !backoff.wait().await {
            return Err(failure);
        }
    }
}

pub(super) fn log_failure(call: &OutboundCall, error: HttpError) -> HttpError {
    let problem = error.problem.as_str();
    match call.mode {
        HttpMode::Download(download) => {
            tracing::warn!(problem, "failed to download {}", download.description);
        }
        _ => tracing::warn!(problem, "request to an external system failed"),
    }
    error
}

/// Makes one attempt to send a request.
pub(super) async fn attempt(
    call: &OutboundCall,
    time_limit: Duration,
) -> Result<HttpResponse, Failure> {
    let (policy, delivery) = match call.mode {
        HttpMode::Repeatable => (EgressPolicy::HttpsOnly, Delivery::Repeatable),
        HttpMode::Kubernetes => (EgressPolicy::HttpsOnly, Delivery::AtMostOnce),
        HttpMode::AtMostOnce => (EgressPolicy::AllowHttp, Delivery::AtMostOnce),
        HttpMode::Download(_) | HttpMode::Document(_) => {
            (EgressPolicy::AllowHttp, Delivery::Repeatable)
        }
    };
    let bytes_max = match call.mode {
        HttpMode::Download(download) => download.bytes_max,
        _ => OUTBOUND_RESPONSE_BYTES_MAX,
    };

    match request_up_to(&call.request, policy, delivery, bytes_max, time_limit).await {
        Ok(response) => accept(call, response).map_err(|error| Failure {
            error,
            was_sent: true,
            is_too_large: false,
        }),
        Err(SendError {
            problem,
            was_sent,
            is_too_large,
        }) => {
            let is_outage = !is_too_large;
            let error = HttpError { problem, is_outage };
            Err(Failure {
                error,
                was_sent,
                is_too_large,
            })
        }
    }
}

/// Returns a response as the handler receives it, unless the call's mode counts it as a failure.
fn accept(call: &OutboundCall, (status, body): StatusAndBody) -> HttpResult {
    let is_outage = matches!(status, 408 | 429 | 500..);
    let body = match (call.mode, status) {
        (HttpMode::Repeatable, _) if !is_outage => body,
        (HttpMode::AtMostOnce, _) => decompress(body).map_err(HttpError::unusable)?,
        (HttpMode::Download(_), 200) => body,
        (HttpMode::Document(options), 200) => {
            let text = decompress(body).map_err(HttpError::unusable)?;
            options
                .kind
                .check_body(&text, &call.request.url)
                .map_err(HttpError::unusable)?;
            // The document may be cached, so do not keep the spare capacity of its buffer.
            Zeroizing::new(text.to_vec())
        }
        (HttpMode::Document(_), 300..400) => {
            let problem = "the server responded with a redirect, which is not followed";
            return Err(HttpError::unusable(problem));
        }
        _ => {
            let problem = format!("the server responded {status}");
            return Err(HttpError { problem, is_outage });
        }
    };

    Ok(HttpResponse::new(status, body))
}

/// Returns a text body, decompressed if it is gzip. Some servers compress without being asked to.
fn decompress(body: Zeroizing<Vec<u8>>) -> Result<Zeroizing<Vec<u8>>, String> {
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
    use tenure_backends::{
        document::{DocumentKind, DocumentOptions},
        external_call::Download,
    };

    use super::*;
    use crate::effects::mock_server::mock_server;

    const DOWNLOAD: Download = Download {
        description: "a CRL",
        bytes_max: 32,
        retries: 1,
        time_limit_ms: 60_000,
    };
    const DOCUMENT: DocumentOptions = DocumentOptions {
        kind: DocumentKind {
            name: "any",
            check: |_, _| Ok(()),
        },
        cache: None,
        refresh: false,
    };
    const MODES: [HttpMode; 4] = [
        HttpMode::Repeatable,
        HttpMode::AtMostOnce,
        HttpMode::Download(DOWNLOAD),
        HttpMode::Document(DOCUMENT),
    ];

    fn call(url: &str, mode: HttpMode) -> OutboundCall {
        let request = OutboundCall::download(url.to_owned(), None, DOWNLOAD).request;
        OutboundCall { request, mode }
    }

    #[test]
    fn mode_decides_which_responses_reach_the_handler() {
        let outcomes = |status, body: &[u8]| {
            MODES.map(
                |mode| match accept(&call("", mode), (status, body.to_vec().into())) {
                    Ok(response) if response.body.as_slice() == body => "as is",
                    Ok(_) => "unzipped",
                    Err(error) if error.is_outage => "outage",
                    Err(_) => "unusable",
                },
            )
        };
        assert_eq!(outcomes(200, b"{}"), ["as is"; 4]);
        assert_eq!(outcomes(200, b"<"), ["as is", "as is", "as is", "unusable"]);
        assert_eq!(
            outcomes(200, &gzip(b"{}")),
            ["as is", "unzipped", "as is", "unzipped"]
        );
        for status in [204, 302, 404] {
            assert_eq!(
                outcomes(status, b"{}"),
                ["as is", "as is", "unusable", "unusable"]
            );
        }
        for status in [408, 429, 503] {
            assert_eq!(
                outcomes(status, b"{}"),
                ["outage", "as is", "outage", "outage"]
            );
        }
    }

    #[test]
    fn mode_decides_which_failures_are_retried() {
        let retries = |error, was_sent| {
            let failure = Failure {
                error,
                was_sent,
                is_too_large: false,
            };
            MODES.map(|mode| failure.allows_retry(mode))
        };
        assert_eq!(
            retries(HttpError::outage(""), false),
            [true, true, true, false]
        );
        assert_eq!(
            retries(HttpError::outage(""), true),
            [true, false, true, false]
        );
        assert_eq!(
            retries(HttpError::unusable(""), true),
            [true, false, false, false]
        );
    }

    #[tokio::test]
    async fn repeatable_request_needs_https_and_download_has_its_own_size_limit() {
        let (url, received) = mock_server(|_| r#""a JSON string of more than 32 bytes""#).await;
        let mut problems = Vec::new();
        for mode in MODES {
            let result = attempt(&call(&url, mode), Duration::from_secs(60)).await;
            problems.push(result.err().map(|failure| failure.error));
        }
        let [Some(plain_http), None, Some(too_large), None] = &problems[..] else {
            panic!("{problems:?}");
        };
        assert_eq!(plain_http.problem, "the URL must start with https://");
        assert!(too_large.problem.contains("up to 32 bytes") && !too_large.is_outage);
        assert_eq!(received.lock().await.len(), 3);
    }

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
