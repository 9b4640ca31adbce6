//! Tests of database roles, connections and the calls that they plan. `tests/e2e/engines/database` tests
//! against a real PostgreSQL server.

use tenure_core::{
    lease::credential,
    request_error::RequestError,
    state::{CredentialQueue, Credentials, Leases, Mounts, Namespaces, RevocationStage, Txn},
    token::Plan,
    types::Ttl,
};

use super::*;
use crate::{
    CredentialRevocation, RotationScan, begin_rotation, credential_revocation,
    database::DatabaseOutcome,
    due_passwords,
    external_call::{ExternalCalls, ExternalResult, Planning},
    finish_rotation,
    follow_up::{FinishedAttempt, Rotation, RotationOutcome, RotationStatus, RotationTarget},
    renew_credential,
    testing::*,
};

const CREATION: &str = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'";

pub(super) fn database_cluster() -> TestCluster {
    with_database(TestCluster::new(1))
}

fn with_database(mut cluster: TestCluster) -> TestCluster {
    cluster.mount("db", &BACKEND);
    let connection = json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": "postgresql://{{username}}:{{password}}@db/app",
        "username": "admin",
        "password": "canary",
        "allowed_roles": "app,other",
    });
    cluster.write("db/config/pg", connection).unwrap();
    let role = json!({
        "db_name": "pg",
        "creation_statements": CREATION,
        "revocation_statements": ["SELECT 1, 2"],
        "default_ttl": "10m",
        "max_ttl": 1800,
    });
    cluster.write("db/roles/app", role).unwrap();
    cluster
}

fn creds(cluster: &mut TestCluster, role: &str) -> Result<Reply, RequestError> {
    cluster.request(&format!("db/creds/{role}"), TestRequest::Read(&[]))
}

#[test]
fn connection_read_omits_password() {
    let mut cluster = database_cluster();
    let data = cluster.read("db/config/pg").unwrap();
    assert_eq!(data["allowed_roles"], json!(["app", "other"]));
    assert_eq!(data["connection_details"]["username"], "admin");
    assert!(!data.to_string().contains("canary"), "{data}");
    // Omitted fields keep their values.
    let change = json!({"plugin_name": "postgresql-database-plugin", "username": "root"});
    cluster.write("db/config/pg", change.clone()).unwrap();
    let data = cluster.read("db/config/pg").unwrap();
    assert_eq!(data["allowed_roles"], json!(["app", "other"]));
    assert_eq!(cluster.list("db/config").unwrap(), ["pg"]);
    // If the login fails, nothing is written.
    cluster.database = DatabaseOutcome::Refused("wrong password".to_owned());
    let rejected = cluster.write("db/config/new", change.clone());
    assert_eq!(
        rejected.unwrap_err().to_string(),
        "connection_url: this field is required"
    );
    let mut new = change;
    new["connection_url"] = json!("postgresql://db");
    let rejected = cluster.write("db/config/new", new.clone()).unwrap_err();
    assert!(
        rejected.to_string().ends_with("wrong password"),
        "{rejected}"
    );
    assert_eq!(cluster.list("db/config").unwrap(), ["pg"]);
    new["verify_connection"] = json!(false);
    cluster.write("db/config/new", new).unwrap();
    cluster.delete("db/config/new").unwrap();
    assert_eq!(reason(cluster.read("db/config/new")), "SECRET_NOT_FOUND");
}

