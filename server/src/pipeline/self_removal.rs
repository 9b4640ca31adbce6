//! Forwards a request to remove the node that received it. The leader closes a removed member's
//! connections before it responds, so the node has to learn the outcome in another way.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use tenure_proto::{
    Rpc,
    v1::{self, remove_peer_request::Peer},
};
use tenure_raft::node::{Lifecycle, Node};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{CallKind, CallResponse, Context, Pipeline, forward};

/// How long the node waits for the leader to confirm its removal.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns whether the encoded call removes this node.
pub(super) fn is_requested(node: &Node, kind: CallKind, body: &Bytes) -> bool {
    if kind.method != v1::RemovePeerRequest::METHOD {
        return false;
    }
    let request = v1::RemovePeerRequest::decode(body.clone());
    let (Ok(request), Some(status)) = (request, node.status()) else {
        return false;
    };
    let this_member = status.own_member();
    match request.peer {
        Some(Peer::NodeId(id)) => id == status.id,
        Some(Peer::Name(name)) => {
            this_member.is_some_and(|this_member| this_member.member.name == name)
        }
        None => false,
    }
}

/// Forwards the call. If the response is lost, the call still succeeds once this node learns from
/// the leader that it has been removed.
pub(super) async fn forward(
    pipeline: &Pipeline,
    kind: CallKind,
    body: Bytes,
    context: &Context,
) -> Result<CallResponse, Status> {
    let sent = forward::send(pipeline, kind, body, context).await;
    let is_lost = |status: &Status| forward::has_reason(status, &[crate::reason::ACTIVE_NODE_LOST]);
    if !sent.as_ref().is_err_and(is_lost) {
        return sent;
    }
    let deadline = context.deadline.min(Instant::now() + CONFIRMATION_WAIT);
    while pipeline.state.node.lifecycle() == Lifecycle::Member {
        if Instant::now() + POLL_INTERVAL >= deadline {
            return sent;
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(CallResponse::new(v1::RemovePeerResponse {}))
}
