//! The validated configuration.

use std::path::PathBuf;
use std::time::Duration;

use tenure_edge::config::LogConfig;

use super::{
    AuditConfig, ClaimLocation, Listener, PeerPort, PodRegistration, SealStanzas, SelfInitConfig,
    SnapshotSchedule, StorageConfig, TelemetryConfig,
};

/// A node's validated configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// The client listeners. There is at least one.
    pub listeners: Vec<Listener>,
    /// The node's Raft storage.
    pub storage: StorageConfig,
    /// `api_addr`: the address at which clients reach this node. It is advertised to other nodes
    /// and shown in status. Defaults to the first listener's address, unless that is a wildcard.
    /// A node without a peer port has no default.
    pub api_addr: Option<String>,
    /// The peer port. A standalone node, as with `storage "file"`, has none.
    pub peer_port: Option<PeerPort>,
    /// `cluster_name`: a display name, which should be the same on all nodes.
    pub cluster_name: Option<String>,
    /// `ui`: whether the client listeners serve the web console.
    pub ui: bool,
    /// `default_lease_ttl`: the TTL of tokens and leases that do not request one.
    pub default_lease_ttl: Duration,
    /// `max_lease_ttl`: the maximum TTL of tokens and leases.
    pub max_lease_ttl: Duration,
    /// The `seal` stanzas, for auto-unseal and seal migration.
    pub seal: SealStanzas,
    /// `log_level` and `log_format`.
    pub log: LogConfig,
    /// The `telemetry` stanza.
    pub telemetry: TelemetryConfig,
    /// The `audit` stanzas and related settings.
    pub audit: AuditConfig,
    /// The `service_registration "kubernetes"` stanza.
    pub service_registration: Option<PodRegistration>,
    /// The `self_init` and `initialize` stanzas.
    pub self_init: Option<SelfInitConfig>,
    /// The one-time claim, which `self_init` consumes and every member records.
    pub claim: Option<ClaimLocation>,
    /// The `snapshot_auto` stanzas.
    pub snapshot_schedules: Vec<SnapshotSchedule>,
    /// The `-config` directories that have no configuration file.
    pub empty_directories: Vec<PathBuf>,
    /// Warnings about ignored or unsafe settings, to log once telemetry is initialized.
    pub warnings: Vec<String>,
}
