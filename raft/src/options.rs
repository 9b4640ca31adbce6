//! Every openraft option that Tenure relies on, with its reason. Options not set here do not matter
//! to Tenure. RocksDB's options are in `rocks.rs`.

use std::{sync::Arc, time::Duration};

use openraft::{Config, SnapshotPolicy, StepDownPolicy, raft::linearizable_read::LinearizerOption};

/// Default log growth, in bytes, that triggers a snapshot. A restart replays at most about this
/// much (roughly one second of work), and small records do not cause constant checkpoints.
pub const SNAPSHOT_LOG_BYTES: u64 = 64 << 20;
/// Default number of log entries retained behind a snapshot, as in Vault. A node that was briefly
/// down can then catch up from the log.
pub const TRAILING_ENTRIES: u64 = 10_000;

/// Raft's timing. All nodes of a cluster should agree on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Milliseconds between heartbeats.
    pub heartbeat_ms: u64,
    /// Minimum election timeout in milliseconds.
    pub election_min_ms: u64,
    /// Maximum election timeout in milliseconds. This is also the leader lease: after hearing from
    /// the leader, a voter rejects other candidates for this long.
    pub election_max_ms: u64,
    /// Whether a leader may serve reads within its lease. If not, a quorum confirms every read.
    pub allows_lease_reads: bool,
}

impl Default for Timing {
    /// Sized for a 100 ms round trip and 250 ms per fsync. A vote takes two fsyncs and must return
    /// within `election_min_ms`. Failover after a leader's process dies takes one lease.
    fn default() -> Self {
        Self {
            heartbeat_ms: 50,
            election_min_ms: 750,
            election_max_ms: 1_000,
            allows_lease_reads: true,
        }
    }
}

/// Upper bound of the read lease, even if the voters grant longer leases. A restarted voter has
/// forgotten the lease that it granted, and abstains from voting only for the lease period of its
/// new configuration. That period is 500 ms after a rollback to an earlier release, so the leader
/// must not rely on more than that, less the margin for clock drift.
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

    /// Returns how old a quorum's acknowledgement may be for a lease read, given the shortest
    /// leader lease that any other voter grants.
    pub fn read_lease(&self, min_voter_lease: Duration) -> Duration {
        self.safe_lease()
            .min(with_margin(min_voter_lease))
            .min(READ_LEASE_MAX)
    }

    /// Returns the part of [`Self::lease`] that the leader may rely on.
    pub fn safe_lease(&self) -> Duration {
        with_margin(self.lease())
    }

    /// A sealed node stands for election only after this long without a leader. The delay grows
    /// with its rank among the voters, or nodes that started together would split every vote.
    pub fn sealed_campaign_delay(&self, rank: u32) -> Duration {
        self.stall_limit() * 6 / 5 + self.stall_limit() / 10 * rank
    }

    /// How long an fsync, a quorum or replication may make no progress before it counts as failed.
    pub fn stall_limit(&self) -> Duration {
        self.lease().max(Self::default().lease()) * 5 / 2
    }

    /// How far a member may be behind the leader before it counts as lagging.
    pub fn lag_limit(&self) -> Duration {
        self.stall_limit() * 2
    }

    /// How long a heartbeat waits for its response. Another one follows within an election timeout.
    pub(crate) fn heartbeat_timeout(&self) -> Duration {
        Duration::from_millis(self.election_min_ms) * 4 / 5
    }
}

/// Returns the openraft configuration.
///
/// # Errors
/// Fails if the timing is invalid, such as a heartbeat too close to the election timeout.
pub fn raft_config(timing: Timing) -> Result<Arc<Config>, openraft::ConfigError> {
    let config = Config {
        cluster_name: "tenure".to_owned(),
        // openraft also suggests this as a timeout, but accepts later responses. The transport uses
        // `Timing::heartbeat_timeout`, because a round trip may be longer than the interval.
        heartbeat_interval: timing.heartbeat_ms,
        // Replication also acts as a heartbeat, so fewer are needed under load.
        heartbeat_min_interval: Some(timing.heartbeat_ms),
        election_timeout_min: timing.election_min_ms,
        election_timeout_max: timing.election_max_ms,
        // A node that cannot win must not raise the term and disrupt a healthy leader.
        enable_pre_vote: Some(true),
        // Sealed nodes do not stand for election. `Node` enables this on unseal.
        enable_elect: false,
        enable_tick: true,
        enable_heartbeat: true,
        // Entries differ in size by orders of magnitude: `Node` triggers snapshots by bytes.
        snapshot_policy: SnapshotPolicy::Never,
        // `Node` decides all purges, so that a snapshot in transit keeps the entries after it.
        max_in_snapshot_log_to_keep: u64::MAX,
        // openraft uses this only to decide when a new learner has caught up. `LOG_BYTES_MAX`
        // bounds the lag of a follower.
        replication_lag_threshold: 50_000,
        max_payload_entries: 512,
        max_append_entries: Some(1024),
        // Leadership is transferred before a leader is removed. openraft must not pick the
        // successor, because it could pick a sealed voter.
        removed_leader_step_down: StepDownPolicy::Never,
        // A restarted leader is sealed, and would campaign at once despite `enable_elect`.
        enable_leader_restore: Some(false),
        // A log that shrank has lost acknowledged entries; see `peers::progress`.
        allow_log_reversion: Some(false),
        // A multi-gigabyte snapshot takes minutes. The transport has its own idle timeout.
        install_snapshot_timeout: 3_600_000,
        // Reconnect quickly when a node comes back.
        backoff: Some("50ms 100ms ..500ms".to_owned()),
        reset_backoff_on_transfer_leader: Some(true),
        ..Config::default()
    };

    Ok(Arc::new(config.validate()?))
}

/// Returns the option for a read that accepts a quorum acknowledgement of up to this `age`. If the
/// last one is older, the read sends heartbeats and waits for them.
pub fn read_option(age: Duration, wait: Duration) -> LinearizerOption {
    LinearizerOption::new(Some(age), true).with_wait_timeout(wait)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sealed_voters_campaign_over_a_round_trip_and_a_tick_apart() {
        for election_max_ms in [31, 1_000, 20_000] {
            let timing = Timing {
                election_max_ms,
                ..Timing::default()
            };

            let gap = timing.sealed_campaign_delay(1) - timing.sealed_campaign_delay(0);
            assert!(gap > Duration::from_millis(200), "{timing:?}");
        }
    }

    #[test]
    fn every_configurable_timing_is_valid() {
        for heartbeat_ms in [10, 11, 50, 83, 1_000, 19_000] {
            for extra in [0, 1, 100, 2_000] {
                let election_min_ms = 3 * heartbeat_ms + extra;
                let timing = Timing {
                    heartbeat_ms,
                    election_min_ms,
                    election_max_ms: election_min_ms + 1,
                    ..Timing::default()
                };
                assert!(raft_config(timing).is_ok(), "{timing:?}");
            }
        }
    }

    #[test]
    fn the_read_lease_fits_within_the_shortest_voter_lease() {
        let lease = |ms| Timing::default().read_lease(Duration::from_millis(ms));
        assert_eq!(lease(100), Duration::from_millis(60));
        assert_eq!(lease(500), Duration::from_millis(300));
        assert_eq!(lease(60_000), Duration::from_millis(300));
    }
}
