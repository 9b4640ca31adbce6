//! Computes the transactions of two requests from the same state, and checks that their read and
//! write sets conflict whenever one must observe the other.

use super::*;
use crate::{
    state::{Op, Txn, ViewReadSet},
    types::limits::CLEANUP_ROWS_MAX,
};

/// Mirrors the commit-time conflict check: returns whether any write touches the read set.
pub(crate) fn conflict(reads: &ViewReadSet, txn: Txn) -> bool {
    let is_in_read_set = |key: &[u8]| {
        reads.keys.iter().any(|read| read == key)
            || reads
                .ranges
                .iter()
                .any(|(start, end)| **start <= *key && key < end)
    };
    txn.into_ops().iter().any(|op| match op {
        Op::Put { key, .. } | Op::Delete(key) => is_in_read_set(key),
        // This operation writes only events, which are never in a read set.
        Op::PutAtRevision { .. } => false,
        Op::DeleteRange(..) => true,
    })
}

/// Plans an operation without committing it.
pub(crate) fn plan<T, E: std::fmt::Debug>(
    cluster: &mut TestCluster,
    operation: impl FnOnce(Context<'_>, &mut dyn Random) -> Result<Plan<T>, E>,
) -> (ViewReadSet, Txn) {
    let view = View::root(&cluster.store, &cluster.barrier);
    let (ttl, now) = (&cluster.ttl, cluster.now);
    let context = Context {
        view: &view,
        revocations: &cluster.revocations,
        cache: &cluster.cache,
        ttl,
        now,
        parameters: &(),
        remote: None,
        find_name: |_, _| Ok(None),
        client_certificates: &[],
        wrap_ttl: None,
    };
    let txn = operation(context, &mut cluster.random).unwrap().txn;
    (view.into_reads(), txn)
}

fn plan_create(cluster: &mut TestCluster, caller: &TokenId) -> (ViewReadSet, Txn) {
    plan(cluster, |context, random| {
        let caller = identify(context, caller)?;
        create(
            &authorize(context, &caller, Create::default())?,
            CreateRequest::default(),
            random,
        )
    })
}

fn plan_revoke(
    cluster: &mut TestCluster,
    caller: &TokenId,
    target: &TokenId,
) -> (ViewReadSet, Txn) {
    plan(cluster, |context, random| {
        let caller = identify(context, caller)?;
        revoke(
            &authorize(context, &caller, Revoke(TokenTarget::Id(target.clone())))?,
            random,
        )
    })
}

#[test]
fn child_creation_conflicts_with_revocation_of_an_ancestor() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let tree_root = cluster.create(&root, CreateRequest::default()).unwrap().id;
    let middle = cluster
        .create(&tree_root, CreateRequest::default())
        .unwrap()
        .id;
    let leaf = cluster
        .create(&middle, CreateRequest::default())
        .unwrap()
        .id;
    // Creation conflicts with a tombstone (the record that revokes a tree) on any ancestor, and
    // with direct deletion of the parent.
    for revoked in [&tree_root, &middle, &leaf] {
        let (create_reads, create) = plan_create(&mut cluster, &leaf);
        let (revoke_reads, revoke) = plan_revoke(&mut cluster, &root, revoked);
        assert!(conflict(&create_reads, revoke));
        // If the creation commits first, only the direct deletion must conflict. A tombstone need
        // not, because it also revokes the new child.
        if revoked == &leaf {
            assert!(conflict(&revoke_reads, create));
        }
    }
}

#[test]
fn child_creation_conflicts_with_revoke_orphan() {
    let (mut cluster, root) = TestCluster::with_root(2);
    let parent = cluster.create(&root, CreateRequest::default()).unwrap().id;
    cluster.child(&parent, "a");
    let (create_reads, _) = plan_create(&mut cluster, &parent);
    let (_, orphaning) = plan(&mut cluster, |context, random| {
        let caller = identify(context, &root)?;
        let action = RevokeOrphan(TokenTarget::Id(parent.clone()));
        revoke_orphan(&authorize(context, &caller, action)?, random)
    });
    assert!(conflict(&create_reads, orphaning));
}

