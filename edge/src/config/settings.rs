//! The validated listener and logging settings that the server and the agent share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tenure_core::types::Cidrs;

use super::address::ListenAddress;
use crate::limits::{EdgeLimits, TLS_RELOAD_POLL_MS};

/// The settings of a `listener` stanza that the server and the agent share.
#[derive(Clone, Debug)]
pub struct ListenerConfig {
    /// `address` and, for a Unix socket, its ownership and mode.
    pub address: ListenAddress,
    /// The TLS settings.
    pub tls: ListenerTls,
    /// `health_address`: a plaintext listener that serves only health checks.
    pub health_address: Option<SocketAddr>,
    /// `max_request_size`, `max_request_duration`, `max_connections`, `max_connection_age`,
    /// `max_connection_idle`, `max_concurrent_streams`, `max_header_size`,
    /// `max_inflight_requests`, `handshake_timeout`, `drain_timeout`.
    pub limits: EdgeLimits,
    /// The `x_forwarded_for_*` and `proxy_protocol_*` settings.
    pub proxies: ProxyTrust,
}

/// The proxies that a listener trusts to report client addresses. By default it trusts none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyTrust {
    /// `x_forwarded_for_authorized_addrs` and the related settings.
    pub forwarded_for: Option<ForwardedFor>,
    /// `proxy_protocol_behavior`, `proxy_protocol_authorized_addrs`.
    pub protocol: ProxyProtocol,
}

/// The settings for taking client addresses from `X-Forwarded-For`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardedFor {
    /// `x_forwarded_for_authorized_addrs`: the trusted proxies. Never empty.
    pub authorized: Cidrs,
    /// `x_forwarded_for_hop_skips`: the number of trailing addresses that belong to other proxies.
    pub hop_skips: usize,
    /// `x_forwarded_for_reject_not_present`: reject requests without the header.
    pub reject_not_present: bool,
    /// `x_forwarded_for_reject_not_authorized`: reject requests with the header from untrusted
    /// addresses.
    pub reject_not_authorized: bool,
}

/// `proxy_protocol_behavior`: whose PROXY protocol headers are trusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ProxyProtocol {
    /// The PROXY protocol is disabled.
    #[default]
    Off,
    /// `use_always`: trust the header from any address.
    UseAlways,
    /// `allow_authorized`: trust the header from these addresses, and ignore it from others.
    AllowAuthorized(Cidrs),
    /// `deny_unauthorized`: trust the header from these addresses, and reject other connections.
    DenyUnauthorized(Cidrs),
}

/// Whether a listener uses TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenerTls {
    /// TLS with the given certificate files.
    Files(TlsFiles),
    /// `tls_disable = true`: plaintext, so anyone on the network path can read tokens.
    Disabled,
}

/// A listener's TLS settings. The files are in PEM format and are reloaded when they change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// `tls_cert_file`: the server's certificate, followed by its intermediates.
    pub cert_file: PathBuf,
    /// `tls_key_file`: the certificate's private key.
    pub key_file: PathBuf,
    /// `tls_client_ca_file`: the CA certificates that verify client certificates.
    pub client_ca_file: Option<PathBuf>,
    /// `tls_require_and_verify_client_cert`: reject clients without a certificate.
    pub require_client_cert: bool,
    /// Whether to request a client certificate from any issuer if there is no `client_ca_file`.
    pub request_client_cert: bool,
    /// `tls_min_version`: "tls12" (default) or "tls13".
    pub min_version: TlsVersion,
    /// `tls_max_version`: "tls12" or "tls13" (default).
    pub max_version: TlsVersion,
    /// `tls_cipher_suites`: the names of the TLS 1.2 suites. `None` enables all supported suites.
    pub cipher_suites: Option<Vec<String>>,
    /// `tls_reload_interval`: how often to check the files for changes.
    pub reload_interval: Duration,
}

impl TlsFiles {
    /// Creates default settings with the given certificate and key.
    pub fn new(cert_file: impl Into<PathBuf>, key_file: impl Into<PathBuf>) -> Self {
        Self {
            cert_file: cert_file.into(),
            key_file: key_file.into(),
            client_ca_file: None,
            require_client_cert: false,
            request_client_cert: false,
            min_version: TlsVersion::Tls12,
            max_version: TlsVersion::Tls13,
            cipher_suites: None,
            reload_interval: Duration::from_millis(TLS_RELOAD_POLL_MS),
        }
    }
}

/// A supported TLS version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// The logging settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `log_level`. The default is `info`.
    pub level: LogLevel,
    /// `log_format`. The default is `standard`.
    pub format: LogFormat,
}

/// The minimum severity to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// All messages.
    Trace,
    /// Debugging detail, including each request.
    Debug,
    /// Normal operational events.
    Info,
    /// Conditions that may need attention.
    Warn,
    /// Conditions that need attention.
    Error,
}

impl LogLevel {
    /// Parses a level name, including Vault's aliases.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "trace" => Ok(Self::Trace),
            "debug" => Ok(Self::Debug),
            "info" | "notice" => Ok(Self::Info),
            "warn" | "warning" => Ok(Self::Warn),
            "error" | "err" => Ok(Self::Error),
            _ => Err(format!(
                "{text:?} is not one of trace, debug, info, warn, error"
            )),
        }
    }
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Standard,
    /// One JSON object per line.
    Json,
    /// Vault Agent's text format. The agent uses it for `standard`.
    Agent,
}

impl LogFormat {
    /// Parses a format name.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "standard" => Ok(Self::Standard),
            "json" => Ok(Self::Json),
            _ => Err(format!("{text:?} is not one of standard, json")),
        }
    }
}
