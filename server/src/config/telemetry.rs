//! The `telemetry` stanza. The files that it names are read when the collector is loaded.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use tenure_edge::config::{
    ConfigError, Configured, Section, Value, as_address, as_string, listen_address,
};
use tenure_url::HttpUrl;

use super::{defaults, keys, read::overwrite};

/// The `telemetry` stanza.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TelemetryConfig {
    /// `prometheus_address`: the address that serves `/metrics`, without TLS. Disabled unless set.
    /// A bare port, such as ":9102", binds to loopback.
    pub prometheus_address: Option<SocketAddr>,
    /// `slow_request_threshold`: the duration from which a request is logged and exported.
    pub slow_request_threshold: Duration,
    /// The trace collector, if `otlp_endpoint` is set.
    pub otlp: Option<OtlpConfig>,
}

impl Default for TelemetryConfig {
    fn default() -> Self {
        Self {
            prometheus_address: None,
            slow_request_threshold: defaults::SLOW_REQUEST_THRESHOLD,
            otlp: None,
        }
    }
}

/// The `otlp_*` keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtlpConfig {
    /// `otlp_endpoint`, which has no query.
    pub endpoint: HttpUrl,
    /// `otlp_ca_file`. Defaults to the system trust store.
    pub ca_file: Option<PathBuf>,
    /// `otlp_headers_file`.
    pub headers_file: Option<PathBuf>,
}

/// The keys read so far. A later stanza overrides them one by one.
#[derive(Debug, Default)]
pub(super) struct Draft {
    prometheus_address: Option<Configured<SocketAddr>>,
    slow_request_threshold: Option<Configured<Duration>>,
    endpoint: Option<Configured<HttpUrl>>,
    ca_file: Option<Configured<PathBuf>>,
    headers_file: Option<Configured<PathBuf>>,
}

impl Draft {
    pub fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&keys::TELEMETRY);
        let as_path = |value: &Value| as_string(value).map(PathBuf::from);
        let draft = Self {
            prometheus_address: section.parse("prometheus_address", as_metrics_address)?,
            slow_request_threshold: section.duration("slow_request_threshold")?,
            endpoint: section.parse("otlp_endpoint", as_endpoint)?,
            ca_file: section.parse("otlp_ca_file", as_path)?,
            headers_file: section.parse("otlp_headers_file", as_path)?,
        };

        if let Some(setting) = &draft.prometheus_address
            && !setting.value.ip().is_loopback()
        {
            warnings.push(format!(
                "{}: telemetry: prometheus_address: {} is reachable from other machines, and \
                 serves metrics in plain text",
                setting.origin, setting.value
            ));
        }

        section.finish(warnings)?;
        Ok(draft)
    }

    pub fn merge(&mut self, later: Self) {
        overwrite(&mut self.prometheus_address, later.prometheus_address);
        overwrite(
            &mut self.slow_request_threshold,
            later.slow_request_threshold,
        );
        overwrite(&mut self.endpoint, later.endpoint);
        overwrite(&mut self.ca_file, later.ca_file);
        overwrite(&mut self.headers_file, later.headers_file);
    }

    /// Checks the merged keys against each other.
    pub fn build(self, warnings: &mut Vec<String>) -> Result<TelemetryConfig, ConfigError> {
        let endpoint = self.endpoint.map(|setting| setting.value);

        if let Some(setting) = &self.ca_file
            && !endpoint.as_ref().is_some_and(HttpUrl::is_tls)
        {
            let problem = "requires an otlp_endpoint that begins with https://";
            return Err(key_error(setting, "otlp_ca_file", problem));
        }

        if let Some(setting) = &self.headers_file {
            let Some(endpoint) = &endpoint else {
                let problem = "requires otlp_endpoint";
                return Err(key_error(setting, "otlp_headers_file", problem));
            };

            if !endpoint.is_tls() && !endpoint.is_loopback() {
                warnings.push(format!(
                    "{}: telemetry: otlp_headers_file: the headers are sent in plain text; use \
                     https:// in otlp_endpoint",
                    setting.origin
                ));
            }
        }

        Ok(TelemetryConfig {
            prometheus_address: self.prometheus_address.map(|setting| setting.value),
            slow_request_threshold: self
                .slow_request_threshold
                .map_or(defaults::SLOW_REQUEST_THRESHOLD, |setting| setting.value),
            otlp: endpoint.map(|endpoint| OtlpConfig {
                endpoint,
                ca_file: self.ca_file.map(|setting| setting.value),
                headers_file: self.headers_file.map(|setting| setting.value),
            }),
        })
    }
}

fn key_error(setting: &Configured<PathBuf>, key: &str, problem: &str) -> ConfigError {
    ConfigError::Key {
        origin: setting.origin.clone(),
        key: format!("telemetry: {key}"),
        problem: problem.to_owned(),
    }
}

fn as_metrics_address(value: &Value) -> Result<SocketAddr, String> {
    let text = as_address(value)?;

    // Metrics are served without TLS, so a bare port binds to loopback.
    if text.starts_with(':') {
        listen_address(&format!("127.0.0.1{text}"))
    } else {
        listen_address(&text)
    }
}

fn as_endpoint(value: &Value) -> Result<HttpUrl, String> {
    let url = HttpUrl::parse(&as_string(value)?)?;
    if url.uri().query().is_some() {
        return Err("must not have a query; put credentials in otlp_headers_file".to_owned());
    }

    Ok(url)
}