#[test]
fn two_uses_conflict_but_two_child_creations_do_not() {
    let (mut cluster, root) = TestCluster::with_root(3);
    let request = CreateRequest {
        num_uses: std::num::NonZeroU32::new(5),
        ..CreateRequest::default()
    };
    let limited = cluster.create(&root, request).unwrap().id;
    let spend = |cluster: &mut TestCluster| {
        plan(cluster, |context, random| {
            let caller = identify(context, &limited)?;
            spend_use(context, &caller, random)
        })
    };
    let (reads, _) = spend(&mut cluster);
    let (_, txn) = spend(&mut cluster);
    assert!(conflict(&reads, txn));

    let (reads, _) = plan_create(&mut cluster, &root);
    let (_, txn) = plan_create(&mut cluster, &root);
    assert!(!conflict(&reads, txn));
}

#[test]
fn two_creations_with_one_custom_id_conflict() {
    let (mut cluster, root) = TestCluster::with_root(4);
    let plan_custom = |cluster: &mut TestCluster| {
        plan(cluster, |context, random| {
            let caller = identify(context, &root)?;
            let id = Some(TokenId::custom("chosen-id").unwrap());
            create(
                &authorize(context, &caller, Create::default())?,
                CreateRequest {
                    id,
                    ..CreateRequest::default()
                },
                random,
            )
        })
    };
    let (reads, _) = plan_custom(&mut cluster);
    let (_, txn) = plan_custom(&mut cluster);
    assert!(conflict(&reads, txn));
}

#[test]
fn renewal_conflicts_with_expiry_of_the_same_token() {
    let (mut cluster, root) = TestCluster::with_root(5);
    let id = cluster.child(&root, "a");
    let (renew_reads, renewal) = plan(&mut cluster, |context, random| {
        let caller = identify(context, &id)?;
        renew(
            &authorize(
                context,
                &caller,
                Renew(TokenTarget::Caller, ttl_request("1h")),
            )?,
            None,
            random,
        )
    });
    let row = cluster.rows::<TimeIndex>()[0].key.clone();
    cluster.now = row.at;
    let (expire_reads, expiry) = plan(&mut cluster, |context, random| {
        expire(context, std::slice::from_ref(&row), random)
    });
    assert!(conflict(&renew_reads, expiry));
    assert!(conflict(&expire_reads, renewal));
}

/// While a cleanup is paused below a token, that token is deleted by other means and recreated with
/// the same custom ID. The resumed cleanup must not delete the new token.
#[test]
fn recreated_token_survives_cleanup_of_its_predecessor() {
    let (mut cluster, root) = TestCluster::with_root(6);
    let request = |id, ttl| CreateRequest {
        id,
        ttl,
        policies: policies(&["root"]),
        ..CreateRequest::default()
    };
    let tree_root = cluster
        .create(&root, request(None, ttl_request("1000h")))
        .unwrap()
        .id;
    let custom_id = || Some(TokenId::custom("chosen-id").unwrap());
    let old = cluster
        .create(&tree_root, request(custom_id(), ttl_request("1h")))
        .unwrap()
        .id;
    for _ in 0..CLEANUP_ROWS_MAX {
        cluster.child(&old, "a");
    }
    cluster
        .revoke(&root, TokenTarget::Id(tree_root.clone()))
        .unwrap();
    let hash = cluster.barrier.token_hash(&tree_root);
    let step = |cluster: &mut TestCluster, cursor| {
        cluster
            .commit(|context, _| clean_up(context, &hash, cursor, CLEANUP_ROWS_MAX))
            .unwrap()
    };
    let TreeProgress::More(mut cursor) = step(&mut cluster, TreeCursor::default()) else {
        panic!("cleanup of this many children must take more than one step");
    };
    cluster.wait("2h");
    while cluster.expire(64) {}
    let again = cluster.create(&root, request(custom_id(), ttl_request("1h")));
    assert_eq!(
        reason(again),
        "TOKEN_CLEANUP_PENDING",
        "the old token's record must keep its ID taken"
    );
    cluster.clean_up(&cluster.barrier.token_hash(&old));
    cluster
        .create(&root, request(custom_id(), ttl_request("1h")))
        .unwrap();
    while let TreeProgress::More(next) = step(&mut cluster, cursor) {
        cursor = next;
    }
    assert!(cluster.is_valid(&old));
    // Only root and the new token remain.
    assert_eq!(cluster.counts(), [2, 2, 1, 1]);
}

