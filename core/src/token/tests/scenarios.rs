//! Token scenarios, each testing one behaviour. `cluster.counts()` returns the numbers of rows as
//! `[tokens, accessors, parent-child links, expiry times]`, so `[1, 1, 0, 0]` means that only the
//! root token is left.

use std::{collections::BTreeMap, num::NonZeroU32};

use super::*;
use crate::policy::{Parameters, RequestParameters, Value};
use crate::state::Store;
use crate::types::{Accessor, Expiry, Meta, PolicyName};

fn policy_names(set: &PolicySet) -> Vec<&str> {
    set.iter().map(PolicyName::as_str).collect()
}

fn with_policies(names: &[&str]) -> CreateRequest {
    CreateRequest {
        policies: policies(names),
        ..CreateRequest::default()
    }
}

#[test]
fn root_token_lookup_matches_vault() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let info = cluster.lookup(&root, TokenTarget::Caller).unwrap();
    assert_eq!(
        (info.path.as_str(), info.display_name.as_str()),
        ("auth/token/root", "root")
    );
    assert_eq!(
        (info.ttl, info.expiry, info.renewable),
        (None, Expiry::Never, false)
    );
    assert_eq!(
        (policy_names(&info.policies), info.orphan, info.num_uses),
        (vec!["root"], true, 0)
    );
    assert_eq!(
        reason(cluster.renew(&root, TokenTarget::Caller, TtlRequest::Default)),
        "NOT_RENEWABLE"
    );
    cluster.wait("2000000h");
    assert!(cluster.is_valid(&root));
}

#[test]
fn lookup_returns_the_settings_from_creation() {
    let (mut cluster, root) = TestCluster::with_root(2);
    let request = CreateRequest {
        meta: Meta::new([("team".into(), "a".into())]).unwrap(),
        display_name: "ci job".into(),
        ttl: ttl_request("1h"),
        explicit_max_ttl: ttl_request("2h"),
        ..with_policies(&["B", "a"])
    };
    cluster.write_policy("a", "");
    let created = cluster.create(&root, request).unwrap();
    assert!(created.id.expose().starts_with("hvs."));
    // A nonexistent policy causes a warning, not an error.
    assert_eq!(created.warnings, ["policy \"b\" does not exist"]);
    cluster.now = cluster.now.saturating_add_ms(1);
    let info = cluster.lookup(&created.id, TokenTarget::Caller).unwrap();
    assert_eq!(policy_names(&info.policies), ["a", "b", "default"]);
    assert_eq!(info.ttl, Some(ttl("59m59s")));
    assert_eq!(
        (info.creation_ttl, info.explicit_max_ttl),
        (Some(ttl("1h")), Some(ttl("2h")))
    );
    assert_eq!(
        (info.display_name.as_str(), info.path.as_str()),
        ("token-ci-job", "auth/token/create")
    );
    assert!(info.renewable && !info.orphan && info.last_renewal.is_none());
    assert_eq!(info.id, Some(created.id.clone()));
    assert_eq!(info.accessor.as_ref().unwrap().as_str().len(), 24);
    // A lookup by accessor does not return the ID.
    let by_accessor = cluster
        .lookup(&root, TokenTarget::Accessor(info.accessor.clone().unwrap()))
        .unwrap();
    assert_eq!(
        (by_accessor.id, by_accessor.accessor),
        (None, info.accessor)
    );
}

