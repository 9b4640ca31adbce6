//! Power loss: all nodes die and restart with only their synced data (see `lostwrite.c`).

use std::fs;
use std::path::{Path, PathBuf};

use tenure_raft::log::{
    marker::{Mark, Marker},
    tail,
};
use tenure_tests::cluster::{Node, WAIT_TIMEOUT};
use tenure_tests::lostwrite::{Disk, MARKER, damage_tail};
use tenure_tests::process::copy_dir;
use tenure_tests::verdict::INCONCLUSIVE;
use tenure_tests::{Cluster, ClusterOptions, Load, Random, Scenario, eventually, scale};

const RAFT_NODE_BINARY: &str = env!("CARGO_BIN_EXE_raft_node");
/// The number of power cuts before the cluster version is raised, and the nodes create their tails.
const UNRAISED_ROUNDS: usize = 2;

fn options(nodes: usize) -> ClusterOptions {
    // Syncs are slow enough that power is sometimes lost during one.
    let disk = Some(Disk {
        sync_us: 2_000,
        ..Disk::default()
    });
    ClusterOptions {
        disk,
        snapshot_log_bytes: 256 << 10,
        ..ClusterOptions::new(RAFT_NODE_BINARY, nodes)
    }
}

/// Makes the disk ignore syncs of these paths, from the next start on.
fn ignore_syncs(cluster: &mut Cluster, paths: &[&str]) {
    if let Some(disk) = &mut cluster.options.disk {
        disk.ignore_sync = paths.iter().map(|path| (*path).to_owned()).collect();
    }
}

/// Sets whether the log's syncs take longer than the marker's, from the next start on. If they finish
/// together, a marker that is ahead of the log goes unnoticed.
fn set_slow_log(cluster: &mut Cluster, is_slow: bool) {
    if let Some(disk) = &mut cluster.options.disk {
        disk.slow_files = is_slow.then(|| ("*.log".to_owned(), 8_000));
    }
}

/// Returns the last index that a node's marker covers with either tail alone.
fn covered_index(node: &Node) -> u64 {
    let [first, second] = tail::FILES.map(|file| {
        let mark = tail::read_mark(&node.data, file).unwrap();
        mark.last.map_or(0, |last| last.index())
    });

    first.min(second)
}

/// Fails unless each tail alone, with its marker, covers every acknowledged write on a majority of the
/// nodes. A node would otherwise not notice the loss of an entry.
fn check_markers(cluster: &Cluster, load: &Load) -> Result<(), String> {
    let acknowledged = load.acked_index();
    let marks: Vec<u64> = cluster.nodes.iter().map(covered_index).collect();

    let covering = marks.iter().filter(|mark| **mark >= acknowledged).count();
    if covering <= marks.len() / 2 {
        return Err(format!(
            "index {acknowledged} was acknowledged, but the markers and tails end at {marks:?}"
        ));
    }

    Ok(())
}

/// Starts all nodes, and cuts the power again when each first writes its marker. That completes the
/// replay of the tails, if they have any new entries.
fn cut_power_during_start(cluster: &mut Cluster, random: &mut Random) {
    for index in 0..cluster.nodes.len() {
        let environment = &mut cluster.nodes[index].environment;
        environment.insert("FAILPOINTS".into(), "marker::before_sync=panic".into());
        cluster.spawn(index);
        cluster.nodes[index].environment.clear();
    }

    // The last node may have nobody left to elect.
    eventually("a majority crashes", WAIT_TIMEOUT, || {
        let nodes = cluster.nodes.iter_mut();
        let running = nodes
            .map(Node::is_running)
            .filter(|is_running| *is_running)
            .count();
        (running <= cluster.nodes.len() / 2)
            .then_some(())
            .ok_or(running)
    });
    cluster.cut_power(Some(random));
}

