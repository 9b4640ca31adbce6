//! The server configuration. HCL or JSON files with Vault's stanzas are merged, overridden by
//! environment variables, and validated into typed settings. Loading opens no socket and creates no
//! directory, except for dev mode and `storage "inmem"`.

mod addresses;
mod audit;
mod aws_seal;
mod changes;
mod client_tls;
mod cloud_seal;
pub mod defaults;
mod env;
#[doc(hidden)]
pub mod fuzz;
mod initialize;
pub mod keys;
mod listener;
mod read;
mod registration;
mod seal;
mod seal_variables;
mod secret_file;
mod self_init;
mod settings;
mod snapshots;
mod sources;
mod storage;
mod telemetry;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use tenure_edge::config::defaults::API_PORT;
use tenure_edge::config::{
    ApiUrl, ConfigError, Environment, HostPort, ListenAddress, ListenerConfig, ListenerTls,
    LogConfig, LogFormat, LogLevel, NodeName, ProxyTrust, source,
};
use tenure_edge::limits::EdgeLimits;
use tenure_edge::listen::bindable_address;
use tenure_raft::options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES};

pub use addresses::PeerPort;
pub use audit::{
    AuditConfig, AuditDevice, CollectorAddress, CollectorConfig, Framing, HttpCollector, IpFamily,
    SocketCollector, SyslogHeader,
};
pub use aws_seal::AwsKmsSeal;
pub use changes::{matching_listeners, needs_restart};
pub use client_tls::ClientTls;
pub(crate) use client_tls::read_pem;
pub(crate) use cloud_seal::METADATA_ENDPOINT;
pub use cloud_seal::{AzureIdentity, AzureKeyVaultSeal, ClientCredential, GcpKmsSeal};
pub use initialize::{EvalType, Expression, InitializeRequest, InitializeStanza, Source};
pub use listener::{Listener, UnauthenticatedAccess};
pub use registration::PodRegistration;
pub use seal::{KeySource, SealStanza, SealStanzas, StaticSeal, TransitSeal};
pub(crate) use secret_file::stop_waiting_for_pipes;
pub use self_init::{ClaimLocation, ConfigurationFiles, RecoveryRecipients, SelfInitConfig};
pub use settings::Config;
pub use snapshots::{S3Storage, SnapshotSchedule, SnapshotStorage};
pub use sources::ConfigSources;
pub use storage::{RaftTiming, ReadConfirmation, RetryJoin, StorageConfig, TemporaryData};
pub use telemetry::{OtlpConfig, TelemetryConfig};

impl Config {
    /// Loads files and directories in order, applies environment variables, and validates the
    /// result. Later files override earlier ones, except that listeners accumulate.
    pub fn load(paths: &[PathBuf], env: &Environment) -> Result<Self, ConfigError> {
        let mut draft = read::Draft::load(paths, env)?;
        if draft.empty_directories.len() == paths.len() {
            // An empty directory explains the failure better than a missing listener.
            source::expand_paths(paths)?;
        }

        env::apply(env, &mut draft)?;
        draft.check(env)
    }

    /// Applies configuration files to a dev server's configuration. They can set TTLs, the cluster
    /// name, `ui`, logging, telemetry, audit devices and snapshot schedules. Only the log variables of
    /// `env` apply, because the others may be meant for a real server.
    ///
    /// With `is_lenient`, the files can also add listeners, and their addresses only cause warnings.
    /// Their storage is used, together with the variables that override it.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or sets something that dev mode controls.
    pub fn dev_with(
        mut self,
        paths: &[PathBuf],
        env: &Environment,
        is_lenient: bool,
    ) -> Result<Self, ConfigError> {
        let mut draft = read::Draft::load(paths, &Environment::default())?;
        if is_lenient {
            draft.adapt_to_dev(&mut self, env)?;
        }

        env::apply_prefixed("LOG_", env, &mut draft)?;
        draft.for_dev(self)
    }

