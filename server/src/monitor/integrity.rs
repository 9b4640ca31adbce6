//! Reports damage to this node's state, and the result of the cluster's last state check.

use std::time::Duration;

use prometheus_client::metrics::{family::Family, gauge::Gauge};
use tenure_edge::telemetry::Metrics;
use tenure_proto::internal::StateCheckResult;
use tenure_raft::{
    node::Node,
    state_check::{CheckMode, Verdict},
};
use tokio::time::Instant;

use crate::{problems::Problems, state::read_errors, telemetry::OptionalGauge};

/// Problem kind: this node's state or log is damaged, or a read of its state has failed.
const STORAGE_READ_ERROR: &str = "storage_read_error";
/// Problem kind: this node has repaired damaged files, and no manual state check has passed since.
const STORAGE_REPAIRED: &str = "storage_repaired";
/// Problem kind: this node's state differs from the majority's.
const STATE_DIVERGED: &str = "state_diverged";
/// Problem kind: members have stopped because this node's log contradicts theirs.
const HISTORY_CONFLICT: &str = "history_conflict";
/// Problem kind: the last state check found damage or a difference.
const STATE_CHECK_FAILED: &str = "state_check_failed";
/// Problem kind: no recent state check had a result from every member.
const STATE_CHECK_OVERDUE: &str = "state_check_overdue";

/// A complete check is overdue after this many intervals.
const OVERDUE_INTERVALS: u32 = 3;
/// After a long outage, the next check gets this much time before it counts as overdue.
const OVERDUE_GRACE: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct IntegrityCheck {
    damaged: Gauge,
    withdrawn: Gauge,
    verdicts: Family<[(&'static str, &'static str); 1], Gauge>,
    last_complete: OptionalGauge,
    overdue_since: Option<Instant>,
}

impl IntegrityCheck {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let check = Self::default();

        metrics.register(|registry| {
            registry.register(
                "state_damaged",
                "1 if this node has found damage in the files of its state",
                check.damaged.clone(),
            );
            registry.register(
                "state_withdrawn",
                "1 while this node rejects requests because its state is damaged or has diverged",
                check.withdrawn.clone(),
            );
            registry.register(
                "state_check_verdict",
                "1 for the verdict of the last state check: passed, incomplete or failed",
                check.verdicts.clone(),
            );
            registry.register(
                "state_check_last_complete_timestamp_seconds",
                "When a state check last had a result from every member",
                check.last_complete.clone(),
            );
        });

        check
    }

    pub(super) fn check(&mut self, node: &Node, problems: &Problems) {
        let last = node.last_state_check();
        self.update_gauges(node, last.as_ref());

        // Every node knows the last check, but one report of it is enough.
        let reported = last.as_ref().filter(|_| node.is_active());
        for (kind, text) in [
            (STORAGE_READ_ERROR, describe_read_errors(node)),
            (STORAGE_REPAIRED, describe_repair(node)),
            (STATE_DIVERGED, describe_divergence(node)),
            (HISTORY_CONFLICT, describe_conflict(node)),
            (STATE_CHECK_FAILED, reported.and_then(describe_failure)),
            (STATE_CHECK_OVERDUE, self.describe_delay(node, reported)),
        ] {
            match text {
                Some(text) => problems.set(kind, text),
                None => problems.clear(kind),
            }
        }
    }

    fn update_gauges(&self, node: &Node, last: Option<&StateCheckResult>) {
        self.damaged.set(node.is_damaged().into());
        self.withdrawn.set(node.is_withdrawn().into());

        for verdict in [Verdict::Passed, Verdict::Incomplete, Verdict::Failed] {
            let is_last = last.map(Verdict::for_check) == Some(verdict);
            self.verdicts
                .get_or_create(&[("verdict", verdict.name())])
                .set(is_last.into());
        }

        let complete_ms = last.and_then(|last| last.last_complete_ms);
        self.last_complete.set(complete_ms.map(|ms| ms / 1_000));
    }

    fn describe_delay(&mut self, node: &Node, last: Option<&StateCheckResult>) -> Option<String> {
        let settings = node.state_check_settings();
        let overdue_since = self.overdue_since.take();

        let last = last.filter(|_| settings.mode != CheckMode::Off)?;
        let since_ms = last.last_complete_ms.unwrap_or(last.first_started_ms);
        let age = Duration::from_millis(node.cluster_time_ms().saturating_sub(since_ms));
        if age <= settings.interval * OVERDUE_INTERVALS {
            return None;
        }

        let overdue_since = self
            .overdue_since
            .insert(overdue_since.unwrap_or_else(Instant::now));
        (overdue_since.elapsed() >= OVERDUE_GRACE.min(settings.interval)).then(|| {
            format!(
                "No state check has had a result from every member for {OVERDUE_INTERVALS} intervals. \
                 Run `tenure operator raft verify` to see why."
            )
        })
    }
}

fn describe_read_errors(node: &Node) -> Option<String> {
    if node.is_damaged() {
        return Some(describe_suspect(node, "is damaged on its disk"));
    }

    if node.is_log_unrepaired() {
        return Some(
            "This node's Raft log is damaged, and its repair has failed. See the log for the cause, \
             and follow docs/operations/damaged-nodes.md."
                .to_owned(),
        );
    }

    // Nothing shows that such a fault has ended, so the problem lasts until the node restarts.
    let errors = read_errors::counter().get();
    (errors > 0).then(|| {
        format!(
            "Failed reads of the state since this node started: {errors}. Its disk or its data \
             may be damaged. See the log for the cause, and replace the node if it persists."
        )
    })
}

fn describe_repair(node: &Node) -> Option<String> {
    node.unverified_repair().map(|part| {
        format!(
            "This node found damage in its {part}, and rebuilt that part from intact data. Its disk may \
             be failing. Check the disk, and then run `tenure operator raft verify` to clear this \
             problem. See docs/operations/damaged-nodes.md."
        )
    })
}

fn describe_conflict(node: &Node) -> Option<String> {
    let members = node.refusing_members();

    (!members.is_empty()).then(|| {
        format!(
            "These members have stopped because this node's log contradicts theirs: {}. Each side has \
             acknowledged writes that the other lacks. Keep every data directory, and follow \
             docs/operations/damaged-nodes.md#the-leader-contradicts-a-node.",
            members.join(", ")
        )
    })
}

fn describe_divergence(node: &Node) -> Option<String> {
    node.has_diverged()
        .then(|| describe_suspect(node, "differs from that of a majority of the voters"))
}

fn describe_suspect(node: &Node, fault: &str) -> String {
    let service = if node.is_withdrawn() {
        "has stopped serving requests"
    } else {
        "has not been taken out of service"
    };

    format!(
        "This node's state {fault}, and the node {service}. Keep its data directory, and follow \
         docs/operations/damaged-nodes.md."
    )
}

fn describe_failure(check: &StateCheckResult) -> Option<String> {
    let names: Vec<_> = check
        .members
        .iter()
        .filter(|member| Verdict::for_member(member) == Verdict::Failed)
        .map(|member| member.name.as_str())
        .collect();

    (!names.is_empty()).then(|| {
        format!(
            "The last state check found damage or a different state on these members: {}. See \
             `tenure operator raft verify -status`.",
            names.join(", ")
        )
    })
}
