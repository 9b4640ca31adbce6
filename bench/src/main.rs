//! The load generator. It benchmarks Tenure, OpenBao, Vault and etcd on this machine. Clusters are
//! real processes in temporary directories, which are deleted on exit.
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod agent;
mod bulk;
mod client;
mod closed_loop;
mod cpu_clock;
mod creator;
mod data_dir;
mod etcd;
mod foreground;
mod http_client;
mod http_cluster;
mod limits;
mod memory;
mod metrics;
mod openbao;
mod operation;
mod production;
mod report;
mod request;
mod runs;
mod sample;
mod slow_fsync;
mod system;
mod tenure;
mod workload;

use std::{path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand};
use tenure_tests::server_cluster::Outcome;
use tokio::{
    runtime::{Builder, Runtime},
    task::LocalSet,
};

// The generator shares its cores with the servers, so it needs a fast allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Benchmark Tenure on this machine, and compare it with OpenBao, Vault and etcd
///
/// The server is the `tenure` binary next to this program, or the one that
/// `TENURE_TEST_BINARY` names.
#[derive(Debug, Parser)]
#[command(name = "tenure-bench", version, args_override_self = true)]
struct Arguments {
    #[command(subcommand)]
    run: Run,
    /// Directory for cluster data, on the disk to measure. Defaults to the build's target directory
    #[arg(long, global = true)]
    dir: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Run {
    /// Compare Tenure with OpenBao, Vault and etcd
    Compare(runs::compare::Arguments),
    /// Measure commands, templates, long lists, the Python SDK and RSA certificates
    Interfaces(runs::interfaces::Arguments),
    /// Measure throughput, memory, disk, recovery and cleanup with a million tokens
    Growth(runs::growth::Arguments),
    /// Measure the pause in writes during restores of a million tokens
    Restore(runs::restore::Arguments),
    /// Measure kv reads and memory during a state check of a million tokens
    StateCheck(runs::state_check::Arguments),
    /// Measure the pause in writes when the active node is killed
    Failover(runs::failover::Arguments),
    /// Measure memory, idle CPU usage and failover with thousands of connected clients
    Fleet(runs::fleet::Arguments),
    /// Measure startup time for different numbers of live leases
    Ready(runs::ready::Arguments),
    /// Measure the revocation and cleanup of a large token tree and lease prefix
    Tree(runs::tree::Arguments),
    /// Measure the simultaneous expiry of many tokens and leases
    Expiry(runs::expiry::Arguments),
    /// Measure mass expiry and revocation of PostgreSQL users, including a day-long outage
    Database(runs::database::Arguments),
    /// Measure transit encryption on one and three nodes, and check that nothing is forwarded
    Transit(runs::transit::Arguments),
    /// Compare kv reads and logins in a namespace with those in the root
    Namespaces(runs::namespaces::Arguments),
    /// Measure the leader's CPU time for reads that non-voters serve
    Replicas(runs::replicas::Arguments),
    /// Measure the minting of SPIFFE identities beside OpenBao, and the delay of a denial
    Identities(runs::identities::Arguments),
    /// Measure complete ACME orders beside OpenBao
    Acme(runs::acme::Arguments),
    /// Measure the rotation and download of a large CRL
    Crl(runs::crl::Arguments),
    /// Apply full load for several minutes, and fail on a spurious election
    Steady(runs::steady::Arguments),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();

    match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => run_until_interrupted(&runtime, arguments.run, arguments.dir),
        Err(error) => failed(&error.to_string()),
    }
}

fn run_until_interrupted(runtime: &Runtime, run: Run, dir: Option<PathBuf>) -> ExitCode {
    let local = LocalSet::new();
    let result = local.block_on(runtime, async {
        tokio::select! {
            result = run_benchmark(run, dir) => Some(result),
            _ = tokio::signal::ctrl_c() => None,
        }
    });
    match result {
        Some(Ok(())) => ExitCode::SUCCESS,
        Some(Err(reason)) => failed(&reason),
        None => {
            eprintln!("interrupted: stopping the processes and deleting their data");
            ExitCode::from(130)
        }
    }
}

async fn run_benchmark(run: Run, dir: Option<PathBuf>) -> Outcome<()> {
    let dir = data_dir::choose(dir)?;
    match run {
        Run::Compare(arguments) => runs::compare::run(arguments, &dir).await,
        Run::Interfaces(arguments) => runs::interfaces::run(arguments, &dir).await,
        Run::Growth(arguments) => runs::growth::run(arguments, &dir).await,
        Run::Restore(arguments) => runs::restore::run(arguments, &dir).await,
        Run::StateCheck(arguments) => runs::state_check::run(arguments, &dir).await,
        Run::Failover(arguments) => runs::failover::run(arguments, &dir).await,
        Run::Fleet(arguments) => runs::fleet::run(arguments, &dir).await,
        Run::Ready(arguments) => runs::ready::run(arguments, &dir).await,
        Run::Tree(arguments) => runs::tree::run(arguments, &dir).await,
        Run::Expiry(arguments) => runs::expiry::run(arguments, &dir).await,
        Run::Database(arguments) => runs::database::run(arguments, &dir).await,
        Run::Transit(arguments) => runs::transit::run(arguments, &dir).await,
        Run::Namespaces(arguments) => runs::namespaces::run(arguments, &dir).await,
        Run::Replicas(arguments) => runs::replicas::run(arguments, &dir).await,
        Run::Identities(arguments) => runs::identities::run(arguments, &dir).await,
        Run::Acme(arguments) => runs::acme::run(arguments, &dir).await,
        Run::Crl(arguments) => runs::crl::run(arguments, &dir).await,
        Run::Steady(arguments) => runs::steady::run(arguments, &dir).await,
    }
}

fn failed(reason: &str) -> ExitCode {
    eprintln!("tenure-bench: {reason}");
    ExitCode::FAILURE
}
