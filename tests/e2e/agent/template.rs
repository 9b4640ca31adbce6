//! Templates that render secrets from a real cluster to files and to a child process's environment.

use serde_json::json;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{Outcome, SOON, ServerCluster, until};

use super::auth::{APPROLE, with_role};
use super::{Agent, cluster_stanza, content_but};
use crate::http_client::Http;
use crate::{ensure, run, text};

const POLICY: &str = r#"
path "kv/*" { capabilities = ["read", "list"] }
path "sys/leases/grant/*" { capabilities = ["update"] }
path "auth/token/create" { capabilities = ["update"] }
path "sys/leases/revoke" { capabilities = ["update"] }
"#;

/// Starts a cluster with a secret, and a role that lets the agent read it.
async fn with_secret(scenario: &Scenario) -> Outcome<(ServerCluster, Http)> {
    let cluster = crate::one(scenario).await?;
    let role = json!({"token_ttl": "1h", "token_policies": "default,templates"});
    let mut http = with_role(&cluster, scenario.dir(), role).await?;
    let policy = json!({ "policy": POLICY }).to_string();
    let kv = r#"{"type": "kv", "options": {"version": "2"}}"#;
    for (path, body) in [
        ("sys/policies/acl/templates", policy.as_str()),
        ("sys/mounts/kv", kv),
    ] {
        http.ask("POST", path, body).await?.must_be(204)?;
    }
    put(&mut http, "one").await?;
    Ok((cluster, http))
}

async fn put(http: &mut Http, password: &str) -> Outcome<()> {
    let body = json!({"data": {"password": password}}).to_string();
    let written = http.ask("POST", "kv/data/app", &body).await?;
    written.must_be(200).map(|_| ())
}

const FILES: &str = r#"
cache { }
api_proxy { use_auto_auth_token = true }
listener "unix" { address = "agent.sock" }
template_config { static_secret_render_interval = "1s" }
template {
  contents    = "{{ with secret \"kv/app\" }}{{ .Data.data.password }}{{ end }}"
  destination = "out/static"
  perms       = "0600"
  command     = "cat out/static >> seen"
}
template {
  contents    = "{{ with secret \"sys/leases/grant/app\" \"ttl=1h\" }}{{ .LeaseID }}{{ end }}"
  destination = "out/leased"
}
"#;

#[test]
fn files_follow_their_secrets() {
    run("agent::template::files_follow", async |scenario| {
        let (cluster, mut http) = with_secret(scenario).await?;
        let folder = scenario.dir();
        let agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{FILES}"))?;
        let (fixed, leased) = (folder.join("out/static"), folder.join("out/leased"));
        let first = content_but(&fixed, "").await?;
        ensure(first == "one", || first)?;
        put(&mut http, "two").await?;
        let second = content_but(&fixed, "one").await?;
        ensure(second == "two", || second)?;
        until("the command is run for each", SOON, async || {
            let seen = std::fs::read_to_string(folder.join("seen")).map_err(text)?;
            ensure(seen == "onetwo", || seen)
        })
        .await?;

        // Revoking a lease re-renders its file immediately, not after its one-hour TTL.
        let lease = content_but(&leased, "").await?;
        let mut service = Http::at_file(&folder.join("agent.sock"), "").await?;
        let body = json!({ "lease_id": lease }).to_string();
        let revoked = service.ask("PUT", "sys/leases/revoke", &body).await?;
        ensure(revoked.status < 300, || format!("{revoked:?}"))?;
        content_but(&leased, &lease).await?;
        let log = agent.log()?;
        ensure(!log.contains("[ERROR]"), || log)?;
        agent.stop()
    });
}

const PROGRAM: &str = r#"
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
fn a_program_gets_secrets_and_signals() {
    run("agent::template::a_program", async |scenario| {
        let (cluster, mut http) = with_secret(scenario).await?;
        let config = format!("{APPROLE}{PROGRAM}");
        let path = |command: &mut std::process::Command| {
            command.env("PATH", "/usr/bin:/bin");
        };
        let mut agent = Agent::start_with(scenario, &cluster, "agent", &config, path)?;
        let seen = scenario.dir().join("seen");
        let first = content_but(&seen, "").await?;
        ensure(first == "one\n", || first)?;
        put(&mut http, "two").await?;
        let second = content_but(&seen, "one\n").await?;
        ensure(second == "one\ntwo\n", || second)?;
        agent.process().terminate();
        let end = agent.wait_exit()?;
        ensure(end.code() == Some(5), || {
            format!("the agent exited with {end}")
        })
    });
}

#[test]
fn an_init_container_ends_once_all_is_written() {
    run("agent::template::init_container_exits_after", async |scenario| {
        let (cluster, _http) = with_secret(scenario).await?;
        let once = "exit_after_auth = true\n";
        let config = format!("{once}{APPROLE}{FILES}");
        let path = |command: &mut std::process::Command| {
            command.env("PATH", "/usr/bin:/bin");
        };
        let mut agent = Agent::start_with(scenario, &cluster, "agent", &config, path)?;
        let end = agent.wait_exit()?;
        ensure(end.success(), || format!("the agent exited with {end}"))?;
        for file in ["token", "out/static", "out/leased", "seen"] {
            let path = scenario.dir().join(file);
            ensure(path.exists(), || format!("{file} isn't there"))?;
        }
        Ok(())
    });
}

const ENDING: &str = r#"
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
fn no_file_keeps_what_was_revoked_elsewhere() {
    run("agent::template::external_revocation_rerenders", async |scenario| {
        let (cluster, mut http) = with_secret(scenario).await?;
        let agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{ENDING}"))?;
        for (file, path, field) in [
            ("child", "auth/token/revoke", "token"),
            ("fixed", "sys/leases/revoke", "lease_id"),
        ] {
            let file = scenario.dir().join(file);
            let old = content_but(&file, "").await?;
            http.ask("POST", path, &json!({ field: old }).to_string())
                .await?
                .must_be(204)?;
            content_but(&file, &old).await?;
        }
        agent.stop()
    });
}

#[test]
fn sighup_brings_other_templates_and_keeps_their_leases() {
    run("agent::template::sighup_reloads_templates", async |scenario| {
        let (cluster, mut http) = with_secret(scenario).await?;
        let folder = scenario.dir();
        let mut agent = Agent::start(scenario, &cluster, "agent", APPROLE)?;
        content_but(&folder.join("token"), "").await?;
        let stanzas = cluster_stanza(&cluster, folder)?
            + APPROLE
            + "template { source = \"source\"\n destination = \"file\" }";
        std::fs::write(folder.join("agent.hcl"), stanzas).map_err(text)?;
        let mut reload = |shown: &str| {
            let source =
                r#"{{ with secret "sys/leases/grant/app" "renewable=false" }}SHOWN{{ end }}"#;
            std::fs::write(folder.join("source"), source.replace("SHOWN", shown)).map_err(text)?;
            agent.process().hang_up();
            Ok::<_, String>(())
        };
        let file = folder.join("file");
        reload("{{ .LeaseID }}")?;
        let lease = content_but(&file, "").await?;
        reload("id={{ .LeaseID }}")?;
        let second = content_but(&file, &lease).await?;
        ensure(second == format!("id={lease}"), || second.clone())?;

        reload("{{ if }}")?;
        agent.has_said("the old templates stay in force", 1).await?;
        http.ask("POST", &format!("sys/leases/revoke/{lease}"), "")
            .await?
            .must_be(204)?;
        let third = content_but(&file, &second).await?;
        ensure(third.starts_with("id=app/"), || third)?;
        agent.stop()
    });
}
