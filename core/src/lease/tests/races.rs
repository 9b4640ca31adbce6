//! Computes the transactions of two requests from the same state, and checks that their read and
//! write sets conflict whenever one must observe the other.

use super::*;
use crate::{
    state::{TimeIndex, Txn, Urgency, View, ViewReadSet},
    token::{
        self, CreateRequest, Plan, Revoke, TokenTarget,
        tests::{
            races::{conflict, plan},
            ttl, ttl_request,
        },
    },
    types::Namespace,
};

fn plan_grant(cluster: &mut TestCluster, caller: &TokenId, lease_path: &str) -> (ViewReadSet, Txn) {
    plan(cluster, |context, random| -> Result<_, LeaseError> {
        let caller = identify(context, caller)?;
        let permit = authorize(context, &caller, GrantLease(path(lease_path)))?;
        grant(&permit, request(TtlRequest::Default), random)
    })
}

fn plan_revoke_prefix(
    cluster: &mut TestCluster,
    caller: &TokenId,
    prefix: &str,
) -> (ViewReadSet, Txn) {
    plan(cluster, |context, random| -> Result<_, LeaseError> {
        revoke_prefix(&widest_prefix_permit(context, caller, prefix)?, random)
    })
}

fn plan_renew(cluster: &mut TestCluster, caller: &TokenId, id: &LeaseId) -> (ViewReadSet, Txn) {
    plan(cluster, |context, random| -> Result<_, LeaseError> {
        let caller = identify(context, caller)?;
        let action = RenewLease(id.clone(), TtlRequest::Default);
        renew(
            &authorize(context, &caller, action)?,
            |_, issued| Ok::<_, LeaseError>(issued),
            random,
        )
    })
}

fn plan_revoke_token(
    cluster: &mut TestCluster,
    root: &TokenId,
    target: &TokenId,
) -> (ViewReadSet, Txn) {
    plan(cluster, |context, random| -> Result<_, TokenError> {
        let caller = identify(context, root)?;
        let action = Revoke(TokenTarget::Id(target.clone()));
        token::revoke(&authorize(context, &caller, action)?, random)
    })
}

#[test]
fn grant_conflicts_with_revocation_of_its_token_or_an_ancestor() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let parent = cluster.create(&root, CreateRequest::default()).unwrap().id;
    let owner = cluster
        .create(&parent, CreateRequest::default())
        .unwrap()
        .id;
    for revoked in [&parent, &owner] {
        let (grant_reads, grant) = plan_grant(&mut cluster, &owner, "a");
        let (revoke_reads, revoke) = plan_revoke_token(&mut cluster, &root, revoked);
        assert!(conflict(&grant_reads, revoke));
        // A token without leases is deleted directly, so its revocation must conflict with a grant.
        if revoked == &owner {
            assert!(conflict(&revoke_reads, grant));
        }
    }
    // A grant also conflicts with the revocation of a token that already has a lease.
    cluster.grant_default(&owner, "a");
    let (grant_reads, _) = plan_grant(&mut cluster, &owner, "a");
    let (_, revoke) = plan_revoke_token(&mut cluster, &root, &owner);
    assert!(conflict(&grant_reads, revoke));
}

#[test]
fn grant_and_renewal_conflict_with_prefix_revocation() {
    let (mut cluster, root) = TestCluster::with_root(2);
    let owner = cluster.child(&root, "app");
    // Revoking a prefix without leases writes no tombstone (revocation record), so it must conflict
    // with a concurrent grant.
    let (_, grant) = plan_grant(&mut cluster, &owner, "a/b");
    let (prefix_reads, _) = plan_revoke_prefix(&mut cluster, &root, "a");
    assert!(conflict(&prefix_reads, grant));
    let id = cluster.grant_default(&owner, "a/b");
    for caller in [&root, &owner] {
        let (grant_reads, grant) = plan_grant(&mut cluster, &owner, "a/b/c");
        let (renew_reads, _) = plan_renew(&mut cluster, &owner, &id);
        let (prefix_reads, _) = plan_revoke_prefix(&mut cluster, caller, "a");
        // A root token revokes the whole prefix with a tombstone, which also covers a concurrent
        // grant. Any other token deletes the leases that it read, so a grant must conflict.
        assert!(caller == &root || conflict(&prefix_reads, grant));
        let (_, revoke) = plan_revoke_prefix(&mut cluster, caller, "a");
        assert!(conflict(&renew_reads, revoke));
        let (_, revoke) = plan_revoke_prefix(&mut cluster, &root, "a");
        assert!(conflict(&grant_reads, revoke));
    }
    // Two grants do not conflict, and neither does a revocation of another prefix.
    let (other_reads, other) = plan_grant(&mut cluster, &owner, "b");
    let (grant_reads, _) = plan_grant(&mut cluster, &owner, "a/b");
    assert!(!conflict(&grant_reads, other));
    let (_, revoke) = plan_revoke_prefix(&mut cluster, &root, "a");
    assert!(!conflict(&other_reads, revoke));
}

#[test]
fn renewal_conflicts_with_expiry_of_the_same_lease() {
    let (mut cluster, root) = TestCluster::with_root(3);
    let id = cluster.grant_default(&root, "a");
    let (renew_reads, renewal) = plan_renew(&mut cluster, &root, &id);
    let row = cluster.rows::<TimeIndex>()[0].key.clone();
    cluster.now = row.at;
    let (expire_reads, expiry) = plan(&mut cluster, |context, random| {
        token::expire(context, &[row], random)
    });
    assert!(conflict(&renew_reads, expiry));
    assert!(conflict(&expire_reads, renewal));
}

