use super::*;
use crate::secrets::database::static_role::StaticRole;

const TAKEN: &str = "the static role \"first\" already rotates";

/// Returns a cluster whose role `first` has the users `red` and `green`. The connection `twin` leads
/// to another database on the server of `pg`, and `far` to another server.
fn fixture() -> Fixture {
    let mut fixture = Fixture::empty();
    for (name, host) in [("pg", "db"), ("twin", "db"), ("far", "far")] {
        let connection = json!({
            "plugin_name": "postgresql-database-plugin",
            "connection_url": format!("postgresql://{host}/{name}"),
            "allowed_roles": "*",
        });
        let path = format!("db/config/{name}");
        fixture.cluster.write(&path, connection).unwrap();
    }

    let mut first = adopting("pg", "red");
    first["alternate_username"] = json!("green");
    let path = "db/static-roles/first";
    fixture.cluster.write(path, first).unwrap();
    fixture
}

fn adopting(connection: &str, user: &str) -> Value {
    json!({"db_name": connection, "username": user, "password": "p", "rotation_period": "1h"})
}

#[test]
fn a_user_cannot_get_a_second_role() {
    let mut role = fixture();
    for user in ["red", "green", "RED"] {
        let rotating = json!({"username": user, "rotation_period": "1h"});
        role.assert_rejects(rotating, &format!("username: {TAKEN}"));
    }

    let second = json!({"alternate_username": "red", "rotation_period": "1h"});
    role.assert_rejects(second.clone(), &format!("alternate_username: {TAKEN}"));
    role.write(adopting("pg", "blue")).unwrap();
    role.assert_rejects(second.clone(), &format!("alternate_username: {TAKEN}"));

    role.cluster.delete("db/static-roles/first").unwrap();
    role.write(second).unwrap();
}

#[test]
fn a_name_is_one_user_only_on_one_server() {
    let mut cluster = fixture().cluster;

    let error = cluster.write(ROLE, adopting("twin", "red")).unwrap_err();
    assert!(error.message.contains(TAKEN), "{error}");
    cluster.write(ROLE, adopting("far", "red")).unwrap();
}

#[test]
fn a_roles_user_cannot_become_the_admin() {
    let mut cluster = fixture().cluster;
    let admin = json!({"username": "green"});

    for path in ["db/config/pg", "db/config/twin"] {
        let error = cluster.write(path, admin.clone()).unwrap_err();
        assert!(error.message.contains("static role \"first\""), "{error}");
    }
    cluster.write("db/config/far", admin).unwrap();

    cluster
        .write("db/config/twin", json!({"username": "blue"}))
        .unwrap();
    let error = cluster.write(ROLE, adopting("pg", "blue")).unwrap_err();
    assert!(
        error.message.contains("admin of the connection \"twin\""),
        "{error}"
    );
}

#[test]
fn stored_roles_that_share_a_user_keep_working() {
    let mut role = fixture();
    let shared = StaticRole {
        db_name: "pg".to_owned(),
        username: "red".to_owned(),
        password: "p".to_owned(),
        rotation_period: HOUR,
        ..StaticRole::default()
    };
    let mount = role.target.mount;
    let stored = role.cluster.commit(|context, random| {
        let mut txn = Default::default();
        crate::records::write(context, (mount, "other".into()), &shared, &mut txn, random)?;
        Ok::<_, RequestError>(tenure_core::token::Plan { txn, response: () })
    });
    stored.unwrap();

    let longer = json!({"username": "red", "rotation_period": "2h"});
    role.write(longer).unwrap();
    role.rotate(RotationOutcome::Changed);
    assert_ne!(role.credentials()["password"], "p");
}