#[test]
fn role_is_stored_as_written() {
    let mut cluster = database_cluster();
    let role = cluster.read("db/roles/app").unwrap();
    assert_eq!(role["creation_statements"], json!([CREATION]));
    // Statements are not split at commas.
    assert_eq!(role["revocation_statements"], json!(["SELECT 1, 2"]));
    assert_eq!(
        (&role["default_ttl"], &role["max_ttl"]),
        (&json!(600), &json!(1800))
    );
    for (change, field) in [
        (json!({"default_ttl": "1h"}), "default_ttl"),
        (json!({"max_ttl": "-1h"}), "max_ttl"),
        (json!({"creation_statements": []}), "creation_statements"),
        (json!({"db_name": ""}), "db_name"),
    ] {
        let rejected = cluster.write("db/roles/app", change).unwrap_err();
        assert!(
            rejected.to_string().starts_with(&format!("{field}: ")),
            "{rejected}"
        );
    }
    cluster.delete("db/roles/app").unwrap();
    assert_eq!(reason(cluster.read("db/roles/app")), "SECRET_NOT_FOUND");
}

#[test]
fn user_is_issued_with_lease() {
    let mut cluster = database_cluster();
    let reply = creds(&mut cluster, "app").unwrap();
    let lease = reply.lease.clone().unwrap();
    assert!(
        lease.id.text().starts_with("db/creds/app/"),
        "{}",
        lease.id.text()
    );
    assert_eq!(lease.ttl.map(Ttl::as_seconds), Some(600));
    let user = reply_json(reply);
    let name = user["username"].as_str().unwrap();
    assert!(name.starts_with("v-root-app-"), "{name}");
    // The lease is short until the user's creation is confirmed.
    let row = &cluster.rows::<Leases>()[0];
    assert!(row.value.is_issuing() && row.value.payload.expose().is_empty());
    let remaining = row.value.expires.remaining(cluster.now).as_seconds();
    assert!(remaining <= 20, "{remaining}");
    // Revocation does not need the role.
    cluster.delete("db/roles/app").unwrap();
    let record = cluster.rows::<Credentials>()[0].value.clone();
    let revocation = cluster.commit(|context, _| {
        let CredentialRevocation::Database(server, user) = credential_revocation(context, &record)?
        else {
            panic!("expected a PostgreSQL user");
        };
        assert_eq!(server.username, "admin");
        let txn = Default::default();
        Ok::<_, RequestError>(Plan {
            txn,
            response: user,
        })
    });
    let revocation = revocation.unwrap();
    assert_eq!(
        (revocation.name.as_str(), revocation.templates),
        (name, vec!["SELECT 1, 2".to_owned()])
    );
    // Revocation does need the connection, which therefore cannot be deleted or pointed at another
    // database.
    let rejected = cluster.request("db/config/pg", TestRequest::Delete);
    assert_eq!(reason(rejected), "CONNECTION_IN_USE");
    let mut moved = json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": "postgresql://{{username}}:{{password}}@new/app",
    });
    let rejected = cluster.write("db/config/pg", moved.clone());
    assert_eq!(reason(rejected), "CONNECTION_IN_USE");
    moved["same_database"] = json!(true);
    cluster.write("db/config/pg", moved).unwrap();
}

/// Near the lease's maximum TTL, a renewal requests a shorter TTL each time it is planned again.
#[test]
fn longer_renewal_covers_shorter_one() {
    let mut cluster = database_cluster();
    creds(&mut cluster, "app").unwrap();
    let record = cluster.rows::<Credentials>()[0].value.clone();
    let mut calls = ExternalCalls::default();
    let mut renew = |calls: &mut ExternalCalls, seconds| {
        let ttl = Ttl::from_seconds(seconds).unwrap();
        calls.plan(|calls| {
            cluster.commit(|context, _| {
                renew_credential(context, &record, ttl, calls)?;
                let txn = Default::default();
                Ok::<_, RequestError>(Plan { txn, response: () })
            })
        })
    };
    let Planning::Suspended(call) = renew(&mut calls, 60) else {
        panic!("expected a database call");
    };
    calls.add(call, ExternalResult::Database(DatabaseOutcome::Done));
    assert!(matches!(renew(&mut calls, 59), Planning::Finished(Ok(()))));
    assert!(matches!(renew(&mut calls, 61), Planning::Suspended(_)));
}

