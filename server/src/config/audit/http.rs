//! The options of an `http` audit device. Errors never quote the URL or a header value.

use std::{collections::BTreeMap, time::Duration};

use http::{HeaderName, HeaderValue};
use tenure_edge::config::{ConfigError, Value, as_string};
use tenure_url::HttpUrl;

use super::options::OptionReader;
use crate::config::{ClientTls, KeySource, seal::as_key_source};

/// The default size limit of a request's body. Proxies often reject a body over 1 MiB.
pub(in crate::config) const HTTP_MESSAGE_BYTES: usize = 1_000_000;
/// Stands for a possible secret in `sys/audit`.
const REDACTED: &str = "[redacted]";
/// The headers that only the HTTP client may set.
const RESERVED_HEADERS: [&str; 2] = ["content-length", "transfer-encoding"];

/// The collector of an `http` device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpCollector {
    /// `uri`, which may contain a credential.
    pub uri: KeySource,
    /// `headers`, with one entry for each value.
    pub headers: Vec<(String, KeySource)>,
    /// `batch`: whether a request may carry several records.
    pub batch: bool,
    /// `max_message_size`: the size limit of a request's body.
    pub message_bytes_max: usize,
    /// The TLS settings.
    pub tls: ClientTls,
    /// `write_timeout`.
    pub timeout: Duration,
}

impl HttpCollector {
    /// Returns the URL, reading it from its file or variable if necessary.
    ///
    /// # Errors
    /// The URL is unreadable or invalid.
    pub fn url(&self) -> Result<HttpUrl, String> {
        let url = HttpUrl::parse(self.uri.text()?.expose())?;
        if !url.is_tls() && self.tls != ClientTls::default() {
            return Err("must begin with https:// if a tls_* option is set".to_owned());
        }

        Ok(url)
    }

    /// Validates an inline URL, and returns `uri` as `sys/audit` lists it.
    fn listed_uri(&self) -> Result<String, String> {
        if !matches!(self.uri, KeySource::Inline(_)) {
            return Ok(format!("{:?}", self.uri));
        }

        let url = self.url()?;
        if url.uri().query().is_some() {
            Ok(format!("{}?{REDACTED}", url.base()))
        } else {
            Ok(url.uri().to_string())
        }
    }

    /// Returns `headers` as `sys/audit` lists it.
    fn listed_headers(&self) -> Option<String> {
        let names = self.headers.iter().map(|(name, _)| (name, [REDACTED]));
        let names: BTreeMap<_, _> = names.collect();
        serde_json::to_string(&names)
            .ok()
            .filter(|_| !names.is_empty())
    }
}

pub(super) fn read(options: &mut OptionReader) -> Result<HttpCollector, ConfigError> {
    let Some(uri) = options.section.parse("uri", as_key_source)? else {
        return options.reject("uri", "is required");
    };
    let headers = options.section.parse("headers", as_headers)?;
    let size = options.number("max_message_size")?;

    let collector = HttpCollector {
        uri: uri.value,
        headers: headers.map(|setting| setting.value).unwrap_or_default(),
        batch: options.flag("batch")?,
        message_bytes_max: size
            .and_then(|size| usize::try_from(size).ok())
            .unwrap_or(HTTP_MESSAGE_BYTES),
        tls: options.tls()?,
        timeout: options.write_timeout()?,
    };

    let listed_uri = collector
        .listed_uri()
        .map_err(|problem| options.section.error_at(uri.origin, "uri", problem))?;
    options.list("uri", Some(listed_uri));
    options.list("headers", collector.listed_headers());

    Ok(collector)
}

fn as_headers(value: &Value) -> Result<Vec<(String, KeySource)>, String> {
    let parsed: BTreeMap<String, Vec<String>> = as_string(value)
        .ok()
        .and_then(|text| serde_json::from_str(&text).ok())
        .ok_or(r#"must be a JSON string of the form {"Name": ["value"]}"#)?;

    let mut headers = Vec::new();
    for (name, values) in parsed {
        let header = HeaderName::from_bytes(name.as_bytes())
            .map_err(|_| "contains an invalid header name")?;
        if RESERVED_HEADERS.contains(&header.as_str()) {
            return Err(format!("{name} must not be set"));
        }

        for value in values {
            if value.trim().is_empty() || HeaderValue::from_str(&value).is_err() {
                return Err(format!("{name} has an empty or invalid value"));
            }
            headers.push((name.clone(), KeySource::parse(value)));
        }
    }

    Ok(headers)
}
