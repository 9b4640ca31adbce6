//! Methods, enforcements and enrollment.

use tenure_core::state::BackendRows;

use super::*;

#[track_caller]
fn assert_rejected(f: &mut Fixture, path: &str, data: Value, phrase: &str) {
    let error = f.cluster.write(path, data).unwrap_err();
    assert!(error.message.contains(phrase), "{error}");
}

#[test]
fn a_method_is_replaced_by_name_or_id_and_keeps_its_secrets() {
    let mut f = Fixture::new();
    let path = format!("{METHODS}/{}", f.method);
    let by_name = f.write(
        METHODS,
        json!({"method_name": "app", "issuer": "A", "period": "1m"}),
    );
    assert_eq!(by_name["method_id"], f.method);

    f.write(
        &path,
        json!({"issuer": "B", "digits": 8, "max_validation_attempts": 0}),
    );
    let expected = json!({
        "algorithm": "SHA1", "digits": 8, "id": f.method, "issuer": "B", "key_size": 20,
        "max_validation_attempts": 5, "name": "app", "namespace_id": "root", "namespace_path": "",
        "period": 30, "qr_size": 200, "skew": 1, "type": "totp",
    });
    assert_eq!(f.cluster.read(&path).unwrap(), expected);
    f.log_in_with_code("ann").unwrap();

    f.add_method("card");
    assert_rejected(
        &mut f,
        &path,
        json!({"issuer": "B", "method_name": "card"}),
        "already",
    );
    assert_rejected(
        &mut f,
        &format!("{METHODS}/x"),
        json!({"issuer": "B"}),
        "no MFA method",
    );
}

#[test]
fn invalid_settings_are_rejected_by_name() {
    let mut f = Fixture::unenforced();

    for (field, value) in [
        ("issuer", json!("")),
        ("method_name", json!("a:b")),
        ("method_name", json!(f.method)),
        ("period", json!(0)),
        ("digits", json!(7)),
        ("skew", json!(2)),
        ("key_size", json!(4)),
        ("qr_size", json!(5)),
        ("enable_self_enrollment", json!(true)),
    ] {
        assert_rejected(&mut f, METHODS, json!({"issuer": "A", field: value}), field);
    }

    for (field, value) in [
        ("mfa_method_ids", json!([])),
        ("mfa_method_ids", json!("app")),
        ("auth_method_types", json!([])),
        ("auth_method_types", json!("token")),
        ("auth_method_types", json!("LDAP")),
        ("auth_method_accessors", json!("auth/staff")),
        ("auth_method_accessors", json!([""])),
        ("identity_group_ids", json!(f.ann)),
        ("identity_entity_ids", json!(f.method)),
    ] {
        let data = json!({"mfa_method_ids": f.method, "auth_method_types": "ldap", field: value});
        assert_rejected(&mut f, &format!("{ENFORCEMENTS}/e"), data, field);
    }

    for provider in ["Duo", "Okta", "PingID"] {
        let path = format!("identity/mfa/method/{}", provider.to_lowercase());
        assert_rejected(&mut f, &path, json!({"secret_key": "k"}), provider);
    }
}

#[test]
fn an_enforcement_with_a_deleted_target_can_be_written_back() {
    let mut f = Fixture::new();
    let path = format!("{ENFORCEMENTS}/staff");
    f.write(&path, json!({"identity_entity_ids": f.ann}));
    f.cluster
        .delete(&format!("identity/entity/id/{}", f.ann))
        .unwrap();

    let stored = f.cluster.read(&path).unwrap();
    assert_eq!(stored["auth_method_accessors"], json!([f.accessor]));

    f.write(&path, stored.clone());
    assert_eq!(f.cluster.read(&path).unwrap(), stored);
}

