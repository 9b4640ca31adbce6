//! The transit seal against a real transit server, which is a second Tenure node.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;
use tenure_client::Health;
use tenure_client::proto::InitRequest;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use crate::http_client::Http;
use crate::operations::backup::{restore, save};
use crate::operations::monitoring::{wait_for_problem, wait_until_resolved};
use crate::seal::auto_unseal::{first_node_log, init_auto_unsealed};
use crate::{TestResult, run};

/// Covers the interval of the periodic key check on a busy machine.
const NEXT_CHECK: Duration = Duration::from_secs(60);

/// A server with the transit keys `unseal` and `unseal-new`.
pub struct TransitServer {
    cluster: ServerCluster,
    token_file: PathBuf,
}

impl TransitServer {
    pub async fn start(scenario: &Scenario) -> TestResult<Self> {
        let options = ServerOptions { tls: false, ..ServerOptions::new(1)?.with_debug_logs() };
        let (dir, logs) = (scenario.dir().join("transit"), scenario.logs().join("transit"));
        let server = Self {
            cluster: ServerCluster::start(&dir, &logs, options).await?,
            token_file: scenario.dir().join("transit.token"),
        };
        let policy = r#"
            path "transit/encrypt/unseal*" { capabilities = ["update"] }
            path "transit/decrypt/unseal*" { capabilities = ["update"] }"#;
        server.post("sys/mounts/transit", json!({"type": "transit"})).await?;
        server.post("transit/keys/unseal", json!({})).await?;
        server.post("transit/keys/unseal-new", json!({})).await?;
        server.post("sys/policies/acl/unseal", json!({ "policy": policy })).await?;
        Ok(server)
    }

    async fn post(&self, path: &str, body: serde_json::Value) -> TestResult<serde_json::Value> {
        let (address, root) = (self.cluster.node(0)?.api, self.cluster.root());
        let mut http = Http::plain(address, root.expose()).await?;
        let response = http.request("POST", path, &body.to_string()).await?;
        ensure!(response.status < 300, "{path}: {response:?}");
        Ok(response.json())
    }

    /// Replaces the seal's token with a new one, and returns it.
    pub async fn issue_token(&self, renewable: bool) -> TestResult<String> {
        let request = json!({"policies": ["unseal"], "ttl": "1h", "renewable": renewable});
        let response = self.post("auth/token/create", request).await?;
        let token = response["auth"]["client_token"].as_str().ok_or("no token")?;
        std::fs::write(&self.token_file, token)?;
        Ok(token.to_owned())
    }

    pub async fn rotate(&self) -> TestResult {
        self.post("transit/keys/unseal/rotate", json!({})).await.map(drop)
    }

    async fn set_min_version(&self, version: u32) -> TestResult {
        let config = json!({ "min_decryption_version": version });
        self.post("transit/keys/unseal/config", config).await.map(drop)
    }

    /// Returns the seal stanza for one of this server's keys.
    pub fn stanza(&self, key: &str) -> TestResult<String> {
        Ok(format!(
            "seal \"transit\" {{\n  address = \"{}\"\n  token = \"file://{}\"\n  key_name = \"{key}\"\n}}\n",
            self.cluster.node(0)?.url(),
            self.token_file.display()
        ))
    }

    /// Starts an uninitialized node that uses this server as its seal.
    async fn spawn_node(&self, scenario: &Scenario) -> TestResult<ServerCluster> {
        let mut options = ServerOptions::new(1)?.with_debug_logs();
        options.extra_config = self.stanza("unseal")?;
        Ok(ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?)
    }
}

