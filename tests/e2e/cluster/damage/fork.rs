//! All volumes are restored from snapshots that were taken a few writes apart.

use std::fs;

use tenure_tests::process::copy_dir;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT};

use crate::cluster::fence::recover;
use crate::http_client::Http;
use crate::{ALL_NODES, TestResult, run, three_nodes};

async fn snapshot_volume(cluster: &mut ServerCluster, index: usize) -> TestResult {
    cluster.wait_converged().await?;
    let node = cluster.node_mut(index)?;

    node.process()?.pause();
    copy_dir(&node.data, &node.dir.join("volume"))?;
    node.process()?.resume();
    Ok(())
}

#[test]
#[ignore = "system: elections"]
fn a_node_whose_commits_the_leader_lacks_stops_and_keeps_them() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        http.write("sys/mounts/kv", serde_json::json!({"type": "kv"})).await?.must_be(204)?;

        snapshot_volume(&mut cluster, 0).await?;
        snapshot_volume(&mut cluster, 1).await?;
        for number in 0..50 {
            let value = serde_json::json!({"value": 1});
            http.write(&format!("kv/{number}"), value).await?.must_be(204)?;
        }
        snapshot_volume(&mut cluster, 2).await?;

        for index in ALL_NODES {
            let node = cluster.node_mut(index)?;
            node.kill();
            fs::remove_dir_all(&node.data)?;
            fs::rename(node.dir.join("volume"), &node.data)?;
        }
        cluster.restart(0).await?;
        cluster.restart(1).await?;
        cluster.unseal(0).await?;

        cluster.launch(2)?;
        let node = cluster.node_mut(2)?;
        let exit = node.process()?.wait_exit(WAIT_TIMEOUT)?;
        ensure!(exit.code() == Some(1), "{exit}");
        node.wait_for_log("the leader's log contradicts an entry").await?;
        cluster.wait_writable(WAIT_TIMEOUT).await?;

        // It stays out even if no leader can tell it so.
        cluster.node_mut(0)?.kill();
        cluster.node_mut(1)?.kill();
        let refusal = cluster.restart(2).await.err().ok_or("the node has started")?;
        ensure!(refusal.contains("only copy of acknowledged writes"), "{refusal}");

        recover(&mut cluster, 2, "its leader contradicted it").await?;
        cluster.root_at(2)?.read("kv/49", b"").await?;
        Ok(())
    });
}
