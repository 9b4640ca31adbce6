//! `RaftService`: passes members' messages to openraft.
//!
//! A member may act only for itself: any vote or leader ID in a message must be the caller's own.

use std::{pin::Pin, sync::Arc};

use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use tenure_proto::internal::{
    AppendRequest, AppendResponse, HandOverRequest, HandOverResponse, PeerStatusRequest,
    PeerStatusResponse, ReadIndexRequest, ReadIndexResponse, SnapshotChunk, SnapshotResponse,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    raft_service_server::RaftService,
};
use tonic::{Code, Extensions, Request, Response, Status, Streaming, metadata::MetadataValue};

use super::{
    HEARTBEAT_HEADER, PeerHandler, PeerIdentity, PeerKey, RaftHandle,
    append_requests::{AppendRequests, disk_stalled_status},
    heartbeat,
    receive::SnapshotReceiver,
};
use crate::{
    codec::{CodecError, stored_membership_to_proto, vote_from_proto},
    network::wire,
    peers::Peers,
    raft_state,
    types::{NodeId, TypeConfig, Vote},
};

/// Part of the protocol: a leader recognizes the status by this message.
const CONTRADICTION: &str = "the leader's log conflicts with entries committed on this node";

pub(super) struct Service {
    handler: Arc<dyn PeerHandler>,
    peers: Peers,
    receiver: SnapshotReceiver,
}

/// The member that made a request. It is rechecked for each message of a stream.
#[derive(Clone)]
pub(super) struct CallingMember {
    peers: Peers,
    key: PeerKey,
    pub(super) node_id: NodeId,
}

impl CallingMember {
    /// Fails once the caller's key has left the membership.
    pub(super) fn check(&self) -> Result<(), Status> {
        if self.peers.member_by_key(&self.key.0) == Some(self.node_id) {
            Ok(())
        } else {
            Err(Status::permission_denied(
                "the caller's key is no longer in the cluster's membership",
            ))
        }
    }

    pub(super) fn record_leader_contact(&self) {
        self.peers.progress().record_leader_contact(self.node_id);
    }

    pub(super) fn record_leader_term(&self, vote: &Vote) {
        self.peers
            .progress()
            .record_leader_term(vote.leader_id.term);
    }

    /// Fails if `vote` is for another node.
    pub(super) fn check_owns_vote(&self, vote: &Vote) -> Result<(), Status> {
        if vote.leader_id.voted_for == self.node_id {
            Ok(())
        } else {
            Err(Status::permission_denied(format!(
                "node {} cannot act for node {}",
                self.node_id, vote.leader_id.voted_for
            )))
        }
    }
}

impl Service {
    pub(super) fn new(handler: Arc<dyn PeerHandler>, peers: Peers) -> Self {
        Self {
            handler,
            peers,
            receiver: SnapshotReceiver::default(),
        }
    }

    fn caller(&self, extensions: &Extensions) -> Result<CallingMember, Status> {
        // The guard has admitted the request, so both are present.
        match (
            extensions.get::<PeerIdentity>(),
            extensions.get::<PeerKey>(),
        ) {
            (Some(identity), Some(key)) => Ok(CallingMember {
                peers: self.peers.clone(),
                key: key.clone(),
                node_id: identity.node_id,
            }),
            _ => Err(Status::unauthenticated("the caller is not authenticated")),
        }
    }

    fn raft(&self) -> Result<RaftHandle, Status> {
        self.handler
            .raft()
            .ok_or_else(|| Status::unavailable("this node does not belong to a cluster yet"))
    }

    fn vote_request(
        &self,
        request: &Request<VoteRequest>,
    ) -> Result<openraft::raft::VoteRequest<TypeConfig>, Status> {
        if !self.handler.votes_allowed() {
            return Err(Status::unavailable("this node is temporarily not voting"));
        }
        let rpc = wire::vote_request_from_proto(request.get_ref()).map_err(codec_error_status)?;
        self.caller(request.extensions())?
            .check_owns_vote(&rpc.vote)?;
        Ok(rpc)
    }
}

/// Returns the status for an undecodable message.
pub(super) fn codec_error_status(error: CodecError) -> Status {
    match error {
        CodecError::NewerFormat { .. } => Status::failed_precondition(error.to_string()),
        _ => Status::invalid_argument(error.to_string()),
    }
}

/// Returns the status for a leader whose log contradicts this node's.
pub(super) fn contradiction_status() -> Status {
    Status::failed_precondition(CONTRADICTION)
}

