//! The peer port: the gRPC services that other nodes call.
//!
//! Every call first passes [`guard`], which limits non-member keys to `JoinService`. The
//! caller's identity must come only from the TLS connection.

use std::{future::Future, io, sync::Arc, time::Duration};

use futures_util::future::try_join;
use tenure_platform::net::TcpListener;
use tenure_proto::internal::{
    join_service_server::JoinServiceServer, raft_service_server::RaftServiceServer,
};
use thiserror::Error;
use tokio_util::sync::CancellationToken;
use tonic::{service::Routes, transport::Server};

use crate::{
    limits,
    peers::{Peers, refresh_on_rejections},
};

pub use self::handler::{PeerHandler, PeerIdentity, PeerKey, RaftHandle};
pub(crate) use self::raft_service::is_contradiction;
pub(crate) use self::{
    guard::{attached_fence, committed_removal, reports_removal},
    handler::PeerCaller,
    heartbeat::HEARTBEAT_HEADER,
};
pub use tonic::async_trait;

mod accept;
mod append_requests;
mod guard;
mod handler;
mod heartbeat;
mod join_service;
mod raft_service;
mod receive;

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
    let routes = extra.add_service(raft).add_service(join);
    let server = Server::builder()
        .layer(guard::GuardLayer::new(peers.clone(), handler))
        .max_concurrent_streams(limits::PEER_STREAMS_MAX)
        .initial_stream_window_size(limits::PEER_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::PEER_CONNECTION_WINDOW_BYTES)
        .http2_max_header_list_size(limits::PEER_HEADER_LIST_BYTES_MAX)
        .http2_keepalive_interval(Some(interval))
        .http2_keepalive_timeout(Some(Duration::from_millis(
            limits::PEER_BULK_KEEPALIVE_TIMEOUT_MS,
        )));

    // The two servers differ only in this limit. The guard checks membership for each call.
    let serve_with = |connections, pending_resets_max| {
        server
            .clone()
            .http2_max_pending_accept_reset_streams(Some(pending_resets_max))
            .add_routes(routes.clone())
            .serve_with_incoming_shutdown(connections, stop.clone().cancelled_owned())
    };
    let serving = try_join(
        serve_with(incoming.members, limits::PEER_MEMBER_PENDING_RESETS_MAX),
        serve_with(
            incoming.non_members,
            limits::PEER_NON_MEMBER_PENDING_RESETS_MAX,
        ),
    );

    let draining = async {
        shutdown.await;
        stop.cancel();
        tokio::time::sleep(Duration::from_millis(limits::PEER_DRAIN_MS)).await;
        // Inbound replication streams never finish on their own.
        peers.inbound().close_all();
        std::future::pending::<()>().await;
    };

    tokio::select! {
        served = serving => served.map(drop)?,
        () = draining => {}
        () = refresh_on_rejections(peers.clone()) => {}
    }
    Ok(())
}
