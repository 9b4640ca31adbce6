//! A node that has no quorum or was removed from the cluster reports this consistently over every
//! protocol.

use std::time::Duration;

use serde_json::Value;
use tenure_client::{Health, Peer};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use crate::cli::basics::CliUser;
use crate::http_client::Http;
use crate::{TestResult, other_nodes_of, run, three_nodes};

/// The time limit for detecting a lost quorum: three seconds of silence, plus a margin.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Two of three nodes die. The survivor reports the lost quorum over every protocol, lists its last
/// known members, and serves again once one node returns.
///
/// Fails if the health check relies on Raft's last known leader. A follower whose leader died would
/// then report itself as a healthy standby forever.
#[test]
#[ignore = "system: elections"]
fn lost_quorum_is_reported_over_every_protocol() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        // The survivor is first a follower, and then the leader.
        for survivor in [(active + 1) % 3, active] {
            let dead = other_nodes_of(survivor);
            for index in dead {
                cluster.node_mut(index)?.kill();
            }
            check_reported_state(&cluster, survivor, false).await?;
            check_lists_members(&cluster, survivor).await?;
            cluster.restart(dead[0]).await?;
            cluster.unseal(dead[0]).await?;
            check_reported_state(&cluster, survivor, true).await?;
            cluster.wait_writable(WAIT_TIMEOUT).await?;
            cluster.restart(dead[1]).await?;
            cluster.unseal(dead[1]).await?;
            cluster.wait_converged().await?;
            scenario.log(format!("node {survivor} survived and reported the lost quorum"));
            if cluster.wait_active().await? != active {
                let current_active = cluster.wait_active().await?;
                wait_until("the original leader is active again", WAIT_TIMEOUT, async || {
                    let _ = cluster.root_at(current_active)?.step_down().await;
                    let leads = cluster.wait_active().await? == active;
                    ensure!(leads, "another node is active");
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    });
}

/// Checks that health checks, seal status and the CLI all report whether the node can serve.
async fn check_reported_state(cluster: &ServerCluster, index: usize, serves: bool) -> TestResult {
    let node = cluster.node(index)?;
    wait_until("every protocol reports the state", DETECTION_TIMEOUT, async || {
        let ready = node.health("tenure.ready").await?;
        let expected = if serves { Health::Serving } else { Health::NotServing };
        ensure!(ready == expected, "tenure.ready: {ready:?}");
        let live = node.health("").await?;
        ensure!(live == Health::Serving, "process liveness: {live:?}");
        let mut http = Http::connect(cluster, index, "").await?;
        let response = http.request("GET", "sys/health?standbyok=true", "").await?;
        let code = if serves { 200 } else { 503 };
        let response = response.must_be(code)?;
        let health = response.json();
        ensure!(has_problem(&health, "no_quorum") != serves, "{health}");
        let connection = (health["standby"] == true).then_some(serves);
        ensure!(health["ha_connection_healthy"].as_bool() == connection, "{health}");
        let status = node.status().await?;
        let ha = status.ha.unwrap_or_default();
        ensure!(ha.no_quorum != serves && !ha.removed, "{ha:?}");
        ensure!(ha.leader_address.is_empty() != serves, "{ha:?}");
        Ok(())
    })
    .await?;
    let output = root_cli(cluster, index)?.run_ok(&["status"])?;
    ensure!(output.contains("without a quorum") != serves, "{output}");
    Ok(())
}

fn has_problem(health: &Value, kind: &str) -> bool {
    let problems = health["problems"].as_array();
    problems.is_some_and(|all| all.iter().any(|problem| problem["kind"] == kind))
}

fn root_cli(cluster: &ServerCluster, index: usize) -> TestResult<CliUser<'_>> {
    let node = cluster.node(index)?;
    let ca = node.dir.join("ca.pem");
    std::fs::write(&ca, cluster.ca.pem())?;
    Ok(CliUser {
        home: &node.dir,
        address: node.url(),
        ca: Some(ca.display().to_string()),
        token: Some(cluster.root().expose().to_owned()),
    })
}

/// Checks that operators can list members without a quorum, and that an invalid token cannot.
async fn check_lists_members(cluster: &ServerCluster, index: usize) -> TestResult {
    let path = "sys/storage/raft/configuration";
    let mut http = Http::connect(cluster, index, cluster.root().expose()).await?;
    let response = http.request("GET", path, "").await?.must_be(200)?.json();
    let servers = response["data"]["config"]["servers"].as_array().cloned();
    let servers = servers.unwrap_or_default();
    ensure!(servers.len() == 3, "{response}");
    ensure!(servers.iter().all(|one| one["leader"] == false), "{response}");
    ensure!(response["warnings"].to_string().contains("no quorum"), "{response}");
    http.with_token("hvs.made-up").request("GET", path, "").await?.must_be(403)?;
    let peers = root_cli(cluster, index)?.run_ok(&["operator", "raft", "list-peers"])?;
    for node in &cluster.nodes {
        ensure!(peers.contains(&node.name), "{peers}");
    }
    let json = ["operator", "raft", "list-peers", "-format=json"];
    let output = root_cli(cluster, index)?.run_ok(&json)?;
    ensure!(output.contains("no quorum"), "{output}");
    Ok(())
}

/// A removed node keeps reporting its removal, even if it was down at the time and can only learn
/// of it from the cluster.
///
/// Fails if the leader rejects the removed node's RPCs without giving the reason. The node would
/// then report a lost quorum instead of its removal.
#[test]
#[ignore = "system: elections"]
fn removed_node_reports_its_removal() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        let [one, other] = other_nodes_of(active);
        // Remove the stopped node first, because a two-node cluster needs both members to
        // remove one.
        for (removed, is_down) in [(one, true), (other, false)] {
            if is_down {
                cluster.node_mut(removed)?.kill();
            }
            let name = cluster.node(removed)?.name.clone();
            let root = cluster.root_at(active)?;
            wait_until("the node is removed", WAIT_TIMEOUT, async || {
                root.remove_peer(Peer::Name(name.clone())).await
            })
            .await?;
            if is_down {
                cluster.launch(removed)?;
                cluster.node_mut(removed)?.wait_up().await?;
                for share in cluster.keys()?.quorum() {
                    cluster.node(removed)?.client().unseal(share).await?;
                }
            }
            check_reports_removal(&cluster, removed).await?;
            scenario.log(format!("{name} reports its removal (down at the time: {is_down})"));
        }
        cluster.wait_writable(WAIT_TIMEOUT).await?;
        Ok(())
    });
}

async fn check_reports_removal(cluster: &ServerCluster, index: usize) -> TestResult {
    let node = cluster.node(index)?;
    wait_until("the node reports its removal", DETECTION_TIMEOUT, async || {
        let mut http = Http::connect(cluster, index, "").await?;
        let response = http.request("GET", "sys/health?standbyok=true", "").await?;
        let response = response.must_be(503)?;
        let health = response.json();
        ensure!(
            health["removed_from_cluster"] == true && has_problem(&health, "removed_from_cluster"),
            "{}",
            response.body
        );
        Ok(())
    })
    .await?;
    node.wait_health("tenure.ready", Health::NotServing).await?;
    node.wait_health("", Health::Serving).await?;
    let output = root_cli(cluster, index)?.run_ok(&["status"])?;
    ensure!(output.contains("removed from the cluster"), "{output}");
    Ok(())
}
