//! Network partitions in one or both directions. The majority keeps serving, the minority serves
//! nothing, and all nodes agree after healing. Each node runs in its own network namespace, and
//! clients can always reach all of them.

use std::io::Write;
use std::time::{Duration, Instant};

use tenure_client::{Client, Secret};
use tenure_tests::Scenario;
use tenure_tests::scale;
use tenure_tests::server_cluster::{
    Network, Outcome, SOON, ServerCluster, ServerOptions, Traffic, may_make_networks,
    refused_token, until,
};

use tokio::task::JoinSet;

use crate::{ALL, ensure, make, others, run, start, text, wish};

/// The longest acceptable write gap after the active node is isolated. Lease expiry and an election
/// take about a second; the rest allows for a busy machine.
const GAP: Duration = Duration::from_secs(8);
/// The deadline of calls to the isolated node.
const LATE_CALLS: Duration = Duration::from_secs(1);

/// A deadline that calls must not reach.
const LONG_CALLS: Duration = Duration::from_secs(12);
/// CI sets this when it runs as root, which turns a skipped test into a failure.
const SKIP_NOTHING: &str = "TENURE_TEST_SKIP_NOTHING";

/// Reports that a test cannot run on this machine.
pub fn say_skipped(name: &str, why: &str) {
    let reason = format!("{name}: SKIPPED: {why}");
    assert!(std::env::var_os(SKIP_NOTHING).is_none(), "{reason}");
    // Write directly, because the test harness captures `eprintln!`.
    let _ = writeln!(std::io::stderr(), "{reason}");
}

/// Runs a test on a private network, or skips it if the process lacks the privileges.
fn run_on_network(name: &str, body: impl AsyncFnOnce(&Scenario, &Network) -> Outcome<()>) {
    if !may_make_networks() {
        return say_skipped(name, "network namespaces need root");
    }
    run(name, async |scenario| {
        let network = Network::new(ALL.len())?;
        body(scenario, &network).await
    });
}

/// A directed link between two nodes.
type Link = (usize, usize);

/// Returns all links to and from a node.
fn both_ways(lone: usize) -> [Link; 4] {
    let [one, other] = others(lone);
    [(lone, one), (one, lone), (lone, other), (other, lone)]
}

fn cut(network: &Network, links: &[Link]) -> Outcome<()> {
    let mut links = links.iter();
    links.try_for_each(|(from, to)| network.cut(*from, *to))
}

fn heal(network: &Network, links: &[Link]) -> Outcome<()> {
    let mut links = links.iter();
    links.try_for_each(|(from, to)| network.heal(*from, *to))
}

async fn three_on(scenario: &Scenario, network: &Network) -> Outcome<ServerCluster> {
    let options = ServerOptions {
        hosts: network.hosts().to_vec(),
        ..ServerOptions::new(ALL.len())?
    };
    start(scenario, options).await
}

/// The active node is isolated while clients write through every node.
///
/// Fails if the leader reads local state without checking its leader lease, and so returns a
/// revoked token.
#[test]
fn a_leader_cut_off_serves_nothing() {
    run_on_network(
        "partition::a_leader_cut_off_serves_nothing",
        async |scenario, network| {
            let mut cluster = three_on(scenario, network).await?;
            for round in 0..scale() {
                let lone = cluster.wait_active().await?;
                let gap = cut_off(&mut cluster, lone, network, &both_ways(lone)).await?;
                scenario.say(format!("round {round}: node {lone} cut off, gap {gap:?}"));
            }
            Ok(())
        },
    );
}

/// One-way partitions: the active node can receive but not send, and then send but not receive.
/// Both are handled like a full partition.
#[test]
fn a_leader_that_only_hears_or_only_speaks_serves_nothing() {
    run_on_network(
        "partition::leader_with_a_one_way_partition_serves_nothing",
        async |scenario, network| {
            let mut cluster = three_on(scenario, network).await?;
            for hears in [true, false] {
                let lone = cluster.wait_active().await?;
                let links = others(lone).map(|other| match hears {
                    true => (lone, other),
                    false => (other, lone),
                });
                let gap = cut_off(&mut cluster, lone, network, &links).await?;
                scenario.say(format!("node {lone} can receive: {hears}; gap {gap:?}"));
            }
            Ok(())
        },
    );
}