fn run_power_cuts(name: &str, nodes: usize, rounds: usize) {
    let scenario = Scenario::new(name);
    let mut random = scenario.random();
    let options = ClusterOptions {
        // The log is then purged, and a node that has lost power may need a snapshot.
        trailing_entries: 40,
        is_raised: false,
        ..options(nodes)
    };
    let mut cluster = Cluster::start(&scenario, options);
    let mut lost_bytes = 0;
    let mut load = Load::start(&cluster.control_addresses(), 8, "power", &mut random);
    for round in 0..rounds {
        if round == UNRAISED_ROUNDS {
            cluster.raise_version();
        }
        load.wait_acked(random.between(1, 300), WAIT_TIMEOUT);
        if round % 3 == 2 {
            // Also lose power during a snapshot.
            let _ = cluster.nodes[random.below(nodes as u64) as usize].call("snapshot");
            std::thread::sleep(std::time::Duration::from_millis(random.below(60)));
        }
        // Simulate torn writes in every other round.
        let mut torn = random.fork();
        let lost = cluster.cut_power((round % 2 == 1).then_some(&mut torn));
        lost_bytes += lost.bytes;
        check_markers(&cluster, &load).unwrap();

        for node in &cluster.nodes {
            let has_tails = tail::FILES.iter().all(|file| node.data.join(file).exists());
            assert!(
                round >= UNRAISED_ROUNDS || !has_tails,
                "{} has tails",
                node.name
            );

            if has_tails && random.below(2) == 0 {
                let damage = damage_tail(&node.data, &node.mirror, &mut random).unwrap();
                scenario.log(format!("{}: {damage}", node.name));
            }
        }
        if round % 4 == 3 {
            cut_power_during_start(&mut cluster, &mut torn);
        }

        set_slow_log(&mut cluster, round % 4 < 2);
        cluster.restart_all();
        cluster.wait_active();
        scenario.log(format!(
            "round {round}: {lost:?}, {} acknowledged",
            load.acked()
        ));
        if round % 10 == 9 {
            let write_outcomes = load.finish();
            cluster.verify(&write_outcomes).unwrap();
            load = Load::start(
                &cluster.control_addresses(),
                8,
                &format!("power{round}"),
                &mut random,
            );
            load.continue_from(write_outcomes);
        }
    }
    load.wait_acked(50, WAIT_TIMEOUT);
    let write_outcomes = load.finish();
    cluster.verify(&write_outcomes).unwrap();
    assert!(
        lost_bytes > 0,
        "{INCONCLUSIVE}no data was lost, so the test proves nothing"
    );
}

#[test]
#[ignore = "system: elections"]
fn power_cut_of_a_single_node() {
    run_power_cuts("power_cut_of_a_single_node", 1, 12 * scale());
}

#[test]
#[ignore = "system: elections"]
fn power_cut_of_all_nodes() {
    run_power_cuts("power_cut_of_all_nodes", 3, 8 * scale());
}

/// A crash between the two fsyncs leaves entries that the marker lacks, and Raft acknowledges them
/// after the restart without appending them again. The cluster has no tails that could cover them.
#[test]
#[ignore = "system: elections"]
fn a_start_raises_the_marker_to_the_end_of_the_log() {
    let scenario = Scenario::new("a_start_raises_the_marker_to_the_end_of_the_log");
    let options = ClusterOptions {
        is_raised: false,
        ..ClusterOptions::new(RAFT_NODE_BINARY, 3)
    };
    let mut cluster = Cluster::start(&scenario, options);
    let path = cluster.nodes[0].data.join(MARKER);
    let saved = scenario.dir().join(MARKER);
    fs::copy(&path, &saved).unwrap();
    let earlier = Marker::read(&saved).unwrap().last;

    let active = cluster.wait_active();
    cluster.nodes[active].call("put key value").unwrap();
    let last = eventually("the marker advances", WAIT_TIMEOUT, || {
        let last = Marker::read(&path).unwrap().last;
        (last > earlier).then_some(last).ok_or("it is unchanged")
    });

    cluster.kill_all();
    fs::copy(&saved, &path).unwrap();

    // Without the other nodes, it appends nothing.
    cluster.restart(0);

    assert!(Marker::read(&path).unwrap().last >= last);
}

/// Returns the files of a directory's log that contain `text`, relative to it, and the offsets.
fn find_in_log(dir: &Path, text: &str) -> Vec<(PathBuf, usize)> {
    let entries = fs::read_dir(dir.join("log")).unwrap();

    entries
        .filter_map(|entry| {
            let file = Path::new("log").join(entry.unwrap().file_name());
            // A running node deletes obsolete files.
            let content = fs::read(dir.join(&file)).ok()?;
            let mut windows = content.windows(text.len());
            Some((file, windows.position(|bytes| bytes == text.as_bytes())?))
        })
        .collect()
}

fn marked(node: &Node) -> Mark {
    Marker::read(&node.data.join(MARKER)).unwrap()
}

/// Durably changes a file of a stopped node.
fn damage_file(node: &Node, file: &Path, damage: impl FnOnce(&mut [u8])) {
    let mut content = fs::read(node.data.join(file)).unwrap();
    damage(&mut content);

    for dir in [&node.data, &node.mirror] {
        fs::write(dir.join(file), &content).unwrap();
    }
}

