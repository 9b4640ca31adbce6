//! Golden tests of injected pods, stored in `pods/`. `.ci/kubernetes-validate` checks those files
//! against the Kubernetes schemas, and `make docs` regenerates them.

use std::path::Path;
use std::{env, fs};

use serde_json::{Value, json};

use tenure_edge::config::Environment;

use super::{ReviewResult, TestReview};
use crate::config::{AgentConfig, Options};

/// Set by `make docs`.
pub(super) const WRITE: &str = "TENURE_WRITE_DOCS";

fn assert_golden(name: &str, result: &ReviewResult) {
    assert_eq!(result.response["allowed"], true, "{}", result.response);
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/inject/tests/pods");
    let file = dir.join(format!("{name}.json"));
    let pod = format!("{:#}\n", result.pod);
    if env::var_os(WRITE).is_some() {
        fs::create_dir_all(&dir).unwrap();
        fs::write(&file, &pod).unwrap();
    }
    let golden = fs::read_to_string(&file).unwrap_or_default();
    assert!(
        golden == pod,
        "{} is out of date: run `make docs`",
        file.display()
    );
}

/// Asserts that the agent loads its generated configuration without errors or warnings.
fn assert_config_loads(result: &ReviewResult) {
    for (kind, name) in [
        ("initContainers", "vault-agent-init"),
        ("containers", "vault-agent"),
    ] {
        let containers = result.pod["spec"][kind].as_array().unwrap();
        let Some(agent) = containers.iter().find(|item| item["name"] == name) else {
            continue;
        };
        let value = |name: &str| {
            let mut variables = agent["env"].as_array().unwrap().iter();
            let found = variables.find(|item| item["name"] == name);
            found
                .map_or("", |item| item["value"].as_str().unwrap())
                .to_owned()
        };
        let names = [
            "VAULT_CONFIG",
            "VAULT_ADDR",
            "VAULT_LOG_LEVEL",
            "VAULT_LOG_FORMAT",
        ];
        let values = names.map(|name| (name, value(name)));
        let env = Environment::from_pairs(
            values
                .each_ref()
                .map(|(name, value)| (*name, value.as_str())),
            None,
        );
        let config = AgentConfig::load(&Options::default(), &env).unwrap();
        assert_eq!(config.warnings, Vec::<String>::new());
        config.require_work().unwrap();
        assert_eq!(config.exit_after_auth, name == "vault-agent-init");
    }
}

fn names(list: &Value) -> Vec<&str> {
    let items = list.as_array().unwrap().iter();
    items.map(|item| item["name"].as_str().unwrap()).collect()
}

#[test]
fn pod_with_minimal_annotations() {
    let result = TestReview::with(&[]).send();
    assert_config_loads(&result);
    assert_golden("deployment", &result);
}

