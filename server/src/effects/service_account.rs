//! Reads the Kubernetes service account of this node's pod. The files are read on every use,
//! because Kubernetes replaces them well before they expire.

use std::path::Path;

use tenure_backends::question::ServiceAccount;
use tokio::fs::read_to_string;

/// Where Kubernetes mounts the service account.
const FOLDER: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Returns this pod's service account, or `None` if it has none or the node is not in a pod.
pub async fn read() -> Option<ServiceAccount> {
    let folder = Path::new(FOLDER);
    let token = read_to_string(folder.join("token")).await.ok()?;
    let authorities = read_to_string(folder.join("ca.crt")).await;
    Some(ServiceAccount {
        token: token.trim().to_owned().into(),
        authorities: authorities.unwrap_or_default(),
    })
}
