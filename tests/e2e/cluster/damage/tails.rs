//! The disk damages the tails of a killed node.

use std::fs;

use tenure_raft::log::tail;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};

use super::files::flip;
use crate::http_client::Http;
use crate::{TestResult, run, start};

const PAGE_BYTES: u64 = 4096;
const SECRETS: u64 = 5;

/// Writes secrets to a new mount, and kills the node.
async fn write_and_kill(cluster: &mut ServerCluster, mount: &str) -> TestResult {
    let mut http = Http::connect(cluster, 0, cluster.root().expose()).await?;
    let kv = serde_json::json!({"type": "kv"});
    http.write(&format!("sys/mounts/{mount}"), kv).await?.must_be(204)?;

    for number in 0..SECRETS {
        let secret = serde_json::json!({"value": number});
        http.write(&format!("{mount}/{number}"), secret).await?.must_be(204)?;
    }

    cluster.node_mut(0)?.kill();
    Ok(())
}

async fn restart_and_read(cluster: &mut ServerCluster, mount: &str) -> TestResult {
    cluster.restart(0).await?;
    cluster.unseal(0).await?;

    for number in 0..SECRETS {
        cluster.root_at(0)?.read(&format!("{mount}/{number}"), b"").await?;
    }
    Ok(())
}

#[test]
fn a_node_starts_with_one_intact_tail_and_refuses_to_start_with_none() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        let data = cluster.node(0)?.data.clone();
        let [first, second] = tail::FILES.map(|name| data.join(name));

        write_and_kill(&mut cluster, "removed").await?;
        fs::remove_file(&first)?;
        restart_and_read(&mut cluster, "removed").await?;

        // The recreated tail is the only intact one.
        write_and_kill(&mut cluster, "corrupted").await?;
        for page in 1..fs::metadata(&second)?.len() / PAGE_BYTES {
            flip(&second, page * PAGE_BYTES + 20, 0)?;
        }
        restart_and_read(&mut cluster, "corrupted").await?;

        write_and_kill(&mut cluster, "lost").await?;
        fs::remove_file(&first)?;
        fs::remove_file(&second)?;
        let refusal = cluster.restart(0).await.err().ok_or("the node has started")?;
        ensure!(refusal.contains("tail"), "{refusal}");
        Ok(())
    });
}
