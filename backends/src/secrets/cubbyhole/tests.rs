//! Tests of the cubbyhole and its stored rows.

use std::num::NonZeroU32;

use tenure_core::{
    random::Random,
    request_error::RequestError,
    state::{CleanupQueue, CleanupTask, CubbyholeRecord, CubbyholeSecrets, Cubbyholes, Row, Txn},
    token::{self, Context, CreateRequest, Revoke, TokenTarget, authorize, identify},
    types::{PolicySet, Secret, TokenId},
};

use crate::testing::*;

fn write(
    cluster: &mut TestCluster,
    token: &TokenId,
    path: &str,
    data: &str,
) -> Result<(), RequestError> {
    cluster
        .request_as(token, path, TestRequest::Write(data.as_bytes()))
        .map(drop)
}

fn read(cluster: &mut TestCluster, token: &TokenId, path: &str) -> Result<Value, RequestError> {
    cluster
        .request_as(token, path, TestRequest::Read(b""))
        .map(reply_json)
}

/// Returns the number of secret rows and of summary rows (one per cubbyhole).
fn row_counts(cluster: &TestCluster) -> (usize, usize) {
    let secrets = cluster.rows::<CubbyholeSecrets>().len();
    (secrets, cluster.rows::<Cubbyholes>().len())
}

/// Cleans up the cubbyholes of removed tokens, one secret per step.
fn clean_up(cluster: &mut TestCluster) {
    while let Some(queued) = cluster.rows::<CleanupQueue>().pop() {
        let CleanupTask::Cubbyhole(token) = queued.key else {
            panic!("{:?}", queued.key);
        };
        let step = |context: Context<'_>, _: &mut dyn Random| {
            token::clean_up_cubbyhole(context, &token, 1)
        };
        while cluster.commit(step).unwrap() {}
    }
}

fn revoke(cluster: &mut TestCluster, token: &TokenId) {
    let root = cluster.root.clone();
    cluster
        .commit(|context, random| {
            let caller = identify(context, &root)?;
            let action = Revoke(TokenTarget::Id(token.clone()));
            token::revoke(&authorize(context, &caller, action)?, random)
        })
        .unwrap();
}

#[test]
fn one_step_cleans_up_many_cubbyholes_within_its_limit() {
    let mut cluster = TestCluster::new(1);
    for _ in 0..10 {
        let token = cluster.child();
        write(&mut cluster, &token, "cubbyhole/a", r#"{"k":"v"}"#).unwrap();
        revoke(&mut cluster, &token);
    }
    // Each cubbyhole has one secret and one queue row.
    for (limit, skips_others, remaining) in [(8, false, 6), (100, true, 5), (100, false, 0)] {
        let CleanupTask::Cubbyhole(first) = cluster.rows::<CleanupQueue>()[0].key else {
            panic!("the task is not for a cubbyhole");
        };
        let step = |context: Context<'_>, _: &mut dyn Random| {
            token::clean_up_cubbyholes(context, first, limit, |_| skips_others)
        };
        cluster.commit(step).unwrap();
        assert_eq!(row_counts(&cluster), (remaining, 0));
        assert_eq!(cluster.rows::<CleanupQueue>().len(), remaining);
    }
}

