//! Reports members that respond but do not keep up with the leader.

use prometheus_client::metrics::gauge::Gauge;
use tenure_edge::telemetry::Metrics;
use tenure_raft::node::{MemberStatus, NodeStatus};

use crate::{limits::SNAPSHOT_TRANSFERS_MAX, problems::Problems, telemetry::gauge_value};

/// Problem kind: a member lags, or its disk has stalled.
const MEMBER_BEHIND: &str = "member_behind";
/// Problem kind: a member needs one Raft snapshot after another.
const SNAPSHOT_REPEATED: &str = "snapshot_repeated";

#[derive(Default)]
pub(super) struct ReplicationCheck {
    unhealthy: Gauge,
}

impl ReplicationCheck {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let check = Self::default();
        metrics.register(|registry| {
            registry.register(
                "raft_unhealthy_members",
                "Members that do not respond, are sealed or suspect, lag, or have a stalled disk",
                check.unhealthy.clone(),
            );
        });
        check
    }

    pub(super) fn check(&self, status: &NodeStatus, problems: &Problems) {
        let unhealthy = status.members.iter().filter(|member| !member.is_healthy());
        self.unhealthy.set(gauge_value(unhealthy.count()));

        match followers(status, MemberStatus::is_impaired) {
            None => problems.clear(MEMBER_BEHIND),
            Some(names) => problems.set(
                MEMBER_BEHIND,
                format!(
                    "These members lag or have a stalled disk: {names}. Check their disks and their \
                     links to this node, and restart no other voter until they have caught up."
                ),
            ),
        }

        match followers(status, |member| {
            member.snapshot_transfers > SNAPSHOT_TRANSFERS_MAX
        }) {
            None => problems.clear(SNAPSHOT_REPEATED),
            Some(names) => problems.set(
                SNAPSHOT_REPEATED,
                format!(
                    "These members are being sent Raft snapshots repeatedly without catching up: \
                     {names}. The transfers fail, or writes arrive faster than the members receive \
                     them. Check their logs, their links, the free disk space on both sides, and \
                     whether this node reports damage."
                ),
            ),
        }
    }
}

/// Returns the names of the matching followers, if this node is the leader and there are any.
fn followers(status: &NodeStatus, matches: impl Fn(&MemberStatus) -> bool) -> Option<String> {
    let names: Vec<_> = status
        .members
        .iter()
        .filter(|member| !member.leader && matches(member))
        .map(|member| member.member.name.as_str())
        .collect();

    (status.leader == Some(status.id) && !names.is_empty()).then(|| names.join(", "))
}