/// Waits for the log's fsync of a write, and then erases the records of both tails. Such tails look
/// intact, so only the log can keep the write.
fn run_loss_of_both_tails_records(name: &str, keeps_writing: bool) {
    const VALUE: &str = "kept-by-the-log-alone";
    const HEADER_BYTES: usize = 4096;

    let scenario = Scenario::new(name);
    let mut cluster = Cluster::start(&scenario, options(1));

    let node = &cluster.nodes[0];
    node.call("entries 3").unwrap();
    let marked_before = marked(node);
    node.call(&format!("put key {VALUE}")).unwrap();

    eventually("the log is synced", WAIT_TIMEOUT, || {
        if keeps_writing {
            // At this rate, the tails take several seconds to fill.
            node.call("put other value").unwrap();
            std::thread::sleep(std::time::Duration::from_millis(20));
        }

        let mut found = find_in_log(&node.mirror, VALUE);
        found.pop().ok_or("it lacks the write")
    });
    assert_eq!(
        marked(node),
        marked_before,
        "a checkpoint has synced the log"
    );
    cluster.cut_power(None);

    for name in tail::FILES {
        damage_file(&cluster.nodes[0], name.as_ref(), |content| {
            content[HEADER_BYTES..].fill(0);
        });
    }

    cluster.restart(0);
    check_value(&cluster, VALUE);
}

#[test]
#[ignore = "system: elections"]
fn an_idle_node_syncs_its_log_behind_the_tails() {
    run_loss_of_both_tails_records("an_idle_node_syncs_its_log", false);
}

#[test]
#[ignore = "system: elections"]
fn later_writes_do_not_postpone_the_sync_of_the_log() {
    run_loss_of_both_tails_records("later_writes_do_not_postpone_the_sync", true);
}

#[test]
#[ignore = "system: elections"]
fn a_write_waits_for_the_slower_tail() {
    const VALUE: &str = "in-both-tails";

    let scenario = Scenario::new("a_write_waits_for_the_slower_tail");
    let [fast, slow] = tail::FILES;
    let mut options = options(1);
    options.disk.as_mut().unwrap().slow_files = Some((format!("*/{slow}"), 200_000));
    let mut cluster = Cluster::start(&scenario, options);

    let node = &cluster.nodes[0];
    node.call("entries 3").unwrap();
    let marked_before = marked(node);
    node.call(&format!("put key {VALUE}")).unwrap();
    assert_eq!(marked(node), marked_before, "the write was a checkpoint");
    cluster.cut_power(None);

    let node = &cluster.nodes[0];
    for dir in [&node.data, &node.mirror] {
        fs::remove_file(dir.join(fast)).unwrap();
    }

    cluster.restart(0);
    check_value(&cluster, VALUE);
}

fn check_value(cluster: &Cluster, value: &str) {
    cluster.wait_active();

    let found = eventually("a read", WAIT_TIMEOUT, || {
        cluster.nodes[0].call("getri key")
    });
    assert!(found.ends_with(value), "{found}");
}

/// The power fails in a checkpoint, after the log's fsync. The disk then damages an entry that the
/// marker does not cover.
#[test]
#[ignore = "system: elections"]
fn a_damaged_entry_above_the_marker_is_healed_from_the_tails() {
    const VALUE: &str = "only-the-tails-have-an-intact-copy";

    let scenario = Scenario::new("a_damaged_entry_above_the_marker_is_healed_from_the_tails");
    let mut cluster = Cluster::start(&scenario, options(1));

    // The first appends may create the tails, or be checkpoints.
    let node = &cluster.nodes[0];
    node.call("entries 3").unwrap();
    node.call(&format!("put key {VALUE}")).unwrap();

    // This entry is too large for the tails.
    node.call("arm marker::before_sync panic").unwrap();
    node.call("fill 1 400000")
        .expect_err("the node did not crash");
    cluster.cut_power(None);

    let node = &cluster.nodes[0];
    let [(file, offset)] = find_in_log(&node.data, VALUE).try_into().unwrap();
    damage_file(node, &file, |content| content[offset] ^= 1);

    // The second start has only the log, because the first one has zeroed the tails.
    for _ in 0..2 {
        cluster.restart(0);
        check_value(&cluster, VALUE);
        cluster.cut_power(None);
    }
}

