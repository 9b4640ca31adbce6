//! Deals with the full cluster as with a lease explosion: finds the source of the tokens, revokes
//! its prefix, and follows the cleanup until the disk space is returned.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use tenure_tests::server_cluster::{Outcome, WAIT_TIMEOUT, wait_until};
use tokio::time::sleep;

use super::{ROUNDS, disk_usage, format_mib, run_slice};
use crate::{
    memory, metrics,
    operation::TargetNode,
    report::{Report, format_count},
    runs::format_millis,
    sample::Sample,
    tenure::Tenure,
    workload::{Fixture, Workload},
};

const SOURCE: &str = "auth/approle/login";
const PENDING_PATHS: &str = "tenure_revocations_pending{kind=\"path\"}";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the number of tokens may stay the same, or unknown, during cleanup.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1_800);
/// How long after cleanup the disk space must be returned.
const DISK_RETURN_TIMEOUT: Duration = Duration::from_secs(300);
/// The token gauge lags by about a second, so a shorter cleanup yields no useful rate.
const RATE_TIME_MIN: Duration = Duration::from_secs(10);

const COMMAND_TARGET: Duration = Duration::from_secs(5);
const READ_SHARE_TARGET: f64 = 0.5;
const READ_P99_TARGET_MS: f64 = 50.0;
const DELETION_RATIO_TARGET: f64 = 1.5;
const MEMORY_TARGET_MIB: u64 = 700;
/// The disk use may grow by this share, or by [`DISK_GROWTH_MIB`] if that is more.
const DISK_GROWTH_TARGET: f64 = 0.25;
/// Obsolete snapshot files, a compaction's output and the events need this much at any size.
pub(super) const DISK_GROWTH_MIB: u64 = 1_024;
/// The state may keep this much for events, plus 10% of its former size.
const RETAINED_MIB: u64 = 256;

/// Runs the scenario and adds its table. `login_rate` is the rate at which the last tokens were
/// created.
pub(super) async fn run(
    tenure: &mut Tenure,
    fixture: &mut Fixture,
    login_rate: f64,
    report: &mut Report,
) -> Outcome<()> {
    let endpoint = tenure.http_endpoint(TargetNode::Active).await?;
    fixture.log_in_at_another_mount(&endpoint).await?;

    let mut reads_before = Vec::new();
    for _ in 0..ROUNDS {
        reads_before.push(run_slice(tenure, fixture, Workload::KvRead).await?);
    }

    let mut cleanup = CleanupMonitor::new(tenure).await?;
    report.start_table("explosion", &["Measurement", "Result"]);
    find_and_revoke(tenure, report).await?;

    let mut reads = Vec::new();
    for _ in 0..ROUNDS {
        let sample = run_slice(tenure, fixture, Workload::KvRead).await?;
        if cleanup.poll().await?.is_pending {
            reads.push(sample);
        }
    }
    report_reads(&Sample::median(&reads_before), &reads, report);

    let name = "Tokens deleted per second";
    match cleanup.deletion_rate().await? {
        Some(rate) => {
            let ratio = rate / login_rate;
            let target = format!("{DELETION_RATIO_TARGET}× the login rate");
            report.check_target(name, &target, ratio >= DELETION_RATIO_TARGET);
            let result = format!("{} ({ratio:.2}× the login rate)", format_count(rate));
            report.add_row(&[name, &result]);
        }
        None => report.add_row(&[name, "too few to measure"]),
    }

    cleanup.report_disk(report).await?;
    report_memory(tenure, report)
}

async fn find_and_revoke(tenure: &mut Tenure, report: &mut Report) -> Outcome<()> {
    let (counts, finding) = tenure.run_cli(&["token", "count", "-by=path"], "").await?;
    if !counts.contains(SOURCE) {
        return Err(format!("`token count` did not list {SOURCE}:\n{counts}"));
    }

    let (_, revoking) = tenure
        .run_cli(&["lease", "revoke", "-prefix", SOURCE], "")
        .await?;

    for (name, time) in [
        ("Find the source", finding),
        ("Revoke the prefix", revoking),
    ] {
        report.check_target(name, &format_millis(COMMAND_TARGET), time <= COMMAND_TARGET);
        report.add_row(&[name, &format_millis(time)]);
    }

    Ok(())
}

fn report_reads(before: &Sample, during: &[Sample], report: &mut Report) {
    let name = "kv reads per second during cleanup";
    if during.is_empty() {
        return report.add_row(&[name, "too few tokens to measure"]);
    }

    let during = Sample::median(during);
    let share = during.rate / before.rate;
    let target = format!("{:.0}% of before", READ_SHARE_TARGET * 100.0);
    report.check_target(name, &target, share >= READ_SHARE_TARGET);
    report.check_target(name, "no failures", during.failures == 0);
    let rate = format_count(during.rate);
    report.add_row(&[name, &format!("{rate} ({:.0}% of before)", share * 100.0)]);

    let name = "kv read p99 during cleanup";
    let target = format!("{READ_P99_TARGET_MS} ms");
    report.check_target(name, &target, during.p99_ms < READ_P99_TARGET_MS);
    report.add_row(&[name, &format!("{:.0} ms", during.p99_ms)]);
}

