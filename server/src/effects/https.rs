//! Executes the HTTP requests that backends make to external systems, by the rules of each
//! [`HttpMode`]. `documents.rs` adds the cache for documents, and `kubernetes/` sends that engine's requests.

use std::{io::Read, time::Duration};

use flate2::read::MultiGzDecoder;
use tenure_backends::external_call::{HttpError, HttpMode, HttpResponse, HttpResult, OutboundCall};
pub use tenure_outbound::https::{Delivery, EgressPolicy, is_allowed_address, request_timeout};
use tenure_outbound::{
    https::{StatusAndBody, request_with_headers},
    limits::OUTBOUND_RESPONSE_BYTES_MAX,
    retry::{RetryPolicy, Verdict, is_transient_status, retry_after},
};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::limits::HTTPS_RETRIES;

/// A failed attempt to send a request.
pub(super) struct Failure {
    pub error: HttpError,
    is_too_large: bool,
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
        // The cache decides when a document is fetched again.
        HttpMode::Document(_) => (deadline, 0),
        _ => (deadline, HTTPS_RETRIES),
    };
    let time_limit = || match call.mode {
        HttpMode::Download(_) => deadline.saturating_duration_since(Instant::now()),
        _ => request_timeout(deadline),
    };

    let policy = RetryPolicy::new(rules(call.mode).1, retries, deadline);
    policy.run(|| attempt(call, time_limit())).await
}

/// Returns where a mode's requests may go, and whether they may be repeated.
fn rules(mode: HttpMode) -> (EgressPolicy, Delivery) {
    match mode {
        HttpMode::Repeatable => (EgressPolicy::HttpsOnly, Delivery::Repeatable),
        HttpMode::Kubernetes => (EgressPolicy::HttpsOnly, Delivery::AtMostOnce),
        HttpMode::AtMostOnce => (EgressPolicy::AllowHttp, Delivery::AtMostOnce),
        HttpMode::Download(_) | HttpMode::Document(_) => {
            (EgressPolicy::AllowHttp, Delivery::Repeatable)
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
) -> (Result<HttpResponse, Failure>, Verdict) {
    let (policy, delivery) = rules(call.mode);
    let bytes_max = match call.mode {
        HttpMode::Download(download) => download.bytes_max,
        _ => OUTBOUND_RESPONSE_BYTES_MAX,
    };

    let sent = request_with_headers(&call.request, policy, delivery, bytes_max, time_limit).await;
    // GitHub also throttles with status 403.
    let verdict = Verdict::with_service_codes(&sent, |response| {
        response.status() == 403 && retry_after(response.headers()).is_some()
    });
    let is_too_large = sent.as_ref().is_err_and(|error| error.is_too_large);

    let result = match sent {
        Ok(response) => accept(call, (response.status().as_u16(), response.into_body())),
        Err(error) if is_too_large => Err(HttpError::unusable(error.problem)),
        Err(error) => Err(HttpError::outage(error.problem)),
    };
    match result {
        // The handler interprets every response to such a request, including a 429.
        Ok(response) if delivery == Delivery::AtMostOnce => (Ok(response), Verdict::Final),
        Ok(response) => (Ok(response), verdict),
        Err(error) => (
            Err(Failure {
                error,
                is_too_large,
            }),
            verdict,
        ),
    }
}

/// Returns a response as the handler receives it, unless the call's mode counts it as a failure.
fn accept(call: &OutboundCall, (status, body): StatusAndBody) -> HttpResult {
    let is_outage = is_transient_status(status);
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

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::{Compression, write::GzEncoder};
    use tenure_backends::{
        document::{DocumentKind, DocumentOptions},
        external_call::Download,
    };

    use super::*;
    use crate::effects::mock_server::{mock_server, scripted_server};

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

    #[tokio::test]
    async fn retry_after_is_honored_and_a_code_is_redeemed_only_once() {
        let deadline = || Instant::now() + tenure_testing::time_limit(Duration::from_secs(60));

        for (mode, head, status, count) in [
            (MODES[2], "429 Slow\r\nretry-after: 1", Some(200), 2),
            (MODES[2], "403 Slow\r\nretry-after: 1", Some(200), 2),
            (MODES[2], "403 No", None, 1),
            (MODES[2], "429 Slow\r\nretry-after: 60", None, 1),
            (
                MODES[2],
                "503 Down\r\nretry-after: Fri, 31 Dec 9999 23:59:59 GMT",
                None,
                1,
            ),
            (HttpMode::AtMostOnce, "503 Down", Some(503), 1),
        ] {
            let (url, received) = scripted_server(&[(head, ""), ("200 OK", "{}")]).await;
            let started = Instant::now();
            let response = send(&call(&url, mode), deadline()).await.ok();

            assert_eq!(response.map(|response| response.status), status, "{head}");
            assert_eq!(received.lock().await.len(), count, "{head}");
            assert!(count == 1 || started.elapsed() >= Duration::from_secs(1));
        }
    }

    #[tokio::test]
    async fn repeatable_request_needs_https_and_download_has_its_own_size_limit() {
        let (url, received) = mock_server(|_| r#""a JSON string of more than 32 bytes""#).await;
        let mut problems = Vec::new();
        for mode in MODES {
            let (result, _) = attempt(&call(&url, mode), Duration::from_secs(60)).await;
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
