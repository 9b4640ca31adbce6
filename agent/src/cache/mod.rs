//! Caches responses that contain a token or a lease, keyed by the request and its token, for as
//! long as they are valid.
//!
//! The cache must never serve a token or lease that it knows is expired or revoked, and must serve
//! a response only for an identical request with the same token.

pub mod kept;
mod key;
mod lives;
mod metrics;
mod sharing;
mod store;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_client::{Relayed, Secret};
use tenure_edge::telemetry::Metrics;
use tokio::sync::broadcast;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use self::kept::{Found, Held, Kept, fresh_until};
pub use self::key::{Holder, Key, Keys};
use self::metrics::CacheMetrics;
pub use self::sharing::{Lead, Outcome, Sharing, Turn, outcome_of};
use self::store::{Entry, Gone, Life, Store};
use crate::lifetimes::Lifetimes;
use crate::limits::{CACHE_BYTES_MAX, CACHE_ENTRIES_MAX, CACHE_SWEEP_MS, LEASE_ENDS_MAX};

/// The cache's log target, which matches Vault Agent's.
pub const LOG: &str = "tenure_agent::cache::leasecache";

/// What a proxied request revokes.
#[derive(Debug)]
pub enum Ends {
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
    Prefix(String),
}

/// The entries that a cache-clear request removes.
#[derive(Debug)]
pub enum Clear {
    /// Responses to requests for this path.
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
pub struct Asked<'a> {
    /// Its cache key.
    pub key: Key,
    /// Its path, in a form that is safe to log.
    pub path: &'a str,
    /// Its HTTP method.
    pub method: &'a str,
    /// Its token.
    pub token: Option<&'a Secret>,
    /// That token's accessor.
    pub accessor: Option<String>,
    /// When the request was sent.
    pub asked_at: Instant,
}

/// The lease cache.
pub struct Cache {
    keys: Keys,
    store: Mutex<Store>,
    /// Coalesces identical concurrent requests.
    pub sharing: Sharing,
    metrics: CacheMetrics,
    lease_ends: broadcast::Sender<Arc<str>>,
    lifetimes: Lifetimes,
}

impl Cache {
    /// Creates an empty cache.
    ///
    /// # Errors
    /// The random source failed.
    pub fn new(metrics: &Metrics, lifetimes: Lifetimes) -> std::io::Result<Self> {
        Ok(Self {
            keys: Keys::new()?,
            store: Mutex::new(Store::new(CACHE_ENTRIES_MAX, CACHE_BYTES_MAX)),
            sharing: Sharing::default(),
            metrics: CacheMetrics::new(metrics),
            lifetimes,
            lease_ends: broadcast::Sender::new(LEASE_ENDS_MAX),
        })
    }