    /// Returns the configuration of `tenure server -dev`, which has a temporary data directory.
    pub fn dev(options: &DevOptions) -> std::io::Result<Self> {
        let data = TemporaryData::new()?;

        // Resolve port 0 now, because the advertised addresses need a real port. The first port stays
        // reserved, so that the second differs.
        let mut reserved = Vec::new();
        let mut resolve = |addr: SocketAddr| {
            if addr.port() != 0 {
                return Ok(addr);
            }

            let listener = std::net::TcpListener::bind(bindable_address(addr))?;
            let bound = listener.local_addr();
            reserved.push(listener);
            bound
        };

        let listen = resolve(options.address)?;
        let cluster_listen = resolve(([127, 0, 0, 1], options.cluster_port).into())?;

        let advertised = if listen.ip().is_unspecified() {
            SocketAddr::from(([127, 0, 0, 1], listen.port()))
        } else {
            listen
        };

        let has_tls = options.tls != ListenerTls::Disabled;
        let (no_tls, exposure) = if has_tls {
            ("", "")
        } else {
            (
                "TLS is disabled, ",
                ", and anyone on the network path can read tokens and secrets",
            )
        };

        let mut warnings = vec![format!(
            "dev mode: {no_tls}there is one key share; do not use it in production"
        )];
        if !listen.ip().is_loopback() {
            warnings.push(format!(
                "dev mode: {listen} accepts connections from other machines{exposure}"
            ));
        }

        let host = |addr: SocketAddr| {
            HostPort::new(&addr.ip().to_string(), addr.port()).map_err(std::io::Error::other)
        };
        let node_id = NodeName::parse("dev").map_err(std::io::Error::other)?;
        Ok(Self {
            listeners: vec![Listener {
                edge: ListenerConfig {
                    address: ListenAddress::Tcp(listen),
                    tls: options.tls.clone(),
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
                role: Default::default(),
                join_token_required: false,
                timing: RaftTiming::default(),
                read_confirmation: ReadConfirmation::default(),
                state_check: Default::default(),
                snapshot_threshold_bytes: SNAPSHOT_LOG_BYTES,
                trailing_logs: TRAILING_ENTRIES,
                cache_size_bytes: defaults::CACHE_SIZE_BYTES,
            },
            api_addr: Some(ApiUrl::new(has_tls, host(advertised)?).to_string()),
            peer_port: Some(PeerPort {
                listen: cluster_listen,
                advertised: host(cluster_listen)?,
            }),
            cluster_name: Some("tenure-dev".to_owned()),
            ui: true,
            default_lease_ttl: defaults::DEFAULT_LEASE_TTL,
            max_lease_ttl: defaults::MAX_LEASE_TTL,
            seal: SealStanzas::default(),
            log: options.log,
            telemetry: TelemetryConfig::default(),
            audit: AuditConfig::default(),
            service_registration: None,
            self_init: None,
            claim: None,
            snapshot_schedules: Vec::new(),
            empty_directories: Vec::new(),
            warnings,
        })
    }
}

impl SealStanzas {
    /// Loads only the `seal` stanzas and their environment variables, and returns them with any
    /// warnings. Other settings are not validated, so a server's files work on another machine.
    ///
    /// # Errors
    /// Fails if a file cannot be parsed, or has an invalid `seal` stanza.
    pub fn load(paths: &[PathBuf], env: &Environment) -> Result<(Self, Vec<String>), ConfigError> {
        let mut draft = read::Draft::default();
        for file in source::expand_paths(paths)? {
            let (path, document) = source::read(&file)?;
            draft.merge(read::read_seal(path, document, env)?);
        }

        env::apply_seal_type(env, &mut draft)?;
        Ok((draft.seal, draft.warnings))
    }
}

/// The options of dev mode.
#[derive(Clone, Debug)]
pub struct DevOptions {
    /// The client listener's address. Defaults to loopback.
    pub address: SocketAddr,
    /// The peer port on loopback, or 0 for any free port.
    pub cluster_port: u16,
    /// The client listener's TLS settings. Disabled by default.
    pub tls: ListenerTls,
    /// The log settings.
    pub log: LogConfig,
}

impl Default for DevOptions {
    fn default() -> Self {
        Self {
            address: SocketAddr::from(([127, 0, 0, 1], API_PORT)),
            cluster_port: defaults::CLUSTER_PORT,
            tls: ListenerTls::Disabled,
            log: LogConfig {
                level: LogLevel::Info,
                format: LogFormat::Standard,
            },
        }
    }
}

#[cfg(test)]
mod tests;
