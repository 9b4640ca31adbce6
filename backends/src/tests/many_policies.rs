//! Tests of long lists of policies.

use tenure_core::types::limits::POLICIES_MAX;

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
fn every_list_has_the_same_limit() {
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
        for (count, expected) in [(POLICIES_MAX, "OK"), (POLICIES_MAX + 1, "INVALID_ARGUMENT")] {
            let written = cluster.write(path, json!({ field: names(count).join(",") }));
            assert_eq!(reason(written), expected, "{count} at {path}");
        }
    }
}

#[test]
fn a_token_with_many_policies_can_be_renewed() {
    let mut cluster = new_cluster();
    cluster
        .write(
            "auth/userpass/users/a",
            json!({ "token_policies": names(256) }),
        )
        .unwrap();

    let token = cluster
        .log_in("auth/userpass/login/a", json!({ "password": "a" }))
        .unwrap();
    assert_eq!(reason(cluster.renew(&token.id)), "OK");
}
