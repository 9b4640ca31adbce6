//! Interprets `connection_url`. The user name and password are filled in after parsing, so they cannot change the
//! rest of the address.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use tenure_backends::database::DatabaseServer;
use tokio_postgres::config::{ChannelBinding, Config, SslNegotiation};

use super::connection_string;
use crate::limits::DATABASE_CONNECT_MS_MAX;

const USERNAME: &str = "{{username}}";
const PASSWORD: &str = "{{password}}";
const DEFAULT_PORT: u16 = 5432;

/// Parameters of libpq and pgx that tune the client and do not affect what Tenure does in the database.
const IGNORED_TUNING_PARAMETERS: [&str; 15] = [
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
    "sslsni",
    "default_query_exec_mode",
    "statement_cache_capacity",
    "description_cache_capacity",
];
/// Parameters of libpq that would change how Tenure connects or authenticates.
const UNSUPPORTED_PARAMETERS: [&str; 14] = [
    "passfile",
    "service",
    "replication",
    "require_auth",
    "requirepeer",
    "requiressl",
    "sslcertmode",
    "sslcrl",
    "sslcrldir",
    "ssl_min_protocol_version",
    "ssl_max_protocol_version",
    "krbsrvname",
    "gsslib",
    "gssdelegation",
];

/// One of the servers that a connection string lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Host {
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
pub(super) enum TlsMode {
    Disable,
    /// Verifies the certificate chain.
    VerifyCa,
    /// Verifies the certificate chain and the host name.
    VerifyFull,
}

/// Where a database is and how to log in.
pub(super) struct Address {
    config: Config,
    pub hosts: Vec<Host>,
    pub tls: TlsMode,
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
pub(super) enum Target {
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
        Self::from_parameters(server)
            .map_err(|problem| format!("invalid connection_url: {problem}"))
    }