#[test]
fn cubbyhole_is_private_to_its_token() {
    let mut cluster = TestCluster::new(1);
    let (owner, other, root) = (cluster.child(), cluster.child(), cluster.root.clone());
    write(&mut cluster, &owner, "cubbyhole/a/b", r#"{"k":"v"}"#).unwrap();
    write(&mut cluster, &owner, "cubbyhole/c", r#"{"k":"v"}"#).unwrap();
    assert_eq!(
        read(&mut cluster, &owner, "cubbyhole/a/b").unwrap(),
        json!({"k": "v"})
    );
    for non_owner in [&other, &root] {
        let seen = read(&mut cluster, non_owner, "cubbyhole/a/b");
        assert_eq!(reason(seen), "SECRET_NOT_FOUND");
        let listed = cluster.request_as(non_owner, "cubbyhole/", TestRequest::List("", 10));
        assert_eq!(reason(listed), "SECRET_NOT_FOUND");
    }
    let page = cluster
        .request_as(&owner, "cubbyhole/", TestRequest::List("", 1))
        .unwrap();
    assert_eq!(page.keys, ["a/"]);
    let page = cluster
        .request_as(&owner, "cubbyhole", TestRequest::List(&page.next_page, 1))
        .unwrap();
    assert_eq!(
        (page.keys, page.next_page),
        (vec!["c".to_owned()], String::new())
    );
    // A write replaces the whole secret.
    write(&mut cluster, &owner, "cubbyhole/c", r#"{"z":1}"#).unwrap();
    assert_eq!(
        read(&mut cluster, &owner, "cubbyhole/c").unwrap(),
        json!({"z": 1})
    );
    for path in ["cubbyhole/a/b", "cubbyhole/c", "cubbyhole/c"] {
        cluster
            .request_as(&owner, path, TestRequest::Delete)
            .unwrap();
    }
    assert_eq!(row_counts(&cluster), (0, 0));
    assert_eq!(
        reason(write(&mut cluster, &owner, "cubbyhole/c", "{}")),
        "INVALID_ARGUMENT"
    );
    assert_eq!(
        reason(write(&mut cluster, &owner, "cubbyhole", r#"{"k":1}"#)),
        "PERMISSION_DENIED"
    );
}

#[test]
fn cubbyhole_is_deleted_with_its_token() {
    let mut cluster = TestCluster::new(2);
    let (token, other) = (cluster.child(), cluster.child());
    for path in ["cubbyhole/a", "cubbyhole/a/b", "cubbyhole/c"] {
        write(&mut cluster, &token, path, r#"{"k":"v"}"#).unwrap();
    }
    write(&mut cluster, &other, "cubbyhole/a", r#"{"k":"v"}"#).unwrap();
    revoke(&mut cluster, &token);
    assert_eq!(row_counts(&cluster), (4, 1));
    clean_up(&mut cluster);
    assert_eq!(row_counts(&cluster), (1, 1));
    revoke(&mut cluster, &other);
    clean_up(&mut cluster);
    // If the token has children, the cleanup of the revoked token tree removes the cubbyhole.
    let token = cluster.child();
    let parent = token.clone();
    cluster
        .commit(|context, random| {
            let caller = identify(context, &parent)?;
            let permit = authorize(context, &caller, token::Create::default())?;
            token::create(&permit, CreateRequest::default(), random)
        })
        .unwrap();
    write(&mut cluster, &token, "cubbyhole/a", r#"{"k":"v"}"#).unwrap();
    revoke(&mut cluster, &token);
    assert_eq!(
        reason(read(&mut cluster, &token, "cubbyhole/a")),
        "INVALID_TOKEN"
    );
    let mut cursor = token::TreeCursor::default();
    let hash = cluster.barrier.token_hash(&token);
    for _ in 0..10 {
        let progress = cluster.commit(|context, _| token::clean_up(context, &hash, cursor, 100));
        match progress.unwrap() {
            token::TreeProgress::More(next) => cursor = next,
            token::TreeProgress::Done => break,
        }
    }
    clean_up(&mut cluster);
    assert_eq!(row_counts(&cluster), (0, 0));
}

/// The size of a write's transaction does not depend on the cubbyhole's other secrets.
#[test]
fn small_write_makes_small_transaction() {
    let mut cluster = TestCluster::new(6);
    let token = cluster.child();
    let large = format!(r#"{{"k":"{}"}}"#, "x".repeat(1_000_000));
    write(&mut cluster, &token, "cubbyhole/large", &large).unwrap();
    for (path, request) in [
        ("cubbyhole/s", TestRequest::Write(br#"{"k":"small"}"#)),
        ("cubbyhole/s", TestRequest::Write(br#"{"k":"again"}"#)),
        ("cubbyhole/s", TestRequest::Delete),
    ] {
        let mut bytes = 0;
        cluster
            .commit(|context, random| {
                let caller = identify(context, &token)?;
                let planned = plan(context, &caller, path, request, random)?;
                bytes = planned.txn.size_bytes();
                Ok::<_, RequestError>(planned)
            })
            .unwrap();
        assert!((1..500).contains(&bytes), "{bytes} bytes");
    }
}

/// A cubbyhole in the old single-record format is readable, and the next write gives each secret a
/// row.
#[test]
fn legacy_record_is_migrated_on_write() {
    let mut cluster = TestCluster::new(7);
    let token = cluster.child();
    let secrets = ["a", "b/c", "d"].map(|path| {
        let data = format!(r#"{{"is":"{path}"}}"#);
        (path.to_owned(), Secret::new(data.into_bytes()))
    });
    let old = CubbyholeRecord {
        secrets: secrets.into(),
        ..CubbyholeRecord::default()
    };
    let (hash, mut txn) = (cluster.barrier.token_hash(&token), Txn::default());
    txn.insert::<Cubbyholes>(&cluster.barrier, &hash, &old, &mut cluster.random)
        .unwrap();
    cluster.store.commit(txn.into_ops());
    let names = |cluster: &mut TestCluster| {
        let page = cluster.request_as(&token, "cubbyhole", TestRequest::List("", 10));
        page.unwrap().keys
    };
    let secret_data = |path: &str| json!({ "is": path });
    assert_eq!(
        read(&mut cluster, &token, "cubbyhole/b/c").unwrap(),
        secret_data("b/c")
    );
    assert_eq!(names(&mut cluster), ["a", "b/", "d"]);

    write(&mut cluster, &token, "cubbyhole/a", r#"{"is":"new"}"#).unwrap();
    assert_eq!(row_counts(&cluster), (3, 1));
    let summary = &cluster.rows::<Cubbyholes>()[0].value;
    assert_eq!((summary.secrets.len(), summary.rows), (0, 3));
    assert_eq!(
        read(&mut cluster, &token, "cubbyhole/a").unwrap(),
        secret_data("new")
    );
    assert_eq!(
        read(&mut cluster, &token, "cubbyhole/b/c").unwrap(),
        secret_data("b/c")
    );
    assert_eq!(names(&mut cluster), ["a", "b/", "d"]);
    for path in ["a", "b/c", "d"] {
        let path = format!("cubbyhole/{path}");
        cluster
            .request_as(&token, &path, TestRequest::Delete)
            .unwrap();
    }
    assert_eq!(row_counts(&cluster), (0, 0));
}

/// Rows that are older than the token must be ignored.
#[test]
fn recreated_token_does_not_see_old_secrets() {
    let mut cluster = TestCluster::new(3);
    let token = cluster.child();
    write(&mut cluster, &token, "cubbyhole/a", r#"{"k":"v"}"#).unwrap();
    // Simulate rows left behind by an earlier token with the same custom ID.
    let mut txn = Txn::default();
    for row in cluster.rows::<Cubbyholes>() {
        let row = Row {
            create_revision: 1,
            ..row
        };
        txn.update::<Cubbyholes>(&cluster.barrier, &row, &mut cluster.random)
            .unwrap();
    }
    for row in cluster.rows::<CubbyholeSecrets>() {
        let row = Row {
            create_revision: 1,
            ..row
        };
        txn.update::<CubbyholeSecrets>(&cluster.barrier, &row, &mut cluster.random)
            .unwrap();
    }
    cluster.store.commit(txn.into_ops());
    let listed = cluster.request_as(&token, "cubbyhole", TestRequest::List("", 10));
    assert_eq!(reason(listed), "SECRET_NOT_FOUND");
    assert_eq!(
        reason(read(&mut cluster, &token, "cubbyhole/a")),
        "SECRET_NOT_FOUND"
    );
    write(&mut cluster, &token, "cubbyhole/b", r#"{"k":1}"#).unwrap();
    assert_eq!(
        reason(read(&mut cluster, &token, "cubbyhole/a")),
        "SECRET_NOT_FOUND"
    );
    assert_eq!(
        read(&mut cluster, &token, "cubbyhole/b").unwrap(),
        json!({"k": 1})
    );
}

#[test]
fn write_on_last_use_is_rejected() {
    let mut cluster = TestCluster::new(4);
    let root = cluster.root.clone();
    let token = cluster
        .commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, token::Create::default())?;
            let request = CreateRequest {
                policies: PolicySet::parse(["default"]).unwrap(),
                num_uses: NonZeroU32::new(1),
                ..CreateRequest::default()
            };
            token::create(&permit, request, random)
        })
        .unwrap()
        .id;
    let written = cluster.commit(|context, random| {
        let caller = identify(context, &token)?;
        let spent = token::spend_use(context, &caller, random)?;
        plan(
            context,
            &spent.response,
            "cubbyhole/a",
            TestRequest::Write(br#"{"k":1}"#),
            random,
        )
    });
    assert_eq!(reason(written), "LAST_USE");
}

#[test]
fn cubbyhole_size_is_limited() {
    let mut cluster = TestCluster::new(5);
    let token = cluster.child();
    let over_half_limit = format!(r#"{{"k":"{}"}}"#, "x".repeat(600_000));
    write(&mut cluster, &token, "cubbyhole/a", &over_half_limit).unwrap();
    assert_eq!(
        reason(write(&mut cluster, &token, "cubbyhole/b", &over_half_limit)),
        "CUBBYHOLE_FULL"
    );
    write(&mut cluster, &token, "cubbyhole/a", r#"{"k":1}"#).unwrap();
    for index in 1..256 {
        write(
            &mut cluster,
            &token,
            &format!("cubbyhole/{index}"),
            r#"{"k":1}"#,
        )
        .unwrap();
    }
    assert_eq!(
        reason(write(&mut cluster, &token, "cubbyhole/more", r#"{"k":1}"#)),
        "CUBBYHOLE_FULL"
    );
}
