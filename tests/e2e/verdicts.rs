//! Checks which failures the harness reports as inconclusive. Each case fails in a child process.

use std::time::Duration;
use std::{env, fs, thread};

use tenure_edge::config::{LogConfig, LogFormat, LogLevel};
use tenure_edge::telemetry::{Metrics, install_logs};
use tenure_tests::server_cluster::wait_until;
use tenure_tests::{Process, Scenario, command};

use crate::{TestResult, run, test_name, three_nodes};

const CASE: &str = "TENURE_TEST_CASE";
const LOG_FORMAT: &str = "TENURE_TEST_LOG_FORMAT";

#[test]
fn only_missed_preconditions_and_starved_timeouts_are_inconclusive() {
    if let Ok(format) = env::var(LOG_FORMAT) {
        return log_a_panic(LogFormat::parse(&format).unwrap_or(LogFormat::Agent));
    }
    if let Ok(case) = env::var(CASE) {
        return run(async |scenario| fail(scenario, &case).await);
    }
    for (case, message, is_inconclusive) in [
        ("precondition", "too slow", true),
        ("starved timeout", "for a CPU", true),
        ("idle timeout", "timed out", false),
        ("assertion", "unexpected", false),
        ("failed task", "too slow", false),
        ("panicked thread", "too slow", false),
        ("panicked node", "a process panicked", false),
        ("panicked node in a passing test", "a process panicked", false),
        ("panicked agent", "a process panicked", false),
        ("elections outside their group", "add the test to `elections`", false),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let report = directory.path().join("report");
        fs::write(&report, "").unwrap();
        let mut child = this_test();
        child.env(CASE, case).env("TMPDIR", directory.path());
        child.env("TENURE_TEST_INCONCLUSIVE", &report).env("NEXTEST_TEST_GROUP", "@global");
        child.env("NEXTEST_BINARY_ID", "e2e").env("NEXTEST_TEST_NAME", case);
        let output = child.output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(message), "{case}: {errors}");
        let report = fs::read_to_string(report).unwrap();
        assert_eq!(report.contains(case), is_inconclusive, "{case}: {errors}");
    }
}

fn this_test() -> std::process::Command {
    let mut test = command(env::current_exe().unwrap());
    test.args(["--exact", &test_name(), "--nocapture"]);
    test
}

async fn fail(scenario: &Scenario, case: &str) -> TestResult {
    match case {
        "starved timeout" => time_out_beside(scenario, "while :; do :; done").await?,
        "idle timeout" => time_out_beside(scenario, "exec sleep 60").await?,
        "assertion" => bail!("unexpected {:?}", miss_precondition()),
        "failed task" => drop(tokio::spawn(async { failure!("a lost write") }).await),
        "panicked thread" => drop(thread::spawn(|| panic!("a lost write")).join()),
        "panicked node" => run_panicking_node(scenario, "json")?,
        "panicked node in a passing test" => return run_panicking_node(scenario, "standard"),
        "panicked agent" => run_panicking_node(scenario, "agent")?,
        "elections outside their group" => drop(three_nodes(scenario).await?),
        _ => {}
    }
    Ok(miss_precondition().map_err(|failure| format!("in round 1: {failure}"))?)
}

fn miss_precondition() -> TestResult {
    precondition!(false, "too slow");
    Ok(())
}

/// Times out while six processes that are named like nodes run `script` on one core.
async fn time_out_beside(scenario: &Scenario, script: &str) -> TestResult {
    let status = fs::read_to_string("/proc/self/status")?;
    let cores = status.lines().find(|line| line.starts_with("Cpus_allowed_list:"));
    let core = cores.and_then(|line| line.rsplit(['\t', '-', ',']).next()).ok_or("no core")?;
    let spawn = |number| {
        let mut pinned = command("taskset");
        pinned.args(["-c", core, "sh", "-c", script, "tenure"]);
        Process::spawn(pinned, &scenario.logs(), &format!("node-{number}"))
    };
    let _processes = (0..6).map(spawn).collect::<Result<Vec<_>, _>>()?;
    Ok(wait_until("it is over", Duration::from_secs(8), async || Err("not yet")).await?)
}

fn run_panicking_node(scenario: &Scenario, log_format: &str) -> TestResult {
    let mut node = this_test();
    node.env(LOG_FORMAT, log_format);
    Process::spawn(node, &scenario.logs().join("cluster"), "node")?
        .wait_exit(Duration::from_secs(60))?;
    Ok(())
}

/// Panics in a thread, with the server's logger installed.
fn log_a_panic(format: LogFormat) {
    let logs = install_logs(LogConfig { level: LogLevel::Info, format }, &Metrics::new()).unwrap();
    thread::spawn(|| panic!("on purpose")).join().unwrap_err();
    logs.flush();
}
