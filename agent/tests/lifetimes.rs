//! Tests `Lifetimes` against a scripted fake server.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::time::{Duration, Instant};

use fake::{Fake, ROOT, refusal};
use tenure_agent::lifetimes::{GivenLife, Lifetimes};
use tenure_client::{Client, Renewable, RenewalEvent, Secret};
use tenure_proto::v1::{self, lease_event::Subject};
use tokio::{sync::watch, time::timeout};
use tonic::Code;

#[path = "../../client/tests/fake/mod.rs"]
mod fake;

const SOON: Duration = Duration::from_secs(20);

fn given() -> GivenLife {
    GivenLife {
        asked_at: Instant::now(),
        life: Some(Duration::from_secs(3600)),
        renewable: true,
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(
        timeout(SOON, waiting).await.is_ok(),
        "timed out waiting until {what}"
    );
}

/// Returns a watch response with no events, at `revision`.
fn shown(revision: u64) -> v1::WatchResponse {
    v1::WatchResponse {
        revision,
        ..Default::default()
    }
}

fn ended(id: &str) -> v1::LeaseEvent {
    v1::LeaseEvent {
        kind: v1::LeaseEventKind::Revoked.into(),
        subject: Some(Subject::LeaseId(id.to_owned())),
        ..Default::default()
    }
}

async fn next_end(lifetimes: &Lifetimes) -> (Renewable, String) {
    let reading = async {
        loop {
            if let (kept, RenewalEvent::Gone { reason }) = lifetimes.next().await {
                return (kept, reason);
            }
        }
    };
    timeout(SOON, reading).await.unwrap()
}

/// Adding a token restarts the watch from its last revision. If those events were compacted, it
/// restarts from the present and rechecks all leases. Revoked leases and tokens are dropped, and a
/// token's leases with it.
#[tokio::test]
async fn nothing_is_missed_when_watches_begin_anew() {
    let server = Fake::new().serve().await;
    let fake = server.fake.clone();
    {
        let mut state = fake.state();
        state.holds_watches = true;
        for token in ["hvs.a", "hvs.b"] {
            state.tokens.insert(token.into(), v1::TokenInfo::default());
        }
        let compacted = refusal(Code::OutOfRange, "COMPACTED", None);
        state.watches.push_back(vec![Ok(shown(7))]);
        state.watches.push_back(vec![Err(compacted)]);
        let end = v1::WatchResponse {
            revision: 21,
            events: vec![ended("one"), ended("of another")],
            tokens: vec![v1::WatchedToken {
                position: 1,
                reason: "INVALID_TOKEN".into(),
            }],
        };
        state.watches.push_back(vec![Ok(shown(20)), Ok(end)]);
    }
    let client = Client::builder().address(server.url()).build().unwrap();
    let (_login, sessions) = watch::channel(None);
    let (_clients, clients) = watch::channel(client);
    let lifetimes = Lifetimes::new(clients, sessions);
    let keep = |token: &str, accessor: &str| {
        (lifetimes.keep_token(&Secret::new(token), accessor, given())).unwrap();
    };
    keep("hvs.a", "a");
    lifetimes.keep_lease("a", "one", given()).unwrap();
    lifetimes.keep_lease("a", "two", given()).unwrap();
    let renewed = |id: &str| {
        let state = fake.state();
        state
            .renewed
            .iter()
            .filter(|renewed| *renewed == id)
            .count()
    };
    until("both leases are renewed", || {
        renewed("one") == 1 && renewed("two") == 1
    })
    .await;
    assert_eq!(fake.state().watched_from, [None]);

    keep("hvs.b", "b");
    lifetimes.keep_lease("b", "three", given()).unwrap();
    let (first, reason) = next_end(&lifetimes).await;
    assert_eq!(
        (first, reason.as_str()),
        (Renewable::NamedToken("b".into()), "INVALID_TOKEN")
    );
    let mut others = vec![next_end(&lifetimes).await, next_end(&lifetimes).await];
    others.sort();
    let wanted = [("one", "REVOKED"), ("three", "INVALID_TOKEN")];
    let wanted = wanted.map(|(id, reason)| (Renewable::Lease(id.into()), reason.to_owned()));
    assert_eq!(others, wanted);
    until("the lease is rechecked after the gap", || {
        renewed("two") == 2
    })
    .await;
    {
        let state = fake.state();
        assert_eq!(state.watched_from[..3], [None, Some(8), None]);
        assert_eq!(state.watched_tokens[2], ["hvs.a", "hvs.b"]);
    }
    assert!(lifetimes.keep_lease("b", "four", given()).is_err());
    let shown = format!("{lifetimes:?}");
    assert!(!shown.contains("hvs.") && !shown.contains(ROOT), "{shown}");
}

/// Even without a session, streams must use the newest client, whose certificates or address may
/// differ.
#[tokio::test]
async fn watches_move_to_the_newest_client() {
    let (old, new) = (Fake::new().serve().await, Fake::new().serve().await);
    for server in [&old, &new] {
        let mut state = server.fake.state();
        state.holds_watches = true;
        (state.tokens).insert("hvs.a".into(), v1::TokenInfo::default());
        state.watches.push_back(vec![Ok(shown(7))]);
    }
    let client = |address: String| Client::builder().address(address).build().unwrap();
    let (newest, clients) = watch::channel(client(old.url()));
    let (_login, sessions) = watch::channel(None);
    let lifetimes = Lifetimes::new(clients, sessions);
    (lifetimes.keep_token(&Secret::new("hvs.a"), "a", given())).unwrap();
    let watches = |fake: &Fake| fake.state().watched_tokens.len();
    until("the old server has a watch", || watches(&old.fake) > 0).await;
    newest.send_replace(client(new.url()));
    until("the new server has a watch", || watches(&new.fake) > 0).await;
}
