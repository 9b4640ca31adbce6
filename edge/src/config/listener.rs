//! Parses `listener` stanzas. A `tcp` listener uses TLS unless it is explicitly disabled, and a
//! `unix` listener never does.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::address::{self, ListenAddress};
use super::ciphers::{is_supported, supported_suites};
use super::error::ConfigError;
use super::interfaces::{as_address, listen_address};
use super::section::Section;
use super::settings::{ListenerConfig, ListenerTls, ProxyTrust, TlsFiles, TlsVersion};
use super::values::{Value, as_bool, as_string};
use super::{defaults, proxies};
use crate::limits::EdgeLimits;

/// A parsed listener whose request timeout may still be inherited from the top-level default.
#[derive(Debug)]
pub struct ListenerDraft {
    listener: ListenerConfig,
    request_duration_is_set: bool,
}

impl ListenerDraft {
    /// Reads the shared keys of `listener "tcp"`, and leaves process-specific keys in `section`.
    ///
    /// # Errors
    /// A value is invalid, or a required key is missing.
    pub fn read_tcp(section: &mut Section) -> Result<Self, ConfigError> {
        Self::read_tcp_with(section, |_| false)
    }

    /// Like [`Self::read_tcp`], for a process that runs next to its clients: a loopback listener
    /// without a certificate defaults to plaintext.
    ///
    /// # Errors
    /// See [`Self::read_tcp`].
    pub fn read_local_tcp(section: &mut Section) -> Result<Self, ConfigError> {
        Self::read_tcp_with(section, |address| address.ip().is_loopback())
    }

    fn read_tcp_with(
        section: &mut Section,
        allows_plaintext: fn(SocketAddr) -> bool,
    ) -> Result<Self, ConfigError> {
        let default_address = SocketAddr::from(([127, 0, 0, 1], defaults::API_PORT));
        let address = section
            .parse("address", as_listen_address)?
            .map_or(default_address, |setting| setting.value);
        let tls = read_tls(section, allows_plaintext(address))?;
        let proxies = proxies::read(section)?;
        Self::read(section, ListenAddress::Tcp(address), tls, proxies)
    }

    /// Reads the shared keys of `listener "unix"`.
    ///
    /// # Errors
    /// See [`Self::read_tcp`].
    pub fn read_unix(section: &mut Section) -> Result<Self, ConfigError> {
        let address = ListenAddress::Unix(address::read_unix(section)?);
        if let Some(setting) = section.parse("tls_disable", as_bool)?
            && !setting.value
        {
            let text = "false has no effect: a Unix socket is local and never uses TLS";
            section.warn(&setting.origin, "tls_disable", text);
        }
        Self::read(
            section,
            address,
            ListenerTls::Disabled,
            ProxyTrust::default(),
        )
    }

    /// Reads the keys that TCP and Unix listeners share.
    fn read(
        section: &mut Section,
        address: ListenAddress,
        tls: ListenerTls,
        proxies: ProxyTrust,
    ) -> Result<Self, ConfigError> {
        let health_address = section.parse("health_address", as_listen_address)?;
        let (limits, request_duration_is_set) = read_limits(section)?;
        let listener = ListenerConfig {
            address,
            tls,
            health_address: health_address.map(|setting| setting.value),
            limits,
            proxies,
        };
        Ok(Self {
            listener,
            request_duration_is_set,
        })
    }

    /// Returns the listener, applying `default_request_duration` unless it sets its own.
    pub fn build(self, default_request_duration: Option<Duration>) -> ListenerConfig {
        let mut listener = self.listener;
        if let (false, Some(duration)) = (self.request_duration_is_set, default_request_duration) {
            listener.limits.request_duration_max = duration;
        }
        listener
    }
}

fn as_listen_address(value: &Value) -> Result<SocketAddr, String> {
    listen_address(&as_address(value)?)
}

