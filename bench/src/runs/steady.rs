//! Applies full load for several minutes, and checks that there is no election and no failed
//! request.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use tenure_tests::server_cluster::Outcome;

use super::temp_dir;
use crate::{
    closed_loop::Window,
    metrics::{scrape, value},
    operation::{Operation, TargetNode},
    tenure::Tenure,
};

/// Options of the steady load test.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Duration of the test, in minutes
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 64)]
    clients: usize,
}

/// Duration of one phase of the load. The Raft term is checked after each.
const PHASE: Duration = Duration::from_secs(15);

/// Runs the load.
///
/// # Errors
/// Fails if the Raft term changes or a request fails.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let mut tenure = Tenure::start(temp.path(), 3, false).await?;
    let term = terms(&tenure).await?;

    let end = Instant::now() + Duration::from_secs(arguments.minutes * 60);
    let mut calls = 0;
    let mut phases = 0_usize;
    while Instant::now() < end {
        let operation = match phases % 3 {
            0 => Operation::Create,
            1 => Operation::RenewSelf,
            _ => Operation::GrantLease,
        };
        let window = Window {
            warm_up: Duration::ZERO,
            measured: PHASE,
        };

        let measured = tenure.measure(operation, TargetNode::Active, arguments.clients, window);
        let sample = measured.await?;
        if let Some(reason) = sample.first_failure {
            return Err(format!("{} requests failed: {reason}", sample.failures));
        }

        let now = terms(&tenure).await?;
        if now != term {
            return Err(format!(
                "spurious election: the terms changed from {term:?} to {now:?}"
            ));
        }

        println!("{operation}: {:.0} per second, terms {term:?}", sample.rate);
        calls += sample.successes;
        phases += 1;
    }

    println!(
        "{} minutes, {} clients, {calls} writes: no elections and no failed requests",
        arguments.minutes, arguments.clients
    );
    Ok(())
}

async fn terms(tenure: &Tenure) -> Outcome<Vec<u64>> {
    let mut terms = Vec::new();
    for node in &tenure.cluster.nodes {
        let values = scrape(node.metrics).await?;
        terms.push(value(&values, "tenure_raft_term")? as u64);
    }
    Ok(terms)
}
