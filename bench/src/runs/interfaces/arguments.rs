//! The options of the interfaces benchmark.

use std::{num::NonZeroUsize, path::PathBuf};

use clap::{ValueEnum, value_parser};
use tenure_tests::server_cluster::Outcome;

use crate::sample::median;

/// Measurements that share their servers.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Row {
    /// CPU time of `kv get` with and without TLS
    Tls,
    /// CPU time of the agent for a template with many secrets
    Agent,
    /// Serial round trips of `kv move`
    KvMove,
    /// Serial round trips of `apply`
    Apply,
    /// CPU time to list groups and entities, beside OpenBao
    IdentityLists,
    /// CPU time to list certificates and to fetch a CRL, beside OpenBao
    PkiLists,
    /// CPU time of a read with Python's asyncio and blocking clients
    Python,
    /// Latency and sustained rate of RSA certificates, beside Vault
    Rsa,
}

/// Options of the interfaces benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Path to the `bao` executable
    #[arg(long)]
    pub openbao: Option<PathBuf>,
    /// Path to the `vault` executable
    #[arg(long)]
    pub vault: Option<PathBuf>,
    /// Path to a Python interpreter that has the Python SDK's dependencies
    #[arg(long)]
    pub python: Option<PathBuf>,
    /// Wheel or directory of the Python SDK; defaults to the one that the interpreter has installed
    #[arg(long)]
    pub python_sdk: Option<PathBuf>,
    /// Rows to measure
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Row::value_variants().to_vec())]
    pub rows: Vec<Row>,
    /// Number of rounds for each CPU time; the median is reported
    #[arg(long, default_value = "7")]
    rounds: NonZeroUsize,
    /// Size of the inputs in percent, for a quick trial; the targets assume 100
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u8).range(1..=100))]
    size_percent: u8,
    /// Delay of each response while round trips are counted; a short one overcounts concurrent requests
    #[arg(long, default_value_t = 30)]
    pub delay_ms: u64,
}

impl Arguments {
    /// Returns the size of an input whose full size is `count`.
    pub(super) fn size(&self, count: usize) -> usize {
        (count * usize::from(self.size_percent)).div_ceil(100)
    }

    /// Measures `N` subjects in turn, and returns the median of each. `measure` takes the subject's
    /// index. A first round warms the caches, and does not count.
    pub(super) async fn take_turns<const N: usize>(
        &self,
        measure: impl AsyncFnMut(usize) -> Outcome<f64>,
    ) -> Outcome<[f64; N]> {
        medians_in_turn(self.rounds.get(), measure).await
    }
}

/// Like [`Arguments::take_turns`], for a given number of rounds.
pub async fn medians_in_turn<const N: usize>(
    rounds: usize,
    mut measure: impl AsyncFnMut(usize) -> Outcome<f64>,
) -> Outcome<[f64; N]> {
    let mut figures = [const { Vec::new() }; N];
    for _ in 0..=rounds {
        for (subject, figures) in figures.iter_mut().enumerate() {
            figures.push(measure(subject).await?);
        }
    }

    Ok(figures.map(|figures| median(figures.into_iter().skip(1)).unwrap_or(f64::NAN)))
}
