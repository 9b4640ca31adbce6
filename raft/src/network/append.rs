//! Pipelined replication: a stream of append requests to a follower, and a stream of responses.
//!
//! Only [`APPEND_WINDOW_REQUESTS`] requests await a response at a time. The entries that accumulate
//! meanwhile are sent together, so a follower with a slow disk gets larger requests, not a backlog.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft::{
    RPCTypes,
    base::BoxStream,
    errors::{RPCError, Unreachable},
    raft::{AppendEntriesRequest, AppendError, AppendResult},
};
use tenure_platform::limit;
use tenure_proto::internal;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::PollSender;
use tonic::{Status, Streaming};

use super::{
    client::{Network, malformed_response},
    commit_notices::merge_commit_notices,
    wire,
};
use crate::{
    history::contents,
    limits::{APPEND_STALL_MS, APPEND_WINDOW_REQUESTS},
    log::LogReader,
    peers::{SendTime, TrafficClass},
    types::{TypeConfig, Vote},
};

pub(super) type AppendOutcome = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Opens the append stream. The returned stream yields one response per request, in order.
pub(super) async fn stream_append<'s, S>(
    network: &'s mut Network,
    mut input: S,
) -> Result<BoxStream<'s, AppendOutcome>, RPCError<TypeConfig>>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let Some(first) = input.next().await else {
        return Ok(stream::empty().boxed());
    };

    let vote = first.vote;
    let needed_commit = network.peers.progress().watch_needed_commit(network.target);
    let input = stream::iter([first]).chain(stream::unfold(input, next_detached));
    let input = merge_commit_notices(input.boxed(), needed_commit).boxed();
    let input = encode_requests(input, network.log.clone()).fuse().boxed();

    let stall_timeout = (network.heartbeat_timeout * 4).max(Duration::from_millis(APPEND_STALL_MS));
    let mut client = network.client(network.append_class)?;

    let (sent, watch_sent) = watch::channel(0);
    let (record_send_time, send_times) = mpsc::channel(limit!(APPEND_WINDOW_REQUESTS));
    let opening = client.append(RequestStream {
        input,
        sent,
        send_times: PollSender::new(record_send_time),
    });
    let responses = match tokio::time::timeout(stall_timeout, opening).await {
        Ok(Ok(response)) => response.into_inner(),
        Ok(Err(status)) => {
            return Err(network.rpc_error(RPCTypes::AppendEntries, stall_timeout, &status));
        }
        Err(_) => {
            return Err(network
                .timed_out(RPCTypes::AppendEntries, stall_timeout)
                .into());
        }
    };

    let session = Session {
        network,
        vote,
        responses,
        sent: watch_sent,
        send_times,
        received: 0,
        stall_timeout,
    };

    let responses = stream::unfold(Some(session), |session| async {
        let mut session = session?;
        match session.next().await {
            // Continue only after a success. A rejection or an error is the stream's last item.
            Some(answer @ Ok(Ok(_))) => Some((answer, Some(session))),
            Some(last) => Some((last, None)),
            None => None,
        }
    });
    Ok(responses.boxed())
}

/// Returns the next request and the rest of `input`. Once started, this completes without being polled.
///
/// openraft's request stream holds a lock while it reads the log, and HTTP/2 can stop polling it in the
/// middle of a read. A purge would wait for that lock, and all of Raft's later commands for the purge.
async fn next_detached<S>(mut input: S) -> Option<(S::Item, S)>
where
    S: Stream<Item: Send> + Send + Unpin + 'static,
{
    if let Some(request) = input.next().now_or_never() {
        return Some((request?, input));
    }

    // The task cannot leak: openraft ends `input` when it stops using the responses.
    let task = tokio::spawn(async move { Some((input.next().await?, input)) });
    task.await.ok()?
}

/// Encodes requests, and adds checksums to each one that does not continue the one before it.
fn encode_requests(
    input: BoxStream<'static, AppendEntriesRequest<TypeConfig>>,
    log: LogReader,
) -> impl Stream<Item = internal::AppendRequest> {
    stream::unfold(
        (input, log, None),
        |(mut input, log, last_sent)| async move {
            let request = input.next().await?;
            let mut encoded = wire::append_request_to_proto(&request);
            if request.prev_log_id != last_sent {
                encoded.prev_checksums = contents::checksums(&log, request.prev_log_id).await;
            }

            let last = request.entries.last().map(|entry| entry.log_id);
            Some((encoded, (input, log, last.or(request.prev_log_id))))
        },
    )
}

/// The gRPC request body. Records the number and times of the requests that it yields.
struct RequestStream {
    input: BoxStream<'static, internal::AppendRequest>,
    sent: watch::Sender<u64>,
    /// Has room for one time for each request of the window.
    send_times: PollSender<SendTime>,
}

impl Stream for RequestStream {
    type Item = internal::AppendRequest;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // Wait for room first, because openraft chooses a request's entries when it is polled.
        if ready!(self.send_times.poll_reserve(cx)).is_err() {
            return Poll::Ready(None);
        }
        let Some(request) = ready!(self.input.poll_next_unpin(cx)) else {
            return Poll::Ready(None);
        };

