use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use tenure_client::{Relayed, Secret};

use super::super::{Keys, kept::LifeAt};
use super::*;

struct Bench {
    keys: Keys,
    store: Store,
    now: Instant,
}

impl Bench {
    fn new(entries_max: usize) -> Self {
        Self {
            keys: Keys::new().unwrap(),
            store: Store::new(entries_max, 1 << 20),
            now: Instant::now(),
        }
    }

    fn holder(&self, token: &str) -> Holder {
        self.keys.of_token(&Secret::new(token))
    }

    fn key(&self, name: &str) -> Key {
        self.keys.of_request(&[name.as_bytes()])
    }

    /// Caches a lease, or a token if `name` contains a dot. Returns the names of the evicted
    /// entries.
    fn add(&mut self, name: &str, owner: Option<&str>) -> Vec<String> {
        let answer = Relayed {
            status: StatusCode::OK,
            headers: HeaderMap::new(),
            body: Bytes::from_static(b"1"),
            trailers: None,
            rest: None,
        };
        let life = match name.contains('.') {
            true => Life::Token(self.holder(name), format!("{name}-accessor")),
            false => Life::Lease(name.to_owned()),
        };
        let end = self.now + Duration::from_secs(60);
        let entry = Entry {
            kept: Kept::new(&answer, LifeAt::Json(0..1)),
            life,
            owner: owner.map(|owner| self.holder(owner)),
            path: name.into(),
            method: "GET".into(),
            end,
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

fn names(gone: Vec<Gone>) -> Vec<String> {
    let mut names: Vec<_> = gone
        .iter()
        .map(|(_, entry)| entry.path.to_string())
        .collect();
    names.sort();
    names
}

#[test]
fn what_a_token_made_goes_with_it() {
    let mut bench = Bench::new(10);
    bench.add("t.a", None);
    bench.add("t.b", Some("t.a"));
    bench.add("lease-a", Some("t.a"));
    bench.add("lease-b", Some("t.b"));
    bench.add("other", Some("t.auto"));
    let token = bench.store.token_of("t.a-accessor").unwrap();
    let gone = names(bench.store.remove_token(&token));
    assert_eq!(gone, ["lease-a", "lease-b", "t.a", "t.b"]);
    assert!(bench.has("other") && !bench.has("lease-b"));
    assert_eq!(bench.store.size().0, 1);
    // The auto-auth token is not in the store, but its entries are still removed with it.
    let auto = bench.holder("t.auto");
    assert_eq!(names(bench.store.remove_token(&auto)), ["other"]);
    assert_eq!(bench.store.size(), (0, 0));
}

#[test]
fn orphaned_tokens_live_on() {
    let mut bench = Bench::new(10);
    bench.add("t.a", None);
    bench.add("t.b", Some("t.a"));
    bench.add("lease-a", Some("t.a"));
    let token = bench.holder("t.a");
    let gone = names(bench.store.remove_orphaning(&token));
    assert_eq!(gone, ["lease-a", "t.a"]);
    assert!(bench.has("t.b"));
    assert!(bench.store.remove_token(&token).is_empty());
}

#[test]
fn who_was_asked_for_least_lately_goes_first() {
    let mut bench = Bench::new(3);
    bench.add("t.a", None);
    bench.add("old", None);
    bench.add("mine", Some("t.a"));
    // This also marks the owner token as used.
    assert!(bench.has("mine"));
    assert_eq!(bench.add("new", None), ["old"]);
    assert!(bench.has("t.a") && bench.has("new"));
}

#[test]
fn what_is_over_is_not_found_and_a_renewal_counts() {
    let mut bench = Bench::new(3);
    bench.add("lease", None);
    let start = bench.now;
    bench.now = start + Duration::from_secs(61);
    assert!(!bench.has("lease"));
    let key = bench.store.at_lease("lease").unwrap();
    bench
        .store
        .renewed(&key, bench.now + Duration::from_secs(60));
    assert!(bench.has("lease"));
    // An entry with one second left is not served.
    bench.now = start + Duration::from_secs(120);
    assert!(!bench.has("lease"));
    // The same holds if the last renewal granted only one second.
    bench
        .store
        .renewed(&key, bench.now + Duration::from_secs(1));
    assert!(!bench.has("lease"));
}
