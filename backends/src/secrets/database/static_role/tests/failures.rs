//! What callers and operators learn about a rotation that fails.

use tenure_core::{
    barrier::TokenHash,
    dedupe::{PendingRequest, RequestKey, SavedResponse},
    state::{Txn, View},
    token::Plan,
    types::Secret,
};

use super::{super::StaticRole, *};
use crate::{
    database::DatabaseOutcome, follow_up::Rotation, record_rotation_error, records, request::Scope,
};

fn hourly() -> Fixture {
    Fixture::rotated(json!({"rotation_period": "1h"}))
}

/// Records that a due rotation could not start, and returns whether that needed a write.
fn record_error(role: &mut Fixture, error: &str) -> bool {
    let targets = [role.target.clone()];
    let recorded = role.cluster.commit(|context, random| {
        let txn = record_rotation_error(context, &targets, error, random)?;
        let response = !txn.is_empty();
        Ok::<_, RequestError>(Plan { txn, response })
    });

    recorded.unwrap()
}

#[test]
fn statements_with_a_mistyped_placeholder_are_rejected() {
    let statement = "ALTER ROLE {{name}} PASSWORD '{{ password }}'";
    let expected = "the rotation statements do not contain";
    let mut role = hourly();

    role.assert_rejects(json!({"rotation_statements": statement}), expected);

    let with_copy = [statement, "INSERT INTO pool VALUES ('{{password}}')"];
    role.assert_rejects(
        json!({"rotation_statements": with_copy}),
        "the rotation statements have an unknown",
    );

    let with_array = "CALL rotate('{{name}}', '{{password}}', '{{1,2},{3,4}}')";
    role.write(json!({"rotation_statements": with_array}))
        .unwrap();

    role.cluster
        .write(
            "db/config/pg",
            json!({"root_rotation_statements": statement}),
        )
        .unwrap();
    let error = role
        .cluster
        .write("db/rotate-root/pg", json!({}))
        .unwrap_err()
        .to_string();
    assert!(error.starts_with(expected), "{error}");
}

#[test]
fn a_rejected_request_is_not_retried() {
    let mut role = hourly();

    assert_eq!(
        role.rotate(RotationOutcome::NotApplied),
        RotationStatus::Idle
    );

    role.wait(30 * MINUTE);
    assert!(!role.is_due());
    assert!(!role.is_reported());
    assert_eq!(role.credentials()["ttl"], 30 * MINUTE);
}

#[test]
fn a_rejected_request_is_retried_if_a_rotation_is_due() {
    let mut role = hourly();
    role.wait(HOUR);

    assert_eq!(
        role.rotate(RotationOutcome::NotApplied),
        RotationStatus::Due
    );
    assert_eq!(role.credential_warnings(), [""; 0]);
    assert!(!role.is_due());

    role.wait(10);
    assert!(role.is_due());
}

#[test]
fn a_password_that_may_be_replaced_has_no_ttl_left() {
    let mut role = hourly();

    assert_eq!(
        role.rotate(RotationOutcome::Pending),
        RotationStatus::Pending
    );
    assert_eq!(role.credentials()["ttl"], 0);
    assert_eq!(role.credential_warnings().len(), 1);
    assert_eq!(role.read()["rotation_pending"], true);

    // A rejection of the second attempt says nothing about the first.
    role.wait(ATTEMPT);
    assert_eq!(
        role.rotate_due(RotationOutcome::NotApplied),
        RotationStatus::Pending
    );
    assert_eq!(role.credentials()["ttl"], 0);

    role.rotate(RotationOutcome::Changed);
    assert_eq!(role.credentials()["ttl"], HOUR);
    assert_eq!(role.credential_warnings(), [""; 0]);
}

#[test]
fn each_attempt_has_another_password_and_the_last_one_is_served() {
    let mut role = hourly();
    role.rotate(RotationOutcome::Pending);

    let mut passwords = Vec::new();
    for outcome in [
        RotationOutcome::NotApplied,
        RotationOutcome::Pending,
        RotationOutcome::Changed,
    ] {
        role.wait(10 * MINUTE);
        assert_eq!(role.read()["rotation_pending"], true);

        let rotation = begin(&mut role.cluster, &role.target);
        let statements = rotation.call.operation.statements().unwrap();
        let password = statements.password.as_ref().unwrap().expose().clone();
        assert!(!passwords.contains(&password), "{outcome:?}");
        passwords.push(password);
        role.finish(outcome);
    }

    assert_eq!(role.credentials()["password"], passwords[2]);
}

#[test]
fn a_pending_rotation_completes_without_its_password_policy() {
    let mut role = hourly();
    role.rotate(RotationOutcome::Pending);
    let missing = json!({"credential_config": {"password_policy": "missing"}});
    role.write(missing).unwrap();
    role.wait(ATTEMPT);

    role.rotate_due(RotationOutcome::Changed);

    assert_eq!(role.credentials()["ttl"], HOUR);
    let error = role.request_rotation().err().unwrap().to_string();
    assert!(error.contains("no such policy"), "{error}");
}

#[test]
fn repeating_an_interrupted_creation_warns_that_the_role_has_no_password() {
    let mut role = Fixture::empty();
    role.write(json!({"rotation_period": "1h"})).unwrap();
    role.finish(RotationOutcome::Pending);

    let warnings = role.write(json!({})).unwrap().warnings;

    assert!(warnings[0].contains("no password yet"), "{warnings:?}");
}

#[test]
fn a_request_that_cannot_start_says_whether_the_password_may_change() {
    let mut role = hourly();
    role.rotate(RotationOutcome::Pending);

    let in_progress = role.request_rotation().err().unwrap().to_string();
    assert!(in_progress.contains("may still change"), "{in_progress}");

    role.wait(ATTEMPT);
    role.cluster.database = DatabaseOutcome::Unreachable("no route".to_owned());
    let unreachable = role.request_rotation().err().unwrap().to_string();
    assert!(
        unreachable.contains("no route; the password may have"),
        "{unreachable}"
    );
}

