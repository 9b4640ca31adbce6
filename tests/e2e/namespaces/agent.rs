//! Tests of the agent and `tenure run` in namespaces.

use serde_json::json;
use tenure_client::Client;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, tenure_binary, wait_until};
use tenure_tests::{Process, Scenario};

use super::{ADMIN_POLICY, Tenant, delete_namespace, root_in};
use crate::agent::auth::{APPROLE, create_approle};
use crate::agent::cache::expect_cache;
use crate::agent::{Agent, wait_for_new_content};
use crate::http_client::Http;
use crate::support::fake_iam::{self, CREDENTIALS};
use crate::{TestResult, run, single_node};

const PROXY: &str = r#"
cache { use_auto_auth_token = true }
listener "unix" { address = "agent.sock" }
"#;

const TEMPLATE: &str = r#"
template {
  contents = "{{ (secret \"kv/app\").Data.data.v }} {{ (secret \"eu/kv/app\").Data.data.v }}"
  destination = "out"
}
"#;

/// Starts an agent with all rights in `namespace`, and returns a connection to its proxy.
async fn start_agent(
    scenario: &Scenario,
    cluster: &ServerCluster,
    namespace: &str,
    config: &str,
) -> TestResult<(Agent, Http)> {
    let mut http = root_in(cluster, namespace).await?;
    http.write("sys/policies/acl/admin", json!({"policy": ADMIN_POLICY})).await?;
    create_approle(&mut http, scenario.dir(), json!({"token_policies": "admin"})).await?;

    let config = format!("{}{PROXY}{config}", approle_in(namespace));
    let agent = Agent::start(scenario, cluster, "agent", &config)?;
    wait_for_new_content(&scenario.dir().join("token"), "").await?;

    Ok((agent, Http::unix(&scenario.dir().join("agent.sock"), "").await?))
}

fn approle_in(namespace: &str) -> String {
    APPROLE.replace("mount_path", &format!("namespace = {namespace:?}\nmount_path"))
}

/// Creates a namespace whose secret `kv/app` has the namespace's path in the field `v`.
async fn tenant_with_secret(cluster: &ServerCluster, path: &str) -> TestResult<Tenant> {
    let mut tenant = Tenant::create(cluster, path).await?;
    tenant.http.write("sys/mounts/kv", json!({"type": "kv-v2"})).await?;
    tenant.http.write("kv/data/app", json!({"data": {"v": path}})).await?;
    Ok(tenant)
}

async fn mount_aws(cluster: &ServerCluster, namespaces: &[&str]) -> TestResult {
    for namespace in namespaces {
        fake_iam::mount(&mut root_in(cluster, namespace).await?).await?;
    }
    Ok(())
}

/// Requests a credential, checks the cache's result, and returns the lease ID.
async fn issue(proxy: &mut Http, header: &str, prefix: &str, cache: &str) -> TestResult<String> {
    proxy.in_namespace(header);
    let response = proxy.read(&format!("{prefix}{CREDENTIALS}")).await?;
    let id = response.text("/lease_id")?;

    expect_cache(cache, response)?;
    Ok(id)
}

async fn wait_for_eviction(proxy: &mut Http, header: &str, prefix: &str) -> TestResult<String> {
    let miss = async || issue(proxy, header, prefix, "miss").await;
    Ok(wait_until("the lease is evicted", WAIT_TIMEOUT, miss).await?)
}

#[test]
fn templates_follow_their_namespace_which_a_reload_does_not_change() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut shop = tenant_with_secret(&cluster, "shop").await?;
        tenant_with_secret(&cluster, "shop/eu").await?;
        let (mut agent, _) = start_agent(scenario, &cluster, "shop", TEMPLATE).await?;

        let out = scenario.dir().join("out");
        let mut text = wait_for_new_content(&out, "").await?;
        ensure!(text == "shop shop/eu", "{text}");

        let file = scenario.dir().join("agent.hcl");
        std::fs::write(&file, std::fs::read_to_string(&file)?.replace("\"shop\"", "\"bank\""))?;
        agent.process().hang_up();
        agent.wait_for_log("reloaded the certificates", 1).await?;

        let sink = scenario.dir().join("token");
        let token = std::fs::read_to_string(&sink)?;
        shop.http.write("auth/token/revoke", json!({"token": token})).await?;
        wait_for_new_content(&sink, &token).await?;

        for (path, expected) in [("kv/data/app", "new shop/eu"), ("eu/kv/data/app", "new new")] {
            shop.http.write(path, json!({"data": {"v": "new"}})).await?;
            text = wait_for_new_content(&out, &text).await?;
            ensure!(text == expected, "{text}");
        }
        Ok(())
    });
}

