//! Tests of database roles, connections and the calls that they plan. `tests/e2e/database` tests
//! against a real PostgreSQL server.

use tenure_core::{
    lease::credential,
    refusal::Refusal,
    state::{CredentialQueue, Credentials, Leases, Mounts, Stage, Txn},
    token::Plan,
};

use super::*;
use crate::{
    EndedCredential, begin_rotation, due_passwords, end_of, finish_rotation,
    follow_up::{PasswordOf, Rotation, RotationOutcome},
    postgres::PostgresAnswer,
    question::{Answer, Answers},
    renew_credential,
    testing::*,
};

const CREATION: &str = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'";

pub(super) fn world() -> TestCluster {
    let mut world = TestCluster::new(1);
    world.mount("db", &BACKEND);
    let connection = json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": "postgresql://{{username}}:{{password}}@db/app",
        "username": "admin",
        "password": "canary",
        "allowed_roles": "app,other",
    });
    world.write("db/config/pg", connection).unwrap();
    let role = json!({
        "db_name": "pg",
        "creation_statements": CREATION,
        "revocation_statements": ["SELECT 1, 2"],
        "default_ttl": "10m",
        "max_ttl": 1800,
    });
    world.write("db/roles/app", role).unwrap();
    world
}

fn creds(world: &mut TestCluster, role: &str) -> Result<Reply, Refusal> {
    world.ask(&format!("db/creds/{role}"), TestRequest::Read(&[]))
}

#[test]
fn a_connection_is_shown_without_its_password() {
    let mut world = world();
    let shown = world.read("db/config/pg").unwrap();
    assert_eq!(shown["allowed_roles"], json!(["app", "other"]));
    assert_eq!(shown["connection_details"]["username"], "admin");
    assert!(!shown.to_string().contains("canary"), "{shown}");
    // Omitted fields keep their values.
    let change = json!({"plugin_name": "postgresql-database-plugin", "username": "root"});
    world.write("db/config/pg", change.clone()).unwrap();
    let shown = world.read("db/config/pg").unwrap();
    assert_eq!(shown["allowed_roles"], json!(["app", "other"]));
    assert_eq!(world.list("db/config").unwrap(), ["pg"]);
    // If the login fails, nothing is written.
    world.database = PostgresAnswer::Refused("wrong password".to_owned());
    let refused = world.write("db/config/new", change.clone());
    assert_eq!(
        refused.unwrap_err().to_string(),
        "connection_url: this field is required"
    );
    let mut new = change;
    new["connection_url"] = json!("postgresql://db");
    let refused = world.write("db/config/new", new.clone()).unwrap_err();
    assert!(refused.to_string().ends_with("wrong password"), "{refused}");
    assert_eq!(world.list("db/config").unwrap(), ["pg"]);
    new["verify_connection"] = json!(false);
    world.write("db/config/new", new).unwrap();
    world.delete("db/config/new").unwrap();
    assert_eq!(reason(world.read("db/config/new")), "SECRET_NOT_FOUND");
}

#[test]
fn a_role_is_kept_as_it_was_given() {
    let mut world = world();
    let role = world.read("db/roles/app").unwrap();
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
        let refused = world.write("db/roles/app", change).unwrap_err();
        assert!(
            refused.to_string().starts_with(&format!("{field}: ")),
            "{refused}"
        );
    }
    world.delete("db/roles/app").unwrap();
    assert_eq!(reason(world.read("db/roles/app")), "SECRET_NOT_FOUND");
}

