//! Tests of roles: their bindings, the identity that they derive, and renewal.

use super::*;
use crate::{Target, Verb, external_call::ExternalCalls};

/// Returns a cluster that trusts the key, and whose role has the given settings.
fn cluster_with(key: &Key, role: Value) -> TestCluster {
    let mut cluster = new_cluster();
    let config = json!({"jwt_validation_pubkeys": key.pem(), "bound_issuer": ISSUER});
    cluster.write(CONFIG, config).unwrap();
    cluster.write(ROLE, role).unwrap();
    cluster
}

#[track_caller]
fn check(role: Value, cases: &[(Value, &str)]) {
    let key = Key::generate("P-256");
    let mut cluster = cluster_with(&key, role);
    for (changes, expected) in cases {
        let actual = outcome(log_in(&mut cluster, &key.sign(&claims(changes.clone()))));
        assert!(actual.contains(expected), "{changes}: {actual}");
    }
}

#[test]
fn issuer_audience_and_subject_must_match() {
    check(
        json!({"bound_audiences": ["tenure", "legacy"]}),
        &[
            (json!({"aud": ["other", "legacy"]}), "OK"),
            (json!({"aud": ["other"]}), "invalid audience"),
            (json!({"aud": null}), "invalid audience"),
            (json!({"iss": null}), "invalid issuer"),
            (
                json!({"iss": "https://issuer.test.example"}),
                "invalid issuer",
            ),
        ],
    );
    check(
        json!({"bound_audiences": "", "bound_subject": "repo:acme/shop"}),
        &[
            (json!({"aud": null}), "OK"),
            (json!({"aud": []}), "OK"),
            (json!({}), "no audiences bound"),
            (
                json!({"aud": null, "sub": "repo:acme/shop2"}),
                "invalid subject",
            ),
        ],
    );
    let role = json!({"role_type": "oidc", "allowed_redirect_uris": "https://app.test"});
    check(role, &[(json!({}), "oidc role_type is not allowed")]);
    let role = json!({"token_bound_cidrs": "10.0.0.0/8"});
    check(role, &[(json!({}), "login denied")]);
}

#[test]
fn times_are_checked_with_leeway() {
    check(
        json!({}),
        &[
            (json!({"exp": NOW - 60}), "OK"),
            (json!({"exp": NOW - 61}), "expired"),
            (json!({"exp": 0}), "expired"),
            (json!({"exp": NOW as f64 + 0.5}), "OK"),
            (json!({"exp": "never"}), "must be a number"),
            (json!({"nbf": NOW + 60}), "OK"),
            (json!({"nbf": NOW + 61}), "not yet valid"),
            (json!({"nbf": NOW, "iat": NOW + 61}), "not yet valid"),
            (json!({"exp": null, "iat": NOW - 210}), "OK"),
            (json!({"exp": null, "iat": NOW - 211}), "expired"),
            (json!({"iat": null, "exp": NOW + 210}), "OK"),
            (json!({"iat": null, "exp": NOW + 211}), "not yet valid"),
            (json!({"iat": null, "exp": null}), "no issued at"),
        ],
    );
    check(
        json!({"clock_skew_leeway": -1, "expiration_leeway": "1h", "not_before_leeway": "1h"}),
        &[
            (json!({"exp": NOW}), "OK"),
            (json!({"exp": NOW - 1}), "expired"),
            (json!({"exp": null}), "OK"),
            (json!({"iat": null}), "OK"),
        ],
    );
}

