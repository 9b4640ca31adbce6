//! Forwards a call to the active node, as a typed message on the peer port. A call is forwarded at
//! most one hop, and its token is the caller's only identity.
//!
//! Calls share one stream, in batches (`sender.rs` and `receiver.rs`). A call that the stream cannot
//! take is sent as a unary call instead.
//!
//! **Invariant:** a call is sent at most once. If the response is lost, the error reports that it
//! may have been applied. That holds for reads too: they are forwarded because they write, for
//! example by spending a token use.

mod forwarder;
mod receiver;
mod sender;
#[cfg(test)]
mod tests;

use std::{
    error::Error as _,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::BodyExt;
use tenure_edge::listen::{Applied, restore_plain_trailers};
use tenure_proto::internal::{
    ForwardHeader, ForwardRequest, ForwardResponse, ForwardWrap,
    forward_service_client::ForwardServiceClient,
};
use tenure_raft::{
    limits::{FORMAT, PEER_MESSAGE_BYTES_MAX},
    node::{Leadership, Node, Quorum},
    peers::PeerChannel,
};
use tokio::time::Instant;
use tonic::{Code, ConnectError, Request, Status, TimeoutExpired, body::Body};
use tonic_types::StatusExt;
use tower::util::MapRequest;

pub use self::{forwarder::Forwarder, receiver::serve_batches};
use super::{CallKind, CallResponse, Context, Pipeline};
use crate::{error::Error, limits::FORWARD_GRACE_MS, reason};

/// Why a forwarded call has no response.
#[derive(Debug)]
enum Failure {
    /// The call never left this node.
    NotSent,
    /// The deadline passed before the call left this node.
    ExpiredUnsent,
    /// The deadline passed after the call was sent.
    Expired,
    /// The call was sent, and then the connection or the leader was lost.
    Lost,
    /// An error of the leader or of the transport.
    Status(Status),
}

impl Failure {
    /// Returns the error for the caller.
    fn into_status(self) -> Status {
        let error = match self {
            Self::NotSent => Error::no_active_node(),
            Self::ExpiredUnsent => Error::deadline(Applied::No),
            Self::Expired => Error::deadline(Applied::Maybe),
            Self::Lost => Error::active_node_lost(Applied::Maybe),
            // The leader is sealed or not initialized, so there is no active node.
            Self::Status(status)
                if has_reason(&status, &[reason::SEALED, reason::NOT_INITIALIZED]) =>
            {
                Error::no_active_node()
            }
            // A status with details is the leader's own error. One without comes from the transport.
            Self::Status(status) if !status.details().is_empty() => {
                return restore_plain_trailers(status);
            }
            Self::Status(status) if never_sent(&status) => Error::no_active_node(),
            Self::Status(status) => return response_lost(&status),
        };

        error.into()
    }
}

/// Sends a call to the leader and returns its response.
///
/// # Errors
/// The leader's error, or UNAVAILABLE with whether the call may have been applied.
pub async fn send(
    pipeline: &Pipeline,
    kind: CallKind,
    body: Bytes,
    context: &Context,
) -> Result<CallResponse, Status> {
    let node = &pipeline.state.node;
    let leadership = *node.leadership().borrow();
    let (channel, mut call) = prepare_forward(node, kind.method, body, context)?;
    let sender = pipeline.forwarder.sender(node);
    let batched = sender
        .as_deref()
        .and_then(|sender| sender.enqueue(&mut call, context.deadline));
    let result = match batched {
        Some(batched) => batched.result().await,
        // Boxed, so that every call's future does not reserve memory for it.
        None => Box::pin(send_unary(node, leadership, channel, call)).await,
    };
    let response = result.map_err(Failure::into_status)?;
    Ok(CallResponse::from_parts(response.body, response.wrap_info)?)
}

async fn send_unary(
    node: &Node,
    leadership: Leadership,
    channel: PeerChannel,
    call: ForwardRequest,
) -> Result<ForwardResponse, Failure> {
    let remaining = Duration::from_millis(call.timeout_ms);
    let mut request = Request::new(call);
    request.set_timeout(remaining);

    let gate = SendGate::default();
    let body_gate = gate.clone();
    let channel = MapRequest::new(channel, move |request: http::Request<Body>| {
        request.map(|body| body_gate.clone().attach(body))
    });
    let mut client = ForwardServiceClient::new(channel)
        .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);

    let outcome = tokio::select! {
        biased;
        outcome = tokio::time::timeout(remaining, client.forward(request)) => outcome,
        true = withdraw_for_next_leader(node, leadership, &gate) => return Err(Failure::NotSent),
        () = leader_gone(node, leadership) => {
            return Err(if gate.withdraw() { Failure::NotSent } else { Failure::Lost });
        }
    };

    match outcome {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Failure::Status(status)),
        Err(_) => Err(Failure::Expired),
    }
}

/// Decides once whether a unary call is sent or withdrawn. The channel tries to connect for each
/// queued call in turn, so many calls for a dead leader can still be unsent after the election.
#[derive(Clone, Default)]
struct SendGate {
    is_sent: Arc<OnceLock<bool>>,
}

impl SendGate {
    /// Passes a request's body through the gate. A withdrawn call has no message.
    fn attach(self, body: Body) -> Body {
        Body::new(body.map_frame(move |frame| {
            if *self.is_sent.get_or_init(|| true) {
                frame
            } else {
                frame.map_data(|_| Bytes::new())
            }
        }))
    }

