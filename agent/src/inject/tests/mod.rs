//! Tests the webhook with variations of `review.json`, an admission request for a Deployment's pod.

mod mounts;
mod page;
mod pods;
mod rejections;
mod spiffe;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::annotation::PREFIXES;
use super::values::Defaults;
use super::{review, table};

const REVIEW: &str = include_str!("review.json");

/// An admission request for a pod.
struct TestReview(Value);

impl TestReview {
    /// Returns the sample request with these annotations added. A null value removes one.
    fn with(annotations: &[(&str, Value)]) -> Self {
        let mut request = Self(serde_json::from_str(REVIEW).unwrap());
        for (name, value) in annotations {
            let pod_annotations = request.pod()["metadata"]["annotations"]
                .as_object_mut()
                .unwrap();
            let full = if name.contains('/') {
                (*name).to_owned()
            } else {
                format!("{}{name}", PREFIXES[0])
            };
            match value {
                Value::Null => pod_annotations.remove(&full),
                value => pod_annotations.insert(full, value.clone()),
            };
        }
        request
    }

    fn pod(&mut self) -> &mut Value {
        &mut self.0["request"]["object"]
    }

    fn set(mut self, pointer: &str, value: Value) -> Self {
        *self.0.pointer_mut(pointer).unwrap() = value;
        self
    }

    fn send(&self) -> ReviewResult {
        let result = review(self.0.to_string().as_bytes(), &defaults()).unwrap();
        assert_eq!(result["apiVersion"], "admission.k8s.io/v1");
        assert_eq!(result["kind"], "AdmissionReview");
        let response = result["response"].clone();
        assert_eq!(response["uid"], self.0["request"]["uid"]);
        let patch = response["patch"].as_str().map(|patch| {
            assert_eq!(response["patchType"], "JSONPatch");
            let patch = STANDARD.decode(patch).unwrap();
            serde_json::from_slice::<json_patch::Patch>(&patch).unwrap()
        });
        let mut pod = self.0["request"]["object"].clone();
        if let Some(patch) = &patch {
            json_patch::patch(&mut pod, patch).unwrap();
        }
        ReviewResult {
            response,
            pod,
            is_changed: patch.is_some(),
        }
    }
}

struct ReviewResult {
    response: Value,
    /// The pod after the patch is applied.
    pod: Value,
    is_changed: bool,
}

impl ReviewResult {
    fn warnings(&self) -> String {
        self.response["warnings"].to_string()
    }

    /// Asserts that the pod was rejected, and returns the message.
    fn rejection(&self) -> &str {
        assert_eq!(self.response["allowed"], false, "{}", self.response);
        assert!(!self.is_changed);
        self.response["status"]["message"].as_str().unwrap()
    }

    fn container(&self, kind: &str, name: &str) -> &Value {
        let items = self.pod["spec"][kind].as_array().unwrap();
        items.iter().find(|item| item["name"] == name).unwrap()
    }

    /// Returns the configuration of one of the pod's agents.
    fn config(&self, kind: &str, name: &str) -> Value {
        let environment = self.container(kind, name)["env"].as_array().unwrap();
        let config = environment
            .iter()
            .find(|item| item["name"] == "VAULT_CONFIG");
        let config = config.unwrap()["value"].as_str().unwrap();
        serde_json::from_slice(&STANDARD.decode(config).unwrap()).unwrap()
    }
}

/// Returns the minimal injector defaults: the cluster's address and the image.
fn defaults() -> Defaults {
    let mut defaults = Defaults::default();
    for (annotation, value) in [
        (table::SERVICE, "https://tenure.tenure.svc:8200"),
        (table::IMAGE, "registry.example.com/tenure:0.1.0"),
        (table::LIMITS_CPU, ""),
    ] {
        defaults.set(&annotation, value).unwrap();
    }
    defaults
}

