//! The standby's side of a `ForwardBatch` stream. It sends the calls that have accumulated as one
//! message, and passes each result to its caller.
//!
//! **Invariant:** a call counts as sent from the moment it is handed to the transport. Only a call
//! that was never handed over is reported as not started. The status of the stream itself says
//! nothing about any call.

use std::{
    collections::BTreeMap,
    ops::Bound,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use prost::Message;
use tenure_platform::limit;
use tenure_proto::internal::{
    ForwardBatchCall, ForwardBatchRequest, ForwardBatchResponse, ForwardBatchResult,
    ForwardRequest, ForwardResponse, forward_batch_result::Outcome,
};
use tokio::{
    sync::{Notify, oneshot},
    task::yield_now,
    time::{Instant, timeout_at},
};
use tonic::{Code, Status};
use zeroize::Zeroizing;

use super::Failure;
use crate::limits::{FORWARD_BATCH_BYTES, FORWARD_CALLS_MAX, FORWARD_PART_BYTES};

/// The calls of one stream that wait to be sent, or for their result.
#[derive(Default)]
pub(super) struct BatchSender {
    queue: Mutex<Queue>,
    has_work: Notify,
}

#[derive(Default)]
struct Queue {
    /// Whether the active node has accepted the stream, and the stream has not ended.
    is_open: bool,
    is_closed: bool,
    last_id: u64,
    /// The calls up to this ID have been sent.
    sent_to: u64,
    calls: BTreeMap<u64, QueuedCall>,
    /// Sent calls whose cancellation the active node has yet to be told about.
    cancelled: Vec<u64>,
}

struct QueuedCall {
    /// `None` once it is sent.
    request: Option<ForwardRequest>,
    deadline: Instant,
    /// The parts of a long response that have arrived.
    parts: Vec<Bytes>,
    result: oneshot::Sender<Result<ForwardResponse, Failure>>,
}

impl BatchSender {
    /// Takes a call, unless it has to be sent on its own: the stream is not open or is full, or
    /// the call is large enough to delay the others.
    pub(super) fn enqueue(
        &self,
        request: &mut ForwardRequest,
        deadline: Instant,
    ) -> Option<PendingCall<'_>> {
        if request.encoded_len() > limit!(FORWARD_PART_BYTES) {
            return None;
        }

        let (sender, result) = oneshot::channel();
        let mut queue = self.lock();
        if !queue.is_open || queue.calls.len() >= limit!(FORWARD_CALLS_MAX) {
            return None;
        }

        queue.last_id += 1;
        let id = queue.last_id;
        let call = QueuedCall {
            request: Some(std::mem::take(request)),
            deadline,
            parts: Vec::new(),
            result: sender,
        };
        queue.calls.insert(id, call);
        drop(queue);

        self.has_work.notify_one();
        Some(PendingCall {
            sender: self,
            id,
            deadline,
            result,
        })
    }

    /// Returns the request messages of the stream. They end when the sender is closed.
    pub(super) fn requests(self: Arc<Self>) -> impl Stream<Item = ForwardBatchRequest> + Send {
        stream::unfold(self, |sender| async move {
            let message = sender.next_message().await?;
            Some((message, sender))
        })
    }

    async fn next_message(&self) -> Option<ForwardBatchRequest> {
        loop {
            self.has_work.notified().await;
            // Let the tasks that are ready to run add their calls to this message.
            yield_now().await;
            let mut queue = self.lock();
            if queue.is_closed {
                return None;
            }
            let message = queue.take_message();
            if queue.sent_to < queue.last_id {
                self.has_work.notify_one();
            }
            if !message.calls.is_empty() || !message.cancelled.is_empty() {
                return Some(message);
            }
        }
    }

    /// Accepts calls, and delivers their results until `responses` ends.
    pub(super) async fn receive(
        &self,
        mut responses: impl Stream<Item = Result<ForwardBatchResponse, Status>> + Unpin,
    ) {
        self.lock().is_open = true;
        while let Some(Ok(message)) = responses.next().await {
            for result in message.results {
                self.deliver(result);
            }
        }
    }

    fn deliver(&self, ForwardBatchResult { id, outcome }: ForwardBatchResult) {
        let mut queue = self.lock();
        let result = match outcome {
            Some(Outcome::Part(part)) => {
                if let Some(call) = queue.calls.get_mut(&id) {
                    call.parts.push(part.body);
                }
                return;
            }
            Some(Outcome::Response(response)) => Ok(response),
            Some(Outcome::Error(error)) => Err(Failure::Status(Status::with_details(
                Code::from_i32(error.code),
                error.message,
                error.details,
            ))),
            None => Err(Failure::Lost),
        };

        // The call is missing if it was cancelled.
        let Some(QueuedCall {
            mut parts,
            result: caller,
            ..
        }) = queue.calls.remove(&id)
        else {
            return;
        };
        drop(queue);

        let _ = caller.send(result.map(|mut response| {
            if !parts.is_empty() {
                parts.push(response.body);
                response.body = Bytes::from_owner(Zeroizing::new(parts.concat()));
            }
            response
        }));
    }

    /// Ends the stream, and fails its remaining calls.
    pub(super) fn close(&self) {
        let mut queue = self.lock();
        (queue.is_open, queue.is_closed) = (false, true);
        let calls = std::mem::take(&mut queue.calls);
        drop(queue);
        for call in calls.into_values() {
            let _ = call.result.send(Err(match call.request {
                Some(_) => Failure::NotSent,
                None => Failure::Lost,
            }));
        }
        self.has_work.notify_one();
    }

    /// Withdraws a call. Returns whether it is certain that the call was never sent.
    fn cancel(&self, id: u64) -> bool {
        let mut queue = self.lock();
        let Some(call) = queue.calls.remove(&id) else {
            return false;
        };
        if call.request.is_none() {
            queue.cancelled.push(id);
            self.has_work.notify_one();
        }
        call.request.is_some()
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    /// Takes the cancellations, and the oldest unsent calls.
    fn take_message(&mut self) -> ForwardBatchRequest {
        let mut calls = Vec::new();
        let mut bytes = 0;
        let now = Instant::now();
        let unsent = (Bound::Excluded(self.sent_to), Bound::Unbounded);
        self.sent_to = self.last_id;

        for (&id, call) in self.calls.range_mut(unsent) {
            let Some(mut request) = call.request.take() else {
                continue;
            };

            // The time in the queue counts against the deadline.
            request.timeout_ms = super::timeout_ms(call.deadline, now);
            bytes += request.encoded_len();
            let request = Some(request);
            calls.push(ForwardBatchCall { id, request });
            if bytes >= limit!(FORWARD_BATCH_BYTES) {
                self.sent_to = id;
                break;
            }
        }

        ForwardBatchRequest {
            calls,
            cancelled: std::mem::take(&mut self.cancelled),
        }
    }
}

/// A call that a stream has taken. Dropping it cancels the call.
pub(super) struct PendingCall<'a> {
    sender: &'a BatchSender,
    id: u64,
    deadline: Instant,
    result: oneshot::Receiver<Result<ForwardResponse, Failure>>,
}

impl PendingCall<'_> {
    /// Waits for the result, until the call's deadline.
    pub(super) async fn result(mut self) -> Result<ForwardResponse, Failure> {
        match timeout_at(self.deadline, &mut self.result).await {
            Ok(result) => result.unwrap_or(Err(Failure::Lost)),
            Err(_) if self.sender.cancel(self.id) => Err(Failure::ExpiredUnsent),
            Err(_) => Err(Failure::Expired),
        }
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.sender.cancel(self.id);
    }
}
