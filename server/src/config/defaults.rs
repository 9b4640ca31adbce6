//! The values of what is not configured, each with its reason. Those of listeners are the edge's.

use std::time::Duration;

/// Longest TTL that a configuration may set, for those who mean "never".
pub const CENTURY: Duration = Duration::from_secs(100 * 366 * 24 * 3600);
/// Port of the peers: one above the client port, as in Vault.
pub const CLUSTER_PORT: u16 = 8201;
/// Lease and token TTL when nobody asks for one: Vault's 768 hours, so that moving here changes
/// no lifetime.
pub const DEFAULT_LEASE_TTL: Duration = Duration::from_secs(768 * 3600);
/// Longest lease and token TTL: Vault's.
pub const MAX_LEASE_TTL: Duration = Duration::from_secs(768 * 3600);
/// Interval between heartbeats.
pub const HEARTBEAT_MS: u64 = 50;
/// Shortest election timeout, if neither timeout is configured.
pub const ELECTION_MIN_MS: u64 = election_min_ms(ELECTION_MAX_MS);
/// Longest election timeout, and the lease that a voter promises its leader.
pub const ELECTION_MAX_MS: u64 = 1_000;

/// Returns the default shortest election timeout for a longest one. The floor is the default of
/// earlier releases, so that their configurations stay valid.
pub const fn election_min_ms(election_max_ms: u64) -> u64 {
    match election_max_ms * 3 / 4 {
        ..250 => 250,
        scaled => scaled,
    }
}

/// Bounds of what the configuration accepts for these three.
pub const TIMING_MS: std::ops::RangeInclusive<u64> = 10..=60_000;
/// Heartbeats that fit into the shortest election timeout, at least: fewer, and one lost packet
/// costs a leader.
pub const HEARTBEATS_PER_ELECTION_MIN: u64 = 3;
/// Bounds of what the configuration accepts for the log bytes between snapshots.
pub const SNAPSHOT_THRESHOLD_BYTES_RANGE: std::ops::RangeInclusive<u64> = (1 << 20)..=(64 << 30);
/// Bounds of what the configuration accepts for the log entries kept behind one. Entries are small or a few MiB, and lie on
/// disk.
pub const TRAILING_LOGS_RANGE: std::ops::RangeInclusive<u64> = 100..=1_000_000;
/// Most nodes that a configuration may name to join.
pub const RETRY_JOIN_MAX: usize = 64;
/// Most listeners.
pub const LISTENERS_MAX: usize = 16;
/// Longest cluster name.
pub const CLUSTER_NAME_CHARS_MAX: usize = 128;
