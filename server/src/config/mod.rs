//! The server configuration. HCL or JSON files with Vault's stanzas are merged, overridden by
//! environment variables, and validated into typed settings. Loading opens no socket and creates no
//! directory, except for dev mode and `storage "inmem"`.

mod audit;
mod aws_seal;
mod changes;
pub mod defaults;
mod env;
pub mod keys;
mod listener;
mod read;
mod seal;
mod storage;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tenure_edge::config::defaults::API_PORT;
use tenure_edge::config::{
    ApiUrl, ConfigError, Environment, HostPort, ListenAddress, ListenerConfig, ListenerTls,
    LogConfig, LogFormat, LogLevel, NodeName, ProxyTrust, source,
};
use tenure_edge::limits::EdgeLimits;
use tenure_raft::options::{ENTRIES_KEPT, SNAPSHOT_LOG_BYTES};

pub use audit::{AuditConfig, AuditDevice};
pub use aws_seal::AwsKmsSeal;
pub use changes::{matching_listeners, needs_restart};
pub use seal::{KeySource, SealStanza, StaticSeal, TransitSeal};
pub use storage::TemporaryData;

/// A node's validated configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// The client listeners. There is at least one.
    pub listeners: Vec<Listener>,
    /// The node's Raft storage.
    pub storage: StorageConfig,
    /// `api_addr`: the address at which clients reach this node. It is advertised to other nodes
    /// and shown in status. Defaults to the first listener's address, unless that is a wildcard.
    pub api_addr: ApiUrl,
    /// `cluster_addr`: the address at which other nodes reach this node. Defaults to the host of
    /// `api_addr` and the port of the first listener's `cluster_address`.
    pub cluster_addr: HostPort,
    /// The bind address of the peer port: the first listener's `cluster_address`. Defaults to that
    /// listener's address with the next port.
    pub cluster_listen: SocketAddr,
    /// `cluster_name`: a display name, which should be the same on all nodes.
    pub cluster_name: Option<String>,
    /// `default_lease_ttl`: the TTL of tokens and leases that do not request one.
    pub default_lease_ttl: Duration,
    /// `max_lease_ttl`: the maximum TTL of tokens and leases.
    pub max_lease_ttl: Duration,
    /// The `seal` stanza, for auto-unseal. If `None`, the node is unsealed with key shares.
    pub seal: Option<SealStanza>,
    /// `log_level` and `log_format`.
    pub log: LogConfig,
    /// The `telemetry` stanza.
    pub telemetry: TelemetryConfig,
    /// The `audit` stanzas and related settings.
    pub audit: AuditConfig,
    /// Warnings about ignored or unsafe settings, to log once telemetry is initialized.
    pub warnings: Vec<String>,
}

/// A `listener` stanza.
#[derive(Clone, Debug)]
pub struct Listener {
    /// The listener settings that the server and the agent share.
    pub edge: ListenerConfig,
    /// `cluster_address`: the bind address of the peer port. Only the first listener's value is
    /// used.
    pub cluster_address: Option<SocketAddr>,
    /// `disable_unauthed_rekey_endpoints`, `disable_unauthed_generate_root_endpoints`.
    pub unauthenticated_access: UnauthenticatedAccess,
}

/// The endpoints that a listener serves without a token. All are off by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnauthenticatedAccess {
    /// `disable_unauthed_rekey_endpoints = false`: allows the rekey endpoints.
    pub rekey: bool,
    /// `disable_unauthed_generate_root_endpoints = false`: allows the generate-root endpoints.
    pub generate_root: bool,
}

/// The `storage "raft"` stanza, or `storage "inmem"`.
#[derive(Clone, Debug)]
pub struct StorageConfig {
    /// The temporary data directory of `storage "inmem"` and dev mode. It is deleted when the last
    /// clone is dropped.
    pub temporary: Option<Arc<TemporaryData>>,
    /// `path`: the data directory. It or its parent must exist.
    pub path: PathBuf,
    /// `node_id`: the node's stable name. Defaults to the host name.
    pub node_id: NodeName,
    /// The `retry_join` stanzas: nodes to contact until one admits this node.
    pub retry_join: Vec<RetryJoin>,
    /// `join_token_required`: whether new nodes can join only with a join token.
    pub join_token_required: bool,
    /// `performance { heartbeat_ms, election_min_ms, election_max_ms }`.
    pub timing: RaftTiming,
    /// `snapshot_threshold_bytes`: log bytes between snapshots.
    pub snapshot_threshold_bytes: u64,
    /// `trailing_logs`: log entries retained after a snapshot.
    pub trailing_logs: u64,
}

/// Raft heartbeat and election timing. It must be the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTiming {
    /// The interval between the leader's heartbeats.
    pub heartbeat_ms: u64,
    /// The shortest election timeout.
    pub election_min_ms: u64,
    /// The longest election timeout, which is also the leader lease.
    pub election_max_ms: u64,
}

