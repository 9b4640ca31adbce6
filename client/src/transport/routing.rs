//! Remembers the route to an address, and shares its negotiation between calls.
//!
//! A negotiation runs in its own task, so that it can outlast an attempt at a slow server. While
//! calls are waiting, another one starts at intervals, because a proxy may have sent a probe to a
//! hung node. The first to finish ends the others.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tonic::Status;

use super::{Transport, failure::not_sent, negotiate::Route};
use crate::limits::{NEGOTIATION_INTERVAL_MS, NEGOTIATION_MS_MAX};

/// Its receivers are notified only when a negotiation finishes.
pub(super) type Routing = watch::Sender<RoutingState>;

#[derive(Default)]
pub(super) struct RoutingState {
    /// The result of the last negotiation, for the calls that waited for it.
    outcome: Option<Result<Route, Status>>,
    /// Whether a request has failed since then.
    is_suspect: bool,
    /// When the newest negotiation in progress started.
    started_at: Option<Instant>,
    /// When the connections were last replaced, if that was after the last result.
    reconnected_at: Option<Instant>,
}

impl RoutingState {
    pub(super) fn last_route(&self) -> Option<&Route> {
        self.outcome.as_ref()?.as_ref().ok()
    }

    pub(super) fn current_route(&self) -> Option<Route> {
        let route = self.last_route()?;
        (route.is_current() && !self.is_suspect).then(|| route.clone())
    }
}

impl Transport {
    pub(super) async fn route(&self) -> Result<Route, Status> {
        let mut finished = self.0.routing.subscribe();
        if let Some(route) = finished.borrow().current_route() {
            return Ok(route);
        }

        let interval = Duration::from_millis(NEGOTIATION_INTERVAL_MS);
        loop {
            self.start_negotiation_if_due(interval);

            if timeout(interval, finished.changed()).await.is_ok()
                && let Some(outcome) = finished.borrow().outcome.clone()
            {
                return outcome.map_err(not_sent);
            }
        }
    }

    /// Makes the next request start with a probe, because the proxy may be down or have changed.
    pub(crate) fn forget_route(&self) {
        self.update_silently(|state| state.is_suspect = true);
    }

    /// Lets a negotiation start at once, because those in progress use an abandoned connection.
    pub(super) fn allow_negotiation(&self) {
        self.update_silently(|state| {
            state.started_at = None;
            state.reconnected_at = Some(Instant::now());
        });
    }

    /// Skips the negotiation, for tests that open no socket.
    #[cfg(test)]
    pub(crate) fn assume_grpc(&self) {
        self.finish_negotiation(Ok(Route::direct()));
    }

    fn start_negotiation_if_due(&self, interval: Duration) {
        self.update_silently(|state| {
            let is_due = state.started_at.is_none_or(|at| at.elapsed() >= interval);
            if is_due && state.current_route().is_none() {
                state.started_at = Some(Instant::now());
                tokio::spawn(self.clone().run_negotiation(self.0.routing.subscribe()));
            }
        });
    }

    async fn run_negotiation(self, mut finished: watch::Receiver<RoutingState>) {
        let started_at = Instant::now();
        let outcome = tokio::select! {
            biased;
            _ = finished.changed() => return,
            () = sleep(Duration::from_millis(NEGOTIATION_MS_MAX)) => return,
            outcome = self.negotiate() => outcome,
        };

        // A failure of an abandoned connection says nothing about its replacement.
        let is_abandoned = finished.borrow().reconnected_at > Some(started_at);
        if outcome.is_ok() || !is_abandoned {
            self.finish_negotiation(outcome);
        }
    }

    fn finish_negotiation(&self, outcome: Result<Route, Status>) {
        self.0.routing.send_replace(RoutingState {
            outcome: Some(outcome),
            ..RoutingState::default()
        });
    }

    fn update_silently(&self, update: impl FnOnce(&mut RoutingState)) {
        self.0.routing.send_if_modified(|state| {
            update(state);
            false
        });
    }
}
