//! Kills a single node, all three nodes, or a node that is voting, under load. No acknowledged write
//! is lost, no revision decreases, and no node votes twice in a term.

use std::time::{Duration, Instant};

use tenure_tests::cluster::WAIT_TIMEOUT;
use tenure_tests::{Cluster, ClusterOptions, Load, Scenario, scale};

const RAFT_NODE_BINARY: &str = env!("CARGO_BIN_EXE_raft_node");

/// A single node is killed repeatedly during writes.
#[test]
#[ignore = "system: elections"]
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

/// All nodes are killed at once, repeatedly.
#[test]
#[ignore = "system: elections"]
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
#[ignore = "system: elections"]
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
