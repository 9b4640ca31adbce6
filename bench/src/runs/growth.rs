//! Fills a cluster with tokens by logging in, and compares it with the same cluster when empty. Then
//! revokes the tokens again.

mod explosion;
mod read_comparison;
mod restarts;

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use tenure_tests::server_cluster::{Outcome, wait_until};

use super::{format_millis, temp_dir};
use crate::{
    closed_loop::Window,
    limits::FILL_CLIENTS,
    memory,
    operation::TargetNode,
    report::{Report, format_count},
    sample::Sample,
    tenure::Tenure,
    workload::{Fixture, Workload},
};

/// The logins are measured in slices of this length.
const SLICE: Window = Window {
    warm_up: Duration::ZERO,
    measured: Duration::from_secs(2),
};
/// How often reads and failovers are measured; the median is reported.
const ROUNDS: usize = 3;
/// The least share of the empty cluster's read rate that the full one should have.
const READS_TARGET: f64 = 0.9;
/// The least share of the login rate halfway through the run. Each 20% of the run has up to two
/// large compactions, each of which lowers its rate by about 10%.
const HALFWAY_LOGINS_TARGET: f64 = 0.75;
/// The least share of the first login rate. The first logins pay for almost no compaction.
const FIRST_LOGINS_TARGET: f64 = 0.65;
/// The least share of its later read rate that the full cluster should have right after the logins,
/// whose compactions may still run. The first read rate is too old to compare: the machine drifts.
const READS_AFTER_LOGINS_TARGET: f64 = 0.5;
/// The time allowed for replaying the entries that a killed node had not flushed. Their size has a
/// fixed bound, but the empty cluster has almost none.
const REPLAY_TARGET: Duration = Duration::from_millis(500);
const MEMORY_TARGET_MIB: u64 = 400;
const DISK_TARGET_MIB: u64 = 1_000;
/// How long the compactions that the logins caused may take to release their files.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a restarted or new node may take to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

/// Options of the growth benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Number of tokens to create
    #[arg(long, default_value_t = 1_000_000)]
    tokens: u32,
    /// Markdown page in which to replace the tables
    #[arg(long)]
    page: Option<PathBuf>,
}

/// The figures of a cluster at one size.
struct Figures {
    reads_per_second: f64,
    failed_reads: u64,
    memory_mib: u64,
    disk_mib: u64,
}

/// Runs the benchmark.
///
/// # Errors
/// Fails if the cluster stops serving, or a target is missed.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let mut tenure = Tenure::start(temp.path(), 3, false).await?;
    let endpoint = tenure.http_endpoint(TargetNode::Active).await?;
    let mut fixture = Fixture::create(&endpoint, tenure.keys.root.expose()).await?;
    let empty = measure(&mut tenure, &fixture).await?;
    let empty_times = restarts::measure(&mut tenure).await?;

    let (rates, failed_logins) = fill(&mut tenure, &fixture, arguments.tokens).await?;
    let full = measure(&mut tenure, &fixture).await?;
    let compared = read_comparison::run(&mut tenure, &fixture, dir).await?;
    let settled_disk_mib = wait_for_settled_disk(&mut tenure).await?;
    let full_times = restarts::measure(&mut tenure).await?;

    let mut report = Report::default();
    let tokens = format!("{} tokens", format_count(arguments.tokens.into()));
    report.start_table("growth", &["Measurement", "Nearly empty", &tokens]);

    let [first, halfway, last] = [0, 2, 4].map(|fifth| mean_of_fifth(&rates, fifth));
    for (earlier, share, when) in [
        (first, FIRST_LOGINS_TARGET, "empty"),
        (
            halfway,
            HALFWAY_LOGINS_TARGET,
            "the rate at half of the tokens",
        ),
    ] {
        let target = format!("{:.0}% of {when}", share * 100.0);
        report.check_target("Logins per second", &target, last >= earlier * share);
    }
    let full_rate = format!("{} ({} halfway)", format_count(last), format_count(halfway));
    report.add_row(&["Logins per second", &format_count(first), &full_rate]);

    let mut row = |name: &str, [empty, full]: [String; 2], target: &str, is_met: bool| {
        report.check_target(name, target, is_met);
        report.add_row(&[name, &empty, &full]);
    };

    let in_turns = compared.each_ref().map(|sample| sample.rate);
    row(
        "kv reads per second, before and right after the logins",
        [empty.reads_per_second, full.reads_per_second].map(format_count),
        &format!("{:.0}% of the next row", READS_AFTER_LOGINS_TARGET * 100.0),
        full.reads_per_second >= in_turns[1] * READS_AFTER_LOGINS_TARGET,
    );
    row(
        "kv reads per second, two clusters in turns",
        in_turns.map(format_count),
        &format!("{:.0}% of empty", READS_TARGET * 100.0),
        in_turns[1] >= in_turns[0] * READS_TARGET,
    );

    for (name, sizes, target) in [
        (
            "Memory of the active node",
            [empty.memory_mib, full.memory_mib],
            MEMORY_TARGET_MIB,
        ),
        (
            "Disk of the active node, right after the logins",
            [empty.disk_mib, full.disk_mib],
            DISK_TARGET_MIB + explosion::DISK_GROWTH_MIB,
        ),
        (
            "Disk of the active node, settled",
            [empty.disk_mib, settled_disk_mib],
            DISK_TARGET_MIB,
        ),
    ] {
        row(
            name,
            sizes.map(format_mib),
            &format_mib(target),
            sizes[1] <= target,
        );
    }

    for (name, times, target) in [
        (
            "Pause in writes after a kill",
            [empty_times.failover, full_times.failover],
            empty_times.failover.mul_f64(1.5),
        ),
        (
            "Restart after a kill",
            [
                empty_times.restart_after_kill,
                full_times.restart_after_kill,
            ],
            empty_times.restart_after_kill * 2 + REPLAY_TARGET,
        ),
        (
            "Restart after a shutdown",
            [
                empty_times.restart_after_shutdown,
                full_times.restart_after_shutdown,
            ],
            empty_times.restart_after_shutdown * 2,
        ),
    ] {
        row(
            name,
            times.map(format_millis),
            &format_millis(target),
            times[1] <= target,
        );
    }

    let failures = [
        empty.failed_reads + compared[0].failures,
        failed_logins + full.failed_reads + compared[1].failures,
    ];
    let cells = failures.map(|count| format_count(count as f64));
    row("Failed requests", cells, "0", failures == [0, 0]);

    // These steps are last, so that the other rows are printed even if they fail.
    let catch_up = format!("{:.0} s", add_node(&mut tenure).await?.as_secs_f64());
    report.add_row(&["A new node becomes a voter", "–", &catch_up]);
    remove_added_node(&mut tenure).await?;

    explosion::run(&mut tenure, &mut fixture, last, &mut report).await?;
    report.finish(arguments.page.as_deref())
}

