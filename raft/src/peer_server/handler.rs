//! The types that the peer port's services use: the caller's identity, and the node's handler.

use std::path::Path;

use bytes::Bytes;
use openraft::{Raft, raft::AppendEntriesRequest};
use tenure_admission::ClientNetwork;
use tenure_proto::internal::{
    ChallengeResponse, CommittedRemoval, FenceRequest, FollowerState, HandOverRequest,
    HandOverResponse, InitStatusRequest, InitStatusResponse, JoinRequest, JoinResponse,
    PeerStatusResponse, ReadIndexResponse,
};
use tonic::{Status, async_trait};

use crate::{
    state::StateMachine,
    types::{LogId, NodeId, TypeConfig, Vote},
};

/// A handle to Tenure's openraft instance.
pub type RaftHandle = Raft<TypeConfig, StateMachine>;

/// The calling member. Added to the extensions of every request from a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The member whose key authenticated the connection.
    pub node_id: NodeId,
}

/// The key that authenticated the connection. Added to the extensions of every request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerKey(
    /// DER SubjectPublicKeyInfo.
    pub Bytes,
);

/// The remote end of a connection, member or not. Added to the extensions of every request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerCaller {
    /// Its authenticated key.
    pub(crate) key: PeerKey,
    /// Its source network.
    pub(crate) from: ClientNetwork,
}

/// The node's interface to the peer port's services.
#[async_trait]
pub trait PeerHandler: Send + Sync + 'static {
    /// Returns the Raft handle, once the node belongs to a cluster.
    fn raft(&self) -> Option<RaftHandle>;
    /// Returns the data directory, in which incoming snapshots are staged.
    fn data_dir(&self) -> &Path;
    /// Returns the cluster ID, once the node belongs to a cluster.
    fn cluster_id(&self) -> Option<[u8; 16]>;
    /// Returns whether this node may vote. It may not for one lease period after starting: it has
    /// forgotten any leader lease that it granted before the restart, so it must not elect another
    /// leader until that lease has expired.
    fn votes_allowed(&self) -> bool;
    /// Returns whether this node leads and a quorum has acknowledged it within its lease, which
    /// makes its membership authoritative.
    fn leads_quorum(&self) -> bool;
    /// Returns what this node reports to its leader with each append response.
    fn follower_state(&self) -> FollowerState;
    /// Returns whether an fsync of the log is overdue.
    fn disk_stalled(&self) -> bool;
    /// Returns whether this node must apply committed entries before it accepts more. Uncommitted
    /// entries must not count, because their commit can depend on later ones.
    fn has_apply_backlog(&self) -> bool {
        false
    }
    /// Called when the log lacks an entry that this node has acknowledged to its current leader.
    fn log_reverted(&self, acknowledged: LogId);
    /// Returns whether the log `ids` in a leader's request agree with this node's committed entries.
    /// If they do not, the node stops.
    fn accepts_history(&self, leader: Vote, ids: &mut dyn Iterator<Item = LogId>) -> bool;
    /// Like [`Self::accepts_history`], for the contents of the entries whose IDs this node has too.
    async fn accepts_contents(
        &self,
        _request: &AppendEntriesRequest<TypeConfig>,
        _prev_checksums: &[u32],
    ) -> bool {
        true
    }
    /// Returns a quorum-confirmed index that covers every write acknowledged before member `from`
    /// looked up its durable `vote`, or without a vote, before this call.
    async fn read_index(
        &self,
        from: NodeId,
        vote: Option<Vote>,
    ) -> Result<ReadIndexResponse, Status>;
    /// Returns the node's status.
    async fn status(&self) -> PeerStatusResponse;
    /// Handles a member's request to transfer leadership to it.
    async fn handle_transfer_request(
        &self,
        from: NodeId,
        request: HandOverRequest,
    ) -> Result<HandOverResponse, Status>;
    /// Returns a join challenge for the node that holds `peer_key`.
    async fn challenge(&self, peer_key: Bytes) -> Result<ChallengeResponse, Status>;
    /// Returns whether a recovered cluster has stopped this node.
    fn is_fenced(&self) -> bool {
        false
    }
    /// Returns the fence notice for the holder of `peer_key`, if there is one.
    fn fence_notice(&self, _peer_key: &[u8]) -> Option<Bytes> {
        None
    }
    /// Handles a fence notice for this node, and returns its receipt.
    async fn fence(&self, _request: FenceRequest) -> Result<Bytes, Status> {
        Err(Status::unimplemented("this node cannot be fenced"))
    }
    /// Identifies this node's membership, if that is committed and lacks `peer_key`.
    fn committed_removal(&self, _peer_key: &[u8]) -> Option<CommittedRemoval> {
        None
    }
    /// Handles the signed recovery history of the holder of `peer_key`, and returns this node's.
    async fn compare_recoveries(&self, _peer_key: Bytes, _history: Bytes) -> Result<Bytes, Status> {
        Err(Status::unimplemented("this node has no recovery history"))
    }
    /// Reports to the holder of `peer_key` whether this node belongs to a cluster.
    async fn init_status(
        &self,
        _peer_key: Bytes,
        _request: InitStatusRequest,
    ) -> Result<InitStatusResponse, Status> {
        Err(Status::unimplemented(
            "this node reports no initialization status",
        ))
    }
    /// Handles a join request from the holder of `peer_key`. If member `from_member` forwarded it,
    /// the joining node's key is in the request.
    async fn join(
        &self,
        peer_key: Bytes,
        from_member: Option<NodeId>,
        request: JoinRequest,
    ) -> Result<JoinResponse, Status>;
}
