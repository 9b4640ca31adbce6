//! Connects the cache to `Lifetimes`, the task that renews tokens and leases and watches for their
//! revocation. Cached entries are renewed, and are evicted when they expire or are revoked anywhere
//! in the cluster.

use std::sync::Arc;

use tenure_client::{LeaseTerms, Renewable, RenewalEvent, Secret};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::response::{LeaseInfo, Leased};
use super::store::{CachedCredential, RemovedEntry};
use super::{Cache, CacheableRequest, Key, LOG};
use crate::session::{Session, Sessions};

/// Prefix of the synthetic accessors of auto-auth batch tokens, which have no real one. Each token
/// gets its own, so that one token's leases are not renewed with the next token.
const BATCH_ACCESSOR_PREFIX: &str = "auto-auth";

impl Cache {
    /// Registers the auto-auth token, on which cached leases depend, and returns its real or
    /// synthetic accessor.
    pub fn track_session(&self, session: &Session) -> String {
        let is_batch = session.accessor.is_empty();
        let accessor = if is_batch {
            let key = self.request_key(&[b"session", session.token.expose().as_bytes()]);
            format!("{BATCH_ACCESSOR_PREFIX}-{key:?}")
        } else {
            session.accessor.clone()
        };
        let terms = LeaseTerms {
            asked_at: std::time::Instant::now(),
            life: None,
            renewable: !is_batch,
        };
        let namespace = session.client.namespace();
        let tracked = self
            .lifetimes
            .track_token(namespace, &session.token, &accessor, terms);
        if let Err(error) = tracked {
            debug!(target: LOG, %error, "failed to track the auto-auth token");
        }
        accessor
    }

    /// Returns the accessor of a cached token.
    pub fn find_accessor(&self, token: &Secret) -> Option<String> {
        let token_hash = self.keys.for_token(token);
        self.store().find_accessor(&token_hash)
    }

    /// Returns whether the revocation of a lease or token in `namespace` can be watched. `caller` is
    /// the accessor of the request's token.
    pub fn can_watch(&self, leased: &Leased, namespace: &str, caller: Option<&str>) -> bool {
        let owner = caller.filter(|_| matches!(leased, Leased::Lease { .. }));
        self.lifetimes.can_watch(namespace, owner)
    }

    /// Starts renewing the lease or token in a response.
    pub(super) fn start_renewing(
        &self,
        request: &CacheableRequest<'_>,
        key: &Key,
        info: &LeaseInfo,
    ) {
        let terms = LeaseTerms {
            asked_at: request.requested_at.into_std(),
            life: Some(info.ttl),
            renewable: info.renewable,
        };
        let path = request.path;
        let method = request.method;

        let tracked = match (&info.leased, &request.accessor) {
            (
                Leased::Token {
                    token, accessor, ..
                },
                _,
            ) => self
                .lifetimes
                .track_token(request.namespace, token, accessor, terms),
            (Leased::Lease { id }, Some(accessor)) => {
                self.lifetimes
                    .track_lease(request.namespace, accessor, id, terms)
            }
            (Leased::Lease { .. }, None) => return,
        };

        match tracked {
            Ok(()) => debug!(target: LOG, path, method, "initiating renewal"),
            // The revocation of an untracked lease or token would go unnoticed, so the response
            // must not be served from the cache.
            Err(error) => {
                debug!(target: LOG, path, method, %error, "failed to track the lease or token; not caching it");
                let removed: Vec<RemovedEntry> = self.store().remove(key).into_iter().collect();
                self.finish_eviction(&removed, "unfollowed");
            }
        }
    }

    /// Stops renewing removed entries.
    pub(super) fn stop_renewing(&self, removed: &[RemovedEntry]) {
        for (_, entry) in removed {
            match &entry.credential {
                CachedCredential::Lease(id) => self.lifetimes.forget_lease(id),
                CachedCredential::Token(_, accessor) => self.lifetimes.forget_token(accessor),
            }
        }
    }

    /// Registers each new auto-auth token, until `stop` is cancelled.
    pub async fn follow_sessions(self: Arc<Self>, mut sessions: Sessions, stop: CancellationToken) {
        loop {
            let session = sessions.borrow_and_update().clone();
            if let Some(session) = session {
                debug!(target: LOG, "storing auto-auth token into the cache");
                self.track_session(&session);
            }
            let changed = stop.run_until_cancelled(sessions.changed()).await;
            if !matches!(changed, Some(Ok(()))) {
                return;
            }
        }
    }

    /// Applies renewal and revocation events to the cache, until `stop` is cancelled.
    pub async fn process_events(self: Arc<Self>, stop: CancellationToken) {
        while let Some((renewable, event)) = stop.run_until_cancelled(self.lifetimes.next()).await {
            self.handle_event(&renewable, event);
        }
    }

