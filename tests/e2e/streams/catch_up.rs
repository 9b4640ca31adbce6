//! Watches that resume together read other clients' events once between them.

use futures_util::future::try_join_all;
use serde_json::json;
use tenure_client::Client;
use tenure_tests::server_cluster::in_parallel;

use super::{grant_lease, read_events, summaries, watch};
use crate::cluster::readiness::metric_value;
use crate::engines::kv_watch;
use crate::{TestResult, run, single_node};

const WATCHES: usize = 20;
/// More than a page of rows in each event table.
const OTHER_WRITES: usize = 600;
const ROWS_READ: &str = "tenure_state_rows_read_total";

/// Writes a secret and grants a lease, and returns the summary of the lease's event.
async fn write_both(root: &Client, name: String) -> TestResult<String> {
    kv_watch::write(root, &format!("kv/data/{name}"), json!({"data": {"a": 1}})).await?;
    Ok(format!("granted {}", grant_lease(root, &name, 3600).await?))
}

async fn write_own(root: &Client) -> TestResult<Vec<String>> {
    try_join_all((0..WATCHES).map(|number| write_both(root, format!("own/{number}")))).await
}

async fn resume_both(root: &Client, number: usize, start: u64, grants: [&str; 2]) -> TestResult {
    let name = format!("own/{number}");
    let seen = summaries(&read_events(&mut watch(root, &name, Some(start)), 2).await?);
    ensure!(seen == grants, "{seen:?}");

    let mut secrets = root.kv_watch(kv_watch::request("kv", &name, Some(start)));
    let seen = kv_watch::read_events(&mut secrets, 2).await?;
    let seen: Vec<_> = seen.iter().map(|event| (&event.path, event.version)).collect();
    ensure!(seen == [(&name, 1), (&name, 2)], "{seen:?}");
    Ok(())
}

#[test]
fn resumed_watches_read_only_their_own_events() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        kv_watch::mount_kv(&root, "kv", 2).await?;
        let start = root.list_leases("own", 0, "").await?.revision + 1;

        let first = write_own(&root).await?;
        in_parallel((0..OTHER_WRITES).collect(), 32, |number| {
            let root = root.clone();
            async move { write_both(&root, format!("other/{number}")).await.map(drop) }
        })
        .await?;
        let second = write_own(&root).await?;

        let before = metric_value(cluster.node(0)?, ROWS_READ).await?;
        let watches = (0..WATCHES)
            .map(|number| resume_both(&root, number, start, [&first[number], &second[number]]));
        try_join_all(watches).await?;

        // Authorization and the retention of events read rows too.
        let rows = metric_value(cluster.node(0)?, ROWS_READ).await? - before;
        ensure!(rows < (WATCHES * OTHER_WRITES / 2) as u64, "the node read {rows} rows");
        Ok(())
    });
}