fn read_tls(section: &mut Section, allows_plaintext: bool) -> Result<ListenerTls, ConfigError> {
    let disabled = section.flag("tls_disable")?;
    let path = |v: &Value| as_string(v).map(PathBuf::from);
    let cert = section.parse("tls_cert_file", path)?;
    let key = section.parse("tls_key_file", path)?;
    let client_ca = section.parse("tls_client_ca_file", path)?;
    let require = section.flag("tls_require_and_verify_client_cert")?;
    let client_certs_disabled = section.flag("tls_disable_client_certs")?;
    let min_version = section.parse("tls_min_version", tls_version)?;
    let max_version = section.parse("tls_max_version", tls_version)?;
    let cipher_suites = read_cipher_suites(section)?;
    let reload = section.duration("tls_reload_interval")?;

    if disabled {
        if let Some(setting) = cert.as_ref().or(key.as_ref()).or(client_ca.as_ref()) {
            let text = "is true, so the certificate files are ignored";
            section.warn(&setting.origin, "tls_disable", text);
        }
        return Ok(ListenerTls::Disabled);
    }
    if allows_plaintext && cert.is_none() && key.is_none() && client_ca.is_none() {
        return Ok(ListenerTls::Disabled);
    }

    let missing = |key| {
        let unknown = match section.unknown_keys().as_slice() {
            [] => String::new(),
            keys => format!(" (unknown keys in this stanza: {})", keys.join(", ")),
        };
        let problem = format!(
            "is required; set it, or check its spelling{unknown}. To run without TLS, set \
             tls_disable = true"
        );
        section.error(key, problem)
    };
    let cert = cert.ok_or_else(|| missing("tls_cert_file"))?;
    let key = key.ok_or_else(|| missing("tls_key_file"))?;

    if require && (client_certs_disabled || client_ca.is_none()) {
        let problem =
            "requires tls_client_ca_file, and cannot be combined with tls_disable_client_certs";
        return Err(section.error("tls_require_and_verify_client_cert", problem));
    }

    let mut files = TlsFiles::new(cert.value, key.value);
    files.client_ca_file = client_ca
        .map(|setting| setting.value)
        .filter(|_| !client_certs_disabled);
    files.require_client_cert = require;
    // Only the server has a use for certificates from any issuer. Its listeners never default to
    // plaintext, unlike the agent's.
    files.request_client_cert = !client_certs_disabled && !allows_plaintext;
    files.cipher_suites = cipher_suites;

    if let Some(setting) = min_version {
        files.min_version = setting.value;
    }
    if let Some(setting) = max_version {
        files.max_version = setting.value;
    }
    if files.max_version < files.min_version {
        return Err(section.error("tls_max_version", "must not be lower than tls_min_version"));
    }
    if let Some(setting) = reload {
        files.reload_interval = setting.value;
    }

    Ok(ListenerTls::Files(files))
}

fn tls_version(value: &Value) -> Result<TlsVersion, String> {
    match as_string(value)?.as_str() {
        "tls12" => Ok(TlsVersion::Tls12),
        "tls13" => Ok(TlsVersion::Tls13),
        "tls10" | "tls11" => Err("TLS versions below 1.2 are not supported".into()),
        other => Err(format!("{other:?} is not one of tls12, tls13")),
    }
}

/// Reads the TLS 1.2 cipher suites. Unsupported names are skipped with a warning, unless none would
/// remain. As in Vault and OpenBao, TLS 1.3 suites are not configurable.
fn read_cipher_suites(section: &mut Section) -> Result<Option<Vec<String>>, ConfigError> {
    let key = "tls_cipher_suites";
    let Some(setting) = section.parse(key, as_string)? else {
        return Ok(None);
    };

    let names = setting
        .value
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty());
    let (supported, unsupported): (Vec<_>, Vec<_>) = names.partition(|name| is_supported(name));
    if supported.is_empty() {
        let problem = format!(
            "none of these cipher suites is supported; choose from {}",
            supported_suites().join(", ")
        );
        return Err(section.error_at(setting.origin, key, problem));
    }

    if !unsupported.is_empty() {
        let text = format!(
            "ignoring unknown or weak cipher suites: {}",
            unsupported.join(", ")
        );
        section.warn(&setting.origin, key, &text);
    }

    Ok(Some(supported.into_iter().map(str::to_owned).collect()))
}

fn read_limits(section: &mut Section) -> Result<(EdgeLimits, bool), ConfigError> {
    let mut limits = EdgeLimits::default();

    // The ranges in the key table guarantee that these casts do not truncate.
    if let Some(bytes) = section.lenient_number("max_request_size")? {
        limits.request_bytes_max = bytes as usize;
    }
    if let Some(count) = section.number("max_connections")? {
        limits.connections_max = count as usize;
    }
    if let Some(count) = section.number("max_concurrent_streams")? {
        limits.concurrent_streams_max = count as u32;
    }
    if let Some(count) = section.number("max_inflight_requests")? {
        limits.inflight_requests_max = count as usize;
        limits.open_calls_max = limits.open_calls_max.max(limits.inflight_requests_max);
    }
    if let Some(bytes) = section.number("max_header_size")? {
        limits.header_bytes_max = bytes as u32;
    }

    for (key, slot) in [
        ("max_connection_age", &mut limits.connection_age_max),
        ("max_connection_age_grace", &mut limits.connection_age_grace),
        ("max_connection_idle", &mut limits.connection_idle_max),
        ("handshake_timeout", &mut limits.handshake_max),
        ("drain_timeout", &mut limits.drain_max),
    ] {
        if let Some(setting) = section.duration(key)? {
            *slot = setting.value;
        }
    }

    let duration = section.lenient_duration("max_request_duration")?;
    if let Some(setting) = &duration {
        limits.request_duration_max = setting.value;
    }

    Ok((limits, duration.is_some()))
}
