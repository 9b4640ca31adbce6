//! Caches responses that contain a token or a lease, keyed by the request and its token, for as
//! long as they are valid.
//!
//! The cache must never serve a token or lease that it knows is expired or revoked, and must serve
//! a response only for an identical request with the same token and namespace.

mod key;
mod metrics;
mod prefix;
mod renewal;
pub mod response;
mod single_flight;
mod store;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lru::LruCache;
use tenure_client::{Relayed, Secret};
use tenure_edge::telemetry::Metrics;
use tokio::sync::broadcast;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::debug;

pub use self::key::{Key, KeyHasher, TokenHash};
use self::metrics::CacheMetrics;
use self::prefix::is_issued_under;
use self::response::{CachedResponse, LeaseInfo, Leased, fresh_until};
pub use self::single_flight::{
    FlightGuard, FlightOutcome, FlightRole, SingleFlight, wait_for_outcome,
};
use self::store::{CachedCredential, Entry, RemovedEntry, Store};
use crate::lifetimes::Lifetimes;
use crate::limits::{
    CACHE_BYTES_MAX, CACHE_ENTRIES_MAX, CACHE_SWEEP_MS, LEASE_EVENTS_MAX, RELEASED_GRANTS_MAX,
};

/// The cache's log target, which matches Vault Agent's.
pub const LOG: &str = "tenure_agent::cache::leasecache";

/// What a proxied request revokes.
#[derive(Debug)]
pub enum Revocation {
    /// The request's own token.
    OwnToken,
    /// A token, with its children and leases.
    Token(Secret),
    /// A token and its leases, but not its children.
    Orphaning(Secret),
    /// The token with this accessor.
    Accessor(String),
    /// A lease.
    Lease(String),
    /// The leases under a path, and the tokens issued there.
    Prefix {
        /// The namespace at the start of the request's path.
        namespace: String,
        /// The path in that namespace.
        prefix: String,
    },
    /// All tokens and leases of a deleted namespace. The path is relative to the request's header.
    Namespace(String),
}

/// The entries that a cache-clear request removes.
#[derive(Debug)]
pub enum ClearTarget {
    /// Responses to requests for this path, which starts at the root namespace.
    RequestPath(String),
    /// This lease.
    Lease(String),
    /// This token, with its children and leases.
    Token(Secret),
    /// The token with this accessor.
    Accessor(String),
    /// Everything.
    All,
}

/// A request whose response can be cached.
pub struct CacheableRequest<'a> {
    /// Its cache key.
    pub key: Key,
    /// Whether the response may be served again. If not, it is only tracked.
    pub is_reusable: bool,
    /// Whether it grants a lease. Such a response is only tracked too.
    pub is_grant: bool,
    /// The namespace of the response's lease or token.
    pub namespace: &'a str,
    /// Its path from the root namespace, in a form that is safe to log.
    pub path: &'a str,
    /// Its HTTP method.
    pub method: &'a str,
    /// Its token.
    pub token: Option<&'a Secret>,
    /// That token's accessor.
    pub accessor: Option<String>,
    /// When the request was sent.
    pub requested_at: Instant,
}

/// The lease cache.
pub struct Cache {
    keys: KeyHasher,
    store: Mutex<Store>,
    /// The keys of the granted leases that their clients most recently began to renew.
    released: Mutex<LruCache<Key, ()>>,
    /// Coalesces identical concurrent requests.
    pub single_flight: SingleFlight,
    metrics: CacheMetrics,
    lease_terminations: broadcast::Sender<Arc<str>>,
    lifetimes: Lifetimes,
}

impl Cache {
    /// Creates an empty cache.
    ///
    /// # Errors
    /// The random source failed.
    pub fn new(metrics: &Metrics, lifetimes: Lifetimes) -> std::io::Result<Self> {
        Ok(Self {
            keys: KeyHasher::new()?,
            store: Mutex::new(Store::new(CACHE_ENTRIES_MAX, CACHE_BYTES_MAX)),
            released: Mutex::new(LruCache::new(RELEASED_GRANTS_MAX)),
            single_flight: SingleFlight::default(),
            metrics: CacheMetrics::new(metrics),
            lifetimes,
            lease_terminations: broadcast::Sender::new(LEASE_EVENTS_MAX),
        })
    }

