//! Validated configuration values: durations, addresses and names. Parsing never resolves a host
//! name or opens a file.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tenure_core::types::duration::{self, DurationError};
use tenure_url::HttpUrl;

/// The maximum duration of any setting: 100 years.
const DURATION_MAX: Duration = Duration::from_secs(100 * 366 * 24 * 3600);
/// The maximum length of a node name.
const NODE_NAME_BYTES_MAX: usize = 128;
/// The maximum length of a DNS host name.
const HOST_CHARS_MAX: usize = 253;

/// Parses a duration as Vault does: `90` (seconds), `60s`, `20m`, `10h`, `10d`, `1h30m`, `1.5h` or
/// `250ms`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    if text.is_empty() {
        return Err("must not be empty; use a duration such as 90, 60s, 20m, 10h or 10d".into());
    }
    duration::parse(text, DURATION_MAX).map_err(|error| match error {
        DurationError::Negative => "must not be negative".into(),
        DurationError::TooLong => "must not exceed 100 years".into(),
        DurationError::Malformed => {
            format!("{text:?} is not a duration such as 90, 60s, 20m, 10h or 10d")
        }
    })
}

/// Parses a listen address: `IP:port`, `[IPv6]:port`, `localhost:port`, or `:port` for all
/// addresses.
pub fn parse_listen_address(text: &str) -> Result<SocketAddr, String> {
    if let Some(port) = text.strip_prefix("localhost:") {
        return Ok(SocketAddr::from(([127, 0, 0, 1], port_number(port)?)));
    }
    if let Some(port) = text.strip_prefix(':') {
        return Ok(SocketAddr::new(
            IpAddr::V6(Ipv6Addr::UNSPECIFIED),
            port_number(port)?,
        ));
    }
    text.parse()
        .map_err(|_| format!("{text:?} is not an IP address with a port, such as 0.0.0.0:8200"))
}

fn port_number(text: &str) -> Result<u16, String> {
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return Err(format!("{text:?} is not a valid port"));
    }
    text.parse()
        .map_err(|_| format!("{text:?} is not a valid port"))
}

/// An advertised host name or IP address, and its port.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HostPort {
    host: String,
    port: u16,
}

impl HostPort {
    /// Validates a host and port. An IPv6 address must not have brackets.
    pub fn new(host: &str, port: u16) -> Result<Self, String> {
        if port == 0 {
            return Err("port 0 cannot be used in an advertised address".into());
        }
        let is_address = host.parse::<IpAddr>();
        if let Ok(address) = is_address {
            if address.is_unspecified() {
                return Err(format!(
                    "{host} is a wildcard address and cannot be advertised"
                ));
            }
        } else if !is_host_name(host) {
            return Err(format!("{host:?} is not a host name or IP address"));
        }
        Ok(Self {
            host: host.to_ascii_lowercase(),
            port,
        })
    }

    /// Parses `host:port`, `[IPv6]:port`, or Vault's URL form `https://host:port`. The scheme is
    /// ignored, because nodes always use mutual TLS.
    pub fn parse(text: &str, default_port: Option<u16>) -> Result<Self, String> {
        let url = HttpUrl::parse_or_https(text)
            .and_then(HttpUrl::require_no_path)
            .map_err(|problem| url_error(text, problem))?;
        let port = url.uri().port_u16().or(default_port);
        let port = port.ok_or_else(|| format!("{text:?} is missing a port"))?;
        Self::new(url.host(), port)
    }

    /// Returns the host name or IP address, without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        self.port
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Returns an error that quotes an invalid URL, unless it may contain a password.
fn url_error(text: &str, problem: &str) -> String {
    if text.contains('@') {
        problem.to_owned()
    } else {
        format!("{text:?} {problem}")
    }
}

fn is_host_name(host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    !host.is_empty()
        && host.len() <= HOST_CHARS_MAX
        && host.split('.').all(|label| {
            !label.is_empty()
                && label.len() <= 63
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        })
}

/// The URL at which clients reach a node: scheme, host and port.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ApiUrl {
    tls: bool,
    host_port: HostPort,
}

impl ApiUrl {
    /// Creates a URL from its parts.
    pub fn new(tls: bool, host_port: HostPort) -> Self {
        Self { tls, host_port }
    }

