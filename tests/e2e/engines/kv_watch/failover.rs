//! Tests that KV watches report each write once and in order while the active node is killed, and
//! report nothing after their token's policy is deleted.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::json;
use tenure_client::proto::KvEvent;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::wait_until;

use super::{
    RawWatch, describe, expect_failure, mount_kv, open, read_events, request, watcher_token, write,
};
use crate::{TestResult, other_nodes_of, run, three_nodes};

const WRITERS: usize = 8;
/// The number of versions that a writer adds to a secret before it starts the next one.
const VERSIONS: usize = 5;
const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
#[ignore = "system: elections"]
fn each_write_is_seen_once_across_a_failover() {
    run(async |scenario| follow_writes(scenario, 400).await);
}

pub(super) async fn follow_writes(scenario: &Scenario, writes: usize) -> TestResult {
    let mut cluster = three_nodes(scenario).await?;
    let root = cluster.client()?.with_deadline(TIMEOUT);
    mount_kv(&root, "kv", 2).await?;
    let token = watcher_token(&root).await?;
    let active = cluster.wait_active().await?;
    let [first, second] = other_nodes_of(active);
    // The first watch connects to the active node, which will be killed. The second connects to a
    // standby, which stays up and only sees the leader change.
    let mut watches = Vec::new();
    for nodes in [[active, first, second], [first, second, active]] {
        let client = cluster.client_for_nodes(&nodes)?.with_deadline(TIMEOUT);
        let client = client.with_token(token.clone())?;
        watches.push(open(&client, "kv", "app/").await?.0);
    }

    let acknowledged = AtomicUsize::new(0);
    let write_all = async |writer: usize| {
        for n in 0..writes / WRITERS {
            let path = format!("kv/data/app/{writer}/{}", n / VERSIONS);
            write(&root, &path, json!({"data": {"n": n}})).await?;
            acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        TestResult::Ok(())
    };
    let kill = async {
        wait_until("a quarter is written", TIMEOUT, async || {
            let count = acknowledged.load(Ordering::Relaxed);
            ensure!(count >= writes / 4, "{count}");
            Ok(())
        })
        .await?;
        cluster.node_mut(active)?.kill();
        scenario.log(format!("killed the active node after {acknowledged:?} writes"));
        TestResult::Ok(())
    };
    let reading = try_join_all(watches.iter_mut().map(|watch| read_events(watch, writes)));
    let writing = try_join_all((0..WRITERS).map(write_all));
    let (seen, _, ()) = tokio::try_join!(reading, writing, kill)?;
    for events in &seen {
        check_order(events, writes)?;
    }
    ensure!(seen[0] == seen[1], "the watchers disagree");

    root.delete_policy("watcher").await?;
    write(&root, "kv/data/app/late", json!({"data": {"n": 0}})).await?;
    for watch in &mut watches {
        expect_failure(watch, "PERMISSION_DENIED").await?;
    }

    // A node without a quorum closes its streams, instead of reporting that nothing changes.
    let (stream, _) = RawWatch::start(&cluster, first, request("kv", "app/late", None)).await?;
    cluster.node_mut(second)?.kill();
    stream.read_to_end().await.map(drop)
}

/// Checks that the events are exactly the writes, in the order in which each writer made them.
fn check_order(events: &[KvEvent], writes: usize) -> TestResult {
    ensure!(events.len() == writes, "{} events", events.len());
    let is_ordered = events.is_sorted_by(|one, next| one.revision < next.revision);
    ensure!(is_ordered, "the revisions do not increase");
    let lines = describe(events);
    for writer in 0..WRITERS {
        let start = format!("Write app/{writer}/");
        let mut seen = lines.iter().filter(|line| line.starts_with(&start));
        for n in 0..writes / WRITERS {
            let (secret, version) = (n / VERSIONS, n % VERSIONS + 1);
            let (next, expected) =
                (seen.next(), format!(r#"{start}{secret} {version} {{"n":{n}}}"#));
            ensure!(next == Some(&expected), "{next:?}, not {expected}");
        }
    }
    Ok(())
}
