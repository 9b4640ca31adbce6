//! The Raft RPC client for one peer: picks the connection, applies deadlines and maps errors.

use std::{error::Error as _, future::Future, iter::successors, time::Duration};

use openraft::{
    RPCTypes,
    errors::{NetworkError, RPCError, Timeout, Unreachable},
    network::RPCOption,
};
use tenure_proto::internal::raft_service_client::RaftServiceClient;
use tokio::time::Instant;
use tonic::{Code, Request, Response, Status};

use super::heartbeat::HeartbeatStream;
use crate::{
    log::LogReader,
    peer_server::is_contradiction,
    peers::{PeerChannel, PeerError, Peers, TrafficClass},
    types::{Member, NodeId, TypeConfig},
};

/// openraft's client for one node.
pub struct Network {
    pub(super) peers: Peers,
    pub(super) log: LogReader,
    pub(super) target: NodeId,
    pub(super) node: Member,
    /// The connection for append requests: `Calls` for heartbeats, `Log` for entries.
    pub(super) append_class: TrafficClass,
    pub(super) heartbeat_timeout: Duration,
    pub(super) heartbeats: Option<HeartbeatStream>,
    pub(super) heartbeat_sent_at: Option<Instant>,
}

impl Network {
    pub(super) fn raft_client(
        &self,
        traffic_class: TrafficClass,
    ) -> Result<RaftServiceClient<PeerChannel>, PeerError> {
        self.peers
            .raft_client_on(self.target, Some(&self.node), traffic_class)
    }

    /// Like [`Self::raft_client`], but logs a failure and converts it for openraft.
    pub(super) fn client(
        &self,
        traffic_class: TrafficClass,
    ) -> Result<RaftServiceClient<PeerChannel>, Unreachable<TypeConfig>> {
        self.raft_client(traffic_class).map_err(|error| {
            self.log_failure(&error.to_string());
            Unreachable::new(&error)
        })
    }

    /// Logs a failed request with the peer's name. openraft's own warnings only have its ID.
    pub(super) fn log_failure(&self, reason: &str) {
        let node = &self.node.name;
        let address = &self.node.peer_address;
        tracing::warn!(
            node,
            address,
            reason,
            "request to a Raft peer failed; retrying"
        );
    }

    /// Makes one unary call with openraft's deadline, which openraft itself does not enforce.
    pub(super) async fn unary<M, R, F>(
        &self,
        action: RPCTypes,
        message: M,
        option: &RPCOption,
        call: impl FnOnce(RaftServiceClient<PeerChannel>, Request<M>) -> F,
    ) -> Result<R, RPCError<TypeConfig>>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        // Use openraft's hard deadline: a voter must fsync its vote, and its disk may be slow.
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

    pub(super) fn timed_out(&self, action: RPCTypes, limit: Duration) -> Timeout<TypeConfig> {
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
    pub(super) fn rpc_error(
        &self,
        action: RPCTypes,
        limit: Duration,
        status: &Status,
    ) -> RPCError<TypeConfig> {
        if status.code() == Code::DeadlineExceeded {
            return self.timed_out(action, limit).into();
        }
        if is_contradiction(status) {
            self.peers.progress().record_refusal(self.target);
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
pub(super) fn malformed_response(
    error: &(impl std::error::Error + 'static),
) -> RPCError<TypeConfig> {
    tracing::warn!(%error, "failed to decode a Raft peer's response");
    Unreachable::new(error).into()
}