/// Returns whether a follower has responded with [`contradiction_status`].
pub(crate) fn is_contradiction(status: &Status) -> bool {
    status.code() == Code::FailedPrecondition && status.message() == CONTRADICTION
}

/// Returns the status for a stopped Raft instance.
pub(super) fn raft_stopped_status(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("Raft has stopped on this node: {error}"))
}

/// Returns the vote of the leader that transfers leadership to `candidate`, if this node follows it.
/// A transfer's target campaigns in the term after that leader's, and a term has only one leader.
async fn transferring_leader(raft: &RaftHandle, candidate: Vote) -> Result<Option<Vote>, Status> {
    let own = raft_state::query(raft, |state| *state.vote_ref());
    let own = own.await.map_err(raft_stopped_status)?;

    let is_previous_term = candidate.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
    Ok(is_previous_term.then_some(own))
}

/// Removes what a status response holds about non-voters other than the caller.
fn omit_other_non_voters(status: &mut PeerStatusResponse, caller: NodeId) {
    let stored = status.membership.as_mut();
    let Some(membership) = stored.and_then(|stored| stored.membership.as_mut()) else {
        return;
    };
    let configs = &membership.configs;
    let is_voter = |id| configs.iter().any(|voters| voters.node_ids.contains(&id));
    membership
        .nodes
        .retain(|id, node| !node.non_voter || *id == caller || is_voter(*id));
    let is_listed = |key: &[u8]| membership.nodes.values().any(|node| node.public_key == key);
    status.found.retain(|found| is_listed(&found.public_key));
}

/// Serves one ReadIndex request.
async fn confirm_reads(
    handler: Arc<dyn PeerHandler>,
    caller: CallingMember,
    request: ReadIndexRequest,
) -> Result<ReadIndexResponse, Status> {
    // The guard checks a stream only when it opens.
    caller.check()?;
    if handler.is_fenced() {
        return Err(Status::unavailable("the target node is fenced"));
    }

    let vote = request.vote.as_ref().map(vote_from_proto);
    let response = handler.read_index(caller.node_id, vote).await?;

    let progress = caller.peers.progress();
    progress.need_commit(caller.node_id, response.index);
    Ok(response)
}

#[tonic::async_trait]
impl RaftService for Service {
    type AppendStream = Pin<Box<dyn Stream<Item = Result<AppendResponse, Status>> + Send>>;

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let raft = self.raft()?;
        let caller = self.caller(request.extensions())?;
        if self.handler.disk_stalled() {
            caller.record_leader_contact();
            return Err(disk_stalled_status());
        }

        let is_heartbeat = request.metadata().contains_key(HEARTBEAT_HEADER);
        let (failure, failed) = tokio::sync::oneshot::channel();
        let requests = AppendRequests {
            inbound: request.into_inner(),
            caller,
            handler: Arc::clone(&self.handler),
            is_heartbeat,
        }
        .into_stream(failure);

        let results = if is_heartbeat {
            let handler = Arc::clone(&self.handler);
            let handle = move |rpc| heartbeat::handle(raft.clone(), Arc::clone(&handler), rpc);
            requests.then(handle).boxed()
        } else {
            raft.stream_append(requests)
                .map(|result| Ok(result?))
                .boxed()
        };

        let handler = Arc::clone(&self.handler);
        let peers = self.peers.clone();
        let responses = results.map(move |result| {
            let result = result.map_err(raft_stopped_status)?;
            if let Ok(Some(matched)) = result {
                peers.progress().record_compared(matched.index());
            }

            Ok(AppendResponse {
                follower: Some(handler.follower_state()),
                ..wire::append_response_to_proto(&result)
            })
        });
        // Send the error after the responses to all accepted requests.
        let reason = stream::once(failed).filter_map(async |status| status.ok().map(Err));

        let mut response = Response::new(responses.chain(reason).boxed());
        if is_heartbeat {
            let yes = MetadataValue::from_static("yes");
            response.metadata_mut().insert(HEARTBEAT_HEADER, yes);
        }
        Ok(response)
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        let mut rpc = self.vote_request(&request)?;
        let raft = self.raft()?;
        if request.get_ref().leadership_transfer {
            rpc.leadership_transfer_from = transferring_leader(&raft, rpc.vote).await?;
        }

