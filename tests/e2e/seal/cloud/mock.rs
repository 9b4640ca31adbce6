//! Runs `tests/cloud-seals/mock.py`, which plays Google Cloud and Azure on loopback.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tenure_tests::process::Process;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};
use tenure_tests::{Scenario, ports::free_address};

use crate::TestResult;
use crate::http_client::Http;

/// A running mock of both clouds.
pub struct MockCloud {
    address: SocketAddr,
    dir: PathBuf,
    _process: Process,
}

impl MockCloud {
    pub async fn start(scenario: &Scenario) -> TestResult<Self> {
        let (address, dir) = (free_address(), scenario.dir().join("cloud"));
        std::fs::create_dir_all(&dir)?;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("cloud-seals/mock.py");
        let mut command = tenure_tests::command("python3");
        command.arg("-B").arg(script).arg(address.to_string()).arg(&dir);
        let process = Process::spawn(command, &scenario.logs(), "cloud")?;
        let mock = Self { address, dir, _process: process };
        wait_until("the mock responds", WAIT_TIMEOUT, async || mock.set(json!({})).await).await?;
        Ok(mock)
    }

    /// Changes the settings that `Cloud.control` lists, and returns the request counts.
    pub async fn set(&self, settings: Value) -> TestResult<Value> {
        let mut http = Http::plain(self.address, "").await?;
        Ok(http.request("POST", "mock", &settings.to_string()).await?.must_be(200)?.json())
    }

    /// Returns how many requests of a kind the mock has seen.
    pub async fn count(&self, kind: &str) -> TestResult<u64> {
        Ok(self.set(json!({})).await?[kind].as_u64().unwrap_or(0))
    }

    /// Returns the path of a credentials file that the mock accepts.
    pub fn file(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    /// Returns a `gcpckms` stanza with further `keys`. Every endpoint is the mock.
    pub fn gcp(&self, keys: &[(&str, &str)]) -> String {
        let own = [
            ("project", "project-1"),
            ("region", "global"),
            ("key_ring", "ring"),
            ("crypto_key", "unseal"),
        ];
        self.stanza("gcpckms", &["endpoint", "metadata_endpoint"], &[own.as_slice(), keys].concat())
    }

    /// Returns an `azurekeyvault` stanza with further `keys`. Every endpoint is the mock.
    pub fn azure(&self, keys: &[(&str, &str)]) -> String {
        let own = [("vault_name", "vault"), ("key_name", "unseal")];
        let urls = ["endpoint", "metadata_endpoint", "authority_host"];
        self.stanza("azurekeyvault", &urls, &[own.as_slice(), keys].concat())
    }

    fn stanza(&self, kind: &str, urls: &[&str], keys: &[(&str, &str)]) -> String {
        let urls = urls.iter().map(|key| format!("  {key} = \"http://{}\"\n", self.address));
        let keys = keys.iter().map(|(key, value)| format!("  {key} = {value:?}\n"));
        format!("seal {kind:?} {{\n{}}}\n", urls.chain(keys).collect::<String>())
    }
}
