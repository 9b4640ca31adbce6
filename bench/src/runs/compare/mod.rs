//! Compares Tenure with its peers, and prints the tables of `docs/benchmarks.md`.

mod agent;
mod arguments;
mod comparison;
mod grpc;
mod hot_token;
mod production;
mod slow_disk;

use std::path::Path;

use tenure_tests::server_cluster::{Outcome, tenure_binary};

use self::arguments::Table;
pub use self::{
    arguments::{Arguments, parse_seconds},
    comparison::{Comparison, Ratio},
};
use super::print_version;
use crate::report::Report;

/// Measures the selected tables.
///
/// # Errors
/// Fails if a cluster does not start, an operation fails on Tenure, or a target is missed.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let tables = arguments.selected_tables()?;

    println!();
    print_version("Tenure", Some(&tenure_binary()?))?;
    print_version("OpenBao", arguments.openbao.as_deref())?;
    print_version("Vault", arguments.vault.as_deref())?;
    print_version("etcd", arguments.etcd.as_deref())?;
    println!(
        "\nCells are operations per second (p99 in ms), and in the production table the cluster's \
         CPU time for each.\nRatios are to the better peer, and above 1 if Tenure is better. \
         Figures are medians of {} × {:?}.",
        arguments.rounds, arguments.seconds
    );

    let mut report = Report::default();
    for table in tables {
        let temp = super::temp_dir(dir)?;
        match table {
            Table::Production => production::run(&arguments, temp.path(), &mut report).await?,
            Table::HotToken => hot_token::run(&arguments, temp.path(), &mut report).await?,
            Table::Grpc => grpc::run(&arguments, temp.path(), &mut report).await?,
            Table::Agent => agent::run(&arguments, temp.path(), &mut report).await?,
            Table::SlowDisk => slow_disk::run(&arguments, temp.path(), &mut report).await?,
        }
    }

    report.finish(None)
}
