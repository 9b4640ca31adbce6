//! The peer port: the gRPC services that other nodes call.
//!
//! Every call first passes [`guard`](self::guard), which limits non-member keys to joining. The
//! caller's identity must come only from the TLS connection.

use std::{future::Future, io, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::Raft;
use tenure_admission::ClientNetwork;
use tenure_proto::internal::{
    ChallengeResponse, FollowerState, HandOverRequest, HandOverResponse, JoinRequest, JoinResponse,
    PeerStatusResponse, ReadIndexResponse, join_service_server::JoinServiceServer,
    raft_service_server::RaftServiceServer,
};
use thiserror::Error;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::{Status, service::Routes, transport::Server};

use crate::{
    limits,
    peers::{Peers, refresh_on_rejections},
    state::StateMachine,
    types::{LogId, NodeId, TypeConfig},
};

pub(crate) use self::{guard::reports_removal, heartbeat::HEARTBEAT_HEADER};
pub use tonic::async_trait;

mod accept;
mod guard;
mod heartbeat;
mod join_service;
mod raft_service;
mod receive;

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
    /// Returns whether this node may vote. It may not for one lease period after starting: a
    /// restart forgets the lease that it promised, so it must not elect another leader until that
    /// lease has expired.
    fn votes_allowed(&self) -> bool;
    /// Returns whether this node leads and a quorum has acknowledged it within its lease, which
    /// makes its membership authoritative.
    fn leads_quorum(&self) -> bool;
    /// Returns what this node reports to its leader with each append response.
    fn follower_state(&self) -> FollowerState;
    /// Returns whether an fsync of the log is overdue.
    fn disk_stalled(&self) -> bool;
    /// Called when the log lacks an entry that this node has acknowledged to its current leader.
    fn log_reverted(&self, acknowledged: LogId);
    /// Returns a quorum-confirmed index that covers every write acknowledged so far.
    async fn read_index(&self) -> Result<ReadIndexResponse, Status>;
    /// Returns the node's status.
    async fn status(&self) -> PeerStatusResponse;
    /// Handles a member's request to transfer leadership to it.
    async fn hand_over(
        &self,
        from: NodeId,
        request: HandOverRequest,
    ) -> Result<HandOverResponse, Status>;
    /// Returns a join challenge for the node that holds `peer_key`.
    async fn challenge(&self, peer_key: Bytes) -> Result<ChallengeResponse, Status>;
    /// Handles a join request from the holder of `peer_key`. If member `from_member` forwarded it,
    /// the joining node's key is in the request.
    async fn join(
        &self,
        peer_key: Bytes,
        from_member: Option<NodeId>,
        request: JoinRequest,
    ) -> Result<JoinResponse, Status>;
}

/// An error that stopped the peer port.
#[derive(Debug, Error)]
pub enum ServeError {
    /// The listener failed.
    #[error("the peer listener failed: {0}")]
    Listener(#[from] io::Error),
    /// The HTTP/2 server failed.
    #[error("the peer port failed: {0}")]
    Transport(#[from] tonic::transport::Error),
}

/// Serves the peer port until `shutdown` completes, gives calls in progress a short grace period,
/// and then closes the remaining connections. `extra` holds the application layer's services, which
/// are for members only.
pub async fn serve(
    listener: TcpListener,
    peers: Peers,
    handler: Arc<dyn PeerHandler>,
    extra: Routes,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    let raft = RaftServiceServer::new(raft_service::Service::new(handler.clone(), peers.clone()))
        .max_decoding_message_size(limits::PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(limits::PEER_MESSAGE_BYTES_MAX);
    let join = JoinServiceServer::new(join_service::Service::new(handler.clone()))
        .max_decoding_message_size(limits::JOIN_MESSAGE_BYTES_MAX);

    let interval = Duration::from_millis(limits::PEER_KEEPALIVE_INTERVAL_MS);
    let stop = CancellationToken::new();
    let incoming = accept::incoming(listener, peers.clone(), stop.clone());
    let serving = Server::builder()
        .layer(guard::GuardLayer::new(peers.clone(), handler))
        .max_concurrent_streams(limits::PEER_STREAMS_MAX)
        .initial_stream_window_size(limits::PEER_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::PEER_CONNECTION_WINDOW_BYTES)
        .http2_max_header_list_size(limits::PEER_HEADER_LIST_BYTES_MAX)
        .http2_keepalive_interval(Some(interval))
        .http2_keepalive_timeout(Some(Duration::from_millis(
            limits::PEER_BULK_KEEPALIVE_TIMEOUT_MS,
        )))
        .add_routes(extra)
        .add_service(raft)
        .add_service(join)
        .serve_with_incoming_shutdown(incoming, stop.clone().cancelled_owned());

    let draining = async {
        shutdown.await;
        stop.cancel();
        tokio::time::sleep(Duration::from_millis(limits::PEER_DRAIN_MS)).await;
        // Inbound replication streams never finish on their own.
        peers.inbound().close_all();
        std::future::pending::<()>().await;
    };
    tokio::select! {
        served = serving => served?,
        () = draining => {}
        () = refresh_on_rejections(peers.clone()) => {}
    }
    Ok(())
}