    fn handle_event(&self, renewable: &Renewable, event: RenewalEvent) {
        match event {
            RenewalEvent::Renewed { ends_at, .. } | RenewalEvent::ReachedMax { ends_at } => {
                self.on_renewed(renewable, ends_at.into())
            }
            RenewalEvent::Failing { error, .. } => {
                debug!(target: LOG, %error, "renewal failed; retrying");
            }
            RenewalEvent::Gone { reason } => self.on_terminated(renewable, &reason),
            _ => {}
        }
    }

    fn on_renewed(&self, renewable: &Renewable, expires_at: Instant) {
        let mut store = self.store();
        let key = match renewable {
            Renewable::Lease(id) => store.key_by_lease(id),
            Renewable::NamedToken(accessor) => store.key_by_accessor(accessor),
            Renewable::Token => None,
        };
        let entry = key.and_then(|key| store.set_expiry(&key, expires_at));
        let path = entry.map(|entry| Arc::clone(&entry.path));
        drop(store);
        let Some(path) = path.as_deref() else { return };
        debug!(target: LOG, path, "secret renewed");
        if matches!(renewable, Renewable::NamedToken(_)) {
            debug!(target: LOG, path, "renewal received; updating cache");
        }
    }

    fn on_terminated(&self, renewable: &Renewable, reason: &str) {
        let removed = match renewable {
            Renewable::Lease(id) => self.store().remove_lease(id),
            Renewable::NamedToken(accessor) => {
                // The token may have been revoked without its children. Revoked children get their
                // own events.
                let mut store = self.store();
                let token = store.token_by_accessor(accessor);
                token.map_or_else(Vec::new, |token| store.remove_orphaning(&token))
            }
            Renewable::Token => return,
        };
        if !removed.is_empty() {
            debug!(target: LOG, reason, "expired or revoked in the cluster");
        }
        self.finish_eviction(&removed, "ended");
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use http::{HeaderMap, StatusCode};
    use tenure_client::Relayed;
    use tenure_edge::telemetry::Metrics;
    use tokio::sync::watch;

    use super::super::response::TtlLocation;
    use super::*;
    use crate::lifetimes::Lifetimes;
    use crate::testing::unreachable_client;

    fn cache() -> Cache {
        let (clients, sessions) = (
            watch::channel(unreachable_client()).1,
            watch::channel(None).1,
        );
        Cache::new(&Metrics::new(), Lifetimes::new(clients, sessions)).unwrap()
    }

    /// Caches a token, optionally as a child of `parent`.
    fn cache_token(cache: &Cache, request: &str, token: &str, parent: Option<&Secret>) {
        let request_info = CacheableRequest {
            key: cache.request_key(&[request.as_bytes()]),
            is_reusable: true,
            is_grant: false,
            namespace: "",
            path: "/v1/auth/token/create",
            method: "POST",
            token: parent,
            accessor: None,
            requested_at: Instant::now(),
        };
        let response = Relayed {
            status: StatusCode::OK,
            headers: HeaderMap::new(),
            body: Bytes::from_static(b"1"),
            trailers: None,
            rest: None,
        };
        let leased = Leased::Token {
            token: Secret::new(token),
            accessor: token.to_owned(),
            is_orphan: false,
        };
        let info = LeaseInfo {
            leased,
            ttl: Duration::from_secs(60),
            renewable: true,
            ttl_location: TtlLocation::Json(0..1),
        };
        cache.store_response(&request_info, &response, info);
    }

    #[tokio::test]
    async fn each_batch_token_gets_its_own_accessor() {
        let cache = cache();
        let name = |token: &str| {
            cache.track_session(&Session {
                secrets_namespace: String::new(),
                is_use_limited: false,
                initial_ttl: None,
                client: unreachable_client(),
                token: Secret::new(token),
                accessor: String::new(),
            })
        };
        assert_eq!(name("hvb.one"), name("hvb.one"));
        assert_ne!(name("hvb.one"), name("hvb.two"));
        assert!(!name("hvb.one").contains("hvb"));
    }

    #[tokio::test]
    async fn children_stay_cached_until_their_own_revocation() {
        let cache = cache();
        let (parent, child) = (Secret::new("parent"), Secret::new("child"));
        cache_token(&cache, "a", "parent", None);
        cache_token(&cache, "b", "child", Some(&parent));
        let terminate = |token: &str| {
            let reason = "INVALID_TOKEN".to_owned();
            cache.handle_event(
                &Renewable::NamedToken(token.to_owned()),
                RenewalEvent::Gone { reason },
            );
        };
        terminate("parent");
        assert!(!cache.contains_token(&parent) && cache.contains_token(&child));
        terminate("child");
        assert!(!cache.contains_token(&child));
    }

    #[tokio::test]
    async fn both_responses_to_identical_requests_are_tracked() {
        let cache = cache();
        cache_token(&cache, "login", "one", None);
        cache_token(&cache, "login", "two", None);
        assert!(
            cache.contains_token(&Secret::new("one")) && cache.contains_token(&Secret::new("two"))
        );
    }
}
