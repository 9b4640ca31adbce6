//! Tokens that were revoked, spent or shortened since the snapshot.

use std::{collections::BTreeSet, num::NonZeroU32};

use proptest::prelude::*;

use crate::{
    cache::Cache,
    lease::revoke_namespace,
    restore::{Correction, Corrections, Report, States, correct_changed},
    state::{Store, Tokens, Txn, View, key_of},
    testing::{TestRandom, cases},
    token::{
        Context, CreateRequest, Plan, TokenTarget, TokenType,
        tests::{TestCluster, policies, ttl_request},
    },
    types::{Namespace, TokenId},
};

fn request() -> CreateRequest {
    CreateRequest {
        policies: policies(&["default"]),
        ..CreateRequest::default()
    }
}

fn batch(cluster: &mut TestCluster, parent: &TokenId) -> TokenId {
    let request = CreateRequest {
        token_type: Some(TokenType::Batch),
        ..request()
    };
    cluster.create(parent, request).unwrap().id
}

fn target(token: &TokenId) -> TokenTarget {
    TokenTarget::Id(token.clone())
}

#[test]
fn a_revoked_tree_stays_revoked_before_and_after_its_cleanup() {
    for is_cleaned_up in [false, true] {
        let (mut cluster, root) = TestCluster::with_root(1);
        let [parent, kept] = [(); 2].map(|()| cluster.child(&root, "default"));
        let child = cluster.child(&parent, "default");
        let batch = batch(&mut cluster, &child);
        let snapshot = cluster.store.clone();

        cluster.revoke(&root, target(&parent)).unwrap();
        if is_cleaned_up {
            cluster.run_all_cleanup();
        }
        let report = cluster.restore(&snapshot, &root).report;

        assert_eq!(report.tokens, if is_cleaned_up { 2 } else { 0 });
        assert_eq!(
            cluster.validity([&parent, &child, &batch, &kept]),
            [false, false, false, true]
        );
        cluster.run_all_cleanup();
        assert_eq!(cluster.counts(), [2, 2, 1, 1]);
    }
}

#[test]
fn spent_uses_and_a_shorter_ttl_are_kept() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let limited = CreateRequest {
        num_uses: NonZeroU32::new(3),
        ..request()
    };
    let limited = cluster.create(&root, limited).unwrap().id;
    let shortened = cluster.child(&root, "default");
    let snapshot = cluster.store.clone();

    cluster.spend(&limited).unwrap();
    cluster.spend(&limited).unwrap();
    cluster
        .renew(&root, target(&shortened), ttl_request("1m"))
        .unwrap();
    cluster.restore(&snapshot, &root);

    assert!(cluster.spend(&limited).unwrap().is_last_use());
    assert!(cluster.is_valid(&shortened));
    cluster.wait("1m");
    assert!(!cluster.is_valid(&shortened));
    cluster.run_all_cleanup();
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
}

#[test]
fn a_reused_custom_id_does_not_revive_the_earlier_token() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let id = TokenId::parse("custom-token-id").unwrap();
    let custom = || CreateRequest {
        id: Some(id.clone()),
        ..request()
    };
    cluster.create(&root, custom()).unwrap();
    let snapshot = cluster.store.clone();

    cluster.revoke(&root, target(&id)).unwrap();
    cluster.create(&root, custom()).unwrap();
    cluster.restore(&snapshot, &root);

    assert!(!cluster.is_valid(&id));
}

#[test]
fn a_path_revocation_covers_only_the_batch_tokens_before_it() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let earlier = batch(&mut cluster, &root);
    let snapshot = cluster.store.clone();

    cluster.revoke_path(&root, "auth/token/create").unwrap();
    cluster.run_all_cleanup();
    let later = batch(&mut cluster, &root);
    cluster.write_policy("later", "");
    cluster.restore(&snapshot, &root);

    assert_eq!(cluster.validity([&earlier, &later]), [false, true]);
}

#[test]
fn a_returned_namespace_keeps_its_revocations_when_its_old_tombstone_is_deleted() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let shop = cluster.create_namespace("shop");
    cluster.namespace = shop.clone();
    let earlier = batch(&mut cluster, &root);
    let snapshot = cluster.store.clone();

    cluster
        .commit(|context, random| {
            let mut txn = Txn::default();
            revoke_namespace(context, &mut txn, random).map(|()| Plan { txn, response: () })
        })
        .unwrap();
    cluster.restore(&snapshot, &root);
    assert!(!cluster.is_valid(&earlier));

    cluster.wait("760h");
    let later = batch(&mut cluster, &root);
    cluster.revoke_path(&root, "auth/token/create").unwrap();
    cluster.wait("10h");
    cluster.namespace = Namespace::ROOT;
    cluster.run_all_cleanup();

    cluster.namespace = shop;
    assert!(!cluster.is_valid(&later));
}