/// Uses nearly all annotations at once.
#[test]
fn pod_with_most_annotations() {
    let patch = r#"[{"op":"add","path":"/env/-","value":{"name":"TZ","value":"UTC"}}]"#;
    let result = TestReview::with(&[
        (
            "agent-inject-template-db",
            "{{ with secret \"database/creds/orders\" }}{{ .Data.username }}{{ end }}".into(),
        ),
        ("agent-inject-perms-db", "0400".into()),
        ("agent-inject-command-db", "/orders reload".into()),
        ("agent-inject-secret-Api", "kv/api".into()),
        ("preserve-secret-case-Api", "true".into()),
        ("secret-volume-path-Api", "/etc/api".into()),
        ("error-on-missing-key-Api", "true".into()),
        (
            "agent-inject-template-file-tls",
            "/vault/custom/tls.tmpl".into(),
        ),
        ("agent-inject-file-tls", "tls/all.pem".into()),
        ("agent-template-left-delim-tls", "<<".into()),
        ("agent-template-right-delim-tls", ">>".into()),
        ("agent-inject-default-template", "json".into()),
        ("agent-inject-containers", "orders".into()),
        ("agent-inject-token", "true".into()),
        ("agent-init-first", "true".into()),
        ("agent-cache-enable", "true".into()),
        ("agent-cache-use-auto-auth-token", "force".into()),
        ("agent-cache-listener-port", "8007".into()),
        ("agent-enable-quit", "true".into()),
        ("agent-revoke-on-shutdown", "true".into()),
        ("agent-extra-secret", "orders-templates".into()),
        ("tls-secret", "tenure-ca".into()),
        ("ca-cert", "/vault/tls/ca.crt".into()),
        ("agent-copy-volume-mounts", "orders".into()),
        ("agent-share-process-namespace", "true".into()),
        ("agent-run-as-same-user", "true".into()),
        ("agent-limits-mem", "256Mi".into()),
        ("agent-limits-ephemeral", "16Mi".into()),
        (
            "ca-cert-bytes",
            "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0t".into(),
        ),
        ("auth-max-backoff", "1m".into()),
        ("template-static-secret-render-interval", "30s".into()),
        ("agent-json-patch", patch.into()),
    ])
    .send();
    assert_eq!(result.warnings(), "null");
    assert_config_loads(&result);
    assert_golden("everything", &result);

    let spec = &result.pod["spec"];
    assert_eq!(
        names(&spec["initContainers"]),
        ["vault-agent-init", "migrate"]
    );
    assert_eq!(spec["shareProcessNamespace"], true);
    let agent = result.container("containers", "vault-agent");
    assert_eq!(agent["securityContext"]["runAsUser"], 1234);
    assert_eq!(agent["resources"]["limits"]["memory"], "256Mi");
    assert_eq!(names(&agent["env"]).last(), Some(&"TZ"));
    let mounts = names(&agent["volumeMounts"]);
    let expected = [
        "home-sidecar",
        "kube-api-access-x7k2p",
        "vault-secrets",
        "vault-secrets-custom-0",
        "extra-secrets",
        "vault-tls-secrets",
        "data",
    ];
    assert_eq!(mounts, expected);
    let others = result.container("containers", "metrics");
    assert_eq!(names(&others["volumeMounts"]), ["kube-api-access-x7k2p"]);

    let config = result.config("containers", "vault-agent");
    let templates = json!([
        {
            "destination": "/etc/api/Api",
            "create_dest_dirs": true,
            "contents": "{{ with secret \"kv/api\" }}{{ .Data | toJSON }}\n{{ end }}",
            "error_on_missing_key": true,
            "perms": "0644",
        },
        {
            "destination": "/vault/secrets/db",
            "create_dest_dirs": true,
            "contents": "{{ with secret \"database/creds/orders\" }}{{ .Data.username }}{{ end }}",
            "perms": "0400",
            "command": "/orders reload",
        },
        {
            "destination": "/vault/secrets/tls/all.pem",
            "create_dest_dirs": true,
            "source": "/vault/custom/tls.tmpl",
            "perms": "0644",
            "left_delimiter": "<<",
            "right_delimiter": ">>",
        },
    ]);
    assert_eq!(config["template"], templates);
    assert_eq!(config["cache"], json!({ "use_auto_auth_token": "force" }));
    let listener = json!([{
        "type": "tcp", "address": "127.0.0.1:8007", "tls_disable": true, "agent_api": { "enable_quit": true },
    }]);
    assert_eq!(config["listener"], listener);
    let sinks = json!(["/home/vault/.vault-token", "/vault/secrets/token"]);
    for (index, path) in sinks.as_array().unwrap().iter().enumerate() {
        assert_eq!(config["auto_auth"]["sink"][index]["config"]["path"], *path);
    }
    let init_config = result.config("initContainers", "vault-agent-init");
    assert_eq!(
        [&init_config["listener"], &init_config["cache"]],
        [&Value::Null, &Value::Null]
    );
}

/// A job whose containers have no service account token. Only the agent gets one.
#[test]
fn a_job_whose_containers_have_no_account() {
    let mut request = TestReview::with(&[
        ("agent-pre-populate-only", "true".into()),
        ("agent-set-security-context", "false".into()),
    ]);
    let spec = &mut request.pod()["spec"];
    for kind in ["containers", "initContainers"] {
        for item in spec[kind].as_array_mut().unwrap() {
            item.as_object_mut().unwrap().remove("volumeMounts");
        }
    }
    let spec = spec.as_object_mut().unwrap();
    spec.remove("volumes");
    spec.remove("initContainers");
    spec.insert("automountServiceAccountToken".into(), false.into());
    spec.insert("restartPolicy".into(), "Never".into());
    let result = request.send();
    assert_golden("job", &result);
    let spec = &result.pod["spec"];
    assert_eq!(names(&spec["containers"]), ["orders", "metrics"]);
    assert_eq!(
        names(&spec["volumes"]),
        ["home-init", "vault-secrets", "vault-agent-account"]
    );
    let agent = result.container("initContainers", "vault-agent-init");
    assert_eq!(agent["securityContext"], Value::Null);
    let config = result.config("initContainers", "vault-agent-init");
    let token = &config["auto_auth"]["method"]["config"]["token_path"];
    assert_eq!(
        token,
        "/var/run/secrets/vault.hashicorp.com/serviceaccount/token"
    );
}

