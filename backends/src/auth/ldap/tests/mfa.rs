//! LDAP logins under an MFA login enforcement.

use tenure_core::state::Mounts;

use super::*;

fn enforce(cluster: &mut TestCluster, field: &str, target: &Value) {
    let method = json!({"issuer": "Shop", "method_name": "app"});
    let method = cluster.write("identity/mfa/method/totp", method).unwrap();

    let enforcement = json!({"mfa_method_ids": method["method_id"], field: target});
    cluster
        .write("identity/mfa/login-enforcement/e", enforcement)
        .unwrap();
}

/// Creates the external group `ops`.
fn add_ops_group(cluster: &mut TestCluster) -> Value {
    let accessor = cluster.rows::<Mounts>()[0].value[0].accessor.clone();
    let group = cluster
        .write("identity/group", json!({"type": "external"}))
        .unwrap();
    let alias = json!({"name": "ops", "mount_accessor": accessor, "canonical_id": group["id"]});
    cluster.write("identity/group-alias", alias).unwrap();
    group
}

fn is_member(cluster: &mut TestCluster) -> bool {
    cluster.only_entity()["group_ids"] != json!([])
}

#[test]
fn the_first_login_of_an_external_group_member_needs_a_code() {
    join_enforced_group(false);
}

#[test]
fn an_entity_with_tokens_joins_a_group_only_after_its_code() {
    join_enforced_group(true);
}

fn join_enforced_group(has_token: bool) {
    let (mut cluster, directory) = setup(json!({"token_bound_cidrs": "10.0.0.0/8"}));
    cluster.remote = "10.0.0.1".parse().ok();
    let group = add_ops_group(&mut cluster);
    let parent = cluster.write("identity/group", json!({"member_group_ids": group["id"]}));
    enforce(&mut cluster, "identity_group_ids", &parent.unwrap()["id"]);

    if has_token {
        log_in(&mut cluster, "ann", "pw").unwrap();
        directory.borrow_mut().calls.clear();
    }

    directory.borrow_mut().groups = vec!["ops"];
    let waiting = cluster.begin_login("auth/ldap/login/ann", json!({"password": "pw"}));
    cluster.enroll_only_entity();
    assert_eq!(is_member(&mut cluster), !has_token);

    cluster.remote = "192.0.2.1".parse().ok();
    assert_eq!(
        reason(cluster.complete_login(&waiting)),
        "INVALID_MFA_REQUEST"
    );

    cluster.remote = "10.0.0.2".parse().ok();
    cluster.complete_login(&waiting).unwrap();
    assert!(is_member(&mut cluster));
    assert_eq!(directory.borrow().calls.len(), 1);
}

/// In Vault, another spelling created an entity that no enforcement named (CVE-2025-6013).
#[test]
fn another_name_of_the_account_is_not_exempt() {
    let settings =
        json!({"username_as_alias": true, "case_sensitive_names": true, "userattr": "cn"});
    let (mut cluster, _) = setup(settings);
    // This spelling has had its own entity since before the enforcement.
    log_in(&mut cluster, "Ann Lee", "pw").unwrap();
    let entity = log_in(&mut cluster, "ann lee", "pw")
        .unwrap()
        .info
        .entity
        .unwrap();
    enforce(
        &mut cluster,
        "identity_entity_ids",
        &json!(entity.to_string()),
    );

    assert_eq!(
        reason(log_in(&mut cluster, "ann lee", "pw")),
        "MFA_REQUIRED"
    );
    for spelling in ["Ann Lee", "ANN LEE", "ann  lee", "ａnn lee"] {
        assert_eq!(
            reason(log_in(&mut cluster, spelling, "pw")),
            "PERMISSION_DENIED",
            "{spelling}"
        );
    }
    assert!(log_in(&mut cluster, "ann lee ", "pw").is_err());
}

#[test]
fn a_late_code_restores_no_group_that_a_renewal_removed() {
    for (groups, expected) in [
        (vec!["ops", "unmapped"], "OK"),
        (vec![], "INVALID_MFA_REQUEST"),
    ] {
        let (mut cluster, directory) = setup(service_account());
        add_ops_group(&mut cluster);
        directory.borrow_mut().groups = vec!["ops"];
        let token = log_in(&mut cluster, "ann", "pw").unwrap();

        enforce(&mut cluster, "auth_method_types", &json!("ldap"));
        cluster.enroll_only_entity();
        let waiting = cluster.begin_login("auth/ldap/login/ann", json!({"password": "pw"}));

        directory.borrow_mut().groups = groups;
        cluster.renew(&token.id).unwrap();

        assert_eq!(reason(cluster.complete_login(&waiting)), expected);
        assert_eq!(is_member(&mut cluster), expected == "OK");
    }
}

#[test]
fn another_name_of_the_account_does_not_avoid_a_bar() {
    for is_disabled in [false, true] {
        let settings =
            json!({"username_as_alias": true, "case_sensitive_names": true, "userattr": "cn"});
        let (mut cluster, _) = setup(settings);
        let entity = log_in(&mut cluster, "ann lee", "pw").unwrap().info.entity;
        let entity = entity.unwrap().to_string();

        let path = format!("identity/entity/id/{entity}");
        if is_disabled {
            cluster.write(&path, json!({"disabled": true})).unwrap();
        } else {
            enforce(&mut cluster, "identity_entity_ids", &json!(entity));
        }
        cluster.delete(&path).unwrap();

        let wrong_password = log_in(&mut cluster, "ann lee", "other").unwrap_err();
        for spelling in ["ann lee", "ANN LEE", "ann  lee", "ａnn lee"] {
            let error = log_in(&mut cluster, spelling, "pw").unwrap_err();
            assert_eq!(error.message, wrong_password.message, "{spelling}");
            assert!(error.log_warning.unwrap().contains("entity-alias/barred/"));
        }
    }
}