impl Default for RaftTiming {
    fn default() -> Self {
        Self {
            heartbeat_ms: defaults::HEARTBEAT_MS,
            election_min_ms: defaults::ELECTION_MIN_MS,
            election_max_ms: defaults::ELECTION_MAX_MS,
        }
    }
}

/// A `retry_join` stanza: a node to contact in order to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryJoin {
    /// `leader_peer_addr`: the node's peer port. If only `leader_api_addr` is set, this is the same
    /// host with the next port, which is the default in Vault and Tenure.
    pub peer_addr: HostPort,
    /// `leader_api_addr`: the node's API address.
    pub api_addr: Option<ApiUrl>,
    /// `join_token_file`: a file that contains a join token. Without one, the joining node
    /// authenticates by being unsealed.
    pub join_token_file: Option<PathBuf>,
}

/// The `telemetry` stanza.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TelemetryConfig {
    /// `prometheus_address`: the address that serves `/metrics`, without TLS. Disabled unless set.
    /// A bare port, such as ":9102", binds to loopback.
    pub prometheus_address: Option<SocketAddr>,
}

impl Config {
    /// Loads files and directories in order, applies environment variables, and validates the
    /// result. Later files override earlier ones, except that listeners accumulate.
    pub fn load(paths: &[PathBuf], env: &Environment) -> Result<Self, ConfigError> {
        let mut draft = read::Draft::default();
        for file in source::expand_paths(paths)? {
            let (path, document) = source::read(&file)?;
            draft.merge(read::read(path, document)?);
        }
        env::apply(env, &mut draft)?;
        draft.check(env)
    }

    /// Applies configuration files to a dev server's configuration. They can set TTLs, the cluster
    /// name, logging, telemetry and audit devices.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or sets something that dev mode controls.
    pub fn dev_with(self, paths: &[PathBuf]) -> Result<Self, ConfigError> {
        let mut draft = read::Draft::default();
        for file in source::expand_paths(paths)? {
            let (path, document) = source::read(&file)?;
            draft.merge(read::read(path, document)?);
        }
        draft.for_dev(self)
    }

    /// Returns the configuration of `tenure server -dev`: no TLS, loopback only, and a temporary
    /// data directory.
    pub fn dev(options: &DevOptions) -> std::io::Result<Self> {
        let data = TemporaryData::new()?;
        // Resolve port 0 now, because the advertised addresses need a real port.
        let resolved = |addr: SocketAddr| match addr.port() {
            0 => std::net::TcpListener::bind(addr)?.local_addr(),
            _ => Ok(addr),
        };
        let listen = resolved(options.address)?;
        let cluster_listen = resolved(([127, 0, 0, 1], options.cluster_port).into())?;
        let host = |addr: SocketAddr| {
            HostPort::new(&addr.ip().to_string(), addr.port()).map_err(std::io::Error::other)
        };
        let node_id = NodeName::parse("dev").map_err(std::io::Error::other)?;
        Ok(Self {
            listeners: vec![Listener {
                edge: ListenerConfig {
                    address: ListenAddress::Tcp(listen),
                    tls: ListenerTls::Disabled,
                    health_address: None,
                    limits: EdgeLimits::default(),
                    proxies: ProxyTrust::default(),
                },
                cluster_address: Some(cluster_listen),
                unauthenticated_access: UnauthenticatedAccess::default(),
            }],
            storage: StorageConfig {
                path: data.path().to_owned(),
                temporary: Some(Arc::new(data)),
                node_id,
                retry_join: Vec::new(),
                join_token_required: false,
                timing: RaftTiming::default(),
                snapshot_threshold_bytes: SNAPSHOT_LOG_BYTES,
                trailing_logs: ENTRIES_KEPT,
            },
            api_addr: ApiUrl::new(false, host(listen)?),
            cluster_addr: host(cluster_listen)?,
            cluster_listen,
            cluster_name: Some("tenure-dev".to_owned()),
            default_lease_ttl: defaults::DEFAULT_LEASE_TTL,
            max_lease_ttl: defaults::MAX_LEASE_TTL,
            seal: None,
            log: options.log,
            telemetry: TelemetryConfig::default(),
            audit: AuditConfig::default(),
            warnings: vec![
                "dev mode: TLS is disabled, there is one key share, and all data is deleted \
                 on exit; do not use it in production"
                    .to_owned(),
            ],
        })
    }
}

/// The options of dev mode.
#[derive(Clone, Copy, Debug)]
pub struct DevOptions {
    /// The client listener's address. Defaults to loopback.
    pub address: SocketAddr,
    /// The peer port on loopback, or 0 for any free port.
    pub cluster_port: u16,
    /// The log settings.
    pub log: LogConfig,
}

impl Default for DevOptions {
    fn default() -> Self {
        Self {
            address: SocketAddr::from(([127, 0, 0, 1], API_PORT)),
            cluster_port: defaults::CLUSTER_PORT,
            log: LogConfig {
                level: LogLevel::Info,
                format: LogFormat::Standard,
            },
        }
    }
}

#[cfg(test)]
mod tests;
