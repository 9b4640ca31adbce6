//! A bit flips in one node's files. The cluster must keep serving, and lose no acknowledged write.

mod files;
mod fork;
mod repair;
mod tails;

use std::fs;

use tenure_tests::Scenario;
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, Traffic, WAIT_TIMEOUT, wait_until,
};

use self::files::{FileKind, compaction_calls, flip, flip_any, is_compacting, is_writing_table};
use super::state_check::{ensure_withdrawn, expect_verdict, restart_suspect, verify};
use crate::http_client::Http;
use crate::operations::backup::{restore, save};
use crate::operations::monitoring::{wait_for_metric, wait_for_problem};
use crate::support::guides;
use crate::{ALL_NODES, TestResult, other_nodes_of, run, start};

const SECRETS: usize = 80;
const SECRET_BYTES: usize = 32 << 10;

/// Damages two secrets in every large table of the state and the snapshot.
///
/// A compaction reads through the block cache, and so repairs a table whose damaged blocks are all
/// cached. The caller must not have read the secrets, and a lookup can cache a block by chance.
async fn damage_secrets(cluster: &mut ServerCluster, index: usize) -> TestResult {
    let node = cluster.node_mut(index)?;

    // A running compaction may have read its tables already, and would replace them with an intact one.
    wait_until("no compaction runs", WAIT_TIMEOUT, async || {
        let process = node.process()?;
        let idle_calls = compaction_calls(process.pid());
        ensure!(!is_compacting(process.pid()), "a compaction thread is busy");

        process.pause();
        if compaction_calls(process.pid()) == idle_calls && !is_writing_table(process.pid()) {
            return Ok(());
        }

        process.resume();
        Err("a compaction or a flush has started".into())
    })
    .await?;

    // The two can share a file, so they get different bits.
    for (kind, bit) in [(FileKind::State, 0), (FileKind::Snapshot, 1)] {
        for (size, path) in kind.files(&node.data) {
            if size > 8 * SECRET_BYTES as u64 {
                flip(&path, size / 3, bit)?;
                flip(&path, size / 3 * 2, bit)?;
            }
        }
    }

    node.process()?.resume();
    Ok(())
}

/// Writes enough for two Raft snapshots, and for a purge of the log.
async fn write_secrets(cluster: &ServerCluster, index: usize, mount: &str) -> TestResult {
    let mut http = Http::connect(cluster, index, cluster.root().expose()).await?;
    let kv = serde_json::json!({"type": "kv"});
    http.write(&format!("sys/mounts/{mount}"), kv).await?.must_be(204)?;

    for _ in 0..400 {
        http.write(&format!("{mount}/small"), serde_json::json!({"value": 1}))
            .await?
            .must_be(204)?;
    }

    let secret = serde_json::json!({"value": "x".repeat(SECRET_BYTES)});
    for number in 0..SECRETS {
        http.write(&format!("{mount}/{number}"), secret.clone()).await?.must_be(204)?;
    }

    Ok(())
}

async fn count_unreadable(cluster: &ServerCluster, index: usize) -> TestResult<usize> {
    let mut http = Http::connect(cluster, index, cluster.root().expose()).await?;
    let mut unreadable = 0;

    for number in 0..SECRETS {
        let value = http.request("GET", &format!("kv/{number}"), "").await?.text("/data/value");
        unreadable += usize::from(value.ok() != Some("x".repeat(SECRET_BYTES)));
    }

    Ok(unreadable)
}

/// Starts a cluster in which a new member needs a snapshot. Only requested checks run.
async fn filled_cluster(scenario: &Scenario, nodes: usize) -> TestResult<ServerCluster> {
    let mut options = ServerOptions::new(nodes)?.with_elections();
    options.storage =
        "snapshot_threshold_bytes = 1048576\ntrailing_logs = 100\nstate_check = \"off\"\n"
            .to_owned();
    let cluster = start(scenario, options).await?;
    write_secrets(&cluster, 0, "kv").await?;

    for node in &cluster.nodes {
        wait_until("the log is purged", WAIT_TIMEOUT, async || {
            let files = FileKind::Log.files(&node.data);
            ensure!(
                files.iter().any(|(_, path)| path.extension() == Some("sst".as_ref())),
                "{files:?}"
            );
            Ok(())
        })
        .await?;
    }

    Ok(cluster)
}

/// Follows "Replace a member". The harness stands in for the service manager and the key holders.
async fn follow_runbook(
    scenario: &Scenario,
    cluster: &mut ServerCluster,
    damaged: usize,
) -> TestResult {
    let page =
        guides::read("operations/damaged-nodes.md", &[("node2", &cluster.node(damaged)?.name)])?;
    let section = page.split("\n## ").find(|section| section.starts_with("Replace a member"));
    let (before, after) = section
        .and_then(|steps| steps.split_once("Stop the node"))
        .ok_or("the runbook has changed")?;

    let healthy = cluster.wait_active_except(&[damaged]).await?;
    let address = cluster.node(healthy)?.url();
    let variables = [("TENURE_ADDR", address.as_str())];
    guides::run_commands(cluster, scenario, before, &variables).await?;

    let node = cluster.node_mut(damaged)?;
    let pid = node.process()?.pid();
    let aside = node.dir.join(format!("aside-{pid}"));
    node.kill();
    fs::rename(&node.data, aside)?;

    cluster.restart(damaged).await?;
    cluster.unseal(damaged).await?;
    cluster.wait_converged().await?;
    guides::run_commands(cluster, scenario, after, &variables).await.map(drop)
}

