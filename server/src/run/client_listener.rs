//! A running client listener whose limits can be changed. New connections use the new limits, and
//! existing ones are drained so that their clients reconnect.

use tenure_edge::{
    config::ListenAddress,
    limits::EdgeLimits,
    listen::{BoxedService, ClientListener, Edge, TlsReload, serve_clients},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::api::ApiRouter;

/// One configured client listener.
pub(super) struct RunningListener {
    /// The address as configured, so port 0 stays 0.
    pub address: ListenAddress,
    listener: ClientListener,
    router: ApiRouter,
    edge: Edge,
    /// Stops the current accept loop.
    stop_accepting: CancellationToken,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl RunningListener {
    /// Wraps a bound listener. Connections wait in its backlog until [`Self::start`].
    pub fn new(
        address: ListenAddress,
        listener: ClientListener,
        router: ApiRouter,
        edge: Edge,
        stop: CancellationToken,
    ) -> Self {
        Self {
            address,
            stop_accepting: stop.child_token(),
            stop,
            listener,
            router,
            edge,
            tasks: TaskTracker::new(),
        }
    }

    /// Serves clients until `stop` is cancelled.
    pub fn start(&mut self) -> std::io::Result<()> {
        self.serve_with(self.listener.limits().clone())
    }

    /// Returns the handle for reloading the certificate, or `None` if TLS is disabled.
    pub fn tls(&self) -> Option<TlsReload> {
        self.listener.tls_reload()
    }

    /// Applies new limits, if they differ from the current ones.
    pub fn set_limits(&mut self, limits: &EdgeLimits) -> std::io::Result<()> {
        if self.listener.limits() == limits {
            return Ok(());
        }
        self.listener = self.listener.try_clone_with_limits(limits.clone())?;
        self.serve_with(limits.clone())
    }

    fn serve_with(&mut self, limits: EdgeLimits) -> std::io::Result<()> {
        let listener = self.listener.try_clone_with_limits(limits)?;
        let stop_accepting = self.stop.child_token();
        let serve = serve_clients(
            listener,
            BoxedService::new(self.router.clone()),
            self.edge.clone(),
            stop_accepting.clone(),
        );
        self.tasks.spawn(async move {
            let drained = serve.await;
            tracing::info!(
                connections_force_closed = drained.force_closed,
                "client listener stopped"
            );
        });
        // Stop the old accept loop only now, so that connections are always accepted.
        std::mem::replace(&mut self.stop_accepting, stop_accepting).cancel();
        Ok(())
    }

    /// Releases the socket, so that new connections are refused once serving stops. Returns a
    /// tracker that completes when the last connection closes.
    pub fn close(self) -> TaskTracker {
        self.tasks.close();
        self.tasks
    }
}
