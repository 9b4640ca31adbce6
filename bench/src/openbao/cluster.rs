//! Starts OpenBao processes, initializes them with one key share, unseals them, and waits until all
//! are voters.

use std::{
    fmt::Write,
    fs,
    net::SocketAddr,
    path::Path,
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

use crate::http_client::HttpClient;

/// Timeout for each startup step. A node becomes a voter 10 to 15 seconds after it joins.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(90);
/// Minimum time before resubmitting the share to a joining node. Two submissions in quick
/// succession make it run two leadership loops (seen with 2.7.2).
const UNSEAL_RETRY_INTERVAL: Duration = Duration::from_secs(15);

pub(super) struct Cluster {
    nodes: Vec<BaoNode>,
    pub(super) root: String,
}

struct BaoNode {
    api: SocketAddr,
    process: Process,
}

impl BaoNode {
    /// Returns the status of `sys/health`: 200 active, 429 standby, 501 uninitialized, 503 sealed.
    async fn health(&self) -> Outcome<u16> {
        let mut http = HttpClient::connect(self.api).await?;
        let response = http.call(Method::GET, "/v1/sys/health", "", Bytes::new());
        Ok(response.await?.0)
    }

    async fn unseal(&self, share: &str) -> Outcome<()> {
        let mut http = HttpClient::connect(self.api).await?;
        let body = json!({ "key": share });
        let response = http.json(Method::PUT, "/v1/sys/unseal", "", &body).await;
        response.map(drop)
    }

    async fn wait_for_health(&self, expected: &[u16]) -> Outcome<()> {
        let waited = wait_until(
            "OpenBao reports the expected health status",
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
    pub(super) async fn start(program: &Path, dir: &Path, count: usize) -> Outcome<Self> {
        let mut nodes = Vec::new();
        let mut first = None;
        for number in 1..=count {
            let name = format!("bao-{number}");
            let (api, peer) = (free_address(), free_address());
            let config = write_config(&dir.join(&name), &name, api, peer, first)?;
            first = first.or(Some(api));
            let mut command = tenure_tests::command(program);
            command
                .arg("server")
                .arg(format!("-config={}", config.display()));
            let process = Process::spawn(command, &dir.join("logs"), &name);
            let process = process.map_err(|error| format!("{}: {error}", program.display()))?;
            nodes.push(BaoNode { api, process });
        }
        let [first, others @ ..] = &nodes[..] else {
            return Err("a cluster needs at least one node".to_owned());
        };
        first.wait_for_health(&[501]).await?;
        let mut http = HttpClient::connect(first.api).await?;
        let body = json!({ "secret_shares": 1, "secret_threshold": 1 });
        let init = http.json(Method::PUT, "/v1/sys/init", "", &body).await?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let (share, root) = (text(&init["keys"][0]), text(&init["root_token"]));
        first.unseal(&share).await?;
        first.wait_for_health(&[200]).await?;
        for node in others {
            join(node, &share).await?;
        }
        let cluster = Self { nodes, root };
        cluster.wait_voters().await?;
        Ok(cluster)
    }

    async fn wait_voters(&self) -> Outcome<()> {
        let expected = self.nodes.len();
        wait_until(
            "all OpenBao nodes are voters",
            STARTUP_TIMEOUT,
            async || {
                let mut http = HttpClient::connect(self.active().await?).await?;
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
                match voters == expected {
                    true => Ok(()),
                    false => Err(format!("{voters} of {expected} voters")),
                }
            },
        )
        .await
    }

    async fn find_by_health(&self, expected: &[u16]) -> Outcome<SocketAddr> {
        wait_until(
            "an OpenBao node has the requested role",
            STARTUP_TIMEOUT,
            async || {
                for node in &self.nodes {
                    if expected.contains(&node.health().await?) {
                        return Ok(node.api);
                    }
                }
                Err("no node has the requested role".to_owned())
            },
        )
        .await
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.api).collect()
    }

    pub(super) async fn active(&self) -> Outcome<SocketAddr> {
        self.find_by_health(&[200]).await
    }

    pub(super) async fn standby(&self) -> Outcome<SocketAddr> {
        self.find_by_health(&[429, 472, 473]).await
    }
}

/// Waits for a node to join, and unseals it once it has been admitted.
async fn join(node: &BaoNode, share: &str) -> Outcome<()> {
    node.wait_for_health(&[501, 503]).await?;
    let mut submitted_at: Option<Instant> = None;
    wait_until("an OpenBao node joins", STARTUP_TIMEOUT, async || {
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

fn write_config(
    dir: &Path,
    name: &str,
    api: SocketAddr,
    peer: SocketAddr,
    leader: Option<SocketAddr>,
) -> Outcome<std::path::PathBuf> {
    let mut text = format!(
        "storage \"raft\" {{\n  path = \"{}/raft\"\n  node_id = \"{name}\"\n",
        dir.display()
    );
    let join_written = leader.map_or(Ok(()), |leader| {
        writeln!(
            text,
            "  retry_join {{ leader_api_addr = \"http://{leader}\" }}"
        )
    });
    let listener_written = write!(
        text,
        "}}\nlistener \"tcp\" {{\n  address = \"{api}\"\n  cluster_address = \"{peer}\"\n  \
         tls_disable = true\n}}\napi_addr = \"http://{api}\"\ncluster_addr = \"https://{peer}\"\n\
         log_level = \"info\"\n"
    );
    join_written
        .and(listener_written)
        .map_err(|error| error.to_string())?;
    let path = dir.join("bao.hcl");
    fs::create_dir_all(dir.join("raft"))
        .and_then(|()| fs::write(&path, text))
        .map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(path)
}
