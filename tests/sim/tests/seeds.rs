//! Runs the simulator on fixed seeds, and checks that its injected bugs still apply.

#![allow(clippy::disallowed_methods, reason = "its processes open no sockets")]
#![allow(unexpected_cfgs, reason = ".ci/cargo sets tokio_unstable")]

use std::{
    collections::BTreeSet,
    env,
    fs::{self, File},
    path::Path,
    process::Command,
};

/// The fixed seeds are split into this many tests, so that they can run beside others.
const SHARDS: u64 = 5;
const SEEDS_PER_SHARD: u64 = 11;
/// Any change to the server changes what each seed reaches. The coverage tests therefore continue with
/// further seeds while something is missing, up to these limits.
const COVERAGE_SHARDS_MAX: u64 = SHARDS * 3;
const HISTORY_BATCHES_MAX: u64 = 10;

/// Runs the simulator, which must succeed, and returns its report.
#[cfg(test)]
fn simulate(arguments: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tenure-sim"));
    let output = command.args(arguments.split(' ')).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{report}{errors}");
    report
}

/// The paths that so few seeds reach that any change to the server can move them out of the fixed ones.
const RAREST_PATHS: &[&str] = &[
    "abandoned transaction dropped",
    "graceful shutdown completed",
    "interrupted demotion completed",
    "lagging member reported",
    "leader elected by sealed nodes",
    "leader is leaving the voters",
    "log rebased onto the state",
    "log truncated",
    "proposed entry failed",
    "replaced key share submitted",
    "snapshot installed",
    "suspect leader hands over",
    "tails zeroed by a truncation",
    "time index trimmed",
    "transaction sequenced after an expiry that it depends on",
    "write evicted from the conflict window",
    "write rejected for lack of request slots",
];

/// Returns the faults and paths that no seed of a report reached.
fn unreached(report: &str) -> BTreeSet<String> {
    let rows = report.lines().map(str::trim_start);
    rows.filter(|row| row.starts_with("0 "))
        .map(|row| row.trim_start_matches(['0', ' ']).to_owned())
        .collect()
}

/// Runs one shard, which must pass, and returns its report. Within one run of nextest, each shard is
/// simulated once, by the first test that needs it.
#[cfg(test)]
fn run_shard(shard: u64) -> String {
    let first_seed = shard * SEEDS_PER_SHARD;
    let arguments = format!("run --first-seed {first_seed} --seeds {SEEDS_PER_SHARD}");
    let Ok(run_id) = env::var("NEXTEST_RUN_ID") else {
        return simulate(&arguments);
    };

    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("simulator-shard-{shard}"));
    let lock = File::create(path.with_extension("lock")).unwrap();
    lock.lock().unwrap();

    let saved = fs::read_to_string(&path).unwrap_or_default();
    if let Some(report) = saved.strip_suffix(&run_id) {
        return report.to_owned();
    }

    let report = simulate(&arguments);
    fs::write(&path, format!("{report}{run_id}")).unwrap();
    report
}

#[test]
#[cfg_attr(
    not(tokio_unstable),
    ignore = "needs the compiler flags of `make test`"
)]
fn ten_seeds_survive_crashes_partitions_and_failovers() {
    let report = simulate("run --first-seed 0 --seeds 10 --jobs 2");

    let unreached = unreached(&report);
    for name in [
        "fault: Crash",
        "fault: PowerLoss",
        "fault: Partition",
        "path: entries replayed from the tails",
        "result: ACTIVE_NODE_LOST",
    ] {
        assert!(report.contains(name), "the report lacks {name}: {report}");
        assert!(!unreached.contains(name), "no seed has {name}: {report}");
    }
}

macro_rules! shards {
    ($($name:ident: $shard:literal,)+) => {$(
        #[test]
        #[ignore = "system: more simulator seeds"]
        fn $name() {
            run_shard($shard);
        }
    )+};
}

