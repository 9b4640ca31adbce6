//! Watches secrets across failovers. A watch resumes after the last fully delivered revision, so it
//! never skips or repeats a change.

use std::mem;

use tenure_proto::v1;

use crate::{call::Client, error::Error, stream::ResumingStream};

/// A stream of changes to secrets. See [`Client::kv_watch`].
pub struct KvWatch {
    stream: ResumingStream,
    /// The request that continues after the last delivered message.
    request: v1::KvServiceWatchRequest,
    /// The part of the current state that has arrived so far.
    state: Vec<v1::KvEvent>,
}

impl Client {
    /// Returns a watch of a secret, a directory of secrets or a static database role. It connects
    /// on the first call to [`KvWatch::next`].
    pub fn kv_watch(&self, request: v1::KvServiceWatchRequest) -> KvWatch {
        KvWatch {
            stream: ResumingStream::new(self.clone()),
            request,
            state: Vec::new(),
        }
    }
}

impl KvWatch {
    /// Returns the next message, which has events or only reports progress. Without a
    /// `start_revision`, the first message holds the whole current state. A broken stream is
    /// resumed on any node, within the client's deadline. This method is cancel safe.
    ///
    /// # Errors
    /// Fails permanently if the request is invalid, if the token or its permission is lost, if the
    /// changes were deleted ([`Error::is_compacted`]; start a new watch without a revision), or if
    /// watching is not supported ([`Error::is_watch_unsupported`]). After a timeout or a rate limit
    /// ([`Error::is_transient`]), call this method again to continue.
    pub async fn next(&mut self) -> Result<v1::KvServiceWatchResponse, Error> {
        loop {
            let received = self.stream.next(&self.request).await?;
            let mut message = received.message;
            if self.request.start_revision.is_none() {
                // A stream that breaks during the current state sends all of it again.
                if received.is_first {
                    self.state.clear();
                }
                self.state.append(&mut message.events);
                if !message.state_complete {
                    continue;
                }
                message.events = mem::take(&mut self.state);
            }
            self.request.start_revision = Some(message.revision.saturating_add(1));
            return Ok(message);
        }
    }

    /// Returns the revision up to which all changes have been delivered. A new watch can start at
    /// the next one.
    pub fn revision(&self) -> Option<u64> {
        self.request.start_revision?.checked_sub(1)
    }

    /// Makes `next` return every failure at once, except a timeout while it opens the stream.
    pub(crate) fn without_retries(mut self) -> Self {
        self.stream.retries = false;
        self
    }
}
