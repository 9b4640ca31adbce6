//! Auto-auth and its sinks.

use serde_json::json;
use tenure_client::Secret;
use tenure_tests::Scenario;
use tenure_tests::moto::{AwsKey, Moto};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};

use super::{Agent, wait_for_new_content};
use crate::auth::github::{self, FakeGitHub};
use crate::auth::kubernetes::{FakeKubernetes, pod_token};
use crate::http_client::Http;
use crate::{TestResult, run, single_node, start, three_nodes};

/// Creates an AppRole role, and writes its role ID and a secret ID to files.
pub(super) async fn setup_approle(
    cluster: &ServerCluster,
    dir: &std::path::Path,
    role: serde_json::Value,
) -> TestResult<Http> {
    let mut http = Http::connect(cluster, 0, cluster.root().expose()).await?;
    create_approle(&mut http, dir, role).await?;
    Ok(http)
}

/// Like [`setup_approle`], with the token and namespace of `http`.
pub async fn create_approle(
    http: &mut Http,
    dir: &std::path::Path,
    role: serde_json::Value,
) -> TestResult {
    for (path, data) in
        [("sys/auth/approle", json!({"type": "approle"})), ("auth/approle/role/app", role)]
    {
        http.request("POST", path, &data.to_string()).await?.must_be(204)?;
    }
    let role_id = http.request("GET", "auth/approle/role/app/role-id", "").await?;
    let role_id = role_id.must_be(200)?.text("/data/role_id")?;
    std::fs::write(dir.join("role-id"), role_id)?;
    write_secret_id(http, dir).await
}

async fn write_secret_id(http: &mut Http, dir: &std::path::Path) -> TestResult {
    let path = "auth/approle/role/app/secret-id";
    let created = http.request("POST", path, "{}").await?.must_be(200)?;
    let secret_id = created.text("/data/secret_id")?;
    Ok(std::fs::write(dir.join("secret-id"), format!("{secret_id}\n"))?)
}

pub const APPROLE: &str = r#"
pid_file = "./pidfile"
auto_auth {
  method "approle" {
    mount_path = "auth/approle"
    min_backoff = "100ms"
    config = {
      role_id_file_path = "role-id"
      secret_id_file_path = "secret-id"
      remove_secret_id_file_after_reading = false
    }
  }
  sink "file" { config = { path = "token" } }
}
"#;

#[test]
#[ignore = "system: elections"]
fn agent_stays_logged_in_across_failover_and_revocation() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let dir = scenario.dir();
        let role = json!({"token_ttl": "12s", "token_policies": "default"});
        setup_approle(&cluster, dir, role).await?;
        let agent = Agent::start(scenario, &cluster, "agent", APPROLE)?;
        let sink = dir.join("token");
        let token = wait_for_new_content(&sink, "").await?;
        for message in [
            "sink.file: creating file sink",
            "sink.file: file sink configured: path=token",
            "auth.handler: starting auth handler",
            "auth.handler: authenticating",
            "sink.server: starting sink server",
            "auth.handler: authentication successful, sending token to sinks",
            "auth.handler: starting renewal process",
            "sink.file: token written: path=token",
            "auth.handler: renewed auth token",
        ] {
            agent.wait_for_log(message, 1).await?;
        }
        ensure!(dir.join("pidfile").exists(), "no pid file");

        // The token survives a failover through renewals, without a new login.
        let active = cluster.wait_active().await?;
        cluster.node_mut(active)?.kill();
        agent.wait_for_log("renewed auth token", 4).await?;
        let current_token = std::fs::read_to_string(&sink)?;
        ensure!(current_token == token, "the token was replaced after a failover");
        cluster.restart(active).await?;

        // If the token is revoked, the agent logs in again.
        let root = cluster.client()?;
        root.revoke_token(&Secret::new(token.as_str())).await?;
        let new_token = wait_for_new_content(&sink, &token).await?;
        let found = root.lookup_token(&Secret::new(new_token)).await?;
        ensure!(found.path == "auth/approle/login", "{found:?}");
        agent.stop()?;
        ensure!(!dir.join("pidfile").exists(), "the pid file was not removed");
        Ok(())
    });
}

