//! Tests of leases in namespaces.

use super::*;
use crate::{
    barrier::NameHash,
    namespace::{self, ManageNamespaces, Name},
    state::{BatchOwner, EventKind, LeasedCredential, Txn},
    types::{
        DisplayName, MountId, Namespace, NamespaceId,
        limits::{
            CLEANUP_ROWS_MAX, NAMESPACE_DEPTH_MAX, NAMESPACE_NAME_BYTES_MAX, PATH_SEGMENTS_MAX,
        },
    },
};

const ADMIN: &str = r#"path "*" { capabilities = ["read", "update", "list", "sudo"] }"#;
const GRANT_IN_SHOP: &str = r#"path "shop/sys/leases/grant/*" { capabilities = ["update"] }"#;

/// Enters a new child of the root, and returns its administrator.
fn enter_tenant(cluster: &mut TestCluster, root: &TokenId, name: &str) -> TokenId {
    cluster.namespace = Namespace::ROOT;
    cluster.namespace = cluster.create_namespace(name);
    cluster.write_policy("admin", ADMIN);
    cluster.child(root, "admin")
}

fn selected(cluster: &TestCluster, caller: &TokenId, id: &LeaseId) -> Option<Namespace> {
    cluster
        .read(|context| select_namespace(context, Some(caller), id, &LookupLease(id.clone())))
        .unwrap()
}

fn with_suffix(id: &LeaseId, suffix: &str) -> LeaseId {
    LeaseId::parse(&[NamespaceId::split_suffix(&id.text()).0, suffix].concat()).unwrap()
}

/// The fault of CVE-2026-45808.
#[test]
fn a_foreign_lease_looks_like_one_of_an_unknown_namespace() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let user = cluster.child(&root, "default");
    let owner = enter_tenant(&mut cluster, &root, "shop");
    let shop = cluster.namespace.clone();
    let lease = cluster.grant_default(&owner, "db");
    let token_lease = LeaseId::parse(&cluster.list_lease_ids(&owner, "auth", 9)[0]).unwrap();
    let sibling = enter_tenant(&mut cluster, &root, "bank");
    let unknown = with_suffix(&lease, &format!(".{}", "ab".repeat(16)));

    for (namespace, caller) in [
        (cluster.namespace.clone(), sibling),
        (Namespace::ROOT, user),
    ] {
        cluster.namespace = namespace;
        let expected = cluster.revoke_lease(&caller, &unknown).unwrap_err();
        assert!(matches!(expected, LeaseError::NotFoundAmongOwn(_)));

        for id in [&lease, &token_lease, &unknown] {
            assert_eq!(selected(&cluster, &caller, id), None);

            for error in [
                cluster.lookup_lease(&caller, id).unwrap_err(),
                cluster
                    .renew_lease(&caller, id, TtlRequest::Default)
                    .unwrap_err(),
                cluster.revoke_lease(&caller, id).unwrap_err(),
            ] {
                assert_eq!(error.to_string(), expected.to_string());
            }
        }
    }

    assert_eq!(selected(&cluster, &owner, &lease), Some(shop.clone()));

    cluster.namespace = shop;
    let stripped = cluster.revoke_lease(&owner, &with_suffix(&lease, ""));
    assert!(matches!(stripped, Err(LeaseError::NotFoundAmongOwn(_))));
    assert_eq!(reason(cluster.lookup_lease(&owner, &lease)), "OK");
}

#[test]
fn a_tenants_token_stays_valid_for_a_lease_that_it_cannot_reach() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let owner = enter_tenant(&mut cluster, &root, "shop");
    let foreign = cluster.grant_default(&owner, "db");
    let unknown = with_suffix(&foreign, &format!(".{}", "ab".repeat(16)));
    let caller = enter_tenant(&mut cluster, &root, "bank");
    let bank = std::mem::replace(&mut cluster.namespace, Namespace::ROOT);

    for id in [&foreign, &unknown] {
        assert_eq!(selected(&cluster, &caller, id), Some(bank.clone()));
    }
}

