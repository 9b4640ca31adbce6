//! Methods and enforcements that a namespace inherits.

use tenure_core::{state::BackendRows, types::Namespace};

use super::*;
use crate::{
    Record,
    identity::mfa::{PendingLogin, enrollment::Enrollment},
};

/// Returns a fixture in `shop/eu`, and the ID of the root's method `app`. The root's enforcement
/// `staff` requires that method for all AppRoles, and ann is enrolled in both methods.
fn inheriting() -> (Fixture, String) {
    let mut root = Fixture::unenforced();
    root.enforce("staff", json!({"auth_method_types": "approle"}));
    root.cluster.enter_new_namespace("shop");
    root.cluster.enter_new_namespace("eu");

    let mut fixture = Fixture::in_cluster(root.cluster);
    fixture.enroll("ann", &root.method);
    (fixture, root.method)
}

fn count<R: Record>(fixture: &Fixture) -> usize {
    let rows = fixture.cluster.rows::<BackendRows>();
    rows.iter().filter(|row| row.key.kind == R::KIND).count()
}

#[test]
fn an_auth_type_covers_descendants() {
    let (mut fixture, inherited) = inheriting();

    let requirement = fixture.begin("ann");
    assert_eq!(
        requirement["mfa_constraints"]["staff"]["any"][0]["id"],
        inherited
    );
    assert_eq!(reason(fixture.finish(&requirement)), "MFA_DENIED");

    let code = fixture.code("ann", &inherited);
    fixture
        .validate(&requirement, json!({"app": [code]}))
        .unwrap();
}

#[test]
fn other_targets_and_siblings_are_not_inherited() {
    let mut cluster = Fixture::new().cluster;
    let lab = cluster.create_namespace("lab");
    cluster.enter_new_namespace("shop");
    let mut shop = Fixture::in_cluster(cluster);
    shop.enforce("staff", json!({"auth_method_types": "approle"}));

    shop.cluster.namespace = lab;
    let mut lab = Fixture::in_cluster(shop.cluster);

    lab.log_in("ann", "").unwrap();
    assert!(
        lab.cluster
            .read(&format!("{METHODS}/{}", shop.method))
            .is_err()
    );
}

#[test]
fn an_enforcement_does_not_replace_its_inherited_namesake() {
    let (mut fixture, inherited) = inheriting();
    fixture.enforce("staff", json!({"auth_method_types": "approle"}));

    let requirement = fixture.begin("ann");
    let constraints = &requirement["mfa_constraints"];
    assert_eq!(constraints["staff"]["any"][0]["id"], fixture.method);
    assert_eq!(constraints["/staff"]["any"][0]["id"], inherited);
    assert_eq!(reason(fixture.finish(&requirement)), "MFA_DENIED");

    // These must not count as wrong codes for the inherited method of the same name.
    for _ in 0..6 {
        assert_eq!(reason(fixture.log_in_with_code("ann")), "MFA_DENIED");
    }

    let own_code = fixture.code("ann", "app");
    let inherited_code = fixture.code("ann", &inherited);
    fixture
        .log_in(
            "ann",
            &format!("app:{own_code},{inherited}:{inherited_code}"),
        )
        .unwrap();
}

#[test]
fn a_waiting_login_keeps_an_inherited_enforcement_whose_targets_change() {
    let (mut fixture, _) = inheriting();
    fixture.enforce("staff", json!({"auth_method_types": "approle"}));
    let requirement = fixture.begin("ann");

    fixture.cluster.in_namespace(&Namespace::ROOT, |root| {
        root.write(
            &format!("{ENFORCEMENTS}/staff"),
            json!({"auth_method_types": "ldap"}),
        )
        .unwrap();
    });

    assert_eq!(reason(fixture.finish(&requirement)), "MFA_DENIED");
}

#[test]
fn a_login_is_validated_only_in_its_namespace() {
    let (mut fixture, inherited) = inheriting();
    let requirement = fixture.begin("ann");
    let payload = json!({"app": [fixture.code("ann", &inherited)]});
    let own = fixture.cluster.namespace.clone();
    let child = fixture.cluster.create_namespace("child");

    for other in [Namespace::ROOT, own.parent().unwrap(), child] {
        fixture.cluster.namespace = other;
        assert_eq!(
            reason(fixture.validate(&requirement, payload.clone())),
            "INVALID_MFA_REQUEST"
        );
    }

    fixture.cluster.namespace = own;
    fixture.validate(&requirement, payload).unwrap();
}

#[test]
fn an_inherited_method_is_read_only() {
    let (mut fixture, inherited) = inheriting();
    let cluster = &mut fixture.cluster;
    let path = format!("{METHODS}/{inherited}");
    let enforcement = json!({"mfa_method_ids": inherited, "auth_method_types": "ldap"});

    assert!(cluster.write(&path, json!({"issuer": "Other"})).is_err());
    assert!(cluster.delete(&path).is_err());
    assert!(
        cluster
            .write(&format!("{ENFORCEMENTS}/own"), enforcement)
            .is_err()
    );

    assert_eq!(cluster.list(METHODS).unwrap().len(), 2);
    assert_eq!(cluster.read(&path).unwrap()["namespace_id"], "root");

    let own = cluster
        .read(&format!("{METHODS}/{}", fixture.method))
        .unwrap();
    assert_eq!(own["namespace_path"], "shop/eu/");
}

#[test]
fn secrets_of_an_inherited_method_follow_their_entity() {
    let (mut fixture, _) = inheriting();
    let target = text(&fixture.write("identity/entity", json!({"name": "new"}))["id"]);
    let path = format!("identity/entity/id/{target}");
    let before = count::<Enrollment>(&fixture);

    let merge = json!({"from_entity_ids": [fixture.ann], "to_entity_id": target});
    fixture.write("identity/entity/merge", merge);
    let entity = fixture.cluster.read(&path).unwrap();
    assert_eq!(entity["mfa_method_ids"].as_array().unwrap().len(), 2);

    fixture.cluster.delete(&path).unwrap();
    assert_eq!(count::<Enrollment>(&fixture), before - 2);
}

#[test]
fn secrets_are_deleted_after_their_inherited_method() {
    let mut root = Fixture::unenforced();
    root.cluster.enter_new_namespace("shop");
    let mut fixture = Fixture::in_cluster(root.cluster);
    fixture.enroll("ann", &root.method);

    fixture.cluster.run_periodic("identity");
    assert_eq!(count::<Enrollment>(&fixture), 3);

    let path = format!("{METHODS}/{}", root.method);
    fixture
        .cluster
        .in_namespace(&Namespace::ROOT, |root| root.delete(&path))
        .unwrap();
    fixture.cluster.run_periodic("identity");
    assert_eq!(count::<Enrollment>(&fixture), 1);
}

#[test]
fn expired_logins_are_deleted_in_a_namespace() {
    let mut fixture = Fixture::in_cluster(TestCluster::in_tenant(1));
    fixture.enforce("staff", json!({"auth_method_types": "approle"}));
    fixture.begin("ann");
    assert_eq!(count::<PendingLogin>(&fixture), 1);

    fixture.cluster.advance_seconds(301);
    fixture.cluster.run_periodic("identity");

    assert_eq!(count::<PendingLogin>(&fixture), 0);
}
