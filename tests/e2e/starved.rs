//! Nodes that are short of CPU. A slow leader must not be mistaken for a dead one.

use std::time::Duration;

use tenure_tests::server_cluster::{Outcome, ServerCluster, ServerOptions, Traffic};
use tenure_tests::starve::{CpuQuotas, Stutter};
use tenure_tests::{Scenario, scale};

use crate::{ALL, ensure, run, start, three};

/// How long the nodes are starved.
const STARVES: Duration = Duration::from_secs(20);

/// Each node is paused for 100 ms out of every 300 ms, under load. Election timeouts of 30 to 50 ms
/// make this test fail.
#[test]
fn nobody_is_elected_while_nodes_stutter() {
    run(
        "starved::no_election_while_nodes_are_paused_repeatedly",
        async |scenario| {
            let mut cluster = three(scenario).await?;
            let mut pids = Vec::new();
            for index in ALL {
                pids.push(cluster.node_mut(index)?.process()?.pid());
            }
            let (stopped, every) = (Duration::from_millis(100), Duration::from_millis(300));
            let starve = || {
                Some(Stutter::start(
                    &pids,
                    stopped,
                    every,
                    scenario.random().next_u64(),
                ))
            };
            keeps_its_leader(scenario, &mut cluster, starve).await
        },
    );
}

/// Each node is limited to a quarter of a core, under load. Election timeouts of 60 to 120 ms make
/// this test fail.
#[test]
fn nobody_is_elected_with_a_quarter_of_a_core() {
    run(
        "starved::no_election_with_a_quarter_of_a_core",
        async |scenario| {
            let Some(quotas) = CpuQuotas::find() else {
                scenario.say("SKIPPED: this user cannot set CPU quotas");
                return Ok(());
            };
            let options = ServerOptions {
                launcher: quotas.launcher(250),
                ..ServerOptions::new(3)?
            };
            let mut cluster = start(scenario, options).await?;
            let kept = keeps_its_leader(scenario, &mut cluster, || None).await;
            for index in ALL {
                cluster.node_mut(index)?.kill();
            }
            quotas.clean();
            kept
        },
    );
}

async fn keeps_its_leader(
    scenario: &Scenario,
    cluster: &mut ServerCluster,
    starve: impl FnOnce() -> Option<Stutter>,
) -> Outcome<()> {
    let active = cluster.wait_active().await?;
    let before = cluster.members().await?.term;
    let traffic = Traffic::start(cluster, &ALL, 4)?;
    traffic.wait_acked(20).await?;
    let starving = starve();
    tokio::time::sleep(STARVES * scale() as u32).await;
    let acked = traffic.acked();
    drop(starving);
    let notes = traffic.finish().await?;
    let after = cluster.members().await?.term;
    scenario.say(format!("{acked} writes, terms {before} to {after}"));
    notes.verify(cluster, &ALL).await?;
    ensure(after == before, || {
        format!("{} unnecessary elections", after - before)
    })?;
    ensure(cluster.wait_active().await? == active, || {
        "another node is active".into()
    })
}