    /// Subscribes to the lease IDs and token accessors of entries that expire, are revoked or are
    /// cleared.
    pub fn lease_terminations(&self) -> broadcast::Receiver<Arc<str>> {
        self.lease_terminations.subscribe()
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn released(&self) -> MutexGuard<'_, LruCache<Key, ()>> {
        self.released.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cache key of a request that consists of `parts`.
    pub fn request_key(&self, parts: &[&[u8]]) -> Key {
        self.keys.for_request(parts)
    }

    /// Returns whether a token was issued through this agent and is not known to be invalid.
    pub fn contains_token(&self, token: &Secret) -> bool {
        let token_hash = self.keys.for_token(token);
        self.store().contains_token(&token_hash)
    }

    /// Returns whether two tokens are equal.
    pub fn is_same_token(&self, one: &Secret, other: &Secret) -> bool {
        self.keys.for_token(one) == self.keys.for_token(other)
    }

    /// Returns the cached response for `key`.
    pub fn find(&self, key: &Key) -> Option<Relayed> {
        let now = Instant::now();
        let response = self.store().find(key, now).map(|entry| {
            entry
                .response
                .to_response(entry.expires_at.saturating_duration_since(now))
        });
        self.metrics.record_lookup(response.is_some());
        response
    }

    /// Caches a response that contains a lease or token, and starts renewing it.
    pub fn store_response(
        &self,
        request: &CacheableRequest<'_>,
        response: &Relayed,
        info: LeaseInfo,
    ) {
        // A repeated request ID returns the same lease again.
        if let Leased::Lease { id } = &info.leased
            && self.released().contains(&self.lease_key(id))
        {
            return;
        }

        let path = request.path;
        let method = request.method;
        let owner = request.token.map(|token| self.keys.for_token(token));
        let (credential, owner) = match &info.leased {
            Leased::Lease { id } => (CachedCredential::Lease(id.clone()), owner),
            Leased::Token {
                token,
                accessor,
                is_orphan,
            } => {
                let owner = owner.filter(|_| !is_orphan);
                if owner.is_some() {
                    debug!(target: LOG, path, method, "setting parent context");
                }
                let token_hash = self.keys.for_token(token);
                (CachedCredential::Token(token_hash, accessor.clone()), owner)
            }
        };

        let now = Instant::now();
        let expires_at = now.checked_add(info.ttl).unwrap_or(now);
        debug!(target: LOG, path, method, "storing response into the cache");
        let entry = Entry {
            response: CachedResponse::new(response, info.ttl_location.clone()),
            credential,
            is_grant: request.is_grant,
            owner,
            namespace: request.namespace.into(),
            path: path.into(),
            method: method.into(),
            expires_at,
            fresh_until: fresh_until(expires_at, info.ttl),
        };

        let mut store = self.store();
        // Identical requests may have run concurrently, and each caller uses its own response.
        // Serve the first response from the cache. Store later and non-reusable responses under a
        // key that no request matches, so that they are tracked but never served.
        let is_key_taken = store
            .find(&request.key, now)
            .is_some_and(|first| first.credential != entry.credential);
        let key = if is_key_taken || !request.is_reusable || request.is_grant {
            self.unserved_key(&entry.credential)
        } else {
            request.key
        };
        let removed = store.insert(key, entry);
        drop(store);

        // Evicting an entry to make room does not revoke its lease. The holder can use the lease
        // until it expires.
        self.finish_eviction(&removed, "room");
        self.start_renewing(request, &key, &info);
    }

    /// Returns a key that matches no request, for an entry that is renewed but never served.
    fn unserved_key(&self, credential: &CachedCredential) -> Key {
        match credential {
            CachedCredential::Lease(id) => self.lease_key(id),
            CachedCredential::Token(_, accessor) => {
                self.request_key(&[b"accessor", accessor.as_bytes()])
            }
        }
    }

    fn lease_key(&self, id: &str) -> Key {
        self.request_key(&[b"lease", id.as_bytes()])
    }

    /// Stops renewing a lease for good, if it was granted to `token`.
    pub fn release_grant(&self, id: &str, token: &Secret) {
        let owner = self.keys.for_token(token);
        let removed = self.store().remove_grant(id, &owner);

        if let Some(removed) = removed {
            self.released().put(self.lease_key(id), ());
            debug!(target: LOG, "the client renews its lease; the agent no longer does");
            self.finish_eviction(&[removed], "unfollowed");
        }
    }

    /// Evicts the entries that a request has revoked. `header` is the namespace in its header.
    pub fn evict_revoked(&self, revocation: &Revocation, header: &str, own_token: Option<&Secret>) {
        let removed = match revocation {
            Revocation::OwnToken => {
                own_token.map_or_else(Vec::new, |token| self.remove_token(token))
            }
            Revocation::Token(token) => self.remove_token(token),
            Revocation::Orphaning(token) => {
                let token_hash = self.keys.for_token(token);
                self.store().remove_orphaning(&token_hash)
            }
            Revocation::Accessor(accessor) => self.remove_accessor(accessor),
            Revocation::Lease(id) => self.store().remove_lease(id),
            Revocation::Prefix { namespace, prefix } => {
                self.remove_prefix(&format!("{header}{namespace}"), prefix, own_token)
            }
            Revocation::Namespace(path) => {
                let deleted = format!("{header}{path}");
                self.store()
                    .remove_all(|entry| *entry.namespace == *deleted)
            }
        };

        // Log even if nothing was removed, because the watch may have reported the revocation
        // first.
        match revocation {
            Revocation::Lease(_)
            | Revocation::Prefix { .. }
            | Revocation::Namespace(_)
            | Revocation::Accessor(_) => {
                debug!(target: LOG, "cancelling context of index attached to accessor");
            }
            Revocation::OwnToken | Revocation::Token(_) | Revocation::Orphaning(_) => {
                debug!(target: LOG, "cancelling context of index attached to token");
            }
        }
        debug!(target: LOG, "successfully cleared matching cache entries");
        debug!(target: LOG, "triggered caching eviction from revocation request");

        self.finish_eviction(&removed, "revoked");
    }

    /// Stops serving everything under a revoked prefix. Without sudo, a caller revokes only its own
    /// leases, and the response does not say which case applied. Other callers' entries are
    /// therefore renewed until the cluster reports their revocation.
    fn remove_prefix(
        &self,
        namespace: &str,
        prefix: &str,
        caller: Option<&Secret>,
    ) -> Vec<RemovedEntry> {
        let caller = caller.map(|token| self.keys.for_token(token));
        let mut store = self.store();
        let under_prefix = store.remove_all(|entry| is_issued_under(entry, namespace, prefix));
        let (mut removed, others): (Vec<_>, Vec<_>) =
            under_prefix.into_iter().partition(|(_, entry)| {
                entry.owner == caller
                    && matches!(entry.credential, CachedCredential::Lease(_))
                    && is_issued_under(entry, namespace, prefix)
            });
        for (_, entry) in others {
            removed.extend(store.insert(self.unserved_key(&entry.credential), entry));
        }
        removed
    }

    fn remove_token(&self, token: &Secret) -> Vec<RemovedEntry> {
        let token_hash = self.keys.for_token(token);
        self.store().remove_token(&token_hash)
    }

    fn remove_accessor(&self, accessor: &str) -> Vec<RemovedEntry> {
        let mut store = self.store();
        let token = store.token_by_accessor(accessor);
        token.map_or_else(Vec::new, |token| store.remove_token(&token))
    }

    /// Removes entries on request, without revoking them.
    pub fn clear(&self, clear: &ClearTarget) {
        let removed = match clear {
            ClearTarget::RequestPath(path) => {
                self.store().remove_all(|entry| *entry.path == **path)
            }
            ClearTarget::Lease(id) => self.store().remove_lease(id),
            ClearTarget::Token(token) => self.remove_token(token),
            ClearTarget::Accessor(accessor) => self.remove_accessor(accessor),
            ClearTarget::All => self.store().remove_all(|_| true),
        };

        if !removed.is_empty() {
            match clear {
                ClearTarget::Lease(_) | ClearTarget::Accessor(_) => {
                    debug!(target: LOG, "canceling context of index attached to accessor");
                }
                ClearTarget::Token(_) => {
                    debug!(target: LOG, "canceling context of index attached to token");
                }
                ClearTarget::RequestPath(_) | ClearTarget::All => {}
            }
        }
        debug!(target: LOG, "successfully cleared matching cache entries");

        self.finish_eviction(&removed, "cleared");
    }

    /// Stops renewing removed entries, logs them and updates the metrics. `reason` is the metric
    /// label. Subscribers are notified, except for the reasons `room` (evicted for capacity) and
    /// `unfollowed` (the lease or token could not be tracked, or its client renews it).
    fn finish_eviction(&self, removed: &[RemovedEntry], reason: &'static str) {
        self.stop_renewing(removed);
        for (key, entry) in removed {
            let path = &*entry.path;
            let method = &*entry.method;
            debug!(target: LOG, path, "context cancelled; stopping renewer");
            debug!(target: LOG, id = ?key, path, method, "evicting index from cache");
            self.metrics.record_eviction(reason);
            if !matches!(reason, "room" | "unfollowed") {
                let (CachedCredential::Lease(id) | CachedCredential::Token(_, id)) =
                    &entry.credential;
                // There may be no subscribers.
                let _ = self.lease_terminations.send(Arc::from(id.as_str()));
            }
        }
        let (entries, bytes) = self.store().size();
        self.metrics.set_size(entries, bytes);
    }

    /// Periodically evicts expired entries, until `stop` is cancelled.
    pub async fn sweep(self: Arc<Self>, stop: CancellationToken) {
        let mut ticks = tokio::time::interval(Duration::from_millis(CACHE_SWEEP_MS));
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let now = Instant::now();
            let removed = self.store().remove_all(|entry| entry.expires_at <= now);
            self.finish_eviction(&removed, "over");
        }
    }
}