    fn from_parameters(server: &DatabaseServer) -> Result<Self, String> {
        let mut address = Self {
            config: Config::new(),
            hosts: Vec::new(),
            tls: TlsMode::VerifyFull,
            ca_file: None,
            connect_timeout: Duration::from_millis(DATABASE_CONNECT_MS_MAX),
            target: Target::Any,
        };
        address.config.user(&server.username);
        address.config.application_name("tenure");
        let (mut lists, mut options) = (HostLists::default(), Vec::new());
        for (key, value) in connection_string::parse(&server.url)? {
            let text = String::from_utf8_lossy(&value);
            let list = text.split(',').map(str::to_owned);
            match key.as_str() {
                "password" if text.contains(PASSWORD) => {}
                "password" => _ = address.config.password(&value),
                "user" => {
                    _ = address
                        .config
                        .user(text.replace(USERNAME, &server.username))
                }
                "host" => lists.names.extend(list),
                "hostaddr" => lists.ips.extend(list),
                "port" => lists.ports.extend(list),
                "options" => options.push(text.into_owned()),
                key => options.extend(address.apply_parameter(key, &text)?),
            }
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
            ("sslrootcert", "system" | "") => self.ca_file = None,
            ("sslrootcert", path) => self.ca_file = Some(path.into()),
            ("sslnegotiation", "postgres") | ("gssencmode", "disable" | "prefer") => {}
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
            (
                "sslmode"
                | "sslnegotiation"
                | "gssencmode"
                | "channel_binding"
                | "target_session_attrs",
                _,
            ) => return Err(format!("the value of {key} is not supported")),
            ("sslcert" | "sslkey" | "sslpassword", _) => {
                return Err(format!(
                    "{key} is not supported; put the client certificate and its key in tls_certificate"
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

    /// Returns the client configuration for a password. A password in the connection string takes precedence.
    pub fn with_password(&self, password: &str) -> Config {
        let mut config = self.config.clone();
        if config.get_password().is_none() {
            config.password(password);
        }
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
        let host = |index: usize| {
            let port = match self.ports.get(index).or(self.ports.first()) {
                Some(port) if !port.is_empty() => port.parse().map_err(|_| "invalid port")?,
                _ => DEFAULT_PORT,
            };
            let ip_text = self.ips.get(index).filter(|ip| !ip.is_empty());
            let ip = ip_text.map(|ip| ip.parse()).transpose();
            let ip = ip.map_err(|_| "hostaddr must be an IP address")?;
            let name = self.names.get(index).filter(|name| !name.is_empty());
            let name = name.or(ip_text).cloned().unwrap_or_default();
            Ok(match ip.is_none() && name.starts_with('/') {
                true => Host::Unix(PathBuf::from(name).join(format!(".s.PGSQL.{port}"))),
                false => Host::Tcp { name, ip, port },
            })
        };
        (0..count).map(host).collect()
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        barrier::NameHash,
        state::ConnectionKey,
        types::{MountId, Secret},
    };

    use super::*;

    fn address(url: &str) -> Result<Address, String> {
        Address::parse(&DatabaseServer {
            plugin: tenure_backends::database::POSTGRESQL_PLUGIN,
            connection: ConnectionKey {
                mount: MountId::from_slice(&[1; 16]).unwrap(),
                name: NameHash::ROOT,
            },
            tls_server_name: String::new(),
            url: url.to_owned(),
            username: "ad@min".to_owned(),
            password: Secret::new(String::new()),
            next_password: None,
            ca_certificates: String::new(),
            certificate: Secret::new(String::new()),
            connections_max: 1,
        })
    }

    fn hosts(url: &str) -> Vec<String> {
        let hosts = address(url).unwrap().hosts;
        hosts.iter().map(Host::to_string).collect()
    }

    #[test]
    fn credentials_cannot_change_the_address() {
        for url in [
            "postgresql://{{username}}:{{password}}@db:5433/app?sslmode=disable",
            "postgresql://{{username}}:{{password}}@db:5433/app?sslmode=disable&connect_timeout=3",
            "host=db port=5433 user={{username}} sslmode=disable password={{password}} dbname=app",
            "host='db' port='5433' user='{{username}}' sslmode='disable' dbname='app'",
            "postgresql://db:5433/app?sslmode=disable",
        ] {
            let address = address(url).unwrap();
            let config = address.with_password("p@/?#:");
            assert_eq!(hosts(url), ["db:5433"], "{url}");
            assert_eq!(config.get_dbname(), Some("app"));
            assert_eq!(config.get_user(), Some("ad@min"));
            assert_eq!(config.get_password(), Some(&b"p@/?#:"[..]));
            assert_eq!(address.tls, TlsMode::Disable);
        }
        let with_inline_password = address("postgresql://u:own@db/app").unwrap();
        assert_eq!(
            with_inline_password.with_password("p").get_password(),
            Some(&b"own"[..])
        );
        assert_eq!(with_inline_password.tls, TlsMode::VerifyFull);
    }

    #[test]
    fn the_user_name_keeps_its_suffix() {
        let address = address("postgresql://{{username}}.project:{{password}}@db").unwrap();
        assert_eq!(address.config.get_user(), Some("ad@min.project"));
    }

    #[test]
    fn hosts_are_paired_with_ports() {
        assert_eq!(hosts("postgres://a:1,b/d"), ["a:1", "b:5432"]);
        assert_eq!(hosts("host=a,b port=7"), ["a:7", "b:7"]);
        assert_eq!(hosts("hostaddr=10.0.0.1"), ["10.0.0.1:5432"]);
        assert_eq!(hosts("postgres:///d?host=/run"), ["/run/.s.PGSQL.5432"]);
    }

    #[test]
    fn connect_timeout_replaces_the_default() {
        for (value, seconds) in [("2", 2), ("30", 30), ("0", 5), ("-1", 5)] {
            let address = address(&format!("host=h connect_timeout={value}")).unwrap();
            assert_eq!(address.connect_timeout.as_secs(), seconds);
        }
    }

    #[test]
    fn server_settings_become_options() {
        let url = r"host=h options='-c a=b' search_path='x, -c y\\' keepalives_count=3";
        let config = address(url).unwrap().config;
        assert_eq!(
            config.get_options(),
            Some(r"-c a=b -c search_path=x,\ -c\ y\\")
        );
    }

    #[test]
    fn errors_name_the_parameter_but_quote_no_value() {
        for (url, expected) in [
            ("postgresql://u:canary@db/app?sslmode=canary", "sslmode"),
            ("canary", "key=value"),
            ("postgresql://h?canary!=1", "invalid name"),
            ("postgresql://h:canary", "port"),
            ("host=h sslkey=canary", "tls_certificate"),
            ("host=h sslcrl=canary", "sslcrl"),
            ("host=h gssencmode=require", "gssencmode"),
            ("dbname=canary", "no host"),
        ] {
            let problem = address(url).err().unwrap();
            assert!(problem.contains(expected), "{problem}");
            assert!(!problem.contains("canary"), "{problem}");
        }
    }
}
