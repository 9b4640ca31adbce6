//! The transit engine on real nodes. Any node performs cryptographic operations itself, without the
//! active node.

use std::time::Duration;

use serde_json::json;
use tenure_tests::server_cluster::{Outcome, ServerCluster, ServerOptions, until};

use tokio::task::JoinSet;

use crate::http_client::{Answer, Http};
use crate::{ensure, others, recipes, run, start, text, three};

/// `hello` in base64.
const HELLO: &str = "aGVsbG8=";

/// Longer than the interval of the active node's periodic tasks.
const LATE: Duration = Duration::from_secs(90);
/// More than the limit on concurrent logins.
const SIGNERS: usize = 120;

/// A client that disables forwarding, so a standby returns 307 for anything it cannot serve itself.
struct Alone {
    http: Http,
    headers: String,
}

impl Alone {
    async fn at(cluster: &ServerCluster, index: usize) -> Outcome<Self> {
        let root = cluster.root();
        Ok(Self {
            http: Http::to(cluster, index, "").await?,
            headers: format!(
                "x-vault-token: {}\r\nx-vault-no-request-forwarding: true\r\n",
                root.expose()
            ),
        })
    }

    async fn write(&mut self, path: &str, body: &serde_json::Value) -> Outcome<Answer> {
        let (path, body) = (format!("/v1/transit/{path}"), body.to_string());
        self.http.send("POST", &path, &self.headers, &body).await
    }

    /// Runs every kind of key operation, and returns a ciphertext.
    async fn use_keys(&mut self) -> Outcome<String> {
        let plaintext = json!({ "plaintext": HELLO });
        let made = self.write("encrypt/aes", &plaintext).await?.must_be(200)?;
        let ciphertext = made.text("/data/ciphertext")?;
        self.decrypt(&ciphertext).await?;
        let given = json!({ "ciphertext": ciphertext });
        self.write("rewrap/aes", &given).await?.must_be(200)?;
        let many = json!({ "batch_input": vec![plaintext; 300] });
        self.write("encrypt/aes", &many).await?.must_be(200)?;
        for key in ["ed25519", "rsa"] {
            let input = json!({ "input": HELLO });
            let signed = self.write(&format!("sign/{key}"), &input).await?;
            let signature = signed.must_be(200)?.text("/data/signature")?;
            let given = json!({ "input": HELLO, "signature": signature });
            let verified = self.write(&format!("verify/{key}"), &given).await?;
            let verified = verified.must_be(200)?;
            ensure(verified.json()["data"]["valid"] == true, || {
                verified.body.clone()
            })?;
        }
        for path in [
            "hmac/aes",
            "hash/sha2-512",
            "random/64",
            "datakey/wrapped/aes",
        ] {
            let input = json!({ "input": HELLO });
            self.write(path, &input).await?.must_be(200)?;
        }
        Ok(ciphertext)
    }

    async fn decrypt(&mut self, ciphertext: &str) -> Outcome<()> {
        let given = json!({ "ciphertext": ciphertext });
        let opened = self.write("decrypt/aes", &given).await?.must_be(200)?;
        let plaintext = opened.text("/data/plaintext")?;
        ensure(plaintext == HELLO, || plaintext.clone())
    }
}

/// Returns how many calls a node has forwarded to the active node.
async fn passed_on(cluster: &ServerCluster, index: usize) -> Outcome<f64> {
    let mut http = Http::plain(cluster.node(index)?.metrics, "").await?;
    let shown = http.send("GET", "/metrics", "", "").await?.must_be(200)?;
    let counted = shown
        .body
        .lines()
        .filter(|line| line.starts_with("tenure_requests_forwarded_total{"));
    let counts = counted.map(|line| line.rsplit(' ').next().unwrap_or_default().parse::<f64>());
    counts.sum::<Result<_, _>>().map_err(text)
}

