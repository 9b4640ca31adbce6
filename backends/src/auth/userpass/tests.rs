//! Tests of userpass users, logins, renewals and lockout.

use tenure_core::{
    state::BackendRows,
    types::{PolicySet, TokenId},
};

use super::*;
use crate::{
    Target,
    external_call::{ExternalCall, ExternalCalls, Planning},
    limits::{LOGIN_FAILURES_MAX, LOGIN_LOCK_SECONDS},
    testing::*,
};

const ANN_LOGIN: &str = "auth/up/login/ann";

/// Returns a cluster with userpass at `auth/up` and the user ann.
fn new_cluster(seed: u64) -> TestCluster {
    let mut cluster = TestCluster::new(seed);
    cluster.mount("auth/up", &BACKEND);
    let ann = json!({"password": "pw", "token_policies": "p, maker", "token_ttl": "1h"});
    cluster.write("auth/up/users/Ann", ann).unwrap();
    cluster
}

fn log_in_with(
    cluster: &mut TestCluster,
    path: &str,
    password: &str,
) -> Result<TokenId, RequestError> {
    let created = cluster.log_in(path, json!({"password": password}))?;
    Ok(created.id)
}

#[test]
fn a_password_from_a_file_logs_in_with_and_without_its_line_end() {
    let mut cluster = new_cluster(1);
    let saved = "\u{feff} new \r\n";
    let set = |cluster: &mut TestCluster, password| {
        cluster.write(
            "auth/up/users/ann/password",
            json!({ "password": password }),
        )
    };

    set(&mut cluster, saved).unwrap();
    assert!(set(&mut cluster, "\n").is_err());

    for (password, is_correct) in [(saved, true), (" new ", true), ("new\n", false)] {
        let login = log_in_with(&mut cluster, ANN_LOGIN, password);
        assert_eq!(login.is_ok(), is_correct, "{password:?}");
    }
}

#[test]
fn correct_password_logs_in() {
    let mut cluster = new_cluster(1);
    let created = cluster
        .log_in("auth/up/login/ANN", json!({"password": "pw"}))
        .unwrap();
    let info = created.info;
    let policies = PolicySet::parse(["default", "maker", "p"]).unwrap();
    assert_eq!(
        (info.policies, info.display_name.as_str()),
        (policies, "up-ann")
    );
    assert_eq!(info.meta.iter().collect::<Vec<_>>(), [("username", "ann")]);
    assert_eq!(info.ttl.unwrap().as_seconds(), 3600);

    // The error does not reveal whether the user exists.
    let errors = ["auth/up/login/ann", "auth/up/login/bob"]
        .map(|path| format!("{:?}", log_in_with(&mut cluster, path, "no").err().unwrap()));
    assert_eq!(errors[0], errors[1]);
    assert!(errors[0].contains("WRONG_CREDENTIALS"));

    let change =
        |cluster: &mut TestCluster, data| cluster.write("auth/up/users/ann/password", data);
    assert_eq!(
        reason(change(&mut cluster, json!({"password": ""}))),
        "INVALID_ARGUMENT"
    );
    change(&mut cluster, json!({"password": "new"})).unwrap();
    assert_eq!(
        reason(log_in_with(&mut cluster, ANN_LOGIN, "pw")),
        "WRONG_CREDENTIALS"
    );
    assert_eq!(reason(log_in_with(&mut cluster, ANN_LOGIN, "new")), "OK");
    cluster.delete("auth/up/users/aNN").unwrap();
    assert_eq!(
        reason(log_in_with(&mut cluster, ANN_LOGIN, "new")),
        "WRONG_CREDENTIALS"
    );
}