#[test]
fn only_an_unused_method_is_deleted_with_its_secrets() {
    let mut f = Fixture::new();
    let path = format!("{METHODS}/{}", f.method);
    assert!(
        f.cluster
            .delete(&path)
            .unwrap_err()
            .message
            .contains("staff")
    );

    let rows = f.cluster.rows::<BackendRows>().len();
    f.cluster.delete(&format!("{ENFORCEMENTS}/staff")).unwrap();
    f.cluster.delete(&path).unwrap();

    assert_eq!(f.cluster.rows::<BackendRows>().len(), rows - 2);
    f.log_in("ann", "").unwrap();
}

#[test]
fn a_merge_moves_a_secret_with_its_used_codes_and_rejects_a_conflict() {
    let mut f = Fixture::new();
    f.log_in_with_code("ann").unwrap();
    let [empty, enrolled] = [(); 2].map(|()| f.write("identity/entity", json!({}))["id"].clone());
    f.write(
        &format!("{METHODS}/admin-generate"),
        json!({"method_id": "app", "entity_id": enrolled}),
    );

    let path = "identity/entity/merge";
    let mut merge = json!({"to_entity_id": empty, "from_entity_ids": [f.ann, enrolled]});
    assert_rejected(&mut f, path, merge.clone(), "force");
    let into_enrolled = json!({"to_entity_id": enrolled, "from_entity_ids": f.ann});
    assert_rejected(&mut f, path, into_enrolled, "force");

    merge["force"] = json!(true);
    f.write(path, merge);
    assert!(
        f.log_in_with_code("ann")
            .unwrap_err()
            .message
            .contains("already used")
    );

    f.cluster.advance_seconds(30);
    f.log_in_with_code("ann").unwrap();
}

#[test]
fn a_user_enrolls_only_their_own_entity() {
    let mut f = Fixture::unenforced();
    f.add_user("bob");
    let path = format!("{METHODS}/generate");
    f.cluster.write_policy(
        "default",
        &format!(r#"path "{path}" {{ capabilities = ["update"] }}"#),
    );

    let token = f.log_in("bob", "").unwrap().id;
    let for_ann = json!({"method_id": "app", "entity_id": f.ann});
    let [for_ann, reply] = [for_ann, json!({"method_id": "app"})].map(|data| {
        let data = data.to_string();
        f.cluster
            .request_as(&token, &path, TestRequest::Write(data.as_bytes()))
    });

    assert!(for_ann.is_err());
    let secret = reply_json(reply.unwrap());
    // The only alias is a role ID, so the label is the generated name.
    assert!(text(&secret["url"]).starts_with("otpauth://totp/Shop:entity_"));
    assert!(text(&secret["barcode"]).starts_with("iVBOR"));
    assert_rejected(&mut f, &path, json!({"method_id": "app"}), "no entity");
}

#[test]
fn a_secret_is_labelled_with_its_entity_name() {
    let mut f = Fixture::unenforced();
    let entity = f.write("identity/entity", json!({"name": "Ines K"}));
    let request = json!({"method_id": "app", "entity_id": entity["id"]});
    let secret = f.write(&format!("{METHODS}/admin-generate"), request);

    assert!(text(&secret["url"]).starts_with("otpauth://totp/Shop:Ines%20K?"));
}

#[test]
fn a_name_does_not_evade_a_policy_on_the_id() {
    let mut f = Fixture::unenforced();
    f.add_method("card");
    let path = format!("{METHODS}/admin-destroy");
    let rule = json!({"capabilities": ["update"], "denied_parameters": {"method_id": [f.method]}});
    f.cluster
        .write_policy("default", &json!({"path": {&path: rule}}).to_string());
    let token = f.log_in("ann", "").unwrap().id;

    for (method, is_allowed) in [("app", false), ("card", true)] {
        let data = json!({"method_id": method, "entity_id": f.ann}).to_string();
        let result = f
            .cluster
            .request_as(&token, &path, TestRequest::Write(data.as_bytes()));
        assert_eq!(result.is_ok(), is_allowed, "{method}");
    }
}
