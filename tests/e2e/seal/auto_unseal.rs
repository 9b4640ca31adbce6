//! Auto-unseal with a static key file and with a fake transit engine. Nodes unseal themselves, and
//! a quorum of recovery shares authorizes rekeying and root token generation.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tenure_client::proto::{InitRequest, RekeyTarget, StartRekeyRequest};
use tenure_client::{Code, Health};
use tenure_tests::server_cluster::{Keys, ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};
use tokio::net::TcpListener;

use crate::http_client::Http;
use crate::support::http_stub;
use crate::{ALL_NODES, TestResult, create_token, run, token_request};

/// A sealed node retries an unavailable auto-unseal provider within this time.
const UNSEAL_RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns options for a cluster with a static seal, whose key file is in `dir`.
pub fn static_seal_options(dir: &std::path::Path, nodes: usize) -> TestResult<ServerOptions> {
    let key = dir.join("unseal.key");
    std::fs::write(&key, [7; 32])?;
    let mut options = ServerOptions::new(nodes)?.with_elections();
    options.extra_config = format!(
        "seal \"static\" {{\n  current_key_id = \"first\"\n  current_key = \"file://{}\"\n}}\n",
        key.display()
    );
    Ok(options)
}

fn init_request(recovery_shares: u32, recovery_threshold: u32) -> InitRequest {
    InitRequest { recovery_shares, recovery_threshold, ..InitRequest::default() }
}

/// Initializes the first node and waits until all nodes have unsealed themselves.
pub async fn init_auto_unsealed(cluster: &mut ServerCluster) -> TestResult<Keys> {
    let client = cluster.node(0)?.client();
    let before = client.seal_status().await?;
    ensure!(before.recovery_seal && before.sealed, "{before:?}");
    let with_shares =
        InitRequest { secret_shares: 5, secret_threshold: 3, ..InitRequest::default() };
    for bad in [with_shares, InitRequest::default(), init_request(2, 3)] {
        let code = client.init_with(bad).await.err().map(|error| error.code());
        ensure!(code == Some(Code::InvalidArgument), "{code:?}");
    }
    let initialized = client.init_with(init_request(3, 2)).await?;
    ensure!(
        initialized.shares.is_empty() && initialized.recovery_shares.len() == 3,
        "expected three recovery shares and no unseal shares"
    );
    let keys = Keys {
        shares: initialized.recovery_shares.iter().map(|share| share.to_vec()).collect(),
        threshold: 2,
        root: initialized.root_token,
    };
    cluster.keys = Some(keys.clone());
    for node in &cluster.nodes {
        node.wait_health("tenure.ready", Health::Serving).await?;
    }
    cluster.wait_converged().await?;
    Ok(keys)
}

/// Three nodes join and unseal themselves, also after all are killed or an operator seals one.
/// Recovery shares cannot unseal, but they can generate a root token and can be rekeyed.
#[test]
#[ignore = "system: elections"]
fn cluster_with_a_static_seal_unseals_itself() {
    run(async |scenario| {
        let options = static_seal_options(scenario.dir(), 3)?;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let keys = init_auto_unsealed(&mut cluster).await?;
        let (token, _) = create_token(&cluster.client()?, default_token_request("kept")).await?;
        let status = cluster.node(1)?.status().await?;
        ensure!(
            status.r#type == "static" && (status.shares, status.threshold) == (3, 2),
            "{status:?}"
        );
        scenario.log("three nodes unsealed themselves");
        rekey_root_key(&cluster, &keys).await?;

        for node in &mut cluster.nodes {
            node.kill();
        }
        for index in ALL_NODES {
            cluster.restart(index).await?;
        }
        for node in &cluster.nodes {
            node.ensure_accepts(&token).await?;
        }
        cluster.wait_converged().await?;
        scenario.log("all nodes unsealed after a restart");

        let active = cluster.wait_active().await?;
        cluster.root_at(active)?.seal().await?;
        // Submitting a recovery share to `unseal` has no effect.
        cluster.node(active)?.client().unseal(&keys.shares[0]).await?;
        cluster.node(active)?.wait_health("tenure.ready", Health::Serving).await?;
        cluster.node(active)?.ensure_accepts(&token).await?;

        rekey_recovery_shares(&cluster, &keys).await
    });
}

fn default_token_request(name: &str) -> tenure_client::proto::CreateTokenRequest {
    tenure_client::proto::CreateTokenRequest {
        policies: vec!["default".to_owned()],
        ..token_request(name)
    }
}

