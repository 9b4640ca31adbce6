//! Starts OpenBao or Vault processes, initializes them with one key share, unseals them, and waits until all
//! are voters.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use ::http::Method;
use bytes::Bytes;
use rustls::ClientConfig;
use serde_json::{Value, json};
use tenure_tests::{
    Process,
    ports::free_address,
    server_cluster::{Outcome, TestCa, wait_until},
};

use crate::http_client::{HttpEndpoint, tls_config};

/// Timeout for each startup step. A node becomes a voter 10 to 15 seconds after it joins.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(90);
/// Minimum time before resubmitting the share to a joining node. Two submissions in quick
/// succession make it run two leadership loops (seen with 2.7.2).
const UNSEAL_RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// A server that this module can start.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Product {
    /// OpenBao.
    #[default]
    OpenBao,
    /// HashiCorp Vault.
    Vault,
}

impl Product {
    /// Returns the display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::OpenBao => "OpenBao",
            Self::Vault => "Vault",
        }
    }
}

/// The settings of a cluster.
#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// The server that the executable is.
    pub product: Product,
    /// The issuer of the listeners' certificates, or `None` for no TLS.
    pub ca: Option<&'a TestCa>,
    /// An `audit` stanza for a file in `{dir}`. Vault gets the same device through its API.
    pub audit: Option<&'a str>,
}

/// A running cluster.
pub struct Cluster {
    nodes: Vec<BaoNode>,
    tls: Option<Arc<ClientConfig>>,
    /// The root token.
    pub root: String,
}

struct BaoNode {
    api: HttpEndpoint,
    process: Process,
}

impl BaoNode {
    /// Returns the status of `sys/health`: 200 active, 429 standby, 501 uninitialized, 503 sealed.
    async fn health(&self) -> Outcome<u16> {
        let mut http = self.api.connect().await?;
        let response = http.call(Method::GET, "/v1/sys/health", "", Bytes::new());
        Ok(response.await?.0)
    }

    async fn unseal(&self, share: &str) -> Outcome<()> {
        let mut http = self.api.connect().await?;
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
        Self::start_with(program, dir, count, Options::default()).await
    }

    /// Starts `count` unsealed voters from the executable `program`.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub async fn start_with(
        program: &Path,
        dir: &Path,
        count: usize,
        options: Options<'_>,
    ) -> Outcome<Self> {
        let tls = options.ca.map(tls_config).transpose()?;
        let mut nodes = Vec::new();
        let mut first = None;
        for number in 1..=count {
            let name = format!("bao-{number}");
            let (api, peer) = (free_address(), free_address());
            let config = write_config(&dir.join(&name), &name, (api, peer), first, options)?;
            first = first.or(Some(api));
            let mut command = tenure_tests::command(program);
            command
                .arg("server")
                .arg(format!("-config={}", config.display()));
            let process = Process::spawn(command, &dir.join("logs"), &name);
            let process = process.map_err(|error| format!("{}: {error}", program.display()))?;
            let api = HttpEndpoint {
                address: api,
                tls: tls.clone(),
            };
            nodes.push(BaoNode { api, process });
        }
        let [first, others @ ..] = &nodes[..] else {
            return Err("a cluster needs at least one node".to_owned());
        };
        first.wait_for_health(&[501]).await?;
        let mut http = first.api.connect().await?;
        let body = json!({ "secret_shares": 1, "secret_threshold": 1 });
        let init = http.json(Method::PUT, "/v1/sys/init", "", &body).await?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let (share, root) = (text(&init["keys"][0]), text(&init["root_token"]));
        first.unseal(&share).await?;
        first.wait_for_health(&[200]).await?;
        for node in others {
            join(node, &share).await?;
        }
        if options.audit.is_some() && options.product == Product::Vault {
            let body = json!({ "type": "file", "options": { "file_path": dir.join("audit.log") } });
            let mut http = first.api.connect().await?;
            http.json(Method::PUT, "/v1/sys/audit/file", &root, &body)
                .await?;
        }
        let cluster = Self { nodes, tls, root };
        cluster.wait_voters().await?;
        Ok(cluster)
    }

    async fn wait_voters(&self) -> Outcome<()> {
        let expected = self.nodes.len();
        wait_until(
            "all OpenBao nodes are voters",
            STARTUP_TIMEOUT,
            async || {
                let mut http = self.endpoint(self.active().await?).connect().await?;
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
                        return Ok(node.api.address);
                    }
                }
                Err("no node has the requested role".to_owned())
            },
        )
        .await
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.api.address).collect()
    }

    /// Returns the HTTP endpoint of the node at `address`.
    pub fn endpoint(&self, address: SocketAddr) -> HttpEndpoint {
        let tls = self.tls.clone();
        HttpEndpoint { address, tls }
    }

    /// Returns the address of the active node.
    ///
    /// # Errors
    /// Fails if no node becomes active.
    pub async fn active(&self) -> Outcome<SocketAddr> {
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
    (api, peer): (SocketAddr, SocketAddr),
    leader: Option<SocketAddr>,
    options: Options<'_>,
) -> Outcome<PathBuf> {
    let failed = |error: std::io::Error| format!("{}: {error}", dir.display());
    fs::create_dir_all(dir.join("raft")).map_err(failed)?;
    let (scheme, listener, trust) = match options.ca {
        Some(ca) => {
            ca.issue_server_certificate(dir, api.ip())?;
            fs::write(dir.join("ca.crt"), ca.pem()).map_err(failed)?;
            let listener =
                "tls_cert_file = \"{dir}/server.crt\"\n  tls_key_file = \"{dir}/server.key\"";
            ("https", listener, "leader_ca_cert_file = \"{dir}/ca.crt\"")
        }
        None => ("http", "tls_disable = true", ""),
    };
    let join = leader.map_or_else(String::new, |leader| {
        format!("retry_join {{\n    leader_api_addr = \"{scheme}://{leader}\"\n    {trust}\n  }}")
    });
    let extra = match options.product {
        Product::OpenBao => options.audit.unwrap_or_default(),
        Product::Vault => "disable_mlock = true",
    };
    let text = format!(
        r#"storage "raft" {{
  path = "{{dir}}/raft"
  node_id = "{name}"
  {join}
}}
listener "tcp" {{
  address = "{api}"
  cluster_address = "{peer}"
  {listener}
}}
api_addr = "{scheme}://{api}"
cluster_addr = "https://{peer}"
log_level = "info"
{extra}
"#
    );
    let path = dir.join("server.hcl");
    fs::write(&path, text.replace("{dir}", &dir.to_string_lossy())).map_err(failed)?;
    Ok(path)
}