#[test]
fn bound_claims_match_by_type_list_pointer_and_glob() {
    const MISMATCH: &str = "does not match any";
    check(
        json!({"bound_claims": {"id": 7, "protected": true}}),
        &[
            (json!({"id": 7, "protected": true}), "OK"),
            (json!({"id": [6, 7], "protected": true}), "OK"),
            (json!({"id": "7", "protected": true}), MISMATCH),
            (json!({"id": 7.0, "protected": true}), "OK"),
            (json!({"id": 7.5, "protected": true}), MISMATCH),
            (json!({"id": 7, "protected": false}), MISMATCH),
            (json!({"id": 7}), "\"protected\" is missing"),
        ],
    );
    check(
        json!({"bound_claims": {"id": [3, 9_007_199_254_740_993_u64]}}),
        &[
            (json!({"id": 3.0}), "OK"),
            (json!({"id": 9_007_199_254_740_993_u64}), "OK"),
            (json!({"id": 9_007_199_254_740_992_u64}), MISMATCH),
            (json!({"id": 9_007_199_254_740_992.0}), MISMATCH),
        ],
    );
    check(
        json!({"bound_claims": {"/a~1b/labels": ["large", "gpu*"]}}),
        &[
            (json!({"a/b": {"labels": ["docker", "large"]}}), "OK"),
            (json!({"a/b": {"labels": "gpu*"}}), "OK"),
            (json!({"a/b": {"labels": "gpu1"}}), MISMATCH),
            (json!({"a/b": {"labels": []}}), MISMATCH),
            (json!({"a/b": {"labels": {"large": "large"}}}), MISMATCH),
            (json!({"/a~1b/labels": "large"}), "is missing"),
        ],
    );
    check(
        json!({"bound_claims_type": "glob", "bound_claims": {"sub": "repo:acme/*:v*", "id": "*"}}),
        &[
            (json!({"sub": "repo:acme/a/b:v1", "id": ""}), "OK"),
            (json!({"sub": "repo:acme-labs/a:v1", "id": ""}), MISMATCH),
            (json!({"sub": "repo:acme/a:v1", "id": 7}), MISMATCH),
        ],
    );
}

#[test]
fn claims_become_the_alias_metadata_and_groups() {
    let role = json!({
        "user_claim": "/user/name", "user_claim_json_pointer": true, "groups_claim": "/user/groups",
        "claim_mappings": {"/user/team": "team", "run": "run", "absent": "absent"},
    });
    let key = Key::generate("P-256");
    let user = json!({"name": "ann", "team": "shop", "groups": ["a", "", "b"]});
    let jwt = key.sign(&claims(json!({"user": user, "run": 12})));
    let data = json!({"role": "ci", "jwt": jwt}).to_string();
    let reply = cluster_with(&key, role.clone()).commit(|context, random| {
        let path = "auth/jwt/login";
        let target = Target::find_unauthenticated(context, path, Verb::Write, data.as_bytes());
        let calls = ExternalCalls::default();
        let planned = target.unwrap().run_unauthenticated(context, random, &calls);
        planned.map(|planned| tenure_core::token::Plan {
            txn: planned.txn,
            response: planned.reply,
        })
    });
    let login = reply.unwrap().login.unwrap();
    let params = login.token_params;
    assert_eq!((&*login.alias, &*params.display_name), ("ann", "ann"));
    assert_eq!(params.group_aliases.unwrap(), ["a", "b"]);
    let metadata: Vec<_> = params.meta.iter().collect();
    assert_eq!(metadata, [("role", "ci"), ("run", "12"), ("team", "shop")]);
    assert_eq!(params.alias_meta, params.meta);
    let with = |changes| json!({"user": changed(user.clone(), changes)});
    check(
        role,
        &[
            (with(json!({"groups": "one"})), "OK"),
            (with(json!({"groups": null})), "not found in token"),
            (with(json!({"groups": [1]})), "list of strings"),
            (with(json!({"name": null})), "not found in token"),
            (with(json!({"name": ""})), "non-empty string"),
            (with(json!({"team": ["shop"]})), "cannot copy"),
            (
                with(json!({"team": "x".repeat(513)})),
                "error mapping claims",
            ),
        ],
    );
}