#[test]
fn a_user_is_made_on_a_lease() {
    let mut world = world();
    let reply = creds(&mut world, "app").unwrap();
    let lease = reply.lease.clone().unwrap();
    assert!(
        lease.id.text().starts_with("db/creds/app/"),
        "{}",
        lease.id.text()
    );
    assert_eq!(lease.ttl.map(Ttl::as_seconds), Some(600));
    let user = shown(reply);
    let name = user["username"].as_str().unwrap();
    assert!(name.starts_with("v-root-app-"), "{name}");
    // The lease is short until the user's creation is confirmed.
    let row = &world.rows::<Leases>()[0];
    assert!(row.value.is_issuing() && row.value.payload.expose().is_empty());
    let left = row.value.expires.remaining(world.now).as_seconds();
    assert!(left <= 20, "{left}");
    // Revocation does not need the role.
    world.delete("db/roles/app").unwrap();
    let record = world.rows::<Credentials>()[0].value.clone();
    let ended = world.commit(|context, _| {
        let EndedCredential::Postgres(server, user) = end_of(context, &record)? else {
            panic!("expected a PostgreSQL user");
        };
        assert_eq!(server.username, "admin");
        let txn = Default::default();
        Ok::<_, Refusal>(Plan {
            txn,
            response: user,
        })
    });
    let ended = ended.unwrap();
    assert_eq!(
        (ended.name.as_str(), ended.texts),
        (name, vec!["SELECT 1, 2".to_owned()])
    );
    // It does need the connection, which therefore cannot be deleted or pointed at another
    // database.
    let refused = world.ask("db/config/pg", TestRequest::Delete);
    assert_eq!(reason(refused), "CONNECTION_IN_USE");
    let mut moved = json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": "postgresql://{{username}}:{{password}}@new/app",
    });
    let refused = world.write("db/config/pg", moved.clone());
    assert_eq!(reason(refused), "CONNECTION_IN_USE");
    moved["same_database"] = json!(true);
    world.write("db/config/pg", moved).unwrap();
}

/// Near the lease's maximum TTL, a renewal requests a shorter TTL each time it is planned again.
#[test]
fn a_user_with_more_time_than_is_left_has_enough() {
    let mut world = world();
    creds(&mut world, "app").unwrap();
    let record = world.rows::<Credentials>()[0].value.clone();
    let mut answers = Answers::default();
    let renew = |world: &mut TestCluster, answers: &Answers, seconds| {
        let ttl = Ttl::from_seconds(seconds).unwrap();
        world.commit(|context, _| {
            renew_credential(context, &record, ttl, answers)?;
            let txn = Default::default();
            Ok::<_, Refusal>(Plan { txn, response: () })
        })
    };
    assert_eq!(reason(renew(&mut world, &answers, 60)), "UNANSWERED");
    let question = answers.take_open().unwrap();
    answers.add(question, Answer::Postgres(PostgresAnswer::Done));
    renew(&mut world, &answers, 59).unwrap();
    assert_eq!(reason(renew(&mut world, &answers, 61)), "UNANSWERED");
}

#[test]
fn who_gets_no_user_leaves_nothing() {
    let mut world = world();
    let other = json!({"db_name": "pg", "creation_statements": CREATION});
    world.write("db/roles/third", other.clone()).unwrap();
    let lost = json!({"db_name": "none", "creation_statements": CREATION});
    world.write("db/roles/other", lost).unwrap();
    let reasons = ["none", "third", "other"].map(|role| reason(creds(&mut world, role)));
    assert_eq!(
        reasons,
        ["INVALID_ARGUMENT", "ROLE_NOT_ALLOWED", "INVALID_ARGUMENT"]
    );
    world.database = PostgresAnswer::Unreachable("no route".to_owned());
    assert_eq!(reason(creds(&mut world, "app")), "SYSTEM_UNREACHABLE");
    assert!(world.rows::<Leases>().is_empty() && world.rows::<Credentials>().is_empty());
}

#[test]
fn a_credential_that_nobody_confirms_is_put_where_it_ends() {
    let mut world = world();
    creds(&mut world, "app").unwrap();
    let key = world.rows::<Leases>()[0].key.clone();
    let stages = |world: &TestCluster| {
        let rows = world.rows::<CredentialQueue>();
        rows.iter().map(|row| row.key.stage).collect::<Vec<_>>()
    };
    assert_eq!(stages(&world), [Stage::Live]);
    let abandoned = world.commit(|context, random| {
        let txn = credential::abandon(context, &key, credential::Made::Maybe, random)?;
        Ok::<_, Refusal>(Plan { txn, response: () })
    });
    abandoned.unwrap();
    assert_eq!(stages(&world), [Stage::Revoked]);
    assert!(world.rows::<Leases>().is_empty());
    assert_eq!(world.rows::<Credentials>().len(), 1);
}

