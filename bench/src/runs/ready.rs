//! Measures startup time for different numbers of live leases: from process start to the first
//! response, and from the last key share to the first acknowledged write. Also measures the pause
//! in writes when the active node of three steps down.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use tenure_tests::server_cluster::{Outcome, Traffic, WAIT_TIMEOUT, wait_until};

use super::{format_millis, grant_leases, median, namespaces, temp_dir};
use crate::{
    limits::HOUR,
    operation::TargetNode,
    tenure::{Tenure, token_request},
};

/// Options of the startup benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Numbers of live leases to measure
    #[arg(long, value_delimiter = ',', default_value = "1000,200000")]
    leases: Vec<usize>,
    /// Number of namespaces, each with a mount
    #[arg(long, default_value_t = 0)]
    namespaces: usize,
    /// Number of restarts, and of step-downs
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Fail if the first write completes more than this many milliseconds after the last key share
    #[arg(long, default_value_t = 1_000)]
    limit_ms: u64,
    /// Fail if the time with the most leases exceeds this multiple of the time with the fewest,
    /// plus 100 ms
    #[arg(long, default_value_t = 2)]
    limit_growth: u32,
}

/// Runs the benchmark and prints one row for each number of leases.
///
/// # Errors
/// Fails if a request fails, leases are lost, or startup is too slow.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    println!("| live leases | start → first response | last share → first write | longest |");
    println!("|---|---|---|---|");

    let mut times_by_lease_count = Vec::new();
    for leases in &arguments.leases {
        let temp = temp_dir(dir)?;
        let mut tenure = Tenure::start(temp.path(), 1, false).await?;
        grant_leases(&mut tenure, *leases).await?;
        namespaces::create_many(&mut tenure, arguments.namespaces).await?;

        let mut starts = Vec::new();
        let mut writes = Vec::new();
        for _ in 0..arguments.rounds {
            let (start, write) = measure_restart(&mut tenure).await?;
            starts.push(start);
            writes.push(write);
        }

        let longest = writes.iter().max().copied().unwrap_or_default();
        println!(
            "| {leases} | {} | {} | {} |",
            format_millis(median(&mut starts)),
            format_millis(median(&mut writes)),
            format_millis(longest)
        );
        times_by_lease_count.push((*leases, median(&mut writes)));

        let remaining = tenure
            .cluster
            .client()?
            .count_leases("")
            .await
            .map_err(|error| format!("failed to count leases: {error}"))?;
        if remaining != *leases as u64 {
            return Err(format!(
                "{remaining} of {leases} leases remain after the restarts"
            ));
        }
    }

    let temp = temp_dir(dir)?;
    let mut tenure = Tenure::start(temp.path(), 3, false).await?;
    namespaces::create_many(&mut tenure, arguments.namespaces).await?;

    let mut gaps = Vec::new();
    for _ in 0..arguments.rounds {
        gaps.push(step_down_gap(&mut tenure).await?);
    }

    let longest = gaps.iter().max().copied().unwrap_or_default();
    println!(
        "\nStep-down of the active node of three, under load: writes paused for {} (median \
         of {}), at most {}",
        format_millis(median(&mut gaps)),
        arguments.rounds,
        format_millis(longest)
    );

    check_limits(&arguments, &mut times_by_lease_count)
}

/// Allowance on top of the growth factor, for an occasional slow fsync.
const GROWTH_ALLOWANCE: Duration = Duration::from_millis(100);

/// Checks that startup is fast and does not grow with the number of leases.
fn check_limits(
    arguments: &Arguments,
    times_by_lease_count: &mut [(usize, Duration)],
) -> Outcome<()> {
    times_by_lease_count.sort();
    let (Some((_, time_with_fewest)), Some((leases, time_with_most))) =
        (times_by_lease_count.first(), times_by_lease_count.last())
    else {
        return Ok(());
    };
    let bound = (*time_with_fewest * arguments.limit_growth + GROWTH_ALLOWANCE)
        .min(Duration::from_millis(arguments.limit_ms));
    if *time_with_most <= bound {
        Ok(())
    } else {
        Err(format!(
            "the first write took {} with {leases} leases; the limit is {}",
            format_millis(*time_with_most),
            format_millis(bound)
        ))
    }
}

/// Number of clients that write while the active node steps down.
const WRITERS: usize = 4;
/// Number of writes to wait for before the step-down, and again after it.
const WRITES: u64 = 200;

/// Makes the active node step down, and returns the longest pause in acknowledged writes after the
/// request.
async fn step_down_gap(tenure: &mut Tenure) -> Outcome<Duration> {
    let active = tenure.node_index(TargetNode::Active).await?;
    let cluster = &mut tenure.cluster;
    let all: Vec<usize> = (0..cluster.nodes.len()).collect();
    let traffic = Traffic::saturating(cluster, &all, WRITERS)?;
    traffic.wait_acked(WRITES).await?;
    let requested = Instant::now();
    cluster
        .root_at(active)?
        .step_down()
        .await
        .map_err(|error| format!("failed to step down: {error}"))?;
    cluster.wait_active_except(&[active]).await?;
    traffic.wait_acked(WRITES).await?;
    let gap = traffic.longest_gap(requested);
    traffic.finish().await?.verify(cluster, &all).await?;
    Ok(gap)
}

/// Kills and restarts the node. Returns the time from process start to the first response, and from
/// the last key share to the first acknowledged write.
async fn measure_restart(tenure: &mut Tenure) -> Outcome<(Duration, Duration)> {
    let node = tenure.node_index(TargetNode::Active).await?;
    tenure.cluster.node_mut(node)?.kill();
    let started = Instant::now();
    tenure.cluster.restart(node).await?;
    let start = started.elapsed();

    let client = tenure.cluster.node(node)?.client();
    let shares = tenure.keys.quorum().to_vec();
    let (last, first) = shares.split_last().ok_or("no key shares")?;
    for share in first {
        client
            .unseal(share)
            .await
            .map_err(|error| format!("failed to unseal: {error}"))?;
    }

    let unsealed = Instant::now();
    client
        .unseal(last)
        .await
        .map_err(|error| format!("failed to unseal: {error}"))?;
    let root = tenure.cluster.root_at(node)?;
    let root = root.with_retry_window(Duration::ZERO);
    wait_until("the first write succeeds", WAIT_TIMEOUT, async || {
        root.create_token(token_request(HOUR))
            .await
            .map(drop)
            .map_err(|error| error.to_string())
    })
    .await?;

    Ok((start, unsealed.elapsed()))
}
