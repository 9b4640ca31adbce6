//! Runs the injector webhook as a process, then runs the injected agents with exactly the
//! arguments, environment and configuration that it generated.

use std::path::Path;
use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tenure_agent::limits::REVIEW_BYTES_MAX;
use tenure_client::Secret;
use tenure_tests::server_cluster::{
    ServerCluster, TestCa, WAIT_TIMEOUT, can_create_networks, tenure_binary, wait_until,
};
use tenure_tests::{Process, Scenario, ports};

use super::wait_for_new_content;
use crate::auth::kubernetes::{FakeKubernetes, pod_token};
use crate::http_client::Http;
use crate::{TestResult, report_skipped, run};

/// An AdmissionReview for a pod, as the API server sends it.
const REVIEW: &str = include_str!("../../../agent/src/inject/tests/review.json");
/// A script that mounts test directories at the pod's volume paths, in the process's own mount
/// namespace.
const POD_MOUNT_SCRIPT: &str =
    "mount --bind {dir}/home /home && mount --bind {dir}/run /var/run && exec \"$0\" \"$@\"";

/// Builds a container's command, to run with `directory` as the pod's file system.
fn pod_command(directory: &Path, container: &Value, args: &Value) -> TestResult<Command> {
    let mut command = tenure_tests::command("unshare");
    let script = POD_MOUNT_SCRIPT.replace("{dir}", &directory.display().to_string());
    command.args(["-m", "sh", "-c", &script]).arg(tenure_binary()?);
    let args = args.as_array().ok_or("no arguments")?.iter();
    command.args(args.filter_map(Value::as_str));
    command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    for variable in container["env"].as_array().ok_or("no environment")? {
        if let (Some(name), Some(value)) = (variable["name"].as_str(), variable["value"].as_str()) {
            command.env(name, value);
        }
    }
    Ok(command)
}

fn find_container<'p>(pod: &'p Value, kind: &str, name: &str) -> TestResult<&'p Value> {
    let all = pod["spec"][kind].as_array().ok_or("no containers")?;
    let found = all.iter().find(|one| one["name"] == name);
    found.ok_or_else(|| failure!("no {name}"))
}

/// Sends the review to the webhook, and returns the pod with its patch applied.
async fn inject_pod(scenario: &Scenario, cluster: &ServerCluster) -> TestResult<Value> {
    let address = ports::free_address();
    let (certificate, key) = cluster.ca.issue_server_certificate(scenario.dir(), address.ip())?;
    let urls: Vec<_> = cluster.nodes.iter().map(|node| node.url()).collect();
    let mut command = tenure_tests::command(tenure_binary()?);
    command.args(["agent-inject", "-vault-image=tenure"]);
    command.arg(format!("-tls-cert-file={}", certificate.display()));
    command.arg(format!("-tls-key-file={}", key.display()));
    command.env("AGENT_INJECT_LISTEN", address.to_string());
    command.env("AGENT_INJECT_VAULT_ADDR", urls.join(","));
    // The webhook starts with another CA, so the agents connect only if it reloads the file.
    let ca_file = scenario.dir().join("agents-ca.crt");
    std::fs::write(&ca_file, TestCa::new()?.pem())?;
    command.env("AGENT_INJECT_VAULT_CACERT_FILE", &ca_file);
    command.env("AGENT_INJECT_CPU_LIMIT", "");
    let mut webhook = Process::spawn(command, &scenario.logs(), "webhook")?;
    let mut http = wait_until("the webhook listens", WAIT_TIMEOUT, async || {
        Http::connect_to(cluster, address, "").await
    })
    .await?;
    let ready = http.send("GET", "/health/ready", "", "").await?;
    ready.must_be(200)?;
    std::fs::write(&ca_file, cluster.ca.pem())?;
    http.send("POST", "/mutate", "", "{}").await?.must_be(400)?;
    http.send("GET", "/mutate", "", "").await?.must_be(405)?;

    let mut review: Value = serde_json::from_str(REVIEW)?;
    let pod = &mut review["request"]["object"];
    for (name, value) in [
        ("agent-inject-secret-db", "kv/orders/database"),
        ("secret-volume-path", "/home/secrets"),
        ("agent-inject-token", "true"),
        ("agent-revoke-on-shutdown", "true"),
        ("agent-revoke-grace", "0"),
    ] {
        pod["metadata"]["annotations"][format!("vault.hashicorp.com/{name}")] = value.into();
    }
    let json = "content-type: application/json\r\n";
    let response = http.send("POST", "/mutate", json, &review.to_string()).await?;
    let response = response.must_be(200)?;
    let patch = STANDARD.decode(response.text("/response/patch")?)?;
    let patch: json_patch::Patch = serde_json::from_slice(&patch)?;
    let mut pod = review["request"]["object"].take();
    json_patch::patch(&mut pod, &patch)?;
    let too_large = " ".repeat(REVIEW_BYTES_MAX + 1);
    let response = http.send("POST", "/mutate", json, &too_large).await?;
    response.must_be(413)?;
    webhook.terminate();
    let exit = webhook.wait_exit(WAIT_TIMEOUT)?;
    ensure!(exit.success(), "the webhook exited with {exit}");
    Ok(pod)
}

