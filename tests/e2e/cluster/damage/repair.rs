//! A node repairs its log, snapshot or state from its other copy, and is killed at each step.

use std::fs;

use tenure_client::Health;
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, Traffic, WAIT_TIMEOUT, wait_until,
};
use tenure_tests::{Random, Scenario};

use super::files::{FileKind, flip};
use super::{count_unreadable, filled_cluster, write_secrets};
use crate::cluster::fence::recover;
use crate::cluster::state_check::{ensure_withdrawn, expect_verdict, restart_suspect, verify};
use crate::operations::monitoring::{wait_for_metric, wait_for_problem, wait_until_resolved};
use crate::{TestResult, other_nodes_of, run, start};

const LOG_REPAIR_STEPS: [&str; 6] = [
    "log_repair::purged",
    "log_rewrite::filled",
    "log_rewrite::copied",
    "log_rewrite::removed",
    "log_rewrite::linked",
    "log_rewrite::switched",
];

const CHECKS_OFF: &str = "state_check = \"off\"\n";

/// The node that is damaged.
const VICTIM: usize = 0;

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Leader,
    Standby,
    Single,
}

/// Starts a cluster with secrets, and without a Raft snapshot. Only requested checks run.
async fn cluster_with_whole_log(scenario: &Scenario, nodes: usize) -> TestResult<ServerCluster> {
    let mut options = ServerOptions::new(nodes)?.with_elections();
    options.storage = CHECKS_OFF.to_owned();

    let cluster = start(scenario, options).await?;
    write_secrets(&cluster, 0, "kv").await?;
    Ok(cluster)
}

fn set_crash_point(cluster: &mut ServerCluster, step: Option<&str>) -> TestResult {
    let environment = &mut cluster.node_mut(VICTIM)?.environment;

    environment.retain(|(name, _)| name != "FAILPOINTS");
    environment.extend(step.map(|step| ("FAILPOINTS".to_owned(), format!("{step}=return"))));
    Ok(())
}

fn wait_for_crash(cluster: &mut ServerCluster, step: &str) -> TestResult {
    let exit = cluster.node_mut(VICTIM)?.process()?.wait_exit(WAIT_TIMEOUT);
    let exit = exit.map_err(|error| format!("{step}: {error}"))?;

    ensure!(exit.code().is_none(), "{step}: {exit}");
    set_crash_point(cluster, None)
}

/// Stops the node cleanly, which flushes its state.
fn stop(cluster: &mut ServerCluster) -> TestResult {
    let process = cluster.node_mut(VICTIM)?.process()?;

    process.terminate();
    process.wait_exit(WAIT_TIMEOUT)?;
    Ok(())
}

/// Restarts the node, which moves its newest entries into a table, and empties its cache of them.
async fn restart_as(cluster: &mut ServerCluster, role: Role) -> TestResult {
    cluster.restart(VICTIM).await?;
    cluster.unseal(VICTIM).await?;
    cluster.wait_converged().await?;

    Ok(wait_until("the node has its role", WAIT_TIMEOUT, async || {
        let active = cluster.wait_active().await?;
        if (active == VICTIM) == (role != Role::Standby) {
            return Ok(());
        }

        cluster.root_at(active)?.step_down().await.map_err(|error| error.to_string())?;
        Err(format!("node {active} was active"))
    })
    .await?)
}

/// Flips a bit in the first half of the newest file with this extension, which holds rows or entries.
fn flip_newest(
    cluster: &ServerCluster,
    kind: FileKind,
    extension: &str,
    random: &mut Random,
) -> TestResult<impl Fn() -> TestResult + use<>> {
    let files = kind.files(&cluster.node(VICTIM)?.data).into_iter();
    let (size, path) = files
        .filter(|(_, path)| path.extension() == Some(extension.as_ref()))
        .max_by_key(|(_, path)| path.clone())
        .ok_or(format!("the node has no {kind:?} file"))?;

    let offset = random.below(size / 2);
    let bit = random.below(8);
    flip(&path, offset, bit)?;

    Ok(move || flip(&path, offset, bit))
}

