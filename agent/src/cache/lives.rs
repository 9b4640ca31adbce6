//! Connects the cache to `lifetimes`: renews cached entries, and evicts those that expire or are
//! revoked anywhere in the cluster.

use std::sync::Arc;

use tenure_client::{GivenLife, Renewable, RenewalEvent, Secret};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::kept::{Found, Held};
use super::store::{Gone, Life};
use super::{Asked, Cache, Key, LOG};
use crate::session::{Session, Sessions};

/// Prefix of the synthetic accessors of auto-auth batch tokens, which have no real one. Each token
/// gets its own, so that one token's leases are not renewed with the next token.
const BATCH: &str = "auto-auth";

impl Cache {
    /// Registers the auto-auth token, on which cached leases depend, and returns its real or
    /// synthetic accessor.
    pub fn keep_session(&self, session: &Session) -> String {
        let is_batch = session.accessor.is_empty();
        let accessor = match is_batch {
            true => {
                let key = self.key_of(&[b"session", session.token.expose().as_bytes()]);
                format!("{BATCH}-{key:?}")
            }
            false => session.accessor.clone(),
        };
        let given = GivenLife {
            asked_at: std::time::Instant::now(),
            life: None,
            renewable: !is_batch,
        };
        let kept = (self.lifetimes).keep_token(&session.token, &accessor, given);
        if let Err(error) = kept {
            debug!(target: LOG, %error, "failed to track the auto-auth token");
        }
        accessor
    }

    /// Returns the accessor of a cached token.
    pub fn accessor_of(&self, token: &Secret) -> Option<String> {
        let holder = self.keys.of_token(token);
        self.store().accessor_of(&holder)
    }

    /// Starts renewing the lease or token in a response.
    pub(super) fn keep_alive(&self, asked: &Asked<'_>, key: &Key, found: &Found) {
        let given = GivenLife {
            asked_at: asked.asked_at.into_std(),
            life: Some(found.life),
            renewable: found.renewable,
        };
        let (path, method) = (asked.path, asked.method);
        let kept = match (&found.held, &asked.accessor) {
            (
                Held::Token {
                    token, accessor, ..
                },
                _,
            ) => self.lifetimes.keep_token(token, accessor, given),
            (Held::Lease { id }, Some(accessor)) => self.lifetimes.keep_lease(accessor, id, given),
            (Held::Lease { .. }, None) => return,
        };
        match kept {
            Ok(()) => debug!(target: LOG, path, method, "initiating renewal"),
            // Its revocation would go unnoticed, so it must not be served to anyone else.
            Err(error) => {
                debug!(target: LOG, path, method, %error, "failed to track the lease or token; not caching it");
                let gone: Vec<Gone> = self.store().remove(key).into_iter().collect();
                self.evicted(&gone, "unfollowed");
            }
        }
    }

    /// Stops renewing removed entries.
    pub(super) fn let_go(&self, gone: &[Gone]) {
        for (_, entry) in gone {
            match &entry.life {
                Life::Lease(id) => self.lifetimes.forget_lease(id),
                Life::Token(_, accessor) => self.lifetimes.forget_token(accessor),
            }
        }
    }

    /// Registers each new auto-auth token, until `stop` is cancelled.
    pub async fn follow_sessions(self: Arc<Self>, mut sessions: Sessions, stop: CancellationToken) {
        loop {
            let session = sessions.borrow_and_update().clone();
            if let Some(session) = session {
                debug!(target: LOG, "storing auto-auth token into the cache");
                self.keep_session(&session);
            }
            let changed = stop.run_until_cancelled(sessions.changed()).await;
            if !matches!(changed, Some(Ok(()))) {
                return;
            }
        }
    }

    /// Applies renewal and revocation events to the cache, until `stop` is cancelled.
    pub async fn follow(self: Arc<Self>, stop: CancellationToken) {
        while let Some((kept, change)) = stop.run_until_cancelled(self.lifetimes.next()).await {
            self.take(&kept, change);
        }
    }

    fn take(&self, kept: &Renewable, news: RenewalEvent) {
        match news {
            RenewalEvent::Renewed { ends_at, .. } | RenewalEvent::ReachedMax { ends_at } => {
                self.renewed(kept, ends_at.into())
            }
            RenewalEvent::Failing { error, .. } => {
                debug!(target: LOG, %error, "renewal failed; retrying");
            }
            RenewalEvent::Gone { reason } => self.ended(kept, &reason),
            _ => {}
        }
    }

