//! Tests what a KV watch reports: the initial state of the watched secrets, automatic deletion by
//! `delete_version_after`, progress messages while no watched secret changes, and the output of
//! `tenure kv watch`. The events for each kind of write are tested in
//! `backends/src/dispatch/watch/tests.rs`.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use serde_json::json;
use tenure_client::Client;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};
use tenure_tests::{Process, Scenario};

use super::{RawWatch, describe, expect_events, mount_kv, open, request, write};
use crate::streams::commands::{command, json_lines};
use crate::{TestResult, run, single_node};

#[test]
#[ignore = "system: real time"]
fn a_watch_reports_the_state_and_then_the_changes() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        mount_kv(&root, "kv", 2).await?;
        tokio::try_join!(
            large_state_is_paged(&cluster, &root),
            deletion_by_time_is_reported(&root),
            idle_watch_advances(&root),
            cli_prints_events(scenario, &cluster, &root),
        )
        .map(drop)
    });
}

/// A watch starts by sending the initial state: the secrets that already exist. Here there are so
/// many that the server lists them in several pages and sends several messages. Secrets that are
/// written or deleted in the meantime must be reported as changes after the initial state.
async fn large_state_is_paged(cluster: &ServerCluster, root: &Client) -> TestResult {
    const SECRETS: usize = 300;
    mount_kv(root, "large", 1).await?;
    let value = json!({"value": "x".repeat(1000)});
    let write_some = async |first: usize| {
        for n in (first..SECRETS).step_by(10) {
            write(root, &format!("large/{first}/{n}"), value.clone()).await?;
        }
        TestResult::Ok(())
    };
    try_join_all((0..10).map(write_some)).await?;

    let (mut stream, mut message) = RawWatch::start(cluster, 0, request("large", "", None)).await?;
    ensure!(!message.state_complete, "expected the initial state to span several messages");
    write(root, "large/new", json!({"n": 1})).await?;
    root.delete("large/0/0").await?;
    let mut state = Vec::new();
    while !message.state_complete {
        ensure!(
            message.revision == 0,
            "only the last message of the initial state may have a revision"
        );
        state.append(&mut message.events);
        message = stream.next().await??;
    }
    state.append(&mut message.events);
    let names: BTreeSet<_> = state.iter().map(|event| event.path.clone()).collect();
    let expected: BTreeSet<_> = (0..SECRETS).map(|n| format!("{}/{n}", n % 10)).collect();
    ensure!(state.len() == SECRETS && names == expected, "{names:?}");
    for event in &state {
        // Values are read when their message is built, so the deleted secret may have none.
        let has_value = event.data.is_some() || event.path == "0/0";
        ensure!(has_value && event.revision == message.revision, "{}", event.path);
    }
    // The node closes the stream if its disk stalls during the writes. Read the changes with the
    // SDK's watch, which reconnects, instead of the raw stream.
    let mut watch = root.kv_watch(request("large", "", Some(message.revision + 1)));
    expect_events(&mut watch, &[r#"Write new 0 {"n":1}"#, "Remove 0/0 0"]).await
}

async fn deletion_by_time_is_reported(root: &Client) -> TestResult {
    write(root, "kv/metadata/timed", json!({"delete_version_after": "1s"})).await?;
    let mut request = request("", "kv/data/timed", None);
    request.omit_data = true;
    let mut watch = root.kv_watch(request);
    watch.next().await?;
    write(root, "kv/data/timed", json!({"data": {"n": 1}})).await?;
    expect_events(&mut watch, &["Write timed 1", "Delete timed 1"]).await?;
    let (_, state) = open(root, "kv", "timed").await?;
    let is_deleted = matches!(&state[..], [event] if event.deleted && event.data.is_none());
    ensure!(is_deleted, "{:?}", describe(&state));
    Ok(())
}

async fn idle_watch_advances(root: &Client) -> TestResult {
    let (mut watch, _) = open(root, "kv", "idle").await?;
    let opened_at = watch.revision();
    write(root, "kv/data/other", json!({"data": {"n": 1}})).await?;
    while watch.revision() == opened_at {
        let message = watch.next().await?;
        ensure!(message.events.is_empty(), "another secret was reported");
    }
    write(root, "kv/data/idle", json!({"data": {"n": 2}})).await?;
    let next = watch.revision().map(|revision| revision + 1);
    let mut resumed = root.kv_watch(request("kv", "idle", next));
    expect_events(&mut resumed, &[r#"Write idle 1 {"n":2}"#]).await
}

async fn cli_prints_events(
    scenario: &Scenario,
    cluster: &ServerCluster,
    root: &Client,
) -> TestResult {
    write(root, "kv/data/cli/a", json!({"data": {"n": 1}})).await?;
    let spawn = |name: &str, arguments: &[&str]| {
        let arguments = [&["kv", "watch", "-format=json"], arguments].concat();
        let command = command(scenario, cluster, &cluster.root(), &arguments)?;
        TestResult::Ok(Process::spawn(command, &scenario.logs(), name)?)
    };
    let with_values = spawn("values", &["-values", "-mount=kv", "cli/a"])?;
    let without_values = spawn("names", &["kv/cli/"])?;
    let expect = async |process: &Process, expected: &[&str]| {
        wait_until("the events are printed", WAIT_TIMEOUT, async || {
            let lines = json_lines(process)?.into_iter();
            let lines = lines.map(|line| json!([line["event"], line["path"], line["data"]]));
            let lines: Vec<_> = lines.map(|line| line.to_string()).collect();
            ensure!(lines == expected, "{lines:?} {}", process.log_tail(5));
            Ok(())
        })
        .await
    };
    let marker = r#"["state_complete",null,null]"#;
    let values = [r#"["current","cli/a",{"n":1}]"#, marker, r#"["write","cli/a",{"n":2}]"#];
    let names = [r#"["current","cli/a",null]"#, marker, r#"["write","cli/a",null]"#];
    expect(&with_values, &values[..2]).await?;
    expect(&without_values, &names[..2]).await?;
    write(root, "kv/data/cli/a", json!({"data": {"n": 2}})).await?;
    expect(&with_values, &values).await?;
    expect(&without_values, &names).await?;
    Ok(())
}
