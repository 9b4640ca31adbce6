//! Measures transit encryption on one node and on three. The nodes share this machine, so
//! throughput does not scale. The benchmark checks that each node serves its own requests without
//! forwarding.

use std::{path::Path, time::Duration};

use tenure_tests::server_cluster::Outcome;

use super::temp_dir;
use crate::{
    closed_loop::{Window, Worker, measure},
    metrics,
    operation::TargetNode,
    tenure::{Client, Tenure},
};

const WRITE_RPC: &str = "/tenure.v1.SecretsService/Write";
const ENCRYPT_PATH: &str = "transit/encrypt/bench";
/// A request with 64 bytes of plaintext.
const PLAINTEXT: &str = r#"{"plaintext":"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWYwMTIzNDU2Nzg5YWJjZGVmMDEyMzQ1Njc4OWFiY2RlZg=="}"#;

/// Options of the transit benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Cluster sizes to measure
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    nodes: Vec<usize>,
    /// Number of clients per node
    #[arg(long, default_value_t = 16)]
    clients: usize,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 5)]
    seconds: u64,
}

struct EncryptWorker(Client);

impl Worker for EncryptWorker {
    async fn step(&mut self) -> Outcome<()> {
        self.0.write(ENCRYPT_PATH, PLAINTEXT).await
    }
}

/// Runs the benchmark and prints one row for each cluster size.
///
/// # Errors
/// Fails if a request fails or is forwarded.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    println!(
        "| nodes | clients | encryptions/s (p50 / p99 ms) | served by each node | forwarded \
         |\n|---|---|---|---|---|"
    );

    for nodes in arguments.nodes {
        let temp = temp_dir(dir)?;
        let mut tenure = Tenure::start(temp.path(), nodes, false).await?;
        let active = tenure.node_index(TargetNode::Active).await?;
        for mut client in tenure.clients(active, 1).await? {
            let mount = r#"{"type":"transit"}"#;
            client.write("sys/mounts/transit", mount).await?;
            client.write("transit/keys/bench", "{}").await?;
        }

        let mut workers = Vec::new();
        for node in 0..nodes {
            let clients = tenure.clients(node, arguments.clients).await?;
            workers.extend(clients.into_iter().map(EncryptWorker));
        }

        let window = Window {
            warm_up: Duration::from_secs(1),
            measured: Duration::from_secs(arguments.seconds),
        };
        let clients = workers.len();
        let before = tenure.scrape().await?;
        let sample = measure(workers, window).await?;
        let after = tenure.scrape().await?;
        if let Some(reason) = sample.first_failure {
            return Err(format!("{} requests failed: {reason}", sample.failures));
        }

        let served = metrics::served_locally(&before, &after, WRITE_RPC);
        let forwarded = metrics::forwarded(&before, &after, WRITE_RPC);
        println!(
            "| {nodes} | {clients} | {:.0} ({:.2} / {:.1}) | {served:?} | {forwarded} |",
            sample.rate, sample.p50_ms, sample.p99_ms
        );
        if forwarded > 0 || served.contains(&0) {
            return Err("a node forwarded requests or served none itself".to_owned());
        }
    }

    Ok(())
}