/// The node runs on with the damage, is checked, restarts, and is replaced. It may stop at any point.
async fn flip_a_bit_in_each_kind_of_file(scenario: &Scenario, is_leader: bool) -> TestResult {
    use FileKind::*;

    let mut random = scenario.random();
    let mut cluster = filled_cluster(scenario, 3).await?;
    let traffic = Traffic::start(&cluster, &ALL_NODES, 2)?;

    for kind in [State, Snapshot, Log, Manifest, Marker] {
        let active = cluster.wait_active().await?;
        let victim = if is_leader { active } else { other_nodes_of(active)[0] };
        let node = cluster.node_mut(victim)?;
        let data = node.data.clone();

        // A running node would soon overwrite its marker.
        if matches!(kind, Marker) {
            node.kill();
        }
        let flipped = wait_until("a file is damaged", WAIT_TIMEOUT, async || {
            flip_any(&data, kind, &mut random)
        })
        .await?;
        traffic.wait_acked(30).await?;

        if !matches!(kind, Marker) {
            let (code, text) = verify(&cluster, other_nodes_of(victim)[0]).await?;
            ensure!(text.matches(" agrees ").count() >= 2, "{flipped}: {text}");
            scenario.log(format!("{flipped}: verify exits with {code}"));
        }

        cluster.node_mut(victim)?.kill();
        cluster.wait_active_except(&[victim]).await?;
        if let Err(error) = cluster.restart(victim).await {
            ensure!(error.contains("as a new node"), "{flipped}: {error}");
            scenario.log(format!("{flipped}: the node refuses to start"));
        }
        traffic.wait_acked(30).await?;

        follow_runbook(scenario, &mut cluster, victim).await?;
    }

    traffic.finish().await?.verify(&cluster, &ALL_NODES).await?;
    for index in ALL_NODES {
        ensure!(count_unreadable(&cluster, index).await? == 0, "node {index} lost a secret");
    }
    Ok(())
}

#[test]
#[ignore = "system: elections"]
fn the_runbook_repairs_each_kind_of_file_on_the_leader() {
    run(async |scenario| flip_a_bit_in_each_kind_of_file(scenario, true).await);
}

#[test]
#[ignore = "system: elections"]
fn the_runbook_repairs_each_kind_of_file_on_a_standby() {
    run(async |scenario| flip_a_bit_in_each_kind_of_file(scenario, false).await);
}

#[test]
#[ignore = "system: elections"]
fn a_join_does_not_copy_the_leaders_damage() {
    run(async |scenario| {
        let mut cluster = filled_cluster(scenario, 3).await?;
        let damaged = cluster.wait_active().await?;
        damage_secrets(&mut cluster, damaged).await?;

        let joined = cluster.add_node().await?;
        cluster.unseal(joined).await?;

        ensure!(count_unreadable(&cluster, joined).await? == 0, "the new node lacks secrets");
        ensure_withdrawn(&cluster, damaged).await?;

        cluster.wait_converged().await?;
        follow_runbook(scenario, &mut cluster, damaged).await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_damaged_standby_withdraws_across_restarts_and_keeps_voting() {
    run(async |scenario| {
        let mut cluster = filled_cluster(scenario, 3).await?;
        let active = cluster.wait_active().await?;
        let [damaged, other] = other_nodes_of(active);

        damage_secrets(&mut cluster, damaged).await?;
        expect_verdict(&cluster, active, 2, " damaged ").await?;

        restart_suspect(&mut cluster, damaged).await?;
        ensure_withdrawn(&cluster, damaged).await?;
        wait_for_problem(cluster.node(damaged)?, "storage_read_error", "stopped serving").await?;
        wait_for_metric(cluster.node(active)?, "tenure_raft_failure_tolerance", Some(0)).await?;

        // These writes need its vote.
        cluster.node_mut(other)?.kill();
        write_secrets(&cluster, active, "later").await?;

        // Only its log has them now, and no node would accept its snapshot.
        cluster.node_mut(active)?.kill();
        cluster.restart(other).await?;
        cluster.unseal(other).await?;
        cluster.root_at(other)?.read(&format!("later/{}", SECRETS - 1), b"").await?;
        ensure_withdrawn(&cluster, damaged).await?;

        cluster.node_mut(damaged)?.kill();
        super::fence::operator(&cluster, damaged, "raft recover DATA", "DAMAGED")
    });
}

#[test]
#[ignore = "system: elections"]
fn a_node_keeps_voting_after_a_compaction_finds_damage() {
    run(async |scenario| {
        let mut cluster = filled_cluster(scenario, 3).await?;
        let active = cluster.wait_active().await?;
        let [damaged, other] = other_nodes_of(active);
        damage_secrets(&mut cluster, damaged).await?;
        cluster.node_mut(other)?.kill();

        for mount in ["second", "third", "fourth"] {
            write_secrets(&cluster, active, mount).await?;
        }

        ensure_withdrawn(&cluster, damaged).await?;
        write_secrets(&cluster, active, "fifth").await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_single_node_serves_what_it_can_until_a_restore_repairs_it() {
    run(async |scenario| {
        let mut cluster = filled_cluster(scenario, 1).await?;
        let backup = save(&cluster.client()?).await?;
        damage_secrets(&mut cluster, 0).await?;

        expect_verdict(&cluster, 0, 2, " damaged ").await?;
        let unreadable = count_unreadable(&cluster, 0).await?;
        ensure!((1..SECRETS / 2).contains(&unreadable), "{unreadable} secrets are unreadable");

        restore(&cluster.client()?, &backup, false).await?;

        ensure!(count_unreadable(&cluster, 0).await? == 0, "the restore lacks secrets");
        expect_verdict(&cluster, 0, 0, "Success").await
    });
}
