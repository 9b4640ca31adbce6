//! Network partitions in one or both directions. The majority keeps serving, the minority serves
//! nothing, and all nodes agree after healing. Each node runs in its own network namespace, and
//! clients can always reach all of them.

use std::time::{Duration, Instant};

use tenure_client::{Client, Secret};
use tenure_tests::scale;
use tenure_tests::server_cluster::{
    Network, ServerCluster, ServerOptions, Traffic, WAIT_TIMEOUT, can_create_networks,
    is_invalid_token, wait_until,
};
use tenure_tests::{Scenario, time_bound};

use tokio::task::JoinSet;

use crate::{
    ALL_NODES, TestResult, create_token, other_nodes_of, report_skipped, run, start, token_request,
};

/// The longest acceptable time without an acknowledged write after the active node is isolated.
/// Expiry of the leader lease and an election take about a second; the rest allows for a busy
/// machine.
const MAX_GAP: Duration = Duration::from_secs(8);
/// The deadline of calls to the isolated node.
const SHORT_DEADLINE: Duration = Duration::from_secs(1);

/// A deadline that calls must not reach.
const LONG_DEADLINE: Duration = Duration::from_secs(12);

/// Runs a test on a private network, or skips it if the process lacks the privileges.
fn run_on_network(body: impl AsyncFnOnce(&Scenario, &Network) -> TestResult) {
    if !can_create_networks() {
        return report_skipped("this user cannot create network namespaces");
    }
    run(async |scenario| {
        let network = Network::new(ALL_NODES.len())?;
        body(scenario, &network).await
    });
}

/// A directed link between two nodes.
type Link = (usize, usize);

/// Returns all links to and from a node.
fn all_links_of(isolated: usize) -> [Link; 4] {
    let [one, other] = other_nodes_of(isolated);
    [(isolated, one), (one, isolated), (isolated, other), (other, isolated)]
}

fn cut(network: &Network, links: &[Link]) -> TestResult {
    let mut links = links.iter();
    links.try_for_each(|(from, to)| network.cut(*from, *to))?;
    Ok(())
}

fn heal(network: &Network, links: &[Link]) -> TestResult {
    let mut links = links.iter();
    links.try_for_each(|(from, to)| network.heal(*from, *to))?;
    Ok(())
}

async fn start_cluster_on(scenario: &Scenario, network: &Network) -> TestResult<ServerCluster> {
    let options = ServerOptions {
        hosts: network.hosts().to_vec(),
        ..ServerOptions::new(ALL_NODES.len())?.with_elections()
    };
    start(scenario, options).await
}

/// The active node is isolated while clients write through every node.
///
/// Fails if the leader reads local state without confirming that it leads, and so returns a
/// revoked token.
#[test]
#[ignore = "system: namespaces"]
fn a_leader_cut_off_serves_nothing() {
    run_on_network(async |scenario, network| {
        let mut cluster = start_cluster_on(scenario, network).await?;
        for round in 0..scale() {
            let isolated = cluster.wait_active().await?;
            let gap = isolate_and_verify(&mut cluster, isolated, network, &all_links_of(isolated))
                .await?;
            scenario.log(format!("round {round}: node {isolated} cut off, gap {gap:?}"));
        }
        Ok(())
    });
}

/// One-way partitions: the active node can receive but not send, and then send but not receive.
/// Both are handled like a full partition.
#[test]
#[ignore = "system: namespaces"]
fn leader_with_a_one_way_partition_serves_nothing() {
    run_on_network(async |scenario, network| {
        let mut cluster = start_cluster_on(scenario, network).await?;
        for can_receive in [true, false] {
            let isolated = cluster.wait_active().await?;
            let links = other_nodes_of(isolated)
                .map(|other| if can_receive { (isolated, other) } else { (other, isolated) });
            let gap = isolate_and_verify(&mut cluster, isolated, network, &links).await?;
            scenario.log(format!("node {isolated} can receive: {can_receive}; gap {gap:?}"));
        }
        Ok(())
    });
}

