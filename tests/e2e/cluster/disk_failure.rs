//! A node's disk stops accepting writes while the node runs.

use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, Traffic, WAIT_TIMEOUT, wait_until,
};

use crate::{ALL_NODES, TestResult, run, start};

/// Starts the server with SIGXFSZ ignored, so that exceeding the file size limit is a write error.
const IGNORE_XFSZ: [&str; 4] = ["sh", "-c", "trap '' XFSZ; exec \"$@\"", "sh"];

/// The active node's disk fails, then a standby's. Each time the node exits with an error, the
/// others keep serving, and no acknowledged write is lost. The node rejoins once its disk works.
///
/// Fails if the server keeps running after Raft has stopped.
#[test]
#[ignore = "system: elections"]
fn node_exits_when_its_disk_fails() {
    run(async |scenario| {
        let options = ServerOptions {
            launcher: IGNORE_XFSZ.map(str::to_owned).to_vec(),
            ..ServerOptions::new(3)?.with_elections()
        };
        let mut cluster = start(scenario, options).await?;
        let traffic = Traffic::start(&cluster, &ALL_NODES, 4)?;
        for fail_active in [true, false] {
            traffic.wait_acked(50).await?;
            let active = cluster.wait_active().await?;
            let victim = if fail_active { active } else { (active + 1) % 3 };
            let process = cluster.node_mut(victim)?.process()?;
            process.limit_file_size(0)?;
            wait_for_failure_exit(&mut cluster, victim).await?;
            cluster.wait_active_except(&[victim]).await?;
            traffic.wait_acked(50).await?;
            cluster.restart(victim).await?;
            cluster.unseal(victim).await?;
            cluster.wait_converged().await?;
            scenario.log(format!("node {victim} exited and rejoined (active: {active})"));
        }
        traffic.finish().await?.verify(&cluster, &ALL_NODES).await?;
        Ok(())
    });
}

async fn wait_for_failure_exit(cluster: &mut ServerCluster, index: usize) -> TestResult {
    let node = cluster.node_mut(index)?;
    let exit = wait_until("the process exits", WAIT_TIMEOUT, async || {
        let exit_status = node.process()?.exited();
        exit_status.ok_or_else(|| "still running without a working disk".to_owned())
    })
    .await?;
    // The node may exit or abort. It cannot even write its log here, and a library that cannot
    // report an error may abort. Either way, a supervisor sees a failure.
    ensure!(!exit.success(), "exited with {exit}");
    Ok(())
}
