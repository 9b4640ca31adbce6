//! What callers and operators learn about a rotation that fails.

use tenure_core::{state::View, token::Plan};

use super::*;
use crate::{database::DatabaseOutcome, record_rotation_error};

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

#[test]
fn a_rotation_that_was_interrupted_before_an_upgrade_is_reported() {
    let mut role = hourly();
    role.cluster.store.set_cluster_version(ClusterVersion::V8);
    role.rotate(RotationOutcome::Pending);
    role.cluster.store.set_cluster_version(ClusterVersion::V9);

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
fn below_cluster_version_9_a_failure_is_reported_but_not_stored() {
    let mut role = hourly();
    role.cluster.store.set_cluster_version(ClusterVersion::V8);

    role.rotate(RotationOutcome::Pending);
    role.wait(ATTEMPT + 5 * MINUTE);

    assert!(role.is_reported());
    assert_eq!(role.read().get("last_rotation_error"), None);
}

#[test]
fn only_attempts_of_one_rotation_share_the_link_to_its_request() {
    let mut role = hourly();
    let mut links = Vec::new();

    for outcome in [
        RotationOutcome::Pending,
        RotationOutcome::Changed,
        RotationOutcome::Changed,
    ] {
        role.wait(HOUR);
        let rotation = begin(&mut role.cluster, &role.target);
        role.finish(outcome);

        let view = View::root(&role.cluster.store, &role.cluster.barrier);
        links.push(rotation.work_link(&view));
    }

    assert_eq!(links[0], links[1]);
    assert_ne!(links[1], links[2]);
}
