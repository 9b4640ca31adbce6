//! The processes that the demo needs: a dev server, a database and an agent.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde_json::json;
use tempfile::TempDir;
use tenure_tests::postgres::{self, Postgres};
use tenure_tests::server_cluster::{Outcome, WAIT_TIMEOUT, tenure_binary, wait_until};
use tenure_tests::{Process, ports};
use tokio::net::TcpStream;

use crate::http::Http;

const CREATE_ADMIN_SQL: &str = "CREATE ROLE tenure LOGIN CREATEROLE PASSWORD 'change-me'";
const CREATION: &str = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'";

/// The demo's processes and their addresses. Dropping it stops them.
pub struct Environment {
    pub server: SocketAddr,
    pub agent: SocketAddr,
    pub database: Postgres,
    /// The server, then the agent.
    processes: Vec<Process>,
    temp_dir: TempDir,
}

fn error_string(error: impl std::fmt::Display) -> String {
    error.to_string()
}

impl Environment {
    pub async fn start() -> Outcome<Self> {
        if postgres::bin_dir().is_none() {
            return Err("PostgreSQL is not installed (Debian package \"postgresql\")".to_owned());
        }
        let temp_dir = tempfile::Builder::new().prefix("tenure-demo-").tempdir();
        let temp_dir =
            temp_dir.map_err(|error| format!("failed to create a temporary directory: {error}"))?;
        let database = Postgres::start(&temp_dir.path().join("logs"))?;
        database.sql(CREATE_ADMIN_SQL)?;
        let mut environment = Self {
            server: ports::free_address(),
            agent: ports::free_address(),
            database,
            processes: Vec::new(),
            temp_dir,
        };
        let listen = format!("-dev-listen-address={}", environment.server);
        environment.run("server", &["server", "-dev", &listen])?;
        wait_until("the server has a root token", WAIT_TIMEOUT, async || {
            environment.root_token()
        })
        .await?;
        environment.configure().await?;
        Ok(environment)
    }

    fn run(&mut self, name: &str, args: &[&str]) -> Outcome<()> {
        let mut command = tenure_tests::command(tenure_binary()?);
        command.args(args).env("HOME", self.temp_dir.path());
        command.current_dir(self.temp_dir.path());
        let logs = self.temp_dir.path().join("logs");
        let process = Process::spawn(command, &logs, name).map_err(error_string)?;
        self.processes.push(process);
        Ok(())
    }

    /// Returns the dev server's root token.
    pub fn root_token(&self) -> Outcome<String> {
        let token = std::fs::read_to_string(self.temp_dir.path().join(".tenure-token"));
        let token = token.map_err(error_string)?.trim().to_owned();
        if token.is_empty() {
            Err("the token file is still empty".to_owned())
        } else {
            Ok(token)
        }
    }

    /// Creates the roles and policies from `docs/agent/quick-start.md`.
    async fn configure(&self) -> Outcome<()> {
        let (server, root) = (Http(self.server), self.root_token()?);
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
            let response = server
                .post(&format!("/v1/{path}"), &root, &body.to_string())
                .await?;
            response
                .expect_status(204)
                .map_err(|error| format!("{path}: {error}"))?;
        }
        let role = "/v1/auth/approle/role/orders";
        let id = server
            .get(&format!("{role}/role-id"), &root)
            .await?
            .string_at("/data/role_id")?;
        let secret = server
            .post(&format!("{role}/secret-id"), &root, "{}")
            .await?;
        let secret = secret.string_at("/data/secret_id")?;
        for (name, value) in [("role-id", id), ("secret-id", secret)] {
            std::fs::write(self.temp_dir.path().join(name), value).map_err(error_string)?;
        }
        std::fs::write(self.config_file(), self.agent_config()).map_err(error_string)
    }

    fn config_file(&self) -> PathBuf {
        self.temp_dir.path().join("agent.hcl")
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
        std::fs::read_to_string(self.config_file()).map_err(error_string)
    }

    /// Starts the agent, and waits until it has logged in.
    pub async fn start_agent(&mut self) -> Outcome<()> {
        self.run("agent", &["agent", "-config=agent.hcl"])?;
        let sink = self.temp_dir.path().join("token");
        wait_until("the agent logs in", WAIT_TIMEOUT, async || {
            std::fs::metadata(&sink).map_err(|_| self.log().unwrap_or_default())
        })
        .await?;
        wait_until("the agent listens", WAIT_TIMEOUT, async || {
            TcpStream::connect(self.agent).await.map_err(error_string)
        })
        .await
        .map(drop)
    }

    /// Returns the agent's log.
    pub fn log(&self) -> Outcome<String> {
        let agent = self
            .processes
            .last()
            .ok_or("the agent has not been started")?;
        std::fs::read_to_string(agent.stderr()).map_err(error_string)
    }

    /// Stops the agent, the server and the database, in that order.
    pub fn stop(mut self) -> Outcome<()> {
        while let Some(mut process) = self.processes.pop() {
            process.terminate();
            let exit = process.wait_exit(WAIT_TIMEOUT)?;
            if !exit.success() {
                return Err(format!("{} exited with {exit}", process.name()));
            }
        }
        drop(self.database);
        self.temp_dir.close().map_err(error_string)
    }
}
