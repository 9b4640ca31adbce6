//! Static database roles. They adopt their passwords, so no database is needed.

use super::{APPLY, PASSWORD, assert_contains};
use crate::dev_server::DevServer;

const MANUAL: &str = "rotation_period = \"24h\"\n disable_automated_rotation = true";
const SCHEDULE: &str = "rotation_schedule = \"0 3 1 1 *\"\n rotation_window = \"2h\"";

fn config(fields: &str) -> String {
    format!(
        r#"secrets "db" {{ type = "database" }}
        resource "db/config/main" {{
          plugin_name       = "postgresql-database-plugin"
          connection_url    = "postgresql://127.0.0.1:1/orders"
          allowed_roles     = "*"
          verify_connection = false
        }}
        resource "db/static-roles/app" {{
          db_name              = "main"
          username             = "blue"
          skip_import_rotation = true
          password             = {{ file = "password" }}
          {fields}
        }}"#
    )
}

fn two_users(user: &str) -> String {
    config(&format!("{MANUAL}\n alternate_username = \"{user}\""))
}

#[test]
fn an_adoption_has_no_side_effect_and_prints_no_password() {
    let server = DevServer::start_empty();

    let plan = server.plan("", &config(MANUAL));
    assert!(!plan.contains("rotated at once"), "{plan}");
    assert_contains(&plan, &["password is not verified"]);

    let applied = server.apply("", &config(MANUAL));
    assert!(!applied.contains(PASSWORD), "{applied}");
    assert_eq!(server.read("db/static-creds/app")["password"], PASSWORD);
}

#[test]
fn a_period_and_a_schedule_replace_each_other() {
    let server = DevServer::start_empty();

    for (fields, window) in [(MANUAL, None), (SCHEDULE, Some(7_200)), (MANUAL, None)] {
        server.apply("", &config(fields));

        let role = server.read("db/static-roles/app");
        assert_eq!(role["rotation_window"].as_u64(), window);
    }
}

#[test]
fn a_plan_warns_that_enabling_rotation_can_rotate_at_once() {
    let server = DevServer::start_empty();
    server.apply("", &config(MANUAL));

    let plan = server.plan("", &config("rotation_period = \"24h\""));

    assert_contains(&plan, &["rotated at once"]);
}

#[test]
fn an_invalid_schedule_fails_the_plan() {
    let server = DevServer::start_empty();
    server.write(
        "config/main.hcl",
        &config("rotation_schedule = \"0 0 30 2 *\""),
    );

    server.assert_fails("tenure plan config", 1, "rotation_schedule: never occurs");
}

#[test]
fn a_password_implies_adoption() {
    let server = DevServer::start_empty();
    let config = config(MANUAL).replace("skip_import_rotation", "#");

    assert_contains(&server.plan("", &config), &["its password is not verified"]);

    server.apply("", &config);
}

#[test]
fn a_second_user_is_a_gain_and_cannot_change() {
    let server = DevServer::start_empty();
    server.apply("", &config(MANUAL));

    assert_contains(
        &server.plan("", &two_users("green")),
        &["a second database user"],
    );
    server.apply("", &two_users("green"));

    for changed in [two_users("red"), config(MANUAL)] {
        server.write("config/main.hcl", &changed);
        server.assert_fails(
            "tenure plan config",
            1,
            "alternate_username: cannot be changed",
        );
    }
}

#[test]
fn an_export_refers_to_the_password_and_reproduces_the_role() {
    let (source, target) = (DevServer::start_empty(), DevServer::start_empty());
    source.apply(
        "",
        &config(&format!("{SCHEDULE}\n alternate_username = \"green\"")),
    );

    let exported = source.export();
    assert!(!exported.contains(PASSWORD), "{exported}");
    assert_eq!(source.run("tenure plan out"), "No changes.\n");

    // The exported connection would be verified, so create it without a database first.
    let original = config("");
    let (connection, _) = original.split_once("resource \"db/static-roles").unwrap();
    target.apply("", connection);

    target.write("config/main.hcl", &exported);
    target.write("secrets/db/static-roles/app/password", PASSWORD);
    target.run(&format!("{APPLY} config"));

    assert_eq!(target.export(), exported);
    assert_eq!(target.read("db/static-creds/app")["password"], PASSWORD);
}
