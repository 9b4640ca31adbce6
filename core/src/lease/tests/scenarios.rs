//! Lease scenarios, each testing one behaviour.

use super::*;
use crate::{
    token::{
        CreateRequest, TokenTarget, TtlConfig,
        tests::{ttl, ttl_request},
    },
    types::{Expiry, Namespace, limits::LEASE_PAYLOAD_BYTES_MAX},
};

/// Returns a cluster, its root token and two child tokens.
fn cluster_with_two_tokens() -> (TestCluster, TokenId, TokenId, TokenId) {
    let (mut cluster, root) = TestCluster::with_root(1);
    let ann = cluster.child(&root, "ann");
    let bob = cluster.child(&root, "bob");
    (cluster, root, ann, bob)
}

#[test]
fn lease_is_visible_to_its_owner_and_without_payload_to_root() {
    let (mut cluster, root, ann, bob) = cluster_with_two_tokens();
    let id = cluster.grant_default(&ann, "db/prod");
    let info = cluster.lookup_lease(&ann, &id).unwrap();
    assert_eq!(info.id, id);
    assert!(id.text().starts_with("db/prod/"));
    assert_eq!(info.payload.unwrap().expose(), b"the payload");
    assert_eq!(info.ttl, Some(ttl("768h")));
    assert!(info.renewable && info.last_renewal.is_none());
    assert!(cluster.lookup_lease(&root, &id).unwrap().payload.is_none());
    let unknown = LeaseId::from_parts(path("db/prod"), &"a".repeat(24)).unwrap();
    // Another token's lease and an unknown lease produce the same error in every operation.
    for id in [&id, &unknown] {
        assert_eq!(reason(cluster.lookup_lease(&bob, id)), "LEASE_NOT_FOUND");
        assert_eq!(
            reason(cluster.renew_lease(&bob, id, ttl_request("1h"))),
            "LEASE_NOT_FOUND"
        );
        assert_eq!(reason(cluster.revoke_lease(&bob, id)), "LEASE_NOT_FOUND");
    }
    assert_eq!(reason(cluster.lookup_lease(&ann, &id)), "OK");
}

#[test]
fn ttls_are_capped_and_renewal_counts_from_now() {
    let (mut cluster, _, ann, _) = cluster_with_two_tokens();
    cluster.ttl = TtlConfig::new(ttl("1h"), ttl("10h")).unwrap();
    let granted = cluster
        .grant(&ann, "a", request(ttl_request("11h")))
        .unwrap();
    assert_eq!(
        (granted.info.ttl, granted.warnings.len()),
        (Some(ttl("10h")), 1)
    );
    let granted = cluster
        .grant(&ann, "a", request(TtlRequest::Default))
        .unwrap();
    assert_eq!(
        (granted.info.ttl, granted.warnings.len()),
        (Some(ttl("1h")), 0)
    );
    let id = granted.info.id;
    cluster.wait("30m");
    let renewed = cluster.renew_lease(&ann, &id, TtlRequest::Default).unwrap();
    assert_eq!(renewed.info.ttl, Some(ttl("1h")));
    assert_eq!(renewed.info.last_renewal, Some(cluster.now));
    let renewed = cluster.renew_lease(&ann, &id, ttl_request("20h")).unwrap();
    assert_eq!(
        (renewed.info.ttl, renewed.warnings.len()),
        (Some(ttl("9h30m")), 1)
    );
    // A renewal can also shorten the lease.
    let renewed = cluster.renew_lease(&ann, &id, ttl_request("5s")).unwrap();
    assert_eq!(renewed.info.ttl, Some(ttl("5s")));
    // A renewal without an increment reuses the previous one.
    let renewed = cluster.renew_lease(&ann, &id, TtlRequest::Default).unwrap();
    assert_eq!(renewed.info.ttl, Some(ttl("5s")));
    cluster.wait("5s");
    assert_eq!(reason(cluster.lookup_lease(&ann, &id)), "LEASE_NOT_FOUND");
    assert_eq!(
        reason(cluster.renew_lease(&ann, &id, ttl_request("1h"))),
        "LEASE_NOT_FOUND"
    );
    let fixed = GrantRequest {
        renewable: false,
        ..request(TtlRequest::Default)
    };
    let id = cluster.grant(&ann, "a", fixed).unwrap().info.id;
    assert_eq!(
        reason(cluster.renew_lease(&ann, &id, ttl_request("1h"))),
        "LEASE_NOT_RENEWABLE"
    );
}

