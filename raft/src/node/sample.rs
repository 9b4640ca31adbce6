//! The latest status response from a peer, called a sample. The background task polls for samples,
//! and status reports and the quorum check read them.

use std::{sync::Arc, time::Duration};

use tenure_proto::internal::StateScan;

/// A peer's status counts as unknown once it is older than this.
pub const SAMPLE_AGE_MAX: Duration = Duration::from_secs(3);

/// A peer's most recent status response.
#[derive(Clone, Debug)]
pub(crate) struct PeerSample {
    /// Its wall clock, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// Local boot time at which the response arrived.
    pub at: Duration,
    pub unsealed: bool,
    pub applied_index: u64,
    pub last_log_index: u64,
    pub version: String,
    /// The raw field: 0 from a release without cluster versions.
    pub supported_cluster_version: u32,
    /// Free bytes on its disk, if reported.
    pub disk_free: Option<u64>,
    /// Its advertised peer address, or empty if not reported.
    pub peer_address: String,
    pub api_address: String,
    /// Whether it is a leader with a quorum.
    pub leads: bool,
    /// Whether an fsync of its log is overdue.
    pub disk_stalled: bool,
    /// Whether it accepts no more entries until it has applied its committed ones.
    pub apply_backlog: bool,
    /// Whether its state is damaged or has diverged.
    pub suspect: bool,
    /// Whether it rejects all requests although it is unsealed.
    pub blocked: bool,
    /// Its part in the running state check.
    pub state_scan: Option<Arc<StateScan>>,
    /// Addresses at which the peer has reached this node.
    pub own_addresses: Vec<String>,
    /// The names of its snapshot schedules.
    pub snapshot_schedules: Vec<String>,
}
