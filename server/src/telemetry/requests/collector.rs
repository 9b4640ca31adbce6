//! The client of an OTLP/HTTP collector. Its errors never quote a header or a response, either of
//! which may contain a credential.

use std::{path::Path, time::Duration};

use http::{HeaderName, HeaderValue};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use prost::Message;
use tenure_core::outbound::HttpsRequest;
use tenure_outbound::{
    https::{Delivery, HttpClient},
    limits::OUTBOUND_RESPONSE_BYTES_MAX,
    retry::{RetryPolicy, Verdict},
};
use zeroize::Zeroizing;

use crate::{
    config::{KeySource, OtlpConfig, read_pem},
    limits::{TRACE_EXPORT_MS_MAX, TRACE_EXPORT_RETRIES_MAX},
};

const TRACES_PATH: &str = "/v1/traces";
/// The headers that describe the body, which a file must not set.
const RESERVED_HEADERS: [&str; 4] = [
    "content-encoding",
    "content-length",
    "content-type",
    "transfer-encoding",
];

type Headers = Vec<(String, Zeroizing<String>)>;

/// A collector, with the content of its configured files.
pub struct Collector {
    client: HttpClient,
    url: String,
    headers: Headers,
}

impl Collector {
    /// Reads the configured files. It opens no connection.
    ///
    /// # Errors
    /// A file is unreadable or invalid. The message starts with the configuration key.
    pub fn load(config: &OtlpConfig) -> Result<Self, String> {
        let mut headers = match &config.headers_file {
            Some(path) => {
                read_headers(path).map_err(|problem| format!("otlp_headers_file: {problem}"))?
            }
            None => Vec::new(),
        };
        let content_type = Zeroizing::new("application/x-protobuf".to_owned());
        headers.push(("content-type".to_owned(), content_type));

        let ca = match &config.ca_file {
            Some(path) => {
                let pem = read_pem("otlp_ca_file", path)?;
                tenure_pem::certificates(&pem).map_err(|error| format!("otlp_ca_file: {error}"))?;
                pem
            }
            None => Zeroizing::default(),
        };
        let client = HttpClient::with_pem(&config.endpoint, &ca, None, None, false)
            .map_err(|problem| format!("otlp_endpoint: {problem}"))?;

        let base = config.endpoint.base();
        let url = [base.strip_suffix(TRACES_PATH).unwrap_or(&base), TRACES_PATH].concat();

        Ok(Self {
            client,
            url,
            headers,
        })
    }

    /// Posts spans, and retries a transient failure.
    pub(super) async fn send(&self, spans: &ExportTraceServiceRequest) -> Result<(), String> {
        let request = HttpsRequest {
            method: "POST",
            url: self.url.clone(),
            headers: self.headers.clone(),
            body: Zeroizing::new(spans.encode_to_vec()),
            ca_certs: String::new(),
        };

        let timeout = Duration::from_millis(TRACE_EXPORT_MS_MAX);
        let attempt = || async {
            let body_max = OUTBOUND_RESPONSE_BYTES_MAX;
            let result = self
                .client
                .request_with_headers(&request, Delivery::Repeatable, body_max, timeout)
                .await;

            let verdict = Verdict::for_result(&result);
            (result, verdict)
        };
        let retries = RetryPolicy::within(Delivery::Repeatable, TRACE_EXPORT_RETRIES_MAX, timeout);
        let response = retries.run(attempt).await.map_err(|error| error.problem)?;

        if !response.status().is_success() {
            let status = response.status().as_u16();
            return Err(format!("the collector responded with status {status}"));
        }

        let result = ExportTraceServiceResponse::decode(response.body().as_slice());
        match result.unwrap_or_default().partial_success {
            Some(partial) if partial.rejected_spans > 0 => {
                Err("the collector rejected some of the spans".to_owned())
            }
            _ => Ok(()),
        }
    }
}

/// Reads a file with one `Name: value` on each line.
fn read_headers(path: &Path) -> Result<Headers, String> {
    let text = KeySource::File(path.to_owned()).text()?;
    let lines = text.expose().lines().map(str::trim);

    (1..)
        .zip(lines.filter(|line| !line.is_empty()))
        .map(|(number, line)| {
            parse_header(line)
                .map_err(|problem| format!("{}: header {number} {problem}", path.display()))
        })
        .collect()
}

fn parse_header(line: &str) -> Result<(String, Zeroizing<String>), String> {
    let (name, value) = line
        .split_once(':')
        .ok_or("must have the form `Name: value`")?;
    let name: HeaderName = name.trim().parse().map_err(|_| "has an invalid name")?;
    let value = value.trim();

    if RESERVED_HEADERS.contains(&name.as_str()) {
        return Err(format!("must not be {name}"));
    }
    if value.is_empty() || HeaderValue::from_str(value).is_err() {
        return Err("has an empty or invalid value".to_owned());
    }

    Ok((name.to_string(), Zeroizing::new(value.to_owned())))
}