    /// Prevents the call from being sent. Returns false if it is too late.
    fn withdraw(&self) -> bool {
        !*self.is_sent.get_or_init(|| false)
    }
}

/// Waits until the leader changes, and returns whether the call could be withdrawn.
async fn withdraw_for_next_leader(node: &Node, leadership: Leadership, gate: &SendGate) -> bool {
    let mut changes = node.leadership();
    let changed = changes.wait_for(|now| now.leader != leadership.leader);
    changed.await.is_ok() && gate.withdraw()
}

fn client(channel: PeerChannel) -> ForwardServiceClient<PeerChannel> {
    ForwardServiceClient::new(channel)
        .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX)
}

/// Returns the milliseconds left until a deadline.
fn timeout_ms(deadline: Instant, now: Instant) -> u64 {
    let remaining = deadline.saturating_duration_since(now);
    u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX)
}

/// Resolves when a forwarded call should no longer wait for the leader of `leadership`: the term
/// has changed or the quorum has been lost for a whole grace period. Waiting for the connection to
/// close is not enough, because a hung leader may keep it open. A leader that transfers leadership
/// gracefully responds within the grace period.
async fn leader_gone(node: &Node, leadership: Leadership) {
    let grace = Duration::from_millis(FORWARD_GRACE_MS);
    let is_gone =
        || node.leadership().borrow().term != leadership.term || node.quorum() != Quorum::Held;

    let poll_interval = grace / 4;
    let mut gone_for = Duration::ZERO;
    while gone_for < grace {
        tokio::time::sleep(poll_interval).await;
        gone_for = if is_gone() {
            gone_for + poll_interval
        } else {
            Duration::ZERO
        };
    }
}

/// Returns a channel to the leader, and the call in its forwarded form.
///
/// # Errors
/// No other node is known to be a leader with a quorum.
pub fn prepare_forward(
    node: &Node,
    method: &'static str,
    body: Bytes,
    context: &Context,
) -> Result<(PeerChannel, ForwardRequest), Status> {
    let leader = node.leadership().borrow().leader;
    let leader = match leader {
        // Without a quorum, the response would probably be lost, leaving the outcome unknown.
        Some(id) if Some(id) != node.id() && node.quorum() == Quorum::Held => id,
        _ => return Err(Error::no_active_node().into()),
    };
    let channel = node
        .peer_channel(leader)
        .map_err(|_| Status::from(Error::no_active_node()))?;

    let namespace = context.requested_namespace.to_forwarded();
    let window = &context.options.list.window;
    let parent = context.timeline.forwarded_context();
    let call = ForwardRequest {
        format: message_format(context.wrap.is_some(), namespace.is_some()),
        namespace,
        method: method.to_owned(),
        body,
        token: context.token_bytes(),
        remote_address: context.remote.clone(),
        client_certificates: context.client_certificates().to_vec(),
        mfa_headers: context.mfa_headers.clone(),
        is_retry: context.is_retry,
        timeout_ms: timeout_ms(context.deadline, Instant::now()),
        trace_id: context.trace_id.clone(),
        traceparent: parent.as_ref().map(ToString::to_string).unwrap_or_default(),
        all_pages: context.options.list.all_pages,
        open_rekey: context.unauthenticated_access.rekey,
        open_generate_root: context.unauthenticated_access.generate_root,
        list_after: window.after.clone().unwrap_or_default(),
        list_limit: window.limit.map_or(0, |limit| limit as u64),
        raw_parameters: context
            .raw_parameters
            .as_ref()
            .map(|raw_parameters| raw_parameters.0.clone()),
        expected_mount: context.expected_mount.clone().map(Into::into),
        audited_headers: context
            .audit
            .details()
            .headers
            .into_iter()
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

/// Returns the format number of a forwarded call. Wrapping and a namespace each raise it. A node that
/// does not know one of these fields therefore rejects the call, instead of returning an unwrapped
/// response or running it in the root namespace.
pub fn message_format(is_wrapped: bool, has_namespace: bool) -> u32 {
    FORMAT + u32::from(is_wrapped) + u32::from(has_namespace)
}

/// Returns whether a call failed because no node is active, in which case it was not started.
pub fn is_no_active_node(status: &Status) -> bool {
    has_reason(status, &[reason::NO_ACTIVE_NODE])
}

/// Returns whether a status has one of these reasons.
pub fn has_reason(status: &Status, reasons: &[&str]) -> bool {
    let info = status.get_details_error_info();
    info.is_some_and(|info| reasons.contains(&info.reason.as_str()))
}

/// Returns whether the transport error shows that the call never left this node: connecting failed,
/// or the connection closed before it accepted the call.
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

/// Returns the error for a forwarded call whose response was lost, or did not arrive in time.
pub fn response_lost(status: &Status) -> Status {
    // tonic reports its own timeout as CANCELLED, on either node.
    if status.code() == Code::DeadlineExceeded
        || status.code() == Code::Cancelled && status.message() == TimeoutExpired(()).to_string()
    {
        return Error::deadline(Applied::Maybe).into();
    }

    tracing::debug!(code = ?status.code(), "no response from the active node to a forwarded request");
    Error::active_node_lost(Applied::Maybe).into()
}
