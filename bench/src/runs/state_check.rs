//! Measures the cost of a state check in a cluster full of tokens: the kv read rate, and each node's
//! memory. The baseline must never overlap a check.

use std::{
    convert::Infallible,
    path::Path,
    time::{Duration, Instant},
};

use tenure_client::Client;
use tenure_proto::v1::{GetStateCheckResponse, StateCheck};
use tenure_tests::server_cluster::{Outcome, wait_until};
use tokio::time::sleep;

use super::{
    growth::{fill, format_mib, run_slice},
    temp_dir,
};
use crate::{
    memory,
    metrics::MetricValues,
    operation::TargetNode,
    report::{Report, format_count},
    sample::Sample,
    tenure::Tenure,
    workload::{Fixture, Workload},
};

const NODES: usize = 3;
/// The number of read windows before the check, and again after it.
const BASELINE_WINDOWS: usize = 7;
/// Fewer windows during the check yield no useful median.
const CHECK_WINDOWS_MIN: usize = 3;
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(50);
const CHECK_TIMEOUT: Duration = Duration::from_secs(1_800);

/// Compactions have settled once the nodes have been idle for this long.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// The share of one core that all nodes together may use while they count as idle.
const IDLE_CPU_SHARE_MAX: f64 = 0.15;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(600);

const READ_SHARE_TARGET: f64 = 0.85;
const MEMORY_GROWTH_TARGET_MIB: u64 = 64;

/// Options of the state check benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Number of tokens to create
    #[arg(long, default_value_t = 1_000_000)]
    tokens: u32,
}

/// A check that ran under read load.
struct MeasuredCheck {
    result: StateCheck,
    /// Accurate to one read window.
    duration: Duration,
    /// The windows that ended before any member had finished its scan.
    reads: Vec<Sample>,
    /// The failed reads of all windows.
    failed_reads: u64,
}

/// A node's resident memory.
struct NodeMemory {
    name: String,
    pid: u32,
    before_mib: u64,
    peak_mib: u64,
}

/// Runs the benchmark.
///
/// # Errors
/// Fails if the cluster stops serving, the check does not pass, or a target is missed.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let mut tenure = Tenure::start(temp.path(), NODES, false).await?;
    let client = tenure.cluster.client()?;
    let endpoint = tenure.http_endpoint(TargetNode::Active).await?;
    let fixture = Fixture::create(&endpoint, tenure.keys.root.expose()).await?;

    wait_for_automatic_check(&client).await?;
    fill(&mut tenure, &fixture, arguments.tokens).await?;
    wait_for_compactions(&mut tenure).await?;

    let before = measure_baseline(&mut tenure, &fixture, &client).await?;

    let mut nodes = read_memory(&mut tenure)?;
    let check = tokio::select! {
        check = measure_check(&mut tenure, &fixture, &client) => check?,
        Err(error) = track_peak_memory(&mut nodes) => return Err(error),
    };

    let after = measure_baseline(&mut tenure, &fixture, &client).await?;

    let mut report = Report::default();
    report.start_table("state-check", &["Measurement", "Result"]);
    report_check(&check, &mut report);
    report_reads(&before, &check, &after, &mut report);
    report_memory(&nodes, &mut report);
    report.finish(None)
}

async fn read_checks(client: &Client) -> Outcome<GetStateCheckResponse> {
    let checks = client.state_check().await;
    checks.map_err(|error| format!("failed to read the state check: {error}"))
}

/// Waits for the check that follows the joins. The next automatic one is then a day away.
async fn wait_for_automatic_check(client: &Client) -> Outcome<()> {
    eprintln!("waiting for the automatic check");

    wait_until(
        "the automatic check has finished",
        SETTLE_TIMEOUT,
        async || match read_checks(client).await?.last {
            Some(last) if last.members.len() == NODES => Ok(()),
            last => Err(format!("the last check is {last:?}")),
        },
    )
    .await
}

/// Waits until the nodes are idle. The counters can miss a running compaction, but CPU time shows it.
async fn wait_for_compactions(tenure: &mut Tenure) -> Outcome<()> {
    let started = Instant::now();

    while started.elapsed() < SETTLE_TIMEOUT {
        let bytes_before = compacted_bytes(&tenure.scrape().await?);
        let cpu_before = cpu_time(tenure)?;
        sleep(IDLE_TIME).await;

        let bytes = compacted_bytes(&tenure.scrape().await?).saturating_sub(bytes_before);
        let cpu = cpu_time(tenure)?.saturating_sub(cpu_before);
        if bytes == 0 && cpu < IDLE_TIME.mul_f64(IDLE_CPU_SHARE_MAX) {
            return Ok(());
        }

        eprintln!("waiting for compactions: {bytes} bytes and {cpu:?} of CPU in {IDLE_TIME:?}");
    }

    Err(format!("compactions did not settle in {SETTLE_TIMEOUT:?}"))
}

fn compacted_bytes(nodes: &[MetricValues]) -> u64 {
    nodes
        .iter()
        .flatten()
        .filter(|(name, _)| name.starts_with("tenure_storage_compaction_bytes_total"))
        .map(|(_, bytes)| *bytes as u64)
        .sum()
}

fn cpu_time(tenure: &mut Tenure) -> Outcome<Duration> {
    let mut total = Duration::ZERO;
    for node in &mut tenure.cluster.nodes {
        total += node.process()?.cpu_time()?;
    }

    Ok(total)
}

