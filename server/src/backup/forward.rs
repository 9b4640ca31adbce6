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

use super::SnapshotUpload;
use crate::{
    error::Error,
    pipeline::{
        Context,
        forward::{never_sent, prepare_forward, response_lost},
    },
};

/// Streams a restore request and its snapshot to the leader.
///
/// # Errors
/// The leader's error, or UNAVAILABLE or DEADLINE_EXCEEDED with whether the restore may have been
/// applied.
pub async fn restore(
    node: &Node,
    options: v1::RestoreOptions,
    context: &Context,
    file: SnapshotUpload,
) -> Result<v1::RestoreSnapshotResponse, Status> {
    let (channel, call) = prepare_forward(
        node,
        v1::RestoreOptions::METHOD,
        options.encode_to_vec().into(),
        context,
    )?;

    // Holds the local error that ended the upload. The leader sees only the end of the stream.
    let upload_error: Arc<OnceLock<Status>> = Arc::default();
    let result = send_file(channel, call, file, Arc::clone(&upload_error)).await;
    match result {
        Ok(response) => v1::RestoreSnapshotResponse::decode(response.into_inner().body)
            .map_err(|_| Error::active_node_lost(Applied::Maybe).into()),
        Err(status) => match upload_error.get() {
            Some(local_error) => Err(local_error.clone()),
            None if !status.details().is_empty() => Err(status),
            None if never_sent(&status) => Err(Error::no_active_node().into()),
            None => Err(response_lost(&status)),
        },
    }
}

/// Sends the request followed by the snapshot. If reading the snapshot fails, stores the error in
/// `upload_error`.
fn send_file(
    channel: PeerChannel,
    call: ForwardRequest,
    file: SnapshotUpload,
    upload_error: Arc<OnceLock<Status>>,
) -> BoxFuture<'static, Result<Response<ForwardResponse>, Status>> {
    use forward_restore_request::Part;
    let remaining = Duration::from_millis(call.timeout_ms);
    let data = file.scan((), move |(), chunk| {
        std::future::ready(match chunk {
            Ok(data) => Some(Part::Data(data)),
            Err(status) => {
                let _ = upload_error.set(status);
                None
            }
        })
    });
    let parts = stream::iter([Part::Call(call)])
        .chain(data)
        .map(|part| ForwardRestoreRequest { part: Some(part) });
    let mut request = Request::new(Parts(parts.boxed()));
    request.set_timeout(remaining);
    let mut client =
        ForwardServiceClient::new(channel).max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);
    Box::pin(async move { client.forward_restore(request).await })
}

/// Wraps the request stream in a named type, because the compiler cannot otherwise prove that the
/// call is `Send`.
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
