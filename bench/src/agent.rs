//! Runs `tenure agent` and `bao agent` against one Tenure node. Both use the same configuration and
//! serve HTTP.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use ::http::Method;
use bytes::Bytes;
use serde_json::{Value, json};
use tenure_tests::{
    Process,
    ports::free_address,
    server_cluster::{Outcome, WAIT_TIMEOUT, tenure_binary, wait_until},
};

use crate::{
    http_client::HttpClient,
    memory,
    metrics::{self, MetricValues},
    tenure::Tenure,
};

/// A path that returns a token, which the agents cache. Each query string gets a separate token.
pub const TOKEN_PATH: &str = "/v1/auth/token/create";
/// A path without a lease, which the agents proxy on every request.
pub const UNCACHED_PATH: &str = "/v1/secret/app";

/// The secret that the agents render to a file.
pub const RENDERED_SECRET: &str = "versioned/data/app";

const POLICY: &str = "path \"auth/token/create\" { capabilities = [\"update\"] }\n\
     path \"secret/*\" { capabilities = [\"read\"] }\n\
     path \"versioned/*\" { capabilities = [\"read\"] }\n";

/// The agent implementation to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentKind {
    Tenure,
    OpenBao,
}

/// The Tenure node that the agents connect to, with an AppRole for them.
pub struct Upstream {
    tenure: Tenure,
    dir: PathBuf,
    openbao: PathBuf,
}

/// A running agent that has logged in.
pub struct Agent {
    pub address: SocketAddr,
    process: Process,
}

impl Upstream {
    /// Starts the node and writes the agents' AppRole credentials to files.
    ///
    /// # Errors
    /// Fails if the node does not start or a setup step fails.
    pub async fn start(dir: &Path, openbao: &Path) -> Outcome<Self> {
        let upstream = Self {
            tenure: Tenure::start(dir, 1, false).await?,
            dir: dir.to_owned(),
            openbao: openbao.to_owned(),
        };

        let role = json!({ "token_policies": "agent", "token_ttl": "10h" });
        let secret = json!({ "username": "app", "password": "0123456789abcdef" });
        for (path, body) in [
            ("sys/policies/acl/agent", json!({ "policy": POLICY })),
            ("sys/auth/approle", json!({ "type": "approle" })),
            ("auth/approle/role/agent", role),
            ("sys/mounts/secret", json!({ "type": "kv" })),
            (
                "sys/mounts/versioned",
                json!({ "type": "kv", "options": { "version": "2" } }),
            ),
            ("secret/app", secret),
        ] {
            upstream.root_request(Method::POST, path, &body).await?;
        }

        let role = "auth/approle/role/agent";
        let id = (Method::GET, "role-id", Value::Null);
        let secret_id = (Method::POST, "secret-id", json!({}));
        for (method, name, body) in [id, secret_id] {
            let path = format!("{role}/{name}");
            let response = upstream.root_request(method, &path, &body).await?;
            let value = response["data"][name.replace('-', "_")]
                .as_str()
                .ok_or_else(|| format!("the response contains no {name}"))?;
            let written = std::fs::write(dir.join(name), value);
            written.map_err(|error| error.to_string())?;
        }

        Ok(upstream)
    }

    /// Sends a request directly to the node with the root token.
    ///
    /// # Errors
    /// Fails if the connection fails or the request is rejected.
    pub async fn root_request(&self, method: Method, path: &str, body: &Value) -> Outcome<Value> {
        let mut http = HttpClient::connect(self.tenure.cluster.node(0)?.api).await?;
        let root = self.tenure.keys.root.expose();
        let path = format!("/v1/{path}");
        http.json(method, &path, root, body).await
    }

    /// Returns the number of requests that the node has received, or only token creations if
    /// `creations_only` is set.
    ///
    /// # Errors
    /// Fails if the node's metrics cannot be read.
    pub async fn request_count(&self, creations_only: bool) -> Outcome<u64> {
        let values: MetricValues = metrics::scrape(self.tenure.cluster.node(0)?.metrics).await?;
        let calls = values.iter().filter(|(name, _)| {
            name.starts_with("tenure_requests_total{")
                && (!creations_only || name.contains(TOKEN_PATH))
        });
        Ok(calls.map(|(_, value)| value).sum::<f64>() as u64)
    }

