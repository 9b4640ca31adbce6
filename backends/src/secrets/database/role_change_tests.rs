//! Tests of leases whose role changes after they are issued.

use tenure_core::{state::Credentials, token::Plan};

use super::{tests::database_cluster, *};
use crate::{
    CredentialRevocation, credential_revocation, database::DatabaseUserRevocation, testing::*,
};

const ROLE: &str = "db/roles/app";

/// Returns a cluster with one user, issued for 600 seconds with a maximum of 1,800.
fn cluster_with_user(revocation: &str) -> TestCluster {
    let mut cluster = database_cluster();
    cluster
        .write(ROLE, json!({ "revocation_statements": revocation }))
        .unwrap();

    cluster.read("db/creds/app").unwrap();
    cluster.confirm_credential();
    cluster
}

fn revocation(cluster: &mut TestCluster) -> DatabaseUserRevocation {
    let record = cluster.rows::<Credentials>().remove(0).value;
    let planned = cluster.commit(|context, _| {
        credential_revocation(context, &record).map(|response| Plan {
            txn: Default::default(),
            response,
        })
    });

    match planned.unwrap() {
        CredentialRevocation::Database(_, user) => user,
        _ => panic!("expected a database user"),
    }
}

#[test]
fn a_renewal_uses_the_current_ttls() {
    let mut cluster = cluster_with_user("OLD");
    cluster.advance_seconds(100);

    for (change, increment, expected) in [
        (json!({ "default_ttl": 300 }), "", 300),
        (json!({ "default_ttl": 0 }), "", 1_700),
        (json!({ "max_ttl": 900 }), "720h", 800),
        (json!({ "max_ttl": 9_000 }), "720h", 8_900),
        (json!({ "max_ttl": 0 }), "24h", 86_400),
        // The last increment is repeated.
        (json!({ "default_ttl": 60 }), "", 86_400),
    ] {
        cluster.write(ROLE, change.clone()).unwrap();
        assert_eq!(
            cluster.renew_lease(increment).unwrap(),
            expected,
            "{change}"
        );
    }

    cluster.write(ROLE, json!({ "max_ttl": 90 })).unwrap();
    assert_eq!(reason(cluster.renew_lease("")), "LEASE_MAX_TTL_REACHED");
}

#[test]
fn the_stored_copy_applies_if_the_role_is_gone_or_has_another_connection() {
    for is_deleted in [false, true] {
        let mut cluster = cluster_with_user("OLD");
        let change = json!({ "revocation_statements": "NEW", "default_ttl": 60, "max_ttl": 9_000 });
        cluster.write(ROLE, change).unwrap();
        assert_eq!(revocation(&mut cluster).templates, ["NEW"]);

        if is_deleted {
            cluster.delete(ROLE).unwrap();
        } else {
            cluster.write(ROLE, json!({ "db_name": "other" })).unwrap();
        }

        assert_eq!(revocation(&mut cluster).templates, ["OLD"]);
        assert_eq!(cluster.renew_lease("").unwrap(), 600);
        assert_eq!(cluster.renew_lease("720h").unwrap(), 1_800);
    }
}

#[test]
fn the_other_accounts_of_the_original_statements_are_dropped_or_disabled() {
    let mut cluster = cluster_with_user(
        r#"DROP ROLE "{{name}}", "{{username}}.a", {{name}}_b; ALTER ROLE "{{name}}_c" NOLOGIN"#,
    );
    assert!(revocation(&mut cluster).companions.is_empty());

    let statement = r#"DROP ROLE "{{name}}" -- , {{name}}_b"#;
    cluster
        .write(ROLE, json!({ "revocation_statements": statement }))
        .unwrap();

    let user = revocation(&mut cluster);
    let dropped: Vec<_> = user
        .companions
        .iter()
        .map(|one| {
            (
                one.name.strip_prefix(&user.name).unwrap(),
                one.templates.is_empty(),
            )
        })
        .collect();
    assert_eq!(dropped, [(".a", true), ("_b", false), ("_c", false)]);
}