/// Waits for a log line that contains all of `parts`.
async fn logged(cluster: &mut ServerCluster, parts: &[&str]) -> TestResult {
    wait_until(&format!("the log has {parts:?}"), NEXT_CHECK, async || {
        let log = first_node_log(cluster)?;
        let matches = |line: &str| parts.iter().all(|part| line.contains(part));
        ensure!(log.lines().any(matches), "not yet");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn restart_and_unseal(cluster: &mut ServerCluster) -> TestResult {
    cluster.restart(0).await?;
    cluster.node(0)?.wait_health("tenure.active", Health::Serving).await?;
    Ok(())
}

#[test]
#[ignore = "system: elections"]
fn old_key_versions_can_be_retired() {
    run(async |scenario| {
        let mut transit = TransitServer::start(scenario).await?;
        transit.issue_token(true).await?;
        let mut cluster = transit.spawn_node(scenario).await?;
        init_auto_unsealed(&mut cluster).await?;
        let snapshot = save(&cluster.client()?).await?;

        scenario.log("version 1 is retired too early, while the node is down");
        cluster.node_mut(0)?.kill();
        transit.rotate().await?;
        transit.set_min_version(2).await?;
        cluster.restart(0).await?;
        logged(&mut cluster, &["transit/decrypt/unseal", "400", "too old"]).await?;
        transit.set_min_version(1).await?;
        logged(&mut cluster, &["rewrapped the root key", "v2"]).await?;

        scenario.log("version 2 is retired while the node runs");
        transit.rotate().await?;
        transit.set_min_version(3).await?;
        logged(&mut cluster, &["rewrapped the root key", "v3"]).await?;
        restart_and_unseal(&mut cluster).await?;

        scenario.log("a snapshot from version 1 is restored while the transit server is down");
        transit.cluster.node_mut(0)?.process()?.pause();
        restore(&cluster.client()?, &snapshot, false).await?;
        cluster.node_mut(0)?.kill();
        transit.cluster.node_mut(0)?.process()?.resume();
        restart_and_unseal(&mut cluster).await
    });
}

#[test]
#[ignore = "system: elections"]
fn renewal_stops_until_a_non_renewable_token_is_replaced() {
    run(async |scenario| {
        let mut transit = TransitServer::start(scenario).await?;
        transit.issue_token(false).await?;
        let mut cluster = transit.spawn_node(scenario).await?;
        logged(&mut cluster, &["token is not renewable"]).await?;
        init_auto_unsealed(&mut cluster).await?;
        let token = transit.issue_token(true).await?;
        wait_until("the new token is renewed", WAIT_TIMEOUT, async || {
            let info = transit.post("auth/token/lookup", json!({ "token": token })).await?;
            ensure!(info["data"]["last_renewal_time"].is_number(), "{info}");
            Ok(())
        })
        .await?;
        let log = first_node_log(&mut transit.cluster)?;
        let is_renewal = |line: &&str| line.contains("renew-self") && line.contains("request done");
        let renewals = log.lines().filter(is_renewal).count();
        ensure!(renewals <= 2, "{renewals} renewal requests for two tokens");
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn failing_token_renewal_is_reported() {
    run(async |scenario| {
        let transit = TransitServer::start(scenario).await?;
        std::fs::write(&transit.token_file, "hvs.unknown")?;
        let cluster = transit.spawn_node(scenario).await?;
        wait_for_problem(cluster.node(0)?, "seal_provider_failing", "(renew)").await?;
        transit.issue_token(true).await?;
        wait_until_resolved(cluster.node(0)?, "seal_provider_failing").await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_failed_init_leaves_nothing_behind() {
    run(async |scenario| {
        let transit = TransitServer::start(scenario).await?;
        std::fs::write(&transit.token_file, "hvs.unknown")?;
        let mut cluster = transit.spawn_node(scenario).await?;
        let second = cluster.add_node().await?;
        let request =
            InitRequest { recovery_shares: 1, recovery_threshold: 1, ..InitRequest::default() };
        let client = cluster.node(second)?.client().with_retry_window(Duration::ZERO);
        let error = client.init_with(request.clone()).await.err().ok_or("init succeeded")?;
        ensure!(error.to_string().contains("permission denied"), "{error}");

        // Retry init on the first node, now with a valid transit token. `init_auto_unsealed` waits
        // until both nodes are voters, so the node whose init failed must be able to join.
        transit.issue_token(true).await?;
        init_auto_unsealed(&mut cluster).await?;
        let error = client.init_with(request).await.err().ok_or("a second init succeeded")?;
        ensure!(error.reason() == Some("ALREADY_INITIALIZED"), "{error}");
        Ok(())
    });
}
