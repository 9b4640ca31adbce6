//! Self-initialization on real processes: a new cluster configures itself, survives a crash at any
//! step, and is never founded twice.

mod configuring;
mod founding;
mod kubernetes;

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tenure_client::Health;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use super::auto_unseal::static_seal_options;
use crate::TestResult;
use crate::http_client::Http;

const WAIVED: &str = "waive_recovery_keys = true";
const PASSWORD: &str = "canary-password";
const CONSUMED: &str = "the claim is already consumed";

/// Creates the user `admin`. `{root}` is the scenario's directory.
const ADMIN_STANZA: &str = r#"
initialize "admin" {
  request "auth" {
    operation = "update"
    path      = "sys/auth/userpass"
    data      = { type = "userpass" }
  }
  request "policy" {
    operation = "update"
    path      = "/sys/policies/acl/admin"
    data = {
      policy = <<-EOT
        path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }
      EOT
    }
  }
  request "user" {
    operation = "create"
    path      = "auth/userpass/users/admin"
    data = {
      token_policies = ["admin"]
      password       = { eval_source = "file", eval_type = "string", path = "{root}/password" }
    }
  }
}
"#;

/// The files that the nodes of a test share.
struct Site {
    root: PathBuf,
    logs: PathBuf,
}

impl Site {
    /// Creates everything but the claim, so that nothing happens before [`Self::offer_claim`].
    fn new(scenario: &Scenario) -> TestResult<Self> {
        let root = scenario.dir().to_owned();
        fs::write(root.join("password"), PASSWORD)?;
        fs::create_dir(root.join("files"))?;
        Ok(Self { root, logs: scenario.logs() })
    }

    /// Returns options whose `self_init` stanza has a file claim and the given further keys.
    fn options(&self, nodes: usize, keys: &str, stanzas: &str) -> TestResult<ServerOptions> {
        let keys = format!("claim \"file\" {{ path = \"{{root}}/claim\" }}\n{keys}");
        self.options_without_claim(nodes, &keys, stanzas)
    }

    fn options_without_claim(
        &self,
        nodes: usize,
        keys: &str,
        stanzas: &str,
    ) -> TestResult<ServerOptions> {
        let mut options = static_seal_options(&self.root, nodes)?.with_debug_logs();
        let stanzas = format!("self_init {{\nfounder = \"node-1\"\n{keys}\n}}\n{stanzas}\n");
        options.extra_config += &stanzas.replace("{root}", &self.root.display().to_string());
        Ok(options)
    }

    async fn spawn(&self, options: ServerOptions) -> TestResult<ServerCluster> {
        Ok(ServerCluster::spawn(&self.root, &self.logs, options).await?)
    }

    fn offer_claim(&self) -> TestResult {
        Ok(fs::write(self.root.join("claim"), "")?)
    }

    /// Returns the claim's current content, or null while it is available.
    fn claim(&self) -> TestResult<Value> {
        let text = fs::read_to_string(self.root.join("claim"))?;
        Ok(serde_json::from_str(text.lines().last().unwrap_or("null"))?)
    }

    async fn wait_for_claim_state(&self, state: &str) -> TestResult<Value> {
        Ok(wait_until(&format!("the claim is {state}"), WAIT_TIMEOUT, async || {
            let claim = self.claim()?;
            ensure!(claim["state"] == state, "{claim}");
            Ok(claim)
        })
        .await?)
    }
}

/// Waits until a node reports a problem that contains `text`.
async fn wait_for_problem(cluster: &ServerCluster, index: usize, text: &str) -> TestResult {
    Ok(wait_until(&format!("node {index} reports {text:?}"), WAIT_TIMEOUT, async || {
        let problems = cluster.node(index)?.status().await?.problems;
        ensure!(problems.iter().any(|problem| problem.text.contains(text)), "{problems:?}");
        Ok(())
    })
    .await?)
}

/// Waits until the founder gives `text` as its reason not to initialize.
async fn wait_until_blocked(cluster: &ServerCluster, text: &str) -> TestResult {
    wait_for_problem(cluster, 0, text).await?;
    let status = cluster.node(0)?.status().await?;
    ensure!(!status.initialized, "{status:?}");
    Ok(())
}

/// Waits until the nodes are ready, and returns the ID of their common cluster.
async fn wait_ready(cluster: &ServerCluster, nodes: &[usize]) -> TestResult<String> {
    let mut ids = Vec::new();
    for &index in nodes {
        cluster.node(index)?.wait_health("tenure.ready", Health::Serving).await?;
        ids.push(cluster.node(index)?.status().await?.cluster_id);
    }
    ids.dedup();
    ensure!(ids.len() == 1, "there are several clusters: {ids:?}");
    Ok(ids.remove(0))
}

async fn wait_for_three_voters(admin: &mut Http) -> TestResult {
    Ok(wait_until("all nodes are voters", WAIT_TIMEOUT, async || {
        let peers = admin.request("GET", "sys/storage/raft/configuration", "").await?;
        ensure!(peers.body.matches("\"voter\":true").count() == 3, "{peers:?}");
        Ok(())
    })
    .await?)
}

/// Kills a node and deletes its data directory.
fn lose_volume(cluster: &mut ServerCluster, index: usize) -> TestResult {
    cluster.node_mut(index)?.kill();
    Ok(fs::remove_dir_all(&cluster.node(index)?.data)?)
}

/// Restarts the founder, and waits until it crashes at a failpoint. `skipped` is the number of
/// times that it passes the failpoint first.
fn crash_founder_at(cluster: &mut ServerCluster, failpoint: &str, skipped: usize) -> TestResult {
    let founder = cluster.node_mut(0)?;
    founder.kill();
    let action = format!("{failpoint}={skipped}*off->return");
    founder.environment.push(("FAILPOINTS".to_owned(), action));
    cluster.launch(0)?;
    let founder = cluster.node_mut(0)?;
    founder.environment.pop();
    let exit = founder.process()?.wait_exit(WAIT_TIMEOUT);
    let exit = exit.map_err(|error| format!("{failpoint}: {error}"))?;
    ensure!(exit.code().is_none(), "{failpoint}: {exit}");
    Ok(())
}

/// Returns a connection with a token of `admin`.
async fn log_in(cluster: &ServerCluster, index: usize) -> TestResult<Http> {
    let mut http = Http::connect(cluster, index, "").await?;
    let body = json!({ "password": PASSWORD }).to_string();
    let login = http.request("POST", "auth/userpass/login/admin", &body).await?;
    http.with_token(&login.must_be(200)?.text("/auth/client_token")?);
    Ok(http)
}

/// Checks that no root token exists, and returns the display names of the other tokens.
async fn ensure_no_root_token(admin: &mut Http) -> TestResult<Vec<String>> {
    let listed = admin.request("LIST", "auth/token/accessors", "").await?.must_be(200)?.json();
    let mut names = Vec::new();
    for accessor in listed["data"]["keys"].as_array().ok_or("no accessors")? {
        let body = json!({ "accessor": accessor }).to_string();
        let token = admin.request("POST", "auth/token/lookup-accessor", &body).await?;
        ensure!(token.json()["data"]["policies"] != json!(["root"]), "{token:?}");
        names.push(token.must_be(200)?.text("/data/display_name")?);
    }
    names.sort();
    Ok(names)
}
