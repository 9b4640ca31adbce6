//! Adopted passwords, and roles that rotate only on request.

use super::*;
use crate::database::DatabaseOutcome;

fn adoption(password: &str) -> Value {
    json!({
        "skip_import_rotation": true,
        "password": password,
        "rotation_period": "1h",
        "disable_automated_rotation": true,
    })
}

fn adopted() -> Fixture {
    let mut role = Fixture::empty();
    role.write(adoption("canary")).unwrap();

    role
}

#[test]
fn adoption_serves_the_password_without_contacting_the_database() {
    let mut role = Fixture::empty();
    role.cluster.database = DatabaseOutcome::Unreachable("no route".to_owned());

    assert_eq!(role.write(adoption("canary")).unwrap().warnings, [""; 0]);

    assert_eq!(role.credentials()["password"], "canary");
    assert_eq!(role.read()["password_adopted"], true);
    assert!(!role.read().to_string().contains("canary"));
}

#[test]
fn a_password_implies_adoption() {
    let mut role = Fixture::empty();

    role.write(json!({"password": "canary", "rotation_period": "1h"}))
        .unwrap();

    assert_eq!(role.credentials()["password"], "canary");
    assert_eq!(role.read()["skip_import_rotation"], true);
}

#[test]
fn a_policy_that_forbids_adoption_also_forbids_an_implied_one() {
    for (constraint, is_allowed) in [
        ("denied_parameters = { skip_import_rotation = [] }", false),
        (
            "denied_parameters = { skip_import_rotation = [true] }",
            false,
        ),
        (
            r#"allowed_parameters = { skip_import_rotation = [false], "*" = [] }"#,
            false,
        ),
        (
            "allowed_parameters = { db_name = [], username = [], password = [], rotation_period = [] }",
            false,
        ),
        (r#"required_parameters = ["password"]"#, true),
    ] {
        let Fixture { mut cluster, .. } = Fixture::empty();
        let rule = format!("capabilities = [\"create\"]\n{constraint}");
        cluster.write_policy("maker", &format!("path \"{ROLE}\" {{ {rule} }}"));
        let token = cluster.child();

        let body = br#"{"db_name":"pg","username":"blue","password":"x","rotation_period":"1h"}"#;
        let result = cluster.request_as(&token, ROLE, TestRequest::Write(body));

        assert_eq!(result.is_ok(), is_allowed, "{constraint}");
    }
}

#[test]
fn an_invalid_adoption_creates_nothing() {
    for (field, value, expected) in [
        ("password", json!(""), "password: is required"),
        (
            "password",
            json!("x".repeat(4_097)),
            "password: must be at most",
        ),
        (
            "skip_import_rotation",
            json!(false),
            "skip_import_rotation: must",
        ),
        ("username", json!("admin"), "username: is the connection's"),
        ("username", json!("x'"), "username: a name must"),
    ] {
        let mut fields = adoption("canary");
        fields[field] = value;

        Fixture::empty().assert_rejects(fields, expected);
    }
}

#[test]
fn the_connection_must_allow_the_role() {
    let mut role = Fixture::empty();
    role.cluster
        .write("db/config/pg", json!({"allowed_roles": "app"}))
        .unwrap();

    role.assert_rejects(adoption("canary"), "the role is not in");
}

#[test]
fn a_manual_role_has_no_ttl_and_is_never_due() {
    let mut role = adopted();

    role.wait(2 * HOUR);

    assert_eq!(role.credentials().get("ttl"), None);
    assert_eq!(role.read().get("next_vault_rotation"), None);
    assert!(!role.is_due());
    assert!(!role.is_reported());
}

#[test]
fn a_manual_role_needs_a_period_only_to_enable_rotation() {
    let mut role = Fixture::rotated(json!({"disable_automated_rotation": true}));

    assert_eq!(role.credentials().get("rotation_period"), None);
    role.assert_rejects(
        json!({"disable_automated_rotation": false}),
        "rotation_period: ",
    );
}

#[test]
fn enabling_rotation_warns_if_the_period_has_elapsed() {
    for (age, is_due) in [(HOUR - 1, false), (HOUR, true)] {
        let mut role = adopted();
        role.wait(age);

        let reply = role.write(json!({"disable_automated_rotation": false}));

        assert_eq!(reply.unwrap().warnings.len(), usize::from(is_due));
        assert_eq!(role.is_due(), is_due);
    }
}

#[test]
fn disabling_rotation_ends_retries_unless_an_attempt_may_have_taken_effect() {
    for (outcome, is_due) in [
        (RotationOutcome::NotApplied, false),
        (RotationOutcome::Pending, true),
    ] {
        let mut role = Fixture::rotated(json!({"rotation_period": "1h"}));
        role.wait(HOUR);
        role.rotate_due(outcome);

        role.write(json!({"disable_automated_rotation": true}))
            .unwrap();
        role.wait(ATTEMPT);

        assert_eq!(role.is_due(), is_due, "{outcome:?}");
        assert_eq!(
            role.credentials().get("ttl").is_some(),
            is_due,
            "{outcome:?}"
        );
    }
}

#[test]
fn a_corrected_password_is_a_new_version_even_in_the_same_millisecond() {
    let mut role = adopted();
    let first = role.credentials();

    role.write(json!({"password": "second"})).unwrap();

    let second = role.credentials();
    assert_eq!(second["password"], "second");
    assert_ne!(second["last_vault_rotation"], first["last_vault_rotation"]);
}

#[test]
fn an_identical_password_changes_nothing() {
    let mut role = adopted();
    let before = role.credentials();

    role.wait(MINUTE);
    role.write(adoption("canary")).unwrap();

    assert_eq!(role.credentials(), before);
}

#[test]
fn a_password_is_ignored_once_a_rotation_may_have_taken_effect() {
    for (outcome, is_ignored) in [
        (RotationOutcome::NotApplied, false),
        (RotationOutcome::Pending, true),
        (RotationOutcome::Changed, true),
    ] {
        let mut role = adopted();
        role.rotate(outcome);
        assert_eq!(
            role.read().get("password_adopted").is_none(),
            is_ignored,
            "{outcome:?}"
        );

        let warnings = role.write(adoption("second")).unwrap().warnings;

        assert_eq!(warnings.len(), usize::from(is_ignored), "{outcome:?}");
        assert_eq!(
            role.credentials()["password"] != "second",
            is_ignored,
            "{outcome:?}"
        );
    }
}

#[test]
fn an_existing_role_cannot_adopt_a_password() {
    let mut role = Fixture::rotated(json!({"rotation_period": "1h"}));

    assert_eq!(role.write(adoption("canary")).unwrap().warnings.len(), 1);

    assert_ne!(role.credentials()["password"], "canary");
}

#[test]
fn a_final_line_break_causes_a_warning() {
    let warnings = Fixture::empty()
        .write(adoption("canary\n"))
        .unwrap()
        .warnings;

    assert!(warnings[0].contains("line break"), "{warnings:?}");
}