#[test]
fn lease_is_revoked_when_its_token_expires_or_is_revoked() {
    type Terminate = fn(&mut TestCluster, &TokenId, &TokenId);
    let terminations: [(&str, Terminate); 4] = [
        ("revoked", |cluster, root, owner| {
            cluster
                .revoke(root, TokenTarget::Id(owner.clone()))
                .unwrap();
        }),
        ("parent revoked", |cluster, root, owner| {
            let parent = cluster
                .lookup(root, TokenTarget::Id(owner.clone()))
                .unwrap();
            assert!(!parent.orphan);
            cluster.revoke(root, TokenTarget::Caller).unwrap();
        }),
        ("revoked without its children", |cluster, root, owner| {
            cluster
                .revoke_orphan(root, TokenTarget::Id(owner.clone()))
                .unwrap();
        }),
        ("expired", |cluster, _, _| cluster.wait("1h")),
    ];
    for (cause, terminate) in terminations {
        let (mut cluster, root) = TestCluster::with_root(2);
        let admin = cluster.create(&root, CreateRequest::default()).unwrap().id;
        let ttl = ttl_request("1h");
        let owner = CreateRequest {
            ttl,
            ..CreateRequest::default()
        };
        let owner = cluster.create(&admin, owner).unwrap().id;
        let id = cluster.grant_default(&owner, "a/b");
        let other = cluster.grant_default(&root, "a/b");
        terminate(&mut cluster, &admin, &owner);
        assert_eq!(
            reason(cluster.lookup_lease(&root, &id)),
            "LEASE_NOT_FOUND",
            "{cause}"
        );
        assert_eq!(
            cluster.list_lease_ids(&root, "a", 10),
            [other.text()],
            "{cause}"
        );
        cluster.run_all_cleanup();
        assert_eq!(cluster.lease_rows(), (1, 1), "{cause}");
        assert_eq!(
            cluster.revocations,
            crate::token::Revocations::default(),
            "{cause}"
        );
        assert_eq!(reason(cluster.lookup_lease(&root, &other)), "OK", "{cause}");
    }
}

#[test]
fn many_leases_of_one_token_are_cleaned_up_in_steps() {
    let (mut cluster, root, ann, bob) = cluster_with_two_tokens();
    for _ in 0..600 {
        cluster.grant_default(&ann, "a");
    }
    let unaffected = cluster.grant_default(&bob, "a");
    cluster.revoke(&root, TokenTarget::Id(ann)).unwrap();
    assert_eq!(cluster.list_lease_ids(&root, "", 100), [unaffected.text()]);
    cluster.run_all_cleanup();
    assert_eq!(cluster.lease_rows(), (1, 1));
    assert_eq!(cluster.revocations.tombstones().count(), 0);
}

#[test]
fn reused_custom_token_id_does_not_inherit_leases() {
    let (mut cluster, root) = TestCluster::with_root(3);
    let create_custom = |cluster: &mut TestCluster| {
        let id = Some(TokenId::custom("chosen-id").unwrap());
        let request = CreateRequest {
            id,
            ..CreateRequest::default()
        };
        cluster.create(&root, request).unwrap().id
    };
    let first = create_custom(&mut cluster);
    let old = cluster.grant_default(&first, "a");
    cluster
        .revoke_orphan(&root, TokenTarget::Id(first))
        .unwrap();
    // The old lease's rows have not been cleaned up yet.
    let second = create_custom(&mut cluster);
    assert_eq!(cluster.lease_rows(), (1, 1));
    assert_eq!(
        reason(cluster.lookup_lease(&second, &old)),
        "LEASE_NOT_FOUND"
    );
    let new = cluster.grant_default(&second, "a");
    cluster.run_all_cleanup();
    assert_eq!(cluster.list_lease_ids(&second, "", 10), [new.text()]);
    assert_eq!(cluster.lease_rows(), (1, 1));
}