#[test]
fn failed_issue_leaves_no_lease() {
    let mut cluster = database_cluster();
    let other = json!({"db_name": "pg", "creation_statements": CREATION});
    cluster.write("db/roles/third", other.clone()).unwrap();
    let unknown_connection = json!({"db_name": "none", "creation_statements": CREATION});
    cluster.write("db/roles/other", unknown_connection).unwrap();
    let reasons = ["none", "third", "other"].map(|role| reason(creds(&mut cluster, role)));
    assert_eq!(
        reasons,
        ["INVALID_ARGUMENT", "ROLE_NOT_ALLOWED", "INVALID_ARGUMENT"]
    );
    cluster.database = DatabaseOutcome::Unreachable("no route".to_owned());
    assert_eq!(reason(creds(&mut cluster, "app")), "SYSTEM_UNREACHABLE");
    assert!(cluster.rows::<Leases>().is_empty() && cluster.rows::<Credentials>().is_empty());
}

#[test]
fn unconfirmed_credential_is_queued_for_revocation() {
    let mut cluster = database_cluster();
    creds(&mut cluster, "app").unwrap();
    let key = cluster.rows::<Leases>()[0].key.clone();
    let stages = |cluster: &TestCluster| {
        let rows = cluster.rows::<CredentialQueue>();
        rows.iter().map(|row| row.key.stage).collect::<Vec<_>>()
    };
    assert_eq!(stages(&cluster), [RevocationStage::Live]);
    let abandoned = cluster.commit(|context, random| {
        let txn = credential::abandon(
            context,
            &key,
            credential::ChangeOutcome::Interrupted,
            &Default::default(),
            random,
        )?;
        Ok::<_, RequestError>(Plan { txn, response: () })
    });
    abandoned.unwrap();
    assert_eq!(stages(&cluster), [RevocationStage::Revoked]);
    assert!(cluster.rows::<Leases>().is_empty());
    assert_eq!(cluster.rows::<Credentials>().len(), 1);
}

pub(super) fn scan(cluster: &mut TestCluster) -> RotationScan {
    let mount = cluster.rows::<Mounts>()[0].value[0].id;
    let scan = cluster.commit(|context, _| {
        let txn = Txn::default();
        let response = due_passwords(context, mount, None)?;
        Ok::<_, RequestError>(Plan { txn, response })
    });

    scan.unwrap()
}

/// Returns the passwords that are due for rotation.
pub(super) fn due_now(cluster: &mut TestCluster) -> Vec<RotationTarget> {
    let due = scan(cluster).due;
    due.into_iter().flat_map(|due| due.targets).collect()
}

pub(super) fn begin(cluster: &mut TestCluster, target: &RotationTarget) -> Rotation {
    let result = cluster.commit(|context, random| {
        let (txn, response) = begin_rotation(context, target, random)?.unwrap();
        Ok::<_, RequestError>(Plan { txn, response })
    });
    result.unwrap()
}

/// Records the outcome of the attempt that started now.
pub(super) fn finish(
    cluster: &mut TestCluster,
    target: &RotationTarget,
    outcome: RotationOutcome,
) -> RotationStatus {
    let finished = cluster.commit(|context, random| {
        let attempt = FinishedAttempt {
            target,
            started_at: context.now,
            outcome,
            error: (outcome != RotationOutcome::Changed).then_some("no privilege"),
        };
        let (txn, response) = finish_rotation(context, attempt, random)?.unwrap();
        Ok::<_, RequestError>(Plan { txn, response })
    });

    finished.unwrap()
}

