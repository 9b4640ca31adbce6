//! Tests `Lifetimes` against a scripted fake server.

use std::time::{Duration, Instant};

use tenure_agent::lifetimes::{LeaseTerms, Lifetimes};
use tenure_client::{
    CONNECT_TIMEOUT_MS, Client, DEADLINE_MS, READ_ATTEMPT_MS, Renewable, RenewalEvent, Secret,
};
use tenure_proto::v1::{self, lease_event::Subject};
use tenure_testing::time_limit;
use tokio::{sync::watch, time::timeout};
use tonic::Code;

use crate::fake::{Fake, ROOT, error_status};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns a client whose default timeouts are the test tier's time limits.
fn client(address: String) -> Client {
    let limit = |default_ms| time_limit(Duration::from_millis(default_ms));
    Client::builder()
        .address(address)
        .deadline(limit(DEADLINE_MS))
        .read_attempt(limit(READ_ATTEMPT_MS))
        .connect_timeout(limit(CONNECT_TIMEOUT_MS))
        .build()
        .unwrap()
}

fn terms() -> LeaseTerms {
    LeaseTerms {
        asked_at: Instant::now(),
        life: Some(Duration::from_secs(3600)),
        renewable: true,
    }
}

async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(
        timeout(time_limit(WAIT_TIMEOUT), waiting).await.is_ok(),
        "timed out waiting until {what}"
    );
}

/// Returns a watch response with no events, at `revision`.
fn progress(revision: u64) -> v1::WatchResponse {
    v1::WatchResponse {
        revision,
        ..Default::default()
    }
}

fn revoked_event(id: &str) -> v1::LeaseEvent {
    v1::LeaseEvent {
        kind: v1::LeaseEventKind::Revoked.into(),
        subject: Some(Subject::LeaseId(id.to_owned())),
        ..Default::default()
    }
}

async fn next_termination(lifetimes: &Lifetimes) -> (Renewable, String) {
    let reading = async {
        loop {
            if let (renewable, RenewalEvent::Gone { reason }) = lifetimes.next().await {
                return (renewable, reason);
            }
        }
    };
    timeout(time_limit(WAIT_TIMEOUT), reading).await.unwrap()
}

/// Adding a token restarts the watch from its last revision. If those events were compacted, it
/// restarts from the present and rechecks all leases. Revoked leases and tokens are dropped, and a
/// token's leases with it.
#[tokio::test]
async fn no_events_are_missed_when_watches_restart() {
    let server = Fake::new().serve().await;
    let fake = server.fake.clone();
    {
        let mut state = fake.state();
        state.keeps_watches_open = true;
        for token in ["hvs.a", "hvs.b"] {
            state.tokens.insert(token.into(), v1::TokenInfo::default());
        }
        let compacted = error_status(Code::OutOfRange, "COMPACTED", None);
        state.watches.push_back(vec![Ok(progress(7))]);
        state.watches.push_back(vec![Err(compacted)]);
        let end = v1::WatchResponse {
            revision: 21,
            events: vec![revoked_event("one"), revoked_event("of another")],
            tokens: vec![v1::WatchedToken {
                position: 1,
                reason: "INVALID_TOKEN".into(),
            }],
        };
        state.watches.push_back(vec![Ok(progress(20)), Ok(end)]);
    }
    let (_login, sessions) = watch::channel(None);
    let (_clients, clients) = watch::channel(client(server.url()));
    let lifetimes = Lifetimes::new(clients, sessions);
    let track = |token: &str, accessor: &str| {
        (lifetimes.track_token("", &Secret::new(token), accessor, terms())).unwrap();
    };
    track("hvs.a", "a");
    lifetimes.track_lease("", "a", "one", terms()).unwrap();
    lifetimes.track_lease("", "a", "two", terms()).unwrap();
    let renewed = |id: &str| {
        let state = fake.state();
        state
            .renewed_lease_ids
            .iter()
            .filter(|renewed| *renewed == id)
            .count()
    };
    wait_until("both leases are renewed", || {
        renewed("one") == 1 && renewed("two") == 1
    })
    .await;
    assert_eq!(fake.state().watch_start_revisions, [None]);

    track("hvs.b", "b");
    lifetimes.track_lease("", "b", "three", terms()).unwrap();
    let (first, reason) = next_termination(&lifetimes).await;
    assert_eq!(
        (first, reason.as_str()),
        (Renewable::NamedToken("b".into()), "INVALID_TOKEN")
    );
    let mut others = vec![
        next_termination(&lifetimes).await,
        next_termination(&lifetimes).await,
    ];
    others.sort();
    let expected = [("one", "REVOKED"), ("three", "INVALID_TOKEN")];
    let expected = expected.map(|(id, reason)| (Renewable::Lease(id.into()), reason.to_owned()));
    assert_eq!(others, expected);
    wait_until("the lease is rechecked after the gap", || {
        renewed("two") == 2
    })
    .await;
    {
        let state = fake.state();
        assert_eq!(state.watch_start_revisions[..3], [None, Some(8), None]);
        assert_eq!(state.watched_tokens[2], ["hvs.a", "hvs.b"]);
    }
    assert!(lifetimes.track_lease("", "b", "four", terms()).is_err());
    let debug = format!("{lifetimes:?}");
    assert!(!debug.contains("hvs.") && !debug.contains(ROOT), "{debug}");
}

/// Even without a session, streams must use the newest client, whose certificates or address may
/// differ.
#[tokio::test]
async fn watches_move_to_the_newest_client() {
    let (old, new) = (Fake::new().serve().await, Fake::new().serve().await);
    for server in [&old, &new] {
        let mut state = server.fake.state();
        state.keeps_watches_open = true;
        (state.tokens).insert("hvs.a".into(), v1::TokenInfo::default());
        state.watches.push_back(vec![Ok(progress(7))]);
    }
    let (newest, clients) = watch::channel(client(old.url()));
    let (_login, sessions) = watch::channel(None);
    let lifetimes = Lifetimes::new(clients, sessions);
    (lifetimes.track_token("", &Secret::new("hvs.a"), "a", terms())).unwrap();
    let watches = |fake: &Fake| fake.state().watched_tokens.len();
    wait_until("the old server has a watch", || watches(&old.fake) > 0).await;
    newest.send_replace(client(new.url()));
    wait_until("the new server has a watch", || watches(&new.fake) > 0).await;
}
