//! Kills the leader or a follower at each step of a restore. All nodes end up with the same
//! complete state, either the previous or the saved one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::Value;
use tenure_tests::cluster::WAIT_TIMEOUT;
use tenure_tests::{Cluster, ClusterOptions, Scenario, eventually};

const RAFT_NODE_BINARY: &str = env!("CARGO_BIN_EXE_raft_node");
/// The failpoints that a node passes while it replaces its state with the restored one.
const RESTORE_FAILPOINTS: &[&str] = &[
    "swap::before",
    "swap::tables",
    "swap::ingested",
    "swap::copied",
    "swap::before_current",
    "swap::after_current",
];
/// Those that the leader passes before it proposes the restore.
const DRAFT_FAILPOINTS: &[&str] = &["swap::tables", "swap::ingested"];

type State = BTreeMap<String, String>;

fn dump_state(cluster: &Cluster, index: usize) -> State {
    let dumped = eventually("the node responds", WAIT_TIMEOUT, || {
        cluster.nodes[index].call("dump")
    });
    let dumped: Value = serde_json::from_str(&dumped).unwrap();
    let rows = dumped["records"].as_array().unwrap();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    rows.iter()
        .map(|row| (text(&row[0]), text(&row[1])))
        .collect()
}

fn put(cluster: &mut Cluster, key: &str, value: &str) {
    eventually("a write succeeds", WAIT_TIMEOUT, || {
        let active = cluster.wait_active();
        cluster.nodes[active].call(&format!("put {key} {value}"))
    });
}

#[test]
#[ignore = "system: elections"]
fn killed_at_each_step_of_a_restore() {
    let scenario = Scenario::new("killed_at_each_step_of_a_restore");
    let mut cluster = Cluster::unstarted(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    cluster.bootstrap();
    for index in 1..3 {
        cluster.spawn(index);
        cluster.nodes[index].wait_up();
        cluster.join(index);
    }
    cluster.wait_voters(3);
    for n in 0..40 {
        put(&mut cluster, &format!("k/{n}"), "saved");
    }
    let file = scenario.dir().join("backup");
    let file = file.display();
    let active = cluster.wait_active();
    cluster.nodes[active].call(&format!("save {file}")).unwrap();
    let saved = dump_state(&cluster, active);
    assert_eq!(saved.len(), 40);

    for (round, failpoint) in RESTORE_FAILPOINTS.iter().enumerate() {
        for victim_leads in [true, false] {
            put(
                &mut cluster,
                "k/0",
                &format!("later-{round}-{victim_leads}"),
            );
            put(&mut cluster, "k/later", "x");
            cluster.wait_caught_up();
            let active = cluster.wait_active();
            let before = dump_state(&cluster, active);
            let victim = if victim_leads {
                active
            } else {
                (active + 1) % 3
            };
            let _ = cluster.nodes[victim].call(&format!("arm {failpoint} panic"));
            let restored = cluster.nodes[active].call(&format!("restore {file}"));
            wait_for_crash(&mut cluster, victim, failpoint);
            assert_eq!(restored.is_ok(), !victim_leads, "{failpoint}: {restored:?}");
            cluster.restart(victim);
            cluster.wait_active();
            cluster.wait_caught_up();
            assert_ne!(before, saved);
            // Once the restore entry is committed, a crash cannot undo the restore.
            let is_committed = !(victim_leads && DRAFT_FAILPOINTS.contains(failpoint));
            let expected = if is_committed { &saved } else { &before };
            for index in 0..3 {
                assert!(
                    dump_state(&cluster, index) == *expected,
                    "{failpoint}: node {index}"
                );
            }
            scenario.log(format!("{failpoint}, on the leader: {victim_leads}"));
        }
    }
}

/// The node dies while it stages the backup, which means storing it chunk by chunk before the
/// restore takes effect. Nothing is restored, and the chunks are deleted.
#[test]
#[ignore = "system: elections"]
fn killed_while_chunks_are_staged() {
    let scenario = Scenario::new("killed_while_chunks_are_staged");
    let mut cluster = Cluster::unstarted(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 1));
    cluster.bootstrap();
    let active = cluster.wait_active();
    cluster.nodes[active].call("fill 40 65536").unwrap();
    put(&mut cluster, "k/0", "saved");
    let file = scenario.dir().join("backup");
    let file = file.display();
    cluster.nodes[0].call(&format!("save {file}")).unwrap();
    put(&mut cluster, "k/0", "later");
    let _ = cluster.nodes[0].call("arm apply::after 1*off->panic");
    assert!(cluster.nodes[0].call(&format!("restore {file}")).is_err());
    wait_for_crash(&mut cluster, 0, "apply::after");
    cluster.restart(0);
    cluster.wait_active();
    assert_eq!(dump_state(&cluster, 0)["k/0"], "later");
    eventually(
        "the staged chunks are deleted",
        WAIT_TIMEOUT,
        || match cluster.nodes[0].call("staged").as_deref() {
            Ok("0") => Ok(()),
            other => Err(format!("{other:?}")),
        },
    );
    cluster.nodes[0].call(&format!("restore {file}")).unwrap();
    cluster.wait_active();
    assert_eq!(dump_state(&cluster, 0)["k/0"], "saved");
}

fn wait_for_crash(cluster: &mut Cluster, index: usize, failpoint: &str) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while cluster.nodes[index].is_running() {
        assert!(
            Instant::now() < deadline,
            "{failpoint} was not reached\n{}",
            cluster.nodes[index].log_tail()
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(cluster.process(index).was_killed(), "{failpoint}");
}