/// Two clients renew one token through a leader that was just isolated. The first entry waits for a
/// quorum. The second conflicts with it, and cannot be replanned until it is applied. Both must
/// fail as soon as the leader detects the lost quorum, instead of waiting for their deadline.
#[test]
fn a_conflict_on_a_leader_cut_off_is_answered_soon() {
    run_on_network(
        "partition::conflict_on_an_isolated_leader_fails_promptly",
        async |scenario, network| {
            let mut cluster = three_on(scenario, network).await?;
            let (token, _) = make(&cluster.client()?, wish("busy")).await?;
            let lone = cluster.wait_active().await?;
            // A client with several addresses is not queued to wait for an active node, so list
            // this node twice.
            let inside = cluster.client_of(&[lone, lone])?;
            let inside = inside.with_token(token.clone()).map_err(text)?;
            let inside = inside.with_retry_window(Duration::ZERO);
            inside.renew_self(None).await.map_err(text)?;
            cut(network, &both_ways(lone))?;
            let began = Instant::now();
            let mut calls = JoinSet::new();
            for _ in 0..2 {
                let inside = inside.with_deadline(LONG_CALLS);
                calls.spawn(async move { (inside.renew_self(None).await, began.elapsed()) });
            }
            let mut took = Vec::new();
            while let Some(call) = calls.join_next().await {
                let (renewed, after) = call.map_err(text)?;
                ensure(renewed.is_err(), || {
                    "a write was acknowledged without a quorum".into()
                })?;
                took.push(after);
            }
            scenario.say(format!("the calls took {took:?}"));
            heal(network, &both_ways(lone))?;
            ensure(took[1] < LONG_CALLS / 2, || {
                format!("a call waited for its deadline: {took:?}")
            })?;
            cluster.wait_complete().await
        },
    );
}

/// Isolates the active node under load, checks both sides, heals the network and verifies all
/// writes. Returns the write gap.
async fn cut_off(
    cluster: &mut ServerCluster,
    lone: usize,
    network: &Network,
    links: &[Link],
) -> Outcome<Duration> {
    let (gone, _) = make(&cluster.client()?, wish("gone")).await?;
    let (kept, _) = make(&cluster.client()?, wish("kept")).await?;
    let inside = cluster.root_at(lone)?.with_retry_window(Duration::ZERO);
    // One load uses only the majority, and the other uses all nodes.
    let majority = Traffic::start(cluster, &others(lone), 2)?;
    let everywhere = Traffic::start(cluster, &ALL, 2)?;
    majority.wait_acked(50).await?;

    let began = Instant::now();
    cut(network, links)?;
    let next = until("the majority has an active node", SOON, async || {
        let found = cluster.actives().await;
        let next = found.into_iter().find(|index| *index != lone);
        next.ok_or("none")
    })
    .await?;
    majority.wait_acked(50).await?;
    let gap = majority.longest_gap(began);
    let away = cluster.client_of(&others(lone))?;
    away.revoke_token(&gone).await.map_err(text)?;
    serves_nothing(&inside, &gone).await?;
    cluster
        .node(lone)?
        .wait_health("tenure.active", tenure_client::Health::NotServing)
        .await?;
    majority.wait_acked(50).await?;
    heal(network, links)?;

    cluster.wait_active().await?;
    // Once the node responds again, it must never serve its stale state.
    until(
        "the isolated node serves again",
        SOON,
        async || match inside.lookup_token(&gone).await {
            Ok(_) => Ok(Err("a revoked token was returned".to_owned())),
            Err(error) if refused_token(&error) => Ok(Ok(())),
            Err(error) => Err(error.to_string()),
        },
    )
    .await??;
    cluster.wait_complete().await?;
    for traffic in [majority, everywhere] {
        traffic.wait_acked(20).await?;
        traffic.finish().await?.verify(cluster, &ALL).await?;
    }
    for node in &cluster.nodes {
        node.accepts(&kept).await?;
        node.refuses(&gone).await?;
    }
    ensure(next != lone && gap < GAP, || format!("a gap of {gap:?}"))?;
    Ok(gap)
}

/// Checks that the isolated node acknowledges no write and neither accepts nor rejects a token. A
/// rejection would also be a claim about state that it cannot verify.
async fn serves_nothing(inside: &Client, gone: &Secret) -> Outcome<()> {
    let inside = inside.with_deadline(LATE_CALLS);
    let mut calls = JoinSet::new();
    for _ in 0..8 {
        let (writer, reader, gone) = (inside.clone(), inside.clone(), gone.clone());
        calls.spawn(async move {
            let written = writer.create_token(wish("inside")).await;
            ensure(written.is_err(), || {
                "a write was acknowledged without a quorum".into()
            })
        });
        calls.spawn(async move {
            let judged = match reader.lookup_token(&gone).await {
                Ok(_) => true,
                Err(error) => refused_token(&error),
            };
            ensure(!judged, || "a read was served without a quorum".into())
        });
    }
    while let Some(call) = calls.join_next().await {
        call.map_err(text)??;
    }
    Ok(())
}
