//! Renews many leases over one stream, across failovers. A message without a response is resent,
//! which is safe because renewal is idempotent.

use std::time::Duration;

use tenure_proto::v1;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::{
    call::Client,
    error::Error,
    leases::service,
    limits::{KEEP_ALIVE_LEASES_MAX, KEEP_ALIVE_RESPONSE_MS},
    retry::{AttemptLimit, Idempotency, Round, backoff, may_retry},
};

/// The reason for a renewal that was skipped because the message was full.
pub(crate) const NOT_TRIED: &str = "NOT_TRIED";
/// The reason with which a node rejects a stream when it is at capacity.
pub(crate) const TOO_MANY_STREAMS: &str = "TOO_MANY_STREAMS";

/// A stream for bulk lease renewal. See [`Client::keep_alive`].
pub struct KeepAlive {
    client: Client,
    stream: Option<OpenStream>,
    /// Whether to keep retrying when a node has reached its stream limit.
    retry_when_full: bool,
}

struct OpenStream {
    sender: mpsc::Sender<v1::KeepAliveRequest>,
    responses: Streaming<v1::KeepAliveResponse>,
    address: String,
}

impl Client {
    /// Returns a stream for renewing leases in bulk. It connects on the first renewal.
    pub fn keep_alive(&self) -> KeepAlive {
        KeepAlive {
            client: self.clone(),
            stream: None,
            retry_when_full: true,
        }
    }
}

impl KeepAlive {
    /// Makes the stream fail as soon as a node is at its stream limit, for callers that have a
    /// fallback.
    pub(crate) fn fail_fast_when_full(mut self) -> Self {
        self.retry_when_full = false;
        self
    }

    /// Renews leases, in as many messages as needed, and returns one result per lease in order. The
    /// leases must be distinct.
    ///
    /// # Errors
    /// Fails on a non-retryable error or at the client's deadline, in which case some leases may
    /// have been renewed. The failure of a single lease is reported in its result.
    pub async fn renew(
        &mut self,
        renewals: Vec<v1::LeaseRenewal>,
    ) -> Result<Vec<v1::LeaseRenewed>, Error> {
        self.renew_within(renewals, self.client.deadline()).await
    }

    /// Like [`Self::renew`], with another deadline.
    pub(crate) async fn renew_within(
        &mut self,
        renewals: Vec<v1::LeaseRenewal>,
        deadline: Duration,
    ) -> Result<Vec<v1::LeaseRenewed>, Error> {
        let end = Instant::now() + deadline;
        let mut results: Vec<v1::LeaseRenewed> = Vec::with_capacity(renewals.len());

        while let Some(remaining) = renewals
            .get(results.len()..)
            .filter(|remaining| !remaining.is_empty())
        {
            let message = v1::KeepAliveRequest {
                renewals: remaining
                    .iter()
                    .take(KEEP_ALIVE_LEASES_MAX)
                    .cloned()
                    .collect(),
                tokens: Vec::new(),
            };

            let remaining = end.saturating_duration_since(Instant::now());
            // Leases that did not fit are sent again in the next message.
            let attempted = self
                .exchange(&message, remaining)
                .await?
                .results
                .into_iter();

            let previous_len = results.len();
            results.extend(attempted.take_while(|result| result.reason != NOT_TRIED));
            if results.len() == previous_len {
                return Err(Error::protocol(
                    "the server attempted none of the renewals in a message",
                ));
            }
        }

        Ok(results)
    }

    /// Sends one message, which may also act for other tokens, and returns a response with one
    /// result per entry. The message is resent across failovers, because renewal is idempotent.
    ///
    /// # Errors
    /// Fails on a non-retryable error or at the deadline. The failure of a single lease or token is
    /// reported in its result.
    pub async fn exchange(
        &mut self,
        message: &v1::KeepAliveRequest,
        deadline: Duration,
    ) -> Result<v1::KeepAliveResponse, Error> {
        let retry_cutoff = Instant::now() + deadline;
        let mut failures = 0;
        let mut round = Round::default();
        let mut open_limit = self.client.attempt_limit();

        loop {
            let remaining = retry_cutoff.saturating_duration_since(Instant::now());
            let error = match self
                .send_message(message.clone(), remaining, &open_limit)
                .await
            {
                Ok(response) if is_complete(message, &response) => return Ok(response),
                Ok(_) => {
                    return Err(Error::protocol(
                        "the server's response does not have one result per renewal",
                    ));
                }
                Err(error) => error,
            };

            self.stream = None;
            let gives_up = !self.retry_when_full && error.reason() == Some(TOO_MANY_STREAMS);
            if gives_up || !may_retry(Idempotency::Repeatable, &error) {
                return Err(error);
            }

            self.client.fail_over_after(&error);
            round.record(&error, self.client.addresses().count())?;
            open_limit.record(&error);

            let next = Instant::now() + backoff(failures);
            failures += 1;
            if next >= retry_cutoff {
                return Err(error.with_time_limit(deadline));
            }
            sleep_until(next).await;
        }
    }

    async fn send_message(
        &mut self,
        message: v1::KeepAliveRequest,
        remaining: Duration,
        open_limit: &AttemptLimit,
    ) -> Result<v1::KeepAliveResponse, Error> {
        // Put the stream back only after its response arrives, so that the response to a cancelled
        // call is never mistaken for the next one.
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.reopen(remaining, open_limit).await?,
        };

        let wait = Duration::from_millis(KEEP_ALIVE_RESPONSE_MS).min(remaining);
        // If the stream has closed, reading the response reports why.
        let _ = stream.sender.send(message).await;

        match timeout(wait, stream.responses.message()).await {
            Ok(Ok(Some(response))) => {
                self.stream = Some(stream);
                Ok(response)
            }
            Ok(Ok(None)) => {
                let closed = Status::new(Code::Unavailable, "the server closed the stream");
                Err(Error::from_status(&closed, &stream.address))
            }
            Ok(Err(status)) => Err(Error::from_status(&status, &stream.address)),
            Err(_) => Err(Error::deadline(wait, &stream.address)),
        }
    }

    async fn reopen(&self, remaining: Duration, limit: &AttemptLimit) -> Result<OpenStream, Error> {
        let (sender, messages) = mpsc::channel(1);
        let (responses, address) = self
            .client
            .with_deadline(remaining)
            .open_stream(limit, |transport, stream_metadata| {
                let request = stream_metadata.request(ReceiverStream::new(messages));
                async move { service(transport).keep_alive(request?).await }
            })
            .await?;
        Ok(OpenStream {
            sender,
            responses,
            address,
        })
    }
}

/// Returns whether the response has a result for every entry of the message.
fn is_complete(message: &v1::KeepAliveRequest, response: &v1::KeepAliveResponse) -> bool {
    let mut tokens = message.tokens.iter().zip(&response.tokens);
    response.results.len() == message.renewals.len()
        && response.tokens.len() == message.tokens.len()
        && tokens.all(|(requested, response)| response.results.len() == requested.renewals.len())
}