/// Damages many entries of the log's largest table, because the node may have cached any one of them.
fn flip_old_entries(cluster: &ServerCluster, random: &mut Random) -> TestResult {
    let (size, path) = FileKind::Log.files(&cluster.node(VICTIM)?.data).pop().ok_or("no log")?;

    (0..20).try_for_each(|_| flip(&path, random.below(size / 2), random.below(8)))
}

/// Checks that the node reports its repair, and that only a later check ends that.
async fn acknowledge_repair(cluster: &ServerCluster, part: &str) -> TestResult {
    let node = cluster.node(VICTIM)?;
    wait_for_problem(node, "storage_repaired", part).await?;
    node.wait_health("tenure.ready", Health::Serving).await?;

    // The first check can find that a crash has interrupted the repair, and complete it.
    expect_verdict(cluster, VICTIM, 0, "Success").await?;
    expect_verdict(cluster, VICTIM, 0, "Success").await?;
    wait_until_resolved(node, "storage_repaired").await
}

async fn repair_each_copy(scenario: &Scenario, role: Role) -> TestResult {
    let mut random = scenario.random();
    let nodes: Vec<_> = (0..if role == Role::Single { 1 } else { 3 }).collect();
    let mut cluster = cluster_with_whole_log(scenario, nodes.len()).await?;
    let traffic = Traffic::start(&cluster, &nodes, 1)?;

    scenario.log("the state is damaged");
    stop(&mut cluster)?;
    restart_as(&mut cluster, role).await?;
    let _ = flip_newest(&cluster, FileKind::State, "sst", &mut random)?;
    expect_verdict(&cluster, VICTIM, 2, " damaged ").await?;

    set_crash_point(&mut cluster, Some("state_rebuild::moved"))?;
    cluster.node_mut(VICTIM)?.kill();
    cluster.launch(VICTIM)?;
    wait_for_crash(&mut cluster, "state_rebuild::moved")?;
    restart_as(&mut cluster, role).await?;
    acknowledge_repair(&cluster, "state").await?;

    for step in LOG_REPAIR_STEPS {
        scenario.log(format!("an old entry is damaged, and the node crashes at {step}"));
        traffic.wait_acked(30).await?;
        stop(&mut cluster)?;
        set_crash_point(&mut cluster, Some(step))?;
        restart_as(&mut cluster, role).await?;

        // Only an entry that the node cannot read needs a purge.
        if step == LOG_REPAIR_STEPS[0] {
            flip_old_entries(&cluster, &mut random)?;
        } else {
            let _ = flip_newest(&cluster, FileKind::Log, "sst", &mut random)?;
        }

        // The node may crash before it responds.
        let _ = cluster.client()?.start_state_check().await;
        wait_for_crash(&mut cluster, step)?;

        restart_as(&mut cluster, role).await?;
        acknowledge_repair(&cluster, "Raft log").await?;
    }

    scenario.log("a new entry is damaged");
    traffic.wait_acked(30).await?;
    let _ = flip_newest(&cluster, FileKind::Log, "log", &mut random)?;
    expect_verdict(&cluster, VICTIM, 0, "Success").await?;
    wait_for_problem(cluster.node(VICTIM)?, "storage_repaired", "Raft log").await?;
    restart_as(&mut cluster, role).await?;
    acknowledge_repair(&cluster, "Raft log").await?;

    traffic.wait_acked(30).await?;
    traffic.finish().await?.verify(&cluster, &nodes).await?;
    ensure!(count_unreadable(&cluster, VICTIM).await? == 0, "the node lost a secret");
    Ok(())
}

#[test]
#[ignore = "system: elections"]
fn a_leader_survives_a_crash_during_each_repair() {
    run(async |scenario| repair_each_copy(scenario, Role::Leader).await);
}

#[test]
#[ignore = "system: elections"]
fn a_standby_survives_a_crash_during_each_repair() {
    run(async |scenario| repair_each_copy(scenario, Role::Standby).await);
}

#[test]
#[ignore = "system: real time"]
fn a_single_node_survives_a_crash_during_each_repair() {
    run(async |scenario| repair_each_copy(scenario, Role::Single).await);
}