    /// Parses `https://host:port` or `http://host:port`. The port defaults to 443 or 80.
    pub fn parse(text: &str) -> Result<Self, String> {
        let url = HttpUrl::parse(text)
            .and_then(HttpUrl::require_no_path)
            .map_err(|problem| url_error(text, problem))?;
        Ok(Self::new(
            url.is_tls(),
            HostPort::new(url.host(), url.port())?,
        ))
    }

    /// Returns the host and port.
    pub fn host_port(&self) -> &HostPort {
        &self.host_port
    }

    /// Returns whether the scheme is `https`.
    pub fn is_tls(&self) -> bool {
        self.tls
    }
}

impl fmt::Display for ApiUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.host_port)
    }
}

/// A node's stable name, which stays the same even if its data directory is lost.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NodeName(String);

impl NodeName {
    /// Parses a name of 1 to 128 bytes, without control characters or surrounding whitespace.
    pub fn parse(text: &str) -> Result<Self, String> {
        let is_clean = text.trim() == text && !text.chars().any(char::is_control);
        if text.is_empty() || text.len() > NODE_NAME_BYTES_MAX || !is_clean {
            return Err(format!(
                "{text:?} is not a valid name: it must be 1 to {NODE_NAME_BYTES_MAX} bytes, \
                 without control characters or surrounding spaces"
            ));
        }
        Ok(Self(text.to_owned()))
    }

    /// Returns the name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_parse_as_in_vault() {
        let table: &[(&str, Option<u64>)] = &[
            ("90", Some(90_000)),
            ("60s", Some(60_000)),
            ("20m", Some(1_200_000)),
            ("10h", Some(36_000_000)),
            ("10d", Some(864_000_000)),
            ("1h30m", Some(5_400_000)),
            ("1.5h", Some(5_400_000)),
            ("250ms", Some(250)),
            ("0", Some(0)),
            (" 5s ", Some(5_000)),
            ("", None),
            ("-1", None),
            ("-5m", None),
            ("5", Some(5_000)),
            ("5x", None),
            ("h", None),
            (".h", None),
            ("1h5", None),
            ("18446744073709551615", None),
            ("99999999999999999999h", None),
            ("101y", None),
            ("40000d", None),
            ("1 h", None),
            ("٣s", None),
        ];
        for (text, expected_ms) in table {
            let got = parse_duration(text).ok().map(|d| d.as_millis() as u64);
            assert_eq!(got, *expected_ms, "{text:?}");
        }
    }

    #[test]
    fn addresses_are_checked() {
        assert_eq!(
            HostPort::parse("https://a.example:8201", None)
                .unwrap()
                .to_string(),
            "a.example:8201"
        );
        assert_eq!(
            HostPort::parse("[::1]:1", None).unwrap().to_string(),
            "[::1]:1"
        );
        assert_eq!(
            HostPort::parse("node-0", Some(8201)).unwrap().to_string(),
            "node-0:8201"
        );
        for bad in [
            "",
            "a",
            "a:",
            "a:0",
            "a:70000",
            "::1:5",
            "[::1",
            "ftp://a:1",
            "0.0.0.0:1",
            "a b:1",
            "-a:1",
            "a:+1",
        ] {
            assert!(HostPort::parse(bad, None).is_err(), "{bad:?}");
        }
        assert_eq!(
            ApiUrl::parse("https://a/").unwrap().to_string(),
            "https://a:443"
        );
        for bad in [
            "a:1",
            "ftp://a",
            "https://",
            "https://u@a:1",
            "https://a:1/v1",
        ] {
            assert!(ApiUrl::parse(bad).is_err(), "{bad:?}");
        }
        assert_eq!(
            parse_listen_address(":8200").unwrap().to_string(),
            "[::]:8200"
        );
        assert_eq!(
            parse_listen_address("localhost:1").unwrap().to_string(),
            "127.0.0.1:1"
        );
        assert!(parse_listen_address("example.com:1").is_err());
    }

    #[test]
    fn node_names_accept_free_form_text() {
        for good in ["tenure-0.a_b", "app-vault/0", "node 1", "bücher", "a:b"] {
            assert!(NodeName::parse(good).is_ok(), "{good:?}");
        }
        for bad in ["", " a", "a\n", "a\0b", &"x".repeat(129)] {
            assert!(NodeName::parse(bad).is_err(), "{bad:?}");
        }
    }
}
