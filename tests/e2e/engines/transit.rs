//! The transit engine on real nodes. Any node performs cryptographic operations itself, without the
//! active node.

use std::time::Duration;

use serde_json::json;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, wait_until};

use tokio::task::JoinSet;

use crate::http_client::{Http, HttpResponse};
use crate::{TestResult, other_nodes_of, run, single_node, start, three_nodes};

/// `hello` in base64.
const HELLO: &str = "aGVsbG8=";

/// Longer than the interval of the active node's periodic tasks.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(90);
/// Number of concurrent signing requests. It exceeds the limit on concurrent logins, to show that
/// the limit does not apply to signing.
const SIGNERS: usize = 120;

/// A client that disables forwarding, so a standby returns 307 for anything it cannot serve itself.
struct LocalClient {
    http: Http,
    headers: String,
}

impl LocalClient {
    async fn connect(cluster: &ServerCluster, index: usize) -> TestResult<Self> {
        let root = cluster.root();
        Ok(Self {
            http: Http::connect(cluster, index, "").await?,
            headers: format!(
                "x-vault-token: {}\r\nx-vault-no-request-forwarding: true\r\n",
                root.expose()
            ),
        })
    }

    async fn write(&mut self, path: &str, body: &serde_json::Value) -> TestResult<HttpResponse> {
        let (path, body) = (format!("/v1/transit/{path}"), body.to_string());
        self.http.send("POST", &path, &self.headers, &body).await
    }

    /// Runs every kind of key operation, and returns a ciphertext.
    async fn use_keys(&mut self) -> TestResult<String> {
        let plaintext = json!({ "plaintext": HELLO });
        let created = self.write("encrypt/aes", &plaintext).await?.must_be(200)?;
        let ciphertext = created.text("/data/ciphertext")?;
        self.decrypt(&ciphertext).await?;
        let body = json!({ "ciphertext": ciphertext });
        self.write("rewrap/aes", &body).await?.must_be(200)?;
        let many = json!({ "batch_input": vec![plaintext; 300] });
        self.write("encrypt/aes", &many).await?.must_be(200)?;
        for key in ["ed25519", "rsa"] {
            let input = json!({ "input": HELLO });
            let signed = self.write(&format!("sign/{key}"), &input).await?;
            let signature = signed.must_be(200)?.text("/data/signature")?;
            let body = json!({ "input": HELLO, "signature": signature });
            let verified = self.write(&format!("verify/{key}"), &body).await?;
            let verified = verified.must_be(200)?;
            ensure!(verified.json()["data"]["valid"] == true, "{}", verified.body);
        }
        for path in ["hmac/aes", "hash/sha2-512"] {
            let input = json!({ "input": HELLO });
            self.write(path, &input).await?.must_be(200)?;
        }
        for path in ["random/64", "datakey/wrapped/aes"] {
            self.write(path, &json!({})).await?.must_be(200)?;
        }
        Ok(ciphertext)
    }

    async fn decrypt(&mut self, ciphertext: &str) -> TestResult {
        let body = json!({ "ciphertext": ciphertext });
        let decrypted = self.write("decrypt/aes", &body).await?.must_be(200)?;
        let plaintext = decrypted.text("/data/plaintext")?;
        ensure!(plaintext == HELLO, "{plaintext}");
        Ok(())
    }
}

/// Returns how many calls a node has forwarded to the active node.
async fn forwarded_count(cluster: &ServerCluster, index: usize) -> TestResult<f64> {
    let mut http = Http::plain(cluster.node(index)?.metrics, "").await?;
    let response = http.send("GET", "/metrics", "", "").await?.must_be(200)?;
    let counted =
        response.body.lines().filter(|line| line.starts_with("tenure_requests_forwarded_total{"));
    let counts = counted.map(|line| line.rsplit(' ').next().unwrap_or_default().parse::<f64>());
    Ok(counts.sum::<Result<_, _>>()?)
}