        let _ = self.send_times.send_item(SendTime::now());
        self.sent.send_modify(|sent| *sent += 1);
        Poll::Ready(Some(request))
    }
}

/// The state of one open append stream to a follower.
struct Session<'s> {
    network: &'s Network,
    vote: Vote,
    responses: Streaming<internal::AppendResponse>,
    sent: watch::Receiver<u64>,
    /// When each request that awaits a response was sent, oldest first.
    send_times: mpsc::Receiver<SendTime>,
    received: u64,
    stall_timeout: Duration,
}

impl Session<'_> {
    /// Returns the next response. While a response is outstanding, the stream times out after
    /// `stall_timeout` unless the follower reports that it is still receiving bytes. An idle stream
    /// has no timeout.
    async fn next(&mut self) -> Option<AppendOutcome> {
        loop {
            if *self.sent.borrow_and_update() > self.received {
                let message =
                    tokio::time::timeout(self.stall_timeout, self.responses.message()).await;
                return match message {
                    Ok(message) => self.receive(message),
                    Err(_) if self.is_transferring() => continue,
                    Err(_) => {
                        let error = self
                            .network
                            .timed_out(RPCTypes::AppendEntries, self.stall_timeout);
                        Some(Err(error.into()))
                    }
                };
            }

            tokio::select! {
                // Prefer a response over a change of the sent count.
                biased;
                message = self.responses.message() => return self.receive(message),
                changed = self.sent.changed() => {
                    if changed.is_err() {
                        // The request stream has ended and no response is outstanding, so wait for
                        // the peer to close the response stream.
                        let message = tokio::time::timeout(self.stall_timeout, self.responses.message());
                        return match message.await {
                            Ok(message) => self.receive(message),
                            Err(_) => None,
                        };
                    }
                }
            }
        }
    }

    /// Returns whether the follower has reported receiving more bytes within `stall_timeout`.
    fn is_transferring(&self) -> bool {
        let progress = self.network.peers.progress();
        progress.received_within(self.network.target, self.stall_timeout)
    }

    fn receive(
        &mut self,
        message: Result<Option<internal::AppendResponse>, Status>,
    ) -> Option<AppendOutcome> {
        match message {
            Ok(Some(response)) => {
                self.received += 1;
                let sent_at = self.send_times.try_recv().ok();
                Some(self.network.process_response(self.vote, sent_at, &response))
            }
            Ok(None) if *self.sent.borrow() > self.received => {
                let status = Status::unavailable("the peer closed the stream before responding");
                Some(Err(self.network.rpc_error(
                    RPCTypes::AppendEntries,
                    self.stall_timeout,
                    &status,
                )))
            }
            Ok(None) => None,
            Err(status) => Some(Err(self.network.rpc_error(
                RPCTypes::AppendEntries,
                self.stall_timeout,
                &status,
            ))),
        }
    }
}

impl Network {
    /// Records the follower's progress before openraft sees the response. Returns an error if the
    /// follower has lost acknowledged entries, or lags so far that it prevents an overdue purge of
    /// the leader's log.
    pub(super) fn process_response(
        &self,
        vote: Vote,
        sent_at: Option<SendTime>,
        response: &internal::AppendResponse,
    ) -> AppendOutcome {
        let progress = self.peers.progress();
        let target = self.target;
        let result =
            wire::append_response_from_proto(response).map_err(|e| malformed_response(&e))?;
        progress.record_state(target, response.follower);

        let problem = match &result {
            Ok(matched) if self.append_class == TrafficClass::Log => {
                progress.acknowledge(target, vote, *matched);
                let too_slow = progress.blocks_purge(*matched);
                too_slow.then_some("the follower is too far behind and needs a snapshot")
            }
            Err(AppendError::Conflict { log_id, .. }) => progress
                .detect_reversion(target, vote, log_id.index())
                .then_some("the follower has lost entries that it acknowledged"),
            _ => None,
        };

        match problem {
            Some(problem) => {
                self.log_failure(problem);
                Err(Unreachable::new(&Status::unavailable(problem)).into())
            }
            None => {
                if let Some(sent_at) = sent_at
                    && !matches!(result, Err(AppendError::HigherVote(_)))
                {
                    progress.record_acceptance(target, vote.leader_id().term, sent_at);
                }
                Ok(result)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::{
        sync::Mutex,
        time::{sleep, timeout},
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_log_read_finishes_although_the_transport_stops_polling() {
        static READER: Mutex<()> = Mutex::const_new(());
        let read = stream::once(async {
            let _reader = READER.lock().await;
            sleep(Duration::from_millis(1)).await;
        });

        let mut next = pin!(next_detached(read.boxed()));
        assert!(next.as_mut().now_or_never().is_none());

        assert!(timeout(Duration::from_secs(1), READER.lock()).await.is_ok());
        assert!(next.await.is_some());
    }
}