#[test]
#[ignore = "system: elections"]
fn a_join_that_reads_a_damaged_entry_gets_a_snapshot() {
    run(async |scenario| {
        let mut cluster = cluster_with_whole_log(scenario, 1).await?;
        stop(&mut cluster)?;
        restart_as(&mut cluster, Role::Leader).await?;
        flip_old_entries(&cluster, &mut scenario.random())?;

        let joined = cluster.add_node().await?;
        cluster.unseal(joined).await?;
        cluster.wait_converged().await?;

        ensure!(count_unreadable(&cluster, joined).await? == 0, "the new node lacks secrets");
        acknowledge_repair(&cluster, "Raft log").await
    });
}

#[test]
fn a_check_replaces_a_damaged_snapshot() {
    run(async |scenario| {
        let mut cluster = filled_cluster(scenario, 1).await?;

        // A stopped node takes no further snapshot. The copy is no longer shared with the state.
        stop(&mut cluster)?;
        for (size, path) in FileKind::Snapshot.files(&cluster.node(VICTIM)?.data) {
            if path.extension() == Some("sst".as_ref()) && size > 64 << 10 {
                let bytes = fs::read(&path)?;
                fs::remove_file(&path)?;
                fs::write(&path, bytes)?;
                flip(&path, size / 2, 0)?;
            }
        }
        cluster.options.storage = CHECKS_OFF.to_owned();
        restart_as(&mut cluster, Role::Single).await?;

        expect_verdict(&cluster, VICTIM, 0, "Success").await?;
        acknowledge_repair(&cluster, "Raft snapshot").await
    });
}

#[test]
fn a_check_finds_the_other_files_on_which_a_start_would_fail() {
    run(async |scenario| {
        let cluster = cluster_with_whole_log(scenario, 1).await?;

        for (name, expected) in [
            ("identity.key", "identity.key is damaged"),
            ("identity.crt", "Delete that file"),
            ("node", "node is damaged"),
            ("state/CURRENT", "state/gen-3 is missing"),
        ] {
            let path = cluster.node(VICTIM)?.data.join(name);
            let offset = if name.starts_with("identity") { 1 } else { 4 };

            flip(&path, offset, 1)?;
            expect_verdict(&cluster, VICTIM, 1, expected).await?;
            flip(&path, offset, 1)?;
        }

        expect_verdict(&cluster, VICTIM, 0, "Success").await
    });
}

#[test]
fn a_single_node_with_a_short_log_is_recovered() {
    run(async |scenario| {
        let mut cluster = cluster_with_whole_log(scenario, 1).await?;
        stop(&mut cluster)?;
        let _ = flip_newest(&cluster, FileKind::Log, "log", &mut scenario.random())?;

        let refusal = cluster.restart(VICTIM).await.err().ok_or("the node has started")?;
        ensure!(refusal.contains("tenure operator raft recover"), "{refusal}");
        recover(&mut cluster, VICTIM, "Lost log entries    none").await?;

        ensure!(count_unreadable(&cluster, VICTIM).await? == 0, "the node lost a secret");
        acknowledge_repair(&cluster, "Raft log").await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_suspect_hands_over_promptly_and_returns_once_its_files_are_readable() {
    run(async |scenario| {
        let mut cluster = cluster_with_whole_log(scenario, 3).await?;
        let [healthy, sealed] = other_nodes_of(VICTIM);
        stop(&mut cluster)?;
        restart_as(&mut cluster, Role::Standby).await?;

        let undo = flip_newest(&cluster, FileKind::State, "sst", &mut scenario.random())?;
        ensure!(verify(&cluster, healthy).await?.0 == 2, "the damage was not found");
        cluster.restart(sealed).await?;
        ensure_withdrawn(&cluster, VICTIM).await?;

        // The suspect is elected while its last status of the healthy node is still recent.
        cluster.node_mut(healthy)?.kill();
        cluster.node(VICTIM)?.wait_health("tenure.active", Health::Serving).await?;
        restart_suspect(&mut cluster, healthy).await?;
        ensure_withdrawn(&cluster, VICTIM).await?;

        undo()?;
        wait_until("the node rereads its state", WAIT_TIMEOUT * 4, async || {
            wait_for_metric(cluster.node(VICTIM)?, "tenure_state_damaged", Some(0)).await
        })
        .await?;
        Ok(cluster.node(VICTIM)?.wait_health("tenure.ready", Health::Serving).await?)
    });
}
