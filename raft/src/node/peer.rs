//! The node's implementation of the peer port's handler.

use std::{path::Path, sync::atomic::Ordering};

use bytes::Bytes;
use openraft::{Raft, raft::AppendEntriesRequest};
use tenure_platform::limit;
use tenure_proto::internal as wire;
use tonic::Status;

use super::Node;
use crate::{
    limits::{CLUSTER_VERSION, FORMAT, UNAPPLIED_BYTES_MAX},
    peer_server::{PeerHandler, async_trait},
    state::StateMachine,
    types::{LogId, NodeId, TypeConfig, Vote},
};

impl Node {
    /// Returns the number of ReadIndex requests that this node has received. Each stands for a batch
    /// of reads on another member. The count wraps around.
    pub fn read_index_requests(&self) -> u32 {
        self.shared.read_index_requests.load(Ordering::Relaxed)
    }
}

#[async_trait]
impl PeerHandler for Node {
    fn raft(&self) -> Option<Raft<TypeConfig, StateMachine>> {
        self.core().map(|core| core.raft.clone())
    }

    fn data_dir(&self) -> &Path {
        &self.shared.config.data_dir
    }

    fn cluster_id(&self) -> Option<[u8; 16]> {
        Node::cluster_id(self)
    }

    /// A restarted voter has forgotten any leader lease that it granted, so it waits one lease
    /// period before it votes.
    fn votes_allowed(&self) -> bool {
        self.core().is_some_and(|core| {
            core.started.elapsed() > self.shared.config.timing.lease()
                && !self.watchdog().has_just_resigned()
                && !self.shared.stop.is_cancelled()
                && !self.is_forked()
        })
    }

    fn leads_quorum(&self) -> bool {
        Node::leads_quorum(self)
    }

    fn follower_state(&self) -> wire::FollowerState {
        wire::FollowerState {
            lease_ms: self.shared.config.timing.election_max_ms,
            received_bytes: self.shared.peers.progress().received(),
            last_log_index: self.core().map_or(0, |core| core.log.last_index()),
        }
    }

    fn disk_stalled(&self) -> bool {
        self.is_disk_stalled()
    }

    fn has_apply_backlog(&self) -> bool {
        self.core().is_some_and(|core| {
            core.log.committed_bytes_after(core.state.applied().index) > limit!(UNAPPLIED_BYTES_MAX)
        })
    }

    fn log_reverted(&self, acknowledged: LogId) {
        self.stop_reverted(acknowledged);
    }

    fn accepts_history(&self, leader: Vote, ids: &mut dyn Iterator<Item = LogId>) -> bool {
        self.check_leader_history(leader, ids)
    }

    async fn accepts_contents(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        prev_checksums: &[u32],
    ) -> bool {
        self.check_leader_contents(request, prev_checksums).await
    }

    async fn read_index(
        &self,
        from: NodeId,
        vote: Option<Vote>,
    ) -> Result<wire::ReadIndexResponse, Status> {
        let core = self
            .core()
            .ok_or_else(|| Status::unavailable("this node does not belong to a cluster yet"))?;
        let requests = &self.shared.read_index_requests;
        requests.fetch_add(1, Ordering::Relaxed);

        // After a full outage, a leader does not know cluster time until it is active.
        let is_known = core.clock.is_known();
        let point = core
            .reads
            .confirm_for_member(from, vote, self.lease_term())
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(wire::ReadIndexResponse {
            index: point.index,
            time_ms: is_known.then_some(point.time_ms),
        })
    }

    async fn status(&self) -> wire::PeerStatusResponse {
        let (last_log_index, applied_index) = self.core().map_or((0, 0), |core| {
            (core.log.last_index(), core.state.applied().index)
        });

        wire::PeerStatusResponse {
            wall_clock_ms: self.shared.config.clock.wall_ms(),
            unsealed: self.shared.unsealed.load(Ordering::Acquire),
            last_log_index,
            applied_index,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            format: FORMAT,
            supported_cluster_version: CLUSTER_VERSION,
            cluster_version: self.core().map_or(0, |core| core.state.cluster_version()),
            // The peer server fills in `membership`, and `found` (the addresses at which this node
            // has reached other members).
            membership: None,
            disk_free_bytes: self.disk().map(|disk| disk.free),
            leads: Some(self.leads_quorum()),
            peer_address: self.shared.config.peer_address.clone(),
            api_address: self.shared.config.api_address.clone(),
            found: Vec::new(),
            disk_stalled: self.is_disk_stalled(),
            apply_backlog: self.has_apply_backlog(),
            suspect: self.is_suspect(),
            blocked: self.is_blocked(),
            state_scan: self.own_state_scan(),
            started_ns: self.shared.started_ns,
            snapshot_schedules: self
                .shared
                .snapshot_schedules
                .get()
                .cloned()
                .unwrap_or_default(),
        }
    }

    /// Handles a member's request for a leadership transfer (`HandOver` in the peer protocol).
    async fn handle_transfer_request(
        &self,
        from: NodeId,
        request: wire::HandOverRequest,
    ) -> Result<wire::HandOverResponse, Status> {
        // A member may request leadership only for itself.
        if request.node_id != from {
            return Err(Status::permission_denied(
                "a member may request leadership only for itself",
            ));
        }
        let accepted = Node::transfer_leadership(self, Some(from)).await.is_ok();
        Ok(wire::HandOverResponse { accepted })
    }

    async fn challenge(&self, peer_key: Bytes) -> Result<wire::ChallengeResponse, Status> {
        let core = self
            .core()
            .ok_or_else(|| Status::unavailable("this node does not belong to a cluster yet"))?;
        let challenge = self
            .shared
            .join_gate
            .challenge(&peer_key, core.clock.now_ms())
            .await?;
        Ok(wire::ChallengeResponse {
            cluster_id: Bytes::copy_from_slice(&core.identity.cluster_id),
            challenge,
            previous_node_id: Some(self.shared.peers.member_by_key(&peer_key).unwrap_or(0)),
        })
    }

    fn is_fenced(&self) -> bool {
        Node::is_fenced(self)
    }

    fn fence_notice(&self, peer_key: &[u8]) -> Option<Bytes> {
        self.shared.fence_outbox.notice_for(peer_key)
    }

    async fn fence(&self, request: wire::FenceRequest) -> Result<Bytes, Status> {
        self.receive_fence(request).await
    }

    fn committed_removal(&self, peer_key: &[u8]) -> Option<wire::CommittedRemoval> {
        self.describe_removal(peer_key)
    }

    async fn compare_recoveries(&self, peer_key: Bytes, history: Bytes) -> Result<Bytes, Status> {
        self.receive_history(&peer_key, &history)
    }

    async fn init_status(
        &self,
        peer_key: Bytes,
        request: wire::InitStatusRequest,
    ) -> Result<wire::InitStatusResponse, Status> {
        self.report_init_status(peer_key, request).await
    }

    async fn join(
        &self,
        peer_key: Bytes,
        from_member: Option<NodeId>,
        request: wire::JoinRequest,
    ) -> Result<wire::JoinResponse, Status> {
        self.admit(peer_key, from_member, request).await
    }
}
