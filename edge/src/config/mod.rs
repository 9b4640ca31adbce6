//! The reader of configurations: HCL or JSON files with the stanzas that Vault's users know, taken apart
//! key by key into checked types. It knows the keys that every process has, listeners first of all; what
//! else there is, each process says in tables of its own. Opens no socket.

mod address;
mod ciphers;
pub mod defaults;
mod env;
mod error;
mod interfaces;
pub mod keys;
mod listener;
mod mode;
mod proxies;
mod section;
pub mod source;
mod units;
mod values;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

pub use address::{ListenAddress, UnixAddress, as_group, as_user};
pub(crate) use ciphers::is_named;
pub use env::Environment;
pub use error::{ConfigError, Origin};
pub use interfaces::{as_address, fill, listen_address};
pub use listener::ListenerDraft;
pub use mode::{MODE_BITS, PERMISSION_BITS};
pub use section::{Section, Set};
pub use units::{ApiUrl, HostPort, NodeName, parse_duration};
pub use values::{Value, as_bool, as_duration, as_string};

use crate::limits::{EdgeLimits, TLS_RELOAD_POLL_MS};
use tenure_core::types::Cidrs;

/// What a `listener` stanza says of any process.
#[derive(Clone, Debug)]
pub struct ListenerConfig {
    /// `address`, and for a socket who may connect.
    pub address: ListenAddress,
    /// Certificate and key, or plain text by name.
    pub tls: ListenerTls,
    /// `health_address`: a plain-text listener that serves health checks alone.
    pub health_address: Option<SocketAddr>,
    /// `max_request_size`, `max_request_duration`, `max_connections`, `max_connection_age`,
    /// `max_connection_idle`, `max_concurrent_streams`, `max_header_size`,
    /// `max_inflight_requests`, `handshake_timeout`, `drain_timeout`.
    pub limits: EdgeLimits,
    /// `x_forwarded_for_…`, `proxy_protocol_…`.
    pub proxies: ProxyTrust,
}

/// Whom a listener believes who its clients are. Nobody, unless it is told to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyTrust {
    /// `x_forwarded_for_authorized_addrs` and what belongs to it.
    pub forwarded_for: Option<ForwardedFor>,
    /// `proxy_protocol_behavior`, `proxy_protocol_authorized_addrs`.
    pub protocol: ProxyProtocol,
}

/// The proxies whose X-Forwarded-For names the client of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardedFor {
    /// `x_forwarded_for_authorized_addrs`: at least one network.
    pub authorized: Cidrs,
    /// `x_forwarded_for_hop_skips`: how many of the last addresses are those of further proxies.
    pub hop_skips: usize,
    /// `x_forwarded_for_reject_not_present`: refuse requests without the header.
    pub reject_not_present: bool,
    /// `x_forwarded_for_reject_not_authorized`: refuse requests with the header from elsewhere.
    pub reject_not_authorized: bool,
}

/// `proxy_protocol_behavior`: what a connection may say about its client before anything else.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ProxyProtocol {
    /// No header is read.
    #[default]
    Off,
    /// `use_always`: whoever sends a header is believed.
    UseAlways,
    /// `allow_authorized`: these are believed, and what others say is passed over.
    AllowAuthorized(Cidrs),
    /// `deny_unauthorized`: these are believed, and nobody else may connect.
    DenyUnauthorized(Cidrs),
}

/// How a listener is protected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenerTls {
    /// TLS from files.
    Files(TlsFiles),
    /// `tls_disable = true`: plain text, tokens readable by everyone on the path.
    Disabled,
}

/// The TLS files of a listener. All are PEM and are read again when they change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// `tls_cert_file`: the server's certificate, then its intermediates.
    pub cert_file: PathBuf,
    /// `tls_key_file`: its private key.
    pub key_file: PathBuf,
    /// `tls_client_ca_file`: certificates of clients are checked against these.
    pub client_ca_file: Option<PathBuf>,
    /// `tls_require_and_verify_client_cert`: refuse clients without one.
    pub require_client_cert: bool,
    /// `tls_min_version`: "tls12" (default) or "tls13".
    pub min_version: TlsVersion,
    /// `tls_max_version`: "tls12" or "tls13" (default).
    pub max_version: TlsVersion,
    /// `tls_cipher_suites`: those of TLS 1.2, by their names. `None` for all that are offered.
    pub cipher_suites: Option<Vec<String>>,
    /// `tls_reload_interval`: how often the files are looked at.
    pub reload_interval: Duration,
}

impl TlsFiles {
    /// Certificate and key, everything else at its default.
    pub fn new(cert_file: impl Into<PathBuf>, key_file: impl Into<PathBuf>) -> Self {
        Self {
            cert_file: cert_file.into(),
            key_file: key_file.into(),
            client_ca_file: None,
            require_client_cert: false,
            min_version: TlsVersion::Tls12,
            max_version: TlsVersion::Tls13,
            cipher_suites: None,
            reload_interval: Duration::from_millis(TLS_RELOAD_POLL_MS),
        }
    }
}

/// A TLS version that is offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// Logging.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `log_level`. Default info.
    pub level: LogLevel,
    /// `log_format`. Default standard.
    pub format: LogFormat,
}

/// How much is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Everything.
    Trace,
    /// Requests, too.
    Debug,
    /// What operators want to know.
    Info,
    /// What may need a look.
    Warn,
    /// What needs one.
    Error,
}

impl LogLevel {
    /// Reads a name; Vault's spellings too.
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

/// The shape of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Text for people.
    Standard,
    /// One JSON object a line.
    Json,
    /// Text as Vault's agent writes it: what `standard` means to an agent.
    Agent,
}

impl LogFormat {
    /// Reads a name.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "standard" => Ok(Self::Standard),
            "json" => Ok(Self::Json),
            _ => Err(format!("{text:?} is not one of standard, json")),
        }
    }
}
