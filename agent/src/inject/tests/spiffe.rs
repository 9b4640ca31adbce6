//! Tests the annotation `spiffe-role`.

use serde_json::{Value, json};

use super::{ReviewResult, TestReview};

fn with_role(flags: &[(&str, &str)]) -> TestReview {
    let all = [("spiffe-role", "service")].iter().chain(flags);
    TestReview::with(&Vec::from_iter(
        all.map(|(name, value)| (*name, json!(value))),
    ))
}

fn has_socket(result: &ReviewResult, kind: &str, name: &str) -> bool {
    let variable =
        json!({ "name": "SPIFFE_ENDPOINT_SOCKET", "value": "unix:///run/spiffe/api.sock" });
    let environment = result.container(kind, name)["env"].as_array();
    environment.is_some_and(|items| items.contains(&variable))
}

#[test]
fn one_annotation_gives_the_pod_an_identity() {
    let result = with_role(&[]).send();
    let mut stanza = json!({ "role": "service", "directory": "/run/spiffe" });
    assert_eq!(
        result.config("initContainers", "vault-agent-init")["spiffe"],
        stanza
    );
    stanza["socket"] = "/run/spiffe/api.sock".into();
    assert_eq!(result.config("containers", "vault-agent")["spiffe"], stanza);

    let spec = &result.pod["spec"];
    let volume = json!({ "name": "tenure-spiffe", "emptyDir": { "medium": "Memory" } });
    assert!(spec["volumes"].as_array().unwrap().contains(&volume));
    assert_eq!(spec["securityContext"]["supplementalGroups"], json!([1000]));

    let mount = json!({ "name": "tenure-spiffe", "mountPath": "/run/spiffe" });
    for kind in ["containers", "initContainers"] {
        for container in spec[kind].as_array().unwrap() {
            assert!(
                container["volumeMounts"]
                    .as_array()
                    .unwrap()
                    .contains(&mount)
            );
        }
    }
}

#[test]
fn only_containers_that_run_beside_the_sidecar_get_the_socket() {
    let (native, first) = (
        ("agent-native-sidecar", "true"),
        ("agent-init-first", "true"),
    );
    for (flags, expected) in [
        (vec![], (true, false)),
        (vec![native], (true, false)),
        (vec![first], (true, false)),
        (vec![native, first], (true, true)),
        (
            vec![native, first, ("agent-pre-populate-only", "true")],
            (false, false),
        ),
        (vec![("agent-inject-containers", "metrics")], (false, false)),
    ] {
        let result = with_role(&flags).send();
        let service = has_socket(&result, "containers", "orders");
        let init = has_socket(&result, "initContainers", "migrate");
        assert_eq!((service, init), expected, "{flags:?}");
    }
}

#[test]
fn the_pods_own_settings_are_kept() {
    let mut request = with_role(&[("agent-run-as-group", "7")]);
    let environment = json!([{ "name": "SPIFFE_ENDPOINT_SOCKET", "value": "unix:///own" }]);
    request.pod()["spec"]["containers"][0]["env"] = environment.clone();
    request.pod()["spec"]["securityContext"] = json!({ "supplementalGroups": [5] });

    let result = request.send();
    assert_eq!(result.container("containers", "orders")["env"], environment);
    assert_eq!(
        result.pod["spec"]["securityContext"]["supplementalGroups"],
        json!([5, 7])
    );

    let result = with_role(&[("agent-set-security-context", "false")]).send();
    assert_eq!(
        result.pod["spec"]["securityContext"]["supplementalGroups"],
        Value::Null
    );
}

#[test]
fn secrets_cannot_share_the_directory() {
    let result = with_role(&[("secret-volume-path", "/run/spiffe")]).send();
    assert!(result.rejection().contains("spiffe-role reserves"));
}
