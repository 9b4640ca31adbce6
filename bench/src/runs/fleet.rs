//! Measures a cluster that holds a fleet of clients, each with its own token, TLS connection,
//! KeepAlive stream and Watch: its memory, its CPU usage while they are idle, and their recovery when
//! the active node is killed.

use std::{
    path::Path,
    time::{Duration, Instant, SystemTime},
};

use tenure_tests::server_cluster::{Fleet, FleetCounts, Outcome, ServerCluster};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};
use tokio::time::sleep;

use super::temp_dir;
use crate::{
    memory,
    metrics::{scrape, value},
    tenure::Tenure,
};

const NODES: [usize; 3] = [0, 1, 2];
/// How long the clients may take to resume, or to renew all at once, before the run is aborted.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Renewals in progress finish within this time, before idle CPU usage is measured.
const SETTLE: Duration = Duration::from_secs(1);

/// Options of the fleet benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Number of clients. The open file limit (`ulimit -Hn`) must be a few thousand higher
    #[arg(long, default_value_t = 10_000)]
    clients: usize,
    /// TTL of each client's lease in seconds. The run continues for this long after the kill
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(20..=3_600))]
    ttl: u64,
    /// Fail if a node's peak resident memory exceeds this many MiB
    #[arg(long, default_value_t = 1_024)]
    limit_mib: u64,
    /// Fail if idle clients cost a node more than this percentage of a core
    #[arg(long, default_value_t = 10.0)]
    limit_cpu: f64,
    /// Fail if the clients take longer than this many milliseconds to resume
    #[arg(long, default_value_t = 15_000)]
    limit_ms: u64,
}

/// Connects the fleet, measures it while it is idle, and kills the active node.
///
/// # Errors
/// Fails if a target is missed, or a client fails.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let logs = temp.path().join("logs");
    let cluster = &mut ServerCluster::start(temp.path(), &logs, Tenure::options(3, true)?).await?;
    let ttl = Duration::from_secs(arguments.ttl);
    let active = cluster.wait_active().await?;
    let first_term = term(cluster, active).await?;
    let empty_cpu = cpu_percent(cluster, ttl / 12).await?;

    let started = Instant::now();
    let fleet = Fleet::start(cluster, arguments.clients, ttl).await?;
    let clients = arguments.clients;
    let seconds = started.elapsed().as_secs_f64();
    println!("{clients} clients connected in {seconds:.1} s");

    fleet.set_renewing(false);
    sleep(SETTLE).await;
    let idle_cpu = cpu_percent(cluster, ttl / 4).await?;
    fleet.set_renewing(true);
    sleep(ttl / 4).await;

    let mut peak_mib = report_memory(cluster, &fleet, &NODES)?;
    let mut added_cpu: f64 = 0.0;
    for (node, (idle, empty)) in idle_cpu.iter().zip(&empty_cpu).enumerate() {
        println!(
            "node {node}: {idle:.1}% of a core with idle clients, {empty:.1}% without clients"
        );
        added_cpu = added_cpu.max(idle - empty);
    }

    let active = cluster.wait_active().await?;
    let last_term = term(cluster, active).await?;
    let displaced = fleet.clients_on(active);

    let survivors: Vec<usize> = NODES.into_iter().filter(|node| *node != active).collect();
    let cpu_before = cpu_time(cluster, &survivors)?;
    fleet.take_counts();

    let killed_at = SystemTime::now();
    let killed = Instant::now();
    cluster.node_mut(active)?.kill();
    let successor = cluster.wait_active_except(&[active]).await?;
    let new_term = term(cluster, successor).await?;
    fleet.wait_connected(Some(active), TIMEOUT).await?;
    let resumed_ms = killed.elapsed().as_millis();
    let cpu = cpu_time(cluster, &survivors)? - cpu_before;

    let election = activation_delay(cluster, successor, killed_at)?;
    println!(
        "kill -9 of the active node: a new one after {} ms, its {displaced} clients resumed after \
         {resumed_ms} ms",
        election.as_millis()
    );
    report_recovery_cost(&fleet.take_counts(), cpu, displaced);

    // A lease that is no longer renewed expires within this time.
    sleep(ttl).await;
    fleet.renew_all(TIMEOUT).await?;
    peak_mib = peak_mib.max(report_memory(cluster, &fleet, &survivors)?);
    let elections = (last_term - first_term) + (term(cluster, successor).await? - new_term);
    let lost = fleet.lost_leases();
    println!("lost leases: {lost}; elections besides the failover: {elections}");

    let missed = [
        (peak_mib > arguments.limit_mib, "memory"),
        (added_cpu > arguments.limit_cpu, "idle CPU usage"),
        (resumed_ms > arguments.limit_ms.into(), "time to resume"),
        (lost > 0, "lost leases"),
        (elections > 0, "elections"),
    ];
    let missed: Vec<&str> = missed
        .iter()
        .filter(|(is_missed, _)| *is_missed)
        .map(|(_, target)| *target)
        .collect();
    if missed.is_empty() {
        Ok(())
    } else {
        Err(format!("missed targets: {}", missed.join(", ")))
    }
}

