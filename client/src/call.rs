//! The transport shared by all calls: node selection, deadlines and retries.

mod metadata;
mod support_check;

use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use prost::bytes::Bytes;
use tenure_proto::Rpc;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Response, Status, metadata::AsciiMetadataValue};

use self::metadata::{StreamMetadata, mark_retry};
pub(crate) use crate::scope::Scope;
use crate::{
    builder::Builder,
    error::{Applied, Error, ErrorKind, REQUEST_ID, was_never_sent},
    limits::{REDIAL_AGE_MS_MIN, RESENDS_MAX},
    lockout::RejectedLogins,
    namespace::{NamespacePath, is_node_method},
    node::Node,
    retry::{AttemptLimit, Idempotency, Round, backoff, is_node_unavailable, may_retry},
    secret::Secret,
    session::{SharedWatches, TokenSource},
    transport::Transport,
    wire::{authorization, decode, encode, unary},
    wrapping::{Wrapping, unless_wrapped},
};

/// A header that a listener may require (`require_request_header`), so that web pages and redirects
/// cannot forge calls.
pub(crate) const VAULT_REQUEST_HEADER: &str = "x-vault-request";

/// A client for one Tenure cluster. Clones are cheap and share their connections.
#[derive(Clone)]
pub struct Client {
    nodes: Arc<Vec<Arc<Node>>>,
    /// The index of the node that last responded.
    preferred: Arc<AtomicUsize>,
    pub(crate) settings: Settings,
}

#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) token: Option<TokenSource>,
    pub(crate) namespace: NamespacePath,
    pub(crate) deadline: Duration,
    pub(crate) retry_window: Option<Duration>,
    pub(crate) read_attempt: Duration,
    pub(crate) connect_timeout: Duration,
    /// The request ID of the last response, if recording is enabled.
    pub(crate) request_id: Option<Arc<Mutex<Option<String>>>>,
    /// The response wrapping state, if wrapping is enabled.
    pub(crate) wrapping: Option<Arc<Wrapping>>,
    /// The logins that the server rejected, if this is the client of a session's auth method.
    pub(crate) rejected_logins: Option<Arc<RejectedLogins>>,
    /// The `x-vault-mfa` values to send with each call.
    pub(crate) mfa_codes: Vec<AsciiMetadataValue>,
    /// Whether requests use the nodes' connections for watches.
    pub(crate) is_for_watches: bool,
    /// The watches that the maintained leases of all clones share.
    pub(crate) lease_watches: Arc<SharedWatches>,
    /// The builder that the client came from, without its token.
    pub(crate) builder: Arc<Builder>,
}

impl Client {
    pub(crate) fn new(nodes: Vec<Arc<Node>>, settings: Settings) -> Self {
        Self {
            nodes: Arc::new(nodes),
            preferred: Arc::new(AtomicUsize::new(0)),
            settings,
        }
    }