#[test]
fn prefix_revocation_matches_whole_segments_and_spares_later_grants() {
    let (mut cluster, root, ann, bob) = cluster_with_two_tokens();
    let mut grant = |caller: &TokenId, under| cluster.grant_default(caller, under);
    let (deep, at) = (grant(&ann, "a/b/c"), grant(&bob, "a/b"));
    let (sibling, above) = (grant(&ann, "a/bb"), grant(&ann, "a"));
    cluster.revoke_leases(&root, "a/b").unwrap();
    for id in [&deep, &at] {
        assert_eq!(reason(cluster.lookup_lease(&root, id)), "LEASE_NOT_FOUND");
    }
    for id in [&sibling, &above] {
        assert_eq!(reason(cluster.lookup_lease(&root, id)), "OK");
    }
    let later = cluster.grant_default(&bob, "a/b");
    cluster.run_all_cleanup();
    assert_eq!(cluster.list_lease_ids(&bob, "a", 1), [later.text()]);
    assert_eq!(cluster.lease_rows(), (3, 3));
    assert_eq!(cluster.revocations.prefixes().count(), 0);
    // Revoking a prefix that has no leases writes no tombstone.
    cluster.revoke_leases(&root, "nothing/here").unwrap();
    assert_eq!(cluster.revocations.prefixes().count(), 0);
}

#[test]
fn a_prefix_revocation_covers_what_it_asks_for_or_fails() {
    let (mut cluster, root, ann, _) = cluster_with_two_tokens();
    let of_ann = cluster.grant_default(&ann, "jobs");
    let of_root = cluster.grant_default(&root, "jobs");
    let mut revoke = |caller, action| {
        reason(cluster.commit(|context, random| {
            let caller = identify(context, caller)?;
            revoke_prefix(&authorize(context, &caller, action)?, random)
        }))
    };

    assert_eq!(
        revoke(&ann, RevokePrefix::Normal(path("jobs"))),
        "SUDO_REQUIRED"
    );
    assert_eq!(
        revoke(&root, RevokePrefix::Own(path("auth/token"))),
        "INVALID_ARGUMENT"
    );
    assert_eq!(revoke(&root, RevokePrefix::Own(path("jobs"))), "OK");

    assert_eq!(reason(cluster.lookup_lease(&root, &of_ann)), "OK");
    assert_eq!(
        reason(cluster.lookup_lease(&root, &of_root)),
        "LEASE_NOT_FOUND"
    );
}

#[test]
fn token_revokes_its_own_leases_by_prefix_up_to_a_limit() {
    let (mut cluster, root, ann, bob) = cluster_with_two_tokens();
    for _ in 0..300 {
        cluster.grant_default(&ann, "many");
    }
    let few: Vec<_> = (0..3)
        .map(|_| cluster.grant_default(&ann, "few/x"))
        .collect();
    let foreign = cluster.grant_default(&bob, "few/x");
    assert_eq!(
        reason(cluster.revoke_leases(&ann, "many")),
        "TOO_MANY_LEASES"
    );
    cluster.revoke_leases(&ann, "few").unwrap();
    for id in &few {
        assert_eq!(reason(cluster.lookup_lease(&ann, id)), "LEASE_NOT_FOUND");
    }
    assert_eq!(reason(cluster.lookup_lease(&bob, &foreign)), "OK");
    assert_eq!(cluster.list_lease_ids(&ann, "", 7).len(), 300);
    cluster.revoke_leases(&root, "many").unwrap();
    assert_eq!(cluster.list_lease_ids(&ann, "", 7).len(), 0);
    cluster.run_all_cleanup();
    assert_eq!(cluster.lease_rows(), (1, 1));
}

#[test]
fn invalid_grants_are_rejected() {
    let (mut cluster, root, ann, _) = cluster_with_two_tokens();
    let large = GrantRequest {
        payload: Secret::new(vec![0; LEASE_PAYLOAD_BYTES_MAX + 1]),
        ..request(TtlRequest::Default)
    };
    assert_eq!(reason(cluster.grant(&ann, "a", large)), "INVALID_ARGUMENT");
    let limited = CreateRequest {
        num_uses: std::num::NonZeroU32::new(1),
        ..CreateRequest::default()
    };
    let limited = cluster.create(&root, limited).unwrap().id;
    let last = cluster.spend(&limited).unwrap();
    let granted = cluster.commit(|context, random| {
        let permit = authorize(context, &last, GrantLease(path("a")))?;
        grant(&permit, request(TtlRequest::Default), random)
    });
    assert_eq!(reason(granted), "LAST_USE");
    cluster.revoke(&root, TokenTarget::Id(ann.clone())).unwrap();
    let rejected = cluster.grant(&ann, "a", request(TtlRequest::Default));
    assert_eq!(reason(rejected), "INVALID_TOKEN");
    assert_eq!(cluster.lease_rows(), (0, 0));
}

