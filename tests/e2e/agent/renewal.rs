//! The agent keeps every cached lease renewed.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use tenure_client::{Client, Secret, Watch, proto::WatchRequest};
use tenure_tests::scale;
use tenure_tests::server_cluster::wait_until;

use super::cache::{AgentFixture, expect_cache};
use crate::{TestResult, run};

/// Number of concurrent services.
const SERVICES: usize = 20;

/// Requests `count` leases with this TTL.
async fn request_leases(fixture: &AgentFixture, count: usize, ttl: Duration) -> TestResult {
    let request_body = &format!(r#"{{"ttl":{}}}"#, ttl.as_secs());
    let services = (0..SERVICES.min(count)).map(|first| async move {
        let mut http = fixture.http("").await?;
        for number in (first..count).step_by(SERVICES) {
            let path = format!("sys/leases/grant/app/{number}");
            expect_cache("miss", http.request("POST", &path, request_body).await?)?;
        }
        TestResult::Ok(())
    });
    try_join_all(services).await.map(drop)
}

/// Waits for longer than `ttl`, then checks that the cluster still has `count` leases.
async fn check_leases_outlive_ttl(
    fixture: &AgentFixture,
    count: usize,
    ttl: Duration,
) -> TestResult {
    // A fixed sleep is needed, because the test is about time passing.
    tokio::time::sleep(ttl * 3 / 2).await;
    let valid = fixture.cluster.client()?.count_leases("app").await?;
    ensure!(valid == count as u64, "{valid} of {count} leases are valid");
    Ok(())
}

/// `make suite S=agent-full` runs this with 10,000 leases.
#[test]
#[ignore = "system: elections"]
fn leases_survive_failover() {
    run(async |scenario| {
        let (count, ttl) = match scale() {
            1 => (500, Duration::from_secs(24)),
            _ => (10_000, Duration::from_secs(60)),
        };
        let mut fixture = AgentFixture::new(scenario).await?;
        let started = Instant::now();
        request_leases(&fixture, count, ttl).await?;
        scenario.log(format!("granted {count} leases in {:?}", started.elapsed()));
        // Each lease is renewed once at the start. The active node is killed when the second
        // round of renewals begins.
        wait_until("the second round of renewals has started", ttl, async || {
            ensure!(fixture.agent.log()?.matches("secret renewed").count() > count, "not yet");
            Ok(())
        })
        .await?;
        let active = fixture.cluster.wait_active().await?;
        fixture.cluster.node_mut(active)?.kill();
        check_leases_outlive_ttl(&fixture, count, ttl).await?;
        scenario.log(format!("all {count} have outlived the active node and their TTL"));
        Ok(())
    });
}

/// Opens watches until the node's stream limit for this token is reached.
async fn exhaust_stream_limit(client: Client) -> TestResult<Vec<Watch>> {
    let accessor = client.lookup_self().await?.accessor;
    let request = WatchRequest { accessor, ..WatchRequest::default() };
    // A rejected watch is retried until its deadline, so keep that short.
    let client = client.with_deadline(Duration::from_secs(1));
    let mut watches = Vec::new();
    loop {
        let mut watch = client.watch(request.clone());
        match watch.next().await {
            Ok(_) => watches.push(watch),
            Err(error) if error.reason() == Some("TOO_MANY_STREAMS") => return Ok(watches),
            Err(error) if error.is_transient() => {}
            Err(error) => bail!("{error}"),
        }
    }
}

#[test]
#[ignore = "system: elections"]
fn leases_are_renewed_when_no_stream_is_available() {
    run(async |scenario| {
        let fixture = AgentFixture::new(scenario).await?;
        let token = Secret::new(fixture.token.as_str());
        let mut http = fixture.http("").await?;
        let child = http.request("POST", "auth/token/create", r#"{"ttl":12}"#).await?;
        let child = Secret::new(child.text("/auth/client_token")?);
        // The agent reopens its watch whenever it caches a new token. If that happened after
        // the test had reached the limit on open streams, closing the old watch would make room
        // for another stream. So revoke a newer token and wait for the agent to log it, which
        // shows that the watch has been reopened.
        let newer_token = http.request("POST", "auth/token/create", r#"{"ttl":"1h"}"#).await?;
        let newer_token = Secret::new(newer_token.text("/auth/client_token")?);
        fixture.cluster.client()?.revoke_token(&newer_token).await?;
        fixture.agent.wait_for_log("expired or revoked in the cluster", 1).await?;
        // Reach the stream limit on all nodes concurrently, so that this finishes before the
        // first renewal is due.
        let nodes = fixture.cluster.nodes.iter();
        let _watches =
            try_join_all(nodes.map(|node| exhaust_stream_limit(node.client_with_token(&token))))
                .await?;
        let ttl = Duration::from_secs(9);
        request_leases(&fixture, 3, ttl).await?;
        check_leases_outlive_ttl(&fixture, 3, ttl).await?;
        fixture.cluster.node(0)?.ensure_accepts(&child).await?;
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn services_sharing_an_agent_do_not_affect_each_other() {
    run(async |scenario| {
        let fixture = AgentFixture::new(scenario).await?;
        let mut http = fixture.http("").await?;
        let limited =
            http.request("POST", "auth/token/create", r#"{"ttl":"1h","num_uses":5}"#).await?;
        let limited = limited.text("/auth/client_token")?;
        http.with_token(&limited)
            .request("POST", "sys/leases/grant/own", "{}")
            .await?
            .must_be(200)?;

        // Another service revokes its own leases under the same prefix.
        let ttl = Duration::from_secs(8);
        request_leases(&fixture, 3, ttl).await?;
        let own = r#"{"own_leases_only": true}"#;
        http.request("POST", "sys/leases/revoke-prefix/app", own).await?.must_be(204)?;
        check_leases_outlive_ttl(&fixture, 3, ttl).await?;

        let root = fixture.cluster.client()?;
        let remaining_uses = root.lookup_token(&Secret::new(limited)).await?.num_uses;
        ensure!(remaining_uses == Some(3), "{remaining_uses:?} of 5 uses remain after two calls");

        // The entries are evicted once the leases are really revoked.
        root.revoke_prefix("app").await?;
        fixture.agent.wait_for_log("evicting index from cache", 3).await
    });
}