#[test]
fn an_update_keeps_omitted_fields_and_an_invalid_one_changes_nothing() {
    let mut cluster = new_cluster();
    let settings = json!({
        "bound_claims_type": "glob", "bound_claims": {"ref": ["a*", "b"]}, "clock_skew_leeway": -1,
        "claim_mappings": {"a": "b"}, "max_age": 60, "oidc_scopes": ["email"],
    });
    cluster.write(ROLE, settings.clone()).unwrap();
    cluster.write(ROLE, json!({"token_ttl": 60})).unwrap();
    let before = cluster.read(ROLE).unwrap();
    assert_eq!(changed(before.clone(), settings), before);
    assert_eq!(before["role_type"], "jwt");
    for (changes, expected) in [
        (json!({"user_claim": ""}), "user_claim"),
        (json!({"role_type": "oidc"}), "allowed_redirect_uris"),
        (
            json!({"bound_audiences": [], "bound_claims": {}}),
            "at least one",
        ),
        (json!({"bound_claims": {"id": 7}}), "must be strings"),
        (json!({"bound_claims": {"id": null}}), "bound_claims"),
        (
            json!({"bound_claims_type": "string", "bound_claims": {"a": {"b": "c"}}}),
            "JSON pointer",
        ),
        (json!({"claim_mappings": {"a": "role"}}), "reserved"),
        (json!({"claim_mappings": {"a": "x", "b": "x"}}), "used once"),
        (json!({"claim_mappings": {"a": ""}}), "claim_mappings"),
        (json!({"max_age": -1}), "max_age"),
        (json!({"callback_mode": "direct"}), "callback_mode"),
        (json!({"poll_interval": 301}), "at most 300"),
    ] {
        assert_outcome(cluster.write(ROLE, changes), expected);
        assert_eq!(cluster.read(ROLE).unwrap(), before);
    }
}

#[test]
fn a_name_in_the_body_is_rejected_only_if_it_differs_from_the_path() {
    let mut cluster = new_cluster();

    let reply = cluster.request(ROLE, TestRequest::Write(br#"{"name": "ci"}"#));
    assert!(reply.unwrap().warnings.is_empty());
    assert_outcome(
        cluster.write(ROLE, json!({"name": "other"})),
        "unknown field: name",
    );
}

#[test]
fn renewal_outlasts_the_jwt_but_not_the_role() {
    let key = Key::generate("P-256");
    let mut cluster = cluster_with(&key, json!({"token_ttl": "1h", "token_policies": "ci"}));
    let token = log_in(&mut cluster, &key.sign(&claims(json!({})))).unwrap();
    cluster.advance_seconds(3_000);
    assert_outcome(cluster.renew(&token.id), "OK");
    cluster.advance_seconds(3_000);
    assert_outcome(cluster.renew(&token.id), "OK");
    cluster.write(ROLE, json!({"token_policies": "b"})).unwrap();
    assert_eq!(reason(cluster.renew(&token.id)), "NOT_RENEWABLE");
    cluster
        .write(ROLE, json!({"token_policies": "ci"}))
        .unwrap();
    assert_outcome(cluster.renew(&token.id), "OK");
    cluster.delete(ROLE).unwrap();
    assert_eq!(reason(cluster.renew(&token.id)), "NOT_RENEWABLE");
}

#[test]
fn external_groups_follow_the_latest_login_and_not_a_renewal() {
    let key = Key::generate("P-256");
    let mut cluster = cluster_with(&key, json!({"groups_claim": "groups"}));
    let group = json!({"name": "oncall", "type": "external", "policies": "pager"});
    let id = cluster.write("identity/group", group).unwrap()["id"].clone();
    let mounts = cluster.rows::<tenure_core::state::Mounts>();
    let mount = &mounts[0].value[0].accessor;
    let alias = json!({"name": "On Call", "mount_accessor": mount, "canonical_id": id});
    cluster.write("identity/group-alias", alias).unwrap();
    let mut first = None;
    for (groups, is_member) in [
        (json!(["Everyone", "On Call"]), true),
        (json!(["oncall"]), false),
        (json!("On Call"), true),
        (json!([]), false),
    ] {
        let jwt = key.sign(&claims(json!({ "groups": groups })));
        let created = log_in(&mut cluster, &jwt).unwrap();
        let renewed = cluster.renew(first.get_or_insert(created.id)).unwrap();
        for info in [created.info, renewed.info] {
            assert_eq!(!info.identity_policies.is_empty(), is_member, "{groups}");
        }
    }
}