/// A denied login with the correct password looks like a wrong password, and counts towards
/// lockout.
#[test]
fn denied_login_looks_like_wrong_password() {
    let mut cluster = new_cluster(6);
    let credentials = json!({"password": "pw"});
    let entity = cluster
        .log_in(ANN_LOGIN, credentials)
        .unwrap()
        .info
        .entity
        .unwrap();
    let login_error = |cluster: &mut TestCluster, password| {
        let error = log_in_with(cluster, ANN_LOGIN, password).err().unwrap();
        (error.kind, error.reason, error.to_string())
    };
    let wrong = login_error(&mut cluster, "no");
    let bind = |cluster: &mut TestCluster, networks: &str| {
        let bound = json!({ "token_bound_cidrs": networks });
        cluster.write("auth/up/users/ann", bound).unwrap();
    };
    // Test requests have no client address, so they match no CIDR block.
    bind(&mut cluster, "10.0.0.0/8");
    assert_eq!(login_error(&mut cluster, "pw"), wrong);
    bind(&mut cluster, "");
    let path = format!("identity/entity/id/{entity}");
    cluster.write(&path, json!({"disabled": true})).unwrap();
    for _ in 2..LOGIN_FAILURES_MAX {
        assert_eq!(login_error(&mut cluster, "pw"), wrong);
    }
    assert_eq!(login_error(&mut cluster, "pw").1, "PERMISSION_DENIED");
}

/// An unknown user causes the same hash computation as an existing one.
#[test]
fn unknown_user_causes_same_hash_work() {
    let mut cluster = new_cluster(2);
    let mut computation_for = |name: &str| {
        let (path, mut calls) = (format!("auth/up/login/{name}"), ExternalCalls::default());
        let planning = calls.plan(|calls| {
            cluster.commit(|context, random| {
                let data = br#"{"password":"pw"}"#;
                let target =
                    Target::find_unauthenticated(context, &path, Verb::Write, data).unwrap();
                let run = target.run_unauthenticated(context, random, calls)?;
                Ok::<_, RequestError>(tenure_core::token::Plan {
                    txn: run.txn,
                    response: (),
                })
            })
        });
        match planning {
            Planning::Suspended(ExternalCall::Compute {
                computation: work,
                input,
            }) => (work.name, input.len()),
            _ => panic!("expected a hash computation"),
        }
    };
    assert_eq!(computation_for("ann"), computation_for("bob"));
}

#[test]
fn users_are_managed() {
    let mut cluster = new_cluster(3);
    let expected_user = |changes: Value| {
        let mut body = json!({
            "token_bound_cidrs": [], "token_explicit_max_ttl": 0, "token_max_ttl": 0,
            "token_no_default_policy": false, "token_num_uses": 0, "token_period": 0,
            "token_policies": ["p", "maker"], "token_ttl": 3600, "token_type": "default",
        });
        for (name, value) in changes.as_object().unwrap() {
            body[name] = value.clone();
        }
        body
    };
    assert_eq!(
        cluster.read("auth/up/users/ann").unwrap(),
        expected_user(json!({}))
    );
    assert!(cluster.exists("auth/up/users/ANN") && !cluster.exists("auth/up/users/bob"));
    let changes = json!({
        "token_type": "service", "token_num_uses": "3", "token_bound_cidrs": "10.1.0.0/16",
        "token_period": 60, "token_no_default_policy": true, "token_max_ttl": "2h",
        "token_explicit_max_ttl": "3h",
    });
    cluster.write("auth/up/users/ann", changes).unwrap();
    let changed = expected_user(json!({
        "token_type": "service", "token_num_uses": 3, "token_bound_cidrs": ["10.1.0.0/16"],
        "token_period": 60, "token_no_default_policy": true, "token_max_ttl": 7200,
        "token_explicit_max_ttl": 10800,
    }));
    assert_eq!(cluster.read("auth/up/users/ann").unwrap(), changed);
    for (field, value) in [
        ("token_type", json!("batch")),
        ("token_ttl", json!("3h")),
        ("token_policies", json!("root")),
        ("policies", json!("a,root")),
        ("token_num_uses", json!(5_000_000_000_u64)),
    ] {
        let result = cluster.write("auth/up/users/ann", json!({field: value}));
        let text = result.err().unwrap().to_string();
        assert!(text.starts_with(field), "{text}");
    }
    assert_eq!(cluster.read("auth/up/users/ann").unwrap(), changed);
    let old = json!({"ttl": "30m", "token_max_ttl": "1h", "max_ttl": "9h", "bound_cidrs": "::1"});
    cluster
        .write("auth/up/users/bea", json!({"password": "x"}))
        .unwrap();
    cluster.write("auth/up/users/bea", old).unwrap();
    let bea = cluster.read("auth/up/users/bea").unwrap();
    assert_eq!(
        (
            &bea["token_ttl"],
            &bea["token_max_ttl"],
            &bea["token_bound_cidrs"]
        ),
        (&json!(1800), &json!(3600), &json!(["::1"]))
    );
    cluster.delete("auth/up/users/bea").unwrap();
    // The deprecated field name applies only if the current one is absent.
    let both = json!({"policies": "b", "token_policies": "c"});
    for (data, expected) in [(json!({"policies": "b"}), "b"), (both, "c")] {
        cluster.write("auth/up/users/ann/policies", data).unwrap();
        let policies = &cluster.read("auth/up/users/ann").unwrap()["token_policies"];
        assert_eq!(*policies, json!([expected]));
    }

    let no_password = cluster.write("auth/up/users/bob", json!({"policies": "p"}));
    assert_eq!(reason(no_password), "INVALID_ARGUMENT");
    let unknown_user = cluster.write("auth/up/users/bob/password", json!({"password": "x"}));
    assert_eq!(reason(unknown_user), "INVALID_ARGUMENT");
    assert_eq!(
        reason(cluster.read("auth/up/users/bob")),
        "SECRET_NOT_FOUND"
    );
    cluster
        .write("auth/up/users/bob", json!({"password": "x"}))
        .unwrap();
    assert_eq!(cluster.list("auth/up/users").unwrap(), ["ann", "bob"]);
    assert_eq!(reason(cluster.read("auth/up/none")), "NO_ROUTE");
}

