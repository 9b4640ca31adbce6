//! Tests the webhook with variations of `review.json`, an admission request for a Deployment's pod.

mod page;
mod pods;
mod refusals;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::annotation::PREFIXES;
use super::values::Defaults;
use super::{review, table};

const REVIEW: &str = include_str!("review.json");

/// An admission request for a pod.
struct Question(Value);

impl Question {
    /// Returns the sample request with these annotations added. A null value removes one.
    fn with(annotations: &[(&str, Value)]) -> Self {
        let mut question = Self(serde_json::from_str(REVIEW).unwrap());
        for (name, value) in annotations {
            let all = question.pod()["metadata"]["annotations"]
                .as_object_mut()
                .unwrap();
            let full = match name.contains('/') {
                true => (*name).to_owned(),
                false => format!("{}{name}", PREFIXES[0]),
            };
            match value {
                Value::Null => all.remove(&full),
                value => all.insert(full, value.clone()),
            };
        }
        question
    }

    fn pod(&mut self) -> &mut Value {
        &mut self.0["request"]["object"]
    }

    fn set(mut self, pointer: &str, value: Value) -> Self {
        *self.0.pointer_mut(pointer).unwrap() = value;
        self
    }

    fn ask(&self) -> Answer {
        let answer = review(self.0.to_string().as_bytes(), &defaults()).unwrap();
        assert_eq!(answer["apiVersion"], "admission.k8s.io/v1");
        assert_eq!(answer["kind"], "AdmissionReview");
        let response = answer["response"].clone();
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
        Answer {
            response,
            pod,
            is_changed: patch.is_some(),
        }
    }
}

struct Answer {
    response: Value,
    /// The pod after the patch is applied.
    pod: Value,
    is_changed: bool,
}

impl Answer {
    fn warnings(&self) -> String {
        self.response["warnings"].to_string()
    }

    /// Asserts that the pod was rejected, and returns the message.
    fn refusal(&self) -> &str {
        assert_eq!(self.response["allowed"], false, "{}", self.response);
        assert!(!self.is_changed);
        self.response["status"]["message"].as_str().unwrap()
    }

    fn container(&self, kind: &str, name: &str) -> &Value {
        let all = self.pod["spec"][kind].as_array().unwrap();
        all.iter().find(|one| one["name"] == name).unwrap()
    }

    /// Returns the configuration of one of the pod's agents.
    fn config(&self, kind: &str, name: &str) -> Value {
        let environment = self.container(kind, name)["env"].as_array().unwrap();
        let config = environment.iter().find(|one| one["name"] == "VAULT_CONFIG");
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
fn a_pod_gets_what_vaults_users_know() {
    let answer = Question::with(&[]).ask();
    assert_eq!(answer.response["allowed"], true);
    assert_eq!(answer.response["warnings"], Value::Null);
    let spec = &answer.pod["spec"];
    let names = |kind: &str| {
        let all = spec[kind].as_array().unwrap().iter();
        all.map(|one| one["name"].as_str().unwrap())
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
        let mounts = answer.container(kind, name)["volumeMounts"]
            .as_array()
            .unwrap();
        let secrets = json!({ "name": "vault-secrets", "mountPath": "/vault/secrets" });
        assert_eq!(mounts.last(), Some(&secrets), "{name}");
    }
    let status = "vault.hashicorp.com/agent-inject-status";
    assert_eq!(answer.pod["metadata"]["annotations"][status], "injected");

    let config = answer.config("containers", "vault-agent");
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
            }],
            "template_config": { "exit_on_retry_failure": true },
        })
    );
    let mut once = config;
    once["exit_after_auth"] = true.into();
    assert_eq!(answer.config("initContainers", "vault-agent-init"), once);
}

/// Only new pods that request an agent and have none yet are modified.
#[test]
fn other_requests_change_nothing() {
    let operation = "/request/operation";
    for question in [
        Question::with(&[("agent-inject", Value::Null)]),
        Question::with(&[("agent-inject", "false".into())]),
        Question::with(&[("agent-inject", "".into())]),
        Question::with(&[("agent-inject-status", "injected".into())]),
        Question::with(&[]).set(operation, "UPDATE".into()),
        Question::with(&[])
            .set(operation, "DELETE".into())
            .set("/request/object", Value::Null),
        Question::with(&[]).set("/request/kind/kind", "PodTemplate".into()),
        Question::with(&[]).set("/request/object/metadata/annotations", Value::Null),
        // Without injection, invalid annotations are ignored.
        Question::with(&[
            ("agent-inject", Value::Null),
            ("agent-run-as-user", "x".into()),
        ]),
    ] {
        let answer = question.ask();
        assert!(!answer.is_changed, "{}", question.0);
        assert_eq!(answer.response["allowed"], true, "{}", question.0);
    }
    // The API server calls the webhook again after another webhook has changed the pod.
    let again = Question::with(&[]).set("/request/object", Question::with(&[]).ask().pod);
    assert!(!again.ask().is_changed);
    // The webhook has no side effects, so a dry run gets the same response.
    let dry = Question::with(&[])
        .set("/request/dryRun", true.into())
        .ask();
    assert_eq!(dry.pod, Question::with(&[]).ask().pod);
}

#[test]
fn any_prefix_will_do_and_two_must_agree() {
    let inject = "tenure.dev/agent-inject";
    let only = [("agent-inject", Value::Null), (inject, "True".into())];
    assert!(Question::with(&only).ask().is_changed);
    let own = "openbao.openbao.org/role";
    assert!(Question::with(&[(own, "shop".into())]).ask().is_changed);
    let answer = Question::with(&[(own, "other".into())]).ask();
    assert!(
        answer.refusal().contains("role: conflicts with"),
        "{}",
        answer.refusal()
    );
}
