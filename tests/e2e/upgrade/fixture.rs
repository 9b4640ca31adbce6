//! Loads storage fixtures and starts servers on them. A fixture is a data directory and a snapshot
//! from a release, with requests that check them. `tests/upgrade/write-fixture` writes it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, SigningKey};
use serde_json::{Value, json};
use tenure_client::{Health, Secret};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{Keys, ServerCluster, ServerOptions};

use crate::TestResult;
use crate::http_client::Http;

/// One directory under `tests/upgrade/fixtures`.
pub struct Fixture {
    pub name: String,
    /// The content of `fixture.json`.
    pub manifest: Value,
    /// Whether its servers use `storage "file"`.
    pub file_storage: bool,
    directory: PathBuf,
}

fn fixtures_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("upgrade/fixtures")
}

impl Fixture {
    /// Returns every fixture, sorted by name.
    pub fn all() -> Vec<Self> {
        let entries = fs::read_dir(fixtures_directory()).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut all: Vec<Self> = names.map(|name| Self::load(&name)).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        assert!(all.len() >= 4, "the fixtures of the releases are missing");
        all
    }

    pub fn load(name: &str) -> Self {
        let directory = fixtures_directory().join(name);
        let manifest = fs::read(directory.join("fixture.json")).unwrap();
        Self {
            name: name.to_owned(),
            manifest: serde_json::from_slice(&manifest).unwrap(),
            file_storage: false,
            directory,
        }
    }

    pub fn snapshot(&self) -> Vec<u8> {
        fs::read(self.directory.join("snapshot.bin")).unwrap()
    }

    /// Returns a hex-encoded key of the manifest, if this fixture's seal type has it.
    pub fn key(&self, name: &str) -> Option<Vec<u8>> {
        Some(hex::decode(self.manifest[name].as_str()?).unwrap())
    }

    /// Returns the cluster version at which the fixture was written.
    pub fn cluster_version(&self) -> u32 {
        self.manifest["cluster_version"].as_u64().unwrap().try_into().unwrap()
    }

    /// Returns the seal stanza, which is empty for a Shamir seal.
    pub fn seal(&self) -> &str {
        self.manifest["seal"].as_str().unwrap_or("")
    }

    fn root_token(&self) -> &str {
        self.manifest["root_token"].as_str().unwrap()
    }

    /// Starts an empty node with the fixture's seal type. Its clock is set to the time at which the
    /// fixture was written, so no TTL in the fixture ever runs out.
    async fn spawn(&self, scenario: &Scenario) -> TestResult<ServerCluster> {
        let mut options = ServerOptions::new(1)?;
        options.tls = false;
        options.file_storage = self.file_storage;
        options.adjustable_clocks = true;
        options.extra_config = self.seal().to_owned();
        let (dir, logs) = (scenario.dir(), scenario.logs());
        let (dir, logs) = (dir.join(&self.name), logs.join(&self.name));
        let cluster = ServerCluster::spawn(&dir, &logs, options).await?;
        self.set_clock(&cluster, 0)?;
        Ok(cluster)
    }

    /// Sets the clock of a node to the time at which the fixture was written.
    pub fn set_clock(&self, cluster: &ServerCluster, index: usize) -> TestResult {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let now_ms = i64::try_from(now.as_millis())?;
        let written_ms = self.manifest["written_at_ms"].as_i64().unwrap();
        cluster.node(index)?.shift_clock(written_ms - now_ms)?;
        Ok(())
    }

    /// Starts and unseals a node on a copy of the fixture's data directory.
    pub async fn open_data_directory(&self, scenario: &Scenario) -> TestResult<ServerCluster> {
        let mut cluster = self.copy_data_directory(scenario).await?;
        cluster.restart(0).await?;
        unseal(&cluster).await?;
        Ok(cluster)
    }

    /// Returns a stopped node with a copy of the fixture's data directory, which nothing has opened.
    pub async fn copy_data_directory(&self, scenario: &Scenario) -> TestResult<ServerCluster> {
        let mut cluster = self.spawn(scenario).await?;
        cluster.keys = Some(self.keys());

        let node = cluster.node_mut(0)?;
        node.kill();
        fs::remove_dir_all(&node.data)?;
        fs::create_dir(&node.data)?;
        let mut tar = tenure_tests::command("tar");
        tar.arg("-xmzf").arg(self.directory.join("data.tar.gz"));
        let status = tar.arg("-C").arg(&node.data).status()?;
        ensure!(status.success(), "tar: {status}");
        Ok(cluster)
    }

