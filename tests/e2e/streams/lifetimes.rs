//! The agent's `Lifetimes`, which renews tokens and leases, against a real cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tenure_agent::lifetimes::{LeaseTerms, Lifetimes};
use tenure_client::proto::CreateTokenRequest;
use tenure_client::{Client, Renewable, RenewalEvent, Secret};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, in_parallel, wait_until};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

use super::grant_lease;
use crate::{TestResult, create_token, run, seconds, stable_cluster, three_nodes, token_request};

/// Number of tokens, each with one lease.
const TOKEN_COUNT: usize = 10_000;
/// Their TTL, which is shorter than the time the test waits after creating them.
const TTL: i64 = 120;

fn lease_terms(requested_at: std::time::Instant, ttl: i64) -> LeaseTerms {
    LeaseTerms {
        asked_at: requested_at,
        life: Some(Duration::from_secs(ttl.unsigned_abs())),
        renewable: true,
    }
}

/// Creates a token with a lease, and registers both for renewal.
async fn register_one(
    root: &Client,
    lifetimes: &Lifetimes,
    name: &str,
    ttl: i64,
) -> TestResult<(Secret, String, String)> {
    let requested_at = std::time::Instant::now();
    let request = CreateTokenRequest { ttl: seconds(ttl), ..token_request("kept") };
    let (token, accessor) = create_token(root, request).await?;
    (lifetimes.track_token("", &token, &accessor, lease_terms(requested_at, ttl)))?;
    let owner = root.with_token(token.clone())?;
    let requested_at = std::time::Instant::now();
    let lease = grant_lease(&owner, name, ttl).await?;
    (lifetimes.track_lease("", &accessor, &lease, lease_terms(requested_at, ttl)))?;
    Ok((token, accessor, lease))
}

/// Waits until `expected` is reported as gone, and returns how long that took.
async fn wait_until_gone(lifetimes: &Lifetimes, expected: &Renewable) -> TestResult<Duration> {
    let started = Instant::now();
    let reading = async {
        loop {
            let (item, change) = lifetimes.next().await;
            if matches!(change, RenewalEvent::Gone { .. }) && item == *expected {
                return;
            }
        }
    };
    let read = timeout(WAIT_TIMEOUT, reading).await;
    read.map_err(|_| format!("{expected:?} was not reported as gone"))?;
    Ok(started.elapsed())
}

/// A revocation through any node is reported through the watch, long before the next renewal.
/// Tokens and leases that are not revoked are renewed past its TTL. With no auto-auth token, a
/// tracked token authenticates the streams, and another takes over when it is revoked.
#[test]
#[ignore = "system: real time"]
fn revocation_through_any_node_is_reported() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        let (_login, sessions) = watch::channel(None);
        let (_client, clients) = watch::channel(root.clone());
        let lifetimes = Lifetimes::new(clients, sessions);
        let mut registered = Vec::new();
        for number in 0..6 {
            registered.push(register_one(&root, &lifetimes, &format!("ends/{number}"), 12).await?);
        }
        // The report must come before the first renewal, which is due after a third of the TTL.
        let first_renewal = Duration::from_millis(3_900);
        // Revoke in reverse order, so that the token that opened the streams goes last.
        for (index, (token, accessor, lease)) in registered.iter().enumerate().take(5).rev() {
            let revoker = cluster.root_at(index % 3)?;
            revoker.revoke_lease(lease).await?;
            let took = wait_until_gone(&lifetimes, &Renewable::Lease(lease.clone())).await?;
            ensure!(took < first_renewal, "lease {index}: reported after {took:?}");
            revoker.revoke_token(token).await?;
            let took =
                wait_until_gone(&lifetimes, &Renewable::NamedToken(accessor.clone())).await?;
            ensure!(took < first_renewal, "token {index}: reported after {took:?}");
        }
        let (token, _, lease) = &registered[5];
        tokio::time::sleep(Duration::from_secs(15)).await;
        let owner = root.with_token(token.clone())?;
        owner.lookup_lease(lease).await?;
        Ok(())
    });
}

/// 10,000 tokens with one lease each are renewed past their TTL, while the active node is killed.
#[test]
#[ignore = "takes minutes"]
fn ten_thousand_tokens_survive_failover() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.client()?.with_deadline(Duration::from_secs(30));
        let (_login, sessions) = watch::channel(None);
        let (_client, clients) = watch::channel(root.clone());
        let lifetimes = Lifetimes::new(clients, sessions);
        let started = Instant::now();
        let ids = Arc::new(Mutex::new(BTreeSet::new()));
        let reader = {
            let lifetimes = lifetimes.clone();
            tokio::spawn(async move {
                loop {
                    let (registered, change) = lifetimes.next().await;
                    if let RenewalEvent::Gone { reason } = change {
                        return format!("{registered:?} is gone: {reason}");
                    }
                }
            })
        };
        in_parallel((0..TOKEN_COUNT).collect(), 32, |number| {
            let (root, lifetimes, ids) = (root.clone(), lifetimes.clone(), Arc::clone(&ids));
            async move {
                let registered =
                    register_one(&root, &lifetimes, &format!("many/{number}"), TTL).await?;
                ids.lock().await.insert(registered.2);
                TestResult::Ok(())
            }
        })
        .await?;
        scenario.log(format!("created {TOKEN_COUNT} in {:?}", started.elapsed()));
        let active = cluster.wait_active().await?;
        cluster.node_mut(active)?.kill();
        scenario.log("the active node is killed");
        let killed_at = Instant::now();
        let count = async || root.count_leases("many").await;
        wait_until("all have outlived their TTL", TTL_WAIT_TIMEOUT, async || {
            ensure!(!reader.is_finished(), "a token or lease expired or was revoked");
            let lived = killed_at.elapsed() > Duration::from_secs(TTL.unsigned_abs() + 10);
            ensure!(lived, "not yet");
            Ok(())
        })
        .await?;
        let count = count().await?;
        ensure!(!reader.is_finished() && count == TOKEN_COUNT as u64, "{count} leases remain");
        Ok(())
    });
}

/// The timeout for waiting out the TTL.
const TTL_WAIT_TIMEOUT: Duration = Duration::from_secs(200);
