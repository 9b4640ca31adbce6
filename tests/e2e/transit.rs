//! transit on real nodes: whoever is asked to use a key uses it itself, and the active node isn't needed for it.

use std::time::Duration;

use serde_json::json;
use tenure_tests::server_cluster::{Outcome, ServerCluster, ServerOptions, until};

use tokio::task::JoinSet;

use crate::http_client::{Answer, Http};
use crate::{ensure, others, recipes, run, start, text, three};

/// `hello`.
const HELLO: &str = "aGVsbG8=";

/// Longer than the active node waits from one look for what is due to the next.
const LATE: Duration = Duration::from_secs(90);
/// More than may log in at once.
const SIGNERS: usize = 120;

/// A node, whose calls aren't passed on: where it would do that it answers 307.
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

    /// Uses keys in every way; gives a ciphertext.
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

/// How many calls a node has passed on to the active one.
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

/// semantics: "transit on any node".
///
/// Planted bug: an endpoint that uses keys isn't marked as one that any node answers. Caught: 307.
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
        // It is a standby all the same: what changes a key isn't done there, and what it passes on is counted.
        let rotate = "keys/aes/rotate";
        alone.write(rotate, &json!({})).await?.must_be(307)?;
        let counted = passed_on(&cluster, standby).await?;
        ensure(counted == passed_on_before, || {
            format!("{} calls were passed on", counted - passed_on_before)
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

        // All nodes have the same keys, also the one that comes back.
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

/// semantics: "versions of keys". All nodes are down for two hours.
///
/// Planted bug: the active node doesn't do what is periodic. Caught: the version stayed 1.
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

/// Signatures are short work: they don't take the few places of those who log in.
///
/// Planted bug: one pool for both. Caught: 503.
#[test]
fn many_sign_at_once() {
    run("transit::many_sign_at_once", async |scenario| {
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
    run("transit::the_recipe_for_transit_works", async |scenario| {
        let cluster = crate::one(scenario).await?;
        let known = recipes::follow(&cluster, RECIPE).await?;
        let plaintext = known.get("plaintext").map(String::as_str);
        ensure(plaintext == Some("NDExMSAxMTExIDExMTEgMTExMQ=="), || {
            format!("{plaintext:?}")
        })
    });
}