fn report_memory(tenure: &mut Tenure, report: &mut Report) -> Outcome<()> {
    let mut peak = 0;
    for node in &mut tenure.cluster.nodes {
        peak = peak.max(memory::mib(node.process()?.pid(), memory::PEAK)?);
    }

    let name = "Peak memory of a node";
    report.check_target(
        name,
        &format_mib(MEMORY_TARGET_MIB),
        peak < MEMORY_TARGET_MIB,
    );
    report.add_row(&[name, &format_mib(peak)]);
    Ok(())
}

/// Follows the cleanup and the disk use on the active node.
struct CleanupMonitor {
    metrics: SocketAddr,
    data: PathBuf,
    state_before_mib: u64,
    disk_before: u64,
    disk_peak: u64,
}

struct CleanupProgress {
    is_pending: bool,
    /// The number of stored tokens, unless the node is counting them again.
    tokens: Option<f64>,
}

impl CleanupMonitor {
    async fn new(tenure: &mut Tenure) -> Outcome<Self> {
        let active = tenure.node_index(TargetNode::Active).await?;
        let node = tenure.cluster.node(active)?;

        // A restarted node first counts its tokens, which would compete with the cleanup.
        wait_until("the tokens are counted", WAIT_TIMEOUT * 10, async || {
            metrics::value(&metrics::scrape(node.metrics).await?, "tenure_tokens")
        })
        .await?;

        let disk = disk_usage(&node.data)?;
        Ok(Self {
            metrics: node.metrics,
            data: node.data.clone(),
            state_before_mib: state_mib(&node.data)?,
            disk_before: disk,
            disk_peak: disk,
        })
    }

    /// Samples the disk use, and returns the cleanup's progress.
    async fn poll(&mut self) -> Outcome<CleanupProgress> {
        self.disk_peak = self.disk_peak.max(disk_usage(&self.data)?);

        let values = metrics::scrape(self.metrics).await?;
        Ok(CleanupProgress {
            is_pending: metrics::value(&values, PENDING_PATHS)? > 0.0,
            tokens: values.get("tenure_tokens").copied(),
        })
    }

    /// Waits until the cleanup has finished. Returns the tokens deleted per second, unless it
    /// finished too soon.
    async fn deletion_rate(&mut self) -> Outcome<Option<f64>> {
        let started = Instant::now();
        let mut progress = self.poll().await?;
        let tokens = progress.tokens.ok_or("the token gauge is missing")?;
        let mut progressed_at = started;

        while progress.is_pending {
            sleep(POLL_INTERVAL).await;
            let previous = std::mem::replace(&mut progress, self.poll().await?);

            if previous.tokens != progress.tokens {
                progressed_at = Instant::now();
            } else if progressed_at.elapsed() > PROGRESS_TIMEOUT {
                return Err("the cleanup has stopped making progress".to_owned());
            }
        }

        let time = started.elapsed();
        Ok((time >= RATE_TIME_MIN).then(|| tokens / time.as_secs_f64()))
    }

    /// Waits until the disk space is returned, and reports that and the peak.
    async fn report_disk(&mut self, report: &mut Report) -> Outcome<()> {
        let started = Instant::now();
        let target_mib = RETAINED_MIB + self.state_before_mib / 10;
        let mut left_mib = state_mib(&self.data)?;
        while left_mib > target_mib && started.elapsed() < DISK_RETURN_TIMEOUT {
            sleep(POLL_INTERVAL).await;
            self.poll().await?;
            left_mib = state_mib(&self.data)?;
        }

        let name = "Peak disk of the active node";
        let growth = self.disk_peak as f64 / self.disk_before as f64 - 1.0;
        let growth_mib = (self.disk_peak - self.disk_before) >> 20;
        let is_met = growth <= DISK_GROWTH_TARGET || growth_mib <= DISK_GROWTH_MIB;
        let percent = DISK_GROWTH_TARGET * 100.0;
        let target = format!("+{percent:.0}% or +{}", format_mib(DISK_GROWTH_MIB));
        report.check_target(name, &target, is_met);
        let peak = format_mib(self.disk_peak >> 20);
        report.add_row(&[name, &format!("{peak} (+{:.0}%)", growth * 100.0)]);

        let name = "Disk after cleanup, without the Raft log";
        report.check_target(name, &format_mib(target_mib), left_mib <= target_mib);
        let result = format!(
            "{} after {} s (from {})",
            format_mib(left_mib),
            started.elapsed().as_secs(),
            format_mib(self.state_before_mib)
        );
        report.add_row(&[name, &result]);
        Ok(())
    }
}

/// Returns the size of a data directory without the Raft log, which does not shrink with the state.
fn state_mib(data: &Path) -> Outcome<u64> {
    Ok(disk_usage(data)?.saturating_sub(disk_usage(&data.join("log"))?) >> 20)
}
