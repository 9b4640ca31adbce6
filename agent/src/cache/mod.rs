//! Answers that hold a token or a lease, kept by request and token as long as they live. It must never hand out
//! what it knows to have ended, nor an answer to anybody but who shows the same token and asks the same.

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

/// The name of the cache in the log: that of Vault's agent.
pub const LOG: &str = "tenure_agent::cache::leasecache";

/// What a request ends.
#[derive(Debug)]
pub enum Ends {
    /// The token that it is made with.
    OwnToken,
    /// A token with all that it made.
    Token(Secret),
    /// A token and its leases, but not its children.
    Orphaning(Secret),
    /// The token of an accessor.
    Accessor(String),
    /// A lease.
    Lease(String),
    /// The leases under a path, and the tokens that were made there.
    Prefix(String),
}

/// What is cleared by hand.
#[derive(Debug)]
pub enum Clear {
    /// What was asked for by this path.
    RequestPath(String),
    /// This lease.
    Lease(String),
    /// This token, with all that it made.
    Token(Secret),
    /// The token of this accessor.
    Accessor(String),
    /// Everything.
    All,
}

/// A request whose answer is kept.
pub struct Asked<'a> {
    /// What stands for it.
    pub key: Key,
    /// Its path, as it may be logged.
    pub path: &'a str,
    /// Its verb.
    pub method: &'a str,
    /// The token that it was made with.
    pub token: Option<&'a Secret>,
    /// The accessor of that.
    pub accessor: Option<String>,
    /// When it was made.
    pub asked_at: Instant,
}

/// The cache.
pub struct Cache {
    keys: Keys,
    store: Mutex<Store>,
    /// Equal requests at once.
    pub sharing: Sharing,
    metrics: CacheMetrics,
    lease_ends: broadcast::Sender<Arc<str>>,
    lifetimes: Lifetimes,
}

impl Cache {
    /// An empty one.
    ///
    /// # Errors
    /// The system gives no random bytes.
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

    /// The ids of leases and the accessors of tokens that were kept, and have ended or were cleared.
    pub fn lease_ends(&self) -> broadcast::Receiver<Arc<str>> {
        self.lease_ends.subscribe()
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What stands for a request that consists of these parts.
    pub fn key_of(&self, parts: &[&[u8]]) -> Key {
        self.keys.of_request(parts)
    }

    /// Whether a token was handed out through here, and lives as far as is known.
    pub fn knows(&self, token: &Secret) -> bool {
        let holder = self.keys.of_token(token);
        self.store().knows(&holder)
    }

    /// Whether two tokens are the same.
    pub fn is_same(&self, one: &Secret, other: &Secret) -> bool {
        self.keys.of_token(one) == self.keys.of_token(other)
    }

    /// The answer to a request that was answered before.
    pub fn find(&self, key: &Key) -> Option<Relayed> {
        let now = Instant::now();
        let answer = self
            .store()
            .find(key, now)
            .map(|entry| entry.kept.answer(entry.end.saturating_duration_since(now)));
        self.metrics.asked(answer.is_some());
        answer
    }

    /// Keeps an answer in which something was found that lives on.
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
        // Equal requests may have gone side by side: each caller uses what he got. The first answer is the one that is
        // found again, and the others live on beside it.
        let is_taken = (store.find(&asked.key, now)).is_some_and(|first| first.life != entry.life);
        let key = match is_taken || !found.renewable {
            false => asked.key,
            true => self.key_of_no_request(&entry.life),
        };
        let gone = store.insert(key, entry);
        drop(store);
        // Nobody ends their leases: who was given them may use them until they end by themselves.
        self.evicted(&gone, "room");
        self.keep_alive(asked, &key, &found);
    }

    /// Under this key something is kept alive without being handed out.
    fn key_of_no_request(&self, life: &Life) -> Key {
        match life {
            Life::Lease(id) => self.key_of(&[b"lease", id.as_bytes()]),
            Life::Token(_, accessor) => self.key_of(&[b"accessor", accessor.as_bytes()]),
        }
    }

    /// Forgets what a request has ended.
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
        // Also if nothing was left: the watch may have told of it first.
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

    /// Hands out nothing more of what lies under a revoked prefix. Without sudo a caller ends only its own leases, and
    /// the answer doesn't tell: so all else is renewed until the cluster says that it has ended.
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

    /// Forgets what somebody wants to be forgotten. What was handed out lives on until its end.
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
                // Nobody may follow them.
                let _ = self.lease_ends.send(Arc::from(id.as_str()));
            }
        }
        let (entries, bytes) = self.store().size();
        self.metrics.holds(entries, bytes);
    }

    /// Forgets what is over, every so often, until it is stopped.
    pub async fn sweep(self: Arc<Self>, stop: CancellationToken) {
        let mut every = tokio::time::interval(Duration::from_millis(CACHE_SWEEP_MS));
        while stop.run_until_cancelled(every.tick()).await.is_some() {
            let now = Instant::now();
            let gone = self.store().remove_all(|entry| entry.end <= now);
            self.evicted(&gone, "over");
        }
    }
}

/// Whether a path is that of a prefix or below it.
fn is_below(path: &str, prefix: &str) -> bool {
    let rest = path.strip_prefix(prefix.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
