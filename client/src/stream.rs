//! A server stream that is reopened on any node after a failure. The lease watch and the kv watch
//! build on it, and supply the request that resumes them.

use std::{
    sync::{Arc, Once},
    time::Duration,
};

use http::uri::PathAndQuery;
use prost::bytes::Bytes;
use tenure_proto::{BytesCodec, Rpc};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Code, Status, Streaming};

use crate::{
    call::Client,
    error::{Applied, Error, ErrorKind},
    limits::WATCH_IDLE_TIMEOUT_MS,
    retry::{AttemptLimit, Idempotency, Round, backoff, may_retry},
    secret::Secret,
    wire::{decode, encode, grpc_client},
};

pub(crate) struct ResumingStream {
    client: Client,
    open: Option<OpenStream>,
    /// The client's token when the stream was last opened.
    token: Option<Arc<Secret>>,
    /// Whether a failure is retried, or returned to a caller that has its own backoff. An opening
    /// that times out is always retried, because only a retry waits longer.
    pub(crate) retries: bool,
}

struct OpenStream {
    messages: Streaming<Bytes>,
    address: String,
    has_delivered: bool,
}

/// A message of a [`ResumingStream`].
pub(crate) struct Received<M> {
    pub(crate) message: M,
    /// Whether this is the first message since the stream was opened or reopened.
    pub(crate) is_first: bool,
}

impl ResumingStream {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client: client.for_watches(),
            open: None,
            token: None,
            retries: true,
        }
    }

    /// Returns the next message. If the stream is not open or breaks, it is opened with `request`,
    /// within the client's deadline. This method is cancel safe.
    pub(crate) async fn next<R: Rpc>(&mut self, request: &R) -> Result<Received<R::Answer>, Error> {
        let deadline = self.client.deadline();
        let mut retry_cutoff = Instant::now() + deadline;
        let mut failures = 0;
        let mut round = Round::default();
        let mut open_limit = self.client.attempt_limit();

        loop {
            let is_first = !self.open.as_ref().is_some_and(|open| open.has_delivered);
            if self.open.is_none() {
                self.token = self.client.valid_token(retry_cutoff).await?;
                open_limit.fit_into(retry_cutoff.saturating_duration_since(Instant::now()));
            }
            let error = match self.receive(request, &open_limit).await.and_then(decode) {
                Ok(message) => return Ok(Received { message, is_first }),
                Err(error) => error,
            };

            let was_opening = self.open.take().is_none();
            if !is_first {
                // Waiting on a working stream does not count against the time to resume it.
                retry_cutoff = Instant::now() + deadline;
            }

            if self.client.will_replace(self.token.as_ref(), &error) {
                continue;
            }
            if !may_retry(Idempotency::Repeatable, &error) {
                return Err(error);
            }

            self.client.fail_over_after(&error);
            let is_slow_to_open = was_opening && error.code() == Code::DeadlineExceeded;
            if !self.retries && !is_slow_to_open {
                return Err(self.explain_timeout(error));
            }
            round.record(&error, self.client.addresses().count())?;
            if was_opening {
                open_limit.record(&error);
            }

            // A node closes all its streams at once, so even the first retry has jitter.
            let next = Instant::now() + backoff(failures);
            failures += 1;
            if next >= retry_cutoff {
                return Err(self.explain_timeout(error.with_time_limit(deadline)));
            }
            sleep_until(next).await;
        }
    }

    fn explain_timeout(&self, error: Error) -> Error {
        static WARNING: Once = Once::new();

        let was_sent = error.applied() == Applied::Maybe;
        if error.kind() != ErrorKind::Deadline || !was_sent || !self.client.used_fallback(&error) {
            return error;
        }

        // Background tasks retry their watches without reporting each failure.
        let error =
            error.with_fallback_note("a watch needs a proxy that does not buffer responses");
        WARNING.call_once(|| {
            tracing::warn!(%error, "a watch timed out; changes and revocations may be noticed late");
        });

        error
    }

    async fn receive<R: Rpc>(
        &mut self,
        request: &R,
        open_limit: &AttemptLimit,
    ) -> Result<Bytes, Error> {
        if let Some(stream) = &mut self.open {
            return stream.receive().await;
        }
        let opened = self
            .client
            .open_stream(open_limit, |transport, stream_metadata| {
                let request = stream_metadata.request(encode(request));
                async move {
                    let path = PathAndQuery::from_static(R::METHOD);
                    let mut grpc = grpc_client(transport);
                    grpc.server_streaming(request?, path, BytesCodec).await
                }
            });
        let (messages, address) = opened.await?;
        let stream = OpenStream {
            messages,
            address,
            has_delivered: false,
        };
        self.open.insert(stream).receive().await
    }
}

impl OpenStream {
    async fn receive(&mut self) -> Result<Bytes, Error> {
        let idle_timeout = Duration::from_millis(WATCH_IDLE_TIMEOUT_MS);
        match timeout(idle_timeout, self.messages.message()).await {
            Ok(Ok(Some(message))) => {
                self.has_delivered = true;
                Ok(message)
            }
            // The server always closes with a status, so a clean close means that the node is gone.
            Ok(Ok(None)) => {
                let closed = Status::new(Code::Unavailable, "the server closed the stream");
                Err(Error::from_status(&closed, &self.address))
            }
            Ok(Err(status)) => Err(Error::from_status(&status, &self.address)),
            Err(_) => Err(Error::deadline(idle_timeout, &self.address)),
        }
    }
}