#[test]
fn child_policies_are_limited_by_the_parent() {
    let (mut cluster, root) = TestCluster::with_root(3);
    let parent = cluster
        .create(&root, with_policies(&["a", "b"]))
        .unwrap()
        .id;
    assert_eq!(
        policy_names(
            &cluster
                .create(&parent, with_policies(&["a"]))
                .unwrap()
                .info
                .policies
        ),
        ["a", "default"]
    );
    assert_eq!(
        policy_names(
            &cluster
                .create(&parent, with_policies(&[]))
                .unwrap()
                .info
                .policies
        ),
        ["a", "b", "default"]
    );
    for (names, expected) in [
        (&["c"][..], "POLICIES_NOT_SUBSET"),
        (&["a", "c"], "POLICIES_NOT_SUBSET"),
        (&["root"], "ROOT_REQUIRED"),
        (&[" ROOT "], "ROOT_REQUIRED"),
    ] {
        assert_eq!(
            reason(cluster.create(&parent, with_policies(names))),
            expected
        );
    }
    // With sudo on the path a child may get any policy but root.
    cluster.write_policy(
        "b",
        r#"path "auth/token/create" { capabilities = ["update", "sudo"] }"#,
    );
    assert_eq!(reason(cluster.create(&parent, with_policies(&["c"]))), "OK");
    assert_eq!(
        reason(cluster.create(&parent, with_policies(&["root"]))),
        "ROOT_REQUIRED"
    );
    cluster.write_policy("b", "");
    assert_eq!(
        reason(cluster.create(&parent, with_policies(&["c"]))),
        "POLICIES_NOT_SUBSET"
    );
    // A parent without `default` cannot grant it.
    let without_default = CreateRequest {
        no_default_policy: true,
        ..with_policies(&["a"])
    };
    let without_default = cluster.create(&root, without_default).unwrap().id;
    // Creation is denied until a policy allows it, and that change applies immediately.
    assert_eq!(
        reason(cluster.create(&without_default, with_policies(&[]))),
        "PERMISSION_DENIED"
    );
    cluster.write_policy(
        "a",
        r#"path "auth/token/create" { capabilities = ["update"] }"#,
    );
    assert_eq!(
        policy_names(
            &cluster
                .create(&without_default, with_policies(&[]))
                .unwrap()
                .info
                .policies
        ),
        ["a"]
    );
    assert_eq!(
        reason(cluster.create(&without_default, with_policies(&["default"]))),
        "POLICIES_NOT_SUBSET"
    );
    // Root's children inherit root.
    let child = cluster.create(&root, with_policies(&[])).unwrap();
    assert_eq!(
        (policy_names(&child.info.policies), child.info.expiry),
        (vec!["root"], Expiry::Never)
    );
}

#[test]
fn orphan_custom_id_and_period_require_sudo() {
    let (mut cluster, root) = TestCluster::with_root(4);
    let token = cluster.child(&root, "a");
    let id = TokenId::custom("my-token").unwrap();
    let requests = [
        CreateRequest {
            no_parent: true,
            ..CreateRequest::default()
        },
        CreateRequest {
            id: Some(id.clone()),
            ..CreateRequest::default()
        },
        CreateRequest {
            period: ttl_request("1h"),
            ..CreateRequest::default()
        },
    ];
    for request in requests {
        assert_eq!(
            reason(cluster.create(&token, request.clone())),
            "SUDO_REQUIRED"
        );
        assert_eq!(reason(cluster.create(&root, request)), "OK");
    }
    assert!(cluster.is_valid(&id));
    let again = CreateRequest {
        id: Some(id),
        ..CreateRequest::default()
    };
    assert_eq!(reason(cluster.create(&root, again)), "INVALID_ARGUMENT");
}

#[test]
fn unprivileged_token_manages_only_itself() {
    let (mut cluster, root) = TestCluster::with_root(5);
    let (one, two) = (cluster.child(&root, "a"), cluster.child(&root, "a"));
    let accessor = |cluster: &TestCluster, id: &TokenId| {
        cluster.lookup(id, TokenTarget::Caller).unwrap().accessor
    };
    let other = accessor(&cluster, &two);
    assert_eq!(reason(cluster.lookup(&one, TokenTarget::Caller)), "OK");
    assert_eq!(
        reason(cluster.renew(&one, TokenTarget::Caller, ttl_request("1h"))),
        "OK"
    );
    // The error is the same whether or not the other token exists.
    let unknown = Accessor::issue(&mut cluster.random);
    let targets = [
        TokenTarget::Id(two.clone()),
        TokenTarget::Id(TokenId::parse("hvs.unknown").unwrap()),
        TokenTarget::Accessor(other.unwrap()),
        TokenTarget::Accessor(unknown),
    ];
    for target in targets {
        assert_eq!(
            reason(cluster.lookup(&one, target.clone())),
            "PERMISSION_DENIED"
        );
        assert_eq!(
            reason(cluster.renew(&one, target.clone(), ttl_request("1h"))),
            "PERMISSION_DENIED"
        );
        assert_eq!(
            reason(cluster.revoke(&one, target.clone())),
            "PERMISSION_DENIED"
        );
        assert_eq!(
            reason(cluster.revoke_orphan(&one, target)),
            "PERMISSION_DENIED"
        );
    }
    assert_eq!(
        reason(cluster.revoke_orphan(&one, TokenTarget::Caller)),
        "PERMISSION_DENIED"
    );
    let listed = cluster.read(|context| {
        let caller = identify(context, &one)?;
        authorize(context, &caller, ListTokens).map(drop)
    });
    assert_eq!(reason(listed), "PERMISSION_DENIED");
    let seal_result = cluster.read(|context| {
        let caller = identify(context, &one)?;
        authorize(context, &caller, Administer::Seal).map(drop)
    });
    assert_eq!(reason(seal_result), "PERMISSION_DENIED");
    assert!(cluster.is_valid(&two));
    assert_eq!(reason(cluster.revoke(&one, TokenTarget::Caller)), "OK");
    assert!(!cluster.is_valid(&one));
}

