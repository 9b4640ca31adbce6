//! Failover when the active node is killed, paused, terminated or steps down, and when standbys
//! die. No acknowledged write is lost, and no revoked token becomes valid again.

mod members;
mod service;
mod shedding;
mod single_address;

use std::time::{Duration, Instant};

use tenure_client::{Applied, Client, Health, Secret};
use tenure_tests::server_cluster::{
    ServerCluster, Traffic, WAIT_TIMEOUT, in_parallel, is_invalid_token, wait_until,
};
use tenure_tests::{scale, time_bound};
use tokio::task::JoinSet;

use crate::{
    ALL_NODES, TestResult, create_token, ensure_in_time, other_nodes_of, run, three_nodes,
    token_request,
};

/// Far longer than the maximum election timeout of 0.5 s.
const PAUSE_DURATION: Duration = Duration::from_secs(2);

/// Kills the active node, and then each other node, under load.
///
/// Fails if standbys read local state without ReadIndex, and so return revoked tokens.
#[test]
#[ignore = "system: elections"]
fn any_node_killed_under_load() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let traffic = Traffic::start(&cluster, &ALL_NODES, 8)?;
        traffic.wait_acked(100).await?;
        for round in 0..2 + scale() {
            // First the active node, then each of the others.
            let active = cluster.wait_active().await?;
            let victim = if round == 0 { active } else { (active + round) % 3 };
            let killed = Instant::now();
            cluster.node_mut(victim)?.kill();
            traffic.wait_acked(100).await?;
            cluster.wait_active().await?;
            let gap = traffic.longest_gap(killed);
            scenario.log(format!(
                "node {victim} killed (active: {active}): longest gap {} ms, {} acknowledged",
                gap.as_millis(),
                traffic.acked()
            ));
            ensure_in_time("the longest gap", gap, Duration::from_secs(10))?;
            cluster.restart(victim).await?;
            cluster.unseal(victim).await?;
            cluster.wait_converged().await?;
            traffic.wait_acked(50).await?;
        }
        let ledger = traffic.finish().await?;
        scenario.log(format!("{} live, {} revoked", ledger.live.len(), ledger.revoked.len()));
        Ok(ledger.verify(&cluster, &ALL_NODES).await?)
    });
}

/// All nodes are killed at once. After restarting and unsealing, no acknowledged write is lost.
#[test]
#[ignore = "system: elections"]
fn all_nodes_killed_at_once() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let traffic = Traffic::start(&cluster, &ALL_NODES, 8)?;
        traffic.wait_acked(200).await?;
        for index in ALL_NODES {
            cluster.node_mut(index)?.process()?.send_kill();
        }
        let ledger = traffic.finish().await?;
        for index in ALL_NODES {
            cluster.node_mut(index)?.kill();
        }
        for index in ALL_NODES {
            cluster.restart(index).await?;
        }
        cluster.unseal_all().await?;
        cluster.wait_active().await?;
        cluster.wait_converged().await?;
        scenario.log(format!("{} live, {} revoked", ledger.live.len(), ledger.revoked.len()));
        ledger.verify(&cluster, &ALL_NODES).await?;
        Ok(())
    });
}

/// The active node is paused through an election, and resumes with queued requests. It must not
/// serve them as if it were still active.
///
/// Fails if the leader reads local state without confirming that it leads.
#[test]
#[ignore = "system: elections"]
fn paused_leader_serves_no_stale_reads() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        for round in 0..2 * scale() {
            paused_round(&mut cluster)
                .await
                .map_err(|reason| format!("round {round}: {reason}"))?;
            scenario.log(format!("round {round} is over"));
        }
        Ok(())
    });
}