/// See "transit on any node" in docs/semantics.md. Fails with 307 if an endpoint is not marked as
/// running on standbys.
#[test]
fn a_standby_uses_keys_itself_while_the_active_node_is_paused() {
    run("transit::a_standby_uses_keys_itself", async |scenario| {
        let mut cluster = three(scenario).await?;
        let paused = cluster.wait_active().await?;
        let root = cluster.root();
        let mut admin = Http::to(&cluster, paused, root.expose()).await?;
        let mount = admin.ask("POST", "sys/mounts/transit", r#"{"type":"transit"}"#);
        mount.await?.must_be(204)?;
        for (name, key_type) in [
            ("aes", "aes256-gcm96"),
            ("ed25519", "ed25519"),
            ("rsa", "rsa-2048"),
        ] {
            let (path, body) = (format!("transit/keys/{name}"), json!({ "type": key_type }));
            let made = admin.ask("POST", &path, &body.to_string()).await?;
            made.must_be(200)?;
        }
        let before = Alone::at(&cluster, paused).await?.use_keys().await?;

        cluster.node_mut(paused)?.process()?.pause();
        let active = cluster.wait_active_but(&[paused]).await?;
        let standby = others(paused).into_iter().find(|index| *index != active);
        let standby = standby.ok_or("no standby is left")?;
        let passed_on_before = passed_on(&cluster, standby).await?;
        let mut alone = Alone::at(&cluster, standby).await?;
        alone.decrypt(&before).await?;
        let ciphertext = alone.use_keys().await?;
        // Key changes still need the active node, and forwarding them is counted.
        let rotate = "keys/aes/rotate";
        alone.write(rotate, &json!({})).await?.must_be(307)?;
        let counted = passed_on(&cluster, standby).await?;
        ensure(counted == passed_on_before, || {
            format!("{} calls were forwarded", counted - passed_on_before)
        })?;
        let mut admin = Http::to(&cluster, standby, root.expose()).await?;
        let rotated = admin
            .ask("POST", &format!("transit/{rotate}"), "{}")
            .await?;
        rotated.must_be(200)?;
        let counted = passed_on(&cluster, standby).await?;
        ensure(counted == passed_on_before + 1.0, || {
            format!("{counted} after {passed_on_before}")
        })?;

        // All nodes have the same keys, including the resumed one.
        cluster.node_mut(paused)?.process()?.resume();
        for index in [active, paused] {
            Alone::at(&cluster, index)
                .await?
                .decrypt(&ciphertext)
                .await?;
        }
        Ok(())
    });
}

/// A key becomes due for rotation during a two-hour outage, and the periodic task rotates it. See
/// "versions of keys" in docs/semantics.md.
#[test]
fn a_key_that_is_due_is_rotated_by_the_active_node() {
    run("transit::a_key_that_is_due", async |scenario| {
        let options = ServerOptions {
            clocks: true,
            ..ServerOptions::new(3)?
        };
        let mut cluster = start(scenario, options).await?;
        let (standby, root) = (cluster.standby().await?, cluster.root());
        let mut admin = Http::to(&cluster, standby, root.expose()).await?;
        for (path, body, status) in [
            ("sys/mounts/transit", r#"{"type":"transit"}"#, 204),
            (
                "transit/keys/k",
                r#"{"type":"rsa-2048","auto_rotate_period":"1h"}"#,
                200,
            ),
        ] {
            let done = admin.ask("POST", path, body).await?;
            done.must_be(status)?;
        }
        cluster.sleep_until(2 * 3_600_000).await?;
        until("the key is rotated", LATE, async || {
            let mut admin = Http::to(&cluster, standby, root.expose()).await?;
            let key = admin.ask("GET", "transit/keys/k", "").await?.must_be(200)?;
            ensure(key.json()["data"]["latest_version"] == 2, || {
                key.body.clone()
            })
        })
        .await
    });
}

/// Signing must not share the small worker pool of password logins, which would reject these calls
/// with 503.
#[test]
fn many_sign_at_once() {
    run("transit::many_concurrent_signatures_succeed", async |scenario| {
        let mut cluster = three(scenario).await?;
        let (standby, root) = (cluster.standby().await?, cluster.root());
        let mut admin = Http::to(&cluster, standby, root.expose()).await?;
        for (path, body, status) in [
            ("sys/mounts/transit", r#"{"type":"transit"}"#, 204),
            ("transit/keys/k", r#"{"type":"rsa-4096"}"#, 200),
        ] {
            let done = admin.ask("POST", path, body).await?;
            done.must_be(status)?;
        }
        let mut clients = Vec::new();
        for _ in 0..SIGNERS {
            clients.push(Http::to(&cluster, standby, root.expose()).await?);
        }
        let mut calls = JoinSet::new();
        for mut client in clients {
            let input = json!({ "input": HELLO }).to_string();
            calls.spawn(async move {
                let signed = client.ask("POST", "transit/sign/k", &input).await?;
                signed.must_be(200).map(drop)
            });
        }
        while let Some(signed) = calls.join_next().await {
            signed.map_err(text)??;
        }
        Ok(())
    });
}

const RECIPE: &str = include_str!("../../docs/transit.md");

#[test]
fn the_recipe_for_transit_works() {
    run("transit::transit_guide_works", async |scenario| {
        let cluster = crate::one(scenario).await?;
        let known = recipes::follow(&cluster, RECIPE).await?;
        let plaintext = known.get("plaintext").map(String::as_str);
        ensure(plaintext == Some("NDExMSAxMTExIDExMTEgMTExMQ=="), || {
            format!("{plaintext:?}")
        })
    });
}