#[test]
fn root_gets_not_found_for_unknown_tokens() {
    let (mut cluster, root) = TestCluster::with_root(6);
    let id = || TokenTarget::Id(TokenId::parse("hvs.unknown").unwrap());
    let accessor = TokenTarget::Accessor(Accessor::issue(&mut cluster.random));
    assert_eq!(reason(cluster.lookup(&root, id())), "TOKEN_NOT_FOUND");
    assert_eq!(
        reason(cluster.renew(&root, id(), ttl_request("1h"))),
        "TOKEN_NOT_FOUND"
    );
    assert_eq!(
        reason(cluster.revoke_orphan(&root, id())),
        "TOKEN_NOT_FOUND"
    );
    assert_eq!(
        reason(cluster.lookup(&root, accessor.clone())),
        "TOKEN_NOT_FOUND"
    );
    // Revoking is idempotent.
    let none = RevokeOutcome {
        found: false,
        warnings: vec![tenure_proto::TOKEN_NOT_MATCHED.to_owned()],
    };
    assert_eq!(cluster.revoke(&root, id()).unwrap(), none);
    assert_eq!(cluster.revoke(&root, accessor).unwrap().warnings.len(), 1);
}

#[test]
fn expired_token_is_rejected_before_cleanup() {
    let (mut cluster, root) = TestCluster::with_root(7);
    let request = CreateRequest {
        ttl: ttl_request("1h"),
        ..with_policies(&["a"])
    };
    let id = cluster.create(&root, request).unwrap().id;
    let child = cluster.child(&id, "a");
    cluster.now = cluster.now.saturating_add_ms(3_599_999);
    assert!(cluster.is_valid(&id) && cluster.is_valid(&child));
    cluster.now = cluster.now.saturating_add_ms(1);
    // Both are invalid, although no cleanup has run and the child has 768 hours left.
    assert!(!cluster.is_valid(&id) && !cluster.is_valid(&child));
    assert_eq!(
        reason(cluster.renew(&root, TokenTarget::Id(id), ttl_request("1h"))),
        "TOKEN_NOT_FOUND"
    );
    cluster.run_all_cleanup();
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
}

/// No caller can renew the token by any route, and it expires on time.
#[test]
fn non_renewable_token_expires_on_time() {
    let (mut cluster, root) = TestCluster::with_root(23);
    let request = CreateRequest {
        renewable: false,
        ttl: ttl_request("1h"),
        ..with_policies(&["a"])
    };
    let created = cluster.create(&root, request).unwrap();
    assert!(!created.info.renewable);
    let accessor = created.info.accessor.clone().unwrap();
    cluster.wait("30m");
    for (caller, target) in [
        (&created.id, TokenTarget::Caller),
        (&root, TokenTarget::Id(created.id.clone())),
        (&root, TokenTarget::Accessor(accessor)),
    ] {
        for increment in [TtlRequest::Default, ttl_request("2h")] {
            let renewed = cluster.renew(caller, target.clone(), increment);
            assert_eq!(reason(renewed), "NOT_RENEWABLE");
        }
    }
    let info = cluster.lookup(&created.id, TokenTarget::Caller).unwrap();
    assert!(!info.renewable && info.last_renewal.is_none());
    assert_eq!(info.ttl, Some(ttl("30m")));
    cluster.now = cluster.now.saturating_add_ms(30 * 60 * 1000 - 1);
    assert!(cluster.is_valid(&created.id));
    cluster.now = cluster.now.saturating_add_ms(1);
    assert!(!cluster.is_valid(&created.id));
    cluster.run_all_cleanup();
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
}

