use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use tenure_client::{Relayed, Secret};

use super::super::{KeyHasher, response::TtlLocation};
use super::*;

struct Fixture {
    keys: KeyHasher,
    store: Store,
    now: Instant,
}

impl Fixture {
    fn new(entries_max: usize) -> Self {
        Self {
            keys: KeyHasher::new().unwrap(),
            store: Store::new(entries_max, 1 << 20),
            now: Instant::now(),
        }
    }

    fn token_hash(&self, token: &str) -> TokenHash {
        self.keys.for_token(&Secret::new(token))
    }

    fn key(&self, name: &str) -> Key {
        self.keys.for_request(&[name.as_bytes()])
    }

    /// Caches a lease, or a token if `name` contains a dot. Returns the names of the evicted
    /// entries.
    fn add(&mut self, name: &str, owner: Option<&str>) -> Vec<String> {
        let response = Relayed {
            status: StatusCode::OK,
            headers: HeaderMap::new(),
            body: Bytes::from_static(b"1"),
            trailers: None,
            rest: None,
        };
        let credential = if name.contains('.') {
            CachedCredential::Token(self.token_hash(name), format!("{name}-accessor"))
        } else {
            CachedCredential::Lease(name.to_owned())
        };
        let end = self.now + Duration::from_secs(60);
        let entry = Entry {
            response: CachedResponse::new(&response, TtlLocation::Json(0..1)),
            credential,
            is_grant: false,
            owner: owner.map(|owner| self.token_hash(owner)),
            namespace: "".into(),
            path: name.into(),
            method: "GET".into(),
            expires_at: end,
            fresh_until: end - Duration::from_secs(6),
        };
        let key = self.key(name);
        names(self.store.insert(key, entry))
    }

    fn has(&mut self, name: &str) -> bool {
        let key = self.key(name);
        self.store.find(&key, self.now).is_some()
    }
}

fn names(removed: Vec<RemovedEntry>) -> Vec<String> {
    let mut names: Vec<_> = removed
        .iter()
        .map(|(_, entry)| entry.path.to_string())
        .collect();
    names.sort();
    names
}

#[test]
fn removing_a_token_removes_its_descendants() {
    let mut fixture = Fixture::new(10);
    fixture.add("t.a", None);
    fixture.add("t.b", Some("t.a"));
    fixture.add("lease-a", Some("t.a"));
    fixture.add("lease-b", Some("t.b"));
    fixture.add("other", Some("t.auto"));
    let token = fixture.store.token_by_accessor("t.a-accessor").unwrap();
    let removed = names(fixture.store.remove_token(&token));
    assert_eq!(removed, ["lease-a", "lease-b", "t.a", "t.b"]);
    assert!(fixture.has("other") && !fixture.has("lease-b"));
    assert_eq!(fixture.store.size().0, 1);
    // The auto-auth token is not in the store, but its entries are still removed with it.
    let auto = fixture.token_hash("t.auto");
    assert_eq!(names(fixture.store.remove_token(&auto)), ["other"]);
    assert_eq!(fixture.store.size(), (0, 0));
}

#[test]
fn orphaned_tokens_stay_cached() {
    let mut fixture = Fixture::new(10);
    fixture.add("t.a", None);
    fixture.add("t.b", Some("t.a"));
    fixture.add("lease-a", Some("t.a"));
    let token = fixture.token_hash("t.a");
    let removed = names(fixture.store.remove_orphaning(&token));
    assert_eq!(removed, ["lease-a", "t.a"]);
    assert!(fixture.has("t.b"));
    assert!(fixture.store.remove_token(&token).is_empty());
}

#[test]
fn least_recently_used_entry_is_evicted_first() {
    let mut fixture = Fixture::new(3);
    fixture.add("t.a", None);
    fixture.add("old", None);
    fixture.add("mine", Some("t.a"));
    // This also marks the owner token as used.
    assert!(fixture.has("mine"));
    assert_eq!(fixture.add("new", None), ["old"]);
    assert!(fixture.has("t.a") && fixture.has("new"));
}

#[test]
fn expired_entry_is_not_served_until_renewed() {
    let mut fixture = Fixture::new(3);
    fixture.add("lease", None);
    let start = fixture.now;
    fixture.now = start + Duration::from_secs(61);
    assert!(!fixture.has("lease"));
    let key = fixture.store.key_by_lease("lease").unwrap();
    fixture
        .store
        .set_expiry(&key, fixture.now + Duration::from_secs(60));
    assert!(fixture.has("lease"));
    // An entry with one second left is not served.
    fixture.now = start + Duration::from_secs(120);
    assert!(!fixture.has("lease"));
    // The same holds if the last renewal granted only one second.
    fixture
        .store
        .set_expiry(&key, fixture.now + Duration::from_secs(1));
    assert!(!fixture.has("lease"));
}
