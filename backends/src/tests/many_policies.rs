//! Lists of more than 256 policies, which release 0.4.0 cannot read.

use tenure_core::types::{ClusterVersion, limits::POLICIES_MAX};

use crate::{auth, testing::*};

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("p{number}")).collect()
}

fn new_cluster() -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.mount("auth/approle", &auth::approle::BACKEND);
    cluster.mount("auth/github", &auth::github::BACKEND);
    cluster.mount("auth/ldap", &auth::ldap::BACKEND);
    cluster.mount("auth/userpass", &auth::userpass::BACKEND);
    cluster
        .write("auth/userpass/users/a", json!({ "password": "a" }))
        .unwrap();
    cluster
}

#[test]
fn long_lists_need_version_7() {
    let mut cluster = new_cluster();

    for (path, field) in [
        ("auth/approle/role/a", "token_policies"),
        ("auth/approle/role/a/policies", "policies"),
        ("auth/github/map/teams/a", "value"),
        ("auth/ldap/groups/a", "policies"),
        ("auth/ldap/users/a", "policies"),
        ("auth/userpass/users/a", "policies"),
        ("auth/userpass/users/a/policies", "token_policies"),
        ("identity/entity/name/a", "policies"),
        ("identity/group/name/a", "policies"),
    ] {
        for (version, count, expected) in [
            (ClusterVersion::V6, 256, "OK"),
            (ClusterVersion::V6, 257, "CLUSTER_VERSION_TOO_LOW"),
            (ClusterVersion::V7, POLICIES_MAX, "OK"),
            (ClusterVersion::V7, POLICIES_MAX + 1, "INVALID_ARGUMENT"),
        ] {
            cluster.store.set_cluster_version(version);
            let written = cluster.write(path, json!({ field: names(count).join(",") }));
            assert_eq!(reason(written), expected, "{count} at {path}");
        }
    }
}

#[test]
fn the_default_policy_of_a_login_counts_too() {
    let mut cluster = new_cluster();
    cluster
        .write(
            "auth/userpass/users/a",
            json!({ "token_policies": names(256) }),
        )
        .unwrap();
    let log_in = |cluster: &mut TestCluster| {
        cluster.log_in("auth/userpass/login/a", json!({ "password": "a" }))
    };

    cluster.store.set_cluster_version(ClusterVersion::V6);
    assert_eq!(reason(log_in(&mut cluster)), "CLUSTER_VERSION_TOO_LOW");

    cluster.store.set_cluster_version(ClusterVersion::V7);
    let token = log_in(&mut cluster).unwrap();
    assert_eq!(reason(cluster.renew(&token.id)), "OK");
}
