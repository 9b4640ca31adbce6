//! Reads the secrets of `tenure run`, and publishes them as the program's variables.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;

use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;

use super::bindings::Bindings;
use super::child::Variables;
use super::config::Settings;
use super::fetch::Upstream;
use super::language::FetchedValues;
use super::response::lease_or_accessor;
use super::store::{FetchEvent, Store};
use super::watcher::Watcher;
use crate::session::Sessions;
use crate::wait::until;

const LOG: &str = "tenure_agent::run";

/// Why the program cannot start.
pub(crate) enum EnvironmentError {
    /// A secret could not be read.
    Read(String),
    /// A secret cannot be turned into the requested variables.
    Invalid(String),
}

/// The source of a program's variables.
pub(crate) struct EnvironmentSource<U> {
    pub bindings: Bindings,
    pub upstream: U,
    pub sessions: Sessions,
    /// Reports the leases that expired or were revoked.
    pub terminations: broadcast::Receiver<Arc<str>>,
    /// Whether to publish changes. Otherwise each secret is read once.
    pub follows_changes: bool,
    pub variables: watch::Sender<Option<Variables>>,
}

impl<U: Upstream> EnvironmentSource<U> {
    /// Runs until the future is dropped.
    ///
    /// # Errors
    /// Fails only before the first variables are published. After that, a failure is logged and the
    /// program keeps its variables.
    pub async fn run(mut self) -> Result<Infallible, EnvironmentError> {
        if self.sessions.wait_for(Option::is_some).await.is_err() {
            return pending().await;
        }
        let mut session = self.sessions.borrow_and_update().clone();
        let queries = self.bindings.queries();
        let mut store = Store::new(self.upstream.clone(), Settings::default());
        store.watcher = (self.follows_changes).then(|| Watcher::new(self.sessions.clone()));
        store.set_tracked_queries(&queries, Instant::now());
        while self.follows_changes || !self.has_published() {
            let next_fetch = store.start_due_fetches(Instant::now());
            tokio::select! {
                event = store.next_event() => match event {
                    FetchEvent::Changed(_) if queries.iter().all(|query| store.has_value(query)) => {
                        self.publish(&store)?;
                    }
                    FetchEvent::Failed(query, _, problem) if self.has_published() => {
                        tracing::warn!(target: LOG, "{query}: {problem}; the program keeps its variables");
                    }
                    FetchEvent::Failed(query, _, problem) => {
                        return Err(EnvironmentError::Read(format!("{query}: {problem}")));
                    }
                    FetchEvent::Changed(_) | FetchEvent::Unchanged => {}
                },
                Ok(()) = self.sessions.changed() => {
                    let old = std::mem::replace(&mut session, self.sessions.borrow().clone());
                    if let Some(new) = &session && old.is_none_or(|old| !old.has_same_token(new)) {
                        store.refresh(Instant::now());
                    }
                }
                // The upstream holds the sender, so an error means that events were missed.
                lease = self.terminations.recv() => match lease {
                    Ok(lease) => store.lease_terminated(&lease, Instant::now()),
                    Err(_) => store.refresh(Instant::now()),
                },
                () = until(next_fetch) => {}
            }
        }
        self.report_terminations(&store.fetched_values()).await;
        pending().await
    }

    fn has_published(&self) -> bool {
        self.variables.borrow().is_some()
    }

    fn publish(&self, store: &Store<U>) -> Result<(), EnvironmentError> {
        match self.bindings.variables(&store.fetched_values()) {
            Ok(variables) if self.variables.borrow().as_ref() == Some(&variables) => {}
            Ok(variables) => drop(self.variables.send_replace(Some(variables))),
            Err(problem) if self.has_published() => {
                tracing::warn!(target: LOG, "{problem}; the program keeps its variables");
            }
            Err(problem) => return Err(EnvironmentError::Invalid(problem)),
        }
        Ok(())
    }

    /// Warns when a credential that will not be replaced becomes invalid.
    async fn report_terminations(&mut self, values: &FetchedValues) {
        loop {
            let lease = match self.terminations.recv().await {
                Ok(lease) => lease,
                Err(RecvError::Lagged(_)) => continue,
                Err(RecvError::Closed) => return,
            };
            for (query, value) in values {
                if lease_or_accessor(value).as_deref() == Some(&*lease) {
                    tracing::warn!(target: LOG, "{query}: the lease expired or was revoked; with -restart, the program would get a new one");
                }
            }
        }
    }
}
