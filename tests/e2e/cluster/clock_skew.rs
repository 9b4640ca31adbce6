//! Clock skew on a standby or the active node. Nothing expires early, reported and granted TTLs
//! stay correct, and the node reports its skew.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tenure_client::Secret;
use tenure_client::proto::{CreateTokenRequest, GrantLeaseRequest};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use crate::{
    ALL_NODES, TestResult, create_token, run, seconds, start, token_request, write_service_policy,
};

const DAY_MS: i64 = 86_400_000;
/// A TTL that is longer than the test but far shorter than a day.
const TTL_SECONDS: i64 = 600;
/// How much of `TTL_SECONDS` may elapse while a test runs.
const MAX_ELAPSED_SECONDS: i64 = 120;

/// Fails if cluster time follows the fastest voter's clock, which would expire the ten-minute token
/// early, or if a node uses its own skewed clock instead of cluster time.
#[test]
#[ignore = "system: elections"]
fn one_clock_skewed_by_a_day_changes_no_ttl() {
    run(async |scenario| {
        let options =
            ServerOptions { adjustable_clocks: true, ..ServerOptions::new(3)?.with_elections() };
        let mut cluster = start(scenario, options).await?;
        let (token, _) = create_token(&cluster.client()?, long_token_request("early")).await?;
        let lease = grant_lease(&cluster, 0, TTL_SECONDS).await?;
        for days in [1, -1] {
            for skew_active in [false, true] {
                let active = cluster.wait_active().await?;
                let skewed = if skew_active { active } else { (active + 1) % 3 };
                let label = format!("node {skewed} {days} day off, active {active}");
                cluster.node(skewed)?.shift_clock(days * DAY_MS)?;
                wait_for_reported_skew(&cluster, skewed, days).await?;
                if skew_active {
                    // A leader with a skewed clock must step down.
                    wait_until("another node is active", WAIT_TIMEOUT, async || {
                        let current_active = cluster.wait_active().await?;
                        ensure!(current_active != skewed, "the skewed node is still active");
                        Ok(())
                    })
                    .await?;
                }
                check_ttls_unchanged(&cluster, &token, &lease)
                    .await
                    .map_err(|reason| format!("{label}: {reason}"))?;
                check_short_lease_expires(&cluster, skewed)
                    .await
                    .map_err(|reason| format!("{label}: {reason}"))?;
                cluster.node(skewed)?.shift_clock(0)?;
                wait_for_reported_skew(&cluster, skewed, 0).await?;
                scenario.log(label);
            }
        }
        check_ttls_unchanged(&cluster, &token, &lease).await
    });
}

/// A single node's clock is an hour ahead and is then corrected. TTLs are durations, so they are
/// unaffected, even if cluster time started from the wrong clock. Downtime during a restart counts
/// against a TTL.
#[test]
#[ignore = "system: real time"]
fn correcting_a_fast_clock_changes_no_ttl() {
    run(async |scenario| {
        let options = ServerOptions { adjustable_clocks: true, ..ServerOptions::new(1)? };
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let hour = DAY_MS / 24;
        cluster.node(0)?.shift_clock(hour)?;
        cluster.init(1, 1).await?;
        cluster.unseal(0).await?;
        cluster.wait_active().await?;
        write_service_policy(&cluster).await?;
        cluster.node(0)?.shift_clock(0)?;
        check_token_lifetime(&cluster, "cluster time is an hour ahead").await?;
        let (long, _) = create_token(&cluster.client()?, long_token_request("long")).await?;
        let short = CreateTokenRequest { ttl: seconds(3), ..long_token_request("short") };
        let (short, _) = create_token(&cluster.client()?, short).await?;
        cluster.node_mut(0)?.kill();
        tokio::time::sleep(Duration::from_secs(4)).await;
        cluster.restart(0).await?;
        cluster.unseal(0).await?;
        cluster.wait_active().await?;
        cluster.node(0)?.ensure_rejects(&short).await?;
        check_token_lifetime(&cluster, "after a restart").await?;

        cluster.node(0)?.shift_clock(2 * hour)?;
        check_token_lifetime(&cluster, "the clock is wrong again").await?;
        cluster.node(0)?.shift_clock(0)?;
        check_token_lifetime(&cluster, "the clock is corrected again").await?;
        let long = cluster.root_at(0)?.lookup_token(&long).await;
        let remaining_ttl = long?.ttl.map_or(0, |ttl| ttl.seconds);
        ensure!(
            (TTL_SECONDS - MAX_ELAPSED_SECONDS..=TTL_SECONDS).contains(&remaining_ttl),
            "{remaining_ttl} s are left of {TTL_SECONDS}"
        );
        Ok(())
    });
}

/// All nodes are down for an hour and restart sealed, and one becomes leader before any is
/// unsealed. Tokens that expired during the outage are rejected from the first request on.
#[test]
#[ignore = "system: elections"]
fn tokens_that_expired_during_an_outage_are_rejected() {
    run(async |scenario| {
        let options =
            ServerOptions { adjustable_clocks: true, ..ServerOptions::new(3)?.with_elections() };
        let mut cluster = start(scenario, options).await?;
        let (expired, _) = create_token(&cluster.client()?, long_token_request("over")).await?;
        let request =
            CreateTokenRequest { ttl: seconds(DAY_MS / 1000), ..long_token_request("lives") };
        let (valid, _) = create_token(&cluster.client()?, request).await?;
        for node in &mut cluster.nodes {
            node.kill();
            node.shift_clock(DAY_MS / 24)?;
        }
        for index in ALL_NODES {
            cluster.restart(index).await?;
        }
        let leader = wait_until("a sealed node leads", WAIT_TIMEOUT, async || {
            let status = cluster.node(0)?.status().await?;
            let leader = status.ha.unwrap_or_default().leader_address;
            let found = cluster.nodes.iter().position(|node| node.url() == leader);
            found.ok_or_else(|| failure!("the leader address {leader:?} matches no node"))
        })
        .await?;
        let unsealed = cluster.node((leader + 1) % 3)?;
        for share in cluster.keys()?.quorum() {
            unsealed.client().unseal(share).await?;
        }
        unsealed.ensure_rejects(&expired).await?;
        unsealed.ensure_accepts(&valid).await?;
        Ok(())
    });
}

