//! Interprets `connection_url`. The user name and password are filled in after parsing, so they
//! cannot change the rest of the address.

use std::{collections::BTreeMap, net::IpAddr, path::PathBuf, time::Duration};

use rustls::{
    SupportedProtocolVersion,
    version::{TLS12, TLS13},
};
use tenure_backends::{database::DatabaseServer, postgres_url};
use tokio_postgres::config::{ChannelBinding, Config, SslNegotiation};

use crate::limits::DATABASE_CONNECT_MS_MAX;

const USERNAME: &str = "{{username}}";
const PASSWORD: &str = "{{password}}";
const DEFAULT_PORT: u16 = 5432;

/// Parameters of libpq, pgx and lib/pq that tune the client and do not affect what Tenure does in
/// the database.
const IGNORED_TUNING_PARAMETERS: &[&str] = &[
    "application_name",
    "fallback_application_name",
    "client_encoding",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_count",
    "keepalives_retries",
    "tcp_user_timeout",
    "load_balance_hosts",
    "sslcompression",
    "max_protocol_version",
    "default_query_exec_mode",
    "statement_cache_capacity",
    "description_cache_capacity",
    "statement_cache_mode",
    "prefer_simple_protocol",
    "min_read_buffer_size",
    "binary_parameters",
    "disable_prepared_binary_result",
];
/// Client parameters that would change how Tenure connects or authenticates. `apply_parameter`
/// accepts the values of some of them that describe what Tenure does anyway.
const UNSUPPORTED_PARAMETERS: &[&str] = &[
    "passfile",
    "service",
    "servicefile",
    "replication",
    "require_auth",
    "requirepeer",
    "sslcrl",
    "sslcrldir",
    "sslinline",
    "sslkeylogfile",
    "krbsrvname",
    "krbspn",
    "gsslib",
    "gssdelegation",
    "scram_client_key",
    "scram_server_key",
    "oauth_issuer",
    "oauth_client_id",
    "oauth_client_secret",
    "oauth_scope",
];
/// Parameters of which only some values are supported.
const CHOICE_PARAMETERS: &[&str] = &[
    "ssl",
    "sslmode",
    "requiressl",
    "sslnegotiation",
    "sslcertmode",
    "sslsni",
    "ssl_min_protocol_version",
    "ssl_max_protocol_version",
    "min_protocol_version",
    "gssencmode",
    "channel_binding",
    "target_session_attrs",
];

/// One of the servers that a connection string lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    Tcp {
        /// The name to resolve, and to expect in the certificate.
        name: String,
        /// `hostaddr`, which replaces name resolution.
        ip: Option<IpAddr>,
        port: u16,
    },
    /// The path of a Unix socket.
    Unix(PathBuf),
}

impl std::fmt::Display for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tcp { name, port, .. } => write!(f, "{name}:{port}"),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}

/// How TCP connections are protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TlsMode {
    Disable,
    /// Verifies the certificate chain.
    VerifyCa,
    /// Verifies the certificate chain and the host name.
    VerifyFull,
}

/// Where a database is and how to log in.
pub(crate) struct Address {
    config: Config,
    /// The `password` parameter, which may contain the placeholder.
    password: Vec<u8>,
    pub hosts: Vec<Host>,
    pub tls: TlsMode,
    /// The TLS versions between `ssl_min_protocol_version` and `ssl_max_protocol_version`.
    pub tls_versions: Vec<&'static SupportedProtocolVersion>,
    /// `sslsni`.
    pub sends_server_name: bool,
    /// `sslrootcert`.
    pub ca_file: Option<PathBuf>,
    /// The time limit for logging in at one IP address of one host.
    pub connect_timeout: Duration,
    /// `target_session_attrs`.
    pub target: Target,
}

/// The kind of PostgreSQL server that a connection string asks for. Whatever the value, Tenure
/// opens sessions only on a writable one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Any,
    Primary,
    Standby,
}

/// The comma-separated lists that together describe the hosts.
#[derive(Default)]
struct HostLists {
    names: Vec<String>,
    ips: Vec<String>,
    ports: Vec<String>,
}

