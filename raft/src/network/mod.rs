//! The client side of openraft's network, over gRPC.
//!
//! This module must never fabricate a peer's response. A call that does not reach its target is an
//! error. This matters most for pre-votes, where a false grant would let an isolated node disrupt
//! the cluster.

use std::future::Future;

use futures_util::{Stream, StreamExt, stream};
use openraft::{
    OptionalSend, RPCTypes, RaftNetworkFactory,
    base::{BoxFuture, BoxStream},
    errors::{RPCError, ReplicationClosed, StreamingError},
    network::{
        Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    },
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};

pub use self::client::Network;
use self::client::malformed_response;
use crate::{
    log::LogReader,
    options::Timing,
    peers::{Peers, TrafficClass},
    snapshot::SnapshotDir,
    types::{Member, NodeId, TypeConfig, Vote},
};

mod append;
mod client;
mod commit_notices;
mod heartbeat;
mod snapshot;
pub(crate) mod wire;

/// Creates openraft's clients for the other nodes.
#[derive(Clone)]
pub struct NetworkFactory {
    peers: Peers,
    timing: Timing,
    log: LogReader,
}

impl NetworkFactory {
    /// Creates a factory that uses the connections of `peers`, and replicates `log`.
    pub fn new(peers: Peers, timing: Timing, log: LogReader) -> Self {
        Self { peers, timing, log }
    }

    fn client(&self, target: NodeId, node: &Member, append_class: TrafficClass) -> Network {
        Network {
            peers: self.peers.clone(),
            log: self.log.clone(),
            target,
            node: node.clone(),
            append_class,
            heartbeat_timeout: self.timing.heartbeat_timeout(),
            heartbeats: None,
            heartbeat_sent_at: None,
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

impl NetBackoff<TypeConfig> for Network {
    /// Returns `None`, so that openraft uses the backoff configured in `options.rs`.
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
        wire::vote_response_from_proto(&response).map_err(|e| malformed_response(&e))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = wire::vote_request_to_proto(&rpc);
        self.peers
            .pre_votes()
            .record(self.target, rpc, option.hard_ttl());

        let response = self
            .unary(
                RPCTypes::Vote,
                request,
                &option,
                |mut client, request| async move { client.pre_vote(request).await },
            )
            .await
            .and_then(|response| {
                wire::vote_response_from_proto(&response).map_err(|e| malformed_response(&e))
            });

        if !response
            .as_ref()
            .is_ok_and(|response| response.vote_granted)
        {
            self.peers.pre_votes().forget(self.target);
        }

        response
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
        mut input: S,
        _option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.append_class == TrafficClass::Log {
            return Box::pin(append::stream_append(self, input));
        }
        // openraft passes each heartbeat as a stream of its own.
        Box::pin(async move {
            let response = match input.next().await {
                Some(request) => Some(Ok(self.heartbeat(&request).await?)),
                None => None,
            };
            Ok(stream::iter(response).boxed())
        })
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