/// Checks that a token with a TTL of 5 s lasts that long on the test's monotonic clock.
async fn check_token_lifetime(cluster: &ServerCluster, when: &str) -> TestResult {
    let request = CreateTokenRequest { ttl: seconds(5), ..long_token_request("short") };
    let started = Instant::now();
    let (token, _) = create_token(&cluster.client()?, request).await?;
    let created_at = Instant::now();
    let client = cluster.node(0)?.client_with_token(&token);
    loop {
        let age = created_at.elapsed();
        if client.lookup_self().await.is_err() {
            break;
        }
        ensure!(age < Duration::from_secs(8), "{when}: a 5 s token is still valid after {age:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    ensure!(
        started.elapsed() > Duration::from_millis(4_500),
        "{when}: a 5 s token expired after {:?}",
        started.elapsed()
    );
    Ok(())
}

fn long_token_request(name: &str) -> CreateTokenRequest {
    CreateTokenRequest { ttl: seconds(TTL_SECONDS), ..token_request(name) }
}

async fn grant_lease(cluster: &ServerCluster, node_index: usize, ttl: i64) -> TestResult<String> {
    let request = GrantLeaseRequest {
        path: "clock".to_owned(),
        payload: b"payload".to_vec(),
        ttl: seconds(ttl),
        ..GrantLeaseRequest::default()
    };
    let granted = cluster.root_at(node_index)?.grant_lease(request).await;
    Ok(granted?.lease_id)
}

/// Waits until the node reports that its clock is off by `days`.
async fn wait_for_reported_skew(cluster: &ServerCluster, index: usize, days: i64) -> TestResult {
    let node = cluster.node(index)?;
    let root = cluster.root_at(index)?;
    let label = format!("{} reports a skew of {days} days", node.name);
    wait_until(&label, WAIT_TIMEOUT, async || {
        let members = root.cluster_status().await?.members;
        let member_status = members.iter().find(|member| member.name == node.name);
        let skew = member_status.and_then(|member| member.state.as_ref()?.clock_skew);
        let skew = skew.map(|skew| skew.seconds);
        let is_expected = skew.is_some_and(|skew| (skew - days * DAY_MS / 1000).abs() <= 5);
        ensure!(is_expected, "{skew:?} s");
        Ok(())
    })
    .await?;
    Ok(())
}

fn unix_seconds() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| now.as_secs().cast_signed())
}

/// Checks on every node that existing tokens and leases keep their remaining TTL, and that new
/// tokens expire relative to real time.
async fn check_ttls_unchanged(cluster: &ServerCluster, token: &Secret, lease: &str) -> TestResult {
    for index in 0..cluster.nodes.len() {
        let root = cluster.root_at(index)?;
        let node_error = |error: tenure_client::Error| format!("node {index}: {error}");
        let info = root.lookup_token(token).await.map_err(node_error)?;
        let lease = root.lookup_lease(lease).await.map_err(node_error)?;
        for ttl in [info.ttl, lease.ttl] {
            let remaining_ttl = ttl.map(|ttl| ttl.seconds);
            let is_plausible = remaining_ttl.is_some_and(|remaining_ttl| {
                (TTL_SECONDS - MAX_ELAPSED_SECONDS..=TTL_SECONDS).contains(&remaining_ttl)
            });
            ensure!(is_plausible, "node {index}: {remaining_ttl:?} s are left");
        }
        let (new, _) = create_token(&root, long_token_request("new")).await?;
        let info = cluster.node(index)?.client_with_token(&new).lookup_self().await;
        let expiry = info.map_err(node_error)?.expire_time.map(|end| end.seconds);
        let expected = unix_seconds() + TTL_SECONDS;
        let is_plausible = expiry.is_some_and(|expiry| (expiry - expected).abs() <= 10);
        ensure!(
            is_plausible,
            "node {index}: a new token expires at {expiry:?}, expected {expected}"
        );
        let status = root.cluster_status().await.map_err(node_error)?;
        let time = status.cluster_time.map(|time| time.seconds);
        let is_plausible = time.is_some_and(|time| (time - unix_seconds()).abs() <= 5);
        ensure!(is_plausible, "node {index}: cluster time {time:?}");
    }
    Ok(())
}

/// Checks that a short lease expires on every node, even one whose clock is behind.
async fn check_short_lease_expires(cluster: &ServerCluster, node_index: usize) -> TestResult {
    let short = grant_lease(cluster, node_index, 1).await?;
    for index in 0..cluster.nodes.len() {
        let root = cluster.root_at(index)?;
        wait_until("a one-second lease expires", WAIT_TIMEOUT, async || {
            match root.lookup_lease(&short).await {
                Err(error) if error.reason() == Some("LEASE_NOT_FOUND") => Ok(()),
                Err(error) => Err(failure!("{error}")),
                Ok(lease) => {
                    Err(failure!("node {index} still returns the lease, with TTL {:?}", lease.ttl))
                }
            }
        })
        .await?;
    }
    Ok(())
}
