//! Metrics of the replicated store. Other modules set the values.

use std::sync::atomic::Ordering;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::proposed::ProposedMetrics;

/// The replicated store's metrics, which the node monitor updates.
#[derive(Clone, Debug, Default)]
pub struct StoreMetrics {
    /// Current term.
    pub term: Gauge,
    /// ID of the leader, or 0 if none is known.
    pub leader_id: Gauge,
    /// 1 while this node is the active node.
    pub active: Gauge,
    /// 1 while this node is unsealed.
    pub unsealed: Gauge,
    /// 1 while this node is in contact with a leader that has a quorum.
    pub quorum: Gauge,
    /// Index of the last applied entry.
    pub applied_index: Gauge,
    /// Revision of the last transaction.
    pub revision: Gauge,
    /// Bytes written to the log since the last snapshot.
    pub log_bytes: Gauge,
    /// What this node has proposed while active.
    pub proposed: ProposedMetrics,
    rows_read: Counter,
    /// 1 while lease expiration is paused after a restore or a recovery.
    pub expiration_held: Gauge,
    /// Voting members.
    pub voters: Gauge,
    /// This node's wall clock minus the voters' median, in milliseconds.
    pub clock_skew_ms: Gauge,
}

impl StoreMetrics {
    /// Sets the number of state rows read since the process started.
    pub fn set_rows_read(&self, rows: u64) {
        self.rows_read.inner().store(rows, Ordering::Relaxed);
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        let term = self.term.clone();
        let leader = self.leader_id.clone();
        registry.register("raft_term", "Current Raft term", term);
        registry.register(
            "raft_leader_id",
            "ID of the leader, or 0 if none is known",
            leader,
        );

        registry.register(
            "active",
            "1 while this node is the active node",
            self.active.clone(),
        );
        registry.register(
            "unsealed",
            "1 while this node is unsealed",
            self.unsealed.clone(),
        );
        registry.register(
            "quorum",
            "1 while this node is in contact with a leader that has a quorum",
            self.quorum.clone(),
        );

        let applied = self.applied_index.clone();
        registry.register(
            "raft_applied_index",
            "Index of the last applied entry",
            applied,
        );
        registry.register(
            "revision",
            "Revision of the last transaction",
            self.revision.clone(),
        );

        let bytes = self.log_bytes.clone();
        let voters = self.voters.clone();
        registry.register_with_unit(
            "raft_log",
            "Size of the Raft log since the last snapshot",
            Unit::Bytes,
            bytes,
        );
        registry.register("raft_voters", "Number of voting members", voters);
        registry.register(
            "expiration_held",
            "1 while the expiration manager is held after a restore or a recovery",
            self.expiration_held.clone(),
        );

        self.proposed.register(registry);
        let rows_read = self.rows_read.clone();
        registry.register("state_rows_read", "Rows read from the state", rows_read);

        let unit = Unit::Other("milliseconds".into());
        let skew = self.clock_skew_ms.clone();
        registry.register_with_unit(
            "clock_skew",
            "This node's wall clock minus the median of the voters' wall clocks",
            unit,
            skew,
        );
    }
}