async fn paused_round(cluster: &mut ServerCluster) -> TestResult {
    let paused = cluster.wait_active().await?;
    let (revoked, _) = create_token(&cluster.client()?, token_request("gone")).await?;
    let (valid, _) = create_token(&cluster.client()?, token_request("kept")).await?;
    // Open connections before the pause, so that requests sent on them queue up at the node.
    let root = cluster.root_at(paused)?.with_deadline(WAIT_TIMEOUT);
    let revoked_client =
        cluster.node(paused)?.client_with_token(&revoked).with_deadline(WAIT_TIMEOUT);
    root.lookup_token(&revoked).await?;
    revoked_client.lookup_self().await?;

    cluster.node_mut(paused)?.process()?.pause();
    // Queue writes and reads while the node is paused.
    let mut writes = JoinSet::new();
    let mut reads = JoinSet::new();
    let paused_at = Instant::now();
    let active = cluster.wait_active_except(&[paused]).await?;
    let other_nodes = cluster.client_for_nodes(&other_nodes_of(paused))?;
    other_nodes.revoke_token(&revoked).await?;
    for number in 0..20 {
        let (root, revoked_client, revoked) =
            (root.clone(), revoked_client.clone(), revoked.clone());
        reads.spawn(queued_read(
            if number % 2 == 0 { root.clone() } else { revoked_client },
            revoked,
            number,
        ));
        let id = format!("late-write-{}-{number}", paused_at.elapsed().as_nanos());
        writes.spawn(queued_write(root, id));
    }
    tokio::time::sleep(PAUSE_DURATION.saturating_sub(paused_at.elapsed())).await;
    cluster.node_mut(paused)?.process()?.resume();

    while let Some(read) = reads.join_next().await {
        read??;
    }
    // For a while after resuming, every response must reject the revoked token.
    let check_until = Instant::now() + Duration::from_secs(1);
    while Instant::now() < check_until {
        let result = root.with_retry_window(Duration::ZERO).lookup_token(&revoked).await;
        ensure!(result.is_err(), "the resumed leader returned a revoked token");
    }
    cluster.node(paused)?.ensure_rejects(&revoked).await?;
    let mut outcomes = Vec::new();
    while let Some(write) = writes.join_next().await {
        outcomes.push(write?);
    }
    cluster.wait_active().await?;
    cluster.wait_converged().await?;
    in_parallel(outcomes, 8, |(id, outcome)| {
        let clients: Vec<Client> =
            ALL_NODES.iter().filter_map(|index| cluster.root_at(*index).ok()).collect();
        check_queued_write(clients, id, outcome)
    })
    .await?;
    for node in &cluster.nodes {
        node.ensure_accepts(&valid).await?;
        node.ensure_rejects(&revoked).await?;
    }
    ensure!(active != paused, "the paused node stayed active");
    Ok(())
}

async fn queued_read(client: Client, revoked: Secret, number: usize) -> TestResult {
    let accepted = match number % 2 {
        0 => client.lookup_token(&revoked).await.is_ok(),
        _ => client.lookup_self().await.is_ok(),
    };
    ensure!(!accepted, "queued read {number}: the resumed leader returned a revoked token");
    Ok(())
}

/// Creates a token with a chosen ID, so that the write's effect can be checked later.
async fn queued_write(root: Client, id: String) -> (String, Result<(), Applied>) {
    let request =
        tenure_client::proto::CreateTokenRequest { id: Some(id.clone()), ..token_request("late") };
    let outcome = root.create_token(request).await;
    (id, outcome.map(drop).map_err(|error| error.applied()))
}

/// An acknowledged write must be present, and a write reported as not applied must be absent.
async fn check_queued_write(
    clients: Vec<Client>,
    id: String,
    outcome: Result<(), Applied>,
) -> TestResult {
    for client in clients {
        let found = match client.lookup_token(&Secret::new(id.clone())).await {
            Ok(_) => true,
            Err(error) if is_invalid_token(&error) => false,
            Err(error) => bail!("failed to look up a queued write: {error}"),
        };
        match outcome {
            Ok(()) => ensure!(found, "an acknowledged queued write is lost"),
            Err(Applied::No) => ensure!(!found, "a rejected queued write took effect"),
            Err(Applied::Maybe) => {}
        }
    }
    Ok(())
}

