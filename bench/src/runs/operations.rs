//! Measures the throughput of Tenure, OpenBao and the bare stack (Tenure's gRPC, Raft and RocksDB
//! layers alone), alternating between them in one run.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use tenure_tests::server_cluster::Outcome;

use super::temp_dir;
use crate::{
    bare::{BareCluster, BareRequest},
    closed_loop::{Sample, Window},
    metrics::WriteStats,
    openbao::OpenBao,
    operation::{Operation, TargetNode},
    table::{Row, Table},
    tenure::{ServerCounts, Tenure},
};

/// Options of the throughput benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Cluster sizes to measure
    #[arg(long, value_delimiter = ',', default_value = "3,1")]
    nodes: Vec<usize>,
    /// Numbers of concurrent clients to measure
    #[arg(long, value_delimiter = ',', default_value = "64,16,1")]
    clients: Vec<usize>,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Warm-up time before each measurement, in seconds
    #[arg(long, default_value_t = 1)]
    warm: u64,
    /// Number of rounds, in which the systems alternate; the median is reported
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Path to the `bao` executable; if omitted, OpenBao is skipped
    #[arg(long)]
    openbao: Option<PathBuf>,
    /// Operations to measure: create, lookup-self, renew-self, revoke, grant-lease
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Operation::ALL)]
    operations: Vec<Operation>,
    /// Skip the bare stack
    #[arg(long)]
    no_bare: bool,
    /// Skip the TLS measurements
    #[arg(long)]
    no_tls: bool,
}

/// Runs the benchmark and prints one table for each cluster size and client count.
///
/// # Errors
/// Fails if a cluster does not start or a measurement fails.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    println!(
        "Measured for {} s after a {} s warm-up, median of {} rounds. In parentheses: p50 / \
         p99 latency and the load generator's CPU usage.\n",
        arguments.seconds, arguments.warm, arguments.rounds
    );
    for nodes in &arguments.nodes {
        let clusters = Clusters::start(*nodes, &arguments, dir).await?;
        clusters.measure(*nodes, &arguments).await?;
    }
    Ok(())
}

/// The systems that are compared.
#[derive(Clone, Copy)]
enum System {
    TenureWithoutTls,
    Bare,
    TenureWithTls,
    OpenBao,
}

const SYSTEMS: [System; 4] = [
    System::TenureWithoutTls,
    System::Bare,
    System::TenureWithTls,
    System::OpenBao,
];

/// The running clusters of all compared systems.
struct Clusters {
    plain: Tenure,
    tls: Option<Tenure>,
    bare: Option<BareCluster>,
    openbao: Option<OpenBao>,
    _temp: tempfile::TempDir,
}

impl Clusters {
    async fn start(nodes: usize, arguments: &Arguments, dir: &Path) -> Outcome<Self> {
        let temp = temp_dir(dir)?;
        let path = temp.path();
        let openbao = match &arguments.openbao {
            Some(program) => Some(OpenBao::start(program, &path.join("openbao"), nodes).await?),
            None => None,
        };
        let tls = match arguments.no_tls {
            true => None,
            false => Some(Tenure::start(&path.join("tls"), nodes, true).await?),
        };
        let bare = match arguments.no_bare {
            true => None,
            false => Some(BareCluster::start(&path.join("bare"), nodes).await?),
        };
        Ok(Self {
            plain: Tenure::start(&path.join("plain"), nodes, false).await?,
            tls,
            bare,
            openbao,
            _temp: temp,
        })
    }

    async fn measure(mut self, nodes: usize, arguments: &Arguments) -> Outcome<()> {
        let window = Window {
            warm_up: Duration::from_secs(arguments.warm),
            measured: Duration::from_secs(arguments.seconds),
        };
        for clients in &arguments.clients {
            let echo = match &self.bare {
                Some(bare) => {
                    let echo =
                        bare.measure(BareRequest::Echo, TargetNode::Active, *clients, window);
                    Some(echo.await?)
                }
                None => None,
            };
            let mut table = Table {
                nodes,
                clients: *clients,
                echo,
                rows: Vec::new(),
            };
            for operation in arguments.operations.iter().copied() {
                for target_node in [TargetNode::Active, TargetNode::Standby] {
                    if target_node == TargetNode::Standby && nodes == 1 {
                        continue;
                    }
                    let row = self.measure_row(
                        operation,
                        target_node,
                        *clients,
                        arguments.rounds,
                        window,
                    );
                    let row = row.await;
                    let row =
                        row.map_err(|error| format!("{operation} ({target_node}): {error}"))?;
                    table.rows.push(row);
                }
            }
            println!("{table}");
        }
        Ok(())
    }

    async fn measure_row(
        &mut self,
        operation: Operation,
        target_node: TargetNode,
        clients: usize,
        rounds: usize,
        window: Window,
    ) -> Outcome<Row> {
        let mut samples: [Vec<Sample>; 4] = Default::default();
        let (mut written, mut served_locally) = (WriteStats::default(), Vec::new());
        for round in 0..rounds.max(1) {
            // Rotate the order in each round, because each system inherits the disk state that the
            // previous one left. Tenure goes first in the first round, because the bare stack must
            // write the same number of keys and bytes that Tenure was measured to write.
            for turn in 0..SYSTEMS.len() {
                let system = SYSTEMS[(round + turn) % SYSTEMS.len()];
                let measured =
                    self.measure_system(system, operation, target_node, clients, window, written);
                let (sample, counted) = measured.await?;
                samples[system as usize].extend(sample);
                if let Some(counted) = counted {
                    (written, served_locally) = (counted.written, counted.served_locally);
                }
            }
        }
        let [plain, bare, tls, openbao] = samples;
        Ok(Row {
            operation,
            target_node,
            written,
            served_locally,
            tenure: Sample::median(plain),
            tls: Sample::median(tls),
            bare: Sample::median(bare),
            openbao: Sample::median(openbao),
        })
    }

    /// Measures one system, if it is enabled. For Tenure without TLS, also returns its server-side
    /// counts.
    async fn measure_system(
        &mut self,
        system: System,
        operation: Operation,
        target_node: TargetNode,
        clients: usize,
        window: Window,
        written: WriteStats,
    ) -> Outcome<(Option<Sample>, Option<ServerCounts>)> {
        let sample = match system {
            System::TenureWithoutTls => {
                let measured = self.plain.measure(operation, target_node, clients, window);
                let (sample, counted) = measured.await?;
                return Ok((Some(sample), Some(counted)));
            }
            System::Bare => {
                let call = match operation.is_read() {
                    true => BareRequest::Get,
                    false => BareRequest::Put(written),
                };
                let Some(cluster) = &self.bare else {
                    return Ok((None, None));
                };
                let measured = cluster.measure(call, target_node, clients, window);
                Some(measured.await?)
            }
            System::TenureWithTls => {
                let Some(cluster) = &mut self.tls else {
                    return Ok((None, None));
                };
                let measured = cluster.measure(operation, target_node, clients, window);
                Some(measured.await?.0)
            }
            System::OpenBao => match &self.openbao {
                Some(openbao) if operation.exists_in_openbao() => {
                    let measured = openbao.measure(operation, target_node, clients, window);
                    Some(measured.await?)
                }
                _ => None,
            },
        };
        Ok((sample, None))
    }
}
