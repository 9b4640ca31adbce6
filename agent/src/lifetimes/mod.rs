//! Renews tokens and leases over one stream per namespace, and reports when one expires or is
//! revoked, directly or through its parent. The client's [`Renewer`] does the renewing, and watch
//! streams report revocations.
//!
//! Each lease is renewed once after the watch on its token has started. That renewal detects a
//! revocation that happened before the watch began.

mod namespace;
mod roster;
mod watches;

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tenure_client::{Error, Renewable, RenewalEvent, Renewer, Secret};
use tokio::sync::watch;

pub use tenure_client::LeaseTerms;

use self::namespace::{NamespaceStreams, Shared, WatchScope};
use crate::{
    limits::{LIFETIMES_WATCH_WAIT_MS, WATCHED_NAMESPACES_MAX},
    session::{Clients, Sessions},
};

/// The error reason in a namespace that is being deleted. Its tokens and leases are revoked.
const NAMESPACE_CLOSING: &str = "NAMESPACE_CLOSING";

/// A shared handle that renews tokens and leases until its last clone is dropped. Namespaces are
/// paths such as `shop/eu/`, and the root's is empty.
#[derive(Clone)]
pub struct Lifetimes(Arc<Inner>);

/// Why a token or lease is not renewed.
#[derive(Debug, thiserror::Error)]
pub enum TrackError {
    /// The lease's token is not tracked.
    #[error("the lease's token is not tracked")]
    UnknownToken,
    /// Too many tokens and leases are tracked, or the namespace is malformed.
    #[error(transparent)]
    Client(#[from] Error),
}

struct Inner {
    clients: Clients,
    sessions: Sessions,
    tracked: Mutex<Tracked>,
    /// Notified when streams are opened or closed.
    stream_changes: watch::Sender<()>,
}

/// A namespace's streams stay open while a token or lease refers to them.
#[derive(Default)]
struct Tracked {
    tokens: HashMap<String, (Secret, Arc<NamespaceStreams>)>,
    leases: HashMap<String, Arc<NamespaceStreams>>,
    streams: BTreeMap<WatchScope, Weak<NamespaceStreams>>,
}

impl Tracked {
    fn find_streams(&self, scope: &WatchScope) -> Option<Arc<NamespaceStreams>> {
        self.streams.get(scope)?.upgrade()
    }

    fn open_streams(&self) -> impl Iterator<Item = Arc<NamespaceStreams>> {
        self.streams.values().filter_map(Weak::upgrade)
    }
}

impl Lifetimes {
    /// Creates an empty set. Streams use the newest of `clients` with the session's token or,
    /// without a session in their namespace, one of the tracked tokens.
    pub fn new(clients: Clients, sessions: Sessions) -> Self {
        Self(Arc::new(Inner {
            clients,
            sessions,
            tracked: Mutex::default(),
            stream_changes: watch::Sender::default(),
        }))
    }

    /// Returns whether a token of `namespace`, or a lease there of the token with the accessor
    /// `owner`, can be watched within the limit of namespaces.
    pub fn can_watch(&self, namespace: &str, owner: Option<&str>) -> bool {
        let tracked = self.tracked();
        let scope = match owner.and_then(|accessor| tracked.tokens.get(accessor)) {
            Some((_, home)) => WatchScope::new(&home.shared.scope.token_namespace, namespace),
            None => WatchScope::new(namespace, namespace),
        };

        namespace.is_empty()
            || tracked.find_streams(&scope).is_some()
            || tracked.open_streams().count() < WATCHED_NAMESPACES_MAX
    }

    /// Starts renewing a token of `namespace`. A batch token has no accessor, so pass any unique
    /// name. Does nothing if the token is already tracked. To only watch a token that is renewed
    /// elsewhere, pass non-renewable terms without a TTL. Must be called inside a Tokio runtime.
    ///
    /// # Errors
    /// See [`TrackError`].
    pub fn track_token(
        &self,
        namespace: &str,
        token: &Secret,
        accessor: &str,
        terms: LeaseTerms,
    ) -> Result<(), TrackError> {
        let mut tracked = self.tracked();
        if tracked.tokens.contains_key(accessor) {
            return Ok(());
        }

        let streams = self.open(&mut tracked, WatchScope::new(namespace, namespace))?;
        streams
            .shared
            .renewer
            .keep_token(accessor, token.clone(), terms)?;
        streams.shared.roster.add(accessor, token.clone());

        tracked
            .tokens
            .insert(accessor.to_owned(), (token.clone(), streams));
        Ok(())
    }

    /// Starts renewing a lease in `namespace` that belongs to the tracked token with this accessor.
    ///
    /// # Errors
    /// See [`TrackError`].
    pub fn track_lease(
        &self,
        namespace: &str,
        accessor: &str,
        lease_id: &str,
        terms: LeaseTerms,
    ) -> Result<(), TrackError> {
        let mut tracked = self.tracked();
        let owner = tracked.tokens.get(accessor).cloned();
        let (token, home) = owner.ok_or(TrackError::UnknownToken)?;

        let token_namespace = &home.shared.scope.token_namespace;
        // A watch outside the token's namespace would report the token as invalid.
        let streams = if namespace.starts_with(token_namespace) {
            self.open(&mut tracked, WatchScope::new(token_namespace, namespace))?
        } else {
            home
        };

        let Shared {
            renewer, roster, ..
        } = &*streams.shared;
        let was_watched = roster.is_watched(accessor);
        let first_renewal_delay = if was_watched {
            Duration::ZERO
        } else {
            // This is only an upper bound: the lease is renewed as soon as the watch on its token
            // starts.
            Duration::from_millis(LIFETIMES_WATCH_WAIT_MS)
        };

        renewer.keep_lease_of(
            accessor,
            lease_id,
            terms,
            Instant::now() + first_renewal_delay,
        )?;
        if !roster.contains(accessor) {
            roster.add(accessor, token);
        } else if !was_watched && roster.is_watched(accessor) {
            // The token's watch started concurrently and did not trigger this lease's renewal.
            renewer.renew_leases_of(accessor);
        }

        tracked.leases.insert(lease_id.to_owned(), streams);
        Ok(())
    }

