//! LDAP logins under an MFA login enforcement.

use tenure_core::state::Mounts;

use super::*;
use crate::secrets::totp;

fn enforce(cluster: &mut TestCluster, field: &str, target: &Value) {
    let method = json!({"issuer": "Shop", "method_name": "app"});
    let method = cluster.write("identity/mfa/method/totp", method).unwrap();

    let enforcement = json!({"mfa_method_ids": method["method_id"], field: target});
    cluster
        .write("identity/mfa/login-enforcement/e", enforcement)
        .unwrap();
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
    let accessor = cluster.rows::<Mounts>()[0].value[0].accessor.clone();
    let group = cluster
        .write("identity/group", json!({"type": "external"}))
        .unwrap();
    let alias = json!({"name": "ops", "mount_accessor": accessor, "canonical_id": group["id"]});
    cluster.write("identity/group-alias", alias).unwrap();
    let parent = cluster.write("identity/group", json!({"member_group_ids": group["id"]}));
    enforce(&mut cluster, "identity_group_ids", &parent.unwrap()["id"]);

    if has_token {
        log_in(&mut cluster, "ann", "pw").unwrap();
        directory.borrow_mut().calls.clear();
    }

    directory.borrow_mut().groups = vec!["ops"];
    let outcome = cluster.log_in_with_mfa("auth/ldap/login/ann", json!({"password": "pw"}), &[]);
    let mut validation: Value = outcome.unwrap_err().requirement.unwrap().parse().unwrap();

    let entity = cluster.list("identity/entity/id").unwrap().remove(0);
    let enrollment = json!({"method_id": "app", "entity_id": entity});
    let secret = cluster
        .write("identity/mfa/method/totp/admin-generate", enrollment)
        .unwrap();
    cluster.mount("phone", &totp::BACKEND);
    cluster.write("phone/keys/k", secret).unwrap();

    let is_member = |cluster: &mut TestCluster| {
        cluster
            .read(&format!("identity/entity/id/{entity}"))
            .unwrap()["group_ids"]
            != json!([])
    };
    assert_eq!(is_member(&mut cluster), !has_token);

    validation["mfa_payload"] = json!({"app": [cluster.read("phone/code/k").unwrap()["code"]]});
    cluster.remote = "192.0.2.1".parse().ok();
    assert_eq!(
        reason(cluster.log_in("sys/mfa/validate", validation.clone())),
        "INVALID_MFA_REQUEST"
    );

    cluster.remote = "10.0.0.2".parse().ok();
    cluster.log_in("sys/mfa/validate", validation).unwrap();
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