impl Address {
    /// Parses the database's connection string. Errors name the parameter but never quote a value.
    pub fn parse(server: &DatabaseServer) -> Result<Self, String> {
        Self::from_url(&server.url, &server.username)
            .map_err(|problem| format!("invalid connection_url: {problem}"))
    }

    pub fn from_url(url: &str, username: &str) -> Result<Self, String> {
        let mut address = Self {
            config: Config::new(),
            hosts: Vec::new(),
            password: PASSWORD.into(),
            tls: TlsMode::VerifyFull,
            tls_versions: vec![&TLS13, &TLS12],
            sends_server_name: true,
            ca_file: None,
            connect_timeout: Duration::from_millis(DATABASE_CONNECT_MS_MAX),
            target: Target::Any,
        };
        address.config.user(username);
        address.config.application_name("tenure");

        let mut lists = HostLists::default();
        let mut options = Vec::new();
        // The last value of a parameter applies, and an empty value selects the default.
        let mut parameters = BTreeMap::new();
        for (key, value) in postgres_url::parse(url)? {
            match (key.as_str(), &value[..]) {
                // Older spellings of `sslmode`.
                ("ssl", b"true") | ("requiressl", b"0" | b"1") => {
                    parameters.insert("sslmode".to_owned(), b"require".to_vec())
                }
                _ => parameters.insert(key, value),
            };
        }
        parameters.retain(|key, value| !value.is_empty() || key == "search_path");

        for (key, value) in parameters {
            let text = String::from_utf8_lossy(&value);
            let list = text.split(',').map(str::to_owned);
            match key.as_str() {
                "password" => address.password.clone_from(&value),
                "user" => _ = address.config.user(text.replace(USERNAME, username)),
                "host" => lists.names.extend(list),
                "hostaddr" => lists.ips.extend(list),
                "port" => lists.ports.extend(list),
                "options" => options.insert(0, text.into_owned()),
                key => options.extend(address.apply_parameter(key, &text)?),
            }
        }

        if address.tls_versions.is_empty() {
            return Err("ssl_min_protocol_version exceeds ssl_max_protocol_version".to_owned());
        }
        if !options.is_empty() {
            address.config.options(options.join(" "));
        }

        address.hosts = lists.into_hosts()?;
        Ok(address)
    }

    /// Applies a parameter. A parameter that is not a client option is treated as a PostgreSQL
    /// setting, and is returned as a startup option.
    fn apply_parameter(&mut self, key: &str, value: &str) -> Result<Option<String>, String> {
        match (key, value) {
            ("dbname", name) => _ = self.config.dbname(name),
            ("sslmode", "disable") => self.tls = TlsMode::Disable,
            ("sslmode", "verify-ca") => self.tls = TlsMode::VerifyCa,
            ("sslmode", "allow" | "prefer" | "require" | "verify-full") => {
                self.tls = TlsMode::VerifyFull;
            }
            ("sslrootcert", "system") => {}
            ("sslrootcert", path) => self.ca_file = Some(path.into()),
            ("sslnegotiation", "postgres")
            | ("gssencmode", "disable" | "prefer")
            | ("gssdelegation", "0")
            | ("replication", "0" | "false" | "off" | "no")
            | ("sslcertmode", "allow")
            | ("sslsni", "1")
            | ("min_protocol_version", "3.0")
            | ("ssl_min_protocol_version", "TLSv1" | "TLSv1.1" | "TLSv1.2")
            | ("ssl_max_protocol_version", "TLSv1.3") => {}
            ("ssl_min_protocol_version", "TLSv1.3") => {
                self.tls_versions.retain(|version| *version == &TLS13)
            }
            ("ssl_max_protocol_version", "TLSv1.2") => {
                self.tls_versions.retain(|version| *version == &TLS12)
            }
            ("sslsni", "0") => self.sends_server_name = false,
            ("sslnegotiation", "direct") => _ = self.config.ssl_negotiation(SslNegotiation::Direct),
            ("channel_binding", "disable") => {
                _ = self.config.channel_binding(ChannelBinding::Disable)
            }
            ("channel_binding", "prefer") => {
                _ = self.config.channel_binding(ChannelBinding::Prefer)
            }
            ("channel_binding", "require") => {
                _ = self.config.channel_binding(ChannelBinding::Require)
            }
            ("target_session_attrs", "any") => self.target = Target::Any,
            ("target_session_attrs", "read-write" | "primary") => self.target = Target::Primary,
            ("target_session_attrs", "read-only" | "standby" | "prefer-standby") => {
                self.target = Target::Standby;
            }
            ("connect_timeout", seconds) => {
                let seconds: i64 = seconds
                    .parse()
                    .map_err(|_| "connect_timeout must be a number of seconds")?;
                // To libpq, zero or less means no limit. Keep the default instead, because one
                // unresponsive host would otherwise prevent the others from being tried.
                if let Ok(seconds @ 1..) = u32::try_from(seconds) {
                    self.connect_timeout = Duration::from_secs(seconds.into());
                }
            }
            _ if CHOICE_PARAMETERS.contains(&key) => {
                return Err(format!("the value of {key} is not supported"));
            }
            ("sslcert" | "sslkey" | "sslpassword", _) => {
                return Err(format!(
                    "{key} is not supported; put the client certificate in tls_certificate and its key in private_key"
                ));
            }
            _ if UNSUPPORTED_PARAMETERS.contains(&key) => {
                return Err(format!("{key} is not supported"));
            }
            _ if IGNORED_TUNING_PARAMETERS.contains(&key) => {}
            _ => return server_setting(key, value).map(Some),
        }

        Ok(None)
    }

