//! Concurrent operations on one token, through all nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{Client, Secret};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, is_invalid_token, wait_until};
use tenure_tests::{is_slow_run, scale, time_bound};
use tokio::sync::Barrier;
use tokio::task::JoinSet;

use crate::{TestResult, create_token, run, stable_cluster, three_nodes, token_request};

const CLIENTS: usize = 16;
const RENEWERS: usize = 256;
/// The use limit in the failover test, high enough for many uses before and after the kill.
const FAILOVER_USES: u32 = 300;
/// The delay before a client retries a failed call.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Sixteen clients race to use a token with N uses through all nodes. Exactly N calls succeed.
///
/// Fails if conflicts between concurrent transactions go undetected.
#[test]
#[ignore = "system: heavy load"]
fn uses_are_counted_over_all_nodes() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        for uses in [1, 7, 40].repeat(scale()) {
            let request = CreateTokenRequest { num_uses: Some(uses), ..token_request("limited") };
            let (token, _) = create_token(&cluster.client()?, request).await?;
            let used = race(&cluster, &token).await?;
            scenario.log(format!("{uses} uses: {used} of {CLIENTS} clients' calls succeeded"));
            ensure!(used == uses, "a token of {uses} uses was used {used} times");
            for node in &cluster.nodes {
                node.ensure_rejects(&token).await?;
            }
        }
        Ok(())
    });
}

/// Each client uses the token until it is rejected. Returns the total number of successful calls.
async fn race(cluster: &ServerCluster, token: &Secret) -> TestResult<u32> {
    let barrier = Arc::new(Barrier::new(CLIENTS));
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let client = cluster.node(number % cluster.nodes.len())?.client_with_token(token);
        let barrier = Arc::clone(&barrier);
        clients.spawn(async move {
            barrier.wait().await;
            let mut used = 0;
            loop {
                match client.lookup_self().await {
                    Ok(_) => used += 1,
                    Err(error) if is_invalid_token(&error) => return Ok(used),
                    Err(error) => bail!("client {number}: {error}"),
                }
            }
        });
    }
    let mut used = 0;
    while let Some(client) = clients.join_next().await {
        used += client??;
    }
    Ok(used)
}

/// The active node is killed while clients race to use a token with N uses. At most N calls
/// succeed. Any use that no successful call accounts for must have been consumed by a call with an
/// unknown outcome. Afterwards, all nodes reject the token.
#[test]
#[ignore = "system: elections"]
fn uses_are_counted_across_a_killed_leader() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        for round in 0..2 * scale() {
            let request =
                CreateTokenRequest { num_uses: Some(FAILOVER_USES), ..token_request("limited") };
            let (token, _) = create_token(&cluster.client()?, request).await?;
            let outcome = race_and_kill_leader(&mut cluster, &token).await?;
            scenario.log(format!("round {round}: {outcome:?}"));
            let FailoverRace { served_before_kill: before, served, unknown_outcomes, victim } =
                outcome;
            ensure!(
                served <= FAILOVER_USES,
                "a token of {FAILOVER_USES} uses was used {served} times"
            );
            ensure!(
                served + unknown_outcomes >= FAILOVER_USES,
                "{served} served and {unknown_outcomes} unanswered calls took all uses"
            );
            cluster.restart(victim).await?;
            cluster.unseal(victim).await?;
            cluster.wait_converged().await?;
            for node in &cluster.nodes {
                node.ensure_rejects(&token).await?;
            }
            precondition!(before < FAILOVER_USES - CLIENTS as u32, "the kill came too late");
            ensure!(before < served, "nothing was served after the kill");
        }
        Ok(())
    });
}

/// The outcome of a race during which the active node was killed.
#[derive(Debug)]
struct FailoverRace {
    /// Calls that were served before the kill.
    served_before_kill: u32,
    /// Total number of calls served.
    served: u32,
    /// Calls with an unknown outcome.
    unknown_outcomes: u32,
    /// The index of the killed node.
    victim: usize,
}

