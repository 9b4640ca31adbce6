//! The comparison's options, and the tables, rows and servers that they select.

use std::{num::NonZeroUsize, path::PathBuf, time::Duration};

use clap::ValueEnum;
use tenure_tests::server_cluster::{Outcome, tenure_binary};

use super::{grpc, slow_disk};
use crate::{
    closed_loop::Window,
    http_cluster::{Product, Program},
    production, workload,
};

/// A table of results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Table {
    /// Many services with TLS and auditing, beside OpenBao and Vault
    Production,
    /// One token without TLS or auditing, beside OpenBao and Vault
    HotToken,
    /// gRPC calls beside etcd's
    Grpc,
    /// `tenure agent` beside `bao agent`
    Agent,
    /// Token creation with 2 ms for each fsync, beside OpenBao, Vault and etcd
    SlowDisk,
}

impl Table {
    fn row_names(self) -> Vec<String> {
        match self {
            Self::Production => names::<production::Workload>(),
            Self::HotToken => names::<workload::Workload>(),
            Self::Grpc => names::<grpc::Row>(),
            Self::SlowDisk => names::<slow_disk::Row>(),
            // This table is measured as a whole.
            Self::Agent => vec![name(&self)],
        }
    }
}

fn name(value: &impl ValueEnum) -> String {
    value
        .to_possible_value()
        .map_or_else(String::new, |value| value.get_name().to_owned())
}

fn names<T: ValueEnum>() -> Vec<String> {
    T::value_variants().iter().map(name).collect()
}

fn describe_rows(tables: &[Table]) -> String {
    let describe =
        |table: &Table| format!("Rows of {}: {}", name(table), table.row_names().join(", "));
    tables.iter().map(describe).collect::<Vec<_>>().join("\n")
}

/// Parses a positive number of seconds.
pub fn parse_seconds(text: &str) -> Result<Duration, &'static str> {
    text.parse()
        .ok()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        .filter(|duration| !duration.is_zero())
        .ok_or("expected a positive number, such as 0.5")
}

/// Options of the comparison.
#[derive(Debug, clap::Args)]
#[command(after_help = describe_rows(Table::value_variants()))]
pub struct Arguments {
    /// Path to the `bao` executable
    #[arg(long)]
    pub openbao: Option<PathBuf>,
    /// Path to the `vault` executable
    #[arg(long)]
    pub vault: Option<PathBuf>,
    /// Path to the `etcd` executable
    #[arg(long)]
    pub etcd: Option<PathBuf>,
    /// Tables to measure
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Table::value_variants().to_vec())]
    tables: Vec<Table>,
    /// Rows to measure; defaults to all rows of the tables
    #[arg(long, value_delimiter = ',')]
    rows: Vec<String>,
    /// Number of rounds, in which the servers take turns; the median is reported
    #[arg(long, default_value = "3")]
    pub rounds: NonZeroUsize,
    /// Duration of each measurement; userpass logins and RSA certificates take four times as long
    #[arg(long, default_value = "1", value_parser = parse_seconds)]
    pub seconds: Duration,
    /// Number of services in the production table
    #[arg(long, default_value = "2000")]
    pub services: NonZeroUsize,
    /// Number of concurrent clients in the hot-token, grpc and agent tables
    #[arg(long, default_value = "64")]
    pub clients: NonZeroUsize,
    /// Numbers of cached leases at which to measure the agents' memory, in increasing order
    #[arg(long, value_delimiter = ',', default_value = "1000,10000")]
    pub agent_leases: Vec<usize>,
}

impl Arguments {
    /// Returns the selected tables that have a selected row. Fails if a row is in none of them.
    pub(super) fn selected_tables(&self) -> Outcome<Vec<Table>> {
        let known: Vec<String> = self
            .tables
            .iter()
            .copied()
            .flat_map(Table::row_names)
            .collect();
        if let Some(row) = self.rows.iter().find(|row| !known.contains(row)) {
            return Err(format!(
                "unknown row {row}\n{}",
                describe_rows(&self.tables)
            ));
        }

        let mut tables = self.tables.clone();
        tables.retain(|table| table.row_names().iter().any(|row| self.selects(row)));

        // The disk stays slow once that table has run.
        tables.sort_by_key(|table| *table == Table::SlowDisk);
        tables.dedup();
        Ok(tables)
    }

    /// Returns the selected rows of one table.
    pub(super) fn selected_rows<T: ValueEnum>(&self) -> Vec<T> {
        let mut rows = T::value_variants().to_vec();
        rows.retain(|row| self.selects(&name(row)));
        rows
    }

    fn selects(&self, name: &str) -> bool {
        self.rows.is_empty() || self.rows.iter().any(|row| row == name)
    }

    /// Returns Tenure, and then the available peers that serve the same HTTP API.
    pub(super) fn http_servers(&self) -> Outcome<Vec<Program>> {
        let mut servers = vec![Program {
            product: Product::Tenure,
            path: tenure_binary()?,
        }];
        servers.extend(self.http_peers());

        Ok(servers)
    }

    /// Returns the available peers that serve Tenure's HTTP API.
    pub(super) fn http_peers(&self) -> Vec<Program> {
        let paths = [
            (Product::OpenBao, self.openbao.clone()),
            (Product::Vault, self.vault.clone()),
        ];

        let programs = paths
            .into_iter()
            .filter_map(|(product, path)| path.map(|path| Program { product, path }));
        programs.collect()
    }

    /// Returns a window with a warm-up of 20%.
    pub(super) fn window(&self) -> Window {
        Window {
            warm_up: self.seconds / 5,
            measured: self.seconds,
        }
    }
}