    /// Returns the configured addresses.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(|node| node.address.as_str())
    }

    /// Returns the node at `index`. A session's client uses the connections of the current login,
    /// which may present a newer client certificate.
    fn node(&self, index: usize) -> Option<Arc<Node>> {
        let mut node = Arc::clone(self.nodes.get(index)?);

        if let Some(TokenSource::Session(session)) = &self.settings.token {
            let current = session.login_client().nodes;
            let found = current.iter().find(|other| other.address == node.address);
            node = found.cloned().unwrap_or(node);
        }

        if self.settings.is_for_watches {
            node = node.for_watches();
        }
        Some(node)
    }

    /// Returns a copy of the client whose watches cannot use up the streams of calls and renewals.
    pub(crate) fn for_watches(mut self) -> Client {
        self.settings.is_for_watches = true;
        self
    }

    /// Returns a client for only the address at `index`, or `None` if the index is out of range.
    /// Use it for node-specific calls, such as checking each node's seal status.
    pub fn at(&self, index: usize) -> Option<Client> {
        let node = Arc::clone(self.nodes.get(index)?);
        Some(Self::new(vec![node], self.settings.clone()))
    }

    /// Returns a copy of the client that uses another token. Fails if the token is empty or
    /// contains invalid characters.
    pub fn with_token(&self, token: Secret) -> Result<Client, Error> {
        authorization(&token)?;
        let mut client = self.clone();
        client.settings.token = Some(TokenSource::Fixed(Arc::new(token)));
        Ok(client)
    }

    /// Returns a copy of the client that sends no token.
    pub fn without_token(&self) -> Client {
        let mut client = self.clone();
        client.settings.token = None;
        client
    }

    /// Returns a copy of the client with another deadline.
    pub fn with_deadline(&self, deadline: Duration) -> Client {
        let mut client = self.clone();
        client.settings.deadline = deadline;
        client
    }

    /// Returns a copy of the client with another retry window. See
    /// [`Builder::retry_window`](crate::Builder::retry_window).
    pub fn with_retry_window(&self, window: Duration) -> Client {
        let mut client = self.clone();
        client.settings.retry_window = Some(window);
        client
    }

    /// Makes a unary call on any node, retrying until it succeeds, fails permanently or times out.
    /// The proto file determines whether the call is resent after an unknown outcome.
    pub(crate) async fn invoke<R: Rpc>(&self, request: R) -> Result<R::Answer, Error> {
        self.invoke_as(Idempotency::for_method::<R>(), request)
            .await
    }

    /// Like [`Self::invoke`], for a call whose rule differs from its method's.
    pub(crate) async fn invoke_as<R: Rpc>(
        &self,
        idempotency: Idempotency,
        request: R,
    ) -> Result<R::Answer, Error> {
        let response = self.send(Scope::Cluster, idempotency, R::METHOD, encode(&request));
        decode(response.await?)
    }

    /// Makes a unary call on the first address only.
    pub(crate) async fn invoke_first_node<R: Rpc>(&self, request: R) -> Result<R::Answer, Error> {
        let idempotency = Idempotency::for_method::<R>();
        self.invoke_in(Scope::FirstNode, idempotency, request).await
    }

    /// Makes a unary call on the nodes of `scope`.
    pub(crate) async fn invoke_in<R: Rpc>(
        &self,
        scope: Scope,
        idempotency: Idempotency,
        request: R,
    ) -> Result<R::Answer, Error> {
        let response = self.send(scope, idempotency, R::METHOD, encode(&request));
        decode(response.await?)
    }

    /// Sends an encoded unary request. The future is boxed, so that it is compiled once instead of
    /// for each method.
    pub(crate) fn send(
        &self,
        scope: Scope,
        idempotency: Idempotency,
        method: &'static str,
        message: Bytes,
    ) -> ResponseFuture<'_> {
        let call = move |transport, request| async move {
            unary(transport, method, request).await.map(unless_wrapped)
        };

        Box::pin(async move {
            let root = is_node_method(method).then(|| self.in_root_namespace());
            let client = root.as_ref().unwrap_or(self);
            client.call(scope, idempotency, message, call).await?
        })
    }

    /// Runs `send` with failover and retries, until it succeeds, fails permanently or times out.
    pub(crate) async fn call<Q, A, F, R>(
        &self,
        scope: Scope,
        idempotency: Idempotency,
        message: Q,
        send: F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Transport, tonic::Request<Q>) -> R,
        R: Future<Output = Result<Response<A>, Status>>,
    {
        let start = Instant::now();
        let expires_at = start + self.settings.deadline;
        let window = self.settings.retry_window.unwrap_or(self.settings.deadline);
        let retry_cutoff = (start + window).min(expires_at);
        let (first, count) = match scope {
            Scope::Cluster => (self.preferred.load(Ordering::Relaxed), self.nodes.len()),
            Scope::FirstNode | Scope::Seal => (0, 1),
        };

        let mut attempt = 0;
        let mut resends = 0;
        let mut round = Round::default();
        let mut attempt_limit = self.attempt_limit();
        let mut last_failure: Option<Error> = None;
        // Request IDs are scoped to a token, so all attempts that may be applied must send the same
        // one.
        let mut token = self.valid_token(expires_at).await?;
        let mut has_new_token = false;

        loop {
            let index = (first + attempt) % count;
            // Cannot fail: `count` is 1 or the number of nodes.
            let Some(node) = self.node(index) else {
                return Err(Error::config("no server address is configured"));
            };

            let remaining = expires_at.saturating_duration_since(Instant::now());
            // An earlier error is more informative than a timeout.
            if remaining.is_zero() {
                let timed_out = || Error::deadline(self.settings.deadline, &node.address);
                let error = last_failure.unwrap_or_else(timed_out);
                return Err(error.with_time_limit(self.settings.deadline));
            }

            // Abandoning a slow read or probe helps only if another attempt can follow.
            let is_last_attempt = (attempt + 1) % count == 0
                && start.elapsed().saturating_add(attempt_limit.get()) >= window;
            let read_timeout = if is_last_attempt {
                remaining
            } else {
                remaining.min(attempt_limit.get())
            };

            let ready = self
                .prepare(&node, idempotency, read_timeout, expires_at)
                .await;

            let remaining = expires_at.saturating_duration_since(Instant::now());
            let attempt_timeout = match idempotency {
                Idempotency::Repeatable => remaining.min(read_timeout),
                Idempotency::Slow | Idempotency::Once => remaining,
            };

            let mut request = self.request(message.clone(), token.as_deref(), attempt_timeout)?;
            mark_retry(request.metadata_mut(), last_failure.as_ref());

            let outcome = match ready {
                Ok(()) => {
                    let sending = node.attempt(send(node.transport(), request));
                    let outcome = timeout(attempt_timeout, sending).await;
                    outcome.map_err(|_| Error::deadline(attempt_timeout, &node.address))
                }
                Err(error) => Err(error),
            };

            let error = match outcome {
                Ok(Ok(response)) => {
                    if scope == Scope::Cluster {
                        self.preferred.store(index, Ordering::Relaxed);
                    }
                    self.record_request_id(&response);
                    if let Some(wrapping) = &self.settings.wrapping
                        && wrapping.record_wrap_info(response.metadata())?
                    {
                        return Err(Error::wrapped());
                    }
                    return Ok(response.into_inner());
                }
                // The node was closing the connection. The next attempt opens a new one.
                Ok(Err(status)) if resends < RESENDS_MAX && was_never_sent(&status) => {
                    resends += 1;
                    continue;
                }
                Ok(Err(status)) => node.call_error(&status),
                Err(error) => error,
            };

            if scope == Scope::Cluster && may_retry(Idempotency::Repeatable, &error) {
                self.fail_over_after(&error);
            }
            let is_retryable = may_retry(idempotency, &error) && scope.allows_retry(&error);
            let error = error.after(last_failure.as_ref());

            if self.will_replace(token.as_ref(), &error)
                && !has_new_token
                && error.applied() == Applied::No
            {
                (token, has_new_token) = (self.valid_token(expires_at).await?, true);
                continue;
            }

            if !is_retryable {
                return Err(error.with_time_limit(self.settings.deadline));
            }
            round
                .record(&error, count)
                .map_err(|unusable| unusable.after(Some(&error)))?;

            attempt_limit.record(&error);
            attempt += 1;
            // Try the next address immediately, and back off only after a full round.
            if attempt % count == 0 {
                let round = u32::try_from(attempt / count - 1).unwrap_or(u32::MAX);
                let next = Instant::now() + backoff(round);
                if next >= retry_cutoff {
                    let limit = start.elapsed().max(window).min(self.settings.deadline);
                    return Err(error.with_time_limit(limit));
                }
                sleep_until(next).await;
            }
            last_failure = Some(error);
        }
    }

    /// Sends the probes that must precede a call to `node`, and waits up to `limit` for each.
    async fn prepare(
        &self,
        node: &Node,
        idempotency: Idempotency,
        limit: Duration,
        deadline: Instant,
    ) -> Result<(), Error> {
        match idempotency {
            Idempotency::Repeatable => node.ready(limit).await?,
            Idempotency::Slow | Idempotency::Once => node.ready_for_write(limit, deadline).await?,
        }

        let remaining = deadline.saturating_duration_since(Instant::now());
        self.check_namespace_support(node, limit.min(remaining))
            .await
    }

    /// Returns the token that a call would send now.
    pub(crate) fn token(&self) -> Option<Arc<Secret>> {
        self.settings.token.as_ref().map(TokenSource::current)
    }

    /// Like [`Self::token`], but waits until `deadline` while the client's session logs in again.
    pub(crate) async fn valid_token(
        &self,
        deadline: Instant,
    ) -> Result<Option<Arc<Secret>>, Error> {
        if let Some(TokenSource::Session(session)) = &self.settings.token {
            session.wait_for_login(deadline).await?;
        }
        Ok(self.token())
    }

    /// Returns whether `error` rejects `token`, and the client's session obtains another one.
    pub(crate) fn will_replace(&self, token: Option<&Arc<Secret>>, error: &Error) -> bool {
        match (&self.settings.token, token) {
            (Some(TokenSource::Session(session)), Some(token)) => {
                // Outside its namespace, even a valid token is rejected as invalid.
                session.is_usable_in(&self.settings.namespace) && session.will_replace(token, error)
            }
            _ => false,
        }
    }

    /// Returns the time limit of a call, including retries.
    pub(crate) fn deadline(&self) -> Duration {
        self.settings.deadline
    }

    /// Returns the limit of a call's first attempt.
    pub(crate) fn attempt_limit(&self) -> AttemptLimit {
        AttemptLimit::new(self.settings.read_attempt)
    }

    /// Moves to the next address if `error` occurred at the preferred one. The check ensures that
    /// several tasks that fail on the same node advance the index only once, instead of rotating
    /// back to that node.
    pub(crate) fn fail_over_after(&self, error: &Error) {
        self.redial_after(error);
        let next = |index: usize| {
            let address = self.nodes.get(index)?.address.as_str();
            (Some(address) == error.address()).then(|| (index + 1) % self.nodes.len())
        };
        let _ = self
            .preferred
            .try_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }

    /// Replaces the connection on which `error` occurred, if a new one may reach a better node.
    fn redial_after(&self, error: &Error) {
        let min_age = if error.kind() == ErrorKind::Deadline {
            // A short deadline must not abort every attempt to connect.
            self.settings.connect_timeout
        } else if self.nodes.len() == 1 && is_node_unavailable(error) {
            Duration::from_millis(REDIAL_AGE_MS_MIN)
        } else {
            return;
        };
        if let Some(node) = self.failed_node(error) {
            node.redial(min_age);
        }
    }

    fn failed_node(&self, error: &Error) -> Option<Arc<Node>> {
        let mut addresses = self.addresses();
        self.node(addresses.position(|address| Some(address) == error.address())?)
    }

    /// Returns whether `error` occurred at an address that is reached through gRPC-Web.
    pub(crate) fn used_fallback(&self, error: &Error) -> bool {
        let node = self.failed_node(error);
        node.is_some_and(|node| node.transport().is_fallback())
    }

    /// Makes the next call or stream start at the next address.
    pub(crate) fn prefer_next(&self) {
        let next = (self.preferred.load(Ordering::Relaxed) + 1) % self.nodes.len().max(1);
        self.preferred.store(next, Ordering::Relaxed);
    }

    /// Opens a stream at the preferred node, and returns it with that node's address. Only the
    /// opening has a deadline.
    pub(crate) async fn open_stream<A, F, R>(
        &self,
        limit: &AttemptLimit,
        open: F,
    ) -> Result<(A, String), Error>
    where
        F: FnOnce(Transport, StreamMetadata) -> R,
        R: Future<Output = Result<Response<A>, Status>>,
    {
        let index = self.preferred.load(Ordering::Relaxed) % self.nodes.len().max(1);
        let Some(node) = self.node(index) else {
            return Err(Error::config("no server address is configured"));
        };

        let start = Instant::now();
        let probe_limit = limit.get().min(self.settings.deadline);
        let expires_at = start + self.settings.deadline;
        self.prepare(&node, Idempotency::Repeatable, probe_limit, expires_at)
            .await?;

        let remaining = self.settings.deadline.saturating_sub(start.elapsed());
        let attempt_timeout = limit.get().min(remaining);
        let opening = open(node.transport(), self.stream_metadata());
        let opening = node.attempt(opening);
        match timeout(attempt_timeout, opening).await {
            Ok(Ok(response)) => Ok((response.into_inner(), node.address.clone())),
            Ok(Err(status)) => Err(Error::from_status(&status, &node.address)),
            Err(_) => Err(Error::deadline(attempt_timeout, &node.address)),
        }
    }

    /// Returns the server's log ID of the last successful request made through this client or a
    /// clone. Requires [`Builder::record_request_ids`](crate::Builder::record_request_ids).
    pub fn last_request_id(&self) -> Option<String> {
        let slot = self.settings.request_id.as_ref()?;
        slot.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn record_request_id<A>(&self, response: &Response<A>) {
        let Some(slot) = &self.settings.request_id else {
            return;
        };
        let id = response.metadata().get(REQUEST_ID);
        let id = id.and_then(|id| id.to_str().ok()).map(str::to_owned);
        *slot.lock().unwrap_or_else(PoisonError::into_inner) = id;
    }
}

/// A pending encoded response.
pub(crate) type ResponseFuture<'a> =
    Pin<Box<dyn Future<Output = Result<Bytes, Error>> + Send + 'a>>;

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("addresses", &self.addresses().collect::<Vec<_>>())
            .field("namespace", &self.namespace())
            .field("token", &self.token())
            .field("deadline", &self.settings.deadline)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
