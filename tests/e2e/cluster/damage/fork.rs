//! Volumes are restored from snapshots, so that the members have different histories.

use std::fs;

use tenure_tests::process::copy_dir;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use crate::cluster::fence::{operator, recover, wait_for_problem};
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

        // The leader cannot know whether the stopped node is the minority.
        let leader = cluster.wait_active().await?;
        wait_for_problem(&cluster, leader, "history_conflict", true).await?;
        let stored = cluster.node(leader)?.data.join("refused-by/3");
        wait_until("the refusal is stored", WAIT_TIMEOUT, async || {
            fs::metadata(&stored).map_err(|error| error.to_string())
        })
        .await?;

        cluster.node_mut(0)?.kill();
        cluster.node_mut(1)?.kill();
        let refusal = operator(&cluster, leader, "raft recover -yes DATA", "Success");
        let refusal = refusal.err().ok_or("the leader was recovered")?.to_string();
        ensure!(refusal.contains("-keep-this-history"), "{refusal}");
        operator(&cluster, leader, "raft recover -keep-this-history -yes DATA", "is held")?;

        // It stays out even if no leader can tell it so.
        let refusal = cluster.restart(2).await.err().ok_or("the node has started")?;
        ensure!(refusal.contains("only copy of acknowledged writes"), "{refusal}");

        recover(&mut cluster, 2, "its leader contradicted it").await?;
        cluster.root_at(2)?.read("kv/49", b"").await?;
        Ok(())
    });
}

/// Runs the first node and one other, writes secrets, and kills both.
async fn write_with(cluster: &mut ServerCluster, other: usize, count: usize) -> TestResult {
    for index in [0, other] {
        cluster.restart(index).await?;
    }
    for index in [0, other] {
        cluster.unseal(index).await?;
    }
    cluster.wait_writable(WAIT_TIMEOUT).await?;

    let mut http = Http::connect(cluster, 0, cluster.root().expose()).await?;
    for number in 0..count {
        let value = serde_json::json!({"value": other});
        http.write(&format!("kv/{number}"), value).await?.must_be(204)?;
    }

    for index in [0, other] {
        cluster.node_mut(index)?.kill();
    }
    Ok(())
}

/// Both histories continue with the same term, and the cluster's is the longer one.
#[test]
#[ignore = "system: elections"]
fn a_node_with_other_entries_under_the_same_ids_stops() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        http.write("sys/mounts/kv", serde_json::json!({"type": "kv"})).await?.must_be(204)?;
        cluster.wait_converged().await?;

        for index in ALL_NODES {
            cluster.node_mut(index)?.kill();
        }
        let data = cluster.node(0)?.data.clone();
        let volume = cluster.node(0)?.dir.join("volume");
        copy_dir(&data, &volume)?;

        write_with(&mut cluster, 2, 3).await?;
        fs::remove_dir_all(&data)?;
        fs::rename(volume, data)?;
        write_with(&mut cluster, 1, 20).await?;

        cluster.restart(0).await?;
        cluster.restart(1).await?;
        cluster.unseal(0).await?;
        cluster.launch(2)?;

        let node = cluster.node_mut(2)?;
        let exit = node.process()?.wait_exit(WAIT_TIMEOUT)?;
        ensure!(exit.code() == Some(1), "{exit}");
        node.wait_for_log("the leader's log contradicts an entry").await?;
        Ok(())
    });
}
