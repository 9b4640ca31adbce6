//! Calls wait while no node is active, so that a client with a single address does not notice an
//! election.

use std::time::{Duration, Instant};

use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};
use tokio::task::JoinSet;

use crate::http_client::Http;
use crate::{TestResult, ensure_in_time, other_nodes_of, run, three_nodes};

/// Number of concurrent writers.
const CLIENTS: usize = 16;

/// The active node dies, and later another steps down. Reads and writes that start during each
/// change succeed and are applied once.
///
/// This test would fail with 503 if a standby without a leader rejected calls immediately.
#[test]
#[ignore = "system: elections"]
fn calls_wait_for_the_next_active_node() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        mount(&cluster).await?;
        let active = cluster.wait_active().await?;
        let node_indexes = other_nodes_of(active);
        let mut clients = connect_clients(&cluster, &node_indexes).await?;
        cluster.node_mut(active)?.kill();
        // The calls start after the kill, so none can have an unknown outcome. First make a
        // status call to each standby, which gives it time to notice that its connection to the
        // dead node was closed.
        for index in node_indexes {
            cluster.node(index)?.status().await?;
        }
        let (took, in_doubt) = write_all(&mut clients, "killed").await?;
        ensure!(in_doubt.is_empty(), "in doubt: {in_doubt:?}");
        scenario.log(format!("the active node killed: the slowest call took {took:?}"));
        ensure_in_time("the slowest call", took, Duration::from_secs(8))?;

        cluster.restart(active).await?;
        cluster.unseal(active).await?;
        cluster.wait_converged().await?;
        let active = cluster.wait_active().await?;
        // Also call through the node that steps down.
        let mut clients = connect_clients(&cluster, &[0, 1, 2]).await?;
        let root = cluster.root_at(active)?;
        let (stepped, took) = tokio::join!(root.step_down(), write_all(&mut clients, "stepped"));
        // On a busy machine, a write proposed during the transfer may have an unknown outcome.
        let (took, in_doubt) = took?;
        scenario.log(format!("stepped down ({stepped:?}): the slowest call took {took:?}"));
        read_all(&cluster, "killed", &[]).await?;
        read_all(&cluster, "stepped", &in_doubt).await?;
        Ok(())
    });
}

async fn mount(cluster: &ServerCluster) -> TestResult {
    let mut http = Http::connect(cluster, 0, cluster.root().expose()).await?;
    let body = r#"{"type": "kv", "options": {"version": "2"}}"#;
    http.request("POST", "sys/mounts/kept", body).await?.must_be(204)?;
    // A new KV v2 mount may not accept writes immediately.
    wait_until("the mount accepts a write", WAIT_TIMEOUT, async || {
        let response = http.request("POST", "kept/data/first", r#"{"data": {}}"#).await?;
        response.must_be(200).map(drop)
    })
    .await?;
    Ok(())
}

/// Opens the client connections before the leader change.
async fn connect_clients(cluster: &ServerCluster, node_indexes: &[usize]) -> TestResult<Vec<Http>> {
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let index = node_indexes[number % node_indexes.len()];
        let mut http = Http::connect(cluster, index, cluster.root().expose()).await?;
        http.request("GET", "auth/token/lookup-self", "").await?.must_be(200)?;
        clients.push(http);
    }
    Ok(clients)
}

/// Each client writes once and checks that it created version 1. Returns the longest duration, and
/// the clients whose write had an unknown outcome.
async fn write_all(clients: &mut Vec<Http>, path: &str) -> TestResult<(Duration, Vec<usize>)> {
    let started = Instant::now();
    let mut calls = JoinSet::new();
    for (number, mut http) in clients.drain(..).enumerate() {
        let path = format!("kept/data/{path}/{number}");
        calls.spawn(async move {
            let body = r#"{"data": {"a": "b"}}"#;
            let written = http.request("POST", &path, body).await?;
            if written.status == 503 && written.body.contains("may have been applied") {
                return Ok((started.elapsed(), Some(number)));
            }
            let written = written.must_be(200)?.json();
            ensure!(written["data"]["version"] == 1, "{written}");
            http.request("GET", &path, "").await?.must_be(200)?;
            TestResult::Ok((started.elapsed(), None))
        });
    }
    let (mut slowest, mut in_doubt) = (Duration::ZERO, Vec::new());
    while let Some(call) = calls.join_next().await {
        let (took, unknown_outcome) = call??;
        slowest = slowest.max(took);
        in_doubt.extend(unknown_outcome);
    }
    Ok((slowest, in_doubt))
}

async fn read_all(cluster: &ServerCluster, path: &str, in_doubt: &[usize]) -> TestResult {
    let mut http = Http::connect(cluster, 0, cluster.root().expose()).await?;
    for number in 0..CLIENTS {
        let found = http.request("GET", &format!("kept/data/{path}/{number}"), "").await?;
        if found.status == 404 && in_doubt.contains(&number) {
            continue;
        }
        let found = found.must_be(200)?.json();
        let version = &found["data"]["metadata"]["version"];
        ensure!(*version == 1, "written more than once: {found}");
    }
    Ok(())
}

/// Without a quorum, a call fails with an error that says that it was not applied. The node stops
/// waiting just before the call's deadline, or after ten seconds if that is sooner.
#[test]
#[ignore = "system: elections"]
fn wait_for_an_active_node_is_bounded() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let survivor = cluster.standby().await?;
        let root = cluster.root_at(survivor)?.with_retry_window(Duration::ZERO);
        for index in other_nodes_of(survivor) {
            cluster.node_mut(index)?.kill();
        }
        for (deadline, least, most) in [(2_000, 1_000, 2_000), (30_000, 8_000, 14_000)] {
            let deadline = Duration::from_millis(deadline);
            let range = Duration::from_millis(least)..Duration::from_millis(most);
            // The node responds just before the deadline, which a busy machine can miss.
            wait_until("a call fails in time", WAIT_TIMEOUT, async || {
                let started = Instant::now();
                let created = root.with_deadline(deadline).create_token(Default::default()).await;
                let took = started.elapsed();
                let Err(error) = created else {
                    return Ok(Err("a write succeeded without a quorum"));
                };
                let report = format!("{deadline:?}: {error} after {took:?}");
                scenario.log(&report);
                let is_expected = error.reason() == Some("NO_ACTIVE_NODE")
                    && error.applied() == tenure_client::Applied::No;
                ensure!(is_expected && range.contains(&took), "{report}");
                Ok(Ok(()))
            })
            .await??;
        }
        Ok(())
    });
}
