//! The KeepAlive stream. Each message is a separate pipeline call, and they run in sequence.
//! Between messages, the stream checks that its token is still valid. A message can also carry
//! other tokens, whose renewals are each authorized with that token instead of the stream's.

use std::{sync::Arc, time::Duration};

mod named;

use futures_util::{TryStreamExt, stream::BoxStream};
use tenure_edge::{
    listen::{Deadline, RequestId},
    telemetry::ShedReason,
};
use tenure_proto::v1;
use tokio::time::{Instant, sleep};
use tonic::{Code, Request, Status};

use super::{
    StreamSender, Streams,
    slots::{StreamOwner, StreamSlot},
};
use crate::{
    error::Error,
    limits::{KEEP_ALIVE_MESSAGE_MS_MAX, STREAM_CHECK_MS},
    pipeline::{AnyCall, CallOptions, Context, Pipeline},
};

/// The responses of a keep-alive stream.
pub type KeepAliveStream = BoxStream<'static, Result<v1::KeepAliveResponse, Status>>;

/// The messages that the client sends.
type Inbound = BoxStream<'static, Result<v1::KeepAliveRequest, Status>>;

impl Streams {
    /// Starts a keep-alive stream.
    ///
    /// # Errors
    /// The node is sealed, the token is invalid, or there are too many streams.
    pub async fn keep_alive(
        &self,
        pipeline: &Arc<Pipeline>,
        request: Request<Inbound>,
    ) -> Result<KeepAliveStream, Status> {
        // Opening a stream is rate limited like any request, so that it cannot be used to guess
        // tokens.
        pipeline.admit(&request, &v1::KeepAliveRequest::default())?;
        let context = Context::from_request(&request, CallOptions::default())?;
        let owner = pipeline.recheck(&context, &(), StreamOwner::new);
        let owner = owner.await?;
        let metrics = Arc::clone(&pipeline.instance.metrics.edge);
        let slot = self.slots.keep_alive(&owner);
        let slot = slot.inspect_err(|_| metrics.shed(ShedReason::Streams))?;
        let (sender, stream) = StreamSender::new(request.extensions().get().cloned())?;
        let (streams, pipeline) = (self.clone(), Arc::clone(pipeline));
        tokio::spawn(async move {
            let result = tokio::select! {
                biased;
                () = slot.preempted() => {
                    metrics.shed(ShedReason::Streams);
                    Err(Error::too_many_streams().into())
                }
                result = run(&streams, &pipeline, context, request, &sender, &slot) => result,
            };
            drop(slot);
            // A watch that closed while this stream was open did not clear the event cache, so the
            // last stream to close must do it.
            streams.on_stream_closed();
            sender.finish(result);
        });
        Ok(stream)
    }
}

async fn run(
    streams: &Streams,
    pipeline: &Pipeline,
    context: Context,
    request: Request<Inbound>,
    sender: &StreamSender<v1::KeepAliveResponse>,
    slot: &StreamSlot,
) -> Result<(), Status> {
    let (metadata, mut extensions, mut inbound) = request.into_parts();
    let check_interval = Duration::from_millis(STREAM_CHECK_MS);
    loop {
        let message = tokio::select! {
            biased;
            () = streams.stop.cancelled() => return Err(Error::stopping().into()),
            () = sender.messages.closed() => return Ok(()),
            message = inbound.try_next() => message,
            () = sleep(check_interval) => {
                pipeline.recheck_locally(&context, &(), |_, _| Ok(())).await?;
                streams.check_serving()?;
                continue;
            }
        };
        // The client has closed its side of the stream, or disconnected.
        let Some(mut message) = message.map_err(with_reason)? else {
            return Ok(());
        };
        streams.check_serving()?;
        // Each message is an ordinary request, with the stream's token and connection.
        let deadline = Instant::now() + Duration::from_millis(KEEP_ALIVE_MESSAGE_MS_MAX);
        extensions.insert(Deadline(deadline));
        extensions.insert(RequestId::next());
        let tokens = std::mem::take(&mut message.tokens);
        let response = if tokens.is_empty() {
            let message: Box<dyn AnyCall> = Box::new(message);
            let request = Request::from_parts(metadata.clone(), extensions.clone(), message);
            let reply = pipeline.call(request, CallOptions::default()).await?;
            reply.into_inner().into_message()?
        } else {
            // Check the stream's token here. A message that carries other tokens may make no call
            // with the stream's token, and a steady flow of messages prevents the periodic check
            // from running.
            pipeline
                .recheck_locally(&context, &(), |_, _| Ok(()))
                .await?;
            let caller = (&metadata, &extensions);
            named::renew(pipeline, caller, message.renewals, tokens).await?
        };
        slot.record_renewal();
        if !sender.send(response).await? {
            return Ok(());
        }
    }
}

/// Adds a reason to a decoding error from the gRPC library. Earlier messages have already been
/// served.
fn with_reason(status: Status) -> Status {
    if !status.details().is_empty() {
        return status;
    }
    let message = "failed to decode the message";
    Error::new(Code::InvalidArgument, "MALFORMED_MESSAGE", message).into()
}
