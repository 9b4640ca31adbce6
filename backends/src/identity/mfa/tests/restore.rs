//! A restore revives no MFA secret, code or waiting login.

use super::*;

#[test]
fn a_replaced_secret_stays_invalid() {
    let mut fixture = Fixture::new();
    let snapshot = fixture.cluster.store.clone();

    let old_code = format!("app:{}", fixture.code("ann", "app"));
    let request = json!({"method_id": "app", "entity_id": fixture.ann});
    fixture.write(&format!("{METHODS}/admin-destroy"), request);
    fixture.enroll("ann", "app");
    let new_code = format!("app:{}", fixture.code("ann", "app"));
    assert_eq!(fixture.cluster.restore(&snapshot).mfa_secrets, 1);

    assert!(fixture.log_in("ann", &old_code).is_err());
    assert!(fixture.log_in("ann", &new_code).is_ok());
}

#[test]
fn a_used_code_and_a_completed_login_stay_used() {
    let mut fixture = Fixture::new();
    let requirement = fixture.begin("ann");
    let snapshot = fixture.cluster.store.clone();

    fixture.finish(&requirement).unwrap();
    assert_eq!(fixture.cluster.restore(&snapshot).mfa_secrets, 0);

    assert!(fixture.log_in_with_code("ann").is_err());
    fixture.cluster.advance_seconds(30);
    assert_eq!(reason(fixture.finish(&requirement)), "INVALID_MFA_REQUEST");
    assert!(fixture.log_in_with_code("ann").is_ok());
}

#[test]
fn a_secret_that_a_merge_moved_stays_valid() {
    let mut fixture = Fixture::new();
    let snapshot = fixture.cluster.store.clone();

    let target = fixture.write("identity/entity", json!({}))["id"].take();
    let merge = json!({"from_entity_ids": [fixture.ann], "to_entity_id": target});
    fixture.write("identity/entity/merge", merge);
    assert_eq!(fixture.cluster.restore(&snapshot).mfa_secrets, 0);

    assert!(fixture.log_in_with_code("ann").is_ok());
}
