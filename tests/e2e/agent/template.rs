//! Templates that render secrets from a real cluster to files and to a child process's environment.

use serde_json::json;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use super::auth::{APPROLE, setup_approle};
use super::{Agent, cluster_stanza, wait_for_new_content};
use crate::http_client::Http;
use crate::{TestResult, run};

const POLICY: &str = r#"
path "kv/*" { capabilities = ["read", "list"] }
path "sys/leases/grant/*" { capabilities = ["update"] }
path "auth/token/create" { capabilities = ["update"] }
path "sys/leases/revoke" { capabilities = ["update"] }
"#;

/// Starts a cluster with a secret, and a role that lets the agent read it.
async fn start_cluster_with_secret(scenario: &Scenario) -> TestResult<(ServerCluster, Http)> {
    let cluster = crate::single_node(scenario).await?;
    let role = json!({"token_ttl": "1h", "token_policies": "default,templates"});
    let mut http = setup_approle(&cluster, scenario.dir(), role).await?;
    let policy = json!({ "policy": POLICY }).to_string();
    let kv = r#"{"type": "kv", "options": {"version": "2"}}"#;
    for (path, body) in [("sys/policies/acl/templates", policy.as_str()), ("sys/mounts/kv", kv)] {
        http.request("POST", path, body).await?.must_be(204)?;
    }
    write_password(&mut http, "one").await?;
    Ok((cluster, http))
}

async fn write_password(http: &mut Http, password: &str) -> TestResult {
    let body = json!({"data": {"password": password}}).to_string();
    let written = http.request("POST", "kv/data/app", &body).await?;
    written.must_be(200).map(|_| ())
}

const FILE_TEMPLATES: &str = r#"
cache { }
api_proxy { use_auto_auth_token = true }
listener "unix" { address = "agent.sock" }
template_config { static_secret_render_interval = "1s" }
template {
  contents    = "{{ with secret \"kv/app\" }}{{ .Data.data.password }}{{ end }}"
  destination = "out/static"
  perms       = "0600"
  command     = "test -f $VAULT_CACERT -a -n $VAULT_ADDR && cat out/static >> seen"
}
template {
  contents    = "{{ with secret \"sys/leases/grant/app\" \"ttl=1h\" }}{{ .LeaseID }}{{ end }}"
  destination = "out/leased"
}
"#;

#[test]
#[ignore = "system: real time"]
fn files_follow_their_secrets() {
    run(async |scenario| {
        let (cluster, mut http) = start_cluster_with_secret(scenario).await?;
        let dir = scenario.dir();
        let agent =
            Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{FILE_TEMPLATES}"))?;
        let (static_file, leased_file) = (dir.join("out/static"), dir.join("out/leased"));
        let first = wait_for_new_content(&static_file, "").await?;
        ensure!(first == "one", "{first}");
        write_password(&mut http, "two").await?;
        let second = wait_for_new_content(&static_file, "one").await?;
        ensure!(second == "two", "{second}");
        wait_until("the command has run once for each change", WAIT_TIMEOUT, async || {
            let seen = std::fs::read_to_string(dir.join("seen"))?;
            ensure!(seen == "onetwo", "{seen}");
            Ok(())
        })
        .await?;

        // Revoking a lease re-renders its file immediately, not after its one-hour TTL.
        let lease = wait_for_new_content(&leased_file, "").await?;
        let mut service = Http::unix(&dir.join("agent.sock"), "").await?;
        let body = json!({ "lease_id": lease }).to_string();
        let revoked = service.request("PUT", "sys/leases/revoke", &body).await?;
        ensure!(revoked.status < 300, "{revoked:?}");
        wait_for_new_content(&leased_file, &lease).await?;
        let log = agent.log()?;
        ensure!(!log.contains("[ERROR]"), "{log}");
        agent.stop()
    });
}

const EXEC_CONFIG: &str = r#"
template_config { static_secret_render_interval = "1s" }
env_template "PASSWORD" {
  contents = "{{ with secret \"kv/data/app\" }}{{ .Data.data.password }}{{ end }}"
}
exec {
  command = ["/bin/sh", "-c", "trap 'exit 5' TERM INT; echo $PASSWORD >> seen; while :; do sleep 0.05; done"]
}
"#;

