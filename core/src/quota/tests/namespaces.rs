//! Tests of lease count quotas on namespaces.

use crate::{
    quota::{self, QuotaError, WriteLeaseCount},
    state::{LeaseQuotaCreations, Txn},
    token::{
        CreateRequest, Plan, TokenTarget, authorize, identify,
        tests::{TestCluster, policies},
    },
    types::{Namespace, Path, TokenId},
};

/// Each quota's path and inheritance, and its count once every namespace has one token and one lease.
const QUOTAS: [(&str, Option<bool>, u64); 7] = [
    ("", None, 11),
    ("a/", None, 3),
    ("a/auth/token", None, 1),
    ("a/db/", Some(true), 2),
    ("a/eu/", None, 2),
    ("b/", Some(true), 4),
    ("db", Some(true), 1),
];

fn write(
    cluster: &mut TestCluster,
    root: &TokenId,
    path: &str,
    inheritable: Option<bool>,
    max: u64,
) -> Result<bool, QuotaError> {
    cluster.commit(|context, random| {
        let action = WriteLeaseCount {
            name: Path::parse(&format!("q{}", path.replace('/', "-"))).unwrap(),
            path: path.to_owned(),
            inheritable,
            max,
        };
        quota::write_lease_count(
            &authorize(context, &identify(context, root)?, action)?,
            random,
        )
    })
}

fn write_all(cluster: &mut TestCluster, root: &TokenId) {
    for (path, inheritable, _) in QUOTAS {
        write(cluster, root, path, inheritable, 99).unwrap();
    }
}

/// Finishes the initial scans, and returns the counts in the order of the paths.
fn counts(cluster: &mut TestCluster) -> Vec<u64> {
    while cluster
        .commit(|context, random| quota::count_existing(context, 1, random))
        .unwrap()
    {}

    quota::lease_count_usage(&cluster.view())
        .unwrap()
        .iter()
        .map(|usage| usage.count)
        .collect()
}

fn delete_quotas(cluster: &mut TestCluster) {
    let deleted = cluster.commit(|context, random| {
        let mut txn = Txn::default();
        quota::delete_for_namespace(context, &mut txn, random).map(|()| Plan { txn, response: () })
    });
    deleted.unwrap();
}

/// Creates `a`, `a/eu`, `b` and `b/eu`, and fills them and the root.
fn populate(cluster: &mut TestCluster, root: &TokenId) {
    // A lease of the root can have the same full path as one of a tenant.
    cluster.grant_default(root, "a/db");
    cluster.grant_default(root, "db/app");
    cluster.child(root, "default");

    for top in ["a", "b"] {
        for name in [top, "eu"] {
            cluster.namespace = cluster.create_namespace(name);
            cluster.grant_default(root, "db/app");
            cluster.child(root, "default");
        }

        cluster.namespace = Namespace::ROOT;
    }
}

#[test]
fn counts_are_exact_whether_the_quota_or_the_namespace_is_older() {
    for quota_is_older in [true, false] {
        let (mut cluster, root) = TestCluster::with_root(1);
        if quota_is_older {
            write_all(&mut cluster, &root);
        }
        populate(&mut cluster, &root);
        write_all(&mut cluster, &root);

        assert_eq!(counts(&mut cluster), QUOTAS.map(|(_, _, count)| count));

        cluster.revoke(&root, TokenTarget::Caller).unwrap();
        cluster.run_all_cleanup();
        assert_eq!(counts(&mut cluster), [0; 7]);
    }
}

#[test]
fn changing_inheritance_counts_again() {
    let (mut cluster, root) = TestCluster::with_root(1);
    populate(&mut cluster, &root);

    for (inheritable, expected) in [(None, 11), (Some(false), 3), (None, 3), (Some(true), 11)] {
        write(&mut cluster, &root, "", inheritable, 99).unwrap();

        assert_eq!(counts(&mut cluster), [expected]);
    }
}

#[test]
fn a_quota_is_enforced_until_it_is_deleted_with_its_namespace() {
    let (mut cluster, root) = TestCluster::with_root(1);
    for path in ["a/", "a/db", "ab/"] {
        write(&mut cluster, &root, path, None, 1).unwrap();
    }
    cluster.namespace = cluster.create_namespace("a");
    cluster.grant_default(&root, "db");

    let request = CreateRequest {
        policies: policies(&["default"]),
        ..CreateRequest::default()
    };
    assert_eq!(
        cluster
            .create(&root, request)
            .err()
            .map(|error| error.reason()),
        Some("QUOTA_EXCEEDED")
    );

    delete_quotas(&mut cluster);

    cluster.namespace = Namespace::ROOT;
    assert_eq!(counts(&mut cluster), [0]);
    assert_eq!(cluster.rows::<LeaseQuotaCreations>().len(), 1);
}

#[test]
fn deleting_a_tenants_child_keeps_its_quota() {
    let (mut cluster, root) = TestCluster::with_root(1);
    write(&mut cluster, &root, "a/eu/", None, 1).unwrap();
    for name in ["a", "eu"] {
        cluster.namespace = cluster.create_namespace(name);
    }

    delete_quotas(&mut cluster);

    cluster.namespace = Namespace::ROOT;
    assert_eq!(counts(&mut cluster), [0]);
}