/// Returns the passwords that are due for rotation.
fn due_now(world: &mut TestCluster) -> Vec<PasswordOf> {
    let mount = world.rows::<Mounts>()[0].value[0].id;
    let due = world.commit(|context, _| {
        let txn = Txn::default();
        let (response, _) = due_passwords(context, mount, None)?;
        Ok::<_, Refusal>(Plan { txn, response })
    });
    due.unwrap().into_iter().flat_map(|due| due.of).collect()
}

fn begin(world: &mut TestCluster, of: &PasswordOf) -> Rotation {
    let begun = world.commit(|context, random| {
        let (txn, response) = begin_rotation(context, of, random)?.unwrap();
        Ok::<_, Refusal>(Plan { txn, response })
    });
    begun.unwrap()
}

fn finish(world: &mut TestCluster, of: &PasswordOf, outcome: RotationOutcome) {
    let finished = world.commit(|context, random| {
        let txn = finish_rotation(context, (of, context.now), outcome, random)?;
        let txn = txn.unwrap();
        Ok::<_, Refusal>(Plan { txn, response: () })
    });
    finished.unwrap();
}

/// The new password must be kept while the outcome of an attempt is unknown.
#[test]
fn the_password_of_a_connection_is_one_of_two_until_one_is_proven() {
    let mut world = world();
    assert_eq!(
        reason(world.write("db/rotate-root/none", json!({}))),
        "INVALID_ARGUMENT"
    );
    world.write("db/rotate-root/pg", json!({})).unwrap();
    // An attempt is in progress.
    let again = world.write("db/rotate-root/pg", json!({}));
    assert_eq!(reason(again), "ROTATION_PENDING");
    let plugin = "postgresql-database-plugin";
    let given = json!({"plugin_name": plugin, "password": "other"});
    let refused = world.write("db/config/pg", given.clone());
    assert_eq!(reason(refused), "ROTATION_PENDING");
    assert!(due_now(&mut world).is_empty());
    // The attempt times out with an unknown outcome.
    world.now = world.now.saturating_add_ms(20_000);
    let due = due_now(&mut world);
    assert!(due[0].is_root && due[0].name == "pg", "{due:?}");
    let other = json!({"plugin_name": plugin, "username": "other"});
    let refused = world.write("db/config/pg", other).unwrap_err();
    assert!(refused.to_string().starts_with("username: "), "{refused}");
    let rotation = begin(&mut world, &due[0]);
    let proofs = rotation.proofs.unwrap();
    assert_eq!(proofs.old.password.expose(), "canary");
    assert!(proofs.next.password != proofs.old.password);
    assert!(rotation.call.work == PostgresWork::LogIn);
    assert!(rotation.call.server.next_password.as_ref() == Some(&proofs.next.password));
    finish(&mut world, &due[0], RotationOutcome::Changed);
    world.write("db/rotate-root/pg", json!({})).unwrap();
    world.now = world.now.saturating_add_ms(20_000);
    let rotation = begin(&mut world, &due[0]);
    assert!(rotation.proofs.unwrap().old.password == proofs.next.password);
    // An operator sets another password manually and updates the connection.
    world.now = world.now.saturating_add_ms(20_000);
    world.write("db/config/pg", given).unwrap();
    assert!(due_now(&mut world).is_empty());
}

