//! Which logins need which codes, and how often a code can be tried.

use tenure_core::state::BackendRows;

use super::*;
use crate::limits::{MFA_CONSTRAINTS_BYTES_MAX, MFA_LOCK_SECONDS_MAX};

/// Vault remembered the text of used codes (CVE-2025-6014, CVE-2025-6015).
#[test]
fn a_code_works_once_in_any_spelling() {
    let mut f = Fixture::new();
    let code = f.code("ann", "app");
    f.log_in("ann", &format!("{}:passcode={code}", f.method))
        .unwrap();

    for again in [
        code.clone(),
        format!("{code} "),
        format!(" {code}"),
        format!("+{code}"),
    ] {
        let requirement = f.begin("ann");
        assert_eq!(
            reason(f.validate(&requirement, json!({"app": [again]}))),
            "MFA_DENIED"
        );
    }

    f.cluster.advance_seconds(30);
    assert_eq!(
        reason(f.log_in("ann", &format!("app:{code}"))),
        "MFA_DENIED"
    );
    f.log_in_with_code("ann").unwrap();
}

#[test]
fn an_older_code_works_only_within_the_skew_and_before_a_newer_one() {
    for (skew, age, uses_newer, is_accepted) in [
        (1, 30, false, true),
        (1, 60, false, false),
        (0, 30, false, false),
        (1, 30, true, false),
    ] {
        let mut f = Fixture::new();
        f.write(
            METHODS,
            json!({"method_name": "app", "issuer": "Shop", "skew": skew}),
        );
        let header = format!("app:{}", f.code("ann", "app"));

        f.cluster.advance_seconds(age);
        if uses_newer {
            f.log_in_with_code("ann").unwrap();
        }

        assert_eq!(
            f.log_in("ann", &header).is_ok(),
            is_accepted,
            "{skew} {age} {uses_newer}"
        );
    }
}

/// Sends five wrong codes in both forms, each with new valid credentials.
fn lock(f: &mut Fixture) {
    for attempt in 0..5 {
        let requirement = f.begin("ann");
        let result = if attempt % 2 == 0 {
            f.validate(&requirement, json!({"app": [WRONG]}))
        } else {
            f.log_in("ann", &format!("app:{WRONG}"))
        };

        assert_eq!(reason(result), "MFA_DENIED");
    }
}

#[test]
fn locks_double_until_a_code_is_accepted() {
    let mut f = Fixture::new();

    for seconds in [
        30,
        60,
        120,
        240,
        480,
        960,
        1_920,
        MFA_LOCK_SECONDS_MAX,
        MFA_LOCK_SECONDS_MAX,
    ] {
        lock(&mut f);
        f.cluster.advance_seconds(seconds - 1);
        assert_eq!(reason(f.log_in_with_code("ann")), "MFA_LOCKED");
        f.cluster.advance_seconds(1);
    }
    f.log_in_with_code("ann").unwrap();

    lock(&mut f);
    f.cluster.advance_seconds(30);
    f.log_in_with_code("ann").unwrap();
}

#[test]
fn a_new_secret_ends_the_lock_and_the_old_codes() {
    let mut f = Fixture::new();
    let old = format!("app:{}", f.code("ann", "app"));
    let enrollment = json!({"method_id": f.method, "entity_id": f.ann});
    lock(&mut f);

    assert!(
        f.write(&format!("{METHODS}/admin-generate"), enrollment.clone())
            .is_null()
    );
    assert_eq!(reason(f.log_in("ann", &old)), "MFA_LOCKED");

    f.write(&format!("{METHODS}/admin-destroy"), enrollment);
    assert_eq!(reason(f.log_in("ann", &old)), "MFA_NOT_ENROLLED");

    f.enroll("ann", "app");
    assert_eq!(reason(f.log_in("ann", &old)), "MFA_DENIED");
    f.log_in_with_code("ann").unwrap();
}