shards! {
    fixed_seeds_0_to_10_pass: 0,
    fixed_seeds_11_to_21_pass: 1,
    fixed_seeds_22_to_32_pass: 2,
    fixed_seeds_33_to_43_pass: 3,
    fixed_seeds_44_to_54_pass: 4,
}

#[test]
#[ignore = "system: more simulator seeds"]
fn fixed_seeds_reach_every_fault() {
    let mut missed = unreached(&run_shard(0));
    missed.retain(|name| !name.starts_with("history: "));
    missed.retain(|name| !RAREST_PATHS.iter().any(|path| name.ends_with(path)));

    for shard in 1..COVERAGE_SHARDS_MAX {
        if missed.is_empty() {
            break;
        }
        missed = &missed & &unreached(&run_shard(shard));
    }

    assert!(missed.is_empty(), "no seed reaches {missed:#?}");
}

/// Runs a batch of recovery histories, which must pass, and returns its report.
#[cfg(test)]
fn run_histories(batch: u64) -> String {
    let first_seed = 1_000 * (batch + 1);
    simulate(&format!(
        "run --histories --first-seed {first_seed} --seeds 8"
    ))
}

#[test]
#[ignore = "system: more simulator seeds"]
fn recovery_histories_pass_and_reach_every_situation() {
    let mut missed = unreached(&run_histories(0));
    missed.retain(|name| name.starts_with("history: "));

    for batch in 1..HISTORY_BATCHES_MAX {
        if missed.is_empty() {
            break;
        }
        missed = &missed & &unreached(&run_histories(batch));
    }

    assert!(missed.is_empty(), "no history reaches {missed:#?}");
}

/// The first liveness run with heavy traffic.
#[test]
#[ignore = "system: more simulator seeds"]
fn an_overloaded_cluster_keeps_serving() {
    simulate("run --first-seed 55 --seeds 1");
}

/// A liveness run that loses a disk behind slow links.
#[test]
#[ignore = "system: more simulator seeds"]
fn a_distant_node_rejoins_with_one_snapshot() {
    simulate("run --first-seed 188 --seeds 1");
}

/// A liveness run with late renewals.
#[test]
#[ignore = "system: more simulator seeds"]
fn late_renewals_do_not_delay_expiry() {
    simulate("run --first-seed 258 --seeds 1");
}

/// These runs have each size of cluster, and both election timeouts.
#[test]
#[ignore = "system: more simulator seeds"]
fn failovers_stay_within_their_time_limits() {
    let report = simulate("run --failovers --first-seed 1000 --seeds 4 --length 1");

    for name in [
        "Crash with a timeout of 1000 ms",
        "Crash with a timeout of 300 ms",
        "PowerLoss with a timeout of 1000 ms",
    ] {
        assert!(report.contains(name), "the report lacks {name}: {report}");
    }
}

/// Three nodes with the default timing.
#[test]
#[ignore = "system: more simulator seeds"]
fn a_quiet_hour_has_no_election() {
    let report = simulate("run --failovers --first-seed 1000 --seeds 1 --length 720");

    assert!(report.contains("0 failed, 1.0"), "{report}");
}

#[test]
#[ignore = "system: more simulator seeds"]
fn seeds_replay_exactly() {
    simulate("run --first-seed 28 --seeds 2 --twice");
    simulate("run --histories --first-seed 1000 --seeds 1 --twice");
}

#[test]
#[ignore = "system: other programs"]
fn injected_bugs_still_apply() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = fs::read_dir(package.join("bugs")).unwrap();
    let files = files.map(|file| file.unwrap().path());
    let patches: Vec<_> = files
        .filter(|path| path.extension() == Some("patch".as_ref()))
        .collect();
    assert!(patches.len() >= 10, "{patches:?}");
    for patch in patches {
        let mut git = Command::new("git");
        git.current_dir(package.join("../.."))
            .args(["apply", "--check"]);
        let status = git.arg(&patch).status().unwrap();
        assert!(
            status.success(),
            "update {} for the current code",
            patch.display()
        );
    }
}
