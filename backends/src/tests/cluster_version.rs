//! A mount of an older type stores no newer record before the cluster version is raised.

use tenure_core::types::ClusterVersion;

use super::cluster_with;
use crate::{secrets::pki, testing::*};

#[test]
fn acme_settings_and_bindings_need_version_10() {
    let (mut cluster, mount) = cluster_with(&pki::BACKEND);
    cluster.store.set_cluster_version(ClusterVersion::V9);
    let role = format!("{mount}/roles/web");
    cluster.write(&role, json!({})).unwrap();

    let paths = ["config/acme", "acme/new-eab", "roles/web/acme/new-eab"];
    let paths = paths.map(|path| format!("{mount}/{path}"));
    let before = cluster.store.records().clone();
    for path in &paths {
        let result = cluster.write(path, json!({}));
        assert_eq!(reason(result), "CLUSTER_VERSION_TOO_LOW", "{path}");
    }
    assert!(*cluster.store.records() == before);
    let config = cluster.read(&format!("{mount}/config/acme")).unwrap();
    assert_eq!(config["enabled"], false);

    cluster.store.set_cluster_version(ClusterVersion::V10);
    for path in &paths {
        assert_eq!(reason(cluster.write(path, json!({}))), "OK", "{path}");
    }
}
