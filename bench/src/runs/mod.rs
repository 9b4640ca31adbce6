//! The benchmarks, one per module.

pub mod acme;
pub mod compare;
pub mod crl;
pub mod database;
pub mod expiry;
pub mod failover;
pub mod fleet;
pub mod growth;
pub mod identities;
pub mod interfaces;
pub mod namespaces;
pub mod ready;
pub mod replicas;
pub mod restore;
pub mod state_check;
pub mod steady;
pub mod transit;
pub mod tree;

use std::{path::Path, time::Duration};

use futures_util::{StreamExt, stream};
use tempfile::TempDir;
use tenure_tests::server_cluster::Outcome;

use crate::{
    limits::{FILL_CLIENTS, HOUR},
    operation::TargetNode,
    tenure::{Tenure, lease_request},
};

/// Creates a temporary directory for data and logs, which is deleted on drop.
fn temp_dir(dir: &Path) -> Outcome<TempDir> {
    let mut builder = tempfile::Builder::new();
    let builder = builder.prefix("tenure-bench-").tempdir_in(dir);
    builder.map_err(|error| {
        format!(
            "failed to create a temporary directory in {}: {error}",
            dir.display()
        )
    })
}

/// Returns the median duration.
fn median(times: &mut [Duration]) -> Duration {
    times.sort();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

fn format_millis(time: Duration) -> String {
    format!("{:.0} ms", time.as_secs_f64() * 1_000.0)
}

/// Grants `count` leases with a one-hour TTL.
async fn grant_leases(tenure: &mut Tenure, count: usize) -> Outcome<()> {
    let node = tenure.node_index(TargetNode::Active).await?;
    let client = tenure.cluster.root_at(node)?;
    let grants = stream::iter(0..count).map(|_| client.grant_lease(lease_request(HOUR)));
    let mut grants = grants.buffer_unordered(FILL_CLIENTS);
    while let Some(granted) = grants.next().await {
        granted.map_err(|error| format!("failed to grant a lease: {error}"))?;
    }
    Ok(())
}

/// Prints a program's version, or that the program is missing.
fn print_version(name: &str, program: Option<&Path>) -> Outcome<()> {
    let Some(program) = program else {
        let flag = name.to_lowercase();
        println!("- {name}: NOT MEASURED. Install it, and pass its path with --{flag}.");
        return Ok(());
    };

    let output = tenure_tests::command(program)
        .arg("--version")
        .output()
        .map_err(|error| format!("failed to run {}: {error}", program.display()))?;
    let version = String::from_utf8_lossy(&output.stdout);

    println!("- {}", version.lines().next().unwrap_or(name));
    Ok(())
}
