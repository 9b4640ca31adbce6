//! Kills the leader, the followers or all nodes under load, with one node and with three. No
//! acknowledged write is lost, no revision decreases, and no node votes twice in a term.

use std::time::{Duration, Instant};

use tenure_tests::cluster::WAIT_TIMEOUT;
use tenure_tests::{Cluster, ClusterOptions, Load, Scenario, scale};

const RAFT_NODE_BINARY: &str = env!("CARGO_BIN_EXE_raft_node");

/// A single node is killed repeatedly during writes.
#[test]
fn single_node_killed_under_load() {
    let scenario = Scenario::new("single_node_killed_under_load");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 1));
    let load = Load::start(&cluster.control_addresses(), 8, "one", &mut random);
    for round in 0..10 * scale() {
        load.wait_acked(random.between(1, 200), WAIT_TIMEOUT);
        cluster.kill(0);
        cluster.restart(0);
        cluster.wait_active();
        scenario.log(format!("round {round}: {} acknowledged", load.acked()));
    }
    load.wait_acked(50, WAIT_TIMEOUT);
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}

/// The leader is killed under load. Another node takes over, and writes continue.
#[test]
fn leader_killed_under_load() {
    let scenario = Scenario::new("leader_killed_under_load");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 8, "leader", &mut random);
    for round in 0..5 * scale() {
        load.wait_acked(random.between(20, 300), WAIT_TIMEOUT);
        let leader = cluster.wait_active();
        let killed = Instant::now();
        cluster.kill(leader);
        load.wait_acked(20, WAIT_TIMEOUT);
        let gap = killed.elapsed();
        cluster.restart(leader);
        cluster.wait_caught_up();
        scenario.log(format!(
            "round {round}: {} killed, writes again after {gap:?}",
            leader + 1
        ));
    }
    let ledger = load.finish();
    scenario.log(format!(
        "{} acknowledged, {} unknown",
        ledger.acked(),
        ledger.unknown()
    ));
    cluster.verify(&ledger).unwrap();
}

/// Each follower is killed in turn. Writes do not wait for it, and it catches up afterwards.
#[test]
fn followers_killed_under_load() {
    let scenario = Scenario::new("followers_killed_under_load");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 8, "follower", &mut random);
    for _ in 0..scale() {
        for index in 0..3 {
            if index == cluster.wait_active() {
                continue;
            }
            load.wait_acked(50, WAIT_TIMEOUT);
            cluster.kill(index);
            load.wait_acked(50, Duration::from_secs(15));
            cluster.restart(index);
            cluster.wait_caught_up();
        }
    }
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}

/// All nodes are killed at once, repeatedly.
#[test]
fn all_nodes_killed_at_once() {
    let scenario = Scenario::new("all_nodes_killed_at_once");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 8, "all", &mut random);
    for round in 0..8 * scale() {
        load.wait_acked(random.between(1, 200), WAIT_TIMEOUT);
        cluster.kill_all();
        cluster.restart_all();
        cluster.wait_active();
        scenario.log(format!("round {round}: {} acknowledged", load.acked()));
    }
    load.wait_acked(50, WAIT_TIMEOUT);
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}

/// The target of a leadership transfer dies while saving its own vote, or before it has caught up.
/// Service resumes without it.
#[test]
fn transfer_target_dies() {
    let scenario = Scenario::new("transfer_target_dies");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 4, "handover", &mut random);
    for round in 0..4 * scale() {
        load.wait_acked(50, WAIT_TIMEOUT);
        let leader = cluster.wait_active();
        let target = (0..3).find(|&index| index != leader).unwrap();
        let id = cluster.nodes[target].status().unwrap().id;
        let dies_while_voting = round % 2 == 0;
        if dies_while_voting {
            let point = *random.pick(&["vote::before_sync", "vote::after_sync"]);
            let armed = format!("arm {point} panic");
            cluster.nodes[target].call(&armed).unwrap();
        } else {
            // A paused target still counts as reachable but never catches up. It is killed below.
            cluster.process(target).pause();
        }
        let started = Instant::now();
        let mut control = cluster.nodes[leader].connect().unwrap();
        let transfer = std::thread::spawn(move || control.call(&format!("transfer {id}")));
        if dies_while_voting {
            let exit = cluster.process(target).wait_exit(WAIT_TIMEOUT);
            exit.expect("the target never started an election");
            assert!(cluster.process(target).was_killed());
        } else {
            std::thread::sleep(Duration::from_millis(random.between(0, 300)));
            cluster.kill(target);
        }
        let result = transfer.join().unwrap();
        load.wait_acked(50, WAIT_TIMEOUT);
        scenario.log(format!(
            "{result:?}; writes again after {:?}",
            started.elapsed()
        ));
        cluster.restart(target);
        cluster.wait_caught_up();
    }
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}

/// A leadership transfer under load loses no write.
#[test]
fn leadership_transfer_under_load() {
    let scenario = Scenario::new("leadership_transfer_under_load");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 8, "handover", &mut random);
    for round in 0..3 * scale() {
        load.wait_acked(50, WAIT_TIMEOUT);
        let leader = cluster.wait_active();
        let before = cluster.nodes[leader].status().unwrap();
        let started = Instant::now();
        let target = tenure_tests::eventually("a leadership transfer", WAIT_TIMEOUT, || {
            cluster.nodes[leader].call("transfer")
        });
        load.wait_acked(20, WAIT_TIMEOUT);
        scenario.log(format!(
            "round {round}: to {target} in {:?}",
            started.elapsed()
        ));
        let new_leader = cluster.wait_active();
        let after = cluster.nodes[new_leader].status().unwrap();
        assert!(after.term > before.term, "{before:?} {after:?}");
    }
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}
