//! JWT logins under an MFA login enforcement.

use tenure_core::state::Mounts;

use super::*;

#[test]
fn only_a_role_with_a_groups_claim_can_leave_an_enforced_group_without_a_code() {
    let mut cluster = new_cluster();
    let key = Key::generate("P-256");
    let accessor = cluster.rows::<Mounts>()[0].value[0].accessor.clone();

    let mut write = |path, data| cluster.write(path, data).unwrap();
    write(CONFIG, json!({"jwt_validation_pubkeys": [key.pem()]}));
    let role = json!({"role_type": "jwt", "user_claim": "sub", "bound_audiences": "tenure", "groups_claim": "teams"});
    write("auth/jwt/role/staff", role);

    let group = write("identity/group", json!({"type": "external"}));
    let alias = json!({"name": "ops", "mount_accessor": accessor, "canonical_id": group["id"]});
    write("identity/group-alias", alias);

    let method = write("identity/mfa/method/totp", json!({"issuer": "Shop"}));
    let enforcement =
        json!({"mfa_method_ids": method["method_id"], "identity_group_ids": group["id"]});
    write("identity/mfa/login-enforcement/ops", enforcement);

    for (role, team, expected) in [
        ("staff", "ops", "MFA"),
        ("ci", "ops", "MFA"),
        ("staff", "sales", "OK"),
    ] {
        let jwt = key.sign(&claims(json!({"teams": [team]})));
        assert_outcome(
            cluster.log_in("auth/jwt/login", json!({"role": role, "jwt": jwt})),
            expected,
        );
    }
}