/// Each of the last two root tokens can revoke itself without a warning while the other is valid.
/// The second to commit must conflict, so that it is planned again and warned.
#[test]
fn revocations_of_the_last_two_root_tokens_conflict() {
    let (mut cluster, root) = TestCluster::with_root(7);
    let orphan = |cluster: &mut TestCluster, ttl| {
        let request = CreateRequest {
            policies: policies(&["root"]),
            ttl,
            ..CreateRequest::default()
        };
        let created = cluster.create_at(&root, CreatePath::Orphan, request);
        created.unwrap().id
    };
    let other = orphan(&mut cluster, TtlRequest::default());
    let (reads, revocation) = plan_revoke(&mut cluster, &root, &root);
    let (other_reads, other_revocation) = plan_revoke(&mut cluster, &other, &other);
    assert!(conflict(&reads, other_revocation));
    assert!(conflict(&other_reads, revocation));

    // Cleanup of a terminated root token causes no conflict.
    cluster.revoke(&root, TokenTarget::Id(other)).unwrap();
    orphan(&mut cluster, ttl_request("1h"));
    cluster.wait("2h");
    let (reads, _) = plan_revoke(&mut cluster, &root, &root);
    let rows = cluster.rows::<TimeIndex>().into_iter().map(|row| row.key);
    let rows: Vec<_> = rows.collect();
    assert_eq!(rows.len(), 1);
    let (_, clean_up) = plan(&mut cluster, |context, random| {
        expire(context, &rows, random)
    });
    assert!(!conflict(&reads, clean_up));
}

fn one_hour_request() -> CreateRequest {
    CreateRequest {
        ttl: ttl_request("1h"),
        ..CreateRequest::default()
    }
}

#[test]
fn caller_from_an_older_view_is_revalidated() {
    let (mut cluster, root) = TestCluster::with_root(5);
    let token = cluster.create(&root, one_hour_request()).unwrap().id;
    let caller = cluster.read(|context| identify(context, &token)).unwrap();
    let check = |cluster: &TestCluster| {
        cluster.read(|context| authorize(context, &caller, Lookup(TokenTarget::Caller)).map(drop))
    };
    assert_eq!(reason(check(&cluster)), "OK");
    // On a new view, the plan depends on everything that the caller's validity does, as if it had
    // been identified there.
    let (reads, _) = plan(&mut cluster, |context, random| {
        renew(
            &authorize(
                context,
                &caller,
                Renew(TokenTarget::Caller, ttl_request("1h")),
            )?,
            None,
            random,
        )
    });
    let (_, revoked) = plan_revoke(&mut cluster, &root, &token);
    assert!(conflict(&reads, revoked));
    cluster.revoke(&root, TokenTarget::Id(token)).unwrap();
    assert_eq!(reason(check(&cluster)), "INVALID_TOKEN");
}

#[test]
fn caller_is_revalidated_when_time_advances() {
    let (mut cluster, root) = TestCluster::with_root(6);
    let token = cluster.create(&root, one_hour_request()).unwrap().id;
    let view = View::root(&cluster.store, &cluster.barrier);
    let context_at = |now| Context {
        view: &view,
        revocations: &cluster.revocations,
        cache: &cluster.cache,
        ttl: &cluster.ttl,
        now,
        parameters: &(),
        remote: None,
        find_name: |_, _| Ok(None),
        client_certificates: &[],
        wrap_ttl: None,
    };
    let caller = identify(context_at(cluster.now), &token).unwrap();
    let later = cluster.now.saturating_add("1h".parse().unwrap());
    let check = |now| authorize(context_at(now), &caller, Lookup(TokenTarget::Caller)).map(drop);
    assert_eq!(reason(check(cluster.now)), "OK");
    assert_eq!(reason(check(later)), "INVALID_TOKEN");
}