    /// Stops renewing a token and its leases, which then expire normally. Each lease keeps its
    /// namespace's streams open until it is forgotten too.
    pub fn forget_token(&self, accessor: &str) {
        let mut tracked = self.tracked();
        let Some((_, home)) = tracked.tokens.remove(accessor) else {
            return;
        };

        for streams in tracked.open_streams() {
            streams.shared.roster.remove(accessor);
        }
        self.release(home, &Renewable::NamedToken(accessor.to_owned()));
    }

    /// Stops renewing a lease, which then expires normally.
    pub fn forget_lease(&self, lease_id: &str) {
        let mut tracked = self.tracked();
        if let Some(streams) = tracked.leases.remove(lease_id) {
            self.release(streams, &Renewable::Lease(lease_id.to_owned()));
        }
    }

    /// Returns the next event. When a token becomes invalid, each of its leases gets an event too.
    /// Only the latest event per token or lease is buffered. Cancel safe.
    pub async fn next(&self) -> (Renewable, RenewalEvent) {
        let (renewable, mut event) = self.next_from_any_renewer().await;

        if let (Renewable::Lease(_), RenewalEvent::Failing { error, .. }) = (&renewable, &event)
            && error.reason() == Some(NAMESPACE_CLOSING)
        {
            let reason = NAMESPACE_CLOSING.to_owned();
            event = RenewalEvent::Gone { reason };
        }

        match (&renewable, &event) {
            (Renewable::NamedToken(accessor), RenewalEvent::Gone { .. }) => {
                self.forget_token(accessor)
            }
            (Renewable::Lease(id), RenewalEvent::Gone { .. }) => self.forget_lease(id),
            _ => {}
        }

        (renewable, event)
    }

    async fn next_from_any_renewer(&self) -> (Renewable, RenewalEvent) {
        loop {
            let mut changes = self.0.stream_changes.subscribe();
            let renewers = self.renewers();
            let mut events = FuturesUnordered::new();
            for renewer in &renewers {
                events.push(renewer.next());
            }

            tokio::select! {
                Some(event) = events.next() => return event,
                _ = changes.changed() => {}
            }
        }
    }

    fn renewers(&self) -> Vec<Arc<Renewer>> {
        let tracked = self.tracked();
        let streams = tracked.open_streams();
        streams
            .map(|streams| Arc::clone(&streams.shared.renewer))
            .collect()
    }

    /// Returns a scope's streams, and opens them if necessary.
    fn open(
        &self,
        tracked: &mut Tracked,
        scope: WatchScope,
    ) -> Result<Arc<NamespaceStreams>, Error> {
        if let Some(streams) = tracked.find_streams(&scope) {
            return Ok(streams);
        }

        let Inner {
            clients, sessions, ..
        } = &*self.0;
        let sibling = tracked
            .open_streams()
            .find(|other| other.shared.scope.token_namespace == scope.token_namespace);
        let renewer = match sibling {
            Some(sibling) => Arc::clone(&sibling.shared.renewer),
            None => {
                let client = clients.borrow().without_token();
                Arc::new(client.with_namespace(&scope.token_namespace)?.renewer())
            }
        };

        let streams =
            NamespaceStreams::start(scope.clone(), renewer, clients.clone(), sessions.clone());
        let streams = Arc::new(streams);

        tracked.streams.retain(|_, other| other.strong_count() > 0);
        tracked.streams.insert(scope, Arc::downgrade(&streams));
        self.0.stream_changes.send_replace(());
        Ok(streams)
    }

    /// Stops renewing a token or lease, and closes its streams if nothing else uses them.
    fn release(&self, streams: Arc<NamespaceStreams>, renewable: &Renewable) {
        streams.shared.renewer.forget(renewable);

        if Arc::into_inner(streams).is_some() {
            self.0.stream_changes.send_replace(());
        }
    }

    fn tracked(&self) -> MutexGuard<'_, Tracked> {
        self.0
            .tracked
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Lifetimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lifetimes")
            .field("renewers", &self.renewers())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::unreachable_client;

    #[tokio::test]
    async fn a_namespace_counts_against_the_limit_only_while_it_is_used() {
        let clients = watch::channel(unreachable_client()).1;
        let lifetimes = Lifetimes::new(clients, watch::channel(None).1);
        let terms = LeaseTerms {
            asked_at: Instant::now(),
            life: Some(Duration::from_secs(3600)),
            renewable: true,
        };

        lifetimes
            .track_token("", &Secret::new("t"), "a", terms)
            .unwrap();
        for index in 1..WATCHED_NAMESPACES_MAX {
            let name = format!("n{index}/");
            lifetimes.track_lease(&name, "a", &name, terms).unwrap();
        }

        assert!(lifetimes.can_watch("n1/", Some("a")));
        assert!(!lifetimes.can_watch("other/", Some("a")));

        lifetimes.forget_lease("n1/");
        assert!(lifetimes.can_watch("other/", Some("a")));
    }
}
