//! Reads the Kubernetes service account of this node's pod. The files are read on every use,
//! because Kubernetes replaces them well before they expire.

use std::path::Path;

use tenure_backends::{NodeAccess, external_call::ServiceAccount};
use tokio::fs::read_to_string;

/// Where Kubernetes mounts the service account.
const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Returns this pod's service account, or `None` if it has none or the node is not in a pod.
pub async fn read() -> Option<ServiceAccount> {
    let dir = Path::new(SERVICE_ACCOUNT_DIR);
    let token = read_to_string(dir.join("token")).await.ok()?;
    let ca_certificates = read_to_string(dir.join("ca.crt")).await;
    Some(ServiceAccount {
        token: token.trim().to_owned().into(),
        ca_certificates: ca_certificates.unwrap_or_default(),
    })
}

/// Like [`read`], for a backend instead of the node itself.
pub async fn read_for_mount(_: NodeAccess) -> Option<ServiceAccount> {
    read().await
}

/// Returns this pod's namespace, or `None` if it has no service account mounted.
pub async fn namespace() -> Option<String> {
    let namespace = read_to_string(Path::new(SERVICE_ACCOUNT_DIR).join("namespace")).await;
    Some(namespace.ok()?.trim().to_owned())
}