/// Also checks that the agent exits with the child's exit code.
#[test]
#[ignore = "system: real time"]
fn a_program_gets_secrets_and_signals() {
    run(async |scenario| {
        let (cluster, mut http) = start_cluster_with_secret(scenario).await?;
        let config = format!("{APPROLE}{EXEC_CONFIG}");
        let path = |command: &mut std::process::Command| {
            command.env("PATH", "/usr/bin:/bin");
        };
        let mut agent = Agent::start_with(scenario, &cluster, "agent", &config, path)?;
        let seen = scenario.dir().join("seen");
        let first = wait_for_new_content(&seen, "").await?;
        ensure!(first == "one\n", "{first}");
        write_password(&mut http, "two").await?;
        let second = wait_for_new_content(&seen, "one\n").await?;
        ensure!(second == "one\ntwo\n", "{second}");
        agent.process().terminate();
        let exit = agent.wait_exit()?;
        ensure!(exit.code() == Some(5), "the agent exited with {exit}");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn init_container_exits_after_rendering() {
    run(async |scenario| {
        let (cluster, _http) = start_cluster_with_secret(scenario).await?;
        let once = "exit_after_auth = true\n";
        let config = format!("{once}{APPROLE}{FILE_TEMPLATES}");
        let path = |command: &mut std::process::Command| {
            command.env("PATH", "/usr/bin:/bin");
        };
        let mut agent = Agent::start_with(scenario, &cluster, "agent", &config, path)?;
        let exit = agent.wait_exit()?;
        ensure!(exit.success(), "the agent exited with {exit}");
        for file in ["token", "out/static", "out/leased", "seen"] {
            let path = scenario.dir().join(file);
            ensure!(path.exists(), "{file} was not written");
        }
        Ok(())
    });
}

const REVOCABLE_TEMPLATES: &str = r#"
template {
  contents    = "{{ with secret \"auth/token/create\" \"ttl=1h\" }}{{ .Auth.ClientToken }}{{ end }}"
  destination = "child"
}
template {
  contents    = "{{ with secret \"sys/leases/grant/app\" \"ttl=1h\" \"renewable=false\" }}{{ .LeaseID }}{{ end }}"
  destination = "fixed"
}
"#;

#[test]
#[ignore = "system: real time"]
fn external_revocation_rerenders_files() {
    run(async |scenario| {
        let (cluster, mut http) = start_cluster_with_secret(scenario).await?;
        let agent =
            Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{REVOCABLE_TEMPLATES}"))?;
        for (file, path, field) in
            [("child", "auth/token/revoke", "token"), ("fixed", "sys/leases/revoke", "lease_id")]
        {
            let file = scenario.dir().join(file);
            let old = wait_for_new_content(&file, "").await?;
            http.request("POST", path, &json!({ field: old }).to_string()).await?.must_be(204)?;
            wait_for_new_content(&file, &old).await?;
        }
        agent.stop()
    });
}

#[test]
#[ignore = "system: real time"]
fn sighup_reloads_templates_and_keeps_their_leases() {
    run(async |scenario| {
        let (cluster, mut http) = start_cluster_with_secret(scenario).await?;
        let dir = scenario.dir();
        let mut agent = Agent::start(scenario, &cluster, "agent", APPROLE)?;
        wait_for_new_content(&dir.join("token"), "").await?;
        let stanzas = cluster_stanza(&cluster, dir)?
            + APPROLE
            + "template { source = \"source\"\n destination = \"file\" }";
        std::fs::write(dir.join("agent.hcl"), stanzas)?;
        let mut reload = |body: &str| {
            let source =
                r#"{{ with secret "sys/leases/grant/app" "renewable=false" }}SHOWN{{ end }}"#;
            std::fs::write(dir.join("source"), source.replace("SHOWN", body))?;
            agent.process().hang_up();
            TestResult::Ok(())
        };
        let file = dir.join("file");
        reload("{{ .LeaseID }}")?;
        let lease = wait_for_new_content(&file, "").await?;
        reload("id={{ .LeaseID }}")?;
        let second = wait_for_new_content(&file, &lease).await?;
        ensure!(second == format!("id={lease}"), "{second}");

        reload("{{ if }}")?;
        agent.wait_for_log("failed to reload the templates; keeping the previous ones", 1).await?;
        http.request("POST", &format!("sys/leases/revoke/{lease}"), "").await?.must_be(204)?;
        let third = wait_for_new_content(&file, &second).await?;
        ensure!(third.starts_with("id=app/"), "{third}");
        agent.stop()
    });
}