/// As its token nears expiry, the agent reads the token file again. If the file still has the same
/// token, the agent must back off rather than poll faster and faster.
#[test]
#[ignore = "system: elections"]
fn token_file_is_polled_with_backoff_until_it_changes() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?.with_debug_logs()).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let (file, sink) = (scenario.dir().join("own"), scenario.dir().join("token"));
        let mut write_token = async |ttl: &str| {
            let request_body =
                json!({"ttl": ttl, "renewable": false, "policies": ["default"]}).to_string();
            let created = http.request("POST", "auth/token/create", &request_body).await?;
            let token = created.text("/auth/client_token")?;
            std::fs::write(&file, &token)?;
            TestResult::Ok(token)
        };
        let first = write_token("8s").await?;
        let config = r#"auto_auth {
          method "token_file" { min_backoff = "1s" config = { token_file_path = "own" } }
          sink "file" { config = { path = "token" } }
        }"#;
        let agent = Agent::start(scenario, &cluster, "agent", config)?;
        agent.wait_for_log("error authenticating", 1).await?;
        // Count lookups in the nodes' logs, because the agent's log suppresses repeats.
        let mut lookups = 0;
        for node in &mut cluster.nodes {
            let log = std::fs::read_to_string(node.process()?.stderr())?;
            lookups += log.matches("TokenService/Lookup").count();
        }
        let counts = (lookups, agent.log()?.matches("token written").count());
        ensure!(
            matches!(counts, (1..=20, 1)),
            "unexpected (lookup, sink write) counts: {counts:?}"
        );
        let second = write_token("1h").await?;
        ensure!(
            wait_for_new_content(&sink, &first).await? == second,
            "the sink has an unexpected token"
        );
        agent.stop()
    });
}

/// Runs an agent that logs in, writes its token and exits. Returns the token's source path.
async fn login_path(
    scenario: &Scenario,
    cluster: &ServerCluster,
    name: &str,
    method: &str,
) -> TestResult<String> {
    let config = format!(
        "exit_after_auth = true\nauto_auth {{\n  {method}\n  sink \"file\" {{ config = {{ path = \"{name}-token\" }} }}\n}}"
    );
    let mut agent = Agent::start(scenario, cluster, name, &config)?;
    let exit = agent.wait_exit()?;
    ensure!(exit.success(), "{name}: {exit}\n{}", agent.process().log_tail(20));
    let token = std::fs::read_to_string(scenario.dir().join(format!("{name}-token")));
    let token = Secret::new(token?);
    let found = cluster.client()?.lookup_token(&token).await?;
    Ok(found.path)
}

