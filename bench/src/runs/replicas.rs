//! Measures what reads on non-voters cost the leader. The nodes share this machine, so throughput
//! cannot show how a cluster scales, but the leader's CPU time can.

use std::{path::Path, time::Duration};

use tenure_tests::server_cluster::Outcome;

use super::temp_dir;
use crate::{
    closed_loop::Window,
    operation::{Operation, TargetNode},
    report::{Report, format_count},
    sample::Sample,
    tenure::Tenure,
};

/// The leader's target cost of a read on a replica, as a share of the cost of serving it itself.
const TARGET: f64 = 0.2;
const ROUNDS: usize = 3;

/// Options of the replica benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Numbers of replicas to measure, in increasing order
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    replicas: Vec<usize>,
    /// Number of clients per node
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Duration of each round, in seconds
    #[arg(long, default_value_t = 4)]
    seconds: u64,
}

/// Measures token lookups on the leader, and then on each number of replicas.
///
/// # Errors
/// Fails if a request fails or the target is missed.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let mut tenure = Tenure::start(temp.path(), 3, false).await?;
    let leader = tenure.node_index(TargetNode::Active).await?;

    let mut report = Report::default();
    let columns = [
        "Served by",
        "Reads per second",
        "Leader's CPU per 1,000 reads",
        "Ratio",
    ];
    report.start_table("replicas", &columns);

    let (rate, own_cost) = measure(&mut tenure, &arguments, leader, &[leader]).await?;
    let row = |name: &str, rate, cost: f64| {
        let ratio = format!("{:.2}", cost / own_cost);
        [
            name.to_owned(),
            format_count(rate),
            format!("{cost:.1} ms"),
            ratio,
        ]
    };
    report.add_row(&row("the leader", rate, own_cost));

    tenure.cluster.options.storage += "retry_join_as_non_voter = true\n";
    let mut replicas = Vec::new();
    for count in &arguments.replicas {
        while replicas.len() < *count {
            let cluster = &mut tenure.cluster;
            let replica = cluster.add_node().await?;
            cluster.unseal(replica).await?;
            cluster
                .node(replica)?
                .ensure_accepts(&cluster.root())
                .await?;
            replicas.push(replica);
        }

        let (rate, cost) = measure(&mut tenure, &arguments, leader, &replicas).await?;
        let name = format!("{count} replica{}", if *count == 1 { "" } else { "s" });
        report.add_row(&row(&name, rate, cost));
        report.check_target(&name, "a fifth of the cost", cost <= TARGET * own_cost);
    }

    report.finish(None)
}

/// Returns the rate of lookups on `nodes`, and the leader's CPU milliseconds per 1,000 of them, in
/// the round with the median cost. That includes the work of an idle leader.
async fn measure(
    tenure: &mut Tenure,
    arguments: &Arguments,
    leader: usize,
    nodes: &[usize],
) -> Outcome<(f64, f64)> {
    let window = Window {
        warm_up: Duration::ZERO,
        measured: Duration::from_secs(arguments.seconds),
    };

    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let before = tenure.cluster.node_mut(leader)?.process()?.cpu_time()?;
        let sample = tenure.measure_on(Operation::LookupSelf, nodes, arguments.clients, window);
        let Sample {
            rate,
            successes,
            first_failure,
            ..
        } = sample.await?;
        let used = tenure.cluster.node_mut(leader)?.process()?.cpu_time()? - before;
        if let Some(reason) = first_failure {
            return Err(format!("a lookup failed: {reason}"));
        }
        rounds.push((rate, used.as_secs_f64() / successes as f64 * 1e6));
    }

    rounds.sort_by(|one, other| one.1.total_cmp(&other.1));
    Ok(rounds[ROUNDS / 2])
}
