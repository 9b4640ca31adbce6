//! Tests of AppRole roles, secret IDs and logins.

use tenure_core::{
    state::{BackendRows, ExpirationHolds, Txn},
    token::{CreatedToken, Plan},
    types::PolicySet,
};

use super::*;
use crate::{Target, external_call::ExternalCalls, limits::LOGIN_FAILURES_MAX, testing::*};

const ROLE: &str = "auth/a/role/app";

/// Returns a cluster with AppRole at `auth/a` and the role `app`, whose role ID is `app-id`.
fn new_cluster(seed: u64, role: Value) -> TestCluster {
    let mut cluster = TestCluster::new(seed);
    cluster.mount("auth/a", &BACKEND);
    cluster.write(ROLE, role).unwrap();
    let id = json!({"role_id": "app-id"});
    cluster.write(&format!("{ROLE}/role-id"), id).unwrap();
    cluster
}

fn generate_secret_id(cluster: &mut TestCluster, options: Value) -> String {
    let created = cluster
        .write(&format!("{ROLE}/secret-id"), options)
        .unwrap();
    created["secret_id"].as_str().unwrap().to_owned()
}

fn log_in(
    cluster: &mut TestCluster,
    secret_id: &str,
) -> Result<CreatedToken, tenure_core::request_error::RequestError> {
    let credentials = json!({"role_id": "app-id", "secret_id": secret_id});
    cluster.log_in("auth/a/login", credentials)
}

fn row_count(cluster: &TestCluster) -> usize {
    cluster.rows::<BackendRows>().len()
}