/// Replaces the root key, using a quorum of recovery shares. The auto-unseal provider encrypts the
/// new root key, so the rekey returns no shares. The caller then checks that nodes auto-unseal with
/// the new key.
async fn rekey_root_key(cluster: &ServerCluster, keys: &Keys) -> TestResult {
    let (client, target) = (cluster.client()?, RekeyTarget::Root);
    for shares in [2, 5] {
        let plan = StartRekeyRequest { shares, threshold: 2, ..StartRekeyRequest::default() };
        let code = client.start_rekey(plan).await.err();
        let code = code.map(|error| error.code());
        ensure!(code == Some(Code::InvalidArgument), "{code:?}");
    }
    let attempt = client.start_rekey(StartRekeyRequest::default()).await?;
    ensure!(attempt.required == 2, "{attempt:?}");
    let mut last_update = None;
    for share in keys.quorum() {
        let submitted = client.update_rekey(target, &attempt.nonce, share).await;
        last_update = Some(submitted?);
    }
    let last_update =
        last_update.filter(|response| response.complete && response.shares.is_empty());
    ensure!(last_update.is_some(), "the root key wasn't replaced");
    Ok(())
}

/// Rekeys the recovery shares, and checks that only the new ones can generate a root token.
async fn rekey_recovery_shares(cluster: &ServerCluster, keys: &Keys) -> TestResult {
    let client = cluster.client()?;
    let plan = |target: RekeyTarget| StartRekeyRequest {
        target: target.into(),
        shares: 2,
        threshold: 2,
        ..StartRekeyRequest::default()
    };
    let target = RekeyTarget::Recovery;
    let attempt = client.start_rekey(plan(target)).await?;
    let mut new_shares = Vec::new();
    for share in keys.quorum() {
        let submitted = client.update_rekey(target, &attempt.nonce, share).await;
        new_shares = submitted?.shares;
    }
    ensure!(new_shares.len() == 2, "no new recovery shares");
    let attempt = client.start_generate_root("").await?;
    let nonce = attempt.status.ok_or("no status")?.nonce;
    let mut rejection = None;
    for share in keys.quorum() {
        let submitted = client.update_generate_root(&nonce, share).await;
        rejection = submitted.err().map(|error| error.code());
    }
    ensure!(rejection == Some(Code::InvalidArgument), "old recovery shares: {rejection:?}");
    let mut complete = false;
    for share in &new_shares {
        let submitted = client.update_generate_root(&nonce, share).await;
        complete = submitted?.complete;
    }
    ensure!(complete, "no root token");
    Ok(())
}

/// Rotates the static seal's key. The node unseals with the old key set as `previous_key`, and
/// afterwards needs only the new key. Without a `seal` stanza, the node fails to start and logs
/// why.
#[test]
#[ignore = "system: elections"]
fn static_seal_key_can_be_rotated() {
    run(async |scenario| {
        let options = static_seal_options(scenario.dir(), 1)?;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        init_auto_unsealed(&mut cluster).await?;
        let (token, _) = create_token(&cluster.client()?, default_token_request("kept")).await?;
        let (old, new) = (scenario.dir().join("unseal.key"), scenario.dir().join("new.key"));
        std::fs::write(&new, hex::encode([9; 32]))?;
        let current = format!(
            "  current_key_id = \"second\"\n  current_key = \"file://{}\"\n",
            new.display()
        );
        let both = format!(
            "seal \"static\" {{\n{current}  previous_key_id = \"first\"\n  previous_key = \"file://{}\"\n}}\n",
            old.display()
        );
        let restart = async |cluster: &mut ServerCluster, seal_stanza: &str| {
            cluster.node_mut(0)?.kill();
            cluster.options.extra_config = seal_stanza.to_owned();
            cluster.restart(0).await
        };
        restart(&mut cluster, &both).await?;
        cluster.node(0)?.ensure_accepts(&token).await?;
        wait_until("the root key is encrypted with the new key", WAIT_TIMEOUT, async || {
            let log = first_node_log(&mut cluster)?;
            ensure!(log.contains("rewrapped the root key"), "not yet");
            Ok(())
        })
        .await?;
        restart(&mut cluster, &format!("seal \"static\" {{\n{current}}}\n")).await?;
        cluster.node(0)?.ensure_accepts(&token).await?;
        scenario.log("the new key is sufficient to unseal");

        // Without the stanza, the node logs an error and exits.
        cluster.node_mut(0)?.kill();
        cluster.options.extra_config = String::new();
        cluster.launch(0)?;
        let exit_status = cluster.node_mut(0)?.process()?.wait_exit(WAIT_TIMEOUT)?;
        ensure!(!exit_status.success(), "the node started without its seal stanza");
        let log = first_node_log(&mut cluster)?;
        ensure!(
            log.contains("has no seal stanza"),
            "the log does not mention the missing stanza: {log}"
        );
        Ok(())
    });
}

pub fn first_node_log(cluster: &mut ServerCluster) -> TestResult<String> {
    let path = cluster.node_mut(0)?.process()?.stderr().to_owned();
    Ok(std::fs::read_to_string(path)?)
}

/// A fake transit engine that "encrypts" with XOR.
struct FakeTransit {
    address: SocketAddr,
    unavailable: Arc<AtomicBool>,
    renewals: Arc<AtomicU64>,
}

const TRANSIT_TOKEN: &str = "hvs.transitcanary";