    /// Returns the client configuration for a password. A literal password in the connection
    /// string takes precedence.
    pub fn with_password(&self, password: &str) -> Config {
        let mut config = self.config.clone();
        match std::str::from_utf8(&self.password) {
            Ok(template) => config.password(template.replace(PASSWORD, password)),
            Err(_) => config.password(&self.password),
        };
        config
    }

    /// Returns whether the TLS handshake starts without PostgreSQL's own negotiation.
    pub fn is_direct_tls(&self) -> bool {
        self.config.get_ssl_negotiation() == SslNegotiation::Direct
    }
}

/// Returns the startup option for a setting such as `search_path`. PostgreSQL rejects an unknown
/// setting with an error that names it.
fn server_setting(key: &str, value: &str) -> Result<String, String> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
    if key.is_empty() || !key.chars().all(is_name) {
        return Err("a parameter has an invalid name".to_owned());
    }
    let mut option = format!("-c {key}=");
    for character in value.chars() {
        if character == '\\' || character.is_whitespace() {
            option.push('\\');
        }
        option.push(character);
    }
    Ok(option)
}

impl HostLists {
    fn into_hosts(self) -> Result<Vec<Host>, String> {
        let count = self.names.len().max(self.ips.len());
        if count == 0 {
            return Err("no host is specified".to_owned());
        }
        if self.ports.len() > 1 && self.ports.len() != count {
            return Err("port must have one value, or one for each host".to_owned());
        }
        if !self.ips.is_empty() && !self.names.is_empty() && self.ips.len() != self.names.len() {
            return Err("hostaddr must have one value for each host".to_owned());
        }

        let host = |index: usize| {
            let port = match self.ports.get(index).or(self.ports.first()) {
                Some(port) if !port.is_empty() => port.parse().map_err(|_| "invalid port")?,
                _ => DEFAULT_PORT,
            };

            let ip_text = self.ips.get(index).filter(|ip| !ip.is_empty());
            let ip = ip_text
                .map(|ip| ip.parse())
                .transpose()
                .map_err(|_| "hostaddr must be an IP address")?;
            let name = self.names.get(index).filter(|name| !name.is_empty());
            let name = name.or(ip_text).cloned().ok_or("a host is empty")?;

            if ip.is_none() && name.starts_with('/') {
                let socket = PathBuf::from(name).join(format!(".s.PGSQL.{port}"));
                Ok(Host::Unix(socket))
            } else {
                Ok(Host::Tcp { name, ip, port })
            }
        };

        (0..count).map(host).collect()
    }
}

#[cfg(test)]
mod tests;
