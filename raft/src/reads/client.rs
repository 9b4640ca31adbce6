//! Sends a member's ReadIndex requests to the leader.
//!
//! They use a stream whose connection runs on the readers' runtime, so that a round needs no other
//! thread. The stream has at most one unanswered request, and is dropped unless that gets its
//! response. A late response therefore never confirms a later read.
//!
//! A unary call on Raft's connection is the fallback: while the stream opens, after it has failed,
//! and if the leader's release has no such stream.

use std::time::Duration;

use tenure_proto::internal::{ReadIndexRequest, ReadIndexResponse};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::{
    peers::{Peers, TrafficClass},
    types::NodeId,
};

/// The time limit for opening a stream, and the interval between attempts with one leader.
const OPEN_INTERVAL: Duration = Duration::from_secs(5);

/// Requests read indexes, one at a time.
pub struct ReadIndexClient {
    peers: Peers,
    link: Option<LeaderLink>,
}

impl ReadIndexClient {
    /// Creates a client that connects on first use.
    pub fn new(peers: Peers) -> Self {
        Self { peers, link: None }
    }

    /// Returns the leader's response, or `None` if both the stream and the unary call fail. Each may
    /// take up to `limit`.
    pub async fn request(
        &mut self,
        leader: NodeId,
        request: ReadIndexRequest,
        limit: Duration,
    ) -> Option<ReadIndexResponse> {
        self.link.take_if(|link| !link.is_current(leader));
        let link = self
            .link
            .get_or_insert_with(|| LeaderLink::open(self.peers.clone(), leader));

        if let Ok(Some(response)) = timeout(limit, link.exchange(request)).await {
            return Some(response);
        }

        let mut client = self.peers.raft_client(leader).ok()?;
        let response = timeout(limit, client.read_index(request)).await.ok()?;
        Some(response.ok()?.into_inner())
    }
}

/// One attempt to open a stream, and its result.
struct LeaderLink {
    leader: NodeId,
    started_at: Instant,
    opening: oneshot::Receiver<IdleStream>,
    stream: Option<IdleStream>,
}

impl LeaderLink {
    /// Opens a stream in the background, so that no read waits for a handshake.
    fn open(peers: Peers, leader: NodeId) -> Self {
        let (opened, opening) = oneshot::channel();
        tokio::spawn(async move {
            if let Ok(Some(stream)) = timeout(OPEN_INTERVAL, IdleStream::open(&peers, leader)).await
            {
                let _ = opened.send(stream);
            }
        });

        Self {
            leader,
            started_at: Instant::now(),
            opening,
            stream: None,
        }
    }

    /// Returns false if it is time for a new attempt.
    fn is_current(&self, leader: NodeId) -> bool {
        let is_open = self.stream.is_some() || !self.opening.is_empty();
        self.leader == leader && (is_open || self.started_at.elapsed() < OPEN_INTERVAL)
    }

    async fn exchange(&mut self, request: ReadIndexRequest) -> Option<ReadIndexResponse> {
        // The future owns the stream, so cancelling it drops the stream.
        let mut stream = self
            .stream
            .take()
            .or_else(|| self.opening.try_recv().ok())?;

        stream.requests.try_send(request).ok()?;
        let response = stream.responses.message().await.ok()??;

        self.stream = Some(stream);
        Some(response)
    }
}

/// An open stream without an unanswered request.
struct IdleStream {
    requests: mpsc::Sender<ReadIndexRequest>,
    responses: Streaming<ReadIndexResponse>,
}

impl IdleStream {
    async fn open(peers: &Peers, leader: NodeId) -> Option<Self> {
        let mut client = peers
            .raft_client_on(leader, None, TrafficClass::Reads)
            .ok()?;

        let (requests, body) = mpsc::channel(1);
        let opened = client.read_index_stream(ReceiverStream::new(body)).await;

        Some(Self {
            requests,
            responses: opened.ok()?.into_inner(),
        })
    }
}