        let response = raft.vote(rpc).await.map_err(raft_stopped_status)?;
        Ok(Response::new(wire::vote_response_to_proto(&response)))
    }

    async fn pre_vote(
        &self,
        request: Request<VoteRequest>,
    ) -> Result<Response<VoteResponse>, Status> {
        let rpc = self.vote_request(&request)?;
        if let Some(until) = self.peers.pre_votes().delay_until(&rpc) {
            tokio::time::sleep_until(until).await;
        }

        let response = self
            .raft()?
            .pre_vote(rpc)
            .await
            .map_err(raft_stopped_status)?;
        Ok(Response::new(wire::vote_response_to_proto(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let rpc =
            wire::transfer_request_from_proto(request.get_ref()).map_err(codec_error_status)?;
        self.caller(request.extensions())?
            .check_owns_vote(rpc.from_leader())?;
        let response = self
            .raft()?
            .handle_transfer_leader(rpc)
            .await
            .map_err(raft_stopped_status)?;
        Ok(Response::new(wire::transfer_response_to_proto(&response)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<SnapshotResponse>, Status> {
        let raft = self.raft()?;
        let caller = self.caller(request.extensions())?;
        let cluster_id = self
            .handler
            .cluster_id()
            .ok_or_else(|| Status::unavailable("this node does not belong to a cluster yet"))?;
        let vote = self
            .receiver
            .receive(
                &raft,
                self.handler.as_ref(),
                cluster_id,
                &caller,
                request.into_inner(),
            )
            .await?;
        Ok(Response::new(wire::snapshot_response_to_proto(&vote)))
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexResponse>, Status> {
        let caller = self.caller(request.extensions())?;
        let response = confirm_reads(Arc::clone(&self.handler), caller, request.into_inner());
        response.await.map(Response::new)
    }

    type ReadIndexStreamStream = stream::BoxStream<'static, Result<ReadIndexResponse, Status>>;

    async fn read_index_stream(
        &self,
        request: Request<Streaming<ReadIndexRequest>>,
    ) -> Result<Response<Self::ReadIndexStreamStream>, Status> {
        let caller = self.caller(request.extensions())?;
        let handler = Arc::clone(&self.handler);

        let responses = request
            .into_inner()
            .and_then(move |request| confirm_reads(Arc::clone(&handler), caller.clone(), request));
        Ok(Response::new(responses.boxed()))
    }

    async fn status(
        &self,
        request: Request<PeerStatusRequest>,
    ) -> Result<Response<PeerStatusResponse>, Status> {
        let caller = self.caller(request.extensions())?.node_id;
        let peer_address = &request.get_ref().peer_address;
        if !peer_address.is_empty() {
            self.peers.record_address(caller, peer_address);
        }
        let mut status = self.handler.status().await;
        // Include the membership: a caller whose log is behind may not know the current leader's
        // key.
        status.membership = self.handler.raft().map(|raft| {
            let metrics = raft.server_metrics();
            let stored = metrics.borrow_watched().membership_config.clone();
            stored_membership_to_proto(&stored)
        });
        status.found = self.peers.verified_addresses();
        if request.get_ref().omit_non_voters {
            omit_other_non_voters(&mut status, caller);
        }
        Ok(Response::new(status))
    }

    async fn request_hand_over(
        &self,
        request: Request<HandOverRequest>,
    ) -> Result<Response<HandOverResponse>, Status> {
        let from = self.caller(request.extensions())?.node_id;
        let response = self
            .handler
            .handle_transfer_request(from, request.into_inner())
            .await?;
        Ok(Response::new(response))
    }
}

#[cfg(test)]
mod tests {
    use tenure_proto::internal::{Membership, Node, PeerAddress, StoredMembership, VoterSet};

    use super::*;

    #[test]
    fn a_poll_omits_the_other_non_voters() {
        let key = |id: u64| id.to_string().into();
        let node = |id| Node {
            public_key: key(id),
            non_voter: id > 1,
            ..Node::default()
        };
        let found = |id| PeerAddress {
            public_key: key(id),
            ..PeerAddress::default()
        };
        let status = |ids: &[u64]| PeerStatusResponse {
            membership: Some(StoredMembership {
                log_id: None,
                membership: Some(Membership {
                    // Node 2 is being demoted.
                    configs: [vec![1, 2], vec![1]]
                        .map(|node_ids| VoterSet { node_ids })
                        .into(),
                    nodes: ids.iter().map(|id| (*id, node(*id))).collect(),
                }),
            }),
            found: ids.iter().copied().map(found).collect(),
            ..PeerStatusResponse::default()
        };
        let mut response = status(&[1, 2, 3, 4, 5]);
        omit_other_non_voters(&mut response, 4);
        assert_eq!(response, status(&[1, 2, 4]));
    }
}
