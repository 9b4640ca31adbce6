//! The client side of openraft's network, over gRPC.
//!
//! This module must never fabricate a peer's response. A call that does not reach its target is an
//! error. This matters most for pre-votes, where a false grant would let an isolated node disrupt
//! the cluster.

use std::{error::Error as _, future::Future, iter::successors, time::Duration};

use futures_util::Stream;
use openraft::{
    OptionalSend, RPCTypes, RaftNetworkFactory,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{
        Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    },
    raft::{
        AppendEntriesRequest, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};
use tenure_proto::internal::raft_service_client::RaftServiceClient;
use tonic::{Code, Request, Response, Status};

use crate::{
    peers::{PeerChannel, Peers, TrafficClass},
    snapshot::SnapshotDir,
    types::{Member, NodeId, TypeConfig, Vote},
};

mod append;
mod snapshot;
pub(crate) mod wire;

/// Creates openraft's clients for the other nodes.
#[derive(Clone)]
pub struct NetworkFactory {
    peers: Peers,
}

impl NetworkFactory {
    /// Creates a factory that uses the connections of `peers`.
    pub fn new(peers: Peers) -> Self {
        Self { peers }
    }

    fn client(&self, target: NodeId, node: &Member, append_class: TrafficClass) -> Network {
        Network {
            peers: self.peers.clone(),
            target,
            node: node.clone(),
            append_class,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> Network {
        self.client(target, node, TrafficClass::Log)
    }

    /// Heartbeats have a short deadline and must not wait behind megabytes of entries.
    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Member) -> Network {
        self.client(target, node, TrafficClass::Calls)
    }
}

/// openraft's client for one node.
pub struct Network {
    peers: Peers,
    target: NodeId,
    node: Member,
    append_class: TrafficClass,
}

impl Network {
    fn client(
        &self,
        lane: TrafficClass,
    ) -> Result<RaftServiceClient<PeerChannel>, Unreachable<TypeConfig>> {
        self.peers
            .raft_client_on(self.target, Some(&self.node), lane)
            .map_err(|error| {
                self.log_failure(&error.to_string());
                Unreachable::new(&error)
            })
    }

    /// Logs a failed request with the peer's name. openraft's own warnings only have its ID.
    fn log_failure(&self, reason: &str) {
        let (node, address) = (&self.node.name, &self.node.peer_address);
        tracing::warn!(
            node,
            address,
            reason,
            "request to a Raft peer failed; retrying"
        );
    }

    /// Makes one unary call with openraft's deadline.
    async fn unary<M, R, F>(
        &self,
        action: RPCTypes,
        message: M,
        option: &RPCOption,
        call: impl FnOnce(RaftServiceClient<PeerChannel>, Request<M>) -> F,
    ) -> Result<R, RPCError<TypeConfig>>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        // A vote on a slow disk needs all the time that openraft allows.
        let limit = option.hard_ttl();
        let client = self.client(TrafficClass::Calls)?;
        let mut request = Request::new(message);
        request.set_timeout(limit);
        match tokio::time::timeout(limit, call(client, request)).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.rpc_error(action, limit, &status)),
            Err(_) => Err(self.timed_out(action, limit).into()),
        }
    }

    fn timed_out(&self, action: RPCTypes, limit: Duration) -> Timeout<TypeConfig> {
        self.log_failure("the request timed out");
        Timeout {
            action,
            id: self.peers.own_id().unwrap_or_default(),
            target: self.target,
            timeout: limit,
        }
    }

    /// Maps a gRPC status to an openraft error. openraft retries a network error immediately, and
    /// an unreachable node after a backoff.
    fn rpc_error(
        &self,
        action: RPCTypes,
        limit: Duration,
        status: &Status,
    ) -> RPCError<TypeConfig> {
        if status.code() == Code::DeadlineExceeded {
            return self.timed_out(action, limit).into();
        }
        // For a transport error, only the innermost source says what happened.
        let cause = successors(status.source(), |&error| error.source()).last();
        self.log_failure(&cause.map_or_else(|| status.message().to_owned(), ToString::to_string));
        match status.code() {
            Code::Cancelled | Code::Aborted => NetworkError::new(status).into(),
            // Connection failures and rejections tend to persist, so back off.
            _ => Unreachable::new(status).into(),
        }
    }
}

/// Returns the error for an undecodable response.
fn malformed(error: &(impl std::error::Error + 'static)) -> RPCError<TypeConfig> {
    tracing::warn!(%error, "failed to decode a Raft peer's response");
    Unreachable::new(error).into()
}

impl NetBackoff<TypeConfig> for Network {
    /// The backoff is configured in `options.rs`.
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetVote<TypeConfig> for Network {
    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = wire::vote_request_to_proto(&rpc);
        let response = self
            .unary(
                RPCTypes::Vote,
                request,
                &option,
                |mut client, request| async move { client.vote(request).await },
            )
            .await?;
        wire::vote_response_from_proto(&response).map_err(|e| malformed(&e))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = wire::vote_request_to_proto(&rpc);
        let response = self
            .unary(
                RPCTypes::Vote,
                request,
                &option,
                |mut client, request| async move { client.pre_vote(request).await },
            )
            .await?;
        wire::vote_response_from_proto(&response).map_err(|e| malformed(&e))
    }
}

impl NetTransferLeader<TypeConfig> for Network {
    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = wire::transfer_request_to_proto(&rpc);
        let response = self
            .unary(
                RPCTypes::TransferLeader,
                request,
                &option,
                |mut client, request| async move { client.transfer_leader(request).await },
            )
            .await?;
        Ok(wire::transfer_response_from_proto(&response, &rpc))
    }
}

impl NetStreamAppend<TypeConfig> for Network {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(append::stream_append(self, input, option))
    }
}

impl NetSnapshot<TypeConfig> for Network {
    type SnapshotData = SnapshotDir;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotDir>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        snapshot::send(self, vote, snapshot, cancel).await
    }
}
