//! The processes that the demo needs: a dev server, a database and an agent.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde_json::json;
use tempfile::TempDir;
use tenure_tests::postgres::{self, Postgres};
use tenure_tests::server_cluster::{Outcome, SOON, tenure_binary, until};
use tenure_tests::{Process, ports};
use tokio::net::TcpStream;

use crate::http::Http;

const ADMIN: &str = "CREATE ROLE tenure LOGIN CREATEROLE PASSWORD 'change-me'";
const CREATION: &str = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'";

/// The demo's processes and their addresses. Dropping it stops them.
pub struct Setting {
    pub server: SocketAddr,
    pub agent: SocketAddr,
    pub database: Postgres,
    /// The server, then the agent.
    processes: Vec<Process>,
    folder: TempDir,
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

impl Setting {
    pub async fn start() -> Outcome<Self> {
        if postgres::programs().is_none() {
            return Err(
                "PostgreSQL is not installed (Debian package \"postgresql\")".to_owned(),
            );
        }
        let folder = tempfile::Builder::new().prefix("tenure-demo-").tempdir();
        let folder = folder.map_err(|error| format!("failed to create a temporary directory: {error}"))?;
        let database = Postgres::start(&folder.path().join("logs"))?;
        database.sql(ADMIN)?;
        let mut setting = Self {
            server: ports::free_address(),
            agent: ports::free_address(),
            database,
            processes: Vec::new(),
            folder,
        };
        let listen = format!("-dev-listen-address={}", setting.server);
        setting.run("server", &["server", "-dev", &listen])?;
        until("the server has a root token", SOON, async || setting.root()).await?;
        setting.teach().await?;
        Ok(setting)
    }

    fn run(&mut self, name: &str, words: &[&str]) -> Outcome<()> {
        let mut command = tenure_tests::command(tenure_binary()?);
        command.args(words).env("HOME", self.folder.path());
        command.current_dir(self.folder.path());
        let logs = self.folder.path().join("logs");
        let process = Process::spawn(command, &logs, name).map_err(text)?;
        self.processes.push(process);
        Ok(())
    }

    /// Returns the dev server's root token.
    pub fn root(&self) -> Outcome<String> {
        let token = std::fs::read_to_string(self.folder.path().join(".tenure-token"));
        let token = token.map_err(text)?.trim().to_owned();
        match token.is_empty() {
            true => Err("the token file is still empty".to_owned()),
            false => Ok(token),
        }
    }

    /// Creates the roles and policies from `docs/agent.md`.
    async fn teach(&self) -> Outcome<()> {
        let (server, root) = (Http(self.server), self.root()?);
        let url = format!(
            "postgresql://{{{{username}}}}:{{{{password}}}}@{}/postgres?sslmode=disable",
            self.database.address
        );
        let connection = json!({
            "plugin_name": "postgresql-database-plugin", "connection_url": url, "username": "tenure",
            "password": "change-me", "allowed_roles": "*",
        });
        let policy = "path \"database/creds/orders\" { capabilities = [\"read\"] }\n\
                      path \"auth/token/create\" { capabilities = [\"update\"] }\n\
                      path \"auth/token/revoke\" { capabilities = [\"update\"] }";
        for (path, body) in [
            ("sys/mounts/database", json!({ "type": "database" })),
            ("database/config/shop", connection),
            (
                "database/roles/orders",
                json!({ "db_name": "shop", "creation_statements": CREATION, "default_ttl": "1h" }),
            ),
            ("sys/policies/acl/orders", json!({ "policy": policy })),
            ("sys/auth/approle", json!({ "type": "approle" })),
            (
                "auth/approle/role/orders",
                json!({ "token_policies": "orders", "token_ttl": "1h" }),
            ),
            ("sys/auth/userpass", json!({ "type": "userpass" })),
            (
                "auth/userpass/users/student",
                json!({ "password": "pAssw0rd", "token_policies": "orders", "token_ttl": "1h" }),
            ),
        ] {
            let answer = server
                .post(&format!("/v1/{path}"), &root, &body.to_string())
                .await?;
            answer
                .must_be(204)
                .map_err(|error| format!("{path}: {error}"))?;
        }
        let role = "/v1/auth/approle/role/orders";
        let id = server
            .get(&format!("{role}/role-id"), &root)
            .await?
            .text("/data/role_id")?;
        let secret = server
            .post(&format!("{role}/secret-id"), &root, "{}")
            .await?;
        let secret = secret.text("/data/secret_id")?;
        for (name, value) in [("role-id", id), ("secret-id", secret)] {
            std::fs::write(self.folder.path().join(name), value).map_err(text)?;
        }
        std::fs::write(self.config_file(), self.agent_config()).map_err(text)
    }

    fn config_file(&self) -> PathBuf {
        self.folder.path().join("agent.hcl")
    }

    fn agent_config(&self) -> String {
        format!(
            r#"auto_auth {{
  method "approle" {{
    config = {{
      role_id_file_path   = "role-id"
      secret_id_file_path = "secret-id"
    }}
  }}
  sink "file" {{
    config = {{ path = "token" }}
  }}
}}
cache {{
  use_auto_auth_token = true
}}
listener "tcp" {{
  address     = "{}"
  tls_disable = true
}}
vault {{
  address = "http://{}"
}}
"#,
            self.agent, self.server
        )
    }

    /// Returns the agent's configuration.
    pub fn config(&self) -> Outcome<String> {
        std::fs::read_to_string(self.config_file()).map_err(text)
    }

    /// Starts the agent, and waits until it has logged in.
    pub async fn start_agent(&mut self) -> Outcome<()> {
        self.run("agent", &["agent", "-config=agent.hcl"])?;
        let sink = self.folder.path().join("token");
        until("the agent logs in", SOON, async || {
            std::fs::metadata(&sink).map_err(|_| self.log().unwrap_or_default())
        })
        .await?;
        until("the agent listens", SOON, async || {
            TcpStream::connect(self.agent).await.map_err(text)
        })
        .await
        .map(drop)
    }

    /// Returns the agent's log.
    pub fn log(&self) -> Outcome<String> {
        let agent = self.processes.last().ok_or("the agent has not been started")?;
        std::fs::read_to_string(agent.stderr()).map_err(text)
    }

    /// Stops the agent, the server and the database, in that order.
    pub fn stop(mut self) -> Outcome<()> {
        while let Some(mut process) = self.processes.pop() {
            process.terminate();
            let end = process.wait_exit(SOON)?;
            if !end.success() {
                return Err(format!("{} exited with {end}", process.name()));
            }
        }
        drop(self.database);
        self.folder.close().map_err(text)
    }
}