/// When the active node is killed and only one standby is unsealed, that standby takes over. If all
/// remaining nodes are sealed, unsealing one restores service.
#[test]
#[ignore = "system: elections"]
fn sealed_nodes_follow_and_unsealed_ones_lead() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        let standbys = other_nodes_of(active);
        let (unsealed_node, sealed_node) = (standbys[0], standbys[1]);
        let (early, _) = create_token(&cluster.client()?, token_request("early")).await?;
        cluster.root_at(sealed_node)?.seal().await?;
        cluster.node(sealed_node)?.wait_health("tenure.ready", Health::NotServing).await?;
        // This write is also replicated to the sealed node, which is later part of the quorum.
        let (late, _) = create_token(
            &cluster.client_for_nodes(&[active, unsealed_node])?,
            token_request("late"),
        )
        .await?;
        cluster.node_mut(active)?.kill();
        let next = cluster.wait_active().await?;
        ensure!(next == unsealed_node, "node {next} took over, not the unsealed {unsealed_node}");
        for token in [&early, &late] {
            cluster.node(unsealed_node)?.ensure_accepts(token).await?;
        }
        let (last, _) =
            create_token(&cluster.root_at(unsealed_node)?, token_request("last")).await?;
        scenario.log("the unsealed node took over");

        // Leave no unsealed node: the killed node restarts sealed, and the active node dies.
        cluster.restart(active).await?;
        cluster.node_mut(unsealed_node)?.kill();
        let sealed = [active, sealed_node];
        for index in sealed {
            let rejected = cluster.root_at(index)?.with_retry_window(Duration::ZERO);
            let rejected = rejected.lookup_token(&last).await;
            let reason = rejected.err().and_then(|error| error.reason().map(str::to_owned));
            ensure!(reason.as_deref() == Some("SEALED"), "sealed node: {reason:?}");
        }
        // Unseal the node with the complete log. The other one was down during the last write.
        cluster.unseal(sealed_node).await?;
        let next = cluster.wait_active().await?;
        ensure!(next == sealed_node, "node {next} is active, not {sealed_node}");
        for token in [&early, &late, &last] {
            cluster.node(sealed_node)?.ensure_accepts(token).await?;
        }
        cluster.wait_writable(WAIT_TIMEOUT).await?;
        scenario.log("unsealing one node restored service");
        cluster.unseal(active).await?;
        cluster.restart(unsealed_node).await?;
        cluster.unseal(unsealed_node).await?;
        cluster.wait_converged().await?;
        for index in ALL_NODES {
            for token in [&early, &late, &last] {
                cluster.node(index)?.ensure_accepts(token).await?;
            }
        }
        Ok(())
    });
}

/// On SIGTERM under load, the active node transfers leadership, finishes its calls and exits with
/// 0.
#[test]
#[ignore = "system: elections"]
fn sigterm_transfers_leadership() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        let traffic = Traffic::start(&cluster, &other_nodes_of(active), 4)?;
        traffic.wait_acked(100).await?;
        let signalled_at = Instant::now();
        cluster.node_mut(active)?.process()?.terminate();
        let next = cluster.wait_active_except(&[active]).await?;
        traffic.wait_acked(100).await?;
        let gap = traffic.longest_gap(signalled_at);
        let node = cluster.node_mut(active)?;
        let exit = wait_until("the process exits", WAIT_TIMEOUT, async || {
            node.process()?.exited().ok_or_else(|| "still running".to_owned())
        })
        .await?;
        scenario.log(format!("to node {next}; gap {} ms; {exit}", gap.as_millis()));
        ensure!(exit.success(), "exited with {exit}");
        // A transfer does not wait for an election timeout, so it is faster than failover after a
        // crash.
        ensure!(gap < time_bound(Duration::from_millis(1500)), "a gap of {gap:?}");
        let ledger = traffic.finish().await?;
        ledger.verify(&cluster, &other_nodes_of(active)).await?;
        // Terminating a standby does not change the active node.
        cluster.restart(active).await?;
        cluster.unseal(active).await?;
        cluster.wait_converged().await?;
        let node = cluster.node_mut(active)?;
        node.process()?.terminate();
        let exit = wait_until("the standby exits", WAIT_TIMEOUT, async || {
            node.process()?.exited().ok_or_else(|| "still running".to_owned())
        })
        .await?;
        ensure!(exit.success(), "the standby exited with {exit}");
        ensure!(cluster.wait_active().await? == next, "the active node changed");
        Ok(())
    });
}

/// A step-down requested through a standby under load activates another node and loses nothing.
#[test]
#[ignore = "system: elections"]
fn step_down_under_load() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let traffic = Traffic::start(&cluster, &ALL_NODES, 6)?;
        for round in 0..3 * scale() {
            traffic.wait_acked(60).await?;
            let active = cluster.wait_active().await?;
            let started = Instant::now();
            let standby_client = cluster.root_at((active + 1 + round % 2) % 3)?;
            wait_until("the active node steps down", WAIT_TIMEOUT, async || {
                standby_client.step_down().await
            })
            .await?;
            wait_until("another node is active", WAIT_TIMEOUT, async || {
                match cluster.wait_active().await? {
                    next if next != active => Ok(next),
                    _ => Err(failure!("the same node is still active")),
                }
            })
            .await?;
            traffic.wait_acked(60).await?;
            let gap = traffic.longest_gap(started);
            scenario.log(format!("round {round}: longest gap {} ms", gap.as_millis()));
            ensure_in_time("the longest gap", gap, Duration::from_secs(5))?;
        }
        let ledger = traffic.finish().await?;
        scenario.log(format!("{} live, {} revoked", ledger.live.len(), ledger.revoked.len()));
        Ok(ledger.verify(&cluster, &ALL_NODES).await?)
    });
}
