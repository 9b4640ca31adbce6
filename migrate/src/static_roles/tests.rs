//! Tests the decisions about static roles. `tests/migrate/static_roles.py` uses real servers.

use serde_json::{Value, json};

use super::{
    next_rotation::NextRotation,
    role::{Part, Relation, StaticRole, Update},
};
use crate::compare::Fields;

/// 2030-01-01T00:00:00Z
const NOW: u64 = 1_893_456_000;

fn merged(base: Value, changes: Value) -> Fields {
    let parse = |value| serde_json::from_value::<Fields>(value).unwrap();
    parse(base).into_iter().chain(parse(changes)).collect()
}

/// Returns a role of the user `a` with these further settings and credentials.
fn serving(settings: Value, credentials: Value) -> StaticRole {
    StaticRole {
        settings: merged(json!({"db_name": "main", "username": "a"}), settings),
        credentials: merged(json!({"username": "a", "password": "1h"}), credentials),
    }
}

fn role(settings: Value) -> StaticRole {
    serving(settings, json!({}))
}

/// Returns a role as a migration creates it, with these changes.
fn adopted(changes: Value) -> StaticRole {
    let state = json!({"password_adopted": true, "disable_automated_rotation": true});
    role(merged(state, changes).into())
}

#[test]
fn a_copy_keeps_the_settings_and_does_not_rotate() {
    let original = role(json!({
        "rotation_schedule": "0 3 * * SAT",
        "rotation_window": 7200,
        "rotation_period": 60,
        "rotation_statements": ["ALTER", ""],
        "credential_config": {"password_policy": "long"},
        "skip_import_rotation": false,
        "last_vault_rotation": "2030-01-01T00:00:00Z",
    }));

    let expected = json!({
        "db_name": "main",
        "username": "a",
        "alternate_username": "",
        "password": "1h",
        "skip_import_rotation": true,
        "disable_automated_rotation": true,
        "rotation_schedule": "0 3 * * SAT",
        "rotation_window": 7200,
        "rotation_period": 0,
        "rotation_statements": ["ALTER"],
        "credential_config": {"password_policy": "long"},
    });
    assert_eq!(Value::from(original.creation_body()), expected);
}

#[test]
fn the_served_user_of_two_becomes_the_first() {
    for (served, idle) in [("a", "b"), ("b", "a")] {
        let original = serving(
            json!({"alternate_username": "b"}),
            json!({"username": served}),
        );

        let body = original.creation_body();

        assert_eq!(body["username"], served);
        assert_eq!(body["alternate_username"], idle);
    }
}

#[test]
fn only_an_adopted_role_of_the_same_user_follows_the_source() {
    let original = role(json!({"alternate_username": "b"}));

    for (changes, expected) in [
        (json!({}), Relation::Adopted),
        (json!({"username": "b"}), Relation::Adopted),
        (
            json!({"disable_automated_rotation": false}),
            Relation::Adopted,
        ),
        (json!({"password_adopted": false}), Relation::Rotated),
        (json!({"username": "c"}), Relation::Unrelated),
        (json!({"db_name": "other"}), Relation::Unrelated),
    ] {
        let copy = adopted(changes.clone());
        assert_eq!(copy.relation_to(&original), expected, "{changes}");
    }
}

#[test]
fn only_the_password_follows_once_rotation_is_enabled() {
    let original = role(json!({"alternate_username": "b"}));
    let allowed = |copy: &StaticRole| {
        let parts = Part::ALL.into_iter();
        let parts = parts.filter(|part| part.update(&original, copy) == Update::Allowed);
        parts.collect::<Vec<_>>()
    };

    assert_eq!(allowed(&adopted(json!({}))), Part::ALL);

    let enabled = adopted(json!({"disable_automated_rotation": false}));
    assert_eq!(allowed(&enabled), [Part::Password]);
}

#[test]
fn a_second_user_that_was_added_in_tenure_stays_usable() {
    let copy = adopted(json!({"alternate_username": "b"}));
    let update = |part: Part, settings| part.update(&role(settings), &copy);

    assert_eq!(update(Part::AlternateUser, json!({})), Update::NotOnSource);
    assert_eq!(update(Part::Timing, json!({})), Update::Allowed);
    assert_eq!(update(Part::Statements, json!({})), Update::Allowed);

    let general = json!({"rotation_statements": ["SET x", "ALTER ROLE {{name}}"]});
    assert_eq!(update(Part::Statements, general), Update::Allowed);

    let literal = json!({"rotation_statements": ["ALTER ROLE a"]});
    assert!(matches!(update(Part::Statements, literal), Update::Held(_)));

    let other = json!({"alternate_username": "c"});
    assert!(matches!(
        update(Part::AlternateUser, other),
        Update::Held(_)
    ));
}

#[test]
fn settings_are_compared_by_meaning_and_passwords_exactly() {
    let original = role(json!({"rotation_period": "1h", "credential_config": null}));
    let copy = role(json!({"rotation_period": 3600, "rotation_statements": []}));
    for part in Part::ALL {
        assert!(part.is_same(&original, &copy), "{part:?}");
    }

    for password in ["60m", "1h "] {
        let copy = serving(json!({}), json!({"password": password}));
        assert!(!Part::Password.is_same(&original, &copy), "{password}");
    }
}

#[test]
fn unknown_fields_matter_only_if_they_have_a_value() {
    let original = role(json!({"rotation_policy": "weekly", "other": "", "rotation_period": 5}));

    assert_eq!(original.unknown_fields(), ["rotation_policy"]);
}

#[test]
fn the_next_rotation_comes_from_the_most_exact_field() {
    use NextRotation::{At, Due, NotPlanned, Unknown};

    let period = json!({"rotation_period": 100, "last_vault_rotation": "2029-12-31T23:59:00.5Z"});
    for (changes, ttl, expected) in [
        (json!({}), Some(39), At(NOW + 40)),
        (json!({}), None, At(NOW + 40)),
        (json!({}), Some(500), At(NOW + 500)),
        (json!({}), Some(0), Due),
        (json!({}), Some(-7), Due),
        (json!({"rotation_period": 60}), None, Due),
        (json!({"rotation_pending": true}), Some(39), Due),
        (
            json!({"next_vault_rotation": "2030-01-01T00:10:00Z"}),
            Some(598),
            At(NOW + 600),
        ),
        (
            json!({"rotation_schedule": "0 3 * * *"}),
            Some(42),
            At(NOW + 42),
        ),
        (json!({"rotation_schedule": "0 3 * * *"}), None, Unknown),
        (
            json!({"last_vault_rotation": "0001-01-01T00:00:00Z"}),
            None,
            Unknown,
        ),
        (
            json!({"disable_automated_rotation": true}),
            None,
            NotPlanned,
        ),
    ] {
        let settings = merged(period.clone(), changes.clone());
        let original = serving(settings.into(), json!({"ttl": ttl}));

        let found = NextRotation::for_role(&original, NOW);

        assert_eq!(found, expected, "{changes} {ttl:?}");
    }
}

#[test]
fn the_report_has_the_time_of_any_rotation() {
    for (ttl, time) in [
        (90, "2030-01-01T00:01:30Z"),
        (i64::MAX, "9999-12-31T23:59:59Z"),
    ] {
        let original = serving(json!({}), json!({"ttl": ttl}));

        let (problem, _) = NextRotation::for_role(&original, NOW).finding();

        assert!(problem.contains(time), "{problem}");
    }
}
