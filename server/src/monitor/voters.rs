//! Reports voters that do not respond to this node's status polls. A sealed voter still votes, so
//! it counts as alive.

use std::{collections::BTreeMap, time::Duration};

use prometheus_client::metrics::gauge::Gauge;
use tenure_edge::telemetry::Metrics;
use tenure_raft::{
    node::{NodeStatus, Quorum},
    types::NodeId,
};
use tokio::time::Instant;

use crate::{limits::VOTER_DEAD_MS, problems::Problems, telemetry::gauge_value};

/// Problem kind: a voter does not respond.
const DEAD_VOTER: &str = "dead_voter";

#[derive(Default)]
pub(super) struct VoterCheck {
    silent_since: BTreeMap<NodeId, Instant>,
    dead: Gauge,
    tolerance: Gauge,
}

impl VoterCheck {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let check = Self::default();
        metrics.register(|registry| {
            registry.register(
                "raft_dead_voters",
                "Voters that have stopped responding to this node",
                check.dead.clone(),
            );
            registry.register(
                "raft_failure_tolerance",
                "Additional voter failures that the cluster tolerates; also 0 without a quorum",
                check.tolerance.clone(),
            );
        });
        check
    }

    pub(super) fn check(&mut self, status: &NodeStatus, problems: &Problems) {
        let previous = std::mem::take(&mut self.silent_since);
        let (mut voters, mut dead) = (0_usize, Vec::new());
        for voter in status.members.iter().filter(|member| member.voter) {
            voters += 1;
            if voter.applied_index.is_some() {
                continue;
            }
            let since = previous.get(&voter.id).copied();
            let since = since.unwrap_or_else(Instant::now);
            self.silent_since.insert(voter.id, since);
            if since.elapsed() >= Duration::from_millis(VOTER_DEAD_MS) {
                dead.push(voter.member.name.as_str());
            }
        }
        let tolerance = (voters - dead.len()).saturating_sub(voters / 2 + 1);
        self.dead.set(gauge_value(dead.len()));
        self.tolerance.set(gauge_value(tolerance));
        // A node without a quorum may be the partitioned one, and reports the lost quorum instead.
        if dead.is_empty() || status.quorum != Quorum::Held {
            return problems.clear(DEAD_VOTER);
        }
        let text = format!(
            "These voters do not respond: {}. Additional voter failures tolerated: \
             {tolerance}. Start them again, or replace them if their data is lost.",
            dead.join(", ")
        );
        problems.set(DEAD_VOTER, text);
    }
}
