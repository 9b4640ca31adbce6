//! Sends heartbeats to one follower, on a stream that stays open between them.
//!
//! A stream has at most one unanswered heartbeat, and is dropped unless that gets its response. A
//! late response is therefore never credited to a later heartbeat.

use openraft::{RPCTypes, raft::AppendEntriesRequest};
use tenure_proto::internal::{AppendRequest, AppendResponse};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming, metadata::MetadataValue};

use super::{append::AppendOutcome, client::Network, wire};
use crate::{history::contents, peer_server::HEARTBEAT_HEADER, peers::SendTime, types::TypeConfig};

/// An open stream without an unanswered heartbeat.
pub(super) struct HeartbeatStream {
    requests: mpsc::Sender<AppendRequest>,
    responses: Streaming<AppendResponse>,
}

impl Network {
    /// Sends a heartbeat, and waits for its response. openraft sends no other one until this returns.
    pub(super) async fn heartbeat(
        &mut self,
        heartbeat: &AppendEntriesRequest<TypeConfig>,
    ) -> AppendOutcome {
        self.pace_non_voter().await;

        // In a heartbeat, openraft sets `prev_log_id` to the follower's last acknowledged entry.
        let progress = self.peers.progress();
        progress.acknowledge(self.target, heartbeat.vote, heartbeat.prev_log_id);

        let limit = self.heartbeat_timeout;
        let sent_at = SendTime::now();
        match timeout(limit, self.exchange(heartbeat)).await {
            Ok(Ok(response)) => self.process_response(heartbeat.vote, Some(sent_at), &response),
            Ok(Err(status)) => Err(self.rpc_error(RPCTypes::AppendEntries, limit, &status)),
            Err(_) => Err(self.timed_out(RPCTypes::AppendEntries, limit).into()),
        }
    }

    /// Keeps a non-voter's heartbeats an eighth of their timeout apart, and openraft merges those that
    /// it requests meanwhile. It requests one for every member in each round of read confirmation, so
    /// the leader's work would otherwise grow with the square of the number of non-voters.
    async fn pace_non_voter(&mut self) {
        if let Some(sent_at) = self.heartbeat_sent_at
            && self.peers.is_non_voter(self.target)
        {
            sleep_until(sent_at + self.heartbeat_timeout / 8).await;
        }
        self.heartbeat_sent_at = Some(Instant::now());
    }

    async fn exchange(
        &mut self,
        heartbeat: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResponse, Status> {
        let mut request = wire::append_request_to_proto(heartbeat);

        // The follower may have restarted since the last heartbeat, so a failure here is not final.
        if let Some(mut stream) = self.heartbeats.take()
            && stream.requests.try_send(request.clone()).is_ok()
            && let Ok(Some(response)) = stream.responses.message().await
        {
            self.heartbeats = Some(stream);
            return Ok(response);
        }

        request.prev_checksums = contents::checksums(&self.log, heartbeat.prev_log_id).await;

        let mut client = self
            .raft_client(self.append_class)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let (requests, body) = mpsc::channel(1);
        let _ = requests.try_send(request);

        let mut opening = Request::new(ReceiverStream::new(body));
        let yes = MetadataValue::from_static("yes");
        opening.metadata_mut().insert(HEARTBEAT_HEADER, yes);
        let mut responses = client.append(opening).await?.into_inner();
        let response = responses.message().await?;

        self.heartbeats = Some(HeartbeatStream {
            requests,
            responses,
        });
        response.ok_or_else(|| Status::unavailable("the peer closed the stream before responding"))
    }
}