/// Clients on all nodes use the token until it is rejected. The active node is killed after a
/// quarter of the uses.
async fn race_and_kill_leader(
    cluster: &mut ServerCluster,
    token: &Secret,
) -> TestResult<FailoverRace> {
    let victim = cluster.wait_active().await?;
    let (served, unknown_outcomes) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicU32::new(0)));
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        // Each client starts at a different node, and moves to the next on failure.
        let order: Vec<usize> = (0..3).map(|step| (number + step) % 3).collect();
        let mut node_clients = Vec::new();
        for index in order {
            let client = cluster.node(index)?.client_with_token(token);
            node_clients.push(client.with_retry_window(Duration::ZERO));
        }
        let counters = (Arc::clone(&served), Arc::clone(&unknown_outcomes));
        clients.spawn(use_until_rejected(node_clients, counters));
    }
    wait_until("a quarter of the uses is gone", WAIT_TIMEOUT, async || {
        let served = served.load(Ordering::SeqCst);
        ensure!(served >= FAILOVER_USES / 4, "{served} served");
        Ok(())
    })
    .await?;
    cluster.node_mut(victim)?.kill();
    let before = served.load(Ordering::SeqCst);
    while let Some(client) = clients.join_next().await {
        client??;
    }
    Ok(FailoverRace {
        served_before_kill: before,
        served: served.load(Ordering::SeqCst),
        unknown_outcomes: unknown_outcomes.load(Ordering::SeqCst),
        victim,
    })
}

/// Uses the token until it is rejected, switching nodes on failure. Counts served and failed calls.
async fn use_until_rejected(
    nodes: Vec<Client>,
    counters: (Arc<AtomicU32>, Arc<AtomicU32>),
) -> TestResult {
    let (served, unknown_outcomes) = counters;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    for client in nodes.iter().cycle() {
        loop {
            match client.lookup_self().await {
                Ok(_) if served.fetch_add(1, Ordering::SeqCst) < FAILOVER_USES => {}
                Ok(_) => return Ok(()),
                Err(error) if is_invalid_token(&error) => return Ok(()),
                Err(error) if Instant::now() >= deadline => {
                    bail!("calls keep failing: {error}");
                }
                Err(_) => {
                    unknown_outcomes.fetch_add(1, Ordering::SeqCst);
                    break;
                }
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Err(failure!("no nodes were given"))
}

/// Many clients renew one token through all nodes at once. Every write conflicts with every other,
/// but all succeed and the load causes no election.
///
/// Fails if conflicts are retried all at once, which makes calls miss their deadline.
#[test]
#[ignore = "system: elections"]
fn renewals_of_one_token_all_succeed() {
    run(async |scenario| {
        let cluster = if is_slow_run() {
            three_nodes(scenario).await?
        } else {
            stable_cluster(scenario).await?
        };
        let (token, _) = create_token(&cluster.client()?, token_request("busy")).await?;
        let before = cluster.members().await?.term;
        let barrier = Arc::new(Barrier::new(RENEWERS));
        let mut clients = JoinSet::new();
        for number in 0..RENEWERS {
            let client = cluster
                .node(number % cluster.nodes.len())?
                .client_with_token(&token)
                .with_deadline(time_bound(Duration::from_secs(10)));
            let barrier = Arc::clone(&barrier);
            clients.spawn(async move {
                barrier.wait().await;
                TestResult::Ok(client.renew_self(None).await?)
            });
        }
        let started = Instant::now();
        while let Some(client) = clients.join_next().await {
            client??;
        }
        scenario.log(format!("{RENEWERS} renewals took {:?}", started.elapsed()));
        let after = cluster.members().await?.term;
        ensure!(before == after, "an election in term {before}: now {after}");
        Ok(())
    });
}

/// Children are created through all nodes while their parent is revoked. In either order, no child
/// remains valid.
///
/// Fails if conflicts between concurrent transactions go undetected.
#[test]
#[ignore = "system: heavy load"]
fn no_child_survives_its_parent() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let mut created = 0;
        for round in 0..12 * scale() {
            let (parent, _) = create_token(&cluster.client()?, token_request("parent")).await?;
            let children = revoke_while_creating_children(&cluster, &parent, round).await?;
            created += children.len();
            for child in &children {
                for node in &cluster.nodes {
                    node.ensure_rejects(child)
                        .await
                        .map_err(|reason| format!("round {round}: {reason}"))?;
                }
            }
        }
        scenario.log(format!(
            "{created} children were created before the revocation, and none survived"
        ));
        precondition!(created > 0, "no child was created, so the race tested nothing");
        Ok(())
    });
}

