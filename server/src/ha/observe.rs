//! Keeps this node's health state, problems and store gauges up to date. It uses only local
//! knowledge, so health checks put no load on the cluster.

use std::{sync::Arc, time::Duration};

use tenure_raft::node::{DiskSpace, Lifecycle, Node, NodeStatus, QUORUM_SILENCE_MAX, Quorum};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::readiness::Readiness;
use crate::{
    error::Error,
    expiration::expiration_hold,
    instance::Instance,
    limits::{
        AUDIT_BLOCKED_LEADER_MS, AUDIT_TRANSFER_INTERVAL_MS, DISK_LOW_BYTES, DISK_LOW_FRACTION,
    },
    problems::{Problems, report_clock_problems},
    state::StateView,
};

/// The interval at which health and metrics are updated.
pub const MONITOR_INTERVAL: Duration = Duration::from_millis(50);
/// How long a leader may take to raise old data, before the wait is reported as a problem.
const RAISE_GRACE: Duration = Duration::from_secs(3);

/// This node has not heard from a leader that has a quorum.
const NO_QUORUM: &str = "no_quorum";
/// The cluster has removed this node.
const REMOVED: &str = "removed_from_cluster";
/// The data directory's disk is low on space.
const DISK_NEARLY_FULL: &str = "disk_nearly_full";
/// This node serves nothing until the cluster has the minimum version.
const BELOW_MINIMUM_VERSION: &str = "cluster_version_too_low";
/// An fsync of the Raft log is overdue.
const DISK_STALLED: &str = "disk_stalled";
/// This standby is too far behind to serve reads.
const REPLICATION_LAG: &str = "replication_lag";
/// A member was restarted from an older copy of its data directory.
const MEMBER_LOST_DATA: &str = "member_lost_data";

/// Monitors the node until the task is cancelled.
pub async fn monitor_node(instance: Arc<Instance>, mut readiness: Readiness) {
    let node = &instance.state.node;
    let mut hold_revision = None;
    let mut ticks = interval(MONITOR_INTERVAL);
    // After a long pause of the process, the missed ticks would all run at once.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut quorum_last_seen = Instant::now();
    let mut raise_due = Instant::now() + RAISE_GRACE;
    let mut audit_watchdog = AuditWatchdog::default();
    loop {
        ticks.tick().await;
        let unsealed = !instance.state.keys.is_sealed();
        let active = unsealed && node.is_active();
        let quorum = node.quorum();

        let audit_is_healthy = instance.audit.report_problems(&instance.problems);
        audit_watchdog.check(audit_is_healthy || !active, node);
        readiness.update(audit_is_healthy);

        // A newly unsealed node gets time to find its leader.
        if quorum == Quorum::Held || !unsealed {
            quorum_last_seen = Instant::now();
        }
        let is_lost = quorum == Quorum::Lost && quorum_last_seen.elapsed() >= QUORUM_SILENCE_MAX;
        report_quorum(&instance.problems, node, is_lost);

        // A node without a quorum has another problem, and may only be behind.
        if !(unsealed && quorum == Quorum::Held && node.is_below_minimum_version()) {
            raise_due = Instant::now() + RAISE_GRACE;
        }
        report_minimum_version(&instance.problems, Instant::now() >= raise_due);

        report_disk_space(&instance.problems, node.disk());
        report_replication(&instance.problems, node);

        let gauges = &instance.metrics.store;
        gauges.active.set(i64::from(active));
        gauges.unsealed.set(i64::from(unsealed));
        gauges.quorum.set(i64::from(quorum == Quorum::Held));
        if let Ok(Ok(revocations)) = node.view().map(|view| StateView(view).revocations()) {
            instance.metrics.expiration.set_pending(&revocations);
        }

        if let Some(status) = node.status() {
            report_clock_problems(&instance.problems, &status);
            update_gauges(&instance, &status);

            if hold_revision != Some(status.revision) {
                hold_revision = update_hold_gauge(&instance);
            }
        }
    }
}

/// Detects that this node leads without a working audit device. It would then reject every write in
/// the cluster.
#[derive(Default)]
struct AuditWatchdog {
    failing_since: Option<Instant>,
    last_transfer: Option<Instant>,
}

impl AuditWatchdog {
    /// Transfers leadership if auditing has been failing for too long.
    fn check(&mut self, is_healthy: bool, node: &Node) {
        if is_healthy {
            self.failing_since = None;
            return;
        }

        let failing_since = *self.failing_since.get_or_insert_with(Instant::now);
        let min_interval = Duration::from_millis(AUDIT_TRANSFER_INTERVAL_MS);
        let is_too_soon = self
            .last_transfer
            .is_some_and(|at| at.elapsed() < min_interval);
        if is_too_soon || failing_since.elapsed() < Duration::from_millis(AUDIT_BLOCKED_LEADER_MS) {
            return;
        }

        self.last_transfer = Some(Instant::now());
        let node = node.clone();
        tokio::spawn(async move {
            match node.transfer_leadership(None).await {
                Ok(_) => tracing::warn!(
                    "transferred leadership because no audit device works on this node"
                ),
                Err(error) => {
                    tracing::warn!(%error, "no audit device works on the leader, and transferring leadership failed")
                }
            }
        });
    }
}

