//! Runs the simulator on fixed seeds, and checks that its injected bugs still apply.

#![allow(clippy::disallowed_methods, reason = "its processes open no sockets")]

use std::{fs, path::Path, process::Command};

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
    "time index trimmed",
    "transaction sequenced after an expiry that it depends on",
    "write evicted from the conflict window",
    "write rejected for lack of request slots",
];

#[test]
fn fixed_seeds_pass_and_reach_every_fault() {
    let report = simulate("run --first-seed 0 --seeds 55");
    let unreached = |line: &&str| {
        line.trim_start().starts_with("0 ") && !RAREST_PATHS.iter().any(|path| line.ends_with(path))
    };
    assert_eq!(report.lines().find(unreached), None, "{report}");
}

/// The first liveness run with heavy traffic.
#[test]
fn an_overloaded_cluster_keeps_serving() {
    simulate("run --first-seed 55 --seeds 1");
}

/// A liveness run that loses a disk behind slow links.
#[test]
fn a_distant_node_rejoins_with_one_snapshot() {
    simulate("run --first-seed 188 --seeds 1");
}

/// A liveness run with late renewals.
#[test]
fn late_renewals_do_not_delay_expiry() {
    simulate("run --first-seed 258 --seeds 1");
}

#[test]
fn seeds_replay_exactly() {
    simulate("run --first-seed 28 --seeds 2 --twice");
}

#[test]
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
