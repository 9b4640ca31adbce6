//! Times failovers and restarts.

use std::time::{Duration, Instant};

use tenure_tests::server_cluster::{Outcome, Traffic, WAIT_TIMEOUT, wait_until};

use super::{CATCH_UP_TIMEOUT, ROUNDS};
use crate::{operation::TargetNode, runs::median, tenure::Tenure};

/// The median times of a cluster at one size.
pub(super) struct RecoveryTimes {
    pub failover: Duration,
    pub restart_after_kill: Duration,
    pub restart_after_shutdown: Duration,
}

pub(super) async fn measure(tenure: &mut Tenure) -> Outcome<RecoveryTimes> {
    let mut failovers = Vec::new();
    let mut restarts = Vec::new();
    for _ in 0..ROUNDS {
        let (failover, restart) = kill_and_restart(tenure).await?;
        failovers.push(failover);
        restarts.push(restart);
    }

    let mut clean_restarts = Vec::new();
    for _ in 0..ROUNDS {
        clean_restarts.push(shut_down_and_restart(tenure).await?);
    }

    Ok(RecoveryTimes {
        failover: median(&mut failovers),
        restart_after_kill: median(&mut restarts),
        restart_after_shutdown: median(&mut clean_restarts),
    })
}

/// Kills the active node. Returns the pause in writes, and the time of its restart.
async fn kill_and_restart(tenure: &mut Tenure) -> Outcome<(Duration, Duration)> {
    let active = tenure.node_index(TargetNode::Active).await?;
    let cluster = &mut tenure.cluster;
    let others: Vec<usize> = (0..3).filter(|index| *index != active).collect();
    let traffic = Traffic::saturating(cluster, &others, 1)?;
    traffic.wait_acked(20).await?;

    let killed = Instant::now();
    cluster.node_mut(active)?.kill();
    cluster.wait_active_except(&[active]).await?;
    traffic.wait_acked(20).await?;
    let pause = traffic.longest_gap(killed);
    traffic.finish().await?.verify(cluster, &others).await?;

    Ok((pause, restart(tenure, active).await?))
}

/// Shuts down the active node, which flushes its state. Returns the time of its restart.
async fn shut_down_and_restart(tenure: &mut Tenure) -> Outcome<Duration> {
    let active = tenure.node_index(TargetNode::Active).await?;
    let process = tenure.cluster.node_mut(active)?.process()?;
    process.terminate();
    let status = process.wait_exit(WAIT_TIMEOUT)?;
    if !status.success() {
        return Err(format!("the active node failed to shut down: {status}"));
    }

    tenure.cluster.wait_active_except(&[active]).await?;

    restart(tenure, active).await
}

/// Starts a node, and returns the time until it serves a read.
async fn restart(tenure: &mut Tenure, index: usize) -> Outcome<Duration> {
    let cluster = &mut tenure.cluster;
    let started = Instant::now();
    cluster.restart(index).await?;
    cluster.unseal(index).await?;
    let node = cluster.node(index)?;
    let root = cluster.root();
    let read = async || node.ensure_accepts(&root).await;
    wait_until("the restarted node serves a read", CATCH_UP_TIMEOUT, read).await?;
    let restart = started.elapsed();

    cluster.wait_converged().await?;
    Ok(restart)
}