    /// Starts an agent and waits until it has a token.
    ///
    /// # Errors
    /// Fails if the agent does not start or log in.
    pub async fn start_agent(&self, kind: AgentKind) -> Outcome<Agent> {
        self.start_agent_with(kind, "").await
    }

    /// Starts an agent that renders the `value` of [`RENDERED_SECRET`] to the returned file. It
    /// polls every second, which is the shortest interval that both agents support.
    ///
    /// # Errors
    /// Fails if the agent does not start or log in.
    pub async fn start_rendering_agent(&self, kind: AgentKind) -> Outcome<(Agent, PathBuf)> {
        let file = format!("rendered-{kind:?}");
        let stanzas = format!(
            r#"template_config {{
  static_secret_render_interval = "1s"
}}
template {{
  contents    = "{{{{ with secret `{RENDERED_SECRET}` }}}}{{{{ .Data.data.value }}}}{{{{ end }}}}"
  destination = "{file}"
}}
"#
        );
        Ok((
            self.start_agent_with(kind, &stanzas).await?,
            self.dir.join(file),
        ))
    }

    async fn start_agent_with(&self, kind: AgentKind, stanzas: &str) -> Outcome<Agent> {
        let (program, name) = match kind {
            AgentKind::Tenure => (tenure_binary()?, "agent-tenure"),
            AgentKind::OpenBao => (self.openbao.clone(), "agent-openbao"),
        };
        let address = free_address();
        let config = self.dir.join(format!("{name}.hcl"));
        std::fs::write(&config, self.config(address)? + stanzas)
            .map_err(|error| error.to_string())?;

        let mut command = tenure_tests::command(&program);
        command
            .arg("agent")
            .arg(format!("-config={}", config.display()))
            .current_dir(&self.dir);
        let process = Process::spawn(command, &self.dir.join("logs"), name);
        let process = process.map_err(|error| format!("{}: {error}", program.display()))?;

        let ready = wait_until("the agent has a token", WAIT_TIMEOUT, async || {
            let mut http = HttpClient::connect(address).await?;
            http.json(Method::GET, UNCACHED_PATH, "", &Value::Null)
                .await
        });
        match ready.await {
            Ok(_) => Ok(Agent { address, process }),
            Err(reason) => Err(format!("{reason}\n{}", process.log_tail(20))),
        }
    }

    fn config(&self, address: SocketAddr) -> Outcome<String> {
        let upstream = self.tenure.cluster.node(0)?.url();
        Ok(format!(
            r#"vault {{
  address = "{upstream}"
}}
auto_auth {{
  method "approle" {{
    config = {{
      role_id_file_path                   = "role-id"
      secret_id_file_path                 = "secret-id"
      remove_secret_id_file_after_reading = false
    }}
  }}
}}
cache {{}}
api_proxy {{
  use_auto_auth_token = true
}}
listener "tcp" {{
  address     = "{address}"
  tls_disable = true
}}
"#
        ))
    }
}

impl Agent {
    /// Returns the agent's resident memory in MiB, including its executable.
    ///
    /// # Errors
    /// Fails if the process has exited.
    pub fn resident_mib(&self) -> Outcome<u64> {
        memory::mib(self.process.pid(), memory::RESIDENT)
    }

    /// Opens a connection to the agent.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub async fn connect(&self) -> Outcome<HttpClient> {
        HttpClient::connect(self.address).await
    }

    /// Requests a token at `path` through the agent, and returns its accessor.
    ///
    /// # Errors
    /// Fails if the request is rejected or the response has no token.
    pub async fn request_token(&self, http: &mut HttpClient, path: &str) -> Outcome<String> {
        let body = json!({ "ttl": "10h" });
        let response = http.json(Method::POST, path, "", &body).await?;
        let accessor = response["auth"]["accessor"].as_str().map(str::to_owned);
        accessor.ok_or_else(|| format!("{path}: the response contains no token"))
    }
}

/// Returns the body of a token request.
pub fn token_request_body() -> Bytes {
    Bytes::from_static(br#"{"ttl":"10h"}"#)
}