/// Returns the mean of one fifth of the rates. `fifth` counts from 0.
fn mean_of_fifth(rates: &[f64], fifth: usize) -> f64 {
    let length = rates.len().div_ceil(5);
    let start = (rates.len() - length) * fifth / 4;

    rates[start..start + length].iter().sum::<f64>() / length as f64
}

/// Logs in until `tokens` tokens are created. Returns each slice's rate, and the number of failed logins.
pub(super) async fn fill(
    tenure: &mut Tenure,
    fixture: &Fixture,
    tokens: u32,
) -> Outcome<(Vec<f64>, u64)> {
    let mut rates = Vec::new();
    let mut created = 0.0;
    let mut failed_logins = 0;
    while created < f64::from(tokens) {
        let Sample {
            rate,
            successes,
            failures,
            ..
        } = run_slice(tenure, fixture, Workload::Login).await?;
        failed_logins += failures;
        created += successes as f64;
        rates.push(rate);
        eprintln!(
            "{} tokens, {rate:.0} logins per second",
            format_count(created)
        );
    }

    Ok((rates, failed_logins))
}

pub(super) fn format_mib(mib: u64) -> String {
    format!("{} MiB", format_count(mib as f64))
}

pub(super) async fn run_slice(
    tenure: &mut Tenure,
    fixture: &Fixture,
    workload: Workload,
) -> Outcome<Sample> {
    let endpoint = tenure.http_endpoint(TargetNode::Active).await?;
    let sample = fixture
        .measure_http(workload, &endpoint, FILL_CLIENTS, SLICE)
        .await?;
    if let Some(error) = &sample.first_failure {
        eprintln!("{workload}: a request failed: {error}");
    }
    if sample.successes == 0 {
        return Err(format!("{workload}: every request failed"));
    }

    Ok(sample)
}

async fn measure(tenure: &mut Tenure, fixture: &Fixture) -> Outcome<Figures> {
    let mut reads = Vec::new();
    for _ in 0..ROUNDS {
        reads.push(run_slice(tenure, fixture, Workload::KvRead).await?);
    }

    let active = tenure.node_index(TargetNode::Active).await?;
    let node = tenure.cluster.node_mut(active)?;
    let memory_mib = memory::mib(node.process()?.pid(), memory::RESIDENT)?;
    let disk_mib = disk_usage(&node.data)? >> 20;

    Ok(Figures {
        failed_reads: reads.iter().map(|sample| sample.failures).sum(),
        reads_per_second: Sample::median(&reads).rate,
        memory_mib,
        disk_mib,
    })
}

/// Gives compactions time to bring the active node's disk use within its target. Returns the last
/// sample in MiB, whether or not they did.
async fn wait_for_settled_disk(tenure: &mut Tenure) -> Outcome<u64> {
    let active = tenure.node_index(TargetNode::Active).await?;
    let data = &tenure.cluster.node(active)?.data;
    let deadline = Instant::now() + COMPACTION_TIMEOUT;

    loop {
        let disk_mib = disk_usage(data)? >> 20;
        if disk_mib <= DISK_TARGET_MIB || Instant::now() >= deadline {
            return Ok(disk_mib);
        }

        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Returns the bytes in use under `dir`. Snapshots are hard links, which `du` counts once.
fn disk_usage(dir: &Path) -> Outcome<u64> {
    let output = std::process::Command::new("du")
        .arg("-sk")
        .arg(dir)
        .output()
        .map_err(|error| format!("failed to run du: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let kib = text
        .split_whitespace()
        .next()
        .and_then(|kib| kib.parse::<u64>().ok());
    Ok(kib.ok_or("du printed no size")? << 10)
}

/// Adds a node, and returns the time until it is an unsealed voter.
async fn add_node(tenure: &mut Tenure) -> Outcome<Duration> {
    let cluster = &mut tenure.cluster;
    let started = Instant::now();
    let index = cluster.add_node().await?;
    wait_until("the new node is a voter", CATCH_UP_TIMEOUT, async || {
        cluster.unseal(index).await?;
        cluster.wait_converged().await
    })
    .await?;
    Ok(started.elapsed())
}

/// Removes the fourth node, so that as many nodes delete the tokens as created them.
async fn remove_added_node(tenure: &mut Tenure) -> Outcome<()> {
    let mut node = tenure.cluster.nodes.pop().ok_or("the cluster is empty")?;
    node.kill();

    tenure
        .run_cli(&["operator", "raft", "remove-peer", &node.name], "")
        .await?;
    std::fs::remove_dir_all(&node.data)
        .map_err(|error| format!("failed to delete {}: {error}", node.data.display()))
}
