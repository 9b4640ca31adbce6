//! Reports voters that do not respond to this node's status polls. A sealed voter still votes, so
//! it counts as alive. One that lags, is suspect or has a stalled disk is alive too, but adds no
//! failure tolerance.

use std::collections::BTreeSet;

use prometheus_client::metrics::gauge::Gauge;
use tenure_edge::telemetry::Metrics;
use tenure_raft::{
    node::{NodeStatus, Quorum},
    types::NodeId,
};

use super::silence::Silences;
use crate::{problems::Problems, telemetry::gauge_value};

/// Problem kind: a voter does not respond.
const DEAD_VOTER: &str = "dead_voter";

#[derive(Default)]
pub(super) struct VoterCheck {
    silences: Silences,
    /// The voters that lagged or had a stalled disk when they last responded.
    impaired: BTreeSet<NodeId>,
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
        let voters: Vec<_> = status.members.iter().filter(|one| one.voter).collect();
        let dead = self.silences.dead(&voters);
        let impaired = voters.iter().filter(|voter| match voter.impairments {
            Some(found) => found.any(),
            None => self.impaired.contains(&voter.id),
        });
        self.impaired = impaired.map(|voter| voter.id).collect();

        let tolerance = status.failure_tolerance(|voter| {
            !voter.is_suspect
                && !self.impaired.contains(&voter.id)
                && !dead.contains(&voter.member.name.as_str())
        });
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
