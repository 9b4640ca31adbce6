//! Validates the requests of an append stream, and passes them on no faster than this node can
//! apply them. Heartbeats must never wait for that, and only a stream's first one reads the log.

use std::{sync::Arc, time::Duration};

use futures_util::{Stream, stream};
use openraft::raft::AppendEntriesRequest;
use tenure_platform::reached;
use tenure_proto::internal::AppendRequest;
use tokio::{sync::oneshot, time::sleep};
use tonic::{Status, Streaming};

use super::{
    PeerHandler,
    raft_service::{CallingMember, codec_error_status, contradiction_status},
};
use crate::{network::wire, types::TypeConfig};

const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The receiving end of one append stream.
pub(super) struct AppendRequests {
    pub inbound: Streaming<AppendRequest>,
    pub caller: CallingMember,
    pub handler: Arc<dyn PeerHandler>,
    pub is_heartbeat: bool,
}

impl AppendRequests {
    /// Yields the requests up to the first one that is rejected. Its error is sent to `failure`.
    pub fn into_stream(
        self,
        failure: oneshot::Sender<Status>,
    ) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
        stream::unfold((self, failure), |(mut requests, failure)| async move {
            match requests.next(&failure).await {
                Ok(rpc) => Some((rpc?, (requests, failure))),
                Err(status) => {
                    // The send fails only if the caller has disconnected.
                    let _ = failure.send(status);
                    None
                }
            }
        })
    }

    async fn next(
        &mut self,
        failure: &oneshot::Sender<Status>,
    ) -> Result<Option<AppendEntriesRequest<TypeConfig>>, Status> {
        let Some(mut message) = self.inbound.message().await? else {
            return Ok(None);
        };

        while !message.entries.is_empty() && self.handler.has_apply_backlog() {
            reached("entries wait for apply");
            sleep(BACKLOG_POLL_INTERVAL).await;

            // The leader replaces a stream that stays silent.
            if failure.is_closed() {
                return Ok(None);
            }
        }

        self.caller.check()?;
        let checksums = std::mem::take(&mut message.prev_checksums);
        let rpc = wire::append_request_from_proto(message).map_err(codec_error_status)?;
        self.caller.check_owns_vote(&rpc.vote)?;
        if !rpc.vote.committed {
            return Err(Status::invalid_argument("only a leader may append entries"));
        }

        self.check_history(&rpc)?;
        if self.repeats_entries(&rpc) || !checksums.is_empty() {
            let is_accepted = self.handler.accepts_contents(&rpc, &checksums).await;
            is_accepted.then_some(()).ok_or_else(contradiction_status)?;
        }

        self.caller.record_leader_contact();
        self.caller.record_leader_term(&rpc.vote);
        if self.is_heartbeat && self.handler.disk_stalled() {
            return Err(disk_stalled_status());
        }

        Ok(Some(rpc))
    }

    fn repeats_entries(&self, rpc: &AppendEntriesRequest<TypeConfig>) -> bool {
        let first = rpc.entries.first().map(|entry| entry.log_id.index());
        first.is_some_and(|first| first <= self.handler.follower_state().last_log_index)
    }

    fn check_history(&self, rpc: &AppendEntriesRequest<TypeConfig>) -> Result<(), Status> {
        let entries = rpc.entries.iter().map(|entry| entry.log_id);
        let mut ids = (rpc.prev_log_id.into_iter())
            .chain(entries)
            .chain(rpc.leader_commit);

        if ids
            .clone()
            .any(|id| id.committed_leader_id().term > rpc.vote.leader_id.term)
        {
            return Err(Status::invalid_argument(
                "a leader cannot have an entry of a later term",
            ));
        }
        if !self.handler.accepts_history(rpc.vote, &mut ids) {
            return Err(contradiction_status());
        }

        Ok(())
    }
}

/// Returns the status with which a node rejects new streams and heartbeats while its disk is stalled.
/// Entries would accumulate in memory, and the leader must not count this node towards its quorum.
pub(super) fn disk_stalled_status() -> Status {
    Status::unavailable("an fsync on this node is overdue")
}
