//! The active node's side of a `ForwardBatch` stream. Each call runs in its own task, and the
//! results that have accumulated are sent as one message. As with a unary call, a call is dropped
//! when it is cancelled, when its time is up, and when the stream ends.

use std::{
    collections::{HashMap, VecDeque},
    panic::AssertUnwindSafe,
    time::Duration,
};

use futures_util::{
    FutureExt, StreamExt,
    stream::{self, BoxStream},
};
use prost::Message;
use tenure_platform::limit;
use tenure_proto::internal::{
    ForwardBatchCall, ForwardBatchRequest, ForwardBatchResponse, ForwardBatchResult, ForwardError,
    ForwardRequest, ForwardResponse, forward_batch_result::Outcome,
};
use tokio::{
    task::{AbortHandle, JoinError, JoinSet, yield_now},
    time::timeout,
};
use tonic::{Code, Status};

use crate::{
    error::Error,
    limits::{FORWARD_BATCH_BYTES, FORWARD_CALLS_MAX, FORWARD_PART_BYTES},
};

/// The number of yields before a message is sent while other calls are running. One yield runs only
/// this thread's tasks, and a commit's calls are spread over all threads.
const GATHER_YIELDS: usize = 3;

type CallResult = Result<ForwardResponse, Status>;

/// Runs each call in `requests` with `execute`, and returns the stream of their results.
pub fn serve_batches<F>(
    requests: BoxStream<'static, Result<ForwardBatchRequest, Status>>,
    execute: impl Fn(ForwardRequest) -> F + Send + 'static,
) -> BoxStream<'static, Result<ForwardBatchResponse, Status>>
where
    F: Future<Output = CallResult> + Send + 'static,
{
    let receiver = BatchReceiver {
        requests,
        execute,
        tasks: JoinSet::new(),
        running: HashMap::new(),
        short_results: VecDeque::new(),
        long_responses: VecDeque::new(),
    };
    let responses = stream::unfold(receiver, |mut receiver| async move {
        let message = receiver.next_message().await?;
        Some((Ok(message), receiver))
    });
    // The gRPC library polls a stream again after its end.
    responses.fuse().boxed()
}

struct BatchReceiver<E> {
    requests: BoxStream<'static, Result<ForwardBatchRequest, Status>>,
    execute: E,
    tasks: JoinSet<(u64, CallResult)>,
    running: HashMap<u64, AbortHandle>,
    short_results: VecDeque<ForwardBatchResult>,
    /// The unsent rest of each response that takes several parts. They take turns.
    long_responses: VecDeque<(u64, ForwardResponse)>,
}

impl<E, F> BatchReceiver<E>
where
    E: Fn(ForwardRequest) -> F,
    F: Future<Output = CallResult> + Send + 'static,
{
    /// Starts calls until there are results to send. Returns `None` when the standby has gone.
    async fn next_message(&mut self) -> Option<ForwardBatchResponse> {
        loop {
            while self.short_results.is_empty() && self.long_responses.is_empty() {
                tokio::select! {
                    request = self.requests.next() => self.accept(request?.ok()?),
                    Some(joined) = self.tasks.join_next() => self.finish(joined),
                }
            }

            // Let the other calls of the same commit add their results to this message.
            let is_alone = self.tasks.is_empty();
            let yields = if is_alone { 1 } else { GATHER_YIELDS };
            for _ in 0..yields {
                yield_now().await;
            }

            while let Some(request) = self.requests.next().now_or_never() {
                self.accept(request?.ok()?);
            }
            while let Some(joined) = self.tasks.try_join_next() {
                self.finish(joined);
            }

            let results = self.take_results();
            if !results.is_empty() {
                return Some(ForwardBatchResponse { results });
            }
        }
    }

    fn accept(&mut self, message: ForwardBatchRequest) {
        for id in message.cancelled {
            match self.running.remove(&id) {
                Some(task) => task.abort(),
                None => {
                    self.short_results.retain(|result| result.id != id);
                    self.long_responses.retain(|(other, _)| *other != id);
                }
            }
        }

        for ForwardBatchCall { id, request } in message.calls {
            let held = self.running.len() + self.short_results.len() + self.long_responses.len();
            if held >= limit!(FORWARD_CALLS_MAX) {
                let message = "the active node is at its limit of forwarded requests; retry later";
                let error = Error::new(Code::ResourceExhausted, "OVERLOADED", message);
                self.queue(id, Err(error.into()));
                continue;
            }

            let request = request.unwrap_or_default();
            let remaining = Duration::from_millis(request.timeout_ms);
            let call = AssertUnwindSafe((self.execute)(request)).catch_unwind();
            // These errors have no details, so the standby assumes that the call may have been
            // applied.
            let call = timeout(remaining, call).map(move |result| match result {
                Ok(Ok(result)) => (id, result),
                Ok(Err(_)) => (id, Err(Status::internal("the forwarded call panicked"))),
                Err(_) => (id, Err(Status::deadline_exceeded("the deadline passed"))),
            });
            self.running.insert(id, self.tasks.spawn(call));
        }
    }

    fn finish(&mut self, joined: Result<(u64, CallResult), JoinError>) {
        // A cancelled call is no longer listed, even if it completed first.
        if let Ok((id, result)) = joined
            && self.running.remove(&id).is_some()
        {
            self.queue(id, result);
        }
    }

    fn queue(&mut self, id: u64, result: CallResult) {
        let outcome = Some(match result {
            Ok(response) if response.body.len() > limit!(FORWARD_PART_BYTES) => {
                return self.long_responses.push_back((id, response));
            }
            Ok(response) => Outcome::Response(response),
            Err(status) => Outcome::Error(ForwardError {
                code: status.code().into(),
                message: status.message().to_owned(),
                details: status.details().to_vec().into(),
            }),
        });
        self.short_results
            .push_back(ForwardBatchResult { id, outcome });
    }

    /// Takes the oldest short results and one part of a long response, so that neither kind can
    /// hold up the other.
    fn take_results(&mut self) -> Vec<ForwardBatchResult> {
        let mut results = Vec::new();
        let mut bytes = 0;
        while bytes < limit!(FORWARD_BATCH_BYTES)
            && let Some(result) = self.short_results.pop_front()
        {
            bytes += result.encoded_len();
            results.push(result);
        }

        if let Some((id, mut rest)) = self.long_responses.pop_front() {
            let outcome = if rest.body.len() > limit!(FORWARD_PART_BYTES) {
                let part = ForwardResponse {
                    body: rest.body.split_to(limit!(FORWARD_PART_BYTES)),
                    ..ForwardResponse::default()
                };
                self.long_responses.push_back((id, rest));
                Outcome::Part(part)
            } else {
                Outcome::Response(rest)
            };
            results.push(ForwardBatchResult {
                id,
                outcome: Some(outcome),
            });
        }

        results
    }
}