#[test]
fn a_static_role_keeps_the_password_of_a_user() {
    let mut world = world();
    let role = json!({"db_name": "pg", "username": "report", "rotation_period": "1h"});
    for (change, field) in [
        (json!({"db_name": ""}), "db_name"),
        (json!({"username": ""}), "username"),
        (json!({"rotation_period": 4}), "rotation_period"),
        (
            json!({"rotation_schedule": "0 * * * *"}),
            "rotation_schedule",
        ),
    ] {
        let mut role = role.clone();
        role.as_object_mut()
            .unwrap()
            .extend(change.as_object().unwrap().clone());
        let refused = world.write("db/static-roles/other", role).unwrap_err();
        assert!(refused.to_string().starts_with(field), "{refused}");
    }
    assert_eq!(
        reason(world.write("db/static-roles/app", role.clone())),
        "INVALID_ARGUMENT"
    );
    world.write("db/static-roles/other", role.clone()).unwrap();
    assert_eq!(
        reason(world.read("db/static-creds/other")),
        "ROTATION_PENDING"
    );
    let taken = json!({"db_name": "pg", "creation_statements": CREATION});
    assert_eq!(
        reason(world.write("db/roles/other", taken)),
        "INVALID_ARGUMENT"
    );
    let of = PasswordOf {
        mount: world.rows::<Mounts>()[0].value[0].id,
        is_root: false,
        name: "other".to_owned(),
    };
    // The role is deleted if its first rotation changed nothing.
    finish(&mut world, &of, RotationOutcome::Untouched);
    assert_eq!(
        reason(world.read("db/static-roles/other")),
        "SECRET_NOT_FOUND"
    );
    world.write("db/static-roles/other", role).unwrap();
    finish(&mut world, &of, RotationOutcome::Changed);
    let first = world.read("db/static-creds/other").unwrap();
    assert_eq!(
        (&first["username"], &first["ttl"]),
        (&json!("report"), &json!(3600))
    );
    assert!(due_now(&mut world).is_empty());
    world.now = world.now.saturating_add_ms(3_600_000);
    assert_eq!(due_now(&mut world), std::slice::from_ref(&of));
    begin(&mut world, &of);
    // The old password is served until the new one is confirmed.
    assert_eq!(
        world.read("db/static-creds/other").unwrap()["password"],
        first["password"]
    );
    finish(&mut world, &of, RotationOutcome::Untouched);
    assert!(due_now(&mut world).is_empty());
    world.now = world.now.saturating_add_ms(10_000);
    begin(&mut world, &of);
    finish(&mut world, &of, RotationOutcome::Changed);
    let second = world.read("db/static-creds/other").unwrap();
    assert!(second["password"] != first["password"] && second["ttl"] == 3600);
    let shown = world.read("db/static-roles/other").unwrap();
    assert!(shown["last_vault_rotation"].is_string() && shown.get("password").is_none());
}

/// A static role cannot be moved to another connection, or manage the connection's own user.
#[test]
fn a_static_role_has_no_more_rights_than_its_connection_gives() {
    let mut world = world();
    let role = json!({"db_name": "pg", "username": "report", "rotation_period": "1h"});
    let with = |field: &str, value: &str| {
        let mut role = role.clone();
        role[field] = json!(value);
        role
    };
    for username in ["admin", "x\" SUPERUSER; --", "x'"] {
        let refused = world.write("db/static-roles/other", with("username", username));
        let refused = refused.unwrap_err().to_string();
        assert!(refused.starts_with("username: "), "{refused}");
    }
    world.write("db/static-roles/other", role.clone()).unwrap();
    let of = PasswordOf {
        mount: world.rows::<Mounts>()[0].value[0].id,
        is_root: false,
        name: "other".to_owned(),
    };
    // A role cannot be deleted while a rotation is in progress.
    let refused = world.ask("db/static-roles/other", TestRequest::Delete);
    assert_eq!(reason(refused), "ROTATION_PENDING");
    finish(&mut world, &of, RotationOutcome::Changed);
    let refused = world.write("db/static-roles/other", with("db_name", "second"));
    let refused = refused.unwrap_err().to_string();
    assert!(refused.starts_with("db_name: "), "{refused}");
    // A periodic rotation checks `allowed_roles` again.
    let plugin = "postgresql-database-plugin";
    let closed = json!({"plugin_name": plugin, "allowed_roles": "app"});
    world.write("db/config/pg", closed).unwrap();
    world.now = world.now.saturating_add_ms(3_600_000);
    let begun = world.commit(|context, random| {
        begin_rotation(context, &of, random)?;
        let txn = Txn::default();
        Ok::<_, Refusal>(Plan { txn, response: () })
    });
    assert_eq!(reason(begun), "ROLE_NOT_ALLOWED");
    world.delete("db/static-roles/other").unwrap();
}

