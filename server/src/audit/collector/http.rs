//! Posts audit records to an HTTP collector, in order. Only a 2xx status acknowledges them.

use std::time::{Duration, Instant};

use http::{Response, StatusCode};
use tenure_core::outbound::HttpsRequest;
use tenure_outbound::{
    https::{Delivery, EgressPolicy, HttpClient},
    limits::OUTBOUND_RESPONSE_BYTES_MAX,
    retry::retry_after,
};
use zeroize::Zeroizing;

use super::{BATCH_BYTES, records, truncate::fit_record};
use crate::{
    audit::{
        record::test_line,
        sink::{OnProgress, Throttled, WriteError},
    },
    config::HttpCollector,
    limits::AUDIT_MESSAGE_BYTES_MIN,
};

/// Minimum interval at which a failing device reads its credentials and certificates again.
const REREAD_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct HttpSender {
    config: HttpCollector,
    prefix: String,
    on_progress: OnProgress,
    endpoint: Option<Endpoint>,
    /// Whether the collector acknowledged the last request.
    is_working: bool,
}

/// A client and a request, with all files and variables resolved.
struct Endpoint {
    client: HttpClient,
    request: HttpsRequest,
    created_at: Instant,
}

/// The content of one request.
#[derive(Default)]
struct Body {
    bytes: Vec<u8>,
    record_count: usize,
    /// The size of its lines before any was shortened.
    line_bytes: usize,
}

impl HttpSender {
    pub(super) fn new(config: HttpCollector, prefix: &str, on_progress: OnProgress) -> Self {
        Self {
            config,
            prefix: prefix.to_owned(),
            on_progress,
            endpoint: None,
            is_working: false,
        }
    }

    pub(super) fn batch_bytes(&self) -> Option<usize> {
        self.config
            .batch
            .then_some(self.config.message_bytes_max.min(BATCH_BYTES))
    }

    /// Posts the lines. Without any, it posts a test record unless the collector is known to work.
    pub(super) async fn send(&mut self, lines: &[u8]) -> Result<(), WriteError> {
        if lines.is_empty() && !self.is_working {
            return self.post_all(&test_line()).await;
        }

        self.post_all(lines).await
    }

    /// Posts the lines in as many requests as the size limit requires. If the collector's own
    /// limit is lower, it halves the batch, and then the record that is too large by itself.
    async fn post_all(&mut self, lines: &[u8]) -> Result<(), WriteError> {
        let mut batch_bytes_max = self.config.message_bytes_max;
        let mut record_bytes_max = self.config.message_bytes_max;
        let mut rest = lines;

        while !rest.is_empty() {
            let body = self.next_body(rest, batch_bytes_max, record_bytes_max);
            let size = body.bytes.len();
            let response = self.post(body.bytes).await.map_err(WriteError::Failed)?;

            match response.status() {
                status if status.is_success() => {
                    rest = rest.get(body.line_bytes..).unwrap_or_default();
                    record_bytes_max = self.config.message_bytes_max;
                }
                StatusCode::PAYLOAD_TOO_LARGE if body.record_count > 1 => {
                    batch_bytes_max = size / 2
                }
                StatusCode::PAYLOAD_TOO_LARGE if size > AUDIT_MESSAGE_BYTES_MIN => {
                    record_bytes_max = (size / 2).max(AUDIT_MESSAGE_BYTES_MIN);
                }
                _ => return Err(rejection(&response, lines.len() - rest.len())),
            }
        }

        Ok(())
    }

    /// Returns the first record, shortened if necessary, and those after it that fit the batch.
    fn next_body(&self, lines: &[u8], batch_bytes_max: usize, record_bytes_max: usize) -> Body {
        let mut body = Body::default();

        for line in records(lines) {
            let fits_batch = self.config.batch && body.line_bytes + line.len() <= batch_bytes_max;
            if body.record_count > 0 && !fits_batch {
                break;
            }

            if body.record_count == 0 && line.len() > record_bytes_max {
                let bytes_max = record_bytes_max.saturating_sub(self.prefix.len() + 1);
                let record = fit_record(line, &self.prefix, bytes_max);
                body.bytes = [self.prefix.as_bytes(), &record, b"\n"].concat();
            } else {
                body.bytes.extend_from_slice(line);
            }
            body.record_count += 1;
            body.line_bytes += line.len();
        }

        body
    }

    /// Returns the response without its body, which may echo a credential.
    async fn post(&mut self, body: Vec<u8>) -> Result<Response<()>, String> {
        let was_working = std::mem::take(&mut self.is_working);
        let endpoint = match self.endpoint.take() {
            Some(old) if was_working || old.created_at.elapsed() < REREAD_INTERVAL => old,
            _ => Endpoint::new(&self.config)?,
        };
        let endpoint = self.endpoint.insert(endpoint);
        endpoint.request.body = Zeroizing::new(body);

        // A duplicate record is better than a missing one.
        let response = endpoint
            .client
            .request_with_headers(
                &endpoint.request,
                Delivery::Repeatable,
                OUTBOUND_RESPONSE_BYTES_MAX,
                self.config.timeout,
            )
            .await
            .map_err(|error| error.problem)?;

        (self.on_progress)();
        self.is_working = response.status().is_success();
        Ok(response.map(drop))
    }
}

fn rejection(response: &Response<()>, accepted_bytes: usize) -> WriteError {
    let status = response.status().as_u16();
    let problem = format!("the collector responded with status {status}");
    // After a 502 or 504, the collector may have the records, and then receives them twice.
    if !matches!(status, 429 | 502..=504) {
        return WriteError::Failed(problem);
    }

    WriteError::Throttled(Throttled {
        problem,
        accepted_bytes,
        retry_after: retry_after(response.headers()),
    })
}

impl Endpoint {
    fn new(config: &HttpCollector) -> Result<Self, String> {
        let url = config.url().map_err(|problem| format!("uri: {problem}"))?;
        let client = HttpClient::new(
            &url,
            EgressPolicy::Unrestricted,
            || config.tls.load(),
            config.tls.server_name.clone(),
        )?;

        let mut headers = Vec::new();
        for (name, source) in &config.headers {
            let value = source
                .text()
                .map_err(|problem| format!("headers: {name}: {problem}"))?;
            headers.push((name.clone(), Zeroizing::new(value.expose().clone())));
        }

        let content_type = if config.batch {
            "application/x-ndjson"
        } else {
            "application/json"
        };
        for (name, value) in [("content-type", content_type), ("user-agent", "tenure")] {
            if !headers
                .iter()
                .any(|(set, _)| set.eq_ignore_ascii_case(name))
            {
                headers.push((name.to_owned(), Zeroizing::new(value.to_owned())));
            }
        }

        Ok(Self {
            client,
            request: HttpsRequest {
                method: "POST",
                url: url.uri().to_string(),
                headers,
                body: Zeroizing::default(),
                ca_certs: String::new(),
            },
            created_at: Instant::now(),
        })
    }
}
