//! Kills a node at a failpoint on every persistence boundary, under load, with one node and with
//! three.

use std::time::{Duration, Instant};

use tenure_tests::cluster::WAIT_TIMEOUT;
use tenure_tests::{Cluster, ClusterOptions, Load, Random, Scenario, eventually, scale};

const RAFT_NODE_BINARY: &str = env!("CARGO_BIN_EXE_raft_node");

/// Failpoints that every write passes.
const WRITE_FAILPOINTS: &[&str] = &[
    "append::before_sync",
    "append::after_sync",
    "tail::before_sync",
    "apply::before",
    "apply::after",
];
/// Failpoints that building a snapshot passes. Its purge is a checkpoint, which writes the marker.
const SNAPSHOT_FAILPOINTS: &[&str] = &[
    "marker::before_sync",
    "snapshot::build",
    "flush::before",
    "flush::after",
    "snapshot::checkpointed",
    "purge::before",
    "purge::after",
];
/// Failpoints that saving a vote passes.
const VOTE_FAILPOINTS: &[&str] = &["vote::before_sync", "vote::after_sync"];

fn options(nodes: usize) -> ClusterOptions {
    ClusterOptions {
        snapshot_log_bytes: 512 << 10,
        // Retain few entries, so that purges happen during the test.
        trailing_entries: 40,
        ..ClusterOptions::new(RAFT_NODE_BINARY, nodes)
    }
}

fn start(scenario: &Scenario, nodes: usize) -> Cluster {
    let mut cluster = Cluster::unstarted(scenario, options(nodes));
    cluster.bootstrap();
    for index in 1..nodes {
        cluster.spawn(index);
        cluster.nodes[index].wait_up();
        cluster.join(index);
    }
    cluster.wait_voters(nodes);
    cluster
}

/// Waits until the node exits, and checks that the failpoint killed it.
fn wait_for_crash(
    cluster: &mut Cluster,
    index: usize,
    failpoint: &str,
    mut trigger: impl FnMut(&Cluster),
) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while cluster.nodes[index].is_running() {
        assert!(
            Instant::now() < deadline,
            "{failpoint} was not reached\n{}",
            cluster.nodes[index].log_tail()
        );
        trigger(cluster);
        std::thread::sleep(Duration::from_millis(20));
    }
    let killed = cluster.process(index).was_killed();
    assert!(
        killed,
        "{failpoint}: the node exited for another reason\n{}",
        cluster.nodes[index].log_tail()
    );
}

/// Makes a node crash at `failpoint`, after passing it `skip` times.
fn arm_failpoint(cluster: &Cluster, index: usize, failpoint: &str, skip: u64) {
    let actions = format!("{skip}*off->panic");
    // The node may die before it responds.
    let _ = cluster.nodes[index].call(&format!("arm {failpoint} {actions}"));
}

fn random_skip_count(failpoint: &str, random: &mut Random) -> u64 {
    if WRITE_FAILPOINTS.contains(&failpoint) {
        random.between(1, 40)
    } else {
        random.between(1, 2)
    }
}

#[test]
#[ignore = "system: elections"]
fn killed_at_every_failpoint_single_node() {
    let scenario = Scenario::new("killed_at_every_failpoint_single_node");
    let mut random = scenario.random();
    let mut cluster = start(&scenario, 1);
    let load = Load::start(&cluster.control_addresses(), 8, "points", &mut random);
    for _ in 0..scale() {
        for failpoint in WRITE_FAILPOINTS.iter().chain(SNAPSHOT_FAILPOINTS) {
            load.wait_acked(20, WAIT_TIMEOUT);
            arm_failpoint(
                &cluster,
                0,
                failpoint,
                random_skip_count(failpoint, &mut random),
            );
            wait_for_crash(&mut cluster, 0, failpoint, |cluster| {
                if SNAPSHOT_FAILPOINTS.contains(failpoint) {
                    let _ = cluster.nodes[0].call("snapshot");
                }
            });
            cluster.restart(0);
            cluster.wait_active();
            scenario.log(format!("{failpoint}: {} acknowledged", load.acked()));
        }
        for failpoint in VOTE_FAILPOINTS {
            load.wait_acked(20, WAIT_TIMEOUT);
            cluster.kill(0);
            die_at_start(&mut cluster, 0, failpoint);
            cluster.restart(0);
            cluster.wait_active();
            scenario.log(format!("{failpoint}: {} acknowledged", load.acked()));
        }
    }
    load.wait_acked(20, WAIT_TIMEOUT);
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}

/// Starts a node that dies at `failpoint` soon after.
fn die_at_start(cluster: &mut Cluster, index: usize, failpoint: &str) {
    let original_environment = cluster.nodes[index].environment.clone();
    cluster.nodes[index]
        .environment
        .insert("FAILPOINTS".into(), format!("{failpoint}=panic"));
    cluster.spawn(index);
    wait_for_crash(cluster, index, failpoint, |_| {});
    cluster.nodes[index].environment = original_environment;
}