#[test]
fn token_is_renewable_while_user_is_unchanged() {
    let mut cluster = new_cluster(4);
    cluster.write_policy(
        "maker",
        r#"path "auth/token/renew-self" { capabilities = ["update"] }"#,
    );
    let ann = log_in_with(&mut cluster, ANN_LOGIN, "pw").unwrap();
    cluster.advance_seconds(600);
    let renewed = cluster.renew(&ann).unwrap();
    assert_eq!(renewed.info.ttl.unwrap().as_seconds(), 3600);
    let set_policies = |cluster: &mut TestCluster, policies: &str| {
        let data = json!({ "policies": policies });
        cluster.write("auth/up/users/ann/policies", data).unwrap();
    };
    set_policies(&mut cluster, "p");
    assert_eq!(reason(cluster.renew(&ann)), "NOT_RENEWABLE");
    set_policies(&mut cluster, "maker,p");
    assert_eq!(reason(cluster.renew(&ann)), "OK");
    cluster.delete("auth/up/users/ann").unwrap();
    assert_eq!(reason(cluster.renew(&ann)), "INVALID_TOKEN");
}

#[test]
fn name_is_locked_after_too_many_failures() {
    let mut cluster = new_cluster(5);
    let fail = |cluster: &mut TestCluster, path: &str, times: u32| {
        for _ in 0..times {
            assert_eq!(
                reason(log_in_with(cluster, path, "no")),
                "WRONG_CREDENTIALS"
            );
        }
    };
    fail(&mut cluster, ANN_LOGIN, LOGIN_FAILURES_MAX - 1);
    // An empty password does not count as a failed login.
    assert_eq!(
        reason(log_in_with(&mut cluster, ANN_LOGIN, "")),
        "INVALID_ARGUMENT"
    );
    assert_eq!(reason(log_in_with(&mut cluster, ANN_LOGIN, "pw")), "OK");
    fail(&mut cluster, ANN_LOGIN, LOGIN_FAILURES_MAX);
    let rows = cluster.rows::<BackendRows>().len();
    assert_eq!(
        reason(log_in_with(&mut cluster, ANN_LOGIN, "pw")),
        "PERMISSION_DENIED"
    );
    // The lock survives a failover, which loses the in-memory counts.
    cluster.failed_logins = Default::default();
    assert_eq!(
        reason(log_in_with(&mut cluster, ANN_LOGIN, "pw")),
        "PERMISSION_DENIED"
    );
    cluster.advance_seconds(LOGIN_LOCK_SECONDS);
    assert_eq!(reason(log_in_with(&mut cluster, ANN_LOGIN, "pw")), "OK");
    assert_eq!(cluster.rows::<BackendRows>().len(), rows - 1);
    fail(&mut cluster, ANN_LOGIN, LOGIN_FAILURES_MAX);
    assert_eq!(
        reason(log_in_with(&mut cluster, ANN_LOGIN, "pw")),
        "PERMISSION_DENIED"
    );
    let new = json!({"password": "new"});
    cluster.write("auth/up/users/ann/password", new).unwrap();
    assert_eq!(reason(log_in_with(&mut cluster, ANN_LOGIN, "new")), "OK");
    // A new password resets the failure count, even if no lock was committed.
    for path in ["auth/up/users/ann", "auth/up/users/ann/password"] {
        fail(&mut cluster, ANN_LOGIN, LOGIN_FAILURES_MAX - 1);
        cluster.write(path, json!({"password": "new"})).unwrap();
    }
    fail(&mut cluster, ANN_LOGIN, LOGIN_FAILURES_MAX - 1);
    assert_eq!(reason(log_in_with(&mut cluster, ANN_LOGIN, "new")), "OK");

    // An unknown name is locked too, without storing a row. A user created with that name can log
    // in.
    fail(&mut cluster, "auth/up/login/bob", LOGIN_FAILURES_MAX);
    let locked = log_in_with(&mut cluster, "auth/up/login/bob", "no");
    assert_eq!(reason(locked), "PERMISSION_DENIED");
    assert_eq!(cluster.rows::<BackendRows>().len(), rows - 1);
    cluster
        .write("auth/up/users/bob", json!({"password": "x"}))
        .unwrap();
    assert_eq!(
        reason(log_in_with(&mut cluster, "auth/up/login/bob", "x")),
        "OK"
    );
}

