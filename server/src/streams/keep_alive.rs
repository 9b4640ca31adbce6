//! The KeepAlive stream. Each message is a separate pipeline call, and they run in sequence.
//! Meanwhile, the stream checks its token whenever the
//! [`WatchIndex`](crate::state::WatchIndex) reports that it may have become invalid. A message can
//! also carry other tokens, whose renewals are each authorized with that token instead of the
//! stream's.

use std::{pin::pin, sync::Arc, time::Duration};

mod named;

use futures_util::{TryStreamExt, stream::BoxStream};
use prost::Message;
use tenure_edge::{
    listen::{Deadline, RequestId},
    telemetry::ShedReason,
};
use tenure_proto::v1;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Extensions, Request, Status, metadata::MetadataMap};

use super::{
    StreamSender, Streams,
    slots::{StreamOwner, StreamSlot},
    wait_until_readable,
};
use crate::{
    error::Error,
    limits::KEEP_ALIVE_MESSAGE_MS_MAX,
    pipeline::{AnyCall, CallOptions, Context, Pipeline, Scope, forward::is_no_active_node},
    state::{StreamMessage, Subscription},
    telemetry::TRACEPARENT,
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
        let (mut metadata, extensions, inbound) = request.into_parts();
        // A stream lasts for days, so its renewals do not belong to the trace that opened it.
        metadata.remove(TRACEPARENT.as_str());

        let task = KeepAliveTask {
            streams: self.clone(),
            pipeline: Arc::clone(pipeline),
            context,
            metadata,
            extensions,
        };

        tokio::spawn(async move {
            let result = tokio::select! {
                biased;
                () = slot.preempted() => {
                    metrics.shed(ShedReason::Streams);
                    Err(Error::too_many_streams().into())
                }
                result = task.run(inbound, &sender, &slot) => result,
            };
            drop(slot);
            sender.finish(result);
        });

        Ok(stream)
    }
}

struct KeepAliveTask {
    streams: Streams,
    pipeline: Arc<Pipeline>,
    context: Context,
    /// The headers and extensions of the request that opened the stream.
    metadata: MetadataMap,
    extensions: Extensions,
}

impl KeepAliveTask {
    /// Serves the stream until it fails or the client closes it.
    async fn run(
        &self,
        inbound: Inbound,
        sender: &StreamSender<v1::KeepAliveResponse>,
        slot: &StreamSlot,
    ) -> Result<(), Status> {
        let closing = CancellationToken::new();
        let mut serving = pin!(self.serve_messages(inbound, sender, slot, &closing));
        let result = tokio::select! {
            biased;
            () = self.streams.stop.cancelled() => Err(Error::stopping()),
            () = sender.messages.closed() => Ok(()),
            result = self.monitor() => result,
            result = &mut serving => return result,
        };

        // A message in progress stops waiting for an active node, but is not dropped: it must be
        // audited, and only its own result says whether it was applied.
        closing.cancel();
        match serving.await {
            Err(status) if !is_no_active_node(&status) => Err(status),
            _ => Ok(result?),
        }
    }

    /// Fails when the token becomes invalid, or this node can no longer serve the stream.
    async fn monitor(&self) -> Result<(), Error> {
        let mut subscription = self.streams.watch_index.subscribe([]);
        loop {
            subscription.woken().await;
            self.streams.check_serving(&self.pipeline)?;
            Box::pin(self.recheck(&mut subscription)).await?;
        }
    }

    /// Responds to each message, until there are no more or `closing` is cancelled.
    // The steps are boxed, so that an idle stream does not reserve memory for them.
    async fn serve_messages(
        &self,
        mut inbound: Inbound,
        sender: &StreamSender<v1::KeepAliveResponse>,
        slot: &StreamSlot,
        closing: &CancellationToken,
    ) -> Result<(), Status> {
        loop {
            let message = tokio::select! {
                biased;
                () = closing.cancelled() => None,
                message = inbound.try_next() => message.map_err(with_reason)?,
            };
            let Some(message) = message else {
                return Ok(());
            };
            self.streams.check_serving(&self.pipeline)?;

            let calls = 1 + message.tokens.len();
            let waiter = StreamMessage::new(Message::encoded_len(&message), calls, closing.clone());
            let response = Box::pin(waiter.scope(self.renew(message))).await?;
            slot.record_renewal();
            if !Box::pin(sender.send(response)).await? {
                return Ok(());
            }
        }
    }

    /// Checks that the stream's token is still valid, and subscribes to the rows that the result
    /// depends on.
    async fn recheck(&self, subscription: &mut Subscription) -> Result<(), Error> {
        wait_until_readable(&self.pipeline, subscription.take().revision).await?;
        let subscribe = |scope: &Scope<'_>, _| {
            let context = scope.context;
            let expires = scope.caller.entry().valid_until();
            subscription.authorized(&context.view.reads(), context.now, expires);
            Ok(())
        };
        self.pipeline
            .recheck_locally(&self.context, &(), subscribe)
            .await
    }

    /// Executes a message as an ordinary request, with the stream's token and connection.
    async fn renew(
        &self,
        mut message: v1::KeepAliveRequest,
    ) -> Result<v1::KeepAliveResponse, Status> {
        let mut extensions = self.extensions.clone();
        let deadline = Instant::now() + Duration::from_millis(KEEP_ALIVE_MESSAGE_MS_MAX);
        extensions.insert(Deadline(deadline));
        extensions.insert(RequestId::next());
        let tokens = std::mem::take(&mut message.tokens);
        if tokens.is_empty() {
            let message: Box<dyn AnyCall> = Box::new(message);
            let request = Request::from_parts(self.metadata.clone(), extensions, message);
            let reply = self.pipeline.call(request, CallOptions::default()).await?;
            return Ok(reply.into_inner().into_message()?);
        }
        // Check the stream's token here, because a message that carries other tokens may make no
        // call with it.
        self.pipeline
            .recheck_locally(&self.context, &(), |_, _| Ok(()))
            .await?;
        let caller = (&self.metadata, &extensions);
        named::renew(&self.pipeline, caller, message.renewals, tokens).await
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