    /// Restores the fixture's snapshot into a new cluster.
    pub async fn restore_snapshot(&self, scenario: &Scenario) -> TestResult<ServerCluster> {
        let mut cluster = self.spawn(scenario).await?;
        let mut http = Http::plain(cluster.node(0)?.api, "").await?;
        let root = if self.key("unseal_key").is_some() {
            let root = cluster.init(1, 1).await?.root;
            cluster.unseal(0).await?;
            root.expose().to_owned()
        } else {
            let shares = r#"{"recovery_shares":1,"recovery_threshold":1}"#;
            let initialized = http.request("PUT", "sys/init", shares).await?;
            initialized.text("/root_token")?
        };
        cluster.wait_active().await?;
        let (path, snapshot) = ("/v1/sys/storage/raft/snapshot-force", self.snapshot());
        let restored = http.with_token(&root).upload("POST", path, &snapshot).await?;
        restored.must_be(204)?;
        cluster.keys = Some(self.keys());
        unseal(&cluster).await?;
        Ok(cluster)
    }

    /// Returns the fixture's only share, which is also its quorum, and its root token.
    fn keys(&self) -> Keys {
        let share = self.key("unseal_key").or_else(|| self.key("recovery_key"));
        let root = Secret::new(self.root_token());
        Keys { shares: share.into_iter().collect(), threshold: 1, root }
    }

    /// Sends the fixture's requests in order, and reports every unexpected response.
    pub async fn run_checks(&self, cluster: &ServerCluster) -> TestResult {
        let checks = fs::read_to_string(self.directory.join("checks.jsonl"))?;
        let mut http = Http::plain(cluster.node(0)?.api, "").await?;
        let mut failures = Vec::new();
        for line in checks.lines() {
            let check: Value = serde_json::from_str(line)?;
            let token = check["token"].as_str().unwrap_or(self.root_token());
            let mut headers = format!("x-vault-token: {token}\r\n");
            for (name, value) in check["headers"].as_object().into_iter().flatten() {
                headers += &format!("{name}: {}\r\n", value.as_str().unwrap());
            }
            let method = check["method"].as_str().unwrap();
            let target = format!("/v1/{}", check["path"].as_str().unwrap());
            let mut body = check.get("body").map(Value::to_string).unwrap_or_default();
            if let Some(jws) = check.get("jws") {
                body = sign(&mut http, jws, &body).await?;
            }
            let response = http.send(method, &target, &headers, &body).await?;
            let expected = check.get("response");
            let difference = expected.and_then(|value| difference(value, &response.json(), ""));
            if check["status"] != response.status {
                let (status, body) = (response.status, response.body);
                failures.push(format!("{method} {target}: unexpected {status} {body}"));
            } else if let Some(difference) = difference {
                failures.push(format!("{method} {target}: {difference}"));
            }
        }
        ensure!(!checks.is_empty(), "there are no checks");
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    }
}

/// Returns the body of an ACME request, with a new nonce. `jws` has the Ed25519 key and the header.
async fn sign(http: &mut Http, jws: &Value, payload: &str) -> TestResult<String> {
    let response = http.request("GET", jws["nonce_path"].as_str().unwrap(), "").await?;
    let mut header = jws["header"].clone();
    header["nonce"] = response.header("replay-nonce").into();

    let [protected, payload] =
        [header.to_string().as_str(), payload].map(|part| URL_SAFE_NO_PAD.encode(part));
    let key = KeyPair::from_pem(jws["key"].as_str().unwrap())?;
    let signature = URL_SAFE_NO_PAD.encode(key.sign(format!("{protected}.{payload}").as_bytes())?);
    Ok(json!({"protected": protected, "payload": payload, "signature": signature}).to_string())
}

/// Unseals the only node, and waits until it is active.
async fn unseal(cluster: &ServerCluster) -> TestResult {
    cluster.unseal(0).await?;
    Ok(cluster.node(0)?.wait_health("tenure.active", Health::Serving).await?)
}

/// Describes the first value of `expected` that `actual` lacks. Later releases may add fields.
fn difference(expected: &Value, actual: &Value, pointer: &str) -> Option<String> {
    match (expected, actual) {
        (Value::Object(fields), Value::Object(_)) => fields
            .iter()
            // This is the version of the running server, which is not stored.
            .filter(|(key, _)| *key != "running_plugin_version")
            // A policy's options are omitted while they are false.
            .filter(|(key, value)| {
                let is_omitted = **value == false && actual[key.as_str()].is_null();
                !(is_omitted && key.ends_with("_in_identity_templates"))
            })
            .find_map(|(key, value)| difference(value, &actual[key], &format!("{pointer}/{key}"))),
        (Value::Array(expected), Value::Array(actual)) if expected.len() == actual.len() => {
            let mut pairs = expected.iter().zip(actual);
            pairs.find_map(|(expected, actual)| difference(expected, actual, pointer))
        }
        _ => (expected != actual).then(|| format!("{pointer} is {actual}, expected {expected}")),
    }
}
