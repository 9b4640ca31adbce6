//! Forwards a restore to the active node as a stream.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{self, Poll},
    time::Duration,
};

use futures_util::{
    Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use prost::Message;
use tenure_edge::listen::Applied;
use tenure_proto::{
    Rpc,
    internal::{
        ForwardRequest, ForwardResponse, ForwardRestoreRequest, forward_restore_request,
        forward_service_client::ForwardServiceClient,
    },
    v1,
};
use tenure_raft::{limits::PEER_MESSAGE_BYTES_MAX, node::Node, peers::PeerChannel};
use tonic::{Request, Response, Status};

use super::File;
use crate::{
    error::Error,
    pipeline::{
        Access, Context,
        forward::{lost, never_sent, to_leader},
    },
};

/// Streams a restore request and its snapshot to the leader.
///
/// # Errors
/// The leader's error, or UNAVAILABLE with whether the restore may have been applied.
pub async fn restore(
    node: &Node,
    options: v1::RestoreOptions,
    context: &Context,
    file: File,
) -> Result<v1::RestoreSnapshotResponse, Status> {
    let (channel, call) = to_leader(
        node,
        v1::RestoreOptions::METHOD,
        options.encode_to_vec().into(),
        context,
    )?;
    // Holds the local error that ended the upload. The leader sees only the end of the stream.
    let broken: Arc<OnceLock<Status>> = Arc::default();
    let answered = send_file(channel, call, file, Arc::clone(&broken)).await;
    match answered {
        Ok(answer) => v1::RestoreSnapshotResponse::decode(answer.into_inner().body)
            .map_err(|_| Error::active_node_lost(Applied::Maybe).into()),
        Err(status) => match broken.get() {
            Some(own) => Err(own.clone()),
            None if !status.details().is_empty() => Err(status),
            None if never_sent(&status) => Err(Error::no_active_node().into()),
            None => Err(lost(Access::Write, &status)),
        },
    }
}

/// Sends the request followed by the snapshot. If reading the snapshot fails, stores the error in
/// `upload_error`.
fn send_file(
    channel: PeerChannel,
    call: ForwardRequest,
    file: File,
    broken: Arc<OnceLock<Status>>,
) -> BoxFuture<'static, Result<Response<ForwardResponse>, Status>> {
    use forward_restore_request::Part;
    let left = Duration::from_millis(call.timeout_ms);
    let data = file.scan((), move |(), piece| {
        std::future::ready(match piece {
            Ok(data) => Some(Part::Data(data)),
            Err(status) => {
                let _ = broken.set(status);
                None
            }
        })
    });
    let parts = stream::iter([Part::Call(call)]).chain(data);
    let parts = parts.map(|part| ForwardRestoreRequest { part: Some(part) });
    let mut request = Request::new(Parts(parts.boxed()));
    request.set_timeout(left);
    let mut client =
        ForwardServiceClient::new(channel).max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);
    Box::pin(async move { client.forward_restore(request).await })
}

/// A named type, because the compiler cannot otherwise prove that the call is `Send`.
struct Parts(BoxStream<'static, ForwardRestoreRequest>);

impl Stream for Parts {
    type Item = ForwardRestoreRequest;

    fn poll_next(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<ForwardRestoreRequest>> {
        self.0.poll_next_unpin(cx)
    }
}