#[test]
#[ignore = "system: namespaces"]
fn pods_find_their_secrets_as_files() {
    if !can_create_networks() {
        return report_skipped("this user cannot create private mount namespaces");
    }
    run(async |scenario| {
        let cluster = crate::single_node(scenario).await?;
        let api = FakeKubernetes::start(&cluster, scenario).await?;
        let mut admin = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let config = json!({
            "kubernetes_host": api.url(), "kubernetes_ca_cert": cluster.ca.pem(), "token_reviewer_jwt": "reviewer-1",
        });
        let role = json!({
            "bound_service_account_names": "orders", "bound_service_account_namespaces": "shop", "token_policies": "orders",
        });
        let policy = json!({ "policy": "path \"kv/orders/*\" { capabilities = [\"read\"] }" });
        for (path, body) in [
            ("sys/auth/kubernetes", json!({ "type": "kubernetes" })),
            ("auth/kubernetes/config", config),
            ("auth/kubernetes/role/shop", role),
            ("sys/mounts/kv", json!({ "type": "kv" })),
            ("kv/orders/database", json!({ "password": "s3cr3t" })),
            ("sys/policies/acl/orders", policy),
        ] {
            admin.request("POST", path, &body.to_string()).await?.must_be(204)?;
        }

        let pod = inject_pod(scenario, &cluster).await?;
        let directory = scenario.dir().join("pod");
        let account = directory.join("run/secrets/kubernetes.io/serviceaccount");
        for directory in [&account, &directory.join("home/vault"), &directory.join("home/secrets")]
        {
            std::fs::create_dir_all(directory)?;
        }
        std::fs::write(account.join("token"), pod_token("shop", "orders"))?;

        let init_container = find_container(&pod, "initContainers", "vault-agent-init")?;
        let container_command =
            |container: &Value| pod_command(&directory, container, &container["args"]);
        let mut agent =
            Process::spawn(container_command(init_container)?, &scenario.logs(), "init")?;
        let exit = agent.wait_exit(WAIT_TIMEOUT)?;
        ensure!(exit.success(), "{exit}: {}", agent.log_tail(20));
        let (file, token) =
            (directory.join("home/secrets/db"), directory.join("home/secrets/token"));
        let written = std::fs::read_to_string(&file)?;
        ensure!(written == "password: s3cr3t\n", "{written}");

        // The sidecar logs in again, and its token is revoked when the pod stops.
        let init_token = std::fs::read_to_string(&token)?;
        std::fs::remove_file(&file)?;
        let sidecar = find_container(&pod, "containers", "vault-agent")?;
        let mut agent = Process::spawn(container_command(sidecar)?, &scenario.logs(), "sidecar")?;
        wait_for_new_content(&file, "").await?;
        let token = Secret::new(wait_for_new_content(&token, &init_token).await?);
        let root = cluster.client()?;
        root.lookup_token(&token).await?;
        let mut hook = sidecar["lifecycle"]["preStop"]["exec"]["command"].clone();
        let program = hook.as_array_mut().ok_or("no hook")?.remove(0);
        ensure!(program == "/usr/local/bin/tenure", "{program}");
        let hook_output = pod_command(&directory, sidecar, &hook)?.output()?;
        ensure!(hook_output.status.success(), "{hook_output:?}");
        ensure!(root.lookup_token(&token).await.is_err(), "the token is still valid");
        agent.terminate();
        let exit = agent.wait_exit(WAIT_TIMEOUT)?;
        ensure!(exit.success(), "{exit}: {}", agent.log_tail(20));
        Ok(())
    });
}