#[test]
fn role_id_and_secret_id_log_in() {
    let role = json!({"token_policies": "p", "token_ttl": "20m"});
    let mut cluster = new_cluster(1, role.clone());
    let valid_id = generate_secret_id(&mut cluster, json!({"metadata": r#"{"env":"x"}"#}));
    let created = log_in(&mut cluster, &format!(" {valid_id}\n"))
        .unwrap()
        .info;
    let policies = PolicySet::parse(["default", "p"]).unwrap();
    assert_eq!(
        (created.policies, created.display_name.as_str()),
        (policies, "a")
    );
    let meta = [("env", "x"), ("role_name", "app")];
    assert_eq!(created.meta.iter().collect::<Vec<_>>(), meta);
    assert_eq!(created.ttl.unwrap().as_seconds(), 1200);
    assert!(created.orphan && created.path == "auth/a/login");

    // The secret ID itself is never stored.
    for row in cluster.rows::<BackendRows>() {
        let text = String::from_utf8_lossy(row.value.data.expose()).into_owned();
        assert!(!text.contains(&valid_id) && row.value.name != valid_id);
    }

    // Every kind of failure returns the same error.
    cluster.write("auth/a/role/other", role).unwrap();
    let other_role_secret_id = cluster.write("auth/a/role/other/secret-id", json!({}));
    let other_role_secret_id = other_role_secret_id.unwrap()["secret_id"]
        .as_str()
        .unwrap()
        .to_owned();
    let destroyed = generate_secret_id(&mut cluster, json!({}));
    let destroy = format!("{ROLE}/secret-id/destroy");
    cluster
        .write(&destroy, json!({"secret_id": destroyed}))
        .unwrap();
    let old = generate_secret_id(&mut cluster, json!({"ttl": 5}));
    cluster.advance_seconds(5);
    let mut errors = Vec::new();
    for (role, secret_id) in [
        ("nobody", valid_id.as_str()),
        ("\u{1}", &valid_id),
        ("app-id", "wrong"),
        ("app-id", &other_role_secret_id),
        ("app-id", &destroyed),
        ("app-id", &old),
        ("nobody", ""),
        ("app-id", ""),
    ] {
        let credentials = json!({"role_id": role, "secret_id": secret_id});
        let error = cluster.log_in("auth/a/login", credentials).err().unwrap();
        errors.push((error.kind, error.reason, error.to_string()));
        // Reset the count, so that these failures do not lock the role.
        cluster.failed_logins = Default::default();
    }
    assert_eq!(errors[0].2, "invalid role or secret ID");
    errors.dedup();
    assert_eq!(errors.len(), 1, "{errors:?}");
}

/// An unknown role ID causes as many reads as an unknown secret ID.
#[test]
fn unknown_role_id_reads_as_many_keys() {
    let mut cluster = new_cluster(2, json!({}));
    let mut read = |role: &str| {
        let (data, calls) = (
            json!({"role_id": role, "secret_id": "x"}).to_string(),
            ExternalCalls::default(),
        );
        let mut keys_read = 0;
        let run = cluster.commit(|context, random| {
            let (path, data) = ("auth/a/login", data.as_bytes());
            let target = Target::find_unauthenticated(context, path, Verb::Write, data).unwrap();
            let run = target.run_unauthenticated(context, random, &calls);
            keys_read = context.view.reads().keys.len();
            let (txn, response) = (run?.txn, ());
            Ok::<_, tenure_core::request_error::RequestError>(Plan { txn, response })
        });
        assert!(run.is_err());
        keys_read
    };
    let known = read("app-id");
    assert_eq!(known, read("nobody"));
    assert!(known > 4, "{known}");
}

#[test]
fn failed_logins_lock_role() {
    let mut cluster = new_cluster(3, json!({}));
    let valid_id = generate_secret_id(&mut cluster, json!({}));
    for _ in 0..LOGIN_FAILURES_MAX {
        assert_eq!(reason(log_in(&mut cluster, "wrong")), "WRONG_CREDENTIALS");
    }
    assert_eq!(reason(log_in(&mut cluster, &valid_id)), "PERMISSION_DENIED");
}

#[test]
fn a_disabled_entity_neither_locks_the_role_nor_spends_a_secret_id() {
    let mut cluster = new_cluster(3, json!({}));
    let secret_id = generate_secret_id(&mut cluster, json!({"num_uses": 2}));
    let entity = log_in(&mut cluster, &secret_id)
        .unwrap()
        .info
        .entity
        .unwrap();
    let entity = format!("identity/entity/id/{entity}");

    cluster.write(&entity, json!({"disabled": true})).unwrap();
    let wrong = log_in(&mut cluster, "wrong").unwrap_err();
    assert_eq!(wrong.reason, "WRONG_CREDENTIALS");

    for _ in 0..2 * LOGIN_FAILURES_MAX {
        let refused = log_in(&mut cluster, &secret_id).unwrap_err();
        assert_eq!(refused.reason, "ENTITY_DISABLED");
        assert_eq!(
            (refused.kind, &refused.message),
            (wrong.kind, &wrong.message)
        );
    }

    cluster.write(&entity, json!({"disabled": false})).unwrap();
    assert_eq!(reason(log_in(&mut cluster, &secret_id)), "OK");
}

#[test]
fn secret_id_uses_and_ttl_are_enforced() {
    let mut cluster = new_cluster(4, json!({"secret_id_num_uses": 3, "secret_id_ttl": "1h"}));
    let before = row_count(&cluster);
    let twice = generate_secret_id(&mut cluster, json!({"num_uses": 2}));
    let look_up = format!("{ROLE}/secret-id/lookup");
    for left in [2, 1] {
        let found = cluster
            .write(&look_up, json!({"secret_id": twice}))
            .unwrap();
        assert_eq!(found["secret_id_num_uses"], left);
        assert_eq!(reason(log_in(&mut cluster, &twice)), "OK");
    }
    assert_eq!(reason(log_in(&mut cluster, &twice)), "WRONG_CREDENTIALS");
    cluster.failed_logins = Default::default();
    assert_eq!(row_count(&cluster), before);
    for (field, value) in [
        ("num_uses", json!(4)),
        ("num_uses", json!(0)),
        ("ttl", json!("2h")),
        ("ttl", json!(0)),
    ] {
        let result = cluster.write(&format!("{ROLE}/secret-id"), json!({field: value}));
        let text = result.err().unwrap().to_string();
        assert!(text.starts_with(field), "{text}");
    }

    // A secret ID expires exactly on time and is no longer listed. Its rows are deleted later.
    let old = generate_secret_id(&mut cluster, json!({"ttl": "10m"}));
    let later = generate_secret_id(&mut cluster, json!({}));
    cluster.advance_seconds(599);
    assert_eq!(reason(log_in(&mut cluster, &old)), "OK");
    cluster.advance_seconds(1);
    assert_eq!(reason(log_in(&mut cluster, &old)), "WRONG_CREDENTIALS");
    assert_eq!(cluster.list(&format!("{ROLE}/secret-id")).unwrap().len(), 1);
    assert_eq!(row_count(&cluster), before + 4);
    // After a restore, nothing is deleted until an operator resumes expiration.
    let (mut txn, now) = (Txn::default(), cluster.now);
    txn.insert_plain::<ExpirationHolds>(&(), &now).unwrap();
    cluster.store.commit(txn.into_ops());
    cluster.run_periodic("auth/a");
    assert_eq!(row_count(&cluster), before + 4);
    let mut txn = Txn::default();
    txn.delete::<ExpirationHolds>(&());
    cluster.store.commit(txn.into_ops());
    cluster.run_periodic("auth/a");
    assert_eq!(row_count(&cluster), before + 2);
    assert_eq!(reason(log_in(&mut cluster, &later)), "OK");
    cluster.advance_seconds(3600);
    cluster.run_periodic("auth/a");
    assert_eq!(row_count(&cluster), before);
}

/// A custom secret ID that is registered again is unaffected by the earlier one's expiry.
#[test]
fn custom_secret_id_is_registered_and_destroyed() {
    let mut cluster = new_cluster(5, json!({}));
    let custom = format!("{ROLE}/custom-secret-id");
    let custom_body = |ttl: u64| json!({"secret_id": "own", "ttl": ttl});
    let created = cluster.write(&custom, custom_body(60)).unwrap();
    assert_eq!(created["secret_id"], "own");
    assert_eq!(
        reason(cluster.write(&custom, custom_body(60))),
        "INVALID_ARGUMENT"
    );
    let accessor = json!({"secret_id_accessor": created["secret_id_accessor"]});
    let by_accessor = |action: &str| format!("{ROLE}/secret-id-accessor/{action}");
    let found = cluster
        .write(&by_accessor("lookup"), accessor.clone())
        .unwrap();
    assert_eq!(found["secret_id_ttl"], 60);
    assert!(found.get("secret_id").is_none());
    cluster
        .write(&by_accessor("destroy"), accessor.clone())
        .unwrap();
    assert_eq!(reason(log_in(&mut cluster, "own")), "WRONG_CREDENTIALS");
    for action in ["lookup", "destroy"] {
        let destroyed = cluster.write(&by_accessor(action), accessor.clone());
        assert_eq!(reason(destroyed), "SECRET_NOT_FOUND");
    }
    cluster.write(&custom, custom_body(60)).unwrap();
    cluster.advance_seconds(60);
    // The earlier secret ID has expired, but its index row has not been cleaned up yet.
    cluster.write(&custom, custom_body(600)).unwrap();
    cluster.run_periodic("auth/a");
    assert_eq!(reason(log_in(&mut cluster, "own")), "OK");
}

#[test]
fn deleting_role_deletes_secret_ids() {
    let mut cluster = new_cluster(6, json!({}));
    let before = row_count(&cluster);
    let secret_ids: Vec<_> = (0..20)
        .map(|_| generate_secret_id(&mut cluster, json!({})))
        .collect();
    let listed = cluster.list(&format!("{ROLE}/secret-id")).unwrap();
    assert_eq!(listed.len(), 20);
    cluster.delete(ROLE).unwrap();
    assert_eq!(row_count(&cluster), before - 2);
    assert_eq!(
        reason(log_in(&mut cluster, &secret_ids[0])),
        "WRONG_CREDENTIALS"
    );
    // A new role with the same name and role ID does not accept the old secret IDs.
    cluster.write(ROLE, json!({"role_id": "app-id"})).unwrap();
    assert_eq!(
        reason(log_in(&mut cluster, &secret_ids[1])),
        "WRONG_CREDENTIALS"
    );
    let none = cluster.list(&format!("{ROLE}/secret-id"));
    assert_eq!(reason(none), "SECRET_NOT_FOUND");
}

#[test]
fn cidr_blocks_restrict_logins_and_tokens() {
    let mut cluster = new_cluster(7, json!({"secret_id_bound_cidrs": "10.0.0.0/8"}));
    let any = generate_secret_id(&mut cluster, json!({}));
    let narrow_cidr = json!({"cidr_list": "10.1.0.0/16", "token_bound_cidrs": "192.0.2.7"});
    let narrow_cidr = generate_secret_id(&mut cluster, narrow_cidr);
    let outside_role_cidr = cluster.write(
        &format!("{ROLE}/secret-id"),
        json!({"cidr_list": "11.0.0.0/8"}),
    );
    assert_eq!(reason(outside_role_cidr), "INVALID_ARGUMENT");
    let mut log_in_from = |address: &str, secret_id: &str| {
        cluster.remote = address.parse().ok();
        cluster.failed_logins = Default::default();
        log_in(&mut cluster, secret_id)
    };
    assert_eq!(reason(log_in_from("10.2.0.1", &any)), "OK");
    assert_eq!(reason(log_in_from("11.0.0.1", &any)), "WRONG_CREDENTIALS");
    assert_eq!(
        reason(log_in_from("10.2.0.1", &narrow_cidr)),
        "WRONG_CREDENTIALS"
    );
    // The token is bound to another machine's address, which does not prevent the login.
    let created = log_in_from("10.1.0.1", &narrow_cidr).unwrap();
    assert_eq!(created.info.bound_cidrs.to_string(), "192.0.2.7/32");
    let narrowed_role = json!({"secret_id_bound_cidrs": "10.1.1.0/24"});
    cluster.write(ROLE, narrowed_role).unwrap();
    cluster.remote = "10.1.1.1".parse().ok();
    assert_eq!(
        reason(log_in(&mut cluster, &narrow_cidr)),
        "WRONG_CREDENTIALS"
    );
    assert_eq!(reason(log_in(&mut cluster, &any)), "OK");
    // Narrowing the role's token CIDR blocks also invalidates the secret ID.
    let other = json!({"secret_id_bound_cidrs": "", "token_bound_cidrs": "198.51.100.0/24"});
    cluster.write(ROLE, other).unwrap();
    cluster.remote = "10.1.0.1".parse().ok();
    assert_eq!(
        reason(log_in(&mut cluster, &narrow_cidr)),
        "WRONG_CREDENTIALS"
    );
    assert_eq!(reason(log_in(&mut cluster, &any)), "OK");
}

#[test]
fn role_can_allow_login_without_secret_id() {
    let mut cluster = new_cluster(8, json!({}));
    let old = generate_secret_id(&mut cluster, json!({"num_uses": 1, "metadata": "a=b"}));
    let open = json!({"bind_secret_id": false});
    assert_eq!(
        reason(cluster.write(ROLE, open.clone())),
        "INVALID_ARGUMENT"
    );
    let bound = json!({"bind_secret_id": false, "token_bound_cidrs": "10.0.0.0/8"});
    cluster.write(ROLE, bound).unwrap();
    for secret_id in ["", "x", &old, &old] {
        let created = log_in(&mut cluster, secret_id).unwrap();
        assert_eq!(created.info.meta.iter().count(), 1, "{secret_id}");
    }
    let result = cluster.write(&format!("{ROLE}/secret-id"), json!({}));
    assert_eq!(reason(result), "INVALID_ARGUMENT");
    // Removing the last constraint would let anyone log in.
    let unbound = cluster.delete(&format!("{ROLE}/token-bound-cidrs"));
    assert_eq!(reason(unbound), "INVALID_ARGUMENT");
}

#[test]
fn token_is_renewable_while_role_exists() {
    let mut cluster = new_cluster(9, json!({"token_policies": "maker", "token_ttl": "1h"}));
    let renew = r#"path "auth/token/renew-self" { capabilities = ["update"] }"#;
    cluster.write_policy("maker", renew);
    let valid_id = generate_secret_id(&mut cluster, json!({}));
    let token = log_in(&mut cluster, &valid_id).unwrap().id;
    // Existing tokens keep their policies, so changing the role's policies does not break running
    // clients.
    let changed = json!({"token_policies": "p", "token_ttl": "10m"});
    cluster.write(ROLE, changed).unwrap();
    let renewed = cluster.renew(&token).unwrap();
    assert_eq!(renewed.info.ttl.unwrap().as_seconds(), 600);
    assert!(
        renewed
            .info
            .policies
            .iter()
            .any(|name| name.as_str() == "maker")
    );
    cluster.delete(ROLE).unwrap();
    assert_eq!(reason(cluster.renew(&token)), "NOT_RENEWABLE");
    // A new role with the same name and role ID cannot renew the token.
    cluster.advance_seconds(1);
    cluster.write(ROLE, json!({"role_id": "app-id"})).unwrap();
    assert_eq!(reason(cluster.renew(&token)), "NOT_RENEWABLE");
}

/// Each setting's path reads the role's value and ignores all other fields.
#[test]
fn each_setting_has_its_own_path() {
    let mut cluster = new_cluster(10, json!({"token_max_ttl": "9h"}));
    for (path, name, value, default) in [
        ("policies", "token_policies", json!(["p", "q"]), json!([])),
        ("bind-secret-id", "bind_secret_id", json!(true), json!(true)),
        (
            "secret-id-num-uses",
            "secret_id_num_uses",
            json!(5),
            json!(0),
        ),
        ("secret-id-ttl", "secret_id_ttl", json!(60), json!(0)),
        (
            "secret-id-bound-cidrs",
            "secret_id_bound_cidrs",
            json!(["10.0.0.0/8"]),
            json!([]),
        ),
        (
            "bound-cidr-list",
            "bound_cidr_list",
            json!(["10.0.0.0/8"]),
            json!([]),
        ),
        (
            "token-bound-cidrs",
            "token_bound_cidrs",
            json!(["10.0.0.0/8"]),
            json!([]),
        ),
        ("period", "token_period", json!(60), json!(0)),
        ("token-num-uses", "token_num_uses", json!(3), json!(0)),
        ("token-ttl", "token_ttl", json!(60), json!(0)),
        ("token-max-ttl", "token_max_ttl", json!(120), json!(0)),
    ] {
        let setting_path = format!("{ROLE}/{path}");
        let before = cluster.read(ROLE).unwrap();
        let with_another = json!({ name: value, "token_explicit_max_ttl": 1 });
        assert_eq!(
            reason(cluster.write(&setting_path, with_another)),
            "INVALID_ARGUMENT"
        );
        cluster
            .write(&setting_path, json!({ name: value }))
            .unwrap();
        assert_eq!(
            cluster.read(&setting_path).unwrap(),
            json!({ name: value }),
            "{path}"
        );
        let mut after = cluster.read(ROLE).unwrap();
        let in_role = name.replace("bound_cidr_list", "secret_id_bound_cidrs");
        after[&in_role] = before[&in_role].clone();
        assert_eq!(after, before, "{path}");
        assert_eq!(
            reason(cluster.write(&setting_path, json!({}))),
            "INVALID_ARGUMENT"
        );
        cluster.delete(&setting_path).unwrap();
        assert_eq!(
            cluster.read(&setting_path).unwrap(),
            json!({ name: default }),
            "{path}"
        );
        let missing_role_path = format!("auth/a/role/none/{path}");
        let written = cluster.write(&missing_role_path, json!({ name: value }));
        assert_eq!(reason(written), "SECRET_NOT_FOUND");
    }
    assert_eq!(
        cluster.read(&format!("{ROLE}/role-id")).unwrap(),
        json!({"role_id": "app-id"})
    );
}

#[test]
fn roles_are_managed() {
    let mut cluster = new_cluster(11, json!({"role_id": "one"}));
    assert_eq!(cluster.list("auth/a/role").unwrap(), ["app"]);
    assert!(cluster.exists("auth/a/role/APP") && !cluster.exists("auth/a/role/b"));
    let duplicate = cluster.write("auth/a/role/b", json!({"role_id": "app-id"}));
    assert_eq!(reason(duplicate), "INVALID_ARGUMENT");
    // The previous role ID can be reused.
    cluster
        .write(
            "auth/a/role/b",
            json!({"role_id": "one", "local_secret_ids": true}),
        )
        .unwrap();
    assert_eq!(
        cluster.read("auth/a/role/b").unwrap()["local_secret_ids"],
        true
    );
    let later = cluster.write("auth/a/role/b", json!({"local_secret_ids": false}));
    assert_eq!(reason(later), "INVALID_ARGUMENT");
    for role_id in [
        json!(""),
        json!(null),
        json!("a\nb"),
        json!("x".repeat(600)),
    ] {
        let result = cluster.write("auth/a/role/b", json!({"role_id": role_id}));
        assert_eq!(reason(result), "INVALID_ARGUMENT");
    }
    assert_eq!(reason(cluster.read("auth/a/role/none")), "SECRET_NOT_FOUND");
    cluster.delete("auth/a/role/none").unwrap();
}

#[test]
fn metadata_accepts_json_pairs_and_base64() {
    let mut cluster = new_cluster(12, json!({}));
    let ab = json!({"a": "b"});
    for (text, expected) in [
        (r#"{"a":"b"}"#, Some(ab.clone())),
        ("a=b", Some(ab.clone())),
        (" a = b , c=d", Some(json!({"a": "b", "c": "d"}))),
        ("eyJhIjoiYiJ9", Some(ab)),
        ("", Some(json!({}))),
        (r#"{"a":1}"#, None),
        ("a", None),
        ("a=b=c", None),
        ("=b", None),
    ] {
        let created = cluster.write(&format!("{ROLE}/secret-id"), json!({"metadata": text}));
        let Some(expected) = expected else {
            assert_eq!(reason(created), "INVALID_ARGUMENT", "{text}");
            continue;
        };
        let accessor = created.unwrap()["secret_id_accessor"].clone();
        let look_up = format!("{ROLE}/secret-id-accessor/lookup");
        let found = cluster.write(&look_up, json!({"secret_id_accessor": accessor}));
        assert_eq!(found.unwrap()["metadata"], expected, "{text}");
    }
}
