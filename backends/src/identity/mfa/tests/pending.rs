//! Logins in two requests.

use tenure_core::{
    state::{BackendRows, Tokens},
    token::{EntityRevocation, Plan, RevokeEntity, TokenError, authorize, identify},
};

use super::*;
use crate::limits::{MFA_PENDING_MS, MFA_PENDING_PER_ENTITY_MAX};

#[test]
fn a_token_exists_only_after_validation_which_succeeds_once() {
    let mut f = Fixture::new();
    let tokens = f.cluster.rows::<Tokens>().len();

    let requirement = f.begin("ann");
    let method = json!({"type": "totp", "id": f.method, "name": "app", "uses_passcode": true});
    assert_eq!(
        requirement["mfa_constraints"],
        json!({"staff": {"any": [method]}})
    );
    assert_eq!(
        reason(f.validate(&requirement, json!({"app": [WRONG]}))),
        "MFA_DENIED"
    );
    assert_eq!(f.cluster.rows::<Tokens>().len(), tokens);

    let token = f.finish(&requirement).unwrap();
    f.cluster.renew(&token.id).unwrap();

    f.cluster.advance_seconds(30);
    assert_eq!(reason(f.finish(&requirement)), "INVALID_MFA_REQUEST");
}

#[test]
fn the_token_equals_that_of_a_direct_login() {
    for settings in [
        json!({"token_policies": "a,b", "token_ttl": 70, "token_num_uses": 3}),
        json!({"token_period": 50, "token_explicit_max_ttl": 500}),
        json!({"token_type": "batch", "token_max_ttl": 90, "token_no_default_policy": true}),
    ] {
        let mut f = Fixture::unenforced();
        f.write("auth/staff/role/ann", settings);
        let direct = f.log_in("ann", "").unwrap().info;

        f.enforce("all", json!({"auth_method_types": "approle"}));
        let requirement = f.begin("ann");
        let mut validated = f.finish(&requirement).unwrap().info;

        validated.accessor.clone_from(&direct.accessor);
        assert_eq!(format!("{validated:?}"), format!("{direct:?}"));
    }
}

#[test]
fn the_first_request_creates_the_entity_for_an_administrator_to_enroll() {
    let mut f = Fixture::new();
    let bob = f.add_user("bob");
    assert!(f.log_in("bob", "").unwrap_err().message.contains(&bob));

    let requirement = f.begin("bob");
    assert_eq!(reason(f.finish(&requirement)), "MFA_NOT_ENROLLED");

    f.enroll("bob", "app");
    assert_eq!(reason(f.finish(&requirement)), "MFA_DENIED");

    let code = f.code("bob", "app");
    f.validate(&requirement, json!({"app": [code]})).unwrap();
}

fn revoke_ann(f: &mut Fixture) {
    let root = f.cluster.root.clone();
    let revoked = f.cluster.commit(|context, random| {
        let permit = authorize(context, &identify(context, &root)?, RevokeEntity)?;
        let txn = EntityRevocation::new(&permit, "ann")?.revoke(random)?;
        Ok::<_, TokenError>(Plan { txn, response: () })
    });
    revoked.unwrap();
}

#[test]
fn a_change_between_the_requests_ends_the_login() {
    let changes: [fn(&mut Fixture); 7] = [
        |f| f.cluster.advance_seconds(MFA_PENDING_MS / 1_000),
        |f| f.cluster.delete("auth/staff/role/ann").unwrap(),
        |f| f.cluster.delete(&format!("{ENFORCEMENTS}/staff")).unwrap(),
        |f| {
            f.cluster
                .delete(&format!("identity/entity/id/{}", f.ann))
                .unwrap()
        },
        |f| drop(f.write("identity/entity", json!({"id": f.ann, "disabled": true}))),
        |f| {
            let other = f.write("identity/entity", json!({}));
            let alias =
                json!({"name": "ann", "mount_accessor": f.accessor, "canonical_id": other["id"]});
            f.write("identity/entity-alias", alias);
            f.enroll("ann", "app");
        },
        revoke_ann,
    ];

    for (index, change) in changes.into_iter().enumerate() {
        let mut f = Fixture::new();
        let requirement = f.begin("ann");

        change(&mut f);
        assert_eq!(
            reason(f.finish(&requirement)),
            "INVALID_MFA_REQUEST",
            "change {index}"
        );
    }
}

#[test]
fn validation_applies_both_earlier_and_later_enforcements() {
    let mut f = Fixture::new();
    let card = f.add_method("card");
    f.enroll("ann", "card");
    let requirement = f.begin("ann");

    f.enforce(
        "staff",
        json!({"auth_method_accessors": [], "auth_method_types": "ldap"}),
    );
    f.enforce(
        "later",
        json!({"identity_entity_ids": f.ann, "mfa_method_ids": card}),
    );

    let [app, card] = ["app", "card"].map(|method| [f.code("ann", method)]);
    assert_eq!(
        reason(f.validate(&requirement, json!({"app": app}))),
        "MFA_DENIED"
    );
    assert_eq!(
        reason(f.validate(&requirement, json!({"card": card}))),
        "MFA_DENIED"
    );
    f.validate(&requirement, json!({"app": app, "card": card}))
        .unwrap();
}

#[test]
fn abandoned_logins_are_bounded_and_deleted() {
    let mut f = Fixture::new();
    let before = f.cluster.rows::<BackendRows>().len();
    let added_rows = |f: &Fixture| f.cluster.rows::<BackendRows>().len() - before;

    let first = f.begin("ann");
    for _ in 0..MFA_PENDING_PER_ENTITY_MAX {
        f.begin("ann");
    }
    assert_eq!(reason(f.finish(&first)), "INVALID_MFA_REQUEST");
    // Each login has an index row, and the entity has a list of them.
    assert_eq!(added_rows(&f), 2 * MFA_PENDING_PER_ENTITY_MAX + 1);

    f.cluster.advance_seconds(MFA_PENDING_MS / 1_000);
    f.cluster.run_periodic("identity");
    assert_eq!(added_rows(&f), 1);

    f.cluster
        .delete(&format!("identity/entity/id/{}", f.ann))
        .unwrap();
    assert_eq!(f.cluster.rows::<BackendRows>().len(), before - 1);
}
