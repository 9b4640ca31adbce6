//! Streams: Watch and KeepAlive. A stream is opened like any call; from then on it acts for its
//! token only as long as a look at this node's own state shows that it may. What it keeps in
//! memory is bounded, and gone when the last stream ends. It decides nothing about rights itself.

mod keep_alive;
mod shared;
mod slots;
mod watch;

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, TryStreamExt, stream::BoxStream};
use tenure_edge::listen::{Applied, Reservation, ResponseBudget};
use tenure_raft::node::Quorum;
use tokio::{
    sync::mpsc::{OwnedPermit, Receiver, Sender, channel},
    time::{Instant, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

pub use self::{keep_alive::KeepAliveStream, slots::Owner, watch::WatchStream};
use self::{shared::Shared, slots::Slots};
use crate::{
    error::Error,
    limits::{STREAM_LEADERLESS_MS_MAX, STREAM_QUEUE_MESSAGES, STREAM_SEND_MS_MAX},
    state::State,
};

/// What all streams of a node share. Clones are the same ones.
#[derive(Clone, Default)]
pub struct Streams {
    slots: Slots,
    shared: Arc<Shared>,
    stop: CancellationToken,
}

impl Streams {
    /// Ends all streams: the node stops.
    pub fn close(&self) {
        self.stop.cancel();
    }

    /// A stream has ended: with the last one goes what is kept for them.
    fn ended(&self) {
        if self.slots.is_empty() {
            self.shared.clear();
        }
    }
}

/// Our end of a stream to a client.
struct Outlet<M> {
    messages: Sender<Result<(M, Reservation), Status>>,
    /// There is always room for the reason of the end.
    last: OwnedPermit<Result<(M, Reservation), Status>>,
    /// Queued messages count against the client's limit for unread responses.
    budget: ResponseBudget,
}

impl<M: prost::Message + 'static> Outlet<M> {
    fn new(
        budget: Option<ResponseBudget>,
    ) -> Result<(Self, BoxStream<'static, Result<M, Status>>), Error> {
        let budget = budget.ok_or_else(|| Error::internal("the request has no response budget"))?;
        let (messages, queue): (_, Receiver<_>) = channel(STREAM_QUEUE_MESSAGES + 1);
        let last = messages
            .clone()
            .try_reserve_owned()
            .map_err(|_| Error::internal("a new queue has no room"))?;
        let stream = ReceiverStream::new(queue).map_ok(|(message, _reservation)| message);
        Ok((
            Self {
                messages,
                last,
                budget,
            },
            stream.boxed(),
        ))
    }

    /// Whether there is room for a message, once there is. False: the client is gone.
    async fn send(&self, message: M) -> Result<bool, Error> {
        let wait = Duration::from_millis(STREAM_SEND_MS_MAX);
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
        match timeout(wait, self.messages.send(Ok((message, reservation)))).await {
            Ok(sent) => Ok(sent.is_ok()),
            Err(_) => Err(Error::slow_consumer()),
        }
    }

    /// Ends the stream and says why.
    fn end(self, why: Result<(), Status>) {
        if let Err(status) = why {
            self.last.send(Err(status));
        }
    }
}

/// Follows whether this node still hears of a leader with a quorum.
struct Leaderless(Option<Instant>);

impl Leaderless {
    fn check(&mut self, state: &State) -> Result<(), Error> {
        if state.node.quorum() == Quorum::Held {
            self.0 = None;
            return Ok(());
        }
        let since = *self.0.get_or_insert_with(Instant::now);
        match since.elapsed() > Duration::from_millis(STREAM_LEADERLESS_MS_MAX) {
            true => Err(Error::no_active_node()),
            false => Ok(()),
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
        let (outlet, mut stream) = Outlet::new(Some(budget)).unwrap();
        let message = "x".repeat(1 << 20);
        assert!(outlet.send(message.clone()).await.unwrap());
        let error = outlet.send(message.clone()).await.unwrap_err();
        assert_eq!(error.reason, "OVERLOADED");
        stream.next().await.unwrap().unwrap();
        assert!(outlet.send(message).await.unwrap());
    }
}