    /// Subscribes to the lease IDs and token accessors of entries that expire, are revoked or are
    /// cleared.
    pub fn lease_ends(&self) -> broadcast::Receiver<Arc<str>> {
        self.lease_ends.subscribe()
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cache key of a request that consists of `parts`.
    pub fn key_of(&self, parts: &[&[u8]]) -> Key {
        self.keys.of_request(parts)
    }

    /// Returns whether a token was issued through this agent and is not known to be invalid.
    pub fn knows(&self, token: &Secret) -> bool {
        let holder = self.keys.of_token(token);
        self.store().knows(&holder)
    }

    /// Returns whether two tokens are equal.
    pub fn is_same(&self, one: &Secret, other: &Secret) -> bool {
        self.keys.of_token(one) == self.keys.of_token(other)
    }

    /// Returns the cached response for `key`.
    pub fn find(&self, key: &Key) -> Option<Relayed> {
        let now = Instant::now();
        let answer = self
            .store()
            .find(key, now)
            .map(|entry| entry.kept.answer(entry.end.saturating_duration_since(now)));
        self.metrics.asked(answer.is_some());
        answer
    }

    /// Caches a response that contains a lease or token, and starts renewing it.
    pub fn keep(&self, asked: &Asked<'_>, answer: &Relayed, found: Found) {
        let (path, method) = (asked.path, asked.method);
        let owner = asked.token.map(|token| self.keys.of_token(token));
        let (life, owner) = match &found.held {
            Held::Lease { id } => (Life::Lease(id.clone()), owner),
            Held::Token {
                token,
                accessor,
                is_orphan,
            } => {
                let owner = owner.filter(|_| !is_orphan);
                if owner.is_some() {
                    debug!(target: LOG, path, method, "setting parent context");
                }
                let holder = self.keys.of_token(token);
                (Life::Token(holder, accessor.clone()), owner)
            }
        };
        let now = Instant::now();
        let end = now.checked_add(found.life).unwrap_or(now);
        debug!(target: LOG, path, method, "storing response into the cache");
        let entry = Entry {
            kept: Kept::new(answer, found.life_at.clone()),
            life,
            owner,
            path: path.into(),
            method: method.into(),
            end,
            fresh_until: fresh_until(end, found.life),
        };
        let mut store = self.store();
        // Identical requests may have run concurrently, and each caller uses its own response.
        // Serve the first from the cache, and keep renewing the others under a different key.
        let is_taken = (store.find(&asked.key, now)).is_some_and(|first| first.life != entry.life);
        let key = match is_taken || !found.renewable {
            false => asked.key,
            true => self.key_of_no_request(&entry.life),
        };
        let gone = store.insert(key, entry);
        drop(store);
        // Eviction does not revoke leases. Their holders can use them until they expire.
        self.evicted(&gone, "room");
        self.keep_alive(asked, &key, &found);
    }

    /// Returns a key that matches no request, for an entry that is renewed but never served.
    fn key_of_no_request(&self, life: &Life) -> Key {
        match life {
            Life::Lease(id) => self.key_of(&[b"lease", id.as_bytes()]),
            Life::Token(_, accessor) => self.key_of(&[b"accessor", accessor.as_bytes()]),
        }
    }

    /// Evicts the entries that a request has revoked.
    pub fn end(&self, ends: &Ends, own: Option<&Secret>) {
        let gone = match ends {
            Ends::OwnToken => own.map_or_else(Vec::new, |token| self.remove_token(token)),
            Ends::Token(token) => self.remove_token(token),
            Ends::Orphaning(token) => {
                let holder = self.keys.of_token(token);
                self.store().remove_orphaning(&holder)
            }
            Ends::Accessor(accessor) => self.remove_accessor(accessor),
            Ends::Lease(id) => self.store().remove_lease(id),
            Ends::Prefix(prefix) => self.remove_prefix(prefix, own),
        };
        // Log even if nothing was removed, because the watch may have reported the revocation
        // first.
        match ends {
            Ends::Lease(_) | Ends::Prefix(_) | Ends::Accessor(_) => {
                debug!(target: LOG, "cancelling context of index attached to accessor");
            }
            Ends::OwnToken | Ends::Token(_) | Ends::Orphaning(_) => {
                debug!(target: LOG, "cancelling context of index attached to token");
            }
        }
        debug!(target: LOG, "successfully cleared matching cache entries");
        debug!(target: LOG, "triggered caching eviction from revocation request");
        self.evicted(&gone, "revoked");
    }

    /// Stops serving everything under a revoked prefix. Without sudo, a caller revokes only its own
    /// leases, and the response does not say which case applied. Other callers' entries are
    /// therefore renewed until the cluster reports their revocation.
    fn remove_prefix(&self, prefix: &str, caller: Option<&Secret>) -> Vec<Gone> {
        let caller = caller.map(|token| self.keys.of_token(token));
        let mut store = self.store();
        let below = store.remove_all(|entry| match &entry.life {
            Life::Lease(id) => is_below(id, prefix),
            Life::Token(..) => {
                let path = entry.path.strip_prefix("/v1/").unwrap_or(&entry.path);
                is_below(path, prefix)
            }
        });
        let (mut gone, others): (Vec<_>, Vec<_>) = below.into_iter().partition(|(_, entry)| {
            entry.owner == caller && matches!(&entry.life, Life::Lease(id) if is_below(id, prefix))
        });
        for (_, entry) in others {
            gone.extend(store.insert(self.key_of_no_request(&entry.life), entry));
        }
        gone
    }

    fn remove_token(&self, token: &Secret) -> Vec<Gone> {
        let holder = self.keys.of_token(token);
        self.store().remove_token(&holder)
    }

    fn remove_accessor(&self, accessor: &str) -> Vec<Gone> {
        let mut store = self.store();
        let token = store.token_of(accessor);
        token.map_or_else(Vec::new, |token| store.remove_token(&token))
    }

    /// Removes entries on request, without revoking them.
    pub fn clear(&self, clear: &Clear) {
        let gone = match clear {
            Clear::RequestPath(path) => self.store().remove_all(|entry| *entry.path == **path),
            Clear::Lease(id) => self.store().remove_lease(id),
            Clear::Token(token) => self.remove_token(token),
            Clear::Accessor(accessor) => self.remove_accessor(accessor),
            Clear::All => self.store().remove_all(|_| true),
        };
        if !gone.is_empty() {
            match clear {
                Clear::Lease(_) | Clear::Accessor(_) => {
                    debug!(target: LOG, "canceling context of index attached to accessor");
                }
                Clear::Token(_) => {
                    debug!(target: LOG, "canceling context of index attached to token");
                }
                Clear::RequestPath(_) | Clear::All => {}
            }
        }
        debug!(target: LOG, "successfully cleared matching cache entries");
        self.evicted(&gone, "cleared");
    }

    fn evicted(&self, gone: &[Gone], why: &'static str) {
        self.let_go(gone);
        for (key, entry) in gone {
            let (path, method) = (&*entry.path, &*entry.method);
            debug!(target: LOG, path, "context cancelled; stopping renewer");
            debug!(target: LOG, id = ?key, path, method, "evicting index from cache");
            self.metrics.evicted(why);
            if !matches!(why, "room" | "unfollowed") {
                let (Life::Lease(id) | Life::Token(_, id)) = &entry.life;
                // There may be no subscribers.
                let _ = self.lease_ends.send(Arc::from(id.as_str()));
            }
        }
        let (entries, bytes) = self.store().size();
        self.metrics.holds(entries, bytes);
    }

    /// Periodically evicts expired entries, until `stop` is cancelled.
    pub async fn sweep(self: Arc<Self>, stop: CancellationToken) {
        let mut every = tokio::time::interval(Duration::from_millis(CACHE_SWEEP_MS));
        while stop.run_until_cancelled(every.tick()).await.is_some() {
            let now = Instant::now();
            let gone = self.store().remove_all(|entry| entry.end <= now);
            self.evicted(&gone, "over");
        }
    }
}

/// Returns whether `path` equals `prefix` or is below it.
fn is_below(path: &str, prefix: &str) -> bool {
    let rest = path.strip_prefix(prefix.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