#[test]
fn a_request_has_exactly_one_guess() {
    let mut f = Fixture::new();
    let code = f.code("ann", "app");
    let requirement = f.begin("ann");

    for (payload, expected) in [
        (json!({"app": [WRONG, code]}), "INVALID_ARGUMENT"),
        (
            json!({"app": [code], &f.method: [WRONG]}),
            "INVALID_ARGUMENT",
        ),
        (json!({"app": code}), "INVALID_ARGUMENT"),
        (json!({"app": [1]}), "INVALID_ARGUMENT"),
        (json!({"app": []}), "MFA_DENIED"),
        (json!({"app": [""]}), "MFA_DENIED"),
        (json!({"": [code]}), "MFA_DENIED"),
    ] {
        assert_eq!(
            reason(f.validate(&requirement, payload.clone())),
            expected,
            "{payload}"
        );
    }

    for (header, expected) in [
        (format!("app:{WRONG},app:{code}"), "INVALID_ARGUMENT"),
        (format!(":{code}"), "INVALID_ARGUMENT"),
        (code.clone(), "MFA_DENIED"),
        ("app".to_owned(), "MFA_DENIED"),
    ] {
        let error = f.log_in("ann", &header).unwrap_err();
        assert_eq!(error.reason, expected, "{header}");
        assert!(!error.message.contains(&code));
    }

    f.finish(&requirement).unwrap();
}

#[test]
fn every_enforcement_needs_one_of_its_methods() {
    let mut f = Fixture::new();
    let alternatives = [f.add_method("card"), f.add_method("unused")];
    f.enroll("ann", "card");
    f.enforce("same", json!({"auth_method_types": "approle"}));
    f.enforce(
        "admins",
        json!({"identity_entity_ids": f.ann, "mfa_method_ids": alternatives}),
    );

    let app = format!("app:{}", f.code("ann", "app"));
    let card = format!("card:{}", f.code("ann", "card"));
    for partial in [
        &app,
        &card,
        &format!("{app},card:{WRONG}"),
        &format!("{app},unused:1"),
    ] {
        let revisions = |f: &Fixture| {
            f.cluster
                .rows::<BackendRows>()
                .iter()
                .map(|row| row.mod_revision)
                .max()
        };
        let before = revisions(&f);

        assert_eq!(reason(f.log_in("ann", partial)), "MFA_DENIED");
        assert!(
            revisions(&f) > before,
            "a code was confirmed without a commit"
        );
    }

    f.log_in("ann", &format!("{app}, {card}")).unwrap();
}

#[test]
fn parent_groups_and_merged_entities_are_covered() {
    let mut f = Fixture::unenforced();
    let [bob, cy] = ["bob", "cy"].map(|name| f.add_user(name));
    let team = f.write("identity/group", json!({"member_entity_ids": f.ann}));
    let division = f.write("identity/group", json!({"member_group_ids": team["id"]}));
    f.enforce(
        "some",
        json!({"identity_group_ids": division["id"], "identity_entity_ids": bob}),
    );

    let target = f.write("identity/entity", json!({}));
    f.write(
        "identity/entity/merge",
        json!({"from_entity_ids": bob, "to_entity_id": target["id"]}),
    );

    assert_eq!(reason(f.log_in("ann", "")), "MFA_REQUIRED");
    assert_eq!(reason(f.log_in("bob", "")), "MFA_REQUIRED");

    let exempt = f.log_in("cy", "app:1").unwrap();
    assert_eq!(exempt.info.entity.unwrap().to_string(), cy);
    assert!(exempt.warnings.concat().contains("not checked"));
}

#[test]
fn a_large_requirement_still_names_every_needed_method() {
    let mut f = Fixture::new();
    for number in 0..100 {
        f.enforce(
            &format!("e{number}"),
            json!({"auth_method_types": "approle"}),
        );
    }
    let card = f.add_method("card");
    f.enforce(
        "z",
        json!({"auth_method_types": "approle", "mfa_method_ids": card}),
    );

    let requirement = f.begin("ann").to_string();
    assert!(requirement.contains(&card) && requirement.contains(&f.method));
    assert!(requirement.len() < MFA_CONSTRAINTS_BYTES_MAX + 512);
    assert_eq!(f.cluster.list(ENFORCEMENTS).unwrap().len(), 102);
}
