//! The agent's `Lifetimes`, which renews tokens and leases, against a real cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tenure_agent::lifetimes::{GivenLife, Lifetimes};
use tenure_client::proto::CreateTokenRequest;
use tenure_client::{Client, Renewable, RenewalEvent, Secret};
use tenure_tests::server_cluster::{Outcome, SOON, in_parallel, until};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

use super::granted;
use crate::{ensure, make, run, seconds, text, three, wish};

/// Number of tokens, each with one lease.
const MANY: usize = 10_000;
/// Their TTL, which is shorter than the time the test waits after creating them.
const TTL: i64 = 120;

fn given(asked_at: std::time::Instant, ttl: i64) -> GivenLife {
    GivenLife {
        asked_at,
        life: Some(Duration::from_secs(ttl.unsigned_abs())),
        renewable: true,
    }
}

/// Creates a token with a lease, and registers both for renewal.
async fn keep_one(
    root: &Client,
    lifetimes: &Lifetimes,
    name: &str,
    ttl: i64,
) -> Outcome<(Secret, String, String)> {
    let asked_at = std::time::Instant::now();
    let request = CreateTokenRequest {
        ttl: seconds(ttl),
        ..wish("kept")
    };
    let (token, accessor) = make(root, request).await?;
    (lifetimes.keep_token(&token, &accessor, given(asked_at, ttl))).map_err(text)?;
    let own = root.with_token(token.clone()).map_err(text)?;
    let asked_at = std::time::Instant::now();
    let lease = granted(&own, name, ttl).await?;
    (lifetimes.keep_lease(&accessor, &lease, given(asked_at, ttl))).map_err(text)?;
    Ok((token, accessor, lease))
}

/// Waits until `wanted` is reported as gone, and returns how long that took.
async fn ended(lifetimes: &Lifetimes, wanted: &Renewable) -> Outcome<Duration> {
    let began = Instant::now();
    let reading = async {
        loop {
            let (kept, change) = lifetimes.next().await;
            if matches!(change, RenewalEvent::Gone { .. }) && kept == *wanted {
                return;
            }
        }
    };
    let read = timeout(SOON, reading).await;
    read.map_err(|_| format!("{wanted:?} was not reported as gone"))?;
    Ok(began.elapsed())
}

/// A revocation through any node is reported through the watch, long before the next renewal.
/// Everything else is renewed past its TTL. Without a login, one of the tokens opens the streams,
/// and another takes over when it is revoked.
#[test]
fn what_ends_anywhere_is_told() {
    let name = "streams::lifetimes::revocation_through_any_node_is_reported";
    run(name, async |scenario| {
        let cluster = three(scenario).await?;
        let root = cluster.client()?;
        let (_login, sessions) = watch::channel(None);
        let (_client, clients) = watch::channel(root.clone());
        let lifetimes = Lifetimes::new(clients, sessions);
        let mut kept = Vec::new();
        for number in 0..6 {
            kept.push(keep_one(&root, &lifetimes, &format!("ends/{number}"), 12).await?);
        }
        // The report must come before the first renewal, which is due after a third of the TTL.
        let first_renewal = Duration::from_millis(3_900);
        // Revoke in reverse order, so that the token that opened the streams goes last.
        for (index, (token, accessor, lease)) in kept.iter().enumerate().take(5).rev() {
            let through = cluster.root_at(index % 3)?;
            through.revoke_lease(lease).await.map_err(text)?;
            let took = ended(&lifetimes, &Renewable::Lease(lease.clone())).await?;
            ensure(took < first_renewal, || {
                format!("lease {index}: reported after {took:?}")
            })?;
            through.revoke_token(token).await.map_err(text)?;
            let took = ended(&lifetimes, &Renewable::NamedToken(accessor.clone())).await?;
            ensure(took < first_renewal, || {
                format!("token {index}: reported after {took:?}")
            })?;
        }
        let (token, _, lease) = &kept[5];
        tokio::time::sleep(Duration::from_secs(15)).await;
        let own = root.with_token(token.clone()).map_err(text)?;
        own.lookup_lease(lease).await.map(drop).map_err(text)
    });
}

/// 10,000 tokens with one lease each are renewed past their TTL, while the active node is killed.
#[test]
#[ignore = "takes minutes"]
fn ten_thousand_live_over_a_failover() {
    let name = "streams::lifetimes::ten_thousand_tokens_survive_failover";
    run(name, async |scenario| {
        let mut cluster = three(scenario).await?;
        let root = cluster.client()?.with_deadline(Duration::from_secs(30));
        let (_login, sessions) = watch::channel(None);
        let (_client, clients) = watch::channel(root.clone());
        let lifetimes = Lifetimes::new(clients, sessions);
        let began = Instant::now();
        let ids = Arc::new(Mutex::new(BTreeSet::new()));
        let reader = {
            let lifetimes = lifetimes.clone();
            tokio::spawn(async move {
                loop {
                    let (kept, change) = lifetimes.next().await;
                    if let RenewalEvent::Gone { reason } = change {
                        return format!("{kept:?} is gone: {reason}");
                    }
                }
            })
        };
        in_parallel((0..MANY).collect(), 32, |number| {
            let (root, lifetimes, ids) = (root.clone(), lifetimes.clone(), Arc::clone(&ids));
            async move {
                let kept = keep_one(&root, &lifetimes, &format!("many/{number}"), TTL).await?;
                ids.lock().await.insert(kept.2);
                Ok(())
            }
        })
        .await?;
        scenario.say(format!("created {MANY} in {:?}", began.elapsed()));
        let active = cluster.wait_active().await?;
        cluster.node_mut(active)?.kill();
        scenario.say("the active node is killed");
        let all_there = Instant::now();
        let count = async || root.count_leases("many").await.map_err(text);
        until(
            "all have outlived their TTL",
            BOUND,
            async || {
                ensure(!reader.is_finished(), || "one is gone".into())?;
                let lived = all_there.elapsed() > Duration::from_secs(TTL.unsigned_abs() + 10);
                ensure(lived, || "not yet".into())
            },
        )
        .await?;
        let count = count().await?;
        ensure(!reader.is_finished() && count == MANY as u64, || {
            format!("{count} leases remain")
        })
    });
}

/// The timeout for waiting out the TTL.
const BOUND: Duration = Duration::from_secs(200);