#[test]
fn deprecated_names_read_back_until_the_current_name_is_written() {
    let (mut cluster, user) = (new_cluster(1), "auth/up/users/bea");
    let old = json!({"password": "x", "policies": "Web,ci", "ttl": 60, "bound_cidrs": "::1"});
    cluster.write(user, old).unwrap();
    let read = cluster.read(user).unwrap();
    assert_eq!(read["policies"], json!(["Web", "ci"]));
    assert_eq!(read["token_policies"], read["policies"]);
    assert_eq!(
        (&read["ttl"], &read["bound_cidrs"]),
        (&json!(60), &json!(["::1"]))
    );
    assert!(read.get("max_ttl").is_none() && read.get("period").is_none());

    let policies = format!("{user}/policies");
    cluster
        .write(&policies, json!({"token_policies": "p"}))
        .unwrap();
    let read = cluster.read(user).unwrap();
    assert!(read.get("policies").is_none());
    assert_eq!(read["ttl"], 60);
}

#[test]
fn deleting_a_user_revokes_only_the_tokens_of_its_earlier_logins() {
    let mut cluster = TestCluster::new(1);
    cluster.mount("auth/team/up", &BACKEND);
    let log_in = |cluster: &mut TestCluster, name: &str, token_type: &str| {
        let user = json!({"password": "secret", "token_type": token_type});
        cluster
            .write(&format!("auth/team/up/users/{name}"), user)
            .unwrap();

        let path = format!("auth/team/up/login/{name}");
        cluster
            .log_in(&path, json!({"password": "secret"}))
            .unwrap()
            .id
    };
    let mut tokens = Vec::from(
        [("Änn", "service"), ("ÄNN", "batch"), ("änna", "service")]
            .map(|(name, token_type)| log_in(&mut cluster, name, token_type)),
    );

    cluster.delete("auth/team/up/users/änN").unwrap();
    tokens.push(log_in(&mut cluster, "änn", "service"));

    let is_valid = |token: &_| {
        let found = cluster.commit(|context, _| {
            let txn = Default::default();
            tenure_core::token::identify(context, token)
                .map(|response| tenure_core::token::Plan { txn, response })
        });
        found.is_ok()
    };
    assert_eq!(
        Vec::from_iter(tokens.iter().map(is_valid)),
        [false, false, true, true]
    );
}