async fn revoke_while_creating_children(
    cluster: &ServerCluster,
    parent: &Secret,
    round: usize,
) -> TestResult<Vec<Secret>> {
    let barrier = Arc::new(Barrier::new(CLIENTS));
    let mut creators = JoinSet::new();
    for number in 0..CLIENTS - 1 {
        let client = cluster.node(number % cluster.nodes.len())?.client_with_token(parent);
        creators.spawn(create_children(client, Arc::clone(&barrier)));
    }
    let revoker = cluster.root_at(round % cluster.nodes.len())?;
    barrier.wait().await;
    // Let some children be created first, more in later rounds.
    tokio::time::sleep(Duration::from_millis(3 * (round as u64 % 12))).await;
    revoker.revoke_token(parent).await?;
    let mut children = Vec::new();
    while let Some(creator) = creators.join_next().await {
        children.extend(creator??);
    }
    Ok(children)
}

/// Creates children until the parent is rejected.
async fn create_children(parent: Client, barrier: Arc<Barrier>) -> TestResult<Vec<Secret>> {
    barrier.wait().await;
    let mut children = Vec::new();
    for _ in 0..500 {
        match parent.create_token(token_request("child")).await {
            Ok(auth) => children.push(Secret::new(auth.client_token)),
            Err(error) if is_invalid_token(&error) => return Ok(children),
            Err(error) => bail!("create a child: {error}"),
        }
    }
    Err(failure!("the parent was never rejected"))
}

/// Seals and unseals race on all nodes. At most one node is active at any time, and the cluster
/// recovers.
#[test]
#[ignore = "system: elections"]
fn unseal_and_seal_raced() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let keys = cluster.keys()?.clone();
        let (token, _) = create_token(&cluster.client()?, token_request("kept")).await?;
        for round in 0..2 * scale() {
            let mut operators = JoinSet::new();
            for number in 0..9 {
                let root = cluster.root_at(number % 3)?;
                let shares = keys.shares.clone();
                operators.spawn(async move {
                    if number < 3 {
                        // Sealing the active node transfers leadership first. The result is
                        // irrelevant here.
                        let _ = root.seal().await;
                    }
                    for share in shares.iter().cycle().skip(number).take(10) {
                        let _ = root.unseal(share).await;
                    }
                });
            }
            while !operators.is_empty() {
                let actives = cluster.active_nodes().await;
                // Nodes are polled one at a time, so confirm that both are really active.
                if actives.len() > 1 {
                    ensure_single_active(&cluster, &actives).await?;
                }
                while operators.try_join_next().is_some() {}
            }
            for index in 0..3 {
                let node = cluster.node(index)?;
                let _ = node.client().reset_unseal().await;
                node.unseal(keys.quorum()).await?;
            }
            cluster.wait_active().await?;
            wait_until("the token is known", WAIT_TIMEOUT, async || {
                TestResult::Ok(cluster.client()?.lookup_token(&token).await?)
            })
            .await?;
            scenario.log(format!("round {round} is over"));
        }
        Ok(())
    });
}

/// Polls nodes that all reported being active, until at most one does. A leadership transfer
/// between two status calls can make two nodes appear active once, but not repeatedly.
async fn ensure_single_active(cluster: &ServerCluster, actives: &[usize]) -> TestResult {
    for _ in 0..20 {
        let mut still_active = 0;
        for index in actives {
            let status = cluster.node(*index)?.status().await;
            still_active +=
                usize::from(status.is_ok_and(|status| status.ha.is_some_and(|ha| ha.active)));
        }
        if still_active < 2 {
            return Ok(());
        }
    }
    Err(failure!("nodes {actives:?} are active at the same time"))
}
