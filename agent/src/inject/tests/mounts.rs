//! Tests which service account token the agent mounts.

use serde_json::json;

use super::TestReview;

const EKS_DIR: &str = "/var/run/secrets/eks.amazonaws.com/serviceaccount";

/// Mounts two other credentials before the pod's own token.
fn with_cloud_mounts(mut request: TestReview) -> TestReview {
    let mounts = &mut request.pod()["spec"]["containers"][0]["volumeMounts"];
    for (name, path) in [("gcp", "/etc/gcp-serviceaccount"), ("aws", EKS_DIR)] {
        let mount = json!({ "name": name, "mountPath": path });
        mounts.as_array_mut().unwrap().insert(0, mount);
    }
    request
}

#[test]
fn the_agent_logs_in_with_the_kubernetes_token() {
    let result = with_cloud_mounts(TestReview::with(&[])).send();
    assert_eq!(
        result.config("containers", "vault-agent")["auto_auth"]["method"]["config"]["token_path"],
        "/var/run/secrets/kubernetes.io/serviceaccount/token"
    );
}

#[test]
fn the_eks_token_is_mounted_once() {
    let request = TestReview::with(&[
        ("auth-type", json!("aws")),
        ("auth-config-type", json!("iam")),
        ("agent-copy-volume-mounts", json!("orders")),
    ]);
    let result = with_cloud_mounts(request).send();
    let mounts = &result.container("containers", "vault-agent")["volumeMounts"];
    let mounts = mounts.as_array().unwrap().iter();
    assert_eq!(
        mounts.filter(|mount| mount["mountPath"] == EKS_DIR).count(),
        1
    );
}