/// Measures reads, and fails if a check ran meanwhile.
async fn measure_baseline(
    tenure: &mut Tenure,
    fixture: &Fixture,
    client: &Client,
) -> Outcome<Vec<Sample>> {
    let last = read_checks(client).await?.last;

    let mut reads = Vec::new();
    for _ in 0..BASELINE_WINDOWS {
        let sample = run_slice(tenure, fixture, Workload::KvRead).await?;
        eprintln!("{:.0} reads per second without a check", sample.rate);
        reads.push(sample);
    }

    let checks = read_checks(client).await?;
    if checks.running.is_some() || checks.last != last {
        return Err("an automatic state check ran during the baseline".to_owned());
    }

    Ok(reads)
}

/// Starts a check, and measures reads until it has finished.
async fn measure_check(
    tenure: &mut Tenure,
    fixture: &Fixture,
    client: &Client,
) -> Outcome<MeasuredCheck> {
    let started = Instant::now();
    let id = client.start_state_check().await;
    let id = id.map_err(|error| format!("failed to start the state check: {error}"))?;

    let mut reads = Vec::new();
    let mut failed_reads = 0;
    while started.elapsed() < CHECK_TIMEOUT {
        let sample = run_slice(tenure, fixture, Workload::KvRead).await?;
        eprintln!("{:.0} reads per second during the check", sample.rate);
        failed_reads += sample.failures;

        let checks = read_checks(client).await?;
        if let Some(result) = checks.last.filter(|last| last.id >= id) {
            return Ok(MeasuredCheck {
                result,
                duration: started.elapsed(),
                reads,
                failed_reads,
            });
        }

        if checks.running.as_ref().is_some_and(are_all_scanning) {
            reads.push(sample);
        }
    }

    Err(format!("the check did not finish in {CHECK_TIMEOUT:?}"))
}

fn are_all_scanning(check: &StateCheck) -> bool {
    check
        .members
        .iter()
        .all(|member| member.result == "running")
}

fn read_memory(tenure: &mut Tenure) -> Outcome<Vec<NodeMemory>> {
    let mut nodes = Vec::new();
    for node in &mut tenure.cluster.nodes {
        let pid = node.process()?.pid();
        let before_mib = memory::mib(pid, memory::RESIDENT)?;

        nodes.push(NodeMemory {
            name: node.name.clone(),
            pid,
            before_mib,
            peak_mib: before_mib,
        });
    }

    Ok(nodes)
}

/// Samples the memory until cancelled. The kernel's own peak would include the token creation.
async fn track_peak_memory(nodes: &mut [NodeMemory]) -> Outcome<Infallible> {
    loop {
        for node in &mut *nodes {
            node.peak_mib = node.peak_mib.max(memory::mib(node.pid, memory::RESIDENT)?);
        }

        sleep(MEMORY_POLL_INTERVAL).await;
    }
}

fn report_check(check: &MeasuredCheck, report: &mut Report) {
    let verdict = check.result.verdict.as_str();
    report.check_target("Verdict", "passed", verdict == "passed");
    report.add_row(&["Verdict", verdict]);

    let duration = format!("{} s", check.duration.as_secs());
    report.add_row(&["Duration under read load", &duration]);

    for member in &check.result.members {
        let rows = format_count(member.rows as f64);
        let size = format_mib(member.bytes >> 20);
        report.add_row(&[
            format!("Hashed by {}", member.name),
            format!("{rows} rows, {size}"),
        ]);

        if member.result != "agrees" {
            eprintln!("{}: {}: {}", member.name, member.result, member.detail);
        }
    }
}

fn report_reads(before: &[Sample], check: &MeasuredCheck, after: &[Sample], report: &mut Report) {
    let before = Sample::median(before);
    let during = Sample::median(&check.reads);
    let after = Sample::median(after);
    for (phase, sample) in [("before", &before), ("during", &during), ("after", &after)] {
        report.add_row(&[
            format!("kv reads per second {phase} the check (p99 in ms)"),
            sample.to_string(),
        ]);
    }

    let failures = before.failures + check.failed_reads + after.failures;
    report.check_target("Failed reads", "0", failures == 0);

    let name = "Share of the read rate during the check";
    let windows = check.reads.len();
    if windows < CHECK_WINDOWS_MIN {
        report.check_target(name, "a longer check; raise --tokens", false);
        return report.add_row(&[name, "too few tokens to measure"]);
    }

    let share = during.rate / f64::midpoint(before.rate, after.rate);
    let target = format!("{:.0}%", READ_SHARE_TARGET * 100.0);
    report.check_target(name, &target, share >= READ_SHARE_TARGET);
    report.add_row(&[name, &format!("{:.0}% ({windows} windows)", share * 100.0)]);
}

fn report_memory(nodes: &[NodeMemory], report: &mut Report) {
    let target = format!("under {}", format_mib(MEMORY_GROWTH_TARGET_MIB));

    for node in nodes {
        let name = format!("Peak memory growth of {}", node.name);
        let growth_mib = node.peak_mib - node.before_mib;
        report.check_target(&name, &target, growth_mib < MEMORY_GROWTH_TARGET_MIB);

        let result = format!(
            "{} (from {})",
            format_mib(growth_mib),
            format_mib(node.before_mib)
        );
        report.add_row(&[name, result]);
    }
}