#[test]
fn injection_matches_vaults_injector() {
    let result = TestReview::with(&[]).send();
    assert_eq!(result.response["allowed"], true);
    assert_eq!(result.response["warnings"], Value::Null);
    let spec = &result.pod["spec"];
    let names = |kind: &str| {
        let items = spec[kind].as_array().unwrap().iter();
        items
            .map(|item| item["name"].as_str().unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!(names("initContainers"), ["migrate", "vault-agent-init"]);
    assert_eq!(names("containers"), ["orders", "metrics", "vault-agent"]);
    let volumes = [
        "data",
        "kube-api-access-x7k2p",
        "home-init",
        "home-sidecar",
        "vault-secrets",
    ];
    assert_eq!(names("volumes"), volumes);
    assert_eq!(spec["volumes"][4]["emptyDir"]["medium"], "Memory");
    for (kind, name) in [
        ("containers", "orders"),
        ("containers", "metrics"),
        ("initContainers", "migrate"),
    ] {
        let mounts = result.container(kind, name)["volumeMounts"]
            .as_array()
            .unwrap();
        let secrets = json!({ "name": "vault-secrets", "mountPath": "/vault/secrets" });
        assert_eq!(mounts.last(), Some(&secrets), "{name}");
    }
    let status = "vault.hashicorp.com/agent-inject-status";
    assert_eq!(result.pod["metadata"]["annotations"][status], "injected");

    let config = result.config("containers", "vault-agent");
    assert_eq!(
        config,
        json!({
            "exit_after_auth": false,
            "pid_file": "/home/vault/.pid",
            "vault": { "address": "https://tenure.tenure.svc:8200" },
            "auto_auth": {
                "method": {
                    "type": "kubernetes",
                    "mount_path": "auth/kubernetes",
                    "config": {
                        "role": "shop",
                        "token_path": "/var/run/secrets/kubernetes.io/serviceaccount/token",
                    },
                },
                "sink": [{ "type": "file", "config": { "path": "/home/vault/.vault-token" } }],
            },
            "template": [{
                "destination": "/vault/secrets/db",
                "create_dest_dirs": true,
                "contents": "{{ with secret \"database/creds/orders\" }}{{ range $k, $v := .Data }}\
                             {{ $k }}: {{ $v }}\n{{ end }}{{ end }}",
                // Vault Agent's defaults, which Tenure's agent does not share.
                "perms": "0644",
                "error_on_missing_key": false,
            }],
            "template_config": { "exit_on_retry_failure": true },
        })
    );
    let mut init_config = config;
    init_config["exit_after_auth"] = true.into();
    assert_eq!(
        result.config("initContainers", "vault-agent-init"),
        init_config
    );
}

#[test]
fn both_agents_get_the_namespace() {
    let result = TestReview::with(&[("namespace", "shop/eu".into())]).send();
    let variable = serde_json::json!({"name": "VAULT_NAMESPACE", "value": "shop/eu"});

    for (kind, name) in [
        ("initContainers", "vault-agent-init"),
        ("containers", "vault-agent"),
    ] {
        let config = result.config(kind, name);
        assert_eq!(config["auto_auth"]["method"]["namespace"], "shop/eu");

        let environment = result.container(kind, name)["env"].as_array().unwrap();
        assert!(environment.contains(&variable), "{environment:?}");
    }
}

/// Only new pods that request an agent and have none yet are modified.
#[test]
fn other_requests_change_nothing() {
    let operation = "/request/operation";
    for request in [
        TestReview::with(&[("agent-inject", Value::Null)]),
        TestReview::with(&[("agent-inject", "false".into())]),
        TestReview::with(&[("agent-inject", "".into())]),
        TestReview::with(&[("agent-inject-status", "injected".into())]),
        TestReview::with(&[]).set(operation, "UPDATE".into()),
        TestReview::with(&[])
            .set(operation, "DELETE".into())
            .set("/request/object", Value::Null),
        TestReview::with(&[]).set("/request/kind/kind", "PodTemplate".into()),
        TestReview::with(&[]).set("/request/object/metadata/annotations", Value::Null),
        // Without injection, invalid annotations are ignored.
        TestReview::with(&[
            ("agent-inject", Value::Null),
            ("agent-run-as-user", "x".into()),
        ]),
    ] {
        let result = request.send();
        assert!(!result.is_changed, "{}", request.0);
        assert_eq!(result.response["allowed"], true, "{}", request.0);
    }
    // The API server calls the webhook again after another webhook has changed the pod.
    let again = TestReview::with(&[]).set("/request/object", TestReview::with(&[]).send().pod);
    assert!(!again.send().is_changed);
    // The webhook has no side effects, so a dry run gets the same response.
    let dry = TestReview::with(&[])
        .set("/request/dryRun", true.into())
        .send();
    assert_eq!(dry.pod, TestReview::with(&[]).send().pod);
}

#[test]
fn any_prefix_is_accepted_and_values_must_agree() {
    for inject in ["tenure.dev/agent-inject", "openbao.org/agent-inject"] {
        let only = [("agent-inject", Value::Null), (inject, "True".into())];
        assert!(TestReview::with(&only).send().is_changed, "{inject}");
    }
    let role_annotation = "openbao.openbao.org/role";
    assert!(
        TestReview::with(&[(role_annotation, "shop".into())])
            .send()
            .is_changed
    );
    let result = TestReview::with(&[(role_annotation, "other".into())]).send();
    assert!(
        result.rejection().contains("role: conflicts with"),
        "{}",
        result.rejection()
    );
}