#[test]
fn a_role_that_is_no_longer_allowed_still_reports_its_pending_rotation() {
    let mut role = hourly();
    role.rotate(RotationOutcome::Pending);
    role.wait(ATTEMPT);
    role.cluster
        .write("db/config/pg", json!({"allowed_roles": "app"}))
        .unwrap();

    let error = role.request_rotation().err().unwrap().to_string();

    assert!(error.contains("may still change"), "{error}");
}

/// Leaves a pending rotation as it was stored before cluster version 9, without its start and cause.
fn interrupt_before_version_9(role: &mut Fixture) {
    role.rotate(RotationOutcome::Pending);

    let mount = role.cluster.rows::<Mounts>()[0].value[0].clone();
    let name = role.target.name.as_str();
    let rewritten = role.cluster.commit(|context, random| {
        let mut record: StaticRole = Scope::for_mount(context, &mount).get(name)?.unwrap();
        record.pending_since_ms = 0;
        record.last_error.clear();

        let mut txn = Txn::default();
        records::write(context, (mount.id, name.into()), &record, &mut txn, random)?;
        Ok::<_, RequestError>(Plan { txn, response: () })
    });
    rewritten.unwrap();
}

#[test]
fn a_rotation_that_was_interrupted_before_an_upgrade_is_reported() {
    let mut role = hourly();
    interrupt_before_version_9(&mut role);

    for _ in 0..2 {
        role.wait(5 * MINUTE);
        role.rotate_due(RotationOutcome::NotApplied);
    }

    assert!(role.is_reported());
}

#[test]
fn a_role_is_reported_from_five_minutes_late_until_it_rotates() {
    let mut role = hourly();
    let planned = role.read()["next_vault_rotation"].take();

    role.wait(HOUR + 5 * MINUTE - 1);
    role.rotate_due(RotationOutcome::NotApplied);
    assert!(!role.is_reported());

    // The role is reported during its backoff too.
    role.wait(1);
    assert!(role.is_reported());
    assert_eq!(role.read()["rotation_overdue_since"], planned);
    assert_eq!(role.read()["last_rotation_error"], "no privilege");

    role.rotate(RotationOutcome::Changed);
    assert!(!role.is_reported());
    assert_eq!(role.read().get("rotation_overdue_since"), None);
    assert_eq!(role.read().get("last_rotation_error"), None);
}

#[test]
fn retries_do_not_hide_an_interrupted_rotation() {
    let mut role = hourly();
    role.rotate(RotationOutcome::Pending);

    role.wait(4 * MINUTE);
    role.rotate_due(RotationOutcome::NotApplied);
    assert!(!role.is_reported());

    role.wait(MINUTE);
    assert!(role.is_reported());
}

#[test]
fn a_role_without_its_connection_is_due_and_reported() {
    let mut role = hourly();
    role.cluster.delete("db/config/pg").unwrap();

    role.wait(2 * HOUR);

    assert!(role.is_due());
    assert!(role.is_reported());
}

#[test]
fn an_error_is_stored_once_and_only_while_a_rotation_is_due() {
    let mut role = hourly();
    assert!(!record_error(&mut role, "no route"));

    role.wait(HOUR);
    assert!(record_error(&mut role, "no route"));
    assert!(!record_error(&mut role, "no route"));

    assert!(record_error(&mut role, &"\u{20ac}".repeat(1_000)));
    assert_eq!(role.read()["last_rotation_error"], "\u{20ac}".repeat(341));
}

#[test]
fn an_older_rotation_is_reported_without_another_attempt() {
    let mut role = hourly();
    interrupt_before_version_9(&mut role);

    role.wait(ATTEMPT + 5 * MINUTE);

    assert!(role.is_reported());
    assert_eq!(role.read().get("last_rotation_error"), None);
}

#[test]
fn only_attempts_of_one_rotation_share_the_link_to_its_request() {
    let mut role = hourly();
    role.wait(HOUR);
    let first = begin(&mut role.cluster, &role.target);
    store_link(&mut role, &first);
    role.finish(RotationOutcome::Pending);

    for (seconds, outcome, is_linked) in [
        (ATTEMPT, RotationOutcome::Pending, true),
        (ATTEMPT, RotationOutcome::Changed, true),
        (HOUR, RotationOutcome::Changed, false),
    ] {
        role.wait(seconds);
        let rotation = begin(&mut role.cluster, &role.target);
        role.finish(outcome);

        let view = View::root(&role.cluster.store, &role.cluster.barrier);
        let request = rotation.work_link(&view).take(&view, &mut Txn::default());
        assert_eq!(request.unwrap().is_some(), is_linked, "{outcome:?}");
        assert_eq!(rotation.inherits_link, is_linked);
    }
}

/// Links a rotation to a request, as the server does if the request has an ID.
fn store_link(role: &mut Fixture, rotation: &Rotation) {
    let stored = role.cluster.commit(|context, random| {
        let (view, now) = (context.view, context.now);
        let caller = TokenHash::from_slice(&[0; TokenHash::BYTES]).unwrap();
        let key = RequestKey::new(view, &caller, "once", "rotate", b"").unwrap();
        let response = SavedResponse {
            bytes: Secret::new(Vec::new()),
            wrapped: false,
        };

        let mut txn = Txn::default();
        let request = PendingRequest::new(key, response, now);
        let link = rotation.work_link(view);
        link.store(view, &mut txn, &request, now, random)?;
        Ok::<_, RequestError>(Plan { txn, response: () })
    });

    stored.unwrap();
}
