//! Roles that alternate between two users.

use super::*;

fn alternating() -> Fixture {
    Fixture::rotated(json!({"alternate_username": "green", "rotation_period": "1h"}))
}

/// Returns the served user and password.
fn served(role: &mut Fixture) -> Value {
    let data = role.credentials();
    json!([data["username"], data["password"]])
}

/// Starts the rotation that is due, and returns the user and the password that it sets.
fn start(role: &mut Fixture) -> Value {
    let rotation = begin(&mut role.cluster, &role.target);
    let statements = rotation.call.operation.statements().unwrap();

    json!([
        statements.name,
        statements.password.as_ref().unwrap().expose()
    ])
}

#[test]
fn each_rotation_sets_the_other_user_and_then_serves_it() {
    let mut role = alternating();
    assert_eq!(served(&mut role)[0], "blue");

    for user in ["green", "blue", "green"] {
        role.wait(HOUR);
        let before = served(&mut role);

        let set = start(&mut role);
        assert_eq!(set[0], user);
        assert_eq!(served(&mut role), before);

        role.finish(RotationOutcome::Changed);
        assert_eq!(served(&mut role), set);
        assert_eq!(role.read()["current_username"], user);
    }
}

#[test]
fn no_failed_attempt_changes_the_served_credential() {
    let mut role = alternating();
    let before = served(&mut role);

    for outcome in [
        RotationOutcome::NotApplied,
        RotationOutcome::Pending,
        RotationOutcome::NotApplied,
    ] {
        role.wait(HOUR);
        assert_eq!(start(&mut role)[0], "green");

        role.finish(outcome);
        assert_eq!(served(&mut role), before);
        assert_eq!(role.credential_warnings(), [""; 0]);
    }
}

#[test]
fn an_interrupted_rotation_is_resumed_with_the_same_user() {
    let mut role = alternating();
    role.wait(HOUR);
    let first = start(&mut role);
    assert_eq!(
        role.finish(RotationOutcome::Pending),
        RotationStatus::SwitchPending
    );

    role.wait(ATTEMPT);

    assert_eq!(start(&mut role)[0], first[0]);
}

#[test]
fn an_interrupted_creation_sets_and_serves_the_first_user() {
    let mut role = Fixture::empty();
    role.write(json!({"alternate_username": "green", "disable_automated_rotation": true}))
        .unwrap();
    role.wait(ATTEMPT);

    let set = start(&mut role);
    role.finish(RotationOutcome::Changed);

    assert_eq!(set[0], "blue");
    assert_eq!(served(&mut role), set);
}

#[test]
fn an_adopted_password_survives_the_first_rotation() {
    let mut role = Fixture::empty();
    let fields = json!({
        "alternate_username": "green",
        "rotation_period": "1h",
        "skip_import_rotation": true,
        "password": "old",
    });
    role.write(fields).unwrap();
    role.wait(HOUR);

    assert_eq!(served(&mut role), json!(["blue", "old"]));
    assert_eq!(start(&mut role)[0], "green");
}

#[test]
fn a_requested_rotation_warns_that_the_previous_credential_works() {
    let warnings = alternating().request_rotation().unwrap().warnings;

    assert!(
        warnings[0].contains("serves green. The previous credential, of blue, works"),
        "{warnings:?}"
    );
}

#[test]
fn a_schedule_waits_ten_minutes_after_the_previous_rotation() {
    let fields = json!({"alternate_username": "green", "rotation_schedule": "0 3 * * *"});
    let mut role = Fixture::rotated(fields);
    role.wait(3 * HOUR - MINUTE);
    role.rotate(RotationOutcome::Changed);
    assert_eq!(role.credentials()["ttl"], 10 * MINUTE);

    role.wait(10 * MINUTE - 1);
    assert!(!role.is_due());
    assert!(!role.is_reported());

    role.wait(1);
    assert!(role.is_due());
}

#[test]
fn a_short_period_applies_with_a_warning() {
    let mut role = alternating();

    assert_eq!(
        role.write(json!({"rotation_period": 30}))
            .unwrap()
            .warnings
            .len(),
        1
    );

    assert_eq!(role.credentials()["ttl"], 30);
}

#[test]
fn a_second_user_can_be_added_but_not_during_a_rotation() {
    let second = json!({"alternate_username": "green"});
    let mut role = Fixture::rotated(json!({"rotation_period": "1h"}));
    role.rotate(RotationOutcome::Pending);
    role.wait(ATTEMPT);
    role.assert_rejects(second.clone(), "a password rotation is in progress");

    role.rotate_due(RotationOutcome::Changed);
    let before = served(&mut role);
    role.write(second).unwrap();
    assert_eq!(served(&mut role), before);

    role.rotate(RotationOutcome::Changed);
    assert_eq!(served(&mut role)[0], "green");
}

#[test]
fn the_second_user_has_the_checks_of_the_first() {
    for user in ["admin", "x\" SUPERUSER; --", "blue", "Blue"] {
        let mut role = Fixture::rotated(json!({"rotation_period": "1h"}));

        role.assert_rejects(json!({"alternate_username": user}), "alternate_username: ");
    }
}

#[test]
fn the_second_user_cannot_be_changed_or_removed() {
    for user in ["red", ""] {
        alternating().assert_rejects(
            json!({"alternate_username": user}),
            "alternate_username: cannot",
        );
    }
}

#[test]
fn statements_with_a_literal_user_are_rejected() {
    let literal = "ALTER ROLE blue PASSWORD '{{password}}'";

    for statements in [
        literal,
        &format!("{literal}; ALTER ROLE {{{{name}}}} LOGIN"),
    ] {
        alternating().assert_rejects(
            json!({"rotation_statements": statements}),
            "rotation_statements: ",
        );
    }
}

#[test]
fn a_policy_that_restricts_the_user_also_restricts_the_second_one() {
    for (rule, user, is_allowed) in [
        (
            r#"denied_parameters = { username = ["dba"] }"#,
            "dba",
            false,
        ),
        (
            r#"denied_parameters = { username = ["dba"] }"#,
            "green",
            true,
        ),
        (
            r#"allowed_parameters = { username = ["g*"], "*" = [] }"#,
            "dba",
            false,
        ),
        (
            r#"allowed_parameters = { username = ["g*"], "*" = [] }"#,
            "green",
            true,
        ),
        (r#"required_parameters = ["username"]"#, "green", false),
    ] {
        let rule = format!("capabilities = [\"create\", \"update\"]\n{rule}");

        assert_eq!(
            add_user_with(&rule, user).is_ok(),
            is_allowed,
            "{rule}: {user}"
        );
    }
}

#[test]
fn a_policy_that_only_allows_updates_cannot_add_a_user() {
    let result = add_user_with(r#"capabilities = ["update"]"#, "green");

    assert_eq!(reason(result), "PERMISSION_DENIED");
}

/// Adds a second user to a role, with a token that has this rule for it.
fn add_user_with(rule: &str, user: &str) -> Result<Reply, RequestError> {
    let Fixture { mut cluster, .. } = Fixture::rotated(json!({"rotation_period": "1h"}));
    cluster.write_policy("maker", &format!("path \"{ROLE}\" {{ {rule} }}"));
    let token = cluster.child();

    let body = json!({"alternate_username": user}).to_string();
    cluster.request_as(&token, ROLE, TestRequest::Write(body.as_bytes()))
}