#[test]
fn a_parents_token_manages_only_its_own_lease_unless_that_is_denied() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let sudo = r#"path "sys/leases/*" { capabilities = ["update", "sudo"] }"#;
    cluster.write_policy("app", &format!("{GRANT_IN_SHOP}\n{sudo}"));
    let app = cluster.child(&root, "app");
    let admin = enter_tenant(&mut cluster, &root, "shop");
    let own = cluster.grant_default(&app, "db");
    let other = cluster.grant_default(&admin, "db");

    assert_eq!(selected(&cluster, &app, &own), Some(Namespace::ROOT));

    cluster.namespace = Namespace::ROOT;
    assert_eq!(reason(cluster.lookup_lease(&app, &own)), "OK");
    assert_eq!(
        reason(cluster.renew_lease(&app, &own, TtlRequest::Default)),
        "OK"
    );
    assert_eq!(
        reason(cluster.revoke_lease(&app, &other)),
        "LEASE_NOT_FOUND"
    );

    cluster.write_policy("app", r#"path "shop/*" { capabilities = ["deny"] }"#);
    let denied = cluster.renew_lease(&app, &own, TtlRequest::Default);
    assert!(matches!(
        denied,
        Err(LeaseError::Token(TokenError::NotGranted(_)))
    ));
}

#[test]
fn a_listing_and_its_cursors_have_nothing_of_other_namespaces() {
    let (mut cluster, root) = TestCluster::with_root(1);
    cluster.write_policy("app", r#"path "*" { capabilities = ["update", "list"] }"#);
    let app = cluster.child(&root, "app");
    let shop = cluster.create_namespace("shop");
    cluster.namespace = shop.clone();
    let eu = cluster.create_namespace("eu");

    for namespace in [eu, shop.clone(), Namespace::ROOT] {
        cluster.namespace = namespace;
        let mut expected: Vec<_> = (0..50)
            .map(|n| cluster.grant_default(&app, &format!("p{}", n % 40)).text())
            .collect();
        expected.sort();

        for (caller, limit) in [(&root, 1), (&root, 500), (&app, 1), (&app, 7)] {
            assert_eq!(cluster.list_lease_ids(caller, "", limit), expected);
        }
    }

    let page = cluster.with_list_permit(&root, &None, |permit| {
        list(permit, LeaseListScope::Readable, Some(&shop.chain()), 1)
    });
    assert!(
        page.leases
            .iter()
            .all(|lease| lease.id.namespace().is_root())
    );
    assert!(
        page.next
            .is_none_or(|next| !next.starts_with(&shop.chain()))
    );

    cluster.namespace = cluster.create_namespace("bank");
    let foreign = cluster.with_list_permit(&root, &None, |permit| {
        Ok(reason(count(permit, Some(&shop.chain()), None)))
    });
    assert_eq!(foreign, "INVALID_ARGUMENT");
}

#[test]
fn a_prefix_revocation_stays_in_its_namespace() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let local = cluster.grant_default(&root, "shop/workers");
    let admin = enter_tenant(&mut cluster, &root, "shop");
    let lease = cluster.grant_default(&admin, "db");
    cluster.namespace = Namespace::ROOT;

    for (prefix, expected) in [
        ("shop/db", "INVALID_ARGUMENT"),
        (lease.text().as_str(), "INVALID_ARGUMENT"),
        ("db", "OK"),
        ("shop", "OK"),
    ] {
        assert_eq!(
            reason(cluster.revoke_leases(&root, prefix)),
            expected,
            "{prefix}"
        );
    }

    assert_eq!(
        reason(cluster.lookup_lease(&root, &local)),
        "LEASE_NOT_FOUND"
    );
    assert_eq!(reason(cluster.lookup_lease(&root, &lease)), "OK");
}

