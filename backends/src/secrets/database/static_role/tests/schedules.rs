//! Roles that rotate at set times.

use super::*;

const DAILY: &str = "0 3 * * *";

fn daily() -> Fixture {
    Fixture::rotated(json!({"rotation_schedule": DAILY, "rotation_window": "1h"}))
}

/// Returns the period, the schedule and the window in a response.
fn timing(data: &Value) -> Value {
    json!([
        data["rotation_period"],
        data["rotation_schedule"],
        data["rotation_window"]
    ])
}

#[test]
fn each_occurrence_causes_one_rotation() {
    let mut role = daily();
    assert_eq!(role.credentials()["ttl"], 3 * HOUR);

    role.wait(3 * HOUR - 1);
    assert!(!role.is_due());

    // The TTL restarts only when the password has changed.
    role.wait(1);
    assert_eq!(role.credentials()["ttl"], 0);

    role.rotate_due(RotationOutcome::Changed);
    assert!(!role.is_due());
    assert_eq!(role.credentials()["ttl"], 24 * HOUR);
}

#[test]
fn a_requested_rotation_keeps_the_next_occurrence() {
    let mut role = daily();

    role.wait(HOUR);
    role.rotate(RotationOutcome::Changed);

    assert_eq!(role.credentials()["ttl"], 2 * HOUR);
}

#[test]
fn an_identical_write_keeps_a_due_rotation() {
    let mut role = daily();
    role.wait(3 * HOUR + MINUTE);

    let same = json!({
        "rotation_schedule": DAILY,
        "rotation_window": "1h",
        "rotation_period": 0,
        "disable_automated_rotation": false,
    });
    assert_eq!(role.write(same).unwrap().warnings, [""; 0]);

    assert!(role.is_due());
}

#[test]
fn a_new_or_enabled_schedule_waits_for_its_next_occurrence() {
    for (before, after) in [
        (
            json!({"rotation_period": "48h"}),
            json!({"rotation_schedule": DAILY}),
        ),
        (
            json!({"rotation_schedule": "0 0 1 1 *"}),
            json!({"rotation_schedule": DAILY}),
        ),
        (
            json!({"rotation_schedule": DAILY, "disable_automated_rotation": true}),
            json!({"disable_automated_rotation": false}),
        ),
    ] {
        let mut role = Fixture::rotated(before);
        role.wait(4 * HOUR);

        role.write(after).unwrap();

        assert_eq!(role.credentials()["ttl"], 23 * HOUR);
    }
}

#[test]
fn an_adopted_password_waits_for_the_next_occurrence() {
    let mut role = Fixture::empty();

    let fields = json!({"rotation_schedule": DAILY, "skip_import_rotation": true, "password": "x"});
    role.write(fields).unwrap();

    assert_eq!(role.credentials()["ttl"], 3 * HOUR);
}

#[test]
fn a_missed_window_waits_for_the_next_occurrence_and_stays_reported() {
    let mut role = daily();
    role.wait(4 * HOUR - 11);
    role.rotate_due(RotationOutcome::NotApplied);

    role.wait(10);
    assert!(role.is_due());

    role.wait(1);
    assert!(!role.is_due());
    assert!(role.is_reported());
    assert_eq!(role.credentials()["ttl"], 23 * HOUR);

    role.wait(23 * HOUR);
    role.rotate_due(RotationOutcome::Changed);
    assert!(!role.is_reported());
}

#[test]
fn without_a_window_a_late_rotation_starts_at_any_time() {
    let mut role = Fixture::rotated(json!({"rotation_schedule": DAILY}));

    role.wait(20 * HOUR);

    assert!(role.is_due());
}

#[test]
fn an_interrupted_rotation_finishes_after_its_window() {
    let mut role = daily();
    role.wait(3 * HOUR);
    role.rotate_due(RotationOutcome::Pending);

    role.wait(5 * HOUR);

    assert!(role.is_due());
    assert_eq!(role.credentials()["ttl"], 0);
}

#[test]
fn a_period_and_a_schedule_replace_each_other() {
    let mut role = daily();
    assert_eq!(timing(&role.credentials()), json!([null, DAILY, HOUR]));

    role.write(json!({"rotation_period": "2h"})).unwrap();
    assert_eq!(timing(&role.credentials()), json!([2 * HOUR, null, null]));

    role.write(json!({"rotation_schedule": DAILY})).unwrap();
    assert_eq!(timing(&role.read()), json!([null, DAILY, null]));
}

#[test]
fn invalid_timing_changes_nothing() {
    for (fields, expected) in [
        (
            json!({"rotation_schedule": "61 * * * *"}),
            "rotation_schedule: ",
        ),
        (
            json!({"rotation_schedule": ""}),
            "rotation_period: is required",
        ),
        (
            json!({"rotation_schedule": DAILY, "rotation_period": "1h"}),
            "rotation_period: cannot",
        ),
        (
            json!({"rotation_period": "1h", "rotation_window": "1h"}),
            "rotation_window: requires",
        ),
        (json!({"rotation_window": "59m"}), "rotation_window: must"),
    ] {
        daily().assert_rejects(fields, expected);
    }
}