/// Returns how long after `killed_at` a node last became active, according to its log. A health
/// check would include the delays of the load generator, which is saturated at that time.
fn activation_delay(
    cluster: &mut ServerCluster,
    node: usize,
    killed_at: SystemTime,
) -> Outcome<Duration> {
    let log = std::fs::read_to_string(cluster.node_mut(node)?.process()?.stderr())
        .map_err(|error| format!("failed to read the log of node {node}: {error}"))?;

    log.lines()
        .rfind(|line| line.contains("this node is active"))
        .and_then(|line| line.split_whitespace().next())
        .and_then(|timestamp| OffsetDateTime::parse(timestamp, &Rfc3339).ok())
        .and_then(|time| u64::try_from(time.unix_timestamp_nanos()).ok())
        .map(|nanos| SystemTime::UNIX_EPOCH + Duration::from_nanos(nanos))
        .and_then(|activated_at| activated_at.duration_since(killed_at).ok())
        .ok_or_else(|| format!("the log of node {node} has no activation after the kill"))
}

/// Returns the total CPU time that these nodes have used.
fn cpu_time(cluster: &mut ServerCluster, nodes: &[usize]) -> Outcome<Duration> {
    nodes
        .iter()
        .map(|node| cluster.node_mut(*node)?.process()?.cpu_time())
        .sum()
}

/// Prints the work between the kill and the last client's resumption.
fn report_recovery_cost(counts: &FleetCounts, cpu: Duration, displaced: usize) {
    let displaced = displaced.max(1) as f64;
    let cpu_ms = cpu.as_secs_f64() * 1e3 / displaced;
    let openings = counts.watches_opened as f64 / displaced;
    println!("per displaced client: {cpu_ms:.2} ms of server CPU, {openings:.2} watches opened");

    let total: u64 = counts.rejections.values().sum();
    println!("streams rejected or closed by a node: {total}");
    for (reason, count) in &counts.rejections {
        println!("  {reason}: {count}");
    }
}

async fn term(cluster: &ServerCluster, node: usize) -> Outcome<u64> {
    let values = scrape(cluster.node(node)?.metrics).await?;
    Ok(value(&values, "tenure_raft_term")? as u64)
}

/// Prints the memory of these nodes, and returns the highest peak in MiB.
fn report_memory(cluster: &mut ServerCluster, fleet: &Fleet, nodes: &[usize]) -> Outcome<u64> {
    let mut highest = 0;
    for &node in nodes {
        let pid = cluster.node_mut(node)?.process()?.pid();
        let now = memory::mib(pid, memory::RESIDENT)?;
        let peak = memory::mib(pid, memory::PEAK)?;
        let clients = fleet.clients_on(node);
        println!("node {node}: {clients} clients, {now} MiB resident, {peak} MiB at the peak");
        highest = highest.max(peak);
    }
    Ok(highest)
}

/// Returns each node's CPU usage during the next period, as a percentage of one core.
async fn cpu_percent(cluster: &mut ServerCluster, period: Duration) -> Outcome<Vec<f64>> {
    let mut cpu_times = || -> Outcome<Vec<Duration>> {
        cluster
            .nodes
            .iter_mut()
            .map(|node| node.process()?.cpu_time())
            .collect()
    };
    let before = cpu_times()?;
    let started = Instant::now();
    sleep(period).await;
    let after = cpu_times()?;
    let elapsed = started.elapsed();
    let used = after.into_iter().zip(before);
    let percent =
        |(after, before): (Duration, Duration)| (after - before).div_duration_f64(elapsed) * 100.0;
    Ok(used.map(percent).collect())
}