/// Recording a stale outcome could discard a password that is in effect.
#[test]
fn what_comes_of_an_attempt_is_noted_for_no_other_one() {
    let mut world = world();
    world.write("db/rotate-root/pg", json!({})).unwrap();
    let first = world.now;
    let refused = world.ask("db/config/pg", TestRequest::Delete);
    assert_eq!(reason(refused), "ROTATION_PENDING");
    let moved = json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": "postgresql://{{username}}:{{password}}@new/app",
    });
    let refused = world.write("db/config/pg", moved);
    assert_eq!(reason(refused), "ROTATION_PENDING");
    let late = |world: &mut TestCluster, of: &PasswordOf| {
        let noted = world.commit(|context, random| {
            let attempt = (of, first);
            let txn = finish_rotation(context, attempt, RotationOutcome::Unchanged, random)?;
            let response = txn.is_some();
            let txn = txn.unwrap_or_default();
            Ok::<_, Refusal>(Plan { txn, response })
        });
        noted.unwrap()
    };
    world.now = world.now.saturating_add_ms(20_000);
    let of = due_now(&mut world).remove(0);
    assert!(!late(&mut world, &of), "the attempt has timed out");
    let next = begin(&mut world, &of).call.server.next_password;
    assert!(!late(&mut world, &of), "another attempt has started");
    finish(&mut world, &of, RotationOutcome::Doubtful);
    world.now = world.now.saturating_add_ms(20_000);
    assert!(begin(&mut world, &of).call.server.next_password == next);
}

#[test]
fn passwords_are_drawn_as_their_policy_says() {
    let mut world = world();
    let policy = json!({"policy": r#"length = 8 rule "charset" { charset = "01" }"#});
    let plugin = "postgresql-database-plugin";
    let change = json!({"plugin_name": plugin, "password_policy": "short"});
    world.write("db/config/pg", change).unwrap();
    assert_eq!(reason(creds(&mut world, "app")), "INVALID_ARGUMENT");
    world
        .write("sys/policies/password/short", policy.clone())
        .unwrap();
    assert_eq!(world.list("sys/policies/password").unwrap(), ["short"]);
    assert_eq!(world.read("sys/policies/password/short").unwrap(), policy);
    let is_short = |password: &Value| {
        let password = password.as_str().unwrap();
        password.len() == 8 && password.bytes().all(|byte| b"01".contains(&byte))
    };
    let drawn = world.read("sys/policies/password/short/generate").unwrap();
    assert!(is_short(&drawn["password"]), "{drawn}");
    let user = shown(creds(&mut world, "app").unwrap());
    assert!(is_short(&user["password"]), "{user}");
    // A role can override the connection's policy.
    let long = json!({"policy": r#"length = 30 rule "charset" { charset = "abc" }"#});
    world.write("sys/policies/password/long", long).unwrap();
    let own = json!({"credential_config": {"password_policy": "long"}});
    world.write("db/roles/app", own.clone()).unwrap();
    let role = world.read("db/roles/app").unwrap();
    assert_eq!(role["credential_config"], own["credential_config"]);
    let user = shown(creds(&mut world, "app").unwrap());
    assert_eq!(user["password"].as_str().map(str::len), Some(30));
    world.delete("sys/policies/password/long").unwrap();
    assert_eq!(reason(creds(&mut world, "app")), "INVALID_ARGUMENT");
}
