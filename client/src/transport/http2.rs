//! The HTTP/2 connection to an address.
//!
//! A tonic channel reconnects without notice, possibly to an older server. So the check for namespace
//! support first *pins* the channel to its connection. When that closes, the channel's requests fail
//! without being sent, and an unchecked channel replaces it.
//!
//! **Invariant:** a gRPC call in a namespace is sent only on a connection that passed the check.

use std::{
    future::{poll_fn, ready},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::{Request, Response, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use tokio::runtime::Handle;
use tonic::{
    Status,
    body::Body,
    codegen::{Service, StdError},
    transport::{Channel, Endpoint},
};

use super::{
    Endpoints, Socket,
    failure::{ConnectionReplaced, interrupted, not_sent},
    http1::UnixConnector,
};
use crate::namespace::needs_support_check;

pub(super) struct Http2Client {
    dialer: Dialer,
    current: Mutex<(Channel, Arc<ConnectionState>)>,
}

/// The state of one channel's connection. No flag is ever cleared.
#[derive(Default)]
pub(crate) struct ConnectionState {
    is_pinned: AtomicBool,
    is_closed: AtomicBool,
    allows_namespaces: AtomicBool,
}

impl ConnectionState {
    /// Records that the pinned connection passed the check.
    pub(crate) fn allow_namespaces(&self) {
        self.allows_namespaces.store(true, SeqCst);
    }
}

impl Http2Client {
    /// Creates a client that connects on first use. Must be called within a Tokio runtime.
    pub(super) fn new(endpoints: &Endpoints) -> Self {
        let dialer = Dialer {
            endpoint: endpoints.http2.clone(),
            socket: endpoints.http1.socket.clone(),
            connect_timeout: endpoints.http1.connect_timeout,
            runtime: Handle::current(),
        };

        let current = Mutex::new(dialer.new_channel());
        Self { dialer, current }
    }

    /// Prevents the current channel from reconnecting.
    pub(super) fn pin(&self) -> Arc<ConnectionState> {
        let (_, state) = self.current();
        state.is_pinned.store(true, SeqCst);
        state
    }

    pub(super) fn allows_namespaces(&self) -> bool {
        self.current().1.allows_namespaces.load(SeqCst)
    }

    pub(super) async fn send(&self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (mut channel, state) = self.current();
        if !state.allows_namespaces.load(SeqCst) && needs_support_check(&request) {
            return Err(not_sent(ConnectionReplaced));
        }

        let capacity = poll_fn(|cx| Service::<Request<Body>>::poll_ready(&mut channel, cx));
        capacity.await.map_err(not_sent)?;

        channel.call(request).await.map_err(interrupted)
    }

    fn current(&self) -> (Channel, Arc<ConnectionState>) {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.1.is_closed.load(SeqCst) {
            *current = self.dialer.new_channel();
        }

        current.clone()
    }
}

struct Dialer {
    /// The HTTP/2 and TLS settings.
    endpoint: Endpoint,
    socket: Socket,
    connect_timeout: Duration,
    runtime: Handle,
}

impl Dialer {
    fn new_channel(&self) -> (Channel, Arc<ConnectionState>) {
        let _in_runtime = self.runtime.enter();
        let state = Arc::new(ConnectionState::default());

        if let Socket::Unix(path) = &self.socket {
            let connector = PinningConnector::new(UnixConnector(path.clone()), &state);
            return (self.endpoint.connect_with_connector_lazy(connector), state);
        }

        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(self.connect_timeout));

        let connector = PinningConnector::new(tcp, &state);
        (self.endpoint.connect_with_connector_lazy(connector), state)
    }
}

/// A connector that does not reconnect a pinned channel.
struct PinningConnector<C> {
    inner: C,
    state: Arc<ConnectionState>,
    has_dialed: bool,
}

impl<C> PinningConnector<C> {
    fn new(inner: C, state: &Arc<ConnectionState>) -> Self {
        Self {
            inner,
            state: Arc::clone(state),
            has_dialed: false,
        }
    }
}

impl<C> Service<Uri> for PinningConnector<C>
where
    C: Service<Uri>,
    C::Response: Send + 'static,
    C::Error: Into<StdError>,
    C::Future: Send + 'static,
{
    type Response = C::Response;
    type Error = StdError;
    type Future = BoxFuture<'static, Result<C::Response, StdError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        self.inner.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        if self.has_dialed && self.state.is_pinned.load(SeqCst) {
            self.state.is_closed.store(true, SeqCst);
            return Box::pin(ready(Err(StdError::from(ConnectionReplaced))));
        }

        self.has_dialed = true;
        let connecting = self.inner.call(uri);
        Box::pin(async move { connecting.await.map_err(Into::into) })
    }
}
