//! Watches lease events across failovers. A watch resumes after the last fully delivered revision,
//! so it never skips or repeats an event.

use std::{sync::Arc, time::Duration};

use tenure_proto::v1;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Code, Status, Streaming};

use crate::{
    call::Client,
    error::Error,
    leases::service,
    limits::WATCH_IDLE_TIMEOUT_MS,
    retry::{Idempotency, backoff, may_retry},
};

/// A stream of lease events. See [`Client::watch`].
pub struct Watch {
    client: Client,
    request: v1::WatchRequest,
    /// The revision up to which all events have been delivered. `None` before the first message, if
    /// the request has no start revision.
    revision: Option<u64>,
    stream: Option<OpenStream>,
}

struct OpenStream {
    messages: Streaming<v1::WatchResponse>,
    address: Arc<str>,
}

impl Client {
    /// Returns a watch of lease events. It connects on the first call to [`Watch::next`].
    pub fn watch(&self, request: v1::WatchRequest) -> Watch {
        Watch {
            client: self.clone(),
            revision: request
                .start_revision
                .and_then(|start| start.checked_sub(1)),
            request,
            stream: None,
        }
    }
}

impl Watch {
    /// Returns the next message, which has events or only reports progress. A broken stream is
    /// resumed on any node, within the client's deadline. This method is cancel safe.
    ///
    /// # Errors
    /// Fails permanently if the request is invalid, if the token or its permission is lost, or if
    /// events were deleted ([`Error::is_compacted`]; list the leases and start a new watch). After
    /// a timeout or a rate limit ([`Error::is_transient`]), call this method again to continue.
    /// Wait briefly after a rate limit.
    pub async fn next(&mut self) -> Result<v1::WatchResponse, Error> {
        let retry_cutoff = Instant::now() + self.client.deadline();
        let mut failures = 0;
        loop {
            let error = match self.receive_message().await {
                Ok(message) => {
                    self.revision = Some(message.revision);
                    return Ok(message);
                }
                Err(error) => error,
            };
            self.stream = None;
            if !may_retry(Idempotency::Repeatable, &error) {
                return Err(error);
            }
            self.client.fail_over_after(&error);
            // A node closes all its streams at once, so even the first retry has jitter.
            let next = Instant::now() + backoff(failures);
            failures += 1;
            if next >= retry_cutoff {
                return Err(error);
            }
            sleep_until(next).await;
        }
    }

    /// Returns the revision up to which all events have been delivered. A new watch can start at
    /// the next one.
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    async fn receive_message(&mut self) -> Result<v1::WatchResponse, Error> {
        let idle_timeout = Duration::from_millis(WATCH_IDLE_TIMEOUT_MS);
        if self.stream.is_none() {
            self.stream = Some(self.reopen().await?);
        }
        let Some(stream) = &mut self.stream else {
            return Err(Error::protocol("the watch has no open stream"));
        };
        match timeout(idle_timeout, stream.messages.message()).await {
            Ok(Ok(Some(message))) => Ok(message),
            // The server always closes with a status, so a clean close means that the node is gone.
            Ok(Ok(None)) => {
                let closed = Status::new(Code::Unavailable, "the server closed the stream");
                Err(Error::from_status(&closed, &stream.address))
            }
            Ok(Err(status)) => Err(Error::from_status(&status, &stream.address)),
            Err(_) => Err(Error::deadline(idle_timeout, &stream.address)),
        }
    }

    async fn reopen(&self) -> Result<OpenStream, Error> {
        let request = v1::WatchRequest {
            start_revision: match self.revision {
                Some(delivered) => Some(delivered.saturating_add(1)),
                None => self.request.start_revision,
            },
            ..self.request.clone()
        };
        let (messages, address) = self
            .client
            .open_stream(|channel, stream_metadata| {
                let request = stream_metadata.request(request.clone());
                async move { service(channel).watch(request?).await }
            })
            .await?;
        Ok(OpenStream {
            messages,
            address: address.into(),
        })
    }
}