#[test]
fn page_token_for_another_prefix_is_rejected() {
    let (mut cluster, root, ann, _) = cluster_with_two_tokens();
    cluster.grant_default(&ann, "a");
    let elsewhere = cluster
        .barrier
        .name_chain(&Namespace::ROOT, ["b", "c"].into_iter());
    for caller in [&root, &ann] {
        let listed = cluster.read(|context| {
            let caller = identify(context, caller)?;
            let permit = authorize(context, &caller, ListLeases::Under(Some(path("a"))))?;
            list(&permit, LeaseListScope::Managed, Some(&elsewhere), 10)
        });
        assert_eq!(reason(listed), "INVALID_ARGUMENT");
    }
}

#[test]
fn stale_time_index_row_does_not_expire_a_renewed_lease() {
    let (mut cluster, _, ann, _) = cluster_with_two_tokens();
    let id = cluster
        .grant(&ann, "a", request(ttl_request("10m")))
        .unwrap()
        .info
        .id;
    let old = cluster.rows::<crate::state::TimeIndex>()[0].key.clone();
    cluster.wait("5m");
    cluster.renew_lease(&ann, &id, ttl_request("10m")).unwrap();
    cluster.wait("6m");
    let expired = cluster
        .commit(|context, random| crate::token::expire(context, &[old], random))
        .unwrap();
    assert_eq!((expired.leases, expired.stale), (0, 1));
    let info = cluster.lookup_lease(&ann, &id).unwrap();
    assert!(!Expiry::At(info.expire_time.unwrap()).is_past(cluster.now));
    cluster.wait("4m");
    while cluster.expire(10) {}
    assert_eq!(cluster.lease_rows(), (0, 0));
}