/// A job never finishes while an ordinary sidecar runs.
#[test]
fn jobs_and_pods_that_ask_get_a_native_sidecar() {
    let (native, init, agent) = ("agent-native-sidecar", "vault-agent-init", "vault-agent");
    let check = |policy: &str, annotations: &[(&str, Value)], expected: &[&str]| {
        let mut request = TestReview::with(annotations);
        request.pod()["spec"]["restartPolicy"] = policy.into();
        let result = request.send();
        let spec = &result.pod["spec"];
        assert_eq!(names(&spec["initContainers"]), expected, "{annotations:?}");
        let is_ordinary = names(&spec["containers"]).contains(&agent);
        assert_ne!(is_ordinary, expected.contains(&agent), "{annotations:?}");
        for kind in ["initContainers", "containers"] {
            for item in spec[kind].as_array().unwrap() {
                let is_native = kind == "initContainers" && item["name"] == agent;
                assert_eq!(item["restartPolicy"] == "Always", is_native, "{item}");
            }
        }
    };
    let on = |name| [(name, Value::from("true"))];
    let off = |name| [(name, Value::from("false"))];
    check("Never", &[], &["migrate", init, agent]);
    check(
        "OnFailure",
        &on("agent-init-first"),
        &[init, agent, "migrate"],
    );
    check("Never", &off("agent-pre-populate"), &["migrate", agent]);
    check("Never", &off(native), &["migrate", init]);
    check("Never", &on("agent-enable-quit"), &["migrate", init]);
    check("Always", &[], &["migrate", init]);
    check("Always", &on(native), &["migrate", init, agent]);
}

#[test]
fn the_role_of_a_cert_login_is_its_name() {
    let request = TestReview::with(&[
        ("auth-type", "cert".into()),
        ("role", "orders".into()),
        ("client-cert", "/tls/orders.crt".into()),
        ("client-key", "/tls/orders.key".into()),
    ]);
    let config = request.send().config("containers", "vault-agent");
    assert_eq!(
        config["auto_auth"]["method"]["config"],
        json!({"name": "orders"})
    );
}

#[test]
fn methods_without_roles_ignore_the_role_with_a_warning() {
    for (kind, keys) in [
        ("approle", &["role-id-file-path"][..]),
        ("github", &["token-file-path"]),
        ("ldap", &["username", "password-file-path"]),
        ("token_file", &["token-file-path"]),
        ("userpass", &["username", "password-file-path"]),
        ("aws", &["type"]),
        ("jwt", &["path"]),
    ] {
        let names: Vec<_> = keys
            .iter()
            .map(|key| format!("auth-config-{key}"))
            .collect();
        let mut annotations = vec![("auth-type", kind.into()), ("role", "orders".into())];
        annotations.extend(names.iter().map(|name| (name.as_str(), "iam".into())));
        let result = TestReview::with(&annotations).send();
        assert_config_loads(&result);
        let config = result.config("containers", "vault-agent");
        let has_role = config["auto_auth"]["method"]["config"]["role"] == "orders";
        assert_eq!(has_role, ["aws", "jwt"].contains(&kind), "{kind}");
        assert_eq!(
            result.warnings().contains("role is ignored"),
            !has_role,
            "{kind}"
        );
    }
}

/// A custom ConfigMap, with an AWS login through the pod's IAM role.
#[test]
fn a_pod_with_its_own_configuration() {
    let mut request = TestReview::with(&[
        ("agent-configmap", "orders-agent".into()),
        ("auth-type", "aws".into()),
        ("role", Value::Null),
        ("agent-inject-secret-db", Value::Null),
    ]);
    let orders = &mut request.pod()["spec"]["containers"][0];
    let file = "/var/run/secrets/eks.amazonaws.com/serviceaccount/token";
    orders["env"] = json!([
        { "name": "PORT", "value": "80" },
        { "name": "AWS_ROLE_ARN", "value": "arn:aws:iam::111122223333:role/orders" },
        { "name": "AWS_WEB_IDENTITY_TOKEN_FILE", "value": file },
    ]);
    let dir = "/var/run/secrets/eks.amazonaws.com/serviceaccount";
    let mount = json!({ "name": "aws-iam-token", "mountPath": dir, "readOnly": true });
    orders["volumeMounts"]
        .as_array_mut()
        .unwrap()
        .push(mount.clone());
    let source =
        json!({ "audience": "sts.amazonaws.com", "expirationSeconds": 86_400, "path": "token" });
    let volume = json!({ "name": "aws-iam-token", "projected": { "sources": [{ "serviceAccountToken": source }] } });
    request.pod()["spec"]["volumes"]
        .as_array_mut()
        .unwrap()
        .push(volume);
    let result = request.send();
    assert_golden("configmap", &result);
    let agent = result.container("containers", "vault-agent");
    assert_eq!(
        agent["args"],
        json!(["agent", "-config=/vault/configs/config.hcl"])
    );
    assert!(!names(&agent["env"]).contains(&"VAULT_CONFIG"));
    assert!(names(&agent["env"]).contains(&"AWS_ROLE_ARN"));
    assert!(agent["volumeMounts"].as_array().unwrap().contains(&mount));
}