#[test]
fn a_restart_reuses_only_a_token_of_the_same_namespace() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        Tenant::create(&cluster, "shop").await?;
        Tenant::create(&cluster, "shop/eu").await?;
        start_agent(scenario, &cluster, "shop", "").await?.0.stop()?;
        std::fs::remove_file(scenario.dir().join("secret-id"))?;

        for (name, namespace) in [("parent", "root"), ("child", "shop/eu"), ("same", "shop")] {
            let config =
                approle_in(namespace).replace("min_backoff", "exit_on_err = true\nmin_backoff");
            let config = format!("exit_after_auth = true\n{config}");

            let mut agent = Agent::start(scenario, &cluster, name, &config)?;
            ensure!(agent.wait_exit()?.success() == (name == "same"), "{}", agent.log()?);
        }
        Ok(())
    });
}

#[test]
fn a_restart_reuses_only_a_certificate_of_the_same_namespace() {
    const CERTIFICATE: &str = r#"
exit_after_auth = true
template {
  contents = "{{ with pkiCert \"pki/issue/app\" \"common_name=a.test\" }}{{ .Cert }}{{ .Key }}{{ end }}"
  destination = "out"
}"#;

    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut previous = String::new();

        for namespace in ["shop", "bank"] {
            let mut http = Tenant::create(&cluster, namespace).await?.http;
            let ca = json!({"common_name": "ca", "key_type": "ec"});
            let role = json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"});
            let policy = r#"path "pki/issue/app" { capabilities = ["update"] }"#;
            http.write("sys/mounts/pki", json!({"type": "pki"})).await?;
            http.write("pki/root/generate/internal", ca).await?;
            http.write("pki/roles/app", role).await?;
            http.write("sys/policies/acl/app", json!({"policy": policy})).await?;
            create_approle(&mut http, scenario.dir(), json!({"token_policies": "app"})).await?;

            for is_reused in [false, true] {
                let name = format!("{namespace}-{is_reused}");
                let config = approle_in(namespace) + CERTIFICATE;
                let mut agent = Agent::start(scenario, &cluster, &name, &config)?;
                ensure!(agent.wait_exit()?.success(), "{}", agent.log()?);

                let rendered = std::fs::read_to_string(scenario.dir().join("out"))?;
                ensure!((rendered == previous) == is_reused, "{name}");
                previous = rendered;
            }
        }
        Ok(())
    });
}

#[test]
fn an_eviction_covers_every_spelling_and_only_its_namespace() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        Tenant::create(&cluster, "shop").await?;
        Tenant::create(&cluster, "shop/eu").await?;
        mount_aws(&cluster, &["", "shop", "shop/eu"]).await?;
        let (_agent, mut proxy) = start_agent(scenario, &cluster, "", "").await?;

        for (header, prefix) in [("", ""), ("shop", ""), ("", "shop/"), ("shop", "eu/")] {
            issue(&mut proxy, header, prefix, "miss").await?;
        }

        let clear = json!({"type": "request_path", "namespace": "shop", "value": format!("/v1/{CREDENTIALS}")});
        for (headers, target, body) in [
            ("x-vault-namespace: shop\r\n", "/v1/sys/leases/revoke-prefix/aws/creds", json!({})),
            ("", "/v1/shop/sys/leases/revoke-prefix/aws/creds", json!({})),
            ("", "/agent/v1/cache-clear", clear),
        ] {
            issue(&mut proxy, "/shop/", "", "hit").await?;
            let response = proxy.send("POST", target, headers, &body.to_string()).await?;
            ensure!(response.status < 300, "{response:?}");

            issue(&mut proxy, "shop", "", "miss").await?;
            issue(&mut proxy, "", "shop/", "miss").await?;
            issue(&mut proxy, "root", "", "hit").await?;
            issue(&mut proxy, "shop", "eu/", "hit").await?;
        }

        proxy.in_namespace("shop").request("DELETE", "sys/namespaces/eu", "").await?;
        let response = proxy.request("GET", &format!("eu/{CREDENTIALS}"), "").await?;
        ensure!(response.status >= 400, "{response:?}");
        Ok(())
    });
}

#[test]
fn a_revocation_or_deletion_on_the_cluster_evicts_a_parents_lease() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut shop = Tenant::create(&cluster, "shop").await?;
        mount_aws(&cluster, &["", "shop"]).await?;
        let (agent, mut proxy) = start_agent(scenario, &cluster, "", "").await?;

        issue(&mut proxy, "", "", "miss").await?;
        let id = issue(&mut proxy, "", "shop/", "miss").await?;
        agent.wait_for_log("secret renewed", 2).await?;

        shop.http.write("sys/leases/revoke", json!({"lease_id": id})).await?;
        wait_for_eviction(&mut proxy, "", "shop/").await?;
        agent.wait_for_log("secret renewed", 3).await?;

        delete_namespace(&cluster, "shop").await?;
        agent.wait_for_log("expired or revoked in the cluster", 2).await?;

        let recreated = Tenant::create(&cluster, "shop").await?;
        mount_aws(&cluster, &["shop"]).await?;
        let id = issue(&mut proxy, "", "shop/", "miss").await?;
        ensure!(id.ends_with(&recreated.id), "{id}");

        issue(&mut proxy, "", "", "hit").await?;
        Ok(())
    });
}