#[test]
fn cleanup_never_deletes_a_newer_tombstone() {
    let (mut cluster, root) = TestCluster::with_root(4);
    let id = cluster.grant_default(&root, "a");
    cluster.revoke_leases(&root, "a").unwrap();
    let prefix = cluster
        .barrier
        .name_chain(&Namespace::ROOT, path("a").segments());
    // Delete the lease but not yet the tombstone. Then plan the tombstone's deletion while the
    // prefix is used and revoked a second time: the two transactions must conflict.
    cluster.clean_up_prefix(&prefix, 2);
    assert_eq!(reason(cluster.lookup_lease(&root, &id)), "LEASE_NOT_FOUND");
    assert_eq!(
        (cluster.lease_rows(), cluster.revocations.prefixes().count()),
        ((0, 0), 1)
    );
    let second = cluster.grant_default(&root, "a");
    let (reads, _) = plan(&mut cluster, |context, _| {
        clean_up_prefix(context, &prefix, PrefixCursor::default(), 100)
    });
    let (_, revoke) = plan_revoke_prefix(&mut cluster, &root, "a");
    assert!(conflict(&reads, revoke));
    assert_eq!(reason(cluster.lookup_lease(&root, &second)), "OK");
}

#[test]
fn time_index_trim_conflicts_with_a_concurrently_written_row() {
    let (mut cluster, root) = TestCluster::with_root(5);
    let end = cluster.now.saturating_add("10000h".parse().unwrap());
    let plan_trim = |cluster: &mut TestCluster| {
        plan(cluster, |context, _| {
            let txn = token::trim_time_index(context.view, &Default::default(), end)?;
            Ok::<_, TokenError>(Plan { txn, response: () })
        })
    };
    let (reads, trim) = plan_trim(&mut cluster);
    assert!(!trim.is_empty());
    let (_, grant) = plan_grant(&mut cluster, &root, "a");
    assert!(conflict(&reads, grant));
    // Trimming issues a range deletion only up to the first row of the time index, so both rows
    // survive.
    cluster.grant_default(&root, "a");
    cluster.grant_default(&root, "b");
    let (_, trim) = plan_trim(&mut cluster);
    cluster.apply(trim);
    assert_eq!(cluster.rows::<TimeIndex>().len(), 2);
}

fn create_with_ttl(cluster: &mut TestCluster, parent: &TokenId, text: &str) -> TokenId {
    let request = CreateRequest {
        ttl: ttl_request(text),
        ..CreateRequest::default()
    };
    cluster.create(parent, request).unwrap().id
}

#[test]
fn a_renewal_is_valid_until_the_first_expiry_that_it_depends_on() {
    for ttls in [["1m", "1h", "1h"], ["1h", "1m", "1h"], ["1h", "1h", "1m"]] {
        let (mut cluster, root) = TestCluster::with_root(1);
        let parent = create_with_ttl(&mut cluster, &root, ttls[0]);
        let owner = create_with_ttl(&mut cluster, &parent, ttls[1]);
        let granted = cluster.grant(&owner, "app", request(ttl_request(ttls[2])));
        let (reads, txn) = plan_renew(&mut cluster, &owner, &granted.unwrap().info.id);
        let first_expiry = cluster.now.saturating_add(ttl("1m"));
        assert_eq!(reads.valid_until, Some(first_expiry), "{ttls:?}");
        assert_eq!(txn.urgency(), Urgency::Renewal);
    }
}

#[test]
fn an_expiry_is_pending_until_an_entry_is_stamped_with_it() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let parent = create_with_ttl(&mut cluster, &root, "1m");
    let child = create_with_ttl(&mut cluster, &parent, "1h");
    let granted = cluster.grant(&root, "app", request(ttl_request("1m")));
    let lease = granted.unwrap().info.id;
    let (before, expiry) = (cluster.now, cluster.now.saturating_add(ttl("1m")));
    cluster.wait("2m");
    for (committed_time, pending) in [(before, Some(expiry)), (expiry, None)] {
        cluster.store.committed_time = Some(committed_time);
        for token in [&parent, &child] {
            let view = View::root(&cluster.store, &cluster.barrier);
            assert!(identify(cluster.context(&view), token).is_err());
            assert_eq!(view.pending_expiry(), pending);
        }
        // A list reads its later pages through a fork.
        let view = View::root(&cluster.store, &cluster.barrier);
        let found = entry::find(cluster.context(&view.fork()), &lease);
        assert!(found.unwrap().is_none());
        assert_eq!(view.pending_expiry(), pending);
    }
}

#[test]
fn revocations_are_urgent_and_grants_are_not() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let token = create_with_ttl(&mut cluster, &root, "1h");
    let (_, grant) = plan_grant(&mut cluster, &token, "app");
    assert_eq!(grant.urgency(), Urgency::Ordinary);
    cluster.grant_default(&token, "app");
    let (_, by_prefix) = plan_revoke_prefix(&mut cluster, &root, "app");
    assert_eq!(by_prefix.urgency(), Urgency::Revocation);
    let (_, by_path) = plan_revoke_prefix(&mut cluster, &root, "auth/token");
    assert_eq!(by_path.urgency(), Urgency::Revocation);
    let (_, revocation) = plan_revoke_token(&mut cluster, &root, &token);
    assert_eq!(revocation.urgency(), Urgency::Revocation);
    // A keep-alive message renews many leases in one transaction.
    let lease = cluster.grant_default(&token, "app");
    let (_, renewal) = plan_renew(&mut cluster, &token, &lease);
    let mut renewals = Txn::default();
    (0..2_000).for_each(|_| renewals.append(renewal.clone()));
    assert_eq!(renewals.urgency(), Urgency::Renewal);
}
