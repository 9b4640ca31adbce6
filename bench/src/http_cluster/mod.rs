//! Starts a cluster of Tenure, OpenBao or Vault, with the same configuration and the same
//! HTTP requests.

mod certificates;
mod config;

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ::http::Method;
use bytes::Bytes;
use serde_json::{Value, json};
use tenure_tests::{
    Process,
    ports::free_address,
    server_cluster::{Outcome, wait_until},
};
use tokio::time::sleep;

pub use self::certificates::Certificates;
use self::config::{AUDIT_LOG, NodeConfig};
use crate::{
    closed_loop::{Window, Worker, measure},
    http_client::HttpEndpoint,
    operation::TargetNode,
    request::string_at,
    sample::Sample,
};

/// The size of a cluster, unless a benchmark chooses another.
pub const NODES: usize = 3;
/// Timeout for each startup step. An OpenBao node becomes a voter 10 to 15 seconds after it joins.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(90);
/// Minimum time before resubmitting the share to a joining node. Two submissions in quick
/// succession make OpenBao run two leadership loops (seen with 2.7.2).
const UNSEAL_RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// How long followers get to apply the last writes before their CPU time is read.
const APPLY_TIME: Duration = Duration::from_millis(200);

/// A server that this module can start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Product {
    /// Tenure.
    Tenure,
    /// OpenBao.
    OpenBao,
    /// HashiCorp Vault.
    Vault,
}

impl Product {
    /// Returns the display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tenure => "Tenure",
            Self::OpenBao => "OpenBao",
            Self::Vault => "Vault",
        }
    }
}

/// A server's executable.
pub struct Program {
    /// The server that the executable is.
    pub product: Product,
    /// The executable's path.
    pub path: PathBuf,
}

/// A running cluster.
pub struct Cluster {
    /// The server that the nodes run.
    pub product: Product,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The root token.
    pub root: String,
}

/// A running node.
pub struct Node {
    /// The client listener.
    pub api: HttpEndpoint,
    /// The server process.
    pub process: Process,
    audit_log: PathBuf,
}

impl Node {
    fn spawn(program: &Path, config: &NodeConfig<'_>) -> Outcome<Self> {
        let mut command = tenure_tests::command(program);
        command
            .arg("server")
            .arg(format!("-config={}", config.write()?.display()));
        let process = Process::spawn(command, &config.dir, "server");

        Ok(Self {
            api: HttpEndpoint {
                address: config.api,
                tls: config
                    .certificates
                    .map(|certificates| certificates.client.clone()),
            },
            process: process.map_err(|error| format!("{}: {error}", program.display()))?,
            audit_log: config.dir.join(AUDIT_LOG),
        })
    }

    /// Returns the status of `sys/health`: 200 active, 429 standby, 501 uninitialized, 503 sealed.
    async fn health(&self) -> Outcome<u16> {
        let mut http = self.api.connect().await?;
        let response = http.call(Method::GET, "/v1/sys/health", "", Bytes::new());
        Ok(response.await?.0)
    }

    async fn unseal(&self, share: &str) -> Outcome<()> {
        let mut http = self.api.connect().await?;
        let body = json!({ "key": share });
        http.json(Method::PUT, "/v1/sys/unseal", "", &body)
            .await
            .map(drop)
    }

    async fn wait_for_health(&self, expected: &[u16]) -> Outcome<()> {
        let waited = wait_until(
            "a node reports the expected health status",
            STARTUP_TIMEOUT,
            async || match self.health().await? {
                status if expected.contains(&status) => Ok(()),
                status => Err(format!(
                    "health status {status}, expected one of {expected:?}"
                )),
            },
        );
        waited
            .await
            .map_err(|reason| format!("{reason}\n{}", self.process.log_tail(20)))
    }
}