    fn renewed(&self, kept: &Renewable, end: Instant) {
        let mut store = self.store();
        let key = match kept {
            Renewable::Lease(id) => store.at_lease(id),
            Renewable::NamedToken(accessor) => store.at_accessor(accessor),
            Renewable::Token => None,
        };
        let entry = key.and_then(|key| store.renewed(&key, end));
        let path = entry.map(|entry| Arc::clone(&entry.path));
        drop(store);
        let Some(path) = path.as_deref() else { return };
        debug!(target: LOG, path, "secret renewed");
        if matches!(kept, Renewable::NamedToken(_)) {
            debug!(target: LOG, path, "renewal received; updating cache");
        }
    }

    fn ended(&self, kept: &Renewable, reason: &str) {
        let gone = match kept {
            Renewable::Lease(id) => self.store().remove_lease(id),
            Renewable::NamedToken(accessor) => {
                // The token may have been revoked without its children. Revoked children get their
                // own events.
                let mut store = self.store();
                let token = store.token_of(accessor);
                token.map_or_else(Vec::new, |token| store.remove_orphaning(&token))
            }
            Renewable::Token => return,
        };
        if !gone.is_empty() {
            debug!(target: LOG, reason, "expired or revoked in the cluster");
        }
        self.evicted(&gone, "ended");
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use http::{HeaderMap, StatusCode};
    use tenure_client::{Client, Relayed};
    use tenure_edge::telemetry::Metrics;
    use tokio::sync::watch;

    use super::super::kept::LifeAt;
    use super::*;
    use crate::lifetimes::Lifetimes;

    fn client() -> Client {
        let client = Client::builder().address("http://127.0.0.1:1");
        client.build().unwrap()
    }

    fn cache() -> Cache {
        let (clients, sessions) = (watch::channel(client()).1, watch::channel(None).1);
        Cache::new(&Metrics::new(), Lifetimes::new(clients, sessions)).unwrap()
    }

    /// Caches a token, optionally as a child of `parent`.
    fn keep(cache: &Cache, request: &str, token: &str, parent: Option<&Secret>) {
        let asked = Asked {
            key: cache.key_of(&[request.as_bytes()]),
            path: "/v1/auth/token/create",
            method: "POST",
            token: parent,
            accessor: None,
            asked_at: Instant::now(),
        };
        let answer = Relayed {
            status: StatusCode::OK,
            headers: HeaderMap::new(),
            body: Bytes::from_static(b"1"),
            trailers: None,
            rest: None,
        };
        let held = Held::Token {
            token: Secret::new(token),
            accessor: token.to_owned(),
            is_orphan: false,
        };
        let found = Found {
            held,
            life: Duration::from_secs(60),
            renewable: true,
            life_at: LifeAt::Json(0..1),
        };
        cache.keep(&asked, &answer, found);
    }

    #[tokio::test]
    async fn each_batch_token_has_a_name() {
        let cache = cache();
        let name = |token: &str| {
            cache.keep_session(&Session {
                client: client(),
                token: Secret::new(token),
                accessor: String::new(),
            })
        };
        assert_eq!(name("hvb.one"), name("hvb.one"));
        assert_ne!(name("hvb.one"), name("hvb.two"));
        assert!(!name("hvb.one").contains("hvb"));
    }

    #[tokio::test]
    async fn children_outlive_their_parent_until_their_own_end() {
        let cache = cache();
        let (parent, child) = (Secret::new("parent"), Secret::new("child"));
        keep(&cache, "a", "parent", None);
        keep(&cache, "b", "child", Some(&parent));
        let ended = |token: &str| {
            let reason = "INVALID_TOKEN".to_owned();
            cache.take(
                &Renewable::NamedToken(token.to_owned()),
                RenewalEvent::Gone { reason },
            );
        };
        ended("parent");
        assert!(!cache.knows(&parent) && cache.knows(&child));
        ended("child");
        assert!(!cache.knows(&child));
    }

    #[tokio::test]
    async fn two_answers_to_equal_requests_live_on() {
        let cache = cache();
        keep(&cache, "login", "one", None);
        keep(&cache, "login", "two", None);
        assert!(cache.knows(&Secret::new("one")) && cache.knows(&Secret::new("two")));
    }
}