impl FakeTransit {
    async fn start() -> TestResult<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let fake = Self {
            address: listener.local_addr()?,
            unavailable: Arc::default(),
            renewals: Arc::default(),
        };
        let (unavailable, renewals) = (Arc::clone(&fake.unavailable), Arc::clone(&fake.renewals));
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let (unavailable, renewals) = (Arc::clone(&unavailable), Arc::clone(&renewals));
                tokio::spawn(async move {
                    if !unavailable.load(Ordering::Relaxed) {
                        let respond =
                            |head: &str, body: &str| transit_response(head, body, &renewals);
                        let _ = http_stub::serve(&mut stream, respond).await;
                    }
                });
            }
        });
        Ok(fake)
    }
}

fn transit_response(
    head: &str,
    body: &str,
    renewals: &AtomicU64,
) -> TestResult<(&'static str, String)> {
    let has_token = head.contains(&format!("x-vault-token: {TRANSIT_TOKEN}"));
    let request: Value = serde_json::from_str(body)?;
    let xor_field = |field: &str, prefix: &str| -> Option<Vec<u8>> {
        let input = request[field].as_str()?.strip_prefix(prefix)?;
        let bytes = STANDARD.decode(input).ok()?;
        Some(bytes.into_iter().map(|byte| byte ^ 0x5a).collect())
    };
    let path = head.split(' ').nth(1).unwrap_or_default();
    let reply = match path {
        "/v1/auth/token/renew-self" => {
            renewals.fetch_add(1, Ordering::Relaxed);
            Some(json!({"auth": {"lease_duration": 3600}}))
        }
        "/v1/keys/transit/encrypt/tenure" => xor_field("plaintext", "")
            .map(|c| json!({"data": {"ciphertext": format!("vault:v1:{}", STANDARD.encode(c))}})),
        "/v1/keys/transit/decrypt/tenure" => xor_field("ciphertext", "vault:v1:")
            .map(|p| json!({"data": {"plaintext": STANDARD.encode(p)}})),
        _ => None,
    };
    Ok(match reply.filter(|_| has_token) {
        Some(body) => ("200 OK", body.to_string()),
        None => ("403 Forbidden", json!({"errors": ["permission denied"]}).to_string()),
    })
}

/// The transit engine is unavailable when the nodes restart. They serve health and seal status in
/// the meantime, and unseal once it returns. No secret appears in their logs.
#[test]
#[ignore = "system: elections"]
fn nodes_unseal_once_the_transit_engine_returns() {
    run(async |scenario| {
        let transit = FakeTransit::start().await?;
        let token = scenario.dir().join("transit.token");
        std::fs::write(&token, format!("{TRANSIT_TOKEN}\n"))?;
        let mut options = ServerOptions::new(3)?.with_elections().with_debug_logs();
        options.extra_config = format!(
            "seal \"transit\" {{\n  address = \"http://{}\"\n  token = \"file://{}\"\n  key_name = \
             \"tenure\"\n  mount_path = \"keys/transit/\"\n}}\n",
            transit.address,
            token.display()
        );
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let keys = init_auto_unsealed(&mut cluster).await?;
        let (client_token, _) =
            create_token(&cluster.client()?, default_token_request("kept")).await?;
        wait_until("the token is renewed", WAIT_TIMEOUT, async || {
            ensure!(transit.renewals.load(Ordering::Relaxed) > 0, "not yet");
            Ok(())
        })
        .await?;
        transit.unavailable.store(true, Ordering::Relaxed);
        for node in &mut cluster.nodes {
            node.kill();
        }
        for index in ALL_NODES {
            cluster.restart(index).await?;
        }
        let mut http = Http::connect(&cluster, 0, "").await?;
        http.request("GET", "sys/health", "").await?.must_be(503)?;
        let status = http.request("GET", "sys/seal-status", "").await?.must_be(200)?.json();
        ensure!(
            status["type"] == "transit"
                && status["recovery_seal"] == true
                && status["recovery_seal_type"] == "shamir"
                && status["sealed"] == true,
            "{status}"
        );
        // Recovery shares cannot unseal.
        let submitted = cluster.node(0)?.client().unseal(&keys.shares[0]).await;
        ensure!(submitted?.sealed, "a recovery share unsealed the node");
        transit.unavailable.store(false, Ordering::Relaxed);
        for node in &cluster.nodes {
            wait_until("the nodes unseal themselves", UNSEAL_RETRY_TIMEOUT, async || {
                let status = node.status().await?;
                ensure!(!status.sealed, "sealed");
                Ok(())
            })
            .await?;
            node.ensure_accepts(&client_token).await?;
        }
        scenario.log("the nodes unsealed after the transit engine returned");
        // The provider also unseals a new node.
        let fourth = cluster.add_node().await?;
        cluster.node(fourth)?.ensure_accepts(&client_token).await?;
        let secrets = [
            TRANSIT_TOKEN.to_owned(),
            hex::encode(&keys.shares[0]),
            STANDARD.encode(&keys.shares[0]),
        ];
        for node in &mut cluster.nodes {
            let log = std::fs::read_to_string(node.process()?.stderr())?;
            for secret in &secrets {
                ensure!(!log.contains(secret), "{} logs a secret", node.name);
            }
        }
        Ok(())
    });
}
