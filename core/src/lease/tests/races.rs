//! Plans two requests on the same state, and checks that their read and write sets conflict
//! whenever one must observe the other.

use super::*;
use crate::{
    state::{Reads, TimeIndex, Txn},
    token::{
        self, CreateRequest, Plan, Revoke, Target,
        tests::races::{conflict, plan},
    },
};

fn plan_grant(world: &mut TestCluster, caller: &TokenId, under: &str) -> (Reads, Txn) {
    plan(world, |context, random| -> Result<_, LeaseError> {
        let caller = identify(context, caller)?;
        let permit = authorize(context, &caller, GrantLease(path(under)))?;
        grant(&permit, request(TtlRequest::Default), random)
    })
}

fn plan_prefix(world: &mut TestCluster, caller: &TokenId, prefix: &str) -> (Reads, Txn) {
    plan(world, |context, random| -> Result<_, LeaseError> {
        let caller = identify(context, caller)?;
        let action = RevokePrefix::Allowed(path(prefix));
        revoke_prefix(&authorize(context, &caller, action)?, random)
    })
}

fn plan_renew(world: &mut TestCluster, caller: &TokenId, id: &LeaseId) -> (Reads, Txn) {
    plan(world, |context, random| -> Result<_, LeaseError> {
        let caller = identify(context, caller)?;
        let action = RenewLease(id.clone(), TtlRequest::Default);
        renew(&authorize(context, &caller, action)?, random)
    })
}

fn plan_revoke_token(world: &mut TestCluster, root: &TokenId, target: &TokenId) -> (Reads, Txn) {
    plan(world, |context, random| -> Result<_, TokenError> {
        let caller = identify(context, root)?;
        let action = Revoke(Target::Id(target.clone()));
        token::revoke(&authorize(context, &caller, action)?, random)
    })
}

#[test]
fn a_grant_and_the_revocation_of_its_token_or_an_ancestor_collide() {
    let (mut world, root) = TestCluster::with_root(1);
    let top = world.create(&root, CreateRequest::default()).unwrap().id;
    let owner = world.create(&top, CreateRequest::default()).unwrap().id;
    for revoked in [&top, &owner] {
        let (grant_reads, grant) = plan_grant(&mut world, &owner, "a");
        let (revoke_reads, revoke) = plan_revoke_token(&mut world, &root, revoked);
        assert!(conflict(&grant_reads, revoke));
        // A token without leases is deleted directly, so its revocation must conflict with a grant.
        if revoked == &owner {
            assert!(conflict(&revoke_reads, grant));
        }
    }
    // A token with a lease gets a tombstone, whose key is also in the grant's read set.
    world.granted(&owner, "a");
    let (grant_reads, _) = plan_grant(&mut world, &owner, "a");
    let (_, revoke) = plan_revoke_token(&mut world, &root, &owner);
    assert!(conflict(&grant_reads, revoke));
}

#[test]
fn a_grant_or_renewal_and_the_revocation_of_a_prefix_collide() {
    let (mut world, root) = TestCluster::with_root(2);
    let owner = world.child(&root, "app");
    // The revocation depends on the prefix being empty.
    let (_, grant) = plan_grant(&mut world, &owner, "a/b");
    let (prefix_reads, _) = plan_prefix(&mut world, &root, "a");
    assert!(conflict(&prefix_reads, grant));
    let id = world.granted(&owner, "a/b");
    for caller in [&root, &owner] {
        let (grant_reads, grant) = plan_grant(&mut world, &owner, "a/b/c");
        let (renew_reads, _) = plan_renew(&mut world, &owner, &id);
        let (prefix_reads, _) = plan_prefix(&mut world, caller, "a");
        // Root's tombstone also revokes the new lease. The owner deletes only the leases it has
        // read.
        assert!(caller == &root || conflict(&prefix_reads, grant));
        let (_, revoke) = plan_prefix(&mut world, caller, "a");
        assert!(conflict(&renew_reads, revoke));
        let (_, revoke) = plan_prefix(&mut world, &root, "a");
        assert!(conflict(&grant_reads, revoke));
    }
    // Two grants do not conflict, and neither does a revocation of another prefix.
    let (other_reads, other) = plan_grant(&mut world, &owner, "b");
    let (grant_reads, _) = plan_grant(&mut world, &owner, "a/b");
    assert!(!conflict(&grant_reads, other));
    let (_, revoke) = plan_prefix(&mut world, &root, "a");
    assert!(!conflict(&other_reads, revoke));
}

#[test]
fn a_renewal_and_the_end_of_the_same_lease_collide() {
    let (mut world, root) = TestCluster::with_root(3);
    let id = world.granted(&root, "a");
    let (renew_reads, renewal) = plan_renew(&mut world, &root, &id);
    let row = world.rows::<TimeIndex>()[0].key.clone();
    world.now = row.at;
    let (expire_reads, end) = plan(&mut world, |context, random| {
        token::expire(context, &[row], random)
    });
    assert!(conflict(&renew_reads, end));
    assert!(conflict(&expire_reads, renewal));
}

#[test]
fn clean_up_never_takes_a_newer_tombstone_with_it() {
    let (mut world, root) = TestCluster::with_root(4);
    let id = world.granted(&root, "a");
    world.revoke_leases(&root, "a").unwrap();
    let prefix = world.barrier.name_chain(path("a").segments());
    // Only the tombstone is left to delete when the prefix is used and revoked again.
    world.clean_up_prefix(&prefix, 2);
    assert_eq!(reason(world.lookup_lease(&root, &id)), "LEASE_NOT_FOUND");
    assert_eq!(
        (world.lease_rows(), world.revocations.prefixes().count()),
        ((0, 0), 1)
    );
    let second = world.granted(&root, "a");
    let (reads, _) = plan(&mut world, |context, _| {
        clean_up_prefix(context, &prefix, PrefixCursor::default(), 100)
    });
    let (_, revoke) = plan_prefix(&mut world, &root, "a");
    assert!(conflict(&reads, revoke));
    assert_eq!(reason(world.lookup_lease(&root, &second)), "OK");
}

#[test]
fn a_row_that_is_written_meanwhile_sends_a_trim_back() {
    let (mut world, root) = TestCluster::with_root(5);
    let end = world.now.saturating_add("10000h".parse().unwrap());
    let plan_trim = |world: &mut TestCluster| {
        plan(world, |context, _| {
            let txn = token::trim(context.view, &Default::default(), end)?;
            Ok::<_, TokenError>(Plan { txn, response: () })
        })
    };
    let (reads, trim) = plan_trim(&mut world);
    assert!(!trim.is_empty());
    let (_, grant) = plan_grant(&mut world, &root, "a");
    assert!(conflict(&reads, grant));
    // A trim never deletes an existing row or any row after it.
    world.granted(&root, "a");
    world.granted(&root, "b");
    let (_, trim) = plan_trim(&mut world);
    world.apply(trim);
    assert_eq!(world.rows::<TimeIndex>().len(), 2);
}