#[test]
fn a_closing_namespace_only_resolves_interrupted_root_rotations() {
    let mut cluster = with_database(TestCluster::in_tenant(1));
    let role = json!({"db_name": "pg", "username": "report", "rotation_period": "1h"});
    cluster.write("db/static-roles/other", role).unwrap();
    cluster.write("db/rotate-root/pg", json!({})).unwrap();

    cluster.now = cluster.now.saturating_add_ms(3_600_000);
    assert_eq!(due_now(&mut cluster).len(), 2);

    let mut row = cluster.rows::<Namespaces>().remove(0);
    row.value.closing = true;
    let closed = cluster.commit(|context, random| {
        let mut txn = Txn::default();
        txn.update(context.view.barrier(), &row, random)?;
        Ok::<_, RequestError>(Plan { txn, response: () })
    });
    closed.unwrap();

    let due = due_now(&mut cluster);
    assert_eq!(due.len(), 1);
    assert!(begin(&mut cluster, &due[0]).call.operation == DatabaseOperation::LogIn);

    finish(&mut cluster, &due[0], RotationOutcome::Changed);
    cluster
        .write("db/config/pg", json!({"username": "other"}))
        .unwrap();
}

/// The new password must be kept while the outcome of an attempt is unknown.
#[test]
fn both_root_passwords_are_kept_until_one_is_verified() {
    let mut cluster = database_cluster();
    assert_eq!(
        reason(cluster.write("db/rotate-root/none", json!({}))),
        "INVALID_ARGUMENT"
    );
    cluster.write("db/rotate-root/pg", json!({})).unwrap();
    // An attempt is in progress.
    let again = cluster.write("db/rotate-root/pg", json!({}));
    assert_eq!(reason(again), "ROTATION_PENDING");
    let plugin = "postgresql-database-plugin";
    let new_password_config = json!({"plugin_name": plugin, "password": "other"});
    let rejected = cluster.write("db/config/pg", new_password_config.clone());
    assert_eq!(reason(rejected), "ROTATION_PENDING");
    assert!(due_now(&mut cluster).is_empty());
    // The attempt times out with an unknown outcome.
    cluster.now = cluster.now.saturating_add_ms(20_000);
    let due = due_now(&mut cluster);
    assert!(due[0].is_root && due[0].name == "pg", "{due:?}");
    let other = json!({"plugin_name": plugin, "username": "other"});
    let rejected = cluster.write("db/config/pg", other).unwrap_err();
    assert!(rejected.to_string().starts_with("username: "), "{rejected}");
    let rotation = begin(&mut cluster, &due[0]);
    let probes = rotation.probes.unwrap();
    assert_eq!(probes.old.password.expose(), "canary");
    assert!(probes.new.password != probes.old.password);
    assert!(rotation.call.operation == DatabaseOperation::LogIn);
    assert!(rotation.call.server.next_password.as_ref() == Some(&probes.new.password));
    finish(&mut cluster, &due[0], RotationOutcome::Changed);
    cluster.write("db/rotate-root/pg", json!({})).unwrap();
    cluster.now = cluster.now.saturating_add_ms(20_000);
    let rotation = begin(&mut cluster, &due[0]);
    assert!(rotation.probes.unwrap().old.password == probes.new.password);
    // An operator sets another password manually and updates the connection.
    cluster.now = cluster.now.saturating_add_ms(20_000);
    cluster.write("db/config/pg", new_password_config).unwrap();
    assert!(due_now(&mut cluster).is_empty());
}

