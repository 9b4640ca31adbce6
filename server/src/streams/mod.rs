//! The Watch and KeepAlive streams, and event subscriptions. A stream is opened like any other
//! call. After that, it continues only while this node's state shows that its token is still valid
//! and authorized, which the pipeline checks. An idle stream does not poll: the [`WatchIndex`] wakes
//! it when the result of that check may have changed. The streams' memory is bounded, and is
//! released within a minute after the last one closes.

mod catch_up;
mod cursor;
mod events;
mod keep_alive;
mod kv_watch;
mod slots;
mod watch;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, stream::BoxStream};
use tenure_edge::{
    limits::streams_max,
    listen::{Applied, Reservation, ResponseBudget},
    telemetry::ShedReason,
};
use tenure_platform::pause_point;
use tokio::{
    sync::mpsc::{OwnedPermit, Receiver, Sender, channel},
    time::{Instant, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use self::slots::{StreamLimiter, StreamSlot};
pub use self::{
    events::{EventBatch, EventStream},
    keep_alive::KeepAliveStream,
    kv_watch::KvWatchStream,
    slots::StreamOwner,
    watch::WatchStream,
};
use crate::{
    error::Error,
    limits::{KV_WATCH_CONFIRM_MS_MAX, STREAM_QUEUE_MESSAGES, STREAM_SEND_MS_MAX},
    pipeline::{AnyCall, CallResponse, Context, Pipeline, Scope},
    reason,
    state::{Pinned, WatchIndex},
};

/// The state shared by all of a node's streams. Clones share it.
#[derive(Clone)]
pub struct Streams {
    /// Limits the Watch and KeepAlive streams of leases.
    slots: StreamLimiter,
    /// Limits the watches of secrets and event subscriptions separately. Agents open many by default,
    /// and must not use up the capacity for the streams that renew leases and report revocations.
    kv_slots: StreamLimiter,
    watch_index: Arc<WatchIndex>,
    stop: CancellationToken,
    shedding: Arc<AtomicBool>,
}

impl Streams {
    /// Creates the streams of a node whose applied entries are reported to `watch_index`, and whose
    /// largest listener accepts `connections_max` connections.
    pub fn new(watch_index: Arc<WatchIndex>, connections_max: usize) -> Self {
        let streams_max = streams_max(connections_max);
        Self {
            slots: StreamLimiter::new(streams_max),
            kv_slots: StreamLimiter::new(streams_max),
            watch_index,
            stop: CancellationToken::new(),
            shedding: Arc::default(),
        }
    }

    /// Makes the streams notice that this node is sealed, withdrawn or shedding load.
    pub fn wake_all(&self) {
        self.watch_index.recheck_all();
    }

    /// Wakes the streams whose authorization has expired at this cluster time.
    pub fn advance_time(&self, now_ms: u64) {
        self.watch_index.advance_time(now_ms);
    }

    /// Closes all streams, for shutdown.
    pub fn close(&self) {
        self.stop.cancel();
    }

    /// Sets whether this node is shedding load because it has been unable to serve for too long.
    /// Streams then close with UNAVAILABLE, so that their clients fail over.
    pub fn set_shedding(&self, shedding: bool) {
        self.shedding.store(shedding, Ordering::Relaxed);
    }

    /// Returns the value of [`Self::set_shedding`].
    pub fn is_shedding(&self) -> bool {
        self.shedding.load(Ordering::Relaxed)
    }

    /// Counts a watch of secrets or an event subscription against their shared limits.
    fn admit_secret_stream(
        &self,
        pipeline: &Pipeline,
        scope: &Scope<'_>,
    ) -> Result<StreamSlot, Error> {
        let slot = self.kv_slots.watch(&StreamOwner::new(scope)?, 0);
        slot.inspect_err(|_| pipeline.instance.metrics.edge.shed(ShedReason::Streams))
    }

    /// Fails if this node is sealed or is shedding load.
    fn check_serving(&self, pipeline: &Pipeline) -> Result<(), Error> {
        pipeline.state.check_serving()?;
        if pipeline.state.node.is_withdrawn() {
            return Err(Error::withdrawn());
        }
        if !self.is_shedding() {
            return Ok(());
        }
        let message = "this node cannot serve requests at the moment; reconnect to another node";
        Err(Error::new(
            Code::Unavailable,
            reason::NO_ACTIVE_NODE,
            message,
        ))
    }
}

/// Runs `open` for the caller of a new stream, on a state that has every acknowledged write, and
/// audits the result.
async fn open_audited<T>(
    pipeline: &Pipeline,
    context: &Context,
    call: &dyn AnyCall,
    open: impl FnMut(&Scope<'_>) -> Result<T, Error>,
) -> Result<T, Status> {
    let opened = pipeline.recheck(context, &(), open).await;
    let opened = opened.inspect_err(Error::log_denial).map_err(Status::from);
    let outcome = opened.as_ref().map(|_| CallResponse::new(()));
    let audited = pipeline.audit_response(call, context, outcome.map_err(Status::clone));
    audited.await.and(opened)
}

/// Waits until a revision is readable on this node. The watch index reports each revision slightly
/// before that.
async fn wait_until_readable(pipeline: &Pipeline, revision: u64) -> Result<(), Error> {
    pause_point("stream woken").await;
    let mut applied = pipeline.state.node.watch_applied()?;
    let reached = applied.wait_for(|applied| applied.revision >= revision);
    reached.await.map(drop).map_err(|_| Error::stopping())
}

/// Takes a snapshot of the state that has every acknowledged write. It waits through an election.
async fn pin_confirmed(pipeline: &Pipeline) -> Result<Pinned, Error> {
    let deadline = Instant::now() + Duration::from_millis(KV_WATCH_CONFIRM_MS_MAX);
    let pinned = pipeline.state.pin_confirmed(deadline).await;
    pinned.map_err(|_| Error::no_active_node())
}

/// An entry of a stream's queue. The message is boxed, because the channel allocates room for 32
/// entries at once.
type Queued<M> = Result<Box<(M, Reservation)>, Status>;

/// The sending side of a response stream.
struct StreamSender<M> {
    messages: Sender<Queued<M>>,
    /// A reserved queue slot, so that the final error can always be sent.
    final_permit: OwnedPermit<Queued<M>>,
    /// Queued messages count against the client's limit for unread responses.
    budget: ResponseBudget,
}

impl<M: prost::Message + 'static> StreamSender<M> {
    fn new(
        budget: Option<ResponseBudget>,
    ) -> Result<(Self, BoxStream<'static, Result<M, Status>>), Error> {
        let budget = budget.ok_or_else(|| Error::internal("the request has no response budget"))?;
        let (messages, queue): (_, Receiver<Queued<M>>) = channel(STREAM_QUEUE_MESSAGES + 1);
        let final_permit = messages
            .clone()
            .try_reserve_owned()
            .map_err(|_| Error::internal("failed to reserve a slot in a new stream's queue"))?;
        let stream = ReceiverStream::new(queue).map_ok(|queued| queued.0);
        Ok((
            Self {
                messages,
                final_permit,
                budget,
            },
            stream.boxed(),
        ))
    }

    /// Queues a message, waiting for capacity. Returns false if the client has disconnected.
    async fn send(&self, message: M) -> Result<bool, Error> {
        let send_timeout = Duration::from_millis(STREAM_SEND_MS_MAX);
        let reservation = self
            .budget
            .reserve(message.encoded_len())
            .ok_or_else(|| Error {
                applied: Applied::Maybe,
                ..Error::new(
                    Code::ResourceExhausted,
                    "OVERLOADED",
                    ResponseBudget::EXHAUSTED,
                )
            })?;
        let queued = Ok(Box::new((message, reservation)));
        match timeout(send_timeout, self.messages.send(queued)).await {
            Ok(sent) => Ok(sent.is_ok()),
            Err(_) => Err(Error::slow_consumer()),
        }
    }

    /// Waits until a message can be queued at once, or the client has disconnected.
    async fn wait_for_capacity(&self) -> Result<(), Error> {
        let send_timeout = Duration::from_millis(STREAM_SEND_MS_MAX);
        timeout(send_timeout, self.messages.reserve())
            .await
            .map(drop)
            .map_err(|_| Error::slow_consumer())
    }

    /// Closes the stream with its final status.
    fn finish(self, result: Result<(), Status>) {
        if let Err(status) = result {
            self.final_permit.send(Err(status));
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_edge::{limits::RESPONSE_BYTES_MAX, listen::BodyBudget};

    use super::*;

    #[tokio::test]
    async fn queued_messages_count_against_the_response_budget() {
        let budget = BodyBudget::default().responses(Default::default(), Arc::default());
        let _almost_full = budget.reserve(RESPONSE_BYTES_MAX / 4 - (1 << 20)).unwrap();
        let (sender, mut stream) = StreamSender::new(Some(budget)).unwrap();
        let message = "x".repeat(1 << 20);
        assert!(sender.send(message.clone()).await.unwrap());
        let error = sender.send(message.clone()).await.unwrap_err();
        assert_eq!(error.reason, "OVERLOADED");
        stream.next().await.unwrap().unwrap();
        assert!(sender.send(message).await.unwrap());
    }
}