#[test]
fn stale_time_index_row_does_not_expire_a_renewed_token() {
    let (mut cluster, root) = TestCluster::with_root(8);
    let request = CreateRequest {
        ttl: ttl_request("1h"),
        ..with_policies(&["a"])
    };
    let id = cluster.create(&root, request).unwrap().id;
    let old = cluster.rows::<TimeIndex>()[0].key.clone();
    let before = cluster.lookup(&id, TokenTarget::Caller).unwrap();
    cluster.wait("30m");
    let renewed = cluster
        .renew(&id, TokenTarget::Caller, TtlRequest::Default)
        .unwrap();
    // The expiry time moves, but the creation time and creation TTL do not.
    assert!(renewed.info.expiry.at() > before.expiry.at());
    assert_eq!(
        (renewed.info.creation_time, renewed.info.creation_ttl),
        (before.creation_time, before.creation_ttl)
    );
    assert_eq!(
        (renewed.info.ttl, renewed.info.last_renewal),
        (Some(ttl("1h")), Some(cluster.now))
    );
    cluster.wait("40m");
    // A former leader processes the index row that it read before the renewal.
    let expired = cluster
        .commit(|context, random| expire(context, &[old], random))
        .unwrap();
    assert_eq!(
        expired,
        ExpiredCounts {
            stale: 1,
            ..ExpiredCounts::default()
        }
    );
    assert!(cluster.is_valid(&id));
    // Rows that are not due are skipped.
    let row = cluster.rows::<TimeIndex>()[0].key.clone();
    let expired = cluster
        .commit(|context, random| expire(context, std::slice::from_ref(&row), random))
        .unwrap();
    assert_eq!(expired, ExpiredCounts::default());
    cluster.wait("20m");
    assert!(!cluster.is_valid(&id));
    cluster.run_all_cleanup();
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
}

#[test]
fn expiring_root_cannot_create_a_non_expiring_token() {
    let (mut cluster, root) = TestCluster::with_root(9);
    let expiring = cluster
        .create(
            &root,
            CreateRequest {
                ttl: ttl_request("1h"),
                ..with_policies(&["root"])
            },
        )
        .unwrap();
    assert!(expiring.info.renewable);
    assert_eq!(
        reason(cluster.create(&expiring.id, with_policies(&["root"]))),
        "EXPIRING_ROOT_PARENT"
    );
    let orphan = CreateRequest {
        no_parent: true,
        ..with_policies(&[])
    };
    assert_eq!(
        reason(cluster.create(&expiring.id, orphan)),
        "EXPIRING_ROOT_PARENT"
    );
    let request = CreateRequest {
        ttl: ttl_request("2h"),
        ..with_policies(&["root"])
    };
    assert_eq!(reason(cluster.create(&expiring.id, request)), "OK");
}

