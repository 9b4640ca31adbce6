//! Raft snapshot transfer: to a learner under load, to a lagging follower, and with kills during
//! the install.

use std::process::ExitStatus;

use tenure_tests::cluster::WAIT_TIMEOUT;
use tenure_tests::{Cluster, ClusterOptions, Load, Scenario, eventually, scale};

const RAFT_NODE_BINARY: &str = env!("CARGO_BIN_EXE_raft_node");

fn unstarted_cluster(scenario: &Scenario, nodes: usize) -> Cluster {
    let options = ClusterOptions {
        snapshot_log_bytes: 1 << 20,
        trailing_entries: 40,
        ..ClusterOptions::new(RAFT_NODE_BINARY, nodes)
    };
    Cluster::unstarted(scenario, options)
}

/// Writes entries and takes snapshots until the active node has purged its log well past the index
/// `below`. A snapshot is not enough: the leader postpones the purge while it retries a request to
/// a follower that is down.
fn wait_purged(cluster: &Cluster, below: u64) {
    let active = cluster.wait_active();
    eventually("a purge beyond the log of the others", WAIT_TIMEOUT, || {
        let _ = cluster.nodes[active].call("entries 60");
        let _ = cluster.nodes[active].call("snapshot");
        let status = cluster.nodes[active]
            .status()
            .map_err(|error| error.to_string())?;
        if status.purged > below + 160 {
            Ok(())
        } else {
            Err(format!("{status:?}"))
        }
    });
}

/// A new node joins a cluster whose log has been purged. It installs a snapshot under load and
/// becomes a voter.
#[test]
#[ignore = "system: elections"]
fn learner_catches_up_by_snapshot_under_load() {
    let scenario = Scenario::new("learner_catches_up_by_snapshot_under_load");
    let mut random = scenario.random();
    let mut cluster = unstarted_cluster(&scenario, 2);
    cluster.bootstrap();
    cluster.nodes[0].call("fill 4000 2000").unwrap();
    let load = Load::start(&cluster.control_addresses()[..1], 4, "learner", &mut random);
    load.wait_acked(100, WAIT_TIMEOUT);
    wait_purged(&cluster, 0);
    cluster.restart(1);
    let before = cluster.nodes[1].status().unwrap();
    cluster.join(1);
    cluster.wait_voters(2);
    load.wait_acked(50, WAIT_TIMEOUT);
    let status = cluster.nodes[1].status().unwrap();
    assert!(
        status.generation > before.generation,
        "no snapshot was installed: {status:?}"
    );
    scenario.log(format!(
        "generation {}, {} acknowledged",
        status.generation,
        load.acked()
    ));
    let ledger = load.finish();
    cluster.wait_caught_up();
    cluster.verify(&ledger).unwrap();
}

/// Makes a node lag until it needs a snapshot, and waits for it to die at the failpoint. Retries if
/// the leader still had the missing entries.
fn crash_during_install(cluster: &mut Cluster, victim: usize, failpoint: &str) -> ExitStatus {
    let failpoints = format!("{failpoint}=panic");
    for _ in 0..8 {
        let before = cluster.nodes[victim].status().unwrap();
        cluster.kill(victim);
        eventually("fill", WAIT_TIMEOUT, || {
            let active = cluster.wait_active();
            cluster.nodes[active].call("fill 1000 2000")
        });
        wait_purged(cluster, before.last_log);
        let active = cluster.wait_active();
        let goal = cluster.nodes[active].status().unwrap().applied;
        let environment = &mut cluster.nodes[victim].environment;
        environment.insert("FAILPOINTS".into(), failpoints.clone());
        cluster.spawn(victim);
        let exit = eventually(
            "the follower dies, or catches up from the log",
            WAIT_TIMEOUT,
            || {
                if let Some(exit) = cluster.process(victim).exited() {
                    return Ok(Some(exit));
                }
                match cluster.nodes[victim].status() {
                    Ok(status) if status.applied >= goal => Ok(None),
                    Ok(status) => Err(format!("{status:?}")),
                    Err(error) => Err(error.to_string()),
                }
            },
        );
        if let Some(exit) = exit {
            return exit;
        }
    }
    panic!("{failpoint}: the follower was never sent a snapshot");
}

/// A lagging follower is killed just before and just after it replaces its state with a received
/// snapshot.
#[test]
#[ignore = "system: elections"]
fn killed_while_a_snapshot_is_installed() {
    let scenario = Scenario::new("killed_while_a_snapshot_is_installed");
    let mut random = scenario.random();
    let mut cluster = unstarted_cluster(&scenario, 3);
    cluster.bootstrap();
    for index in 1..3 {
        cluster.restart(index);
        cluster.join(index);
    }
    cluster.wait_voters(3);
    let load = Load::start(&cluster.control_addresses(), 4, "install", &mut random);
    for _ in 0..scale() {
        for failpoint in ["install::before_swap", "install::after_swap"] {
            let leader = cluster.wait_active();
            let victim = (leader + 1) % 3;
            load.wait_acked(20, WAIT_TIMEOUT);
            // Give the follower an older snapshot of its own, which the installed one must replace.
            let before = eventually("the follower has built a snapshot", WAIT_TIMEOUT, || {
                let _ = cluster.nodes[victim].call("snapshot");
                let status = cluster.nodes[victim]
                    .status()
                    .map_err(|error| error.to_string())?;
                if status.snapshot > 0 {
                    Ok(status)
                } else {
                    Err(format!("{status:?}"))
                }
            });
            let exit = crash_during_install(&mut cluster, victim, failpoint);
            let killed = cluster.process(victim).was_killed();
            assert!(
                killed,
                "{failpoint}: {exit}\n{}",
                cluster.nodes[victim].log_tail()
            );
            cluster.nodes[victim].environment.remove("FAILPOINTS");
            cluster.restart(victim);
            cluster.wait_caught_up();
            let after = cluster.nodes[victim].status().unwrap();
            assert!(
                after.generation > before.generation,
                "{failpoint}: {before:?} {after:?}"
            );
            scenario.log(format!(
                "{failpoint}: generation {} to {}",
                before.generation, after.generation
            ));
        }
    }
    // Also kill a lagging follower at random times, without a failpoint.
    for _ in 0..2 * scale() {
        let victim = (cluster.wait_active() + 1) % 3;
        let before = cluster.nodes[victim].status().unwrap();
        cluster.kill(victim);
        eventually("fill", WAIT_TIMEOUT, || {
            let active = cluster.wait_active();
            cluster.nodes[active].call("fill 2000 2000")
        });
        wait_purged(&cluster, before.last_log);
        for _ in 0..3 {
            cluster.spawn(victim);
            std::thread::sleep(std::time::Duration::from_millis(random.between(50, 700)));
            cluster.kill(victim);
        }
        cluster.restart(victim);
        cluster.wait_caught_up();
    }
    load.wait_acked(20, WAIT_TIMEOUT);
    let ledger = load.finish();
    cluster.verify(&ledger).unwrap();
}