/// Fails with 307 if an endpoint is not marked as running on standbys.
#[test]
#[ignore = "system: elections"]
fn a_standby_uses_keys_itself_while_the_active_node_is_paused() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let paused = cluster.wait_active().await?;
        let root = cluster.root();
        let mut admin = Http::connect(&cluster, paused, root.expose()).await?;
        let mount = admin.request("POST", "sys/mounts/transit", r#"{"type":"transit"}"#);
        mount.await?.must_be(204)?;
        for (name, key_type) in
            [("aes", "aes256-gcm96"), ("ed25519", "ed25519"), ("rsa", "rsa-2048")]
        {
            let (path, body) = (format!("transit/keys/{name}"), json!({ "type": key_type }));
            let created = admin.request("POST", &path, &body.to_string()).await?;
            created.must_be(200)?;
        }
        let earlier_ciphertext = LocalClient::connect(&cluster, paused).await?.use_keys().await?;

        cluster.node_mut(paused)?.process()?.pause();
        let active = cluster.wait_active_except(&[paused]).await?;
        let standby = other_nodes_of(paused).into_iter().find(|index| *index != active);
        let standby = standby.ok_or("no standby is left")?;
        let forwarded_before = forwarded_count(&cluster, standby).await?;
        let mut local = LocalClient::connect(&cluster, standby).await?;
        local.decrypt(&earlier_ciphertext).await?;
        let ciphertext = local.use_keys().await?;
        // Key changes still need the active node, and forwarding them is counted.
        let rotate = "keys/aes/rotate";
        local.write(rotate, &json!({})).await?.must_be(307)?;
        let counted = forwarded_count(&cluster, standby).await?;
        ensure!(counted == forwarded_before, "{} calls were forwarded", counted - forwarded_before);
        let mut admin = Http::connect(&cluster, standby, root.expose()).await?;
        let rotated = admin.request("POST", &format!("transit/{rotate}"), "{}").await?;
        rotated.must_be(200)?;
        let counted = forwarded_count(&cluster, standby).await?;
        ensure!(counted == forwarded_before + 1.0, "{counted} after {forwarded_before}");

        // All nodes have the same keys, including the resumed one.
        cluster.node_mut(paused)?.process()?.resume();
        for index in [active, paused] {
            LocalClient::connect(&cluster, index).await?.decrypt(&ciphertext).await?;
        }
        Ok(())
    });
}

/// A key becomes due for rotation during a two-hour outage, and the periodic task rotates it.
#[test]
#[ignore = "system: other programs"]
fn a_key_that_is_due_is_rotated_by_the_active_node() {
    run(async |scenario| {
        let options =
            ServerOptions { adjustable_clocks: true, ..ServerOptions::new(3)?.with_elections() };
        let mut cluster = start(scenario, options).await?;
        let (standby, root) = (cluster.standby().await?, cluster.root());
        let mut admin = Http::connect(&cluster, standby, root.expose()).await?;
        for (path, body, status) in [
            ("sys/mounts/transit", r#"{"type":"transit"}"#, 204),
            ("transit/keys/k", r#"{"type":"rsa-2048","auto_rotate_period":"1h"}"#, 200),
        ] {
            let response = admin.request("POST", path, body).await?;
            response.must_be(status)?;
        }
        cluster.simulate_outage(2 * 3_600_000).await?;
        wait_until("the key is rotated", ROTATION_TIMEOUT, async || {
            let mut admin = Http::connect(&cluster, standby, root.expose()).await?;
            let key = admin.request("GET", "transit/keys/k", "").await?.must_be(200)?;
            ensure!(key.json()["data"]["latest_version"] == 2, "{}", key.body);
            Ok(())
        })
        .await?;
        Ok(())
    });
}

/// Signing must not share the small worker pool of password logins, which would reject these calls
/// with 503.
#[test]
#[ignore = "system: heavy load"]
fn many_concurrent_signatures_succeed() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.root();
        let mut admin = Http::connect(&cluster, 0, root.expose()).await?;
        for (path, body, status) in [
            ("sys/mounts/transit", r#"{"type":"transit"}"#, 204),
            ("transit/keys/k", r#"{"type":"rsa-4096"}"#, 200),
        ] {
            let response = admin.request("POST", path, body).await?;
            response.must_be(status)?;
        }
        let mut clients = Vec::new();
        for _ in 0..SIGNERS {
            clients.push(Http::connect(&cluster, 0, root.expose()).await?);
        }
        let mut calls = JoinSet::new();
        for mut client in clients {
            let input = json!({ "input": HELLO }).to_string();
            calls.spawn(async move {
                let signed = client.request("POST", "transit/sign/k", &input).await?;
                signed.must_be(200).map(drop)
            });
        }
        while let Some(signed) = calls.join_next().await {
            signed??;
        }
        Ok(())
    });
}

/// Each reader generates a key, and all but one must discard theirs.
#[test]
#[ignore = "system: heavy load"]
fn concurrent_first_reads_on_all_nodes_return_one_wrapping_key() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let (standby, root) = (cluster.standby().await?, cluster.root());
        let mut admin = Http::connect(&cluster, standby, root.expose()).await?;
        let mount = admin.request("POST", "sys/mounts/transit", r#"{"type":"transit"}"#);
        mount.await?.must_be(204)?;

        let read = async |mut client: Http| {
            let response = client.request("GET", "transit/wrapping_key", "").await?;
            response.must_be(200)?.text("/data/public_key")
        };
        let mut reads = JoinSet::new();
        for index in 0..3 {
            reads.spawn(read(Http::connect(&cluster, index, root.expose()).await?));
        }

        let keys = reads.join_all().await;
        let stored = read(admin).await?;
        for key in keys {
            ensure!(key? == stored, "a reader received a key that was not stored");
        }
        Ok(())
    });
}