#[test]
fn a_login_to_a_sibling_is_cached_renewed_and_evicted() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        Tenant::create(&cluster, "shop").await?;
        let mut bank = Tenant::create(&cluster, "bank").await?;
        mount_aws(&cluster, &["bank"]).await?;
        let (agent, mut proxy) = start_agent(scenario, &cluster, "shop", "").await?;

        let user = json!({"password": "p", "token_policies": "admin"});
        bank.http.write("sys/auth/userpass", json!({"type": "userpass"})).await?;
        bank.http.write("auth/userpass/users/ann", user).await?;

        let login = "auth/userpass/login/ann";
        let password = r#"{"password":"p"}"#;
        let issued = proxy.in_namespace("bank").request("POST", login, password).await?;
        expect_cache("hit", proxy.request("POST", login, password).await?)?;

        let elsewhere = proxy.in_namespace("shop").request("POST", login, password).await?;
        ensure!(elsewhere.status >= 400, "{elsewhere:?}");

        proxy.with_token(&issued.text("/auth/client_token")?);
        issue(&mut proxy, "bank", "", "miss").await?;
        agent.wait_for_log("secret renewed", 1).await?;
        issue(&mut proxy, "bank", "", "hit").await?;

        delete_namespace(&cluster, "bank").await?;
        agent.wait_for_log("evicting index from cache", 2).await?;
        proxy.with_token("").request("POST", login, password).await?.must_be(403)?;
        Ok(())
    });
}

#[test]
fn the_configured_namespace_is_prepended_over_http_and_grpc() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let shop = Tenant::create(&cluster, "shop").await?;
        let eu = Tenant::create(&cluster, "shop/eu").await?;
        mount_aws(&cluster, &["shop", "shop/eu"]).await?;
        let config = "api_proxy { prepend_configured_namespace = true }";
        let (_agent, mut proxy) = start_agent(scenario, &cluster, "shop", config).await?;

        let address = format!("unix://{}", scenario.dir().join("agent.sock").display());
        for (header, tenant) in [("root", &shop), ("eu", &eu)] {
            let id = issue(&mut proxy, header, "", "miss").await?;
            ensure!(id.ends_with(&tenant.id), "{id}");

            let client = Client::builder().address(address.clone()).namespace(header).build()?;
            let id = client.read(CREDENTIALS, b"").await?.lease_id;
            ensure!(id.ends_with(&tenant.id), "{id}");

            let again = client.read(CREDENTIALS, b"").await?.lease_id;
            ensure!(again == id, "{again} {id}");
        }

        let token = std::fs::read_to_string(scenario.dir().join("token"))?;
        for (header, prefix) in [("", ""), ("eu", ""), ("", "eu/"), ("", "eu%2F")] {
            let path = format!("{prefix}auth/token/lookup-self");
            let response = proxy.in_namespace(header).read(&path).await?;
            ensure!(!response.body.contains(&token), "{header} {path} reveals the agent's token");
        }
        Ok(())
    });
}

#[test]
fn run_reads_a_namespace_with_its_own_or_an_ancestors_token() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let shop = tenant_with_secret(&cluster, "shop").await?;

        for (name, token, namespace, path) in [
            ("own", shop.token.as_str(), "shop", "kv/app"),
            ("prefix", shop.token.as_str(), "root", "shop/kv/app"),
            ("ancestor", cluster.root().expose(), "shop", "kv/app"),
        ] {
            let mut command = tenure_tests::command(tenure_binary()?);
            command
                .args(["run", &format!("-namespace={namespace}"), &format!("-env=V={path}#v")])
                .args(["--", "/bin/sh", "-c", r#"test "$V" = shop"#])
                .env("TENURE_ADDR", cluster.node(0)?.url())
                .env("TENURE_CACERT_BYTES", cluster.ca.pem())
                .env("TENURE_NAMESPACE", "other")
                .env("TENURE_TOKEN", token);

            let mut process = Process::spawn(command, &scenario.logs(), name)?;
            ensure!(process.wait_exit(WAIT_TIMEOUT)?.success(), "{}", process.log_tail(20));
        }
        Ok(())
    });
}
