//! Reports the non-voters, and those that do not respond to this node's status polls.

use prometheus_client::metrics::gauge::Gauge;
use tenure_edge::telemetry::Metrics;
use tenure_raft::{
    node::{NodeStatus, Quorum},
    types::Role,
};

use super::silence::Silences;
use crate::{problems::Problems, telemetry::gauge_value};

/// Problem kind: a non-voter does not respond.
const DEAD_NON_VOTER: &str = "dead_non_voter";

#[derive(Default)]
pub(super) struct NonVoterCheck {
    /// Whether to warn, once, if this node is a voter.
    expects_non_voter: bool,
    silences: Silences,
    count: Gauge,
    dead: Gauge,
    this_node: Gauge,
}

impl NonVoterCheck {
    pub(super) fn new(metrics: &Metrics, configured_role: Role) -> Self {
        let check = Self {
            expects_non_voter: configured_role.is_non_voter(),
            ..Self::default()
        };

        metrics.register(|registry| {
            registry.register(
                "raft_non_voters",
                "Members that are non-voters (read replicas)",
                check.count.clone(),
            );
            registry.register(
                "raft_dead_non_voters",
                "Non-voters that have stopped responding to this node",
                check.dead.clone(),
            );
            registry.register(
                "raft_non_voter",
                "1 if this node is a non-voter",
                check.this_node.clone(),
            );
        });

        check
    }

    pub(super) fn check(&mut self, status: &NodeStatus, problems: &Problems) {
        if self.expects_non_voter && status.own_member().is_some_and(|own| own.voter) {
            self.expects_non_voter = false;
            tracing::warn!(
                "this node is a voter although it is configured as a non-voter, because that \
                 setting applies only when a node joins; remove the setting, or run `tenure \
                 operator raft demote`"
            );
        }

        let non_voters: Vec<_> = status
            .members
            .iter()
            .filter(|member| member.is_non_voter())
            .collect();
        let dead = self.silences.dead(&non_voters);
        self.count.set(gauge_value(non_voters.len()));
        self.dead.set(gauge_value(dead.len()));
        self.this_node.set(i64::from(status.is_non_voter()));

        // A node without a quorum may be the partitioned one, and reports the lost quorum instead.
        if dead.is_empty() || status.quorum != Quorum::Held {
            return problems.clear(DEAD_NON_VOTER);
        }

        let text = format!(
            "These non-voters do not respond: {}. The quorum is not affected. Start them again, or \
             remove them with `tenure operator raft remove-peer`.",
            dead.join(", ")
        );
        problems.set(DEAD_NON_VOTER, text);
    }
}