/// A policy grants access only to the caller's own leases, unless it includes `sudo`.
#[test]
fn sudo_grants_access_to_all_leases() {
    let (mut cluster, root) = TestCluster::with_root(31);
    let (owner, operator) = (
        cluster.child(&root, "app"),
        cluster.child(&root, "operator"),
    );
    let id = cluster.grant_default(&owner, "a/b");
    let policy = |extra: &str| {
        format!(r#"path "sys/leases/*" {{ capabilities = ["update", "list"{extra}] }}"#)
    };
    // Without `sudo`, the operator cannot see another token's lease.
    cluster.write_policy("operator", &policy(""));
    assert_eq!(
        reason(cluster.lookup_lease(&operator, &id)),
        "LEASE_NOT_FOUND"
    );
    assert!(cluster.list_lease_ids(&operator, "", 10).is_empty());
    cluster.write_policy("operator", &policy(r#", "sudo""#));
    assert_eq!(reason(cluster.lookup_lease(&operator, &id)), "OK");
    assert_eq!(cluster.list_lease_ids(&operator, "", 10), [id.text()]);
    cluster.revoke_leases(&operator, "a").unwrap();
    assert_eq!(reason(cluster.lookup_lease(&owner, &id)), "LEASE_NOT_FOUND");
}

/// Only a token with `read` on the payload path can read, list and watch another token's lease
/// payload, and only while the lease is valid.
#[test]
fn payload_is_available_only_with_read_permission() {
    let (mut cluster, root) = TestCluster::with_root(21);
    let reader = r#"path "sys/leases/payload/db/*" { capabilities = ["read"] }
        path "sys/leases/lookup" { capabilities = ["list"] }
        path "sys/leases/watch" { capabilities = ["read"] }"#;
    cluster.write_policy("reader", reader);
    let (ann, bob) = (
        cluster.child(&root, "default"),
        cluster.child(&root, "reader"),
    );
    let (allowed, other) = (
        cluster.grant_default(&ann, "db/prod"),
        cluster.grant_default(&ann, "web"),
    );
    let read = |cluster: &TestCluster, caller_id: &TokenId, id: &LeaseId| {
        cluster.read(|context| {
            let caller = identify(context, caller_id)?;
            payload(&authorize(context, &caller, ReadPayload(id.clone()))?)
        })
    };
    let info = read(&cluster, &bob, &allowed).unwrap();
    assert_eq!(info.payload.unwrap().expose(), b"the payload");
    assert_eq!(info.owner_accessor, None);
    assert_eq!(reason(read(&cluster, &bob, &other)), "PERMISSION_DENIED");
    assert_eq!(reason(read(&cluster, &ann, &allowed)), "PERMISSION_DENIED");
    // The reader gains no other access to the lease.
    assert_eq!(
        reason(cluster.lookup_lease(&bob, &allowed)),
        "PERMISSION_DENIED"
    );

    let readable = cluster.with_list_permit(&bob, &None, |permit| {
        list(permit, LeaseListScope::Readable, None, 10)
    });
    let ids: Vec<_> = readable
        .leases
        .iter()
        .map(|lease| lease.id.text())
        .collect();
    assert_eq!(ids, [allowed.text()]);
    assert!(cluster.list_lease_ids(&bob, "", 10).is_empty());

    let watch_grant = |cluster: &TestCluster, id: &LeaseId| {
        let event = crate::state::Event {
            namespace: Namespace::ROOT,
            kind: crate::state::EventKind::Granted,
            subject: crate::state::EventSubject::Lease(id.clone()),
            at: cluster.now,
            token: None,
            owner: None,
            expires: None,
        };
        let watch = crate::event::WatchLeases {
            prefix: None,
            accessor: None,
            readable: true,
            names_tokens: false,
            ends_only: false,
        };
        let evaluate = |context: Context<'_>| -> Result<_, LeaseError> {
            let caller = identify(context, &bob)?;
            let filter = crate::event::WatchFilter::open(&authorize(context, &caller, watch)?)?;
            let payload = filter.payload(context, &event)?;
            Ok((filter.matches(context, &event)?, payload.is_some()))
        };
        cluster.read(evaluate).unwrap()
    };
    assert_eq!(watch_grant(&cluster, &allowed), (true, true));
    assert!(!watch_grant(&cluster, &other).0);
    cluster.revoke_leases(&root, "db").unwrap();
    assert_eq!(watch_grant(&cluster, &allowed), (true, false));
    assert_eq!(reason(read(&cluster, &bob, &allowed)), "LEASE_NOT_FOUND");
}

#[test]
fn listing_children_does_not_scan_whole_subtrees() {
    let (mut cluster, root, ann, _) = cluster_with_two_tokens();
    for _ in 0..40 {
        for path in ["db/a", "db/b/deep"] {
            cluster.grant_default(&ann, path);
        }
    }
    let leaves: Vec<_> = (0..20)
        .map(|_| cluster.grant_default(&ann, "db").text())
        .collect();
    for (caller, limit) in [(&root, 1_000), (&ann, 1_000), (&root, 3)] {
        let (mut ids, mut after) = (Vec::new(), None);
        loop {
            let page = cluster.with_list_permit(caller, &Some(path("db")), |permit| {
                list_children(permit, LeaseListScope::Managed, after.as_ref(), limit)
            });
            ids.extend(page.leases.iter().map(|lease| lease.id.text()));
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        assert!(leaves.iter().all(|leaf| ids.contains(leaf)), "{ids:?}");
        for child in ["db/a/", "db/b/"] {
            let read = ids.iter().filter(|id| id.starts_with(child)).count();
            assert!((1..=leaves.len() + 1).contains(&read), "{read} in {child}");
        }
    }
}

#[test]
fn a_restore_keeps_revoked_and_shortened_leases() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let [revoked, by_prefix, shortened, kept] =
        ["a", "b", "c", "d"].map(|path| cluster.grant_default(&root, path));
    let snapshot = cluster.store.clone();

    cluster.revoke_lease(&root, &revoked).unwrap();
    cluster.revoke_leases(&root, "b").unwrap();
    let minute = "1m".parse().unwrap();
    cluster.renew_lease(&root, &shortened, minute).unwrap();
    assert_eq!(cluster.restore(&snapshot, &root).report.leases, 1);

    let validity = |cluster: &TestCluster| {
        [&revoked, &by_prefix, &shortened, &kept].map(|id| cluster.lookup_lease(&root, id).is_ok())
    };
    assert_eq!(validity(&cluster), [false, false, true, true]);
    cluster.wait("1m");
    assert_eq!(validity(&cluster), [false, false, false, true]);

    cluster.run_all_cleanup();
    assert_eq!(cluster.lease_rows(), (1, 1));
}