#[test]
fn static_role_stores_and_rotates_password() {
    let mut cluster = database_cluster();
    let role = json!({"db_name": "pg", "username": "report", "rotation_period": "1h"});
    for (change, field) in [
        (json!({"db_name": ""}), "db_name"),
        (json!({"username": ""}), "username"),
        (json!({"rotation_period": 4}), "rotation_period"),
    ] {
        let mut role = role.clone();
        role.as_object_mut()
            .unwrap()
            .extend(change.as_object().unwrap().clone());
        let rejected = cluster.write("db/static-roles/other", role).unwrap_err();
        assert!(rejected.to_string().starts_with(field), "{rejected}");
    }
    assert_eq!(
        reason(cluster.write("db/static-roles/app", role.clone())),
        "INVALID_ARGUMENT"
    );
    cluster
        .write("db/static-roles/other", role.clone())
        .unwrap();
    assert_eq!(
        reason(cluster.read("db/static-creds/other")),
        "ROTATION_PENDING"
    );
    let same_name_role = json!({"db_name": "pg", "creation_statements": CREATION});
    assert_eq!(
        reason(cluster.write("db/roles/other", same_name_role)),
        "INVALID_ARGUMENT"
    );
    let target = RotationTarget {
        mount: cluster.rows::<Mounts>()[0].value[0].id,
        is_root: false,
        name: "other".to_owned(),
    };
    // The role is deleted if its first rotation changed nothing.
    finish(&mut cluster, &target, RotationOutcome::NotApplied);
    assert_eq!(
        reason(cluster.read("db/static-roles/other")),
        "SECRET_NOT_FOUND"
    );
    cluster.write("db/static-roles/other", role).unwrap();
    finish(&mut cluster, &target, RotationOutcome::Changed);
    let first = cluster.read("db/static-creds/other").unwrap();
    assert_eq!(
        (&first["username"], &first["ttl"]),
        (&json!("report"), &json!(3600))
    );
    assert!(due_now(&mut cluster).is_empty());
    cluster.now = cluster.now.saturating_add_ms(3_600_000);
    assert_eq!(due_now(&mut cluster), std::slice::from_ref(&target));
    begin(&mut cluster, &target);
    // The old password is served until the new one is confirmed.
    assert_eq!(
        cluster.read("db/static-creds/other").unwrap()["password"],
        first["password"]
    );
    finish(&mut cluster, &target, RotationOutcome::NotApplied);
    assert!(due_now(&mut cluster).is_empty());
    cluster.now = cluster.now.saturating_add_ms(10_000);
    begin(&mut cluster, &target);
    finish(&mut cluster, &target, RotationOutcome::Changed);
    let second = cluster.read("db/static-creds/other").unwrap();
    assert!(second["password"] != first["password"] && second["ttl"] == 3600);
    let data = cluster.read("db/static-roles/other").unwrap();
    assert!(data["last_vault_rotation"].is_string() && data.get("password").is_none());
}

/// A static role cannot be moved to another connection, or manage the connection's own user.
#[test]
fn static_role_is_restricted_by_its_connection() {
    let mut cluster = database_cluster();
    let role = json!({"db_name": "pg", "username": "report", "rotation_period": "1h"});
    let with = |field: &str, value: &str| {
        let mut role = role.clone();
        role[field] = json!(value);
        role
    };
    for username in ["admin", "x\" SUPERUSER; --", "x'"] {
        let rejected = cluster.write("db/static-roles/other", with("username", username));
        let rejected = rejected.unwrap_err().to_string();
        assert!(rejected.starts_with("username: "), "{rejected}");
    }
    cluster
        .write("db/static-roles/other", role.clone())
        .unwrap();
    let target = RotationTarget {
        mount: cluster.rows::<Mounts>()[0].value[0].id,
        is_root: false,
        name: "other".to_owned(),
    };
    // A role cannot be deleted while a rotation is in progress.
    let rejected = cluster.request("db/static-roles/other", TestRequest::Delete);
    assert_eq!(reason(rejected), "ROTATION_PENDING");
    finish(&mut cluster, &target, RotationOutcome::Changed);
    let rejected = cluster.write("db/static-roles/other", with("db_name", "second"));
    let rejected = rejected.unwrap_err().to_string();
    assert!(rejected.starts_with("db_name: "), "{rejected}");
    // A periodic rotation checks `allowed_roles` again.
    let plugin = "postgresql-database-plugin";
    let restricted = json!({"plugin_name": plugin, "allowed_roles": "app"});
    cluster.write("db/config/pg", restricted).unwrap();
    cluster.now = cluster.now.saturating_add_ms(3_600_000);
    let result = cluster.commit(|context, random| {
        begin_rotation(context, &target, random)?;
        let txn = Txn::default();
        Ok::<_, RequestError>(Plan { txn, response: () })
    });
    assert_eq!(reason(result), "ROLE_NOT_ALLOWED");
    cluster.delete("db/static-roles/other").unwrap();
}

