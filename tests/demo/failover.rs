//! Demonstrates failover: the active node is killed under load, a standby takes over, and the
//! killed node rejoins.

use std::time::Instant;

use tenure_tests::server_cluster::{Keys, Outcome, ServerCluster, Traffic};

use crate::stage::{Stage, detail};
use crate::tokens::{TokenTree, check_tree};
use crate::unseal_node;

/// Number of clients that write while the leader is killed.
const WRITERS: usize = 4;

pub async fn kill(
    stage: &mut Stage,
    cluster: &mut ServerCluster,
    tree: &TokenTree,
) -> Outcome<usize> {
    let active = cluster.wait_active().await?;
    stage.step(&format!(
        "Kill server {}, the active node, under load",
        active + 1
    ));
    let others: Vec<usize> = (0..cluster.nodes.len())
        .filter(|index| *index != active)
        .collect();
    let traffic = Traffic::start(cluster, &others, WRITERS)?;
    traffic.wait_acked(200).await?;
    let killed = Instant::now();
    cluster.node_mut(active)?.kill();
    let before = traffic.acked();
    detail(format!(
        "{WRITERS} clients are writing through the standbys; kill -9 after {before} writes"
    ));
    let next = cluster.wait_active_except(&[active]).await?;
    traffic.wait_acked(200).await?;
    let gap = traffic.longest_gap(killed);
    let ledger = traffic.finish().await?;
    detail(format!(
        "server {} took over; the longest gap between writes was {} ms",
        next + 1,
        gap.as_millis()
    ));
    ledger.verify(cluster, &others).await?;
    detail(format!(
        "all {} acknowledged tokens are still valid, and all {} revoked tokens are rejected",
        ledger.live.len(),
        ledger.revoked.len()
    ));
    for index in &others {
        cluster
            .node(*index)?
            .ensure_rejects(tree.get("build")?)
            .await?;
        cluster
            .node(*index)?
            .ensure_accepts(tree.get("team")?)
            .await?;
    }
    Ok(active)
}

pub async fn rejoin(
    stage: &mut Stage,
    cluster: &mut ServerCluster,
    keys: &Keys,
    killed: usize,
    tree: &TokenTree,
) -> Outcome<()> {
    stage.step(&format!("Start server {} again", killed + 1));
    cluster.restart(killed).await?;
    let status = cluster
        .node(killed)?
        .status()
        .await
        .map_err(|error| error.to_string())?;
    if !status.sealed {
        return Err("the restarted server is not sealed".to_owned());
    }
    detail("it starts sealed, because its keys were only in memory");
    let progress = unseal_node(cluster, keys, killed).await?;
    detail(format!("{progress}: unsealed"));
    cluster.wait_converged().await?;
    check_tree(cluster, tree).await?;
    let index = cluster
        .member(killed)
        .await?
        .state
        .map_or(0, |state| state.applied_index);
    detail(format!(
        "it has caught up to log entry {index} and agrees with the other servers on every token"
    ));
    Ok(())
}
