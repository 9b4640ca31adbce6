//! Polls the other members' status, and caches the responses as samples. Non-voters have their own
//! loop, so that a distant or dead one delays nothing that the quorum depends on.

use std::time::Duration;

use futures_util::future::join_all;
use tenure_proto::internal as wire;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};
use tonic::Status;

use super::{Core, Node, sample::PeerSample};
use crate::{
    peer_server::reports_removal,
    types::{NodeId, Role},
};

/// Interval between peer status polls.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of a peer status request.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(1);

fn poll_ticks() -> Interval {
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

fn members_with_role(core: &Core, role: Role) -> Vec<NodeId> {
    let stored = core.membership();
    let members = stored
        .membership()
        .nodes()
        .filter(|(_, member)| member.role == role);
    members.map(|(id, _)| *id).collect()
}

impl Node {
    pub(super) async fn poll_voters(self) {
        let Some(core) = self.core() else { return };
        let mut ticks = poll_ticks();
        loop {
            ticks.tick().await;
            self.refresh_peer_samples(core).await;
        }
    }

    pub(super) async fn poll_non_voters(self) {
        let Some(core) = self.core() else { return };
        let mut ticks = poll_ticks();
        loop {
            ticks.tick().await;
            let non_voters = members_with_role(core, Role::NonVoter);
            self.sample_peers(core, non_voters).await;
        }
    }

    /// Polls the voters and learners, and corrects the cluster clock from their responses.
    pub(super) async fn refresh_peer_samples(&self, core: &Core) {
        let voters = members_with_role(core, Role::Voter);
        let responses = self.sample_peers(core, voters).await;
        let rejections = responses
            .iter()
            .filter_map(|response| response.as_ref().err());
        let mut reports: Vec<_> = rejections
            .filter(|status| reports_removal(status))
            .collect();

        // A node that ran `recover` reports everyone else as removed. Ignore that if a leader with
        // a quorum still counts this node as a member.
        let has_quorum_leader = self.leads_quorum()
            || responses
                .iter()
                .any(|response| response.as_ref().is_ok_and(|peer| peer.leads));
        if has_quorum_leader {
            reports.clear();
        }
        self.record_removal_reports(core, &reports).await;

        let stored = core.membership();
        self.shared
            .samples()
            .retain(|id, _| stored.membership().get_node(id).is_some());
        self.correct_clock(core);
    }

    /// Polls these members, other than this node, and returns their responses.
    pub(super) async fn sample_peers(
        &self,
        core: &Core,
        ids: impl IntoIterator<Item = NodeId>,
    ) -> Vec<Result<PeerSample, Status>> {
        let mut polls = Vec::new();
        for id in ids {
            if id != core.identity.node_id {
                polls.push(async move {
                    let sample = self.sample_peer(core, id).await;
                    let sample = sample.inspect_err(|status| self.check_for_fence(core, status))?;

                    // Store it at once, so that a paused peer does not delay the others.
                    self.shared.samples().insert(id, sample.clone());
                    Ok(sample)
                });
            }
        }
        join_all(polls).await
    }

    async fn sample_peer(&self, core: &Core, id: NodeId) -> Result<PeerSample, Status> {
        let mut client = self
            .shared
            .peers
            .raft_client(id)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let request = wire::PeerStatusRequest {
            peer_address: self.address_to_announce(core, id),
            omit_non_voters: true,
        };

        let response = timeout(POLL_TIMEOUT, client.status(request)).await;
        let response = response.map_err(|_| {
            let node = self.shared.peers.member(id).map(|member| member.name);
            tracing::warn!(node, "a Raft peer did not respond within {POLL_TIMEOUT:?}");
            Status::deadline_exceeded("the peer did not respond")
        })??;

        let response = response.into_inner();
        self.shared.peers.record_address_hints(&response.found);

        Ok(PeerSample {
            own_addresses: self.own_addresses_in(&response),
            disk_stalled: response.disk_stalled,
            apply_backlog: response.apply_backlog,
            suspect: response.suspect,
            blocked: response.blocked,
            state_scan: response.state_scan.map(Into::into),
            wall_ms: response.wall_clock_ms,
            at: core.clock.boottime(),
            unsealed: response.unsealed,
            applied_index: response.applied_index,
            last_log_index: response.last_log_index,
            version: response.version,
            supported_cluster_version: response.supported_cluster_version,
            disk_free: response.disk_free_bytes,
            leads: response.leads.unwrap_or_default(),
            peer_address: response.peer_address,
            api_address: response.api_address,
            snapshot_schedules: response.snapshot_schedules,
        })
    }
}