#[test]
fn a_namespace_in_a_prefix_or_an_id_is_reported() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let admin = enter_tenant(&mut cluster, &root, "shop");
    let lease = cluster.grant_default(&admin, "db");

    let prefixed = LeaseId::parse(&format!("shop/{}", lease.text())).unwrap();
    assert_eq!(
        reason(cluster.revoke_lease(&root, &prefixed)),
        "INVALID_ARGUMENT"
    );

    cluster.namespace = Namespace::ROOT;
    let error = cluster.revoke_leases(&root, "shop/db").unwrap_err();
    assert!(
        error
            .to_string()
            .contains("`shop/sys/leases/revoke-prefix/db`")
    );

    let prefix = Path::parse("shop/db").ok();
    let listed = cluster.with_list_permit(&root, &prefix, |permit| {
        Ok(reason(list(permit, LeaseListScope::Managed, None, 1)))
    });
    assert_eq!(listed, "INVALID_ARGUMENT");
}

/// The fault of CVE-2020-7220.
#[test]
fn deleting_a_namespace_revokes_an_ancestors_leases_and_stops_grants() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let local = cluster.grant_default(&root, "db");
    enter_tenant(&mut cluster, &root, "shop");
    let lease = cluster.grant_default(&root, "db");
    let shop = std::mem::replace(&mut cluster.namespace, Namespace::ROOT);

    let deleted = cluster.commit(|context, random| {
        let action = ManageNamespaces::Delete(Name::parse("shop").unwrap());
        namespace::delete(
            &authorize(context, &identify(context, &root)?, action)?,
            random,
        )
    });
    deleted.unwrap();

    assert_eq!(
        reason(cluster.lookup_lease(&root, &lease)),
        "LEASE_NOT_FOUND"
    );
    assert_eq!(reason(cluster.lookup_lease(&root, &local)), "OK");

    cluster.run_all_cleanup();
    assert_eq!(cluster.lease_rows(), (1, 1));

    cluster.namespace = shop;
    assert_eq!(
        reason(cluster.grant(&root, "db", request(TtlRequest::Default))),
        "NAMESPACE_CLOSING"
    );
}

#[test]
fn a_cleanup_step_of_the_longest_leases_fits_in_a_transaction() {
    const RAFT_TRANSACTION_BYTES_MAX: usize = 2 << 20;

    let (mut cluster, root) = TestCluster::with_root(1);
    for _ in 0..NAMESPACE_DEPTH_MAX {
        cluster.namespace = cluster.create_namespace(&"n".repeat(NAMESPACE_NAME_BYTES_MAX));
    }
    let longest = vec!["s".repeat(31); PATH_SEGMENTS_MAX].join("/");
    let id = cluster.grant_default(&root, &longest);

    assert_eq!(LeaseId::parse(&id.text()), Ok(id.clone()));
    assert_eq!(cluster.list_lease_ids(&root, &longest, 1), [id.text()]);

    // A batch token's credential has the most index rows.
    let mut row = cluster.rows::<Leases>().remove(0);
    row.value.batch = Some(BatchOwner {
        namespace: cluster.namespace.clone(),
        parent: Some(row.value.token),
        path: longest,
        display_name: DisplayName::from_record(String::new()),
        expires: cluster.now,
        created_revision: 0,
        role: None,
        entity: None,
    });
    row.value.credential = Some(LeasedCredential {
        mount: MountId::from_slice(&[1; 16]).unwrap(),
        connection: NameHash::ROOT,
        issuing: false,
        max_ttl: None,
    });

    let mut txn = Txn::default();
    remove(
        &cluster.barrier,
        &mut txn,
        &row,
        Termination::new(EventKind::Revoked, cluster.now),
    );
    txn.seal_events(&cluster.barrier, &mut cluster.random)
        .unwrap();

    let step_bytes = txn.size_bytes() * CLEANUP_ROWS_MAX;
    assert!(step_bytes < RAFT_TRANSACTION_BYTES_MAX, "{step_bytes}");
}
