//! Reads the secrets of `tenure run`, and publishes them as the program's variables.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::Instant;

use super::bindings::Bindings;
use super::child::Variables;
use super::config::Settings;
use super::fetch::Upstream;
use super::language::FetchedValues;
use super::response::{lease_or_accessor, lookup};
use super::schedule::earlier;
use super::store::{FetchEvent, Store};
use super::watcher::Watcher;
use crate::limits::RUN_SPLAY_TTL_DIVISOR;
use crate::session::{Session, Sessions};
use crate::wait::until;

const LOG: &str = "tenure_agent::run";

const USE_LIMIT_HINT: &str = "; the token has a use limit, which may be spent: `tenure run` needs \
    one use to start, one for each secret, and more with -restart. Raise num_uses, or set it to 0";

/// Returns a likely cause of a denied read, or an empty string.
fn denial_hint(session: &Session) -> String {
    let namespace = session.client.namespace();

    if !session.secrets_namespace.starts_with(namespace) {
        format!("; the token belongs to the namespace {namespace}, which -namespace selects")
    } else if session.is_use_limited {
        USE_LIMIT_HINT.to_owned()
    } else {
        String::new()
    }
}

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
    /// The longest delay of a restart. It is lowered for short leases.
    pub splay: watch::Sender<Duration>,
    /// Notified if variables that will not be replaced depend on the token.
    pub needs_token: Arc<Notify>,
}

impl<U: Upstream> EnvironmentSource<U> {
    /// Runs until the future is dropped.
    ///
    /// # Errors
    /// Fails only before the first variables are published. After that, a failure is logged and the
    /// program keeps its variables.
    pub async fn run(mut self) -> Result<Infallible, EnvironmentError> {
        let first = self.sessions.wait_for(Option::is_some).await;
        let Some(first) = first.ok().and_then(|first| first.clone()) else {
            return pending().await;
        };
        let mut session = Some(Arc::clone(&first));

        let mut store = Store::new(self.upstream.clone(), Settings::default());
        store.watcher = self
            .follows_changes
            .then(|| Watcher::new(self.sessions.clone()));
        store.set_tracked_queries(&self.bindings.queries(), Instant::now());

        // The time of the first change that has not been published.
        let mut changed_at = None;
        while self.follows_changes || !self.has_published() {
            let now = Instant::now();
            let next_fetch = store.start_due_fetches(now);

            let publish_at = changed_at.map(|changed_at| store.after_batch(changed_at, now));
            if publish_at.is_some_and(|due| due <= now) {
                let is_first = !self.has_published();
                self.publish(&store)?;
                if is_first {
                    self.note_first_values(&store.fetched_values(), &first);
                }

                changed_at = None;
                store.start_batch(now);
                continue;
            }

            tokio::select! {
                event = store.next_event() => match event {
                    FetchEvent::Changed { .. } if store.has_all_values() => {
                        changed_at.get_or_insert_with(Instant::now);
                    }
                    FetchEvent::Failed(query, _, problem) if self.has_published() => {
                        tracing::warn!(target: LOG, "{query}: {problem}; the program keeps its variables");
                    }
                    FetchEvent::Failed(query, _, problem) => {
                        let hint = if problem.starts_with("403") { denial_hint(&first) } else { String::new() };
                        let problem = problem.trim_end();
                        return Err(EnvironmentError::Read(format!("{query}: {problem}{hint}")));
                    }
                    FetchEvent::Changed { .. } | FetchEvent::Polled { .. } | FetchEvent::Unchanged => {}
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
                () = until(earlier(next_fetch, publish_at)) => {}
            }
        }

        self.report_terminations(&store.fetched_values()).await;
        pending().await
    }

    /// Adapts to the first variables: whether they need the token, and how long their leases last.
    fn note_first_values(&self, values: &FetchedValues, session: &Session) {
        let leased = || {
            values
                .values()
                .filter(|value| lease_or_accessor(value).is_some())
        };
        let seconds = leased().filter_map(|value| {
            let ttl = lookup(value, &["LeaseDuration"]).to_string();
            ttl.parse::<u64>().ok().filter(|seconds| *seconds > 0)
        });

        let variables = self.variables.borrow();
        let mut passed = variables.iter().flat_map(Variables::values);
        let depend_on_token =
            leased().next().is_some() || passed.any(|value| value == session.token.expose());

        // The old credential must outlast the delay, and so must its token.
        let token_ttl = session
            .initial_ttl
            .filter(|ttl| depend_on_token && !ttl.is_zero());
        if let Some(ttl) = seconds.map(Duration::from_secs).chain(token_ttl).min() {
            let longest = ttl / RUN_SPLAY_TTL_DIVISOR;
            self.splay.send_modify(|splay| *splay = longest.min(*splay));
        }

        if self.follows_changes || depend_on_token {
            self.needs_token.notify_one();
            if session.is_use_limited {
                tracing::warn!(target: LOG, "the token has a use limit, and renewals and reads count against it; set num_uses to 0");
            }
        }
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