#[test]
#[ignore = "system: elections"]
fn an_agent_logs_in_by_each_method() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let dir = scenario.dir();
        let api = FakeKubernetes::start(&cluster, scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let kubernetes = json!({
            "kubernetes_host": api.url(),
            "kubernetes_ca_cert": cluster.ca.pem(),
            "token_reviewer_jwt": "reviewer-1",
        });
        let role = json!({
            "bound_service_account_names": "orders",
            "bound_service_account_namespaces": "shop",
            "policies": "default",
        });
        for (path, data) in [
            ("sys/auth/userpass", json!({"type": "userpass"})),
            ("auth/userpass/users/ann", json!({"password": "pAssw0rd"})),
            ("sys/auth/k8s", json!({"type": "kubernetes"})),
            ("auth/k8s/config", kubernetes),
            ("auth/k8s/role/shop", role),
        ] {
            http.request("POST", path, &data.to_string()).await?.must_be(204)?;
        }
        let github_api = FakeGitHub::start(&cluster, scenario, &["ann"]).await?;
        github::enable_github_auth(&mut http, &github_api.config(&cluster.ca)).await?;
        let existing_token = http.request("POST", "auth/token/create", r#"{"ttl": "1h"}"#).await?;
        let existing_token = existing_token.must_be(200)?.text("/auth/client_token")?;
        for (name, content) in [
            ("password", "pAssw0rd\n".to_owned()),
            ("jwt", pod_token("shop", "orders")),
            ("personal", "ghp_ann".to_owned()),
            ("own", existing_token),
        ] {
            std::fs::write(dir.join(name), content)?;
        }
        for (name, method, path) in [
            (
                "userpass",
                r#"method "userpass" { config = { username = "ann" password_file_path = "password" remove_password_after_reading = true } }"#,
                "auth/userpass/login/ann",
            ),
            (
                "kubernetes",
                r#"method { type = "kubernetes" mount_path = "auth/k8s" config = { role = "shop" token_path = "jwt" } }"#,
                "auth/k8s/login",
            ),
            (
                "github",
                r#"method "github" { config = { token_file_path = "personal" } }"#,
                "auth/github/login",
            ),
            (
                "token-file",
                r#"method "token_file" { config = { token_file_path = "own" } }"#,
                "auth/token/create",
            ),
        ] {
            let found = login_path(scenario, &cluster, name, method).await?;
            ensure!(found == path, "{name}: the token was created at {found}");
        }
        ensure!(!dir.join("password").exists(), "the password file was not removed");

        // With `exit_on_err`, a failed login makes the agent exit with an error.
        std::fs::write(dir.join("password"), "guessed")?;
        let config = r#"auto_auth {
          method "userpass" { exit_on_err = true config = { username = "ann" password_file_path = "password" } }
          sink "file" { config = { path = "refused-token" } }
        }"#;
        let mut agent = Agent::start(scenario, &cluster, "refused", config)?;
        let exit = agent.wait_exit()?;
        let log = agent.log()?;
        ensure!(
            exit.code() == Some(1)
                && log.contains("error authenticating")
                && !log.contains("guessed"),
            "{exit}\n{log}"
        );
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn agent_logs_in_with_aws_credentials() {
    run(async |scenario| {
        let moto = Moto::start(&scenario.logs())?;
        let cluster = single_node(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let client = json!({
            "access_key": moto.admin.id,
            "secret_key": moto.admin.secret,
            "iam_endpoint": moto.url(),
            "sts_endpoint": moto.url(),
            "iam_server_id_header_value": "vault.example.com",
        });
        let role = json!({
            "auth_type": "iam",
            "bound_iam_principal_arn": ["arn:aws:iam::123456789012:user/admin", &moto.role],
            "policies": "default",
        });
        for (path, data) in [
            ("sys/auth/aws", json!({"type": "aws"})),
            ("auth/aws/config/client", client),
            ("auth/aws/role/app-role", role),
        ] {
            http.request("POST", path, &data.to_string()).await?.must_be(204)?;
        }
        let config = r#"
auto_auth {
  enable_reauth_on_new_credentials = true
  method "aws" {
    config = {
      type                     = "iam"
      role                     = "app-role"
      header_value             = "vault.example.com"
      credential_poll_interval = "1s"
    }
  }
  sink "file" { config = { path = "token" } }
}
"#;
        let (credentials_file, sink) =
            (scenario.dir().join("credentials"), scenario.dir().join("token"));
        let write_credentials = |AwsKey { id, secret, token }: &AwsKey| {
            let lines = format!(
                "aws_access_key_id={id}\naws_secret_access_key={secret}\naws_session_token={token}"
            );
            // The agent polls this file, and would fall back to the next credential source if
            // it found the file empty, so replace the file atomically.
            let staged = credentials_file.with_extension("new");
            std::fs::write(&staged, format!("[default]\n{lines}\n"))?;
            std::fs::rename(&staged, &credentials_file)
        };
        write_credentials(&moto.admin)?;
        let agent = Agent::start_with(scenario, &cluster, "aws", config, |command| {
            command.env("AWS_SHARED_CREDENTIALS_FILE", &credentials_file);
        })?;
        let first = wait_for_new_content(&sink, "").await?;
        // New credentials trigger a new login long before the token expires.
        write_credentials(&moto.assume_role()?)?;
        let second = wait_for_new_content(&sink, &first).await?;
        let found = cluster.client()?.lookup_token(&Secret::new(second)).await?;
        ensure!(found.path == "auth/aws/login", "{found:?}");
        agent.stop()
    });
}

#[test]
#[ignore = "system: real time"]
fn a_wrapped_secret_id_is_enough_for_a_restart() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let dir = scenario.dir();
        let role =
            json!({"token_ttl": "10m", "token_policies": "default", "secret_id_num_uses": 1});
        let mut http = setup_approle(&cluster, dir, role).await?;
        let path = "auth/approle/role/app/secret-id";
        let root = cluster.root();
        let headers = format!("x-vault-token: {}\r\nx-vault-wrap-ttl: 5m\r\n", root.expose());
        let created = http.send("POST", &format!("/v1/{path}"), &headers, "{}").await?;
        let created = created.must_be(200)?;
        let wrapping = created.text("/wrap_info/token")?;
        let config = |path: &str| {
            let more = format!("secret_id_response_wrapping_path = \"{path}\"\n");
            let key = "remove_secret_id_file_after_reading";
            APPROLE.replace(key, &format!("{more}{key}"))
        };
        std::fs::write(dir.join("secret-id"), &wrapping)?;

        // A wrapping token from an unexpected path is not unwrapped.
        let agent = Agent::start(
            scenario,
            &cluster,
            "deceived",
            &config("auth/approle/role/web/secret-id"),
        )?;
        agent.wait_for_log("was not unwrapped", 1).await?;
        agent.stop()?;

        let agent = Agent::start(scenario, &cluster, "first", &config(path))?;
        let token = wait_for_new_content(&dir.join("token"), "").await?;
        agent.stop()?;
        let agent = Agent::start(scenario, &cluster, "second", &config(path))?;
        agent.wait_for_log("reusing the token from the previous run", 1).await?;
        agent.wait_for_log("renewed auth token", 1).await?;
        let current_token = std::fs::read_to_string(dir.join("token"))?;
        ensure!(current_token == token, "the token was replaced");
        agent.stop()
    });
}
