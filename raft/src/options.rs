//! Every openraft option that we rely on, with its value and its reason. (RocksDB's are in
//! `rocks.rs`.) Library defaults aren't decisions: what is not named here doesn't matter
//! to us.

use std::{sync::Arc, time::Duration};

use openraft::{Config, SnapshotPolicy, StepDownPolicy, raft::linearizable_read::LinearizerOption};

/// Log bytes after which a snapshot is taken, unless a node is told otherwise: a restart replays
/// at most about so much (a second's work), and a log of small records isn't checkpointed all
/// the time.
pub const SNAPSHOT_LOG_BYTES: u64 = 64 << 20;
/// Log entries kept behind a snapshot, unless a node is told otherwise (as in Vault): a node that
/// was away for a moment catches up by the log, and needs no snapshot.
pub const ENTRIES_KEPT: u64 = 10_000;

/// Raft's timing. All nodes of a cluster should agree on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Milliseconds between heartbeats.
    pub heartbeat_ms: u64,
    /// Shortest election timeout, milliseconds.
    pub election_min_ms: u64,
    /// Longest election timeout, milliseconds: also the leader lease that voters promise.
    pub election_max_ms: u64,
}

impl Default for Timing {
    /// Sized for a 100 ms round trip and 250 ms per fsync. A vote takes two fsyncs and must return
    /// within `election_min_ms`. Failover after a leader's process dies takes one lease.
    fn default() -> Self {
        Self {
            heartbeat_ms: 50,
            election_min_ms: 750,
            election_max_ms: 1_000,
        }
    }
}

/// Upper bound of the read lease, whatever voters promise. A voter that restarts waits out only the
/// lease of its new configuration, which is 500 ms after a rollback to an earlier release.
const READ_LEASE_MAX: Duration = Duration::from_millis(300);

/// Shortens a lease to allow for clocks that run at different rates.
fn with_margin(lease: Duration) -> Duration {
    lease / 5 * 3
}

impl Timing {
    /// How long a voter rejects other candidates after it heard from its leader.
    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.election_max_ms)
    }

    /// Returns how old a quorum's acknowledgement may be for a lease read, given the shortest lease
    /// that another voter promises.
    pub fn read_lease(&self, shortest_promise: Duration) -> Duration {
        self.safe_lease()
            .min(with_margin(shortest_promise))
            .min(READ_LEASE_MAX)
    }

    /// Returns the part of [`Self::lease`] that the leader may rely on.
    pub fn safe_lease(&self) -> Duration {
        with_margin(self.lease())
    }

    /// A sealed node stands for election only after this long without a leader.
    pub fn last_resort(&self) -> Duration {
        self.stall_limit() * 6 / 5
    }

    /// How long an fsync, a quorum or replication may make no progress before it counts as failed.
    pub fn stall_limit(&self) -> Duration {
        self.lease().max(Self::default().lease()) * 5 / 2
    }

    /// Returns the longest heartbeat timeout that openraft's validation accepts: with one tick
    /// (13/64 of it) and one heartbeat interval, it must fit into the shortest election timeout.
    fn heartbeat_timeout_ms(&self) -> u64 {
        let available = self.election_min_ms.saturating_sub(self.heartbeat_ms + 2);
        (available * 64 / 77).max(self.heartbeat_ms)
    }
}

/// The configuration of openraft. `entries_kept` stay in the log behind a snapshot: a follower
/// that was away for a moment catches up from them.
///
/// # Errors
/// The timing is impossible (heartbeat not well below the election timeout…).
pub fn raft_config(
    timing: Timing,
    entries_kept: u64,
) -> Result<Arc<Config>, openraft::ConfigError> {
    let config = Config {
        cluster_name: "tenure".to_owned(),
        // openraft uses this both as the interval and as the timeout of heartbeats. Set it for the
        // timeout; `Node` triggers heartbeats every `heartbeat_ms` itself.
        heartbeat_interval: timing.heartbeat_timeout_ms(),
        // A replication round proves what a heartbeat proves: under load, send fewer.
        heartbeat_min_interval: Some(timing.heartbeat_ms),
        election_timeout_min: timing.election_min_ms,
        election_timeout_max: timing.election_max_ms,
        // A node that can't win must not raise the term and disturb a healthy leader.
        enable_pre_vote: Some(true),
        // Sealed nodes don't stand: `Node` switches this on when the node is unsealed.
        enable_elect: false,
        enable_tick: true,
        enable_heartbeat: true,
        // Entries differ in size by orders of magnitude: `Node` triggers snapshots by bytes.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: entries_kept,
        purge_batch_size: 256,
        // Only used to wait for a new learner. `LOG_BYTES_MAX` bounds the lag of a follower.
        replication_lag_threshold: 50_000,
        max_payload_entries: 512,
        max_append_entries: Some(1024),
        // Whoever removes a leader hands over first; a removed leader must not pick any
        // voter by itself (it could be sealed).
        removed_leader_step_down: StepDownPolicy::Never,
        // A restarted leader stands again. It may have sent entries that its own disk never
        // got; leading on in the same term it would put others at the same places.
        enable_leader_restore: Some(false),
        // A log that went back has lost acknowledged entries: see `peers::progress`.
        allow_log_reversion: Some(false),
        // A snapshot of gigabytes takes minutes; the transport has its own idle deadline.
        install_snapshot_timeout: 3_600_000,
        // Reach a node soon after it is back.
        backoff: "50ms 100ms ..500ms".to_owned(),
        reset_backoff_on_transfer_leader: Some(true),
        ..Config::default()
    };
    Ok(Arc::new(config.validate()?))
}

/// A read under the leader lease: heartbeats are sent if the last acknowledgement is too
/// old, and the read waits for them.
pub fn lease_read(lease: Duration, wait: Duration) -> LinearizerOption {
    LinearizerOption::new(Some(lease), true).with_wait_timeout(wait)
}

/// A read confirmed by a quorum that was asked after the read began.
pub fn quorum_read(wait: Duration) -> LinearizerOption {
    LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(wait)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_configurable_timing_is_valid() {
        for heartbeat_ms in [10, 11, 50, 83, 1_000, 19_000] {
            for extra in [0, 1, 100, 2_000] {
                let election_min_ms = 3 * heartbeat_ms + extra;
                let timing = Timing {
                    heartbeat_ms,
                    election_min_ms,
                    election_max_ms: election_min_ms + 1,
                };
                assert!(raft_config(timing, ENTRIES_KEPT).is_ok(), "{timing:?}");
            }
        }
    }

    #[test]
    fn the_read_lease_fits_the_shortest_promise() {
        let lease = |ms| Timing::default().read_lease(Duration::from_millis(ms));
        assert_eq!(lease(100), Duration::from_millis(60));
        assert_eq!(lease(500), Duration::from_millis(300));
        assert_eq!(lease(60_000), Duration::from_millis(300));
    }
}