#[test]
fn only_the_changed_keys_are_compared_again() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let [changed, other] = [(); 2].map(|()| cluster.child(&root, "default"));
    let saved = cluster.store.clone();
    cluster.revoke(&root, target(&changed)).unwrap();
    cluster.revoke(&root, target(&other)).unwrap();

    let view = cluster.view();
    let live = cluster.context(&view);
    let snapshot = Context {
        view: &View::root(&saved, &cluster.barrier),
        cache: &Cache::default(),
        ..live
    };
    let key = key_of::<Tokens>(&cluster.barrier.token_hash(&changed));
    let mut written = Vec::new();
    let mut report = Report::default();
    let mut out = Corrections {
        sink: &mut |correction: Correction| {
            written.push(correction.key);
            Ok(())
        },
        revision: cluster.store.revision(),
        random: &mut TestRandom::new(2),
        report: &mut report,
    };

    let keys = BTreeSet::from([key.clone()]);
    correct_changed(States { snapshot, live }, &keys, &mut out).unwrap();
    assert!(written.contains(&key));
    assert_eq!(report.tokens, 1);
}

#[test]
fn an_orphan_outlives_its_former_parent_as_in_the_live_state() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let parent = cluster.create(&root, request()).unwrap().id;
    let child = cluster.create(&parent, request()).unwrap().id;
    cluster
        .renew(&root, target(&parent), ttl_request("90s"))
        .unwrap();
    let saved = cluster.store.clone();

    cluster.revoke_orphan(&root, target(&parent)).unwrap();
    cluster.wait("2m");
    cluster.restore(&saved, &root);

    assert!(!cluster.is_valid(&parent));
    assert!(cluster.is_valid(&child));
}

/// Performs the operation that `choice` selects, on one of `tokens`. Many fail, which is fine.
fn operate(cluster: &mut TestCluster, tokens: &mut Vec<TokenId>, (choice, index): (u8, usize)) {
    let root = tokens[0].clone();
    let token = tokens[index % tokens.len()].clone();
    let is_root = token == root;

    let mut create = |request| tokens.extend(cluster.create(&token, request).map(|one| one.id));
    match choice {
        0..=5 => create(request()),
        6 => create(CreateRequest {
            token_type: Some(TokenType::Batch),
            ..request()
        }),
        7 | 8 if !is_root => drop(cluster.revoke(&root, target(&token))),
        9 | 10 if !is_root => drop(cluster.revoke_orphan(&root, target(&token))),
        11 => drop(cluster.renew(&root, target(&token), ttl_request("90s"))),
        12 if index % 4 == 0 => drop(cluster.revoke_path(&root, "auth/token/create")),
        13 => cluster.wait("1m"),
        _ => cluster.run_all_cleanup(),
    }
}

proptest! {
    #![proptest_config(cases(64))]

    /// A token of the snapshot is valid after the restore, and after the cleanup that follows, exactly
    /// if it is valid both in the snapshot and in the live state. A token that has become an orphan
    /// stays one, so its former parent's expiry does not apply.
    #[test]
    fn a_token_survives_exactly_if_both_states_accept_it(
        before in prop::collection::vec((0..15_u8, 0..64_usize), 0..30),
        after in prop::collection::vec((6..15_u8, 0..64_usize), 0..12),
    ) {
        let (mut cluster, root) = TestCluster::with_root(1);
        let mut tokens = vec![root.clone()];
        before.into_iter().for_each(|step| operate(&mut cluster, &mut tokens, step));
        let snapshot = cluster.store.clone();
        let saved = tokens.clone();

        let (mut exact, _) = TestCluster::with_root(1);
        exact.revocations = crate::token::Revocations::load(&snapshot).unwrap();
        exact.store = snapshot.clone();
        exact.now = cluster.now;

        for step @ (choice, index) in after {
            let token = tokens[index % tokens.len()].clone();
            let was_valid = cluster.is_valid(&token);
            operate(&mut cluster, &mut tokens, step);

            if matches!(choice, 9 | 10) && was_valid && !cluster.is_valid(&token) {
                drop(exact.revoke_orphan(&root, target(&token)));
            }
        }

        exact.now = cluster.now;
        let validity = |cluster: &TestCluster| Vec::from_iter(saved.iter().map(|id| cluster.is_valid(id)));
        let expected: Vec<_> = saved.iter().map(|id| cluster.is_valid(id) && exact.is_valid(id)).collect();

        cluster.restore(&snapshot, &root);
        prop_assert_eq!(&validity(&cluster), &expected);
        cluster.run_all_cleanup();
        prop_assert_eq!(&validity(&cluster), &expected);
    }
}
