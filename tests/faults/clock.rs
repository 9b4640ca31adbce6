//! Checks that cluster time, the clock that the nodes agree on, stays correct when one node's clock
//! is off by a day: first a follower's, then the leader's.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tenure_tests::cluster::WAIT_TIMEOUT;
use tenure_tests::{Cluster, ClusterOptions, Load, Scenario, eventually};

const RAFT_NODE_BINARY: &str = env!("CARGO_BIN_EXE_raft_node");
const DAY_MS: i64 = 24 * 3_600_000;
/// The allowed difference between cluster time and the median of the clocks.
const TOLERANCE_MS: u64 = 3_000;
const OBSERVATION_TIME: Duration = Duration::from_secs(3);

fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as u64
}

/// The allowed difference between nodes, which use their own clocks between log entries.
const SPREAD_MS: u64 = 200;

/// Checks cluster time on every node for a while. It must be close to real time, monotonic on each
/// node, and consistent across nodes.
fn check_cluster_time(cluster: &Cluster, last: &mut [u64; 3], label: &str) {
    let deadline = Instant::now() + OBSERVATION_TIME;
    while Instant::now() < deadline {
        for (node, index) in cluster.nodes.iter().zip(0..) {
            let text = eventually("cluster time", WAIT_TIMEOUT, || node.call("time"));
            let time: u64 = text.parse().unwrap();
            let error_ms = time.abs_diff(now_ms());
            assert!(
                error_ms < TOLERANCE_MS,
                "{label}: {} reports {time}, off by {error_ms} ms",
                node.name
            );
            let newest = last.iter().max().copied().unwrap_or(0);
            assert!(
                time >= last[index] && time + SPREAD_MS >= newest,
                "{label}: {}: time ran backwards: {last:?} {time}",
                node.name
            );
            last[index] = time;
        }
    }
}

#[test]
#[ignore = "system: elections"]
fn cluster_time_ignores_one_skewed_clock() {
    let scenario = Scenario::new("cluster_time_ignores_one_skewed_clock");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 2, "clock", &mut random);
    let mut last = [0; 3];
    check_cluster_time(&cluster, &mut last, "correct clocks");
    for days in [1, -1] {
        let offset = (days * DAY_MS).to_string();
        // A follower's clock jumps while it runs.
        let leader = cluster.wait_active();
        let follower = (leader + 1) % 3;
        cluster.nodes[follower]
            .call(&format!("clock {offset}"))
            .unwrap();
        check_cluster_time(&cluster, &mut last, &format!("a follower {days} day off"));
        cluster.nodes[follower].call("clock 0").unwrap();
        // The leader's clock jumps. It detects this and steps down.
        let leader = cluster.wait_active();
        cluster.nodes[leader]
            .call(&format!("clock {offset}"))
            .unwrap();
        check_cluster_time(&cluster, &mut last, &format!("the leader {days} day off"));
        let next = cluster.wait_other_active(leader);
        scenario.log(format!(
            "{days} day: node {} yielded to {}",
            leader + 1,
            next + 1
        ));
        cluster.nodes[leader].call("clock 0").unwrap();
        load.wait_acked(20, WAIT_TIMEOUT);
    }
    // Start a node with a wrong clock.
    let victim = (cluster.wait_active() + 1) % 3;
    cluster.kill(victim);
    let offset = (DAY_MS).to_string();
    cluster.nodes[victim]
        .environment
        .insert("TENURE_TEST_CLOCK_OFFSET_MS".into(), offset);
    cluster.restart(victim);
    cluster.wait_caught_up();
    check_cluster_time(&cluster, &mut last, "a node started a day ahead");
    // Force a failover. The node with the wrong clock must not stay leader, or move cluster time.
    let leader = cluster.wait_active();
    cluster.kill(leader);
    cluster.restart(leader);
    cluster.wait_caught_up();
    check_cluster_time(&cluster, &mut last, "after a failover with a wrong clock");
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}
