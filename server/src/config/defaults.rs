//! Default values and allowed ranges of server settings. Listener defaults are in the `edge` crate.

use std::time::Duration;

/// The longest configurable TTL, which in effect means "never expires".
pub const CENTURY: Duration = Duration::from_secs(100 * 366 * 24 * 3600);
/// The default peer port: one above the client port, as in Vault.
pub const CLUSTER_PORT: u16 = 8201;
/// The default TTL of tokens and leases. It matches Vault's 768 hours, so that migrating changes no
/// TTL.
pub const DEFAULT_LEASE_TTL: Duration = Duration::from_secs(768 * 3600);
/// The default maximum TTL of tokens and leases. Matches Vault.
pub const MAX_LEASE_TTL: Duration = Duration::from_secs(768 * 3600);
/// The duration from which a request is logged as slow.
pub const SLOW_REQUEST_THRESHOLD: Duration = Duration::from_secs(1);
/// Interval between heartbeats.
pub const HEARTBEAT_MS: u64 = 50;
/// Shortest election timeout, if neither timeout is configured.
pub const ELECTION_MIN_MS: u64 = election_min_ms(ELECTION_MAX_MS);
/// Longest election timeout. It is also the leader lease: the time after hearing from the leader
/// during which a voter does not vote for another node.
pub const ELECTION_MAX_MS: u64 = 1_000;

/// Returns the default shortest election timeout, given the longest one. The floor of 250 ms is the
/// default of earlier releases, so that their configurations stay valid.
pub const fn election_min_ms(election_max_ms: u64) -> u64 {
    match election_max_ms * 3 / 4 {
        ..250 => 250,
        scaled => scaled,
    }
}

/// The allowed range of the heartbeat interval and election timeouts.
pub const TIMING_MS: std::ops::RangeInclusive<u64> = 10..=60_000;
/// Minimum number of heartbeats within the shortest election timeout. With fewer, one lost packet
/// could trigger an election.
pub const HEARTBEATS_PER_ELECTION_MIN: u64 = 3;
/// The allowed range of `snapshot_threshold_bytes`.
pub const SNAPSHOT_THRESHOLD_BYTES_RANGE: std::ops::RangeInclusive<u64> = (1 << 20)..=(64 << 30);
/// The allowed range of `trailing_logs`. Entries are stored on disk, and each is at most a few MiB.
pub const TRAILING_LOGS_RANGE: std::ops::RangeInclusive<u64> = 100..=1_000_000;
/// The default `cache_size_bytes`.
pub const CACHE_SIZE_BYTES: u64 = tenure_raft::rocks::STATE_CACHE_BYTES as u64;
/// The allowed range of `cache_size_bytes`.
pub const CACHE_SIZE_BYTES_RANGE: std::ops::RangeInclusive<u64> = (8 << 20)..=(1 << 40);
/// Maximum number of `retry_join` stanzas.
pub const RETRY_JOIN_MAX: usize = 64;
/// Maximum number of listeners.
pub const LISTENERS_MAX: usize = 16;
/// Maximum length of the cluster name.
pub const CLUSTER_NAME_CHARS_MAX: usize = 128;
/// The default `file_prefix` of scheduled snapshots.
pub const SNAPSHOT_FILE_PREFIX: &str = "tenure-snapshot";
/// The default number of scheduled snapshots to keep. Matches Vault.
pub const SNAPSHOT_RETAIN: u64 = 1;
/// Maximum number of snapshots that a schedule keeps.
pub const SNAPSHOT_RETAIN_MAX: u64 = 10_000;
/// The longest interval of a snapshot schedule.
pub const SNAPSHOT_INTERVAL_MAX: Duration = Duration::from_secs(366 * 24 * 3600);
/// Maximum number of snapshot schedules. Each can keep an old version of the state alive and buffer
/// an upload.
pub const SNAPSHOT_SCHEDULES_MAX: usize = 8;
/// Maximum length of a schedule's name, file prefix, bucket and region.
pub const SNAPSHOT_NAME_BYTES_MAX: usize = 64;
