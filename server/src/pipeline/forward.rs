//! Passing a call on to the active node, as a typed message on the peer port, once
//! (hop ≤ 1). The token in it is the caller's only identity.
//!
//! **Invariant:** a write is sent at most once. If the answer is lost, the caller is told
//! that it may have been applied.

use std::{error::Error as _, time::Duration};

use bytes::Bytes;
use tenure_edge::listen::Applied;
use tenure_proto::{
    Rpc,
    internal::{
        ForwardHeader, ForwardRequest, ForwardWrap, forward_service_client::ForwardServiceClient,
    },
    v1,
};
use tenure_raft::{
    limits::{FORMAT, PEER_MESSAGE_BYTES_MAX},
    node::{Leadership, Node, Quorum},
    peers::PeerChannel,
};
use tokio::time::Instant;
use tonic::{ConnectError, Request, Status};
use tonic_types::StatusExt;

use super::{Access, Answer, CallKind, Context};
use crate::{error::Error, limits::FORWARD_GRACE_MS};

/// Sends a call to the leader and gives back its answer.
///
/// # Errors
/// The leader's own error, or UNAVAILABLE with whether the call may have been applied.
pub async fn send(
    node: &Node,
    kind: CallKind,
    body: Bytes,
    context: &Context,
) -> Result<Answer, Status> {
    // Reading a secret may make one, such as the user of a database.
    let access = match kind.method == <v1::ReadRequest as Rpc>::METHOD {
        true => Access::Write,
        false => kind.access,
    };
    let leadership = *node.leadership().borrow();
    let (channel, call) = to_leader(node, kind.method, body, context)?;
    let left = Duration::from_millis(call.timeout_ms);
    let mut request = Request::new(call);
    request.set_timeout(left);
    let mut client = ForwardServiceClient::new(channel)
        .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);
    let outcome = tokio::select! {
        biased;
        outcome = tokio::time::timeout(left, client.forward(request)) => outcome,
        () = leader_gone(node, leadership) => return Err(Error::active_node_lost(maybe(access)).into()),
    };
    match outcome {
        Ok(Ok(answer)) => {
            let answer = answer.into_inner();
            Ok(Answer::of(answer.body, answer.wrap_info)?)
        }
        // It leads and isn't open (yet, or any more): nobody is active.
        Ok(Err(status)) if has_reason(&status, &["SEALED", "NOT_INITIALIZED"]) => {
            Err(Error::no_active_node().into())
        }
        // The leader decided: its word stands. Without details it was the transport's.
        Ok(Err(status)) if !status.details().is_empty() => Err(status),
        Ok(Err(status)) if never_sent(&status) => Err(Error::no_active_node().into()),
        Ok(Err(status)) => Err(lost(access, &status)),
        Err(_) => Err(Error::deadline(maybe(access)).into()),
    }
}

/// Resolves when a forwarded call should no longer wait for the leader of `leadership`. A leader that
/// hangs may keep its connection open. One that hands over in order responds within the grace period.
async fn leader_gone(node: &Node, leadership: Leadership) {
    let grace = Duration::from_millis(FORWARD_GRACE_MS);
    let is_gone =
        || node.leadership().borrow().term != leadership.term || node.quorum() != Quorum::Held;
    let mut gone_for = Duration::ZERO;
    while gone_for < grace {
        tokio::time::sleep(grace / 4).await;
        gone_for = if is_gone() {
            gone_for + grace / 4
        } else {
            Duration::ZERO
        };
    }
}

/// A connection to the leader, and a call as it is passed on.
///
/// # Errors
/// There is no other node to pass it on to.
pub fn to_leader(
    node: &Node,
    method: &'static str,
    body: Bytes,
    context: &Context,
) -> Result<(PeerChannel, ForwardRequest), Status> {
    let leader = node.leadership().borrow().leader;
    let leader = match leader {
        Some(id) if Some(id) != node.id() => id,
        _ => return Err(Error::no_active_node().into()),
    };
    let channel = node
        .peer_channel(leader)
        .map_err(|_| Status::from(Error::no_active_node()))?;
    let left = context.deadline.saturating_duration_since(Instant::now());
    let call = ForwardRequest {
        // A node that knows nothing of wrapping refuses it by this, and gives no bare answer.
        format: FORMAT + u32::from(context.wrap.is_some()),
        method: method.to_owned(),
        body,
        token: context.token_bytes(),
        remote_address: context.remote.clone(),
        timeout_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
        trace_id: context.trace_id.clone(),
        all_pages: context.options.list.all_pages,
        open_rekey: context.unauthenticated_access.rekey,
        open_generate_root: context.unauthenticated_access.generate_root,
        list_after: context
            .options
            .list
            .window
            .after
            .clone()
            .unwrap_or_default(),
        list_limit: context
            .options
            .list
            .window
            .limit
            .map_or(0, |limit| limit as u64),
        raw_parameters: context
            .raw_parameters
            .as_ref()
            .map(|raw_parameters| raw_parameters.0.clone()),
        audited_headers: (context.audit.noted().headers.into_iter())
            .map(|header| ForwardHeader {
                name: header.name,
                value: header.value,
                hashed: header.hashed,
            })
            .collect(),
        wrap: context.wrap.as_ref().map(|wrap| ForwardWrap {
            ttl_seconds: wrap.ttl.as_seconds(),
            path: wrap.path.clone(),
        }),
    };
    Ok((channel, call))
}

/// Whether a call was refused because no node is active: then nothing was begun.
pub fn found_nobody(refusal: &Status) -> bool {
    has_reason(refusal, &["NO_ACTIVE_NODE"])
}

/// Whether a refusal has one of these reasons.
pub fn has_reason(status: &Status, reasons: &[&str]) -> bool {
    let info = status.get_details_error_info();
    info.is_some_and(|info| reasons.contains(&info.reason.as_str()))
}

/// Whether the transport says that the call did not leave this node: there was no
/// connection, or it ended before it took the call.
pub fn never_sent(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        let unsent = error
            .downcast_ref::<hyper::Error>()
            .is_some_and(hyper::Error::is_canceled);
        if unsent || error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

fn maybe(access: Access) -> Applied {
    match access {
        Access::Read | Access::Here => Applied::No,
        Access::Write | Access::Routed => Applied::Maybe,
    }
}

/// The refusal of a call whose answer was lost on the way.
pub fn lost(access: Access, status: &Status) -> Status {
    tracing::debug!(code = ?status.code(), "the active node did not answer a forwarded call");
    Error::active_node_lost(maybe(access)).into()
}