#[test]
#[ignore = "system: elections"]
fn killed_at_every_failpoint_three_nodes() {
    let scenario = Scenario::new("killed_at_every_failpoint_three_nodes");
    let mut random = scenario.random();
    let mut cluster = start(&scenario, 3);
    let load = Load::start(&cluster.control_addresses(), 8, "points", &mut random);
    for round in 0..scale() {
        for (nth, failpoint) in WRITE_FAILPOINTS
            .iter()
            .chain(SNAPSHOT_FAILPOINTS)
            .enumerate()
        {
            load.wait_acked(20, WAIT_TIMEOUT);
            let leader = cluster.wait_active();
            // Alternate between the leader and a follower. In the next round, each failpoint kills
            // the other role.
            let victim = if (nth + round) % 2 == 0 {
                leader
            } else {
                (leader + 1) % 3
            };
            arm_failpoint(
                &cluster,
                victim,
                failpoint,
                random_skip_count(failpoint, &mut random),
            );
            wait_for_crash(&mut cluster, victim, failpoint, |cluster| {
                if SNAPSHOT_FAILPOINTS.contains(failpoint) {
                    let _ = cluster.nodes[victim].call("snapshot");
                }
            });
            load.wait_acked(5, WAIT_TIMEOUT);
            cluster.restart(victim);
            cluster.wait_caught_up();
            let role = if victim == leader {
                "leader"
            } else {
                "follower"
            };
            scenario.log(format!(
                "{failpoint} on the {role}: {} acknowledged",
                load.acked()
            ));
        }
        for failpoint in VOTE_FAILPOINTS {
            load.wait_acked(20, WAIT_TIMEOUT);
            // Set the failpoint on both followers. The first to vote, for itself or the other, dies
            // while saving its vote.
            let leader = cluster.wait_active();
            for index in (0..3).filter(|&index| index != leader) {
                arm_failpoint(&cluster, index, failpoint, 0);
            }
            cluster.kill(leader);
            let dead = eventually("a voter dies", WAIT_TIMEOUT, || {
                (0..3)
                    .find(|&index| index != leader && !cluster.nodes[index].is_running())
                    .ok_or("none")
            });
            assert!(
                cluster.process(dead).was_killed(),
                "{}",
                cluster.nodes[dead].log_tail()
            );
            cluster.kill_all();
            cluster.restart_all();
            cluster.wait_caught_up();
            scenario.log(format!("{failpoint}: {} acknowledged", load.acked()));
        }
    }
    load.wait_acked(20, WAIT_TIMEOUT);
    let ledger = load.finish();
    scenario.log(format!(
        "{} acknowledged, {} unknown",
        ledger.acked(),
        ledger.unknown()
    ));
    cluster.verify(&ledger).unwrap();
}

/// A former leader restarts with uncommitted entries, and dies while truncating them.
#[test]
#[ignore = "system: elections"]
fn killed_while_the_log_is_truncated() {
    let scenario = Scenario::new("killed_while_the_log_is_truncated");
    let mut random = scenario.random();
    let mut cluster = start(&scenario, 3);
    let load = Load::start(&cluster.control_addresses(), 4, "truncate", &mut random);
    load.wait_acked(50, WAIT_TIMEOUT);
    let ledger = load.finish();
    let leader = cluster.wait_active();
    cluster.wait_caught_up();
    let followers: Vec<usize> = (0..3).filter(|&index| index != leader).collect();
    // Kill the followers instead of pausing them, because a paused process later reads what its
    // sockets buffered.
    for &index in &followers {
        cluster.kill(index);
    }
    // The entry must be on the leader's disk. A kill before the fsync leaves nothing to truncate.
    arm_failpoint(&cluster, leader, "append::after_sync", 0);
    let mut control = cluster.nodes[leader].connect().unwrap();
    control.send("put k/alone/1 x").unwrap();
    wait_for_crash(&mut cluster, leader, "append::after_sync", |_| {});
    for &index in &followers {
        cluster.restart(index);
    }
    let load = {
        let mut load = Load::start(&cluster.control_addresses(), 4, "truncate2", &mut random);
        load.continue_from(ledger);
        load
    };
    load.wait_acked(50, WAIT_TIMEOUT);
    die_at_start(&mut cluster, leader, "truncate::before");
    cluster.restart(leader);
    cluster.wait_caught_up();
    load.wait_acked(20, WAIT_TIMEOUT);
    let mut ledger = load.finish();
    let lost = Err(tenure_tests::CallError::Unknown("never answered".into()));
    ledger.record("k/alone/1".into(), "x".into(), &lost);
    cluster.verify(&ledger).unwrap();
    let active = cluster.wait_active();
    let found = cluster.nodes[active]
        .connect()
        .unwrap()
        .read("getri", "k/alone/1")
        .unwrap();
    assert_eq!(found, None, "the entry was never committed");
}

/// A node dies while creating its key pair, while bootstrapping a cluster, and while joining one.
#[test]
#[ignore = "system: elections"]
fn killed_while_writing_its_identity() {
    let scenario = Scenario::new("killed_while_writing_its_identity");
    let failpoint = "identity::before_rename";
    let mut cluster = Cluster::unstarted(&scenario, options(2));
    for index in 0..2 {
        // The key and the certificate are written at the first start.
        for skip in 0..2 {
            let failpoints = format!("{failpoint}={skip}*off->panic");
            cluster.nodes[index]
                .environment
                .insert("FAILPOINTS".into(), failpoints);
            cluster.spawn(index);
            wait_for_crash(&mut cluster, index, failpoint, |_| {});
        }
        cluster.nodes[index].environment.clear();
        cluster.restart(index);
        arm_failpoint(&cluster, index, failpoint, 0);
        if index == 0 {
            let _ = cluster.nodes[0].call("bootstrap");
            wait_for_crash(&mut cluster, 0, failpoint, |_| {});
            cluster.bootstrap();
            continue;
        }
        let token = cluster.create_join_token(60_000);
        let _ = cluster.join_with(1, &token);
        wait_for_crash(&mut cluster, 1, failpoint, |_| {});
        cluster.restart(1);
        // The same node can reuse its token, and gets the same ID.
        cluster.join_with(1, &token).unwrap();
    }
    cluster.wait_voters(2);
    let status = cluster.nodes[1].status().unwrap();
    assert_eq!(status.voters, vec![1, 2], "{status:?}");
}
