//! An agent that logs in to the root, and reads in the namespace of its `vault` stanza.

use std::fs;

use serde_json::json;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::ServerCluster;

use super::auth::{APPROLE, setup_approle};
use super::cache::expect_cache;
use super::{Agent, wait_for_new_content};
use crate::http_client::Http;
use crate::support::fake_iam::{self, CREDENTIALS};
use crate::{TestResult, run, single_node};

const POLICY: &str = r#"
path "kv/*" { capabilities = ["read"] }
path "shop/kv/*" { capabilities = ["read"] }
path "shop/aws/creds/app" { capabilities = ["read"] }
"#;

const TEMPLATE: &str = r#"
template {
  contents = "{{ (secret \"kv/app\").Data.data.v }}"
  destination = "out"
  command = "printenv VAULT_NAMESPACE > selected"
}
"#;

const PROXY: &str = r#"
cache { use_auto_auth_token = true }
api_proxy { prepend_configured_namespace = true }
listener "unix" { address = "agent.sock" }
"#;

const EXEC: &str = r#"
env_template "V" { contents = "{{ (secret \"kv/app\").Data.data.v }}" }
exec { command = ["/bin/sh", "-c", "test $V = shop"] }
"#;

/// Gives both namespaces a secret at `kv/app`, and only the root an auth method.
async fn set_up(scenario: &Scenario, cluster: &ServerCluster) -> TestResult<Http> {
    let mut http = setup_approle(cluster, scenario.dir(), json!({"token_policies": "app"})).await?;
    http.write("sys/policies/acl/app", json!({"policy": POLICY})).await?;
    http.write("sys/namespaces/shop", json!({})).await?;

    for namespace in ["shop", "root"] {
        http.in_namespace(namespace).write("sys/mounts/kv", json!({"type": "kv-v2"})).await?;
        http.write("kv/data/app", json!({"data": {"v": namespace}})).await?;
    }

    fs::write(scenario.dir().join("namespace.hcl"), r#"vault { namespace = "shop" }"#)?;
    Ok(http)
}

fn start(
    scenario: &Scenario,
    cluster: &ServerCluster,
    name: &str,
    config: &str,
) -> TestResult<Agent> {
    let config = APPROLE.replace("mount_path", "namespace = \"root\"\nmount_path") + config;

    Agent::start_with(scenario, cluster, name, &config, |command| {
        command.arg("-config=namespace.hcl");
    })
}

#[test]
fn templates_read_the_descendant_also_after_a_reload_and_a_new_login() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut root = set_up(scenario, &cluster).await?;
        let mut agent = start(scenario, &cluster, "agent", TEMPLATE)?;

        for file in ["out", "selected"] {
            let text = wait_for_new_content(&scenario.dir().join(file), "").await?;
            ensure!(text.trim() == "shop", "{file}: {text}");
        }

        fs::write(scenario.dir().join("namespace.hcl"), r#"vault { namespace = "root" }"#)?;
        agent.process().hang_up();
        agent.wait_for_log("reloaded the certificates", 1).await?;

        let sink = scenario.dir().join("token");
        let token = wait_for_new_content(&sink, "").await?;
        root.write("auth/token/revoke", json!({"token": token})).await?;
        wait_for_new_content(&sink, &token).await?;

        root.write("shop/kv/data/app", json!({"data": {"v": "new"}})).await?;
        let text = wait_for_new_content(&scenario.dir().join("out"), "shop").await?;
        ensure!(text == "new", "{text}");
        Ok(())
    });
}

#[test]
fn the_proxy_and_exec_read_the_descendant_and_a_restart_reuses_the_token() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        set_up(scenario, &cluster).await?;
        let agent = start(scenario, &cluster, "proxy", PROXY)?;
        wait_for_new_content(&scenario.dir().join("token"), "").await?;

        let mut proxy = Http::unix(&scenario.dir().join("agent.sock"), "").await?;
        let owner = proxy.read("kv/data/app").await?.text("/data/data/v")?;
        ensure!(owner == "shop", "{owner}");

        let mut root = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        fake_iam::mount(root.in_namespace("shop")).await?;
        for result in ["miss", "hit"] {
            expect_cache(result, proxy.read(CREDENTIALS).await?)?;
        }
        agent.wait_for_log("secret renewed", 1).await?;

        agent.stop()?;
        fs::remove_file(scenario.dir().join("secret-id"))?;
        let mut agent = start(scenario, &cluster, "exec", EXEC)?;
        ensure!(agent.wait_exit()?.success(), "{}", agent.log()?);
        Ok(())
    });
}
