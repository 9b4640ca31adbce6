//! No lease that a service has from the agent is lost.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use tenure_client::{Client, Secret, Watch, proto::WatchRequest};
use tenure_tests::scale;
use tenure_tests::server_cluster::{Outcome, until};

use super::cache::{Bench, from};
use crate::{ensure, run, text};

/// Services that ask side by side.
const SERVICES: usize = 20;

/// Asks for so many leases of this life, which have to be hits or misses, and gives their ids.
async fn leases(bench: &Bench, count: usize, ttl: Duration, cache: &str) -> Outcome<Vec<String>> {
    let wish = &format!(r#"{{"ttl":{}}}"#, ttl.as_secs());
    let services = (0..SERVICES.min(count)).map(|first| async move {
        let (mut http, mut ids) = (bench.http("").await?, Vec::new());
        for number in (first..count).step_by(SERVICES) {
            let path = format!("sys/leases/grant/app/{number}");
            ids.push(from(cache, http.ask("POST", &path, wish).await?)?["lease_id"].to_string());
        }
        Ok::<_, String>(ids)
    });
    Ok(try_join_all(services).await?.concat())
}

/// Lets more than one life pass, and fails unless the cluster has so many leases then.
async fn outlive(bench: &Bench, count: usize, ttl: Duration) -> Outcome<()> {
    // Time itself is the condition.
    tokio::time::sleep(ttl * 3 / 2).await;
    let living = bench
        .cluster
        .client()?
        .count_leases("app")
        .await
        .map_err(text)?;
    ensure(living == count as u64, || {
        format!("{living} of {count} live")
    })
}

/// `make agent-full` runs it with 10,000.
#[test]
fn leases_live_through_the_death_of_the_active_node() {
    run("agent::renewal::leases_live_through", async |scenario| {
        let (count, ttl) = match scale() {
            1 => (500, Duration::from_secs(24)),
            _ => (10_000, Duration::from_secs(60)),
        };
        let mut bench = Bench::new(scenario).await?;
        let began = Instant::now();
        let before = leases(&bench, count, ttl, "miss").await?;
        scenario.say(format!(
            "{count} leases are there after {:?}",
            began.elapsed()
        ));
        // Each lease is renewed once at the start. The active node is killed when the second round begins.
        until("renewals are under way", ttl, async || {
            ensure(
                bench.agent.log()?.matches("secret renewed").count() > count,
                || "not yet".into(),
            )
        })
        .await?;
        let active = bench.cluster.wait_active().await?;
        bench.cluster.node_mut(active)?.kill();
        outlive(&bench, count, ttl).await?;
        let after = leases(&bench, count, ttl, "hit").await?;
        scenario.say(format!(
            "all {count} have outlived the active node and their TTL"
        ));
        ensure(before == after, || {
            "the agent hands out other leases".into()
        })
    });
}

/// Opens watches until a node has no room for another stream of this token.
async fn take_all_streams(client: Client) -> Outcome<Vec<Watch>> {
    let accessor = client.lookup_self().await.map_err(text)?.accessor;
    let request = WatchRequest {
        accessor,
        ..WatchRequest::default()
    };
    // A watch that is refused is tried until its deadline.
    let client = client.with_deadline(Duration::from_secs(1));
    let mut watches = Vec::new();
    loop {
        let mut watch = client.watch(request.clone());
        match watch.next().await {
            Ok(_) => watches.push(watch),
            Err(error) if error.reason() == Some("TOO_MANY_STREAMS") => return Ok(watches),
            Err(error) if error.is_transient() => {}
            Err(error) => return Err(text(error)),
        }
    }
}

#[test]
fn leases_live_on_where_no_stream_can_be_opened() {
    run("agent::renewal::leases_live_on_where", async |scenario| {
        let bench = Bench::new(scenario).await?;
        let token = Secret::new(bench.token.as_str());
        let mut http = bench.http("").await?;
        let child = http
            .ask("POST", "auth/token/create", r#"{"ttl":12}"#)
            .await?;
        let child = Secret::new(child.text("/auth/client_token")?);
        // The agent opens its watch anew for further tokens, which must not set a place free later on. It has done so
        // once it hears of the end of a younger one.
        let younger = http
            .ask("POST", "auth/token/create", r#"{"ttl":"1h"}"#)
            .await?;
        let younger = Secret::new(younger.text("/auth/client_token")?);
        bench
            .cluster
            .client()?
            .revoke_token(&younger)
            .await
            .map_err(text)?;
        bench.agent.has_said("ended in the cluster", 1).await?;
        // At all nodes at once, so that they are full before the first renewal is due.
        let nodes = bench.cluster.nodes.iter();
        let _watches =
            try_join_all(nodes.map(|node| take_all_streams(node.client_of(&token)))).await?;
        let ttl = Duration::from_secs(9);
        leases(&bench, 3, ttl, "miss").await?;
        outlive(&bench, 3, ttl).await?;
        bench.cluster.node(0)?.accepts(&child).await
    });
}

#[test]
fn no_service_loses_anything_by_sharing_an_agent() {
    run("agent::renewal::no_service_loses", async |scenario| {
        let bench = Bench::new(scenario).await?;
        let mut http = bench.http("").await?;
        let limited = http
            .ask("POST", "auth/token/create", r#"{"ttl":"1h","num_uses":5}"#)
            .await?;
        let limited = limited.text("/auth/client_token")?;
        http.with(&limited)
            .ask("POST", "sys/leases/grant/own", "{}")
            .await?
            .must_be(200)?;

        // Without sudo a prefix ends the caller's own leases alone.
        let ttl = Duration::from_secs(8);
        leases(&bench, 3, ttl, "miss").await?;
        http.ask("POST", "sys/leases/revoke-prefix/app", "")
            .await?
            .must_be(200)?;
        outlive(&bench, 3, ttl).await?;

        let root = bench.cluster.client()?;
        let left = root
            .lookup_token(&Secret::new(limited))
            .await
            .map_err(text)?
            .num_uses;
        ensure(left == Some(3), || {
            format!("two calls have left {left:?} of 5 uses")
        })?;

        // They are let go of when they really end.
        root.revoke_prefix("app").await.map_err(text)?;
        bench.agent.has_said("evicting index from cache", 3).await
    });
}