/// As a control, syncs of the log, its tails, its marker (a file that records the last checkpoint) and
/// the state are ignored. The check must detect the lost writes.
#[test]
#[ignore = "system: elections"]
fn ignored_syncs_are_detected() {
    let scenario = Scenario::new("ignored_syncs_are_detected");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, options(3));
    // The cluster's setup is on disk, but later writes will not be.
    cluster.cut_power(None);
    ignore_syncs(&mut cluster, &["log/", "tail-", MARKER, "state/"]);
    cluster.restart_all();
    let load = Load::start(
        &cluster.control_addresses(),
        8,
        "ignored-syncs",
        &mut random,
    );
    load.wait_acked(200, WAIT_TIMEOUT);
    cluster.cut_power(None);
    check_markers(&cluster, &load).expect_err("the unsynced markers were not detected");

    let write_outcomes = load.finish();
    ignore_syncs(&mut cluster, &[]);
    cluster.restart_all();
    cluster.wait_active();
    let found = cluster
        .verify(&write_outcomes)
        .expect_err("the injected bug was not detected");
    assert!(found.contains("lost"), "{found}");
    scenario.log(format!("found: {found}"));
}

/// Syncs of the log are ignored, but not those of the marker or the tails. The first append after a
/// start is a checkpoint, so the log ends before the index in the marker, and the node refuses to start.
#[test]
#[ignore = "system: elections"]
fn lost_log_syncs_prevent_startup() {
    let scenario = Scenario::new("lost_log_syncs_prevent_startup");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, options(1));
    cluster.cut_power(None);
    ignore_syncs(&mut cluster, &["log/"]);
    cluster.restart_all();
    let load = Load::start(
        &cluster.control_addresses(),
        4,
        "ignored-syncs",
        &mut random,
    );
    load.wait_acked(100, WAIT_TIMEOUT);
    cluster.cut_power(None);
    drop(load);
    ignore_syncs(&mut cluster, &[]);
    check_refuses_to_start(&mut cluster, 0);
}

/// A node also refuses to start if its log was replaced with an older copy, as when a disk is
/// restored from a backup. The tails cannot heal that, because the restart between is a checkpoint.
#[test]
#[ignore = "system: elections"]
fn older_log_prevents_startup() {
    let scenario = Scenario::new("older_log_prevents_startup");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    let load = Load::start(&cluster.control_addresses(), 4, "older", &mut random);
    load.wait_acked(50, WAIT_TIMEOUT);
    let victim = (0..3)
        .find(|&index| index != cluster.wait_active())
        .unwrap();
    cluster.kill(victim);
    let log = cluster.nodes[victim].data.join("log");
    let backup = scenario.dir().join("older-log");
    copy_dir(&log, &backup).unwrap();
    cluster.restart(victim);
    cluster.wait_caught_up();
    load.wait_acked(100, WAIT_TIMEOUT);
    cluster.wait_caught_up();
    cluster.kill(victim);
    fs::remove_dir_all(&log).unwrap();
    copy_dir(&backup, &log).unwrap();
    check_refuses_to_start(&mut cluster, victim);
    // The others keep serving, and the wiped node rejoins with a new ID.
    load.wait_acked(50, WAIT_TIMEOUT);
    let old_id = {
        let active = cluster.wait_active();
        let voters = cluster.nodes[active].status().unwrap().voters;
        let known: Vec<u64> = (0..3)
            .filter(|&index| index != victim)
            .map(|index| cluster.nodes[index].status().unwrap().id)
            .collect();
        voters.into_iter().find(|id| !known.contains(id)).unwrap()
    };
    fs::remove_dir_all(&cluster.nodes[victim].data).unwrap();
    cluster.restart(victim);
    cluster.join(victim);
    cluster.wait_voters(3);
    let status = cluster.nodes[victim].status().unwrap();
    assert!(
        status.id > old_id && !status.voters.contains(&old_id),
        "{status:?}"
    );
    let write_outcomes = load.finish();
    cluster.verify(&write_outcomes).unwrap();
}

fn check_refuses_to_start(cluster: &mut Cluster, index: usize) {
    cluster.spawn(index);
    let exit = cluster
        .process(index)
        .wait_exit(WAIT_TIMEOUT)
        .expect("the node must not run with a truncated log");
    assert_eq!(exit.code(), Some(3), "{}", cluster.nodes[index].log_tail());
    let log = eventually("the error is logged", WAIT_TIMEOUT, || {
        let log = cluster.nodes[index].log();
        if log.contains("start refused") {
            Ok(log)
        } else {
            Err(log)
        }
    });
    assert!(log.contains("shorter"), "{log}");
}
