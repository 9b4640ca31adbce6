//! Connections that switch from HTTP/1.1 to another protocol. The new protocol runs in the
//! connection's own task, never in a separate one, so that the listener's connection limit, maximum
//! age, shedding and shutdown still apply.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::future::BoxFuture;
use http::Response;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio_util::sync::CancellationToken;

use super::conn::{CloseReason, IDLE_GRACE, OpenCall};

/// The socket of an upgraded connection.
pub type UpgradedIo = TokioIo<Upgraded>;

type Handler = Box<dyn FnOnce(UpgradedIo, CancellationToken) -> BoxFuture<'static, ()> + Send>;

/// An extension of a 101 response, with the session that follows it. Clones share the session.
#[derive(Clone, Default)]
pub struct Upgrade(Arc<Mutex<Option<Session>>>);

/// The protocol that takes over a connection.
pub(super) struct Session {
    socket: OnUpgrade,
    handler: Handler,
    /// The call that requested the upgrade.
    call: Option<OpenCall>,
}

impl Upgrade {
    /// Creates an upgrade. `socket` comes from the request's extensions. `handler` must return soon
    /// after its token is cancelled, or the connection is closed forcibly.
    pub fn new(
        socket: OnUpgrade,
        handler: impl FnOnce(UpgradedIo, CancellationToken) -> BoxFuture<'static, ()> + Send + 'static,
    ) -> Self {
        Self(Arc::new(Mutex::new(Some(Session {
            socket,
            handler: Box::new(handler),
            call: None,
        }))))
    }

    /// Keeps a call open until the session ends. The connection must not look idle between the
    /// response and the session, because a full listener would preempt it.
    pub(super) fn keep_open(&self, call: Option<OpenCall>) {
        if let Some(session) = self.lock().as_mut() {
            session.call = call;
        }
    }

    /// Moves a response's session here, if it has one.
    pub(super) fn adopt<B>(&self, response: &mut Response<B>) {
        if let Some(upgrade) = response.extensions_mut().remove::<Self>() {
            *self.lock() = upgrade.take();
        }
    }

    pub(super) fn take(&self) -> Option<Session> {
        self.lock().take()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Session>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Session {
    /// Runs the session until it returns. `must_close` asks it to, and `force_close` drops it.
    pub(super) async fn run(
        self,
        must_close: impl Future<Output = ()>,
        force_close: &CancellationToken,
    ) -> CloseReason {
        let _call = self.call;
        let Ok(socket) = self.socket.await else {
            return CloseReason::Closed;
        };
        let closing = CancellationToken::new();
        let overdue = async {
            must_close.await;
            closing.cancel();
            tokio::time::sleep(IDLE_GRACE).await;
        };
        tokio::select! {
            () = (self.handler)(TokioIo::new(socket), closing.clone()) => CloseReason::Closed,
            () = overdue => CloseReason::Forced,
            () = force_close.cancelled() => CloseReason::Forced,
        }
    }
}
