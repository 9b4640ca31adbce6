//! A node that has no quorum or was removed from the cluster reports this consistently over every
//! protocol.

use std::time::Duration;

use serde_json::Value;
use tenure_client::{Health, Peer};
use tenure_tests::server_cluster::{Outcome, SOON, ServerCluster, until};

use crate::http_client::Http;
use crate::program::User;
use crate::{ensure, others, run, text, three};

/// The time limit for detecting a lost quorum: three seconds of silence, plus a margin.
const NOTICES: Duration = Duration::from_secs(10);

/// Two of three nodes die. The survivor reports the lost quorum over every protocol, lists its last
/// known members, and serves again once one node returns.
///
/// Fails if health relies on Raft's last known leader, which would keep a dead leader's follower a
/// standby forever.
#[test]
fn a_node_without_a_quorum_says_so_everywhere() {
    run(
        "quorum::lost_quorum_is_reported_over_every_protocol",
        async |scenario| {
            let mut cluster = three(scenario).await?;
            let active = cluster.wait_active().await?;
            // The survivor is first a follower, and then the leader.
            for left in [(active + 1) % 3, active] {
                let dead = others(left);
                for index in dead {
                    cluster.node_mut(index)?.kill();
                }
                says(&cluster, left, false).await?;
                lists_members(&cluster, left).await?;
                cluster.restart(dead[0]).await?;
                cluster.unseal(dead[0]).await?;
                says(&cluster, left, true).await?;
                cluster.wait_writable(SOON).await?;
                cluster.restart(dead[1]).await?;
                cluster.unseal(dead[1]).await?;
                cluster.wait_complete().await?;
                scenario.say(format!("node {left} survived and reported the lost quorum"));
                if cluster.wait_active().await? != active {
                    let now = cluster.wait_active().await?;
                    until("the first one leads again", SOON, async || {
                        let _ = cluster.root_at(now)?.step_down().await;
                        let leads = cluster.wait_active().await? == active;
                        ensure(leads, || "another node is active".into())
                    })
                    .await?;
                }
            }
            Ok(())
        },
    );
}

/// Checks that health checks, seal status and the CLI all report whether the node can serve.
async fn says(cluster: &ServerCluster, index: usize, serves: bool) -> Outcome<()> {
    let node = cluster.node(index)?;
    until("every protocol reports the state", NOTICES, async || {
        let ready = node.health("tenure.ready").await.map_err(text)?;
        let wanted = if serves {
            Health::Serving
        } else {
            Health::NotServing
        };
        ensure(ready == wanted, || format!("tenure.ready: {ready:?}"))?;
        let live = node.health("").await.map_err(text)?;
        ensure(live == Health::Serving, || format!("its process: {live:?}"))?;
        let mut http = Http::to(cluster, index, "").await?;
        let answer = http.ask("GET", "sys/health?standbyok=true", "").await?;
        let code = if serves { 200 } else { 503 };
        let answer = answer.must_be(code)?;
        ensure(has_problem(&answer.json(), "no_quorum") != serves, || {
            answer.body.clone()
        })?;
        let status = node.status().await.map_err(text)?;
        let ha = status.ha.unwrap_or_default();
        ensure(ha.no_quorum != serves && !ha.removed, || format!("{ha:?}"))?;
        ensure(ha.leader_address.is_empty() != serves, || format!("{ha:?}"))
    })
    .await?;
    let said = user(cluster, index)?.good(&["status"])?;
    ensure(said.contains("without a quorum") != serves, || said)
}

fn has_problem(health: &Value, kind: &str) -> bool {
    let problems = health["problems"].as_array();
    problems.is_some_and(|all| all.iter().any(|problem| problem["kind"] == kind))
}

fn user(cluster: &ServerCluster, index: usize) -> Outcome<User<'_>> {
    let node = cluster.node(index)?;
    let ca = node.dir.join("ca.pem");
    std::fs::write(&ca, cluster.authority.pem()).map_err(text)?;
    Ok(User {
        home: &node.dir,
        address: node.url(),
        ca: Some(ca.display().to_string()),
        token: Some(cluster.root().expose().to_owned()),
    })
}

/// Checks that operators can list members without a quorum, and that an invalid token cannot.
async fn lists_members(cluster: &ServerCluster, index: usize) -> Outcome<()> {
    let path = "sys/storage/raft/configuration";
    let mut http = Http::to(cluster, index, cluster.root().expose()).await?;
    let answer = http.ask("GET", path, "").await?.must_be(200)?.json();
    let servers = answer["data"]["config"]["servers"].as_array().cloned();
    let servers = servers.unwrap_or_default();
    ensure(servers.len() == 3, || answer.to_string())?;
    ensure(servers.iter().all(|one| one["leader"] == false), || {
        answer.to_string()
    })?;
    ensure(answer["warnings"].to_string().contains("no quorum"), || {
        answer.to_string()
    })?;
    http.with("hvs.made-up")
        .ask("GET", path, "")
        .await?
        .must_be(403)?;
    let peers = user(cluster, index)?.good(&["operator", "raft", "list-peers"])?;
    for node in &cluster.nodes {
        ensure(peers.contains(&node.name), || peers.clone())?;
    }
    let json = ["operator", "raft", "list-peers", "-format=json"];
    let said = user(cluster, index)?.good(&json)?;
    ensure(said.contains("no quorum"), || said)
}

/// A removed node keeps reporting its removal, even if it was down at the time and can only learn
/// of it from the cluster.
///
/// Fails if the leader rejects the node without giving the reason, so that it reports a lost quorum
/// instead.
#[test]
fn a_removed_node_says_so_for_good() {
    run(
        "quorum::removed_node_reports_its_removal",
        async |scenario| {
            let mut cluster = three(scenario).await?;
            let active = cluster.wait_active().await?;
            let [one, other] = others(active);
            // Remove the stopped node first, because a two-node cluster needs both members to
            // remove one.
            for (removed, is_away) in [(one, true), (other, false)] {
                if is_away {
                    cluster.node_mut(removed)?.kill();
                }
                let name = cluster.node(removed)?.name.clone();
                let root = cluster.root_at(active)?;
                until("it is removed", SOON, async || {
                    root.remove_peer(Peer::Name(name.clone())).await
                })
                .await?;
                if is_away {
                    cluster.launch(removed)?;
                    cluster.node_mut(removed)?.wait_up().await?;
                    for share in cluster.keys()?.quorum() {
                        let given = cluster.node(removed)?.client().unseal(share).await;
                        given.map_err(text)?;
                    }
                }
                is_removed(&cluster, removed).await?;
                scenario.say(format!(
                    "{name} reports its removal (down at the time: {is_away})"
                ));
            }
            cluster.wait_writable(SOON).await
        },
    );
}

async fn is_removed(cluster: &ServerCluster, index: usize) -> Outcome<()> {
    let node = cluster.node(index)?;
    until("it knows that it was removed", NOTICES, async || {
        let mut http = Http::to(cluster, index, "").await?;
        let answer = http.ask("GET", "sys/health?standbyok=true", "").await?;
        let answer = answer.must_be(503)?;
        let health = answer.json();
        ensure(
            health["removed_from_cluster"] == true && has_problem(&health, "removed_from_cluster"),
            || answer.body.clone(),
        )
    })
    .await?;
    node.wait_health("tenure.ready", Health::NotServing).await?;
    node.wait_health("", Health::Serving).await?;
    let said = user(cluster, index)?.good(&["status"])?;
    ensure(said.contains("removed from the cluster"), || said)
}
