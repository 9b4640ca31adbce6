//! Acknowledges heartbeats without waiting for the disk.
//!
//! openraft queues its response behind commands that wait for the disk, such as the purge after a
//! snapshot's installation, so a slow follower could cost the leader its lease. Responding early is
//! safe: a heartbeat response only renews the leader lease (the voter will not vote for another
//! candidate for a while). The lease need not be durable, because a restarted node waits one lease
//! period before it votes.

use std::{pin::pin, sync::Arc};

use openraft::{
    errors::RaftError,
    raft::{AppendEntriesRequest, AppendError, AppendResult},
    type_config::TypeConfigExt,
};

use super::{PeerHandler, RaftHandle};
use crate::{raft_state, types::TypeConfig};

/// Marks an append stream as carrying heartbeats. Their responses do not prove durability, and
/// their `prev_log_id` is the last entry that the follower acknowledged.
///
/// The response repeats it, because a leader of 0.7.0 or 0.8.0 otherwise opens a stream for each one.
pub(crate) const HEARTBEAT_HEADER: &str = "x-tenure-heartbeat";

/// Passes a heartbeat to openraft, and returns once the leader's lease is renewed or rejected.
pub(super) async fn handle(
    raft: RaftHandle,
    handler: Arc<dyn PeerHandler>,
    request: AppendEntriesRequest<TypeConfig>,
) -> Result<AppendResult<TypeConfig>, RaftError<TypeConfig>> {
    let vote = request.vote;
    let previous = request.prev_log_id;
    let received = TypeConfig::now();
    let request = AppendEntriesRequest {
        entries: Vec::new(),
        ..request
    };

    let mut response = pin!(raft.append_entries(request));
    let renewed = raft_state::query(&raft, move |state| {
        *state.vote_ref() == vote
            && state.vote_last_modified() >= Some(received)
            && state.log_ids.last().copied() >= previous
    });

    // Polled in this order, so that openraft handles the heartbeat before the query.
    let response = tokio::select! {
        biased;
        response = &mut response => response?,
        Ok(true) = renewed => return Ok(Ok(previous)),
    };

    if let Err(AppendError::Conflict { log_id, .. }) = &response {
        handler.log_reverted(*log_id);
    }
    Ok(response)
}