impl Cluster {
    /// Starts three unsealed voters. With `certificates`, they use TLS and a file audit device.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub async fn start(
        program: &Program,
        dir: &Path,
        certificates: Option<&Certificates>,
    ) -> Outcome<Self> {
        Self::start_nodes(program, dir, NODES, certificates).await
    }

    /// Like [`Self::start`], with `count` voters.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub async fn start_nodes(
        program: &Program,
        dir: &Path,
        count: usize,
        certificates: Option<&Certificates>,
    ) -> Outcome<Self> {
        let product = program.product;
        let mut nodes: Vec<Node> = Vec::new();
        for number in 1..=count {
            let config = NodeConfig {
                product,
                number,
                dir: dir.join(format!("{}-{number}", product.name())),
                api: free_address(),
                peer: free_address(),
                leader: nodes.first().map(|first| first.api.address),
                certificates,
            };
            nodes.push(Node::spawn(&program.path, &config)?);
        }

        let mut cluster = Self {
            product,
            nodes,
            root: String::new(),
        };
        cluster
            .initialize()
            .await
            .map_err(|error| format!("failed to start {}: {error}", product.name()))?;

        // Vault's configuration file cannot declare an audit device.
        if certificates.is_some() && product == Product::Vault {
            let active = cluster.active().await?;
            let body = json!({ "type": "file", "options": { "file_path": active.audit_log } });
            let mut http = active.api.connect().await?;
            http.json(Method::PUT, "/v1/sys/audit/file", &cluster.root, &body)
                .await?;
        }

        Ok(cluster)
    }

    async fn initialize(&mut self) -> Outcome<()> {
        let first = &self.nodes[0];
        first.wait_for_health(&[501]).await?;

        let mut http = first.api.connect().await?;
        let body = json!({ "secret_shares": 1, "secret_threshold": 1 });
        let init = http.json(Method::PUT, "/v1/sys/init", "", &body).await?;
        let share = string_at(&init, "/keys/0")?;
        self.root = string_at(&init, "/root_token")?;

        first.unseal(&share).await?;
        first.wait_for_health(&[200]).await?;
        for node in &self.nodes[1..] {
            join(node, &share).await?;
        }

        self.wait_voters().await
    }

    async fn wait_voters(&self) -> Outcome<()> {
        let expected = self.nodes.len();
        wait_until("all nodes are voters", STARTUP_TIMEOUT, async || {
            let mut http = self.active().await?.api.connect().await?;
            let path = "/v1/sys/storage/raft/configuration";
            let response = http.json(Method::GET, path, &self.root, &Value::Null).await;
            let response = response?;

            let servers = response["data"]["config"]["servers"].as_array();
            let voters = servers.map_or(0, |servers| {
                servers
                    .iter()
                    .filter(|server| server["voter"] == true)
                    .count()
            });
            if voters == expected {
                Ok(())
            } else {
                Err(format!("{voters} of {expected} voters"))
            }
        })
        .await
    }

    /// Returns the active node.
    ///
    /// # Errors
    /// Fails if no node becomes active.
    pub async fn active(&self) -> Outcome<&Node> {
        self.node(TargetNode::Active).await
    }

    /// Returns the active node or a standby.
    ///
    /// # Errors
    /// Fails if no node takes that role.
    pub async fn node(&self, target: TargetNode) -> Outcome<&Node> {
        let status = match target {
            TargetNode::Active => 200,
            TargetNode::Standby => 429,
        };

        wait_until("a node has the role", STARTUP_TIMEOUT, async || {
            for node in &self.nodes {
                if node.health().await? == status {
                    return Ok(node);
                }
            }
            Err(format!("{} has no {target} node", self.product.name()))
        })
        .await
    }

    /// Returns the CPU time that all nodes have used.
    ///
    /// # Errors
    /// Fails if the status of a process cannot be read.
    pub fn cpu_time(&self) -> Outcome<Duration> {
        self.nodes.iter().map(|node| node.process.cpu_time()).sum()
    }

    /// Measures connected clients and their CPU cost. `writes` is whether they change stored data.
    ///
    /// # Errors
    /// Fails if a node is down.
    pub async fn measure(
        &self,
        clients: Vec<impl Worker>,
        measured: Duration,
        writes: bool,
    ) -> Outcome<Sample> {
        // A warm-up would add to the CPU time. The median leaves out a round with cold caches.
        let window = Window {
            warm_up: Duration::ZERO,
            measured,
        };
        let cpu_before = self.cpu_time()?;
        let mut sample = measure(clients, window).await?;
        if writes {
            sleep(APPLY_TIME).await;
        }

        let cpu = self.cpu_time()? - cpu_before;
        let operations = sample.successes;
        sample.cluster_cpu_us =
            (operations > 0).then(|| cpu.as_micros() as f64 / operations as f64);

        Ok(sample)
    }

    /// Empties the audit logs, and returns the number of bytes that they had.
    ///
    /// # Errors
    /// Fails if a log cannot be truncated.
    pub fn truncate_audit_logs(&self) -> Outcome<u64> {
        let mut bytes = 0;
        for log in self.nodes.iter().map(|node| &node.audit_log) {
            // A standby that serves no requests has no log.
            if let Ok(metadata) = fs::metadata(log) {
                bytes += metadata.len();
                fs::write(log, "").map_err(|error| format!("{}: {error}", log.display()))?;
            }
        }
        Ok(bytes)
    }
}

/// Waits for a node to join, and unseals it once it has been admitted.
async fn join(node: &Node, share: &str) -> Outcome<()> {
    node.wait_for_health(&[501, 503]).await?;
    let mut submitted_at: Option<Instant> = None;
    wait_until("a node joins", STARTUP_TIMEOUT, async || {
        if submitted_at.is_none_or(|at| at.elapsed() > UNSEAL_RETRY_INTERVAL) {
            // Unsealing fails until the node has contacted the cluster.
            if node.unseal(share).await.is_ok() {
                submitted_at = Some(Instant::now());
            }
        }
        match node.health().await? {
            200 | 429 | 472 | 473 => Ok(()),
            status => Err(format!("health status {status}")),
        }
    })
    .await
}