/// Recording a stale outcome could discard a password that is in effect.
#[test]
fn stale_rotation_outcome_is_ignored() {
    let mut cluster = database_cluster();
    cluster.write("db/rotate-root/pg", json!({})).unwrap();
    let first = cluster.now;
    let rejected = cluster.request("db/config/pg", TestRequest::Delete);
    assert_eq!(reason(rejected), "ROTATION_PENDING");
    let moved = json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": "postgresql://{{username}}:{{password}}@new/app",
    });
    let rejected = cluster.write("db/config/pg", moved);
    assert_eq!(reason(rejected), "ROTATION_PENDING");
    let finish_stale = |cluster: &mut TestCluster, target: &RotationTarget| {
        let recorded = cluster.commit(|context, random| {
            let attempt = FinishedAttempt {
                target,
                started_at: first,
                outcome: RotationOutcome::Unchanged,
                error: None,
            };
            let txn = finish_rotation(context, attempt, random)?.map(|(txn, _)| txn);
            let response = txn.is_some();
            let txn = txn.unwrap_or_default();
            Ok::<_, RequestError>(Plan { txn, response })
        });
        recorded.unwrap()
    };
    cluster.now = cluster.now.saturating_add_ms(20_000);
    let target = due_now(&mut cluster).remove(0);
    assert!(
        !finish_stale(&mut cluster, &target),
        "the attempt has timed out"
    );
    let next = begin(&mut cluster, &target).call.server.next_password;
    assert!(
        !finish_stale(&mut cluster, &target),
        "another attempt has started"
    );
    finish(&mut cluster, &target, RotationOutcome::Unknown);
    cluster.now = cluster.now.saturating_add_ms(20_000);
    assert!(begin(&mut cluster, &target).call.server.next_password == next);
}

#[test]
fn generated_passwords_follow_policy() {
    let mut cluster = database_cluster();
    let policy = json!({"policy": r#"length = 8 rule "charset" { charset = "01" }"#});
    let plugin = "postgresql-database-plugin";
    let change = json!({"plugin_name": plugin, "password_policy": "short"});
    cluster.write("db/config/pg", change).unwrap();
    assert_eq!(reason(creds(&mut cluster, "app")), "INVALID_ARGUMENT");
    cluster
        .write("sys/policies/password/short", policy.clone())
        .unwrap();
    assert_eq!(cluster.list("sys/policies/password").unwrap(), ["short"]);
    assert_eq!(cluster.read("sys/policies/password/short").unwrap(), policy);
    let is_short = |password: &Value| {
        let password = password.as_str().unwrap();
        password.len() == 8 && password.bytes().all(|byte| b"01".contains(&byte))
    };
    let generated = cluster
        .read("sys/policies/password/short/generate")
        .unwrap();
    assert!(is_short(&generated["password"]), "{generated}");
    let user = reply_json(creds(&mut cluster, "app").unwrap());
    assert!(is_short(&user["password"]), "{user}");
    // A role can override the connection's policy.
    let long = json!({"policy": r#"length = 30 rule "charset" { charset = "abc" }"#});
    cluster.write("sys/policies/password/long", long).unwrap();
    let role_config = json!({"credential_config": {"password_policy": "long"}});
    cluster.write("db/roles/app", role_config.clone()).unwrap();
    let role = cluster.read("db/roles/app").unwrap();
    assert_eq!(role["credential_config"], role_config["credential_config"]);
    let user = reply_json(creds(&mut cluster, "app").unwrap());
    assert_eq!(user["password"].as_str().map(str::len), Some(30));
    cluster.delete("sys/policies/password/long").unwrap();
    assert_eq!(reason(creds(&mut cluster, "app")), "INVALID_ARGUMENT");
}
