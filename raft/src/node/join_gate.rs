//! The interface through which the application layer decides whether a node may join by challenge.

use bytes::Bytes;
use tenure_proto::internal as wire;
use tonic::Status;

use crate::{fence::FenceKey, peer_server::async_trait, types::Member};

/// The message with which [`JoinGate::verify`] rejects a response. Joining nodes of any release may
/// compare it.
pub const INVALID_CHALLENGE_RESPONSE: &str = "invalid response to the join challenge";

/// The cluster's side of the join challenge, implemented by the application layer. It requires an
/// unsealed node.
#[async_trait]
pub trait JoinGate: Send + Sync + 'static {
    /// Creates a stateless challenge for the holder of `public_key`.
    ///
    /// # Errors
    /// This node is sealed, or the cluster does not allow joining by challenge.
    async fn challenge(&self, public_key: &[u8], now_ms: u64) -> Result<Bytes, Status>;
    /// Verifies the answer to a challenge that this cluster issued to `public_key`.
    ///
    /// # Errors
    /// The answer is wrong, or the cluster does not allow joining by challenge.
    fn verify(
        &self,
        public_key: &[u8],
        proof: &wire::ChallengeProof,
        now_ms: u64,
    ) -> Result<(), Status>;
    /// Returns proof for the new node that this cluster holds the same key, or `None` while sealed.
    fn prove(
        &self,
        proof: &wire::ChallengeProof,
        cluster_id: &[u8; 16],
        membership: &[u8],
        now_ms: u64,
    ) -> Option<Bytes>;
    /// Returns the key that signs and verifies fences, or `None` while sealed.
    fn fence_key(&self) -> Option<FenceKey> {
        None
    }
    /// Called after a node was admitted with this proof.
    fn admitted(&self, _member: &Member, _proof: &wire::ChallengeProof) {}
    /// Returns the authenticated response of this node, `name`, while it is uninitialized. The keys
    /// are those at the two ends of the connection.
    ///
    /// # Errors
    /// This node cannot authenticate the response.
    async fn prove_uninitialized(
        &self,
        _caller_key: &[u8],
        _own_key: &[u8],
        _name: &str,
        _request: &wire::InitStatusRequest,
    ) -> Result<wire::InitStatusResponse, Status> {
        Err(Status::failed_precondition("it has no seal provider"))
    }
}

/// A gate that rejects challenges, so that nodes can join only by token. For a store without
/// barrier keys.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokensOnly;

fn tokens_only() -> Status {
    Status::failed_precondition("this cluster requires a join token")
}

#[async_trait]
impl JoinGate for TokensOnly {
    async fn challenge(&self, _public_key: &[u8], _now_ms: u64) -> Result<Bytes, Status> {
        Err(tokens_only())
    }

    fn verify(
        &self,
        _public_key: &[u8],
        _proof: &wire::ChallengeProof,
        _now_ms: u64,
    ) -> Result<(), Status> {
        Err(tokens_only())
    }

    fn prove(
        &self,
        _proof: &wire::ChallengeProof,
        _cluster_id: &[u8; 16],
        _membership: &[u8],
        _now_ms: u64,
    ) -> Option<Bytes> {
        None
    }
}
