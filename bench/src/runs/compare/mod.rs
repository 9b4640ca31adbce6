//! Compares Tenure with other servers.

mod secrets_servers;
mod stores;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use tenure_tests::server_cluster::Outcome;

use self::secrets_servers::Setup;
use crate::{
    closed_loop::{Sample, Window},
    report::Report,
    workload::Workload,
};

/// A table of results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Table {
    /// The workloads beside OpenBao and Vault
    Plain,
    /// The same with TLS and auditing
    Secure,
    /// gRPC calls beside the bare stack and etcd
    Stores,
}

/// Options of the comparison.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Path to the `bao` executable
    #[arg(long)]
    openbao: Option<PathBuf>,
    /// Path to the `vault` executable
    #[arg(long)]
    vault: Option<PathBuf>,
    /// Path to the `etcd` executable
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Tables to measure
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "plain,secure,stores"
    )]
    tables: Vec<Table>,
    /// Workloads to measure in the plain and secure tables
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Workload::ALL)]
    workloads: Vec<Workload>,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Duration of each measurement, in milliseconds. A warm-up of 20% precedes it
    #[arg(long, default_value_t = 2_000)]
    millis: u64,
    /// Number of rounds, in which the systems alternate; the median is reported
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

impl Arguments {
    fn window(&self) -> Window {
        let measured = Duration::from_millis(self.millis);
        Window {
            warm_up: measured / 5,
            measured,
        }
    }

    /// Measures each of `systems` once a round, and returns the medians. The order rotates, because
    /// a system inherits the disk activity of the one before it.
    async fn take_turns(
        &self,
        systems: usize,
        mut measure: impl AsyncFnMut(usize) -> Outcome<Option<Sample>>,
    ) -> Outcome<Vec<Option<Sample>>> {
        let mut samples = vec![Vec::new(); systems];
        for round in 0..self.rounds {
            for system in (0..systems).map(|turn| (round + turn) % systems) {
                samples[system].extend(measure(system).await?);
            }
        }
        let median = |samples: Vec<Sample>| {
            if let Some(error) = samples.iter().find_map(|one| one.first_failure.as_ref()) {
                eprintln!("a request for the next row failed: {error}");
            }
            let failures = samples.iter().map(|sample| sample.failures).sum();
            Sample::median(samples).map(|median| Sample { failures, ..median })
        };
        Ok(samples.into_iter().map(median).collect())
    }
}

/// Measures the tables. Systems whose executable is not given are skipped.
///
/// # Errors
/// Fails if a cluster does not start, a measurement fails, or a target is missed.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    println!("Cells are requests per second, with the p99 latency in milliseconds.");
    let mut report = Report::default();
    for table in &arguments.tables {
        let temp = super::temp_dir(dir)?;
        let (dir, report) = (temp.path(), &mut report);
        match table {
            Table::Plain => secrets_servers::run(&arguments, Setup::Plain, dir, report).await?,
            Table::Secure => secrets_servers::run(&arguments, Setup::Secure, dir, report).await?,
            Table::Stores => stores::run(&arguments, dir, report).await?,
        }
    }
    report.finish(None)
}
