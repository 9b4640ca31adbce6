//! Followers that apply more slowly than they receive.

use std::time::Duration;

use serde_json::json;

use crate::http_client::Http;
use crate::operations::backup::{restore, save};
use crate::{other_nodes_of, run, three_nodes};

/// Twice the limit on unapplied entries.
const WRITES_MAX: usize = 128;
/// Longer than the leader's watchdog and its append streams wait.
const STALL: Duration = Duration::from_secs(8);

/// Both followers are held in a restore, which they apply off Raft's threads.
#[test]
#[ignore = "system: elections"]
fn a_backlog_pauses_writes_without_an_election() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        for index in other_nodes_of(active) {
            let variable = ("FAILPOINTS".to_owned(), "swap::before=pause".to_owned());
            cluster.node_mut(index)?.environment.push(variable);
            cluster.restart(index).await?;
            cluster.unseal(index).await?;
        }

        let root = cluster.root_at(active)?;
        restore(&root, &save(&root).await?, false).await?;
        let mut http = Http::connect(&cluster, active, cluster.root().expose()).await?;
        http.write("sys/mounts/kv", json!({"type": "kv"})).await?.must_be(204)?;
        let term = root.cluster_status().await?.term;

        let secret = json!({"value": "x".repeat(1_000_000)}).to_string();
        let mut written = 0;
        while written < WRITES_MAX {
            let write = tokio::time::timeout(STALL, http.request("POST", "kv/large", &secret));
            let Ok(response) = write.await else { break };

            response?.must_be(204)?;
            written += 1;
        }

        ensure!((60..WRITES_MAX).contains(&written), "the followers accepted {written} MB");
        ensure!(root.cluster_status().await?.term == term, "the leader stepped down");
        Ok(())
    });
}