/// Two clients renew one token through a leader that was just isolated. The first renewal's log
/// entry waits for a quorum. The second renewal is planned on that entry, so it can commit only
/// with or after it. Both calls must fail as soon as the leader detects the lost quorum, instead of
/// waiting for their deadline.
#[test]
#[ignore = "system: namespaces"]
fn conflict_on_an_isolated_leader_fails_promptly() {
    run_on_network(async |scenario, network| {
        let mut cluster = start_cluster_on(scenario, network).await?;
        let (token, _) = create_token(&cluster.client()?, token_request("busy")).await?;
        let isolated = cluster.wait_active().await?;
        // A node normally holds a request until there is an active node, but fails it at once
        // if the client has other addresses to try. List this node twice, so that the client
        // appears to have another address.
        let minority = cluster.client_for_nodes(&[isolated, isolated])?;
        let minority = minority.with_token(token.clone())?;
        let minority = minority.with_retry_window(Duration::ZERO);
        minority.renew_self(None).await?;
        cut(network, &all_links_of(isolated))?;
        let started = Instant::now();
        let mut calls = JoinSet::new();
        for _ in 0..2 {
            let minority = minority.with_deadline(LONG_DEADLINE);
            calls.spawn(async move { (minority.renew_self(None).await, started.elapsed()) });
        }
        let mut took = Vec::new();
        while let Some(call) = calls.join_next().await {
            let (renewed, elapsed) = call?;
            ensure!(renewed.is_err(), "a write was acknowledged without a quorum");
            took.push(elapsed);
        }
        scenario.log(format!("the calls took {took:?}"));
        heal(network, &all_links_of(isolated))?;
        ensure!(took[1] < LONG_DEADLINE / 2, "a call waited for its deadline: {took:?}");
        Ok(cluster.wait_converged().await?)
    });
}

/// Isolates the active node under load, checks both sides, heals the network and verifies all
/// writes. Returns the longest time for which the majority acknowledged no write.
async fn isolate_and_verify(
    cluster: &mut ServerCluster,
    isolated: usize,
    network: &Network,
    links: &[Link],
) -> TestResult<Duration> {
    let (revoked, _) = create_token(&cluster.client()?, token_request("gone")).await?;
    let (valid, _) = create_token(&cluster.client()?, token_request("kept")).await?;
    let minority = cluster.root_at(isolated)?.with_retry_window(Duration::ZERO);
    // One load uses only the majority, and the other uses all nodes.
    let majority = Traffic::start(cluster, &other_nodes_of(isolated), 2)?;
    let everywhere = Traffic::start(cluster, &ALL_NODES, 2)?;
    tokio::try_join!(majority.wait_acked(50), everywhere.wait_acked(50))?;

    let started = Instant::now();
    cut(network, links)?;
    let next = wait_until("the majority has an active node", WAIT_TIMEOUT, async || {
        let found = cluster.active_nodes().await;
        let next = found.into_iter().find(|index| *index != isolated);
        next.ok_or("none")
    })
    .await?;
    majority.wait_acked(50).await?;
    let gap = majority.longest_gap(started);
    let majority_client = cluster.client_for_nodes(&other_nodes_of(isolated))?;
    majority_client.revoke_token(&revoked).await?;
    check_serves_nothing(&minority, &revoked).await?;
    cluster.node(isolated)?.wait_health("tenure.active", tenure_client::Health::NotServing).await?;
    majority.wait_acked(50).await?;
    heal(network, links)?;

    cluster.wait_active().await?;
    // Once the node responds again, it must never serve its stale state.
    wait_until("the isolated node serves again", WAIT_TIMEOUT, async || {
        match minority.lookup_token(&revoked).await {
            Ok(_) => Ok(Err(failure!("a revoked token was returned"))),
            Err(error) if is_invalid_token(&error) => Ok(Ok(())),
            Err(error) => Err(error.to_string()),
        }
    })
    .await??;
    cluster.wait_converged().await?;
    for traffic in [majority, everywhere] {
        traffic.wait_acked(20).await?;
        traffic.finish().await?.verify(cluster, &ALL_NODES).await?;
    }
    for node in &cluster.nodes {
        node.ensure_accepts(&valid).await?;
        node.ensure_rejects(&revoked).await?;
    }
    ensure!(next != isolated && gap < time_bound(MAX_GAP), "a gap of {gap:?}");
    Ok(gap)
}

/// Checks that the isolated node acknowledges no write and neither accepts nor rejects a token. Its
/// state may be stale, so it cannot know that a token is invalid either.
async fn check_serves_nothing(minority: &Client, revoked: &Secret) -> TestResult {
    let minority = minority.with_deadline(SHORT_DEADLINE);
    let mut calls = JoinSet::new();
    for _ in 0..8 {
        let (writer, reader, revoked) = (minority.clone(), minority.clone(), revoked.clone());
        calls.spawn(async move {
            let written = writer.create_token(token_request("inside")).await;
            ensure!(written.is_err(), "a write was acknowledged without a quorum");
            Ok(())
        });
        calls.spawn(async move {
            let decided = match reader.lookup_token(&revoked).await {
                Ok(_) => true,
                Err(error) => is_invalid_token(&error),
            };
            ensure!(!decided, "a read was served without a quorum");
            Ok(())
        });
    }
    while let Some(call) = calls.join_next().await {
        call??;
    }
    Ok(())
}