fn report_quorum(problems: &Problems, node: &Node, is_lost: bool) {
    if is_lost {
        problems.set(
            NO_QUORUM,
            "no quorum: too many members are down, or this node is partitioned from them in \
             either direction. This node cannot serve reads or writes until quorum is restored",
        );
    } else {
        problems.clear(NO_QUORUM);
    }
    if node.lifecycle() == Lifecycle::Removed {
        problems.set(
            REMOVED,
            "this node was permanently removed from the cluster. To add it again, move its \
             data directory aside and join it as a new node",
        );
    }
}

fn report_minimum_version(problems: &Problems, is_overdue: bool) {
    if is_overdue {
        problems.set(
            BELOW_MINIMUM_VERSION,
            Error::below_minimum_version().message,
        );
    } else {
        problems.clear(BELOW_MINIMUM_VERSION);
    }
}

fn report_replication(problems: &Problems, node: &Node) {
    let report = |kind, present: bool, text: &str| {
        if present {
            problems.set(kind, text)
        } else {
            problems.clear(kind)
        }
    };

    report(
        DISK_STALLED,
        node.is_disk_stalled(),
        "an fsync of the Raft log is overdue, so this node cannot store writes. Check the volume \
         of its data directory",
    );
    report(
        REPLICATION_LAG,
        node.watchdog().is_lagging(),
        "this node is too far behind the leader to serve reads. If it does not catch up, check \
         its disk and its link to the leader",
    );

    match node.reverted_members().join(", ") {
        names if names.is_empty() => problems.clear(MEMBER_LOST_DATA),
        names => problems.set(
            MEMBER_LOST_DATA,
            format!(
                "these members lack Raft entries that they acknowledged, so they were started from \
                 an older copy of their data: {names}. Move their data directories aside and let \
                 them join as new nodes"
            ),
        ),
    }
}

fn report_disk_space(problems: &Problems, disk: Option<DiskSpace>) {
    // An unresponsive disk is reported by the liveness check.
    let Some(disk) = disk else { return };
    if is_disk_low(disk) {
        let mib = disk.free >> 20;
        let text = format!(
            "the data directory's disk is nearly full: {mib} MiB free. This node stops when \
             the disk is full"
        );
        problems.set(DISK_NEARLY_FULL, text);
    } else {
        problems.clear(DISK_NEARLY_FULL);
    }
}

/// Applies the lower of two thresholds. A fraction alone would warn months early on a large disk,
/// and a byte count alone would always warn on a small one.
fn is_disk_low(disk: DiskSpace) -> bool {
    disk.free < DISK_LOW_BYTES.min(disk.total / DISK_LOW_FRACTION)
}

/// Exports whether expiration is held. Returns the revision that it read, unless the read failed.
fn update_hold_gauge(instance: &Instance) -> Option<u64> {
    let state = StateView(instance.state.node.view().ok()?);
    let is_held = expiration_hold(&state).ok()?.is_some();

    instance
        .metrics
        .store
        .expiration_held
        .set(i64::from(is_held));
    Some(state.0.revision())
}

/// Updates the store's gauges.
fn update_gauges(instance: &Instance, status: &NodeStatus) {
    let to_i64 = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    let gauges = &instance.metrics.store;
    gauges.term.set(to_i64(status.term));
    gauges.leader_id.set(to_i64(status.leader.unwrap_or(0)));
    gauges.applied_index.set(to_i64(status.applied_index));
    gauges.revision.set(to_i64(status.revision));
    gauges.clock_skew_ms.set(status.clock_skew_ms);
    gauges.log_bytes.set(to_i64(status.log_bytes));
    gauges.proposed.set(status.proposed);
    gauges.set_rows_read(status.rows_read);
    let voters = status.members.iter().filter(|member| member.voter).count();
    gauges.voters.set(i64::try_from(voters).unwrap_or(i64::MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_low_below_both_fraction_and_byte_thresholds() {
        const GIB: u64 = 1 << 30;
        for (free, total, low) in [
            (1, 10, true),
            (2, 10, false),
            (3, 1_000, false),
            (1, 1_000, true),
            (0, 0, false),
        ] {
            let disk = DiskSpace {
                free: free * GIB - u64::from(free == 1),
                total: total * GIB,
            };
            assert_eq!(is_disk_low(disk), low, "{free} of {total} GiB");
        }
    }
}
