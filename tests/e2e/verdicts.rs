//! Checks which failures the harness reports as inconclusive. Each case fails in a child process.

use std::time::{Duration, Instant};
use std::{env, fs, thread};

use tenure_client::Client;
use tenure_edge::config::{LogConfig, LogFormat, LogLevel};
use tenure_edge::telemetry::{Metrics, install_logs};
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::wait_until;
use tenure_tests::{Process, Scenario, command};

use crate::{TestResult, run, test_name, three_nodes};

const CASE: &str = "TENURE_TEST_CASE";
const LOG_FORMAT: &str = "TENURE_TEST_LOG_FORMAT";

const SPIN: &str = "while :; do :; done";
const TIMEOUT: Duration = Duration::from_secs(8);

#[test]
#[ignore = "system: heavy load"]
fn only_missed_preconditions_and_starved_delays_are_inconclusive() {
    if let Ok(format) = env::var(LOG_FORMAT) {
        return log_a_panic(LogFormat::parse(&format).unwrap_or(LogFormat::Agent));
    }
    if let Ok(case) = env::var(CASE) {
        return run(async |scenario| fail(scenario, &case).await);
    }
    for (case, message, is_inconclusive) in [
        ("precondition", "too slow", true),
        ("starved delay", "for a CPU", true),
        ("starved timeout", "timed out", false),
        ("starved SDK timeout", "timed out after", false),
        ("idle delay", "timed out", false),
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
    test.args(["--exact", &test_name(), "--ignored", "--nocapture"]);
    test
}

async fn fail(scenario: &Scenario, case: &str) -> TestResult {
    match case {
        "starved delay" => {
            let _nodes = start_on_one_core(scenario, SPIN, "tenure")?;
            wait_for_late_event().await?;
        }
        "starved timeout" => {
            let _nodes = start_on_one_core(scenario, SPIN, "tenure")?;
            wait_until("a lost signal arrives", TIMEOUT, async || Err("not yet")).await?
        }
        "starved SDK timeout" => {
            let _nodes = start_on_one_core(scenario, SPIN, "tenure")?;
            call_silent_server().await?;
        }
        "idle delay" => {
            let _nodes = start_on_one_core(scenario, "exec sleep 60", "tenure")?;
            wait_for_late_event().await?;
        }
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

/// Returns a command that runs its arguments on the last of this process's cores.
fn on_one_core() -> TestResult<std::process::Command> {
    let status = fs::read_to_string("/proc/self/status")?;
    let cores = status.lines().find(|line| line.starts_with("Cpus_allowed_list:"));
    let core = cores.and_then(|line| line.rsplit(['\t', '-', ',']).next()).ok_or("no core")?;

    let mut pinned = command("taskset");
    pinned.args(["-c", core]);
    Ok(pinned)
}

/// Runs `script` in six processes. The harness measures those that are named `tenure`.
fn start_on_one_core(scenario: &Scenario, script: &str, name: &str) -> TestResult<Vec<Process>> {
    let mut processes = Vec::new();
    for number in 0..6 {
        let mut pinned = on_one_core()?;
        pinned.args(["sh", "-c", script, name]);
        processes.push(Process::spawn(pinned, &scenario.logs(), &format!("{name}-{number}"))?);
    }
    Ok(processes)
}

/// Waits for an event that occurs two seconds after the timeout.
async fn wait_for_late_event() -> TestResult {
    let due = Instant::now() + TIMEOUT + Duration::from_secs(2);
    let has_occurred = async || (Instant::now() >= due).then_some(()).ok_or("not yet");

    Ok(wait_until("the event occurs", TIMEOUT, has_occurred).await?)
}

/// Calls a port that accepts connections and never responds.
async fn call_silent_server() -> TestResult {
    let listener = std::net::TcpListener::bind(free_address())?;
    // The deadline must pass before the first unanswered ping closes the connection.
    let builder = Client::builder().deadline(Duration::from_secs(7));
    let client = builder.address(format!("http://{}", listener.local_addr()?)).build()?;

    client.create_token(Default::default()).await?;
    Ok(())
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
