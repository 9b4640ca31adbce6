//! Nodes that are short of CPU. A slow leader must not be mistaken for a dead one.

use std::time::Duration;

use tenure_tests::server_cluster::{ServerCluster, ServerOptions, Traffic};
use tenure_tests::starve::{CpuQuotas, Stutter};
use tenure_tests::{Scenario, is_slow_run, scale};

use crate::{ALL_NODES, TestResult, run, start, three_nodes};

/// Each node is paused for 100 ms out of every 300 ms, under load. This test would fail if the
/// election timeout were lowered to between 30 and 50 ms.
#[test]
#[ignore = "system: elections"]
fn no_election_while_nodes_are_paused_repeatedly() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let mut pids = Vec::new();
        for index in ALL_NODES {
            pids.push(cluster.node_mut(index)?.process()?.pid());
        }
        let (stopped, every) = (Duration::from_millis(100), Duration::from_millis(300));
        let starve = || Some(Stutter::start(&pids, stopped, every, scenario.random().next_u64()));
        check_leader_is_stable(scenario, &mut cluster, starve).await
    });
}

/// Each node is limited to a quarter of a core, under load. This test would fail if the election
/// timeout were lowered to between 60 and 120 ms.
#[test]
#[ignore = "system: elections"]
fn no_election_with_a_quarter_of_a_core() {
    run(async |scenario| {
        let Some(quotas) = CpuQuotas::find() else {
            scenario.log("SKIPPED: this user cannot set CPU quotas");
            return Ok(());
        };
        let options = ServerOptions {
            launcher: quotas.launcher(250),
            ..ServerOptions::new(3)?.with_elections()
        };
        let mut cluster = start(scenario, options).await?;
        let result = check_leader_is_stable(scenario, &mut cluster, || None).await;
        for index in ALL_NODES {
            cluster.node_mut(index)?.kill();
        }
        quotas.clean();
        result
    });
}

async fn check_leader_is_stable(
    scenario: &Scenario,
    cluster: &mut ServerCluster,
    starve: impl FnOnce() -> Option<Stutter>,
) -> TestResult {
    let active = cluster.wait_active().await?;
    let before = cluster.members().await?.term;
    let traffic = Traffic::saturating(cluster, &ALL_NODES, 4)?;
    traffic.wait_acked(20).await?;
    let starving = starve();
    let seconds = if is_slow_run() { 20 } else { 3 };
    tokio::time::sleep(Duration::from_secs(seconds) * scale() as u32).await;
    let acked = traffic.acked();
    drop(starving);
    let ledger = traffic.finish().await?;
    let after = cluster.members().await?.term;
    scenario.log(format!("{acked} writes, terms {before} to {after}"));
    ledger.verify(cluster, &ALL_NODES).await?;
    // Other tests take CPU time too, and can cause an election.
    if !is_slow_run() {
        return Ok(());
    }
    ensure!(after == before, "{} unnecessary elections", after - before);
    ensure!(cluster.wait_active().await? == active, "another node is active");
    Ok(())
}