#[test]
fn use_limit_is_enforced_and_the_last_use_is_served() {
    let (mut cluster, root) = TestCluster::with_root(10);
    let request = CreateRequest {
        num_uses: NonZeroU32::new(2),
        ..with_policies(&["a"])
    };
    let id = cluster.create(&root, request).unwrap().id;
    let uses_left = |cluster: &TestCluster, caller: &CallerToken| {
        cluster
            .read(|context| lookup(&authorize(context, caller, Lookup(TokenTarget::Caller))?))
            .unwrap()
            .num_uses
    };
    // A lookup by another token spends no use.
    assert_eq!(
        cluster
            .lookup(&root, TokenTarget::Id(id.clone()))
            .unwrap()
            .num_uses,
        2
    );
    let caller = cluster.spend(&id).unwrap();
    assert_eq!(uses_left(&cluster, &caller), 1);
    let child = cluster.read(|context| {
        create(
            &authorize(context, &caller, Create::default())?,
            with_policies(&[]),
            &mut TestRandom::new(1),
        )
    });
    assert_eq!(reason(child), "USE_LIMITED_PARENT");
    // The last use is served, and a lookup during it reports `num_uses` as -1.
    let caller = cluster.spend(&id).unwrap();
    assert!(caller.is_last_use());
    assert_eq!(uses_left(&cluster, &caller), -1);
    let info = cluster
        .read(|context| lookup(&authorize(context, &caller, Lookup(TokenTarget::Caller))?))
        .unwrap();
    assert_eq!(info.num_uses, -1);
    let renewed = cluster.commit(|context, random| {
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
    assert_eq!(reason(renewed), "LAST_USE");
    let revoked = cluster.commit(|context, random| {
        revoke(
            &authorize(context, &caller, Revoke(TokenTarget::Caller))?,
            random,
        )
    });
    assert!(revoked.unwrap().found);
    assert!(!cluster.is_valid(&id));
    assert_eq!(reason(cluster.spend(&id)), "INVALID_TOKEN");
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
}

#[test]
fn revocation_covers_descendants_but_not_orphans_or_siblings() {
    let (mut cluster, root) = TestCluster::with_root(11);
    let parent = cluster.create(&root, with_policies(&["root"])).unwrap().id;
    let sibling = cluster.child(&root, "a");
    let child = cluster
        .create(&parent, with_policies(&["root"]))
        .unwrap()
        .id;
    let grandchild = cluster.child(&child, "a");
    let orphan = cluster
        .create(
            &child,
            CreateRequest {
                no_parent: true,
                ..with_policies(&["a"])
            },
        )
        .unwrap();
    assert!(orphan.info.orphan);
    cluster
        .revoke(&root, TokenTarget::Id(parent.clone()))
        .unwrap();
    for (id, is_valid) in [
        (&parent, false),
        (&child, false),
        (&grandchild, false),
        (&orphan.id, true),
        (&sibling, true),
    ] {
        assert_eq!(cluster.is_valid(id), is_valid);
    }
    assert_eq!(cluster.list_all(&root, 2).len(), 3);
    cluster.run_all_cleanup();
    assert_eq!(cluster.counts(), [3, 3, 1, 2]);
    assert_eq!(cluster.revocations, Revocations::default());
}

#[test]
fn revoke_orphan_keeps_the_children_valid() {
    let (mut cluster, root) = TestCluster::with_root(12);
    let tree_root = cluster.create(&root, with_policies(&["root"])).unwrap().id;
    let middle = cluster
        .create(&tree_root, with_policies(&["root"]))
        .unwrap()
        .id;
    let child = cluster
        .create(&middle, with_policies(&["root"]))
        .unwrap()
        .id;
    let grandchild = cluster.child(&child, "a");
    cluster
        .revoke_orphan(&root, TokenTarget::Id(middle.clone()))
        .unwrap();
    assert!(
        !cluster.is_valid(&middle) && cluster.is_valid(&child) && cluster.is_valid(&grandchild)
    );
    assert!(cluster.lookup(&child, TokenTarget::Caller).unwrap().orphan);
    assert!(
        !cluster
            .lookup(&grandchild, TokenTarget::Caller)
            .unwrap()
            .orphan
    );
    // The orphans no longer depend on higher ancestors either.
    cluster.revoke(&root, TokenTarget::Id(tree_root)).unwrap();
    cluster.run_all_cleanup();
    assert!(cluster.is_valid(&child) && cluster.is_valid(&grandchild));
    // The orphaned subtree is still revoked as a tree. Cleanup then deletes the orphan marker,
    // which records that `middle` was revoked without its children.
    let later_child = cluster.child(&child, "a");
    cluster.revoke(&root, TokenTarget::Id(child)).unwrap();
    assert!(!cluster.is_valid(&grandchild) && !cluster.is_valid(&later_child));
    cluster.run_all_cleanup();
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
    assert_eq!(cluster.revocations, Revocations::default());
}

#[test]
fn tree_depth_is_limited() {
    let (mut cluster, root) = TestCluster::with_root(13);
    let mut deepest = root.clone();
    for _ in 0..crate::types::limits::TOKEN_ANCESTORS_MAX {
        deepest = cluster
            .create(&deepest, with_policies(&["root"]))
            .unwrap()
            .id;
    }
    assert_eq!(
        reason(cluster.create(&deepest, with_policies(&["root"]))),
        "TOKEN_TREE_TOO_DEEP"
    );
    let orphan = CreateRequest {
        no_parent: true,
        ..with_policies(&["root"])
    };
    assert_eq!(reason(cluster.create(&deepest, orphan)), "OK");
    // Revoking the top of the chain revokes all of it at once.
    let root_info = cluster.lookup(&root, TokenTarget::Caller).unwrap();
    assert!(root_info.orphan);
    cluster
        .revoke(&root, TokenTarget::Id(root.clone()))
        .unwrap();
    assert!(!cluster.is_valid(&deepest));
}

/// Builds a tree of `tokens` tokens, 50 deep, with a sibling and some orphans. Checks that one
/// transaction revokes it and that cleanup deletes every record.
fn assert_large_tree_is_revoked(tokens: usize) {
    let (mut cluster, root) = TestCluster::with_root(16);
    let sibling = cluster.child(&root, "a");
    let mut path = vec![cluster.create(&root, with_policies(&["root"])).unwrap().id];
    let (mut descendants, mut orphans) = (path.clone(), Vec::new());
    while descendants.len() < tokens {
        // Descend to depth 50, then go back up a random distance and descend again.
        if path.len() == 50 {
            let [up] = crate::random::array(&mut cluster.random);
            path.truncate(1 + usize::from(up) % 49);
        }
        let parent = path[path.len() - 1].clone();
        let no_parent = (descendants.len() + orphans.len()).is_multiple_of(97);
        let request = CreateRequest {
            no_parent,
            ..with_policies(&["root"])
        };
        let id = cluster.create(&parent, request).unwrap().id;
        if no_parent {
            orphans.push(id);
        } else {
            path.push(id.clone());
            descendants.push(id);
        }
    }
    let before = cluster.store.revision();
    cluster
        .revoke(&root, TokenTarget::Id(descendants[0].clone()))
        .unwrap();
    assert_eq!(cluster.store.revision(), before + 1);
    assert!(descendants.iter().all(|id| !cluster.is_valid(id)));
    cluster.run_all_cleanup();
    assert!(cluster.is_valid(&sibling) && orphans.iter().all(|id| cluster.is_valid(id)));
    let left = 2 + orphans.len();
    assert_eq!(cluster.counts(), [left, left, 1, 1]);
}

#[test]
fn a_tree_of_a_thousand_is_revoked_in_one_commit() {
    assert_large_tree_is_revoked(1_000);
}

#[test]
#[ignore = "full-size run: use make core-full"]
fn a_tree_of_a_hundred_thousand_is_revoked_in_one_commit() {
    assert_large_tree_is_revoked(100_000);
}

#[test]
fn cleanup_progresses_when_the_cursor_is_lost_after_each_step() {
    let (mut cluster, root) = TestCluster::with_root(14);
    let tree_root = cluster.create(&root, with_policies(&["root"])).unwrap().id;
    for _ in 0..20 {
        let child = cluster
            .create(&tree_root, with_policies(&["root"]))
            .unwrap()
            .id;
        for _ in 0..20 {
            cluster.child(&child, "a");
        }
    }
    assert_eq!(cluster.counts(), [422, 422, 421, 400]);
    cluster.revoke(&root, TokenTarget::Id(tree_root)).unwrap();
    let hash = *cluster.revocations.tombstones().next().unwrap();
    // Simulate a failover after each step: the cursor is lost, but the progress is not.
    let mut steps = 0;
    while !cluster
        .revocations
        .tombstones()
        .collect::<Vec<_>>()
        .is_empty()
    {
        cluster
            .commit(|context, _| clean_up(context, &hash, TreeCursor::default(), CLEANUP_ROWS_MAX))
            .unwrap();
        // No record is ever left without its ancestors.
        let hashes: Vec<_> = cluster.rows::<Tokens>().iter().map(|row| row.key).collect();
        for row in cluster.rows::<Tokens>() {
            assert!(
                row.value
                    .ancestors
                    .iter()
                    .all(|ancestor| hashes.contains(ancestor))
            );
        }
        steps += 1;
        assert!(steps < 100);
    }
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
}

#[test]
fn many_small_trees_are_cleaned_up_together() {
    let (mut cluster, root) = TestCluster::with_root(15);
    for _ in 0..100 {
        let tree_root = cluster.child(&root, "a");
        cluster.child(&tree_root, "a");
        cluster.revoke(&root, TokenTarget::Id(tree_root)).unwrap();
    }
    assert_eq!(cluster.revocations.tombstones_len(), 100);
    let mut cursors = BTreeMap::new();
    let mut steps = 0;
    while cluster.revocations.tombstones_len() > 0 {
        cluster.clean_up_some(&mut cursors);
        steps += 1;
        assert!(steps < 10);
    }
    // One step each for the children, the top tokens and the tombstones (the records of revoked
    // trees that await cleanup).
    assert_eq!(steps, 3);
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
}

#[test]
fn listings_page_in_storage_order() {
    let (mut cluster, root) = TestCluster::with_root(15);
    for _ in 0..25 {
        cluster.child(&root, "a");
    }
    let listed = cluster.list_all(&root, 100);
    assert_eq!(listed.len(), 26);
    for limit in [1, 7, 26] {
        let paged = cluster.list_all(&root, limit);
        let accessors = |list: &[TokenInfo]| -> Vec<_> {
            list.iter()
                .map(|info| info.accessor.as_ref().unwrap().as_str().to_owned())
                .collect()
        };
        assert_eq!(accessors(&paged), accessors(&listed));
    }
    assert!(listed.iter().all(|info| info.id.is_none()));
}

/// Wrapping requirements and parameter constraints apply to every action.
#[test]
fn constraints_hold_for_every_action() {
    let (mut cluster, root) = TestCluster::with_root(22);
    let token = cluster.child(&root, "limited");
    let wrapped = r#"path "auth/token/create" {
        capabilities = ["update"]
        min_wrapping_ttl = "60s"
    }"#;
    cluster.write_policy("limited", wrapped);
    assert_eq!(
        reason(cluster.create(&token, with_policies(&["limited"]))),
        "PERMISSION_DENIED"
    );
    let renewals = r#"path "auth/token/renew" {
        capabilities = ["update"]
        denied_parameters = { "increment" = [] }
    }"#;
    cluster.write_policy("limited", renewals);
    let other = cluster.child(&root, "other");
    struct Increment(bool);
    impl RequestParameters for Increment {
        fn parameters(&self) -> Parameters<'_> {
            let has_increment = self.0.then(|| ("increment", Value::from("1h")));
            has_increment.into_iter().collect()
        }
    }
    for (has_increment, expected) in [(false, "OK"), (true, "PERMISSION_DENIED")] {
        let renewed = cluster.read(|context| {
            let context = Context {
                parameters: &Increment(has_increment),
                ..context
            };
            let caller = identify(context, &token)?;
            let action = Renew(TokenTarget::Id(other.clone()), TtlRequest::Default);
            authorize(context, &caller, action).map(drop)
        });
        assert_eq!(reason(renewed), expected);
    }
}

/// As in Vault and OpenBao, the default increment is the creation TTL at first, and then the last
/// requested increment.
#[test]
fn a_renewal_without_an_increment_repeats_the_last_one() {
    let (mut cluster, root) = TestCluster::with_root(31);
    let request = CreateRequest {
        ttl: ttl_request("10h"),
        ..with_policies(&["default"])
    };
    let token = cluster.create(&root, request).unwrap().id;
    for (increment, expected) in [
        (TtlRequest::Default, "10h"),
        (ttl_request("2h"), "2h"),
        (TtlRequest::Default, "2h"),
        (ttl_request("5h"), "5h"),
        (TtlRequest::Default, "5h"),
    ] {
        let renewed = cluster.renew(&root, TokenTarget::Id(token.clone()), increment);
        assert_eq!(renewed.unwrap().info.ttl, Some(ttl(expected)));
    }
    let info = cluster.lookup(&root, TokenTarget::Id(token)).unwrap();
    assert_eq!(info.creation_ttl, Some(ttl("10h")));
}
