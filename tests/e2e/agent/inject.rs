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
    Outcome, SOON, ServerCluster, may_make_networks, tenure_binary, until,
};
use tenure_tests::{Process, Scenario, ports};

use super::content_but;
use crate::http_client::Http;
use crate::kubernetes::{Api, token_of};
use crate::partition::say_skipped;
use crate::{ensure, run, text};

/// An AdmissionReview for a pod, as the API server sends it.
const REVIEW: &str = include_str!("../../../agent/src/inject/tests/review.json");
/// A script that mounts test directories at the pod's volume paths, in the process's own mount
/// namespace.
const AS_POD: &str =
    "mount --bind {dir}/home /home && mount --bind {dir}/run /var/run && exec \"$0\" \"$@\"";

/// Builds a container's command, to run with `directory` as the pod's file system.
fn command(folder: &Path, container: &Value, words: &Value) -> Outcome<Command> {
    let mut command = tenure_tests::command("unshare");
    let script = AS_POD.replace("{dir}", &folder.display().to_string());
    command
        .args(["-m", "sh", "-c", &script])
        .arg(tenure_binary()?);
    let words = words.as_array().ok_or("no arguments")?.iter();
    command.args(words.filter_map(Value::as_str));
    command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    for variable in container["env"].as_array().ok_or("no environment")? {
        if let (Some(name), Some(value)) = (variable["name"].as_str(), variable["value"].as_str()) {
            command.env(name, value);
        }
    }
    Ok(command)
}

fn container<'p>(pod: &'p Value, kind: &str, name: &str) -> Outcome<&'p Value> {
    let all = pod["spec"][kind].as_array().ok_or("no containers")?;
    let found = all.iter().find(|one| one["name"] == name);
    found.ok_or_else(|| format!("no {name}"))
}

/// Sends the review to the webhook, and returns the pod with its patch applied.
async fn injected(scenario: &Scenario, cluster: &ServerCluster) -> Outcome<Value> {
    let address = ports::free_address();
    let (certificate, key) = cluster.authority.server(scenario.dir(), address.ip())?;
    let urls: Vec<_> = cluster.nodes.iter().map(|node| node.url()).collect();
    let mut command = tenure_tests::command(tenure_binary()?);
    command.args(["agent-inject", "-vault-image=tenure"]);
    command.arg(format!("-tls-cert-file={}", certificate.display()));
    command.arg(format!("-tls-key-file={}", key.display()));
    command.env("AGENT_INJECT_LISTEN", address.to_string());
    command.env("AGENT_INJECT_VAULT_ADDR", urls.join(","));
    command.env(
        "AGENT_INJECT_VAULT_CACERT_BYTES",
        STANDARD.encode(cluster.authority.pem()),
    );
    command.env("AGENT_INJECT_CPU_LIMIT", "");
    let mut webhook = Process::spawn(command, &scenario.logs(), "webhook").map_err(text)?;
    let mut http = until("the webhook listens", SOON, async || {
        Http::at(cluster, address, "").await
    })
    .await?;
    let ready = http.send("GET", "/health/ready", "", "").await?;
    ready.must_be(200)?;
    http.send("POST", "/mutate", "", "{}").await?.must_be(400)?;
    http.send("GET", "/mutate", "", "").await?.must_be(405)?;

    let mut review: Value = serde_json::from_str(REVIEW).map_err(text)?;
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
    let answer = http
        .send("POST", "/mutate", json, &review.to_string())
        .await?;
    let answer = answer.must_be(200)?;
    let patch = STANDARD
        .decode(answer.text("/response/patch")?)
        .map_err(text)?;
    let patch: json_patch::Patch = serde_json::from_slice(&patch).map_err(text)?;
    let mut pod = review["request"]["object"].take();
    json_patch::patch(&mut pod, &patch).map_err(text)?;
    let too_large = " ".repeat(REVIEW_BYTES_MAX + 1);
    let answer = http.send("POST", "/mutate", json, &too_large).await?;
    answer.must_be(413)?;
    webhook.terminate();
    let end = webhook.wait_exit(SOON)?;
    ensure(end.success(), || format!("the webhook exited with {end}"))?;
    Ok(pod)
}

/// See "the webhook of Kubernetes" in docs/semantics.md.
#[test]
fn pods_find_their_secrets_as_files() {
    let name = "agent::inject::pods_find_their_secrets";
    if !may_make_networks() {
        return say_skipped(name, "private mount namespaces need root");
    }
    run(name, async |scenario| {
        let cluster = crate::one(scenario).await?;
        let api = Api::start(&cluster, scenario).await?;
        let mut admin = Http::to(&cluster, 0, cluster.root().expose()).await?;
        let config = json!({
            "kubernetes_host": api.url(), "kubernetes_ca_cert": cluster.authority.pem(), "token_reviewer_jwt": "reviewer-1",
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
            admin
                .ask("POST", path, &body.to_string())
                .await?
                .must_be(204)?;
        }

        let pod = injected(scenario, &cluster).await?;
        let folder = scenario.dir().join("pod");
        let account = folder.join("run/secrets/kubernetes.io/serviceaccount");
        for folder in [
            &account,
            &folder.join("home/vault"),
            &folder.join("home/secrets"),
        ] {
            std::fs::create_dir_all(folder).map_err(text)?;
        }
        std::fs::write(account.join("token"), token_of("shop", "orders")).map_err(text)?;

        let first = container(&pod, "initContainers", "vault-agent-init")?;
        let command_of = |container: &Value| command(&folder, container, &container["args"]);
        let mut agent =
            Process::spawn(command_of(first)?, &scenario.logs(), "init").map_err(text)?;
        let end = agent.wait_exit(SOON)?;
        ensure(end.success(), || format!("{end}: {}", agent.log_tail(20)))?;
        let (file, token) = (
            folder.join("home/secrets/db"),
            folder.join("home/secrets/token"),
        );
        let written = std::fs::read_to_string(&file).map_err(text)?;
        ensure(written == "password: s3cr3t\n", || written.clone())?;

        // The sidecar logs in again, and its token is revoked when the pod stops.
        let of_init = std::fs::read_to_string(&token).map_err(text)?;
        std::fs::remove_file(&file).map_err(text)?;
        let second = container(&pod, "containers", "vault-agent")?;
        let mut agent =
            Process::spawn(command_of(second)?, &scenario.logs(), "sidecar").map_err(text)?;
        content_but(&file, "").await?;
        let token = Secret::new(content_but(&token, &of_init).await?);
        let root = cluster.client()?;
        root.lookup_token(&token).await.map_err(text)?;
        let mut hook = second["lifecycle"]["preStop"]["exec"]["command"].clone();
        let program = hook.as_array_mut().ok_or("no hook")?.remove(0);
        ensure(program == "/usr/local/bin/tenure", || program.to_string())?;
        let done = command(&folder, second, &hook)?.output().map_err(text)?;
        ensure(done.status.success(), || format!("{done:?}"))?;
        ensure(root.lookup_token(&token).await.is_err(), || {
            "the token is still valid".into()
        })?;
        agent.terminate();
        let end = agent.wait_exit(SOON)?;
        ensure(end.success(), || format!("{end}: {}", agent.log_tail(20)))
    });
}
