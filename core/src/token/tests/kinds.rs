//! Tests of batch tokens, roles, bound CIDRs, source paths and token leases.

use std::num::NonZeroU32;

use super::*;
use crate::{
    lease::{
        GrantLease, GrantRequest, LeaseInfo, ListLeases, LookupLease, RenewLease, RevokeLease,
    },
    state::{BatchLeases, CleanupQueue, EventKind, Events, Leases, LeasesByToken, TokenRoleRecord},
    types::{Cidrs, LeaseId, RoleName, Secret},
};

/// The policy of a token that may create other tokens.
const CREATOR_POLICY: &str = r#"
    path "auth/token/create" { capabilities = ["update"] }
    path "auth/token/create/ci" { capabilities = ["update"] }
"#;

fn batch() -> CreateRequest {
    CreateRequest {
        policies: policies(&["default"]),
        token_type: Some(TokenType::Batch),
        ttl: ttl_request("1h"),
        ..CreateRequest::default()
    }
}

fn role(name: &str) -> RoleName {
    RoleName::parse(name).unwrap()
}

pub(super) fn cidrs(texts: &[&str]) -> Cidrs {
    Cidrs::parse(texts.iter().copied()).unwrap()
}

impl TestCluster {
    pub(super) fn write_role(
        &mut self,
        caller: &TokenId,
        change: RoleChange,
    ) -> Result<(), TokenError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let exists = role_exists(context, &caller, &role("ci"))?;
            let action = ManageRoles::Write(role("ci"), exists);
            write_role(
                &authorize(context, &caller, action)?,
                role("ci"),
                change,
                random,
            )
        })
    }

    pub(super) fn delete_role(&mut self, caller: &TokenId) {
        self.commit(|context, _| {
            let caller = identify(context, caller)?;
            delete_role(
                &authorize(context, &caller, ManageRoles::Delete(role("ci")))?,
                &role("ci"),
            )
        })
        .unwrap();
    }

    pub(super) fn create_with_ci_role(
        &mut self,
        caller: &TokenId,
        request: CreateRequest,
    ) -> Result<CreatedToken, TokenError> {
        self.create_at(caller, CreatePath::Role(role("ci")), request)
    }

    fn set_client_address(&mut self, address: &str) {
        self.remote = Some(address.parse().unwrap());
    }

    pub(super) fn grant_to(
        &mut self,
        caller: &TokenId,
        requested_ttl: &str,
    ) -> crate::lease::GrantedLease {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let action = GrantLease(Path::parse("db/a").unwrap());
            let request = GrantRequest {
                payload: Secret::new(vec![1]),
                ttl: ttl_request(requested_ttl),
                renewable: true,
            };
            crate::lease::grant(&authorize(context, &caller, action)?, request, random)
        })
        .unwrap()
    }

    fn renew_lease_as(&mut self, caller: &TokenId, id: &LeaseId) -> Result<LeaseInfo, LeaseError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let action = RenewLease(id.clone(), ttl_request("10h"));
            crate::lease::renew(
                &authorize(context, &caller, action)?,
                |_, issued| Ok::<_, crate::lease::LeaseError>(issued),
                random,
            )
        })
        .map(|renewed| renewed.info)
    }

    fn lookup_lease_as(&self, caller: &TokenId, id: &LeaseId) -> Result<LeaseInfo, LeaseError> {
        self.read(|context| {
            let caller = identify(context, caller)?;
            crate::lease::lookup(&authorize(context, &caller, LookupLease(id.clone()))?)
        })
    }

    fn leases_under(&self, caller: &TokenId, prefix: &str, limit: usize) -> Vec<LeaseInfo> {
        let (mut leases, mut after) = (Vec::new(), None);
        loop {
            let page = self
                .read(|context| {
                    let caller = identify(context, caller)?;
                    let action = ListLeases::Under(Some(Path::parse(prefix).unwrap()));
                    let permit = authorize(context, &caller, action)?;
                    crate::lease::list(
                        &permit,
                        crate::lease::LeaseListScope::Managed,
                        after.as_ref(),
                        limit,
                    )
                })
                .unwrap();
            assert!(page.leases.len() <= limit);
            leases.extend(page.leases);
            after = page.next;
            if after.is_none() {
                return leases;
            }
        }
    }
}

/// Covers the settings and operations that batch tokens do not support.
#[test]
fn batch_token_is_not_stored_renewable_or_revocable() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let stored = cluster.store.records().len();
    let token = cluster.create(&root, batch()).unwrap();
    assert_eq!(cluster.store.records().len(), stored);
    assert!(token.id.expose().starts_with("hvb."));
    let info = cluster.lookup(&token.id, TokenTarget::Caller).unwrap();
    assert_eq!(
        (info.kind, info.accessor.is_none()),
        (TokenType::Batch, true)
    );
    assert_eq!((info.ttl, info.renewable), (Some(ttl("1h")), false));
    assert_eq!(info.path, "auth/token/create");
    let target = || TokenTarget::Id(token.id.clone());
    assert_eq!(reason(cluster.lookup(&root, target())), "OK");
    for (operation, rejected) in [
        (
            "renew",
            reason(cluster.renew(&root, target(), ttl_request("1h"))),
        ),
        (
            "renew-self",
            reason(cluster.renew(&token.id, TokenTarget::Caller, ttl_request("1h"))),
        ),
        ("revoke", reason(cluster.revoke(&root, target()))),
        (
            "revoke-self",
            reason(cluster.revoke(&token.id, TokenTarget::Caller)),
        ),
        (
            "revoke-orphan",
            reason(cluster.revoke_orphan(&root, target())),
        ),
    ] {
        assert_eq!(rejected, "BATCH_TOKEN", "{operation}");
    }
    assert_eq!(
        reason(cluster.create(&token.id, CreateRequest::default())),
        "BATCH_PARENT"
    );
    let rejected = [
        CreateRequest {
            id: Some(TokenId::custom("mine").unwrap()),
            ..batch()
        },
        CreateRequest {
            num_uses: NonZeroU32::new(1),
            ..batch()
        },
        CreateRequest {
            period: ttl_request("1h"),
            ..batch()
        },
        CreateRequest {
            explicit_max_ttl: ttl_request("1h"),
            ..batch()
        },
        CreateRequest {
            policies: policies(&["root"]),
            ..batch()
        },
        CreateRequest {
            policies: policies(&[]),
            ..batch()
        },
    ];
    for request in rejected {
        assert_eq!(reason(cluster.create(&root, request)), "INVALID_ARGUMENT");
    }
    let long = CreateRequest {
        ttl: ttl_request("9000h"),
        ..batch()
    };
    let created = cluster.create(&root, long).unwrap();
    assert_eq!(
        (created.info.ttl, created.warnings.len()),
        (Some(ttl("768h")), 1)
    );
}

/// Truncated, modified, foreign and expired batch tokens are all rejected alike. Expiry is exact to
/// the millisecond.
#[test]
fn modified_foreign_or_expired_batch_token_is_rejected() {
    let (mut cluster, root) = TestCluster::with_root(2);
    let token = cluster.create(&root, batch()).unwrap().id;
    let (other, other_root) = {
        let (mut cluster, root) = TestCluster::with_root(3);
        let token = cluster.create(&root, batch()).unwrap().id;
        (token, root)
    };
    assert!(
        cluster.is_valid(&token) && !cluster.is_valid(&other) && !cluster.is_valid(&other_root)
    );
    let text = token.expose().to_owned();
    for at in 4..text.len() {
        let mut forged = text.clone().into_bytes();
        forged[at] = if forged[at] == b'A' { b'B' } else { b'A' };
        let forged = TokenId::parse(std::str::from_utf8(&forged).unwrap()).unwrap();
        assert!(!cluster.is_valid(&forged), "byte {at}");
        assert!(
            !cluster.is_valid(&TokenId::parse(&text[..at]).unwrap()),
            "cut at {at}"
        );
    }
    for bad in [
        "hvb.",
        "hvb.AA",
        "hvb.AQ",
        &format!("{text}=="),
        &format!("{text}A"),
        &format!("hvs.{}", &text[4..]),
    ] {
        assert!(!cluster.is_valid(&TokenId::parse(bad).unwrap()), "{bad}");
    }
    cluster.now = cluster.now.saturating_add_ms(3_600_000 - 1);
    assert!(cluster.is_valid(&token));
    cluster.now = cluster.now.saturating_add_ms(1);
    assert!(!cluster.is_valid(&token));
    assert_eq!(
        reason(cluster.lookup(&root, TokenTarget::Id(token))),
        "TOKEN_NOT_FOUND"
    );
}

#[test]
fn a_batch_token_fits_into_a_header() {
    let (mut cluster, root) = TestCluster::with_root(4);
    let request_with_policy_count = |count: usize| CreateRequest {
        policies: PolicySet::parse(
            (0..count)
                .map(|n| format!("a-policy-with-a-long-name-{n:04}"))
                .collect::<Vec<_>>()
                .iter()
                .map(String::as_str),
        )
        .unwrap(),
        ..batch()
    };
    let longest = (1..120)
        .take_while(|&n| cluster.create(&root, request_with_policy_count(n)).is_ok())
        .last()
        .unwrap();
    assert!(longest > 60, "{longest}");
    let created = cluster
        .create(&root, request_with_policy_count(longest))
        .unwrap();
    assert!(created.id.expose().len() <= 4096 && cluster.is_valid(&created.id));
    assert_eq!(
        reason(cluster.create(&root, request_with_policy_count(longest + 1))),
        "INVALID_ARGUMENT"
    );
}

/// A batch token becomes invalid with its parent or any ancestor, even under
/// revoke-orphan. An orphan batch token does not.
#[test]
fn batch_token_terminates_with_its_parent() {
    for (termination, ancestor_index) in [
        ("revoke", 0),
        ("revoke-orphan", 0),
        ("revoke", 1),
        ("expire", 0),
    ] {
        let (mut cluster, root) = TestCluster::with_root(5);
        let long = || CreateRequest {
            policies: policies(&["root"]),
            ttl: ttl_request("2h"),
            ..CreateRequest::default()
        };
        let grandparent = cluster.create(&root, long()).unwrap().id;
        let parent = cluster.create(&grandparent, long()).unwrap().id;
        let make_request = || CreateRequest {
            ttl: ttl_request("5h"),
            ..batch()
        };
        let child = cluster.create(&parent, make_request()).unwrap().id;
        let orphan = cluster
            .create_at(&parent, CreatePath::Orphan, make_request())
            .unwrap();
        assert!(orphan.info.orphan && cluster.is_valid(&child));
        let target = TokenTarget::Id([&parent, &grandparent][ancestor_index].clone());
        match termination {
            "revoke" => drop(cluster.revoke(&root, target).unwrap()),
            "revoke-orphan" => drop(cluster.revoke_orphan(&root, target).unwrap()),
            _ => cluster.wait("2h"),
        }
        assert!(
            !cluster.is_valid(&child) && cluster.is_valid(&orphan.id),
            "{termination}"
        );
        cluster.run_all_cleanup();
        assert!(
            !cluster.is_valid(&child) && cluster.is_valid(&orphan.id),
            "{termination}, after cleanup"
        );
    }
}

/// A batch token's lease terminates with the token, and with the token's
/// parent.
#[test]
fn leases_terminate_with_their_batch_token() {
    let (mut cluster, root) = TestCluster::with_root(6);
    let parent = cluster.child(&root, "root");
    let token = cluster.create(&parent, batch()).unwrap().id;
    let granted = cluster.grant_to(&token, "5h");
    assert_eq!(
        (granted.info.ttl, granted.warnings.len()),
        (Some(ttl("1h")), 1)
    );
    let id = granted.info.id;
    cluster.wait("30m");
    let renewed = cluster.renew_lease_as(&token, &id).unwrap();
    assert_eq!(renewed.ttl, Some(ttl("30m")));
    // Only the batch token, or a caller with `sudo`, can access the lease.
    assert!(
        cluster
            .lookup_lease_as(&token, &id)
            .unwrap()
            .payload
            .is_some()
    );
    assert_eq!(cluster.leases_under(&token, "db", 10).len(), 1);
    let unprivileged = cluster
        .create(
            &parent,
            CreateRequest {
                policies: policies(&["default"]),
                ..CreateRequest::default()
            },
        )
        .unwrap()
        .id;
    assert!(cluster.lookup_lease_as(&unprivileged, &id).is_err());
    assert!(
        cluster
            .lookup_lease_as(&root, &id)
            .unwrap()
            .payload
            .is_none()
    );
    cluster.revoke(&root, TokenTarget::Id(parent)).unwrap();
    assert!(cluster.lookup_lease_as(&root, &id).is_err());
    cluster.run_all_cleanup();
    assert_eq!(cluster.rows::<LeasesByToken>().len(), 0);
    // The lease also expires with the token.
    let token = cluster.create(&root, batch()).unwrap().id;
    let id = cluster.grant_to(&token, "5h").info.id;
    cluster.wait("1h");
    assert!(cluster.lookup_lease_as(&root, &id).is_err());
    cluster.run_all_cleanup();
    assert_eq!(cluster.rows::<LeasesByToken>().len(), 0);
}

/// Revoking a source path cleans up the leases of its batch tokens, with one event each. Leases of
/// tokens issued there later remain.
#[test]
fn path_revocation_cleans_up_batch_token_leases() {
    let (mut cluster, root) = TestCluster::with_root(20);
    let lease_count = 2 * crate::types::limits::CLEANUP_ROWS_MAX + 3;
    let orphan = |cluster: &mut TestCluster| {
        let created = cluster.create_at(&root, CreatePath::Orphan, batch());
        created.unwrap().id
    };
    let old = orphan(&mut cluster);
    let elsewhere = cluster.create(&root, batch()).unwrap().id;
    for _ in 0..lease_count {
        cluster.grant_to(&old, "30m");
    }
    let unaffected = cluster.grant_to(&elsewhere, "30m").info.id;
    cluster
        .revoke_path(&root, "auth/token/create-orphan")
        .unwrap();
    let newer = orphan(&mut cluster);
    let later = cluster.grant_to(&newer, "30m").info.id;
    // Cleanup stops halfway, and another node restarts it from the beginning.
    let path = cluster.revoked_paths().remove(0);
    cluster.clean_up_path(&path, 2);
    let left = cluster.rows::<Leases>().len();
    assert!(2 < left && left < lease_count + 2, "{left}");
    cluster.run_all_cleanup();
    let left: Vec<_> = cluster
        .rows::<Leases>()
        .into_iter()
        .map(|row| row.value.id)
        .collect();
    assert!(left.len() == 2 && left.contains(&unaffected) && left.contains(&later));
    assert_eq!(cluster.rows::<BatchLeases>().len(), 2);
    assert_eq!(cluster.rows::<LeasesByToken>().len(), 3);
    let events = cluster
        .rows::<Events>()
        .into_iter()
        .flat_map(|row| row.value);
    let revocations = events.filter(|event| event.kind == EventKind::Revoked);
    assert_eq!(revocations.count(), lease_count);
    // The remaining leases are deleted when they expire.
    cluster.wait("1h");
    cluster.run_all_cleanup();
    assert_eq!(cluster.rows::<BatchLeases>().len(), 0);
}

/// `create-orphan` is authorized separately from `create`.
#[test]
fn create_orphan_requires_only_its_own_path() {
    let (mut cluster, root) = TestCluster::with_root(7);
    cluster.write_policy(
        "orphans",
        r#"path "auth/token/create-orphan" { capabilities = ["update"] }"#,
    );
    let only_orphans = CreateRequest {
        policies: policies(&["orphans"]),
        no_default_policy: true,
        ..CreateRequest::default()
    };
    let creator = cluster.create(&root, only_orphans.clone()).unwrap().id;
    let child = cluster.child(&root, "default");
    let default_request = CreateRequest::default;
    let created = cluster
        .create_at(&creator, CreatePath::Orphan, default_request())
        .unwrap();
    assert!(created.info.orphan);
    assert_eq!(created.info.path, "auth/token/create-orphan");
    assert_eq!(
        reason(cluster.create(&creator, default_request())),
        "PERMISSION_DENIED"
    );
    assert_eq!(
        reason(cluster.create_at(&child, CreatePath::Orphan, default_request())),
        "PERMISSION_DENIED"
    );
    let periodic = CreateRequest {
        period: ttl_request("1h"),
        ..default_request()
    };
    assert_eq!(
        reason(cluster.create_at(&creator, CreatePath::Orphan, periodic)),
        "SUDO_REQUIRED"
    );
    let stronger = CreateRequest {
        policies: policies(&["other"]),
        ..default_request()
    };
    assert_eq!(
        reason(cluster.create_at(&creator, CreatePath::Orphan, stronger)),
        "POLICIES_NOT_SUBSET"
    );
    cluster.revoke(&root, TokenTarget::Id(creator)).unwrap();
    assert!(cluster.is_valid(&created.id));
}

#[test]
fn role_settings_apply_to_its_tokens() {
    let (mut cluster, root) = TestCluster::with_root(8);
    cluster.write_policy("maker", CREATOR_POLICY);
    let creator = cluster.child(&root, "maker");
    let default_request = CreateRequest::default;
    assert_eq!(
        reason(cluster.create_with_ci_role(&creator, default_request())),
        "NO_SUCH_ROLE"
    );
    let names = |names: &[&str]| {
        Some(
            names
                .iter()
                .map(|name| PolicyName::parse(name).unwrap())
                .collect(),
        )
    };
    let change = RoleChange {
        allowed: names(&["strong", "root"]),
        orphan: Some(true),
        renewable: Some(true),
        path_suffix: Some(Some(role("sfx"))),
        period: Some(Some(ttl("10m"))),
        num_uses: Some(NonZeroU32::new(5)),
        bound_cidrs: Some(cidrs(&["10.0.0.0/8"]).into()),
        ..RoleChange::default()
    };
    cluster.write_role(&root, change).unwrap();
    let strong = || CreateRequest {
        policies: policies(&["strong"]),
        ..default_request()
    };
    let created = cluster.create_with_ci_role(&creator, strong()).unwrap();
    assert_eq!(created.info.path, "auth/token/create/ci/sfx");
    assert_eq!(created.info.role, Some(role("ci")));
    assert_eq!((created.info.orphan, created.info.num_uses), (true, 5));
    assert_eq!(
        (created.info.ttl, created.info.period),
        (Some(ttl("10m")), None)
    );
    assert_eq!(created.info.policies, policies(&["default", "strong"]));
    assert_eq!(created.info.bound_cidrs, cidrs(&["10.0.0.0/8"]));
    // Only root can assign `root`, even if the role allows it.
    let root_request = CreateRequest {
        policies: policies(&["root"]),
        ..default_request()
    };
    assert_eq!(
        reason(cluster.create_with_ci_role(&creator, root_request)),
        "ROOT_REQUIRED"
    );
    assert_eq!(
        reason(cluster.create_with_ci_role(
            &creator,
            CreateRequest {
                policies: policies(&["maker"]),
                ..default_request()
            }
        )),
        "INVALID_ARGUMENT"
    );
    let fewer = CreateRequest {
        num_uses: NonZeroU32::new(2),
        ..strong()
    };
    assert_eq!(
        cluster
            .create_with_ci_role(&creator, fewer)
            .unwrap()
            .info
            .num_uses,
        2
    );
    let more = CreateRequest {
        num_uses: NonZeroU32::new(9),
        ..strong()
    };
    assert_eq!(
        cluster
            .create_with_ci_role(&creator, more)
            .unwrap()
            .info
            .num_uses,
        5
    );
    let elsewhere = CreateRequest {
        bound_cidrs: cidrs(&["11.0.0.0/8"]),
        ..strong()
    };
    assert_eq!(
        reason(cluster.create_with_ci_role(&creator, elsewhere)),
        "INVALID_ARGUMENT"
    );
    // With only a disallowed list, all other policies are allowed, regardless of the parent's.
    let change = RoleChange {
        allowed: names(&[]),
        disallowed: names(&["secret"]),
        ..RoleChange::default()
    };
    cluster.write_role(&root, change).unwrap();
    let with_policy = |policy: &str| CreateRequest {
        policies: policies(&[policy]),
        ..CreateRequest::default()
    };
    assert_eq!(
        reason(cluster.create_with_ci_role(&creator, with_policy("strong"))),
        "OK"
    );
    assert_eq!(
        reason(cluster.create_with_ci_role(&creator, with_policy("secret"))),
        "INVALID_ARGUMENT"
    );
    assert_eq!(
        reason(cluster.create_with_ci_role(&creator, with_policy("root"))),
        "ROOT_REQUIRED"
    );
    // A role without any lists falls back to the subset rule.
    let change = RoleChange {
        allowed: names(&[]),
        disallowed: names(&[]),
        ..RoleChange::default()
    };
    cluster.write_role(&root, change).unwrap();
    assert_eq!(
        reason(cluster.create_with_ci_role(&creator, strong())),
        "POLICIES_NOT_SUBSET"
    );
    let role_now = cluster
        .read(|context| {
            let caller = identify(context, &root)?;
            read_role(
                &authorize(context, &caller, ManageRoles::Read(role("ci")))?,
                &role("ci"),
            )
        })
        .unwrap();
    assert_eq!(role_now.period, Some(ttl("10m")));
    assert_ne!(role_now, TokenRoleRecord::new(role("ci")));
}

/// Deleted roles must not count towards the limit.
#[test]
fn numbers_of_roles_and_policies_are_limited() {
    use crate::{
        state::{Policies, RowCounts, Table, TokenRoles},
        types::limits::{POLICIES_STORED_MAX, TOKEN_ROLES_MAX},
    };
    let (mut cluster, root) = TestCluster::with_root(21);
    let rows = |cluster: &mut TestCluster, table: u8, rows: u64| {
        let mut txn = crate::state::Txn::default();
        txn.insert_plain_in::<RowCounts>(&cluster.view(), &table, &rows);
        cluster.apply(txn);
    };
    rows(&mut cluster, TokenRoles::ID, TOKEN_ROLES_MAX - 1);
    for _ in 0..2 {
        cluster.write_role(&root, RoleChange::default()).unwrap();
        // An existing role can be updated even at the limit.
        cluster.write_role(&root, RoleChange::default()).unwrap();
        cluster.delete_role(&root);
        cluster.delete_role(&root);
    }
    rows(&mut cluster, TokenRoles::ID, TOKEN_ROLES_MAX);
    let rejected = cluster.write_role(&root, RoleChange::default());
    assert_eq!(reason(rejected), "TOO_MANY_ROLES");
    rows(&mut cluster, Policies::ID, POLICIES_STORED_MAX);
    let rejected = cluster.commit(|context, random| {
        let caller = identify(context, &root)?;
        let text = r#"path "a" { capabilities = ["read"] }"#;
        let name = PolicyName::parse("one-more").unwrap();
        let action = crate::policy::WritePolicy(crate::state::PolicyRecord::new(name, text.into()));
        crate::policy::write(&authorize(context, &caller, action)?, random)
    });
    assert_eq!(rejected.unwrap_err().reason(), "TOO_MANY_POLICIES");
}

/// Leases are grouped by their owner's role, including batch tokens. Token leases use the token's
/// own role.
#[test]
fn leases_are_counted_by_role() {
    use crate::lease::{CountBy, count};
    let (mut cluster, root) = TestCluster::with_root(22);
    cluster.write_role(&root, RoleChange::default()).unwrap();
    let make_request = || CreateRequest {
        policies: policies(&["default"]),
        ..CreateRequest::default()
    };
    let batch_token = cluster.create_with_ci_role(&root, batch()).unwrap().id;
    let role_token = cluster
        .create_with_ci_role(&root, make_request())
        .unwrap()
        .id;
    let other = cluster.create(&root, make_request()).unwrap().id;
    for (token, leases) in [(&batch_token, 1), (&role_token, 2), (&other, 4)] {
        for _ in 0..leases {
            cluster.grant_to(token, "30m");
        }
    }
    let counts_by_role = |prefix: &str| {
        let found = cluster.read(|context| {
            let caller = identify(context, &root)?;
            let action = ListLeases::Under(Some(Path::parse(prefix).unwrap()));
            count(
                &authorize(context, &caller, action)?,
                None,
                Some(CountBy::Role),
            )
        });
        let groups = found.unwrap().groups.into_iter();
        groups
            .map(|(role, group)| (role, group.count))
            .collect::<Vec<_>>()
    };
    let expected_counts = |none, ci| vec![(String::new(), none), ("ci".to_owned(), ci)];
    assert_eq!(counts_by_role("db"), expected_counts(4, 3));
    // Root and `other` have no role. Only the role's service token is stored.
    assert_eq!(counts_by_role("auth"), expected_counts(2, 1));
}

/// Changes to a role affect its existing tokens.
#[test]
fn a_role_is_read_again_at_each_renewal() {
    let (mut cluster, root) = TestCluster::with_root(9);
    let period = |text: &str| RoleChange {
        period: Some(Some(ttl(text))),
        ..RoleChange::default()
    };
    cluster.write_role(&root, period("1h")).unwrap();
    let make_request = || CreateRequest {
        policies: policies(&["default"]),
        ..CreateRequest::default()
    };
    let token = cluster
        .create_with_ci_role(&root, make_request())
        .unwrap()
        .id;
    assert_eq!(
        cluster
            .renew(&token, TokenTarget::Caller, ttl_request("5h"))
            .unwrap()
            .info
            .ttl,
        Some(ttl("1h"))
    );
    cluster.write_role(&root, period("20m")).unwrap();
    assert_eq!(
        cluster
            .renew(&token, TokenTarget::Caller, ttl_request("5h"))
            .unwrap()
            .info
            .ttl,
        Some(ttl("20m"))
    );
    let max = RoleChange {
        explicit_max_ttl: Some(Some(ttl("10m"))),
        ..RoleChange::default()
    };
    cluster.write_role(&root, max).unwrap();
    let renewed = cluster
        .renew(&token, TokenTarget::Caller, ttl_request("5h"))
        .unwrap();
    assert_eq!(
        (renewed.info.ttl, renewed.warnings.len()),
        (Some(ttl("10m")), 1)
    );
    assert_eq!(
        (renewed.info.explicit_max_ttl, renewed.info.period),
        (None, None)
    );
    cluster.delete_role(&root);
    assert_eq!(
        reason(cluster.renew(&token, TokenTarget::Caller, ttl_request("5m"))),
        "NO_SUCH_ROLE"
    );
    assert!(cluster.is_valid(&token));
}

#[test]
fn role_determines_the_token_type() {
    use crate::state::RoleTokenType as Kind;
    let (mut cluster, root) = TestCluster::with_root(10);
    let (service, batch) = (Some(TokenType::Service), Some(TokenType::Batch));
    for (kind, requested, expected, warnings) in [
        (Kind::Service, None, TokenType::Service, 0),
        (Kind::Service, batch, TokenType::Service, 1),
        (Kind::Batch, None, TokenType::Batch, 0),
        (Kind::Batch, service, TokenType::Batch, 1),
        (Kind::DefaultService, None, TokenType::Service, 0),
        (Kind::DefaultService, batch, TokenType::Batch, 0),
        (Kind::DefaultBatch, None, TokenType::Batch, 0),
        (Kind::DefaultBatch, service, TokenType::Service, 0),
    ] {
        let change = RoleChange {
            token_type: Some(kind),
            ..RoleChange::default()
        };
        cluster.write_role(&root, change).unwrap();
        let request = CreateRequest {
            policies: policies(&["default"]),
            token_type: requested,
            ..CreateRequest::default()
        };
        let created = cluster.create_with_ci_role(&root, request).unwrap();
        assert_eq!(
            (created.info.kind, created.warnings.len()),
            (expected, warnings),
            "{kind:?} {requested:?}"
        );
    }
    let change = RoleChange {
        period: Some(Some(ttl("1h"))),
        ..RoleChange::default()
    };
    assert_eq!(
        reason(cluster.write_role(&root, change)),
        "INVALID_ARGUMENT"
    );
}

/// A bound token is invalid from other addresses, and its children inherit the
/// binding.
#[test]
fn bound_token_is_valid_only_from_its_cidrs() {
    let (mut cluster, root) = TestCluster::with_root(11);
    let bound = CreateRequest {
        policies: policies(&["default"]),
        bound_cidrs: cidrs(&["10.0.0.0/8"]),
        ..CreateRequest::default()
    };
    let token = cluster.create(&root, bound.clone()).unwrap().id;
    let batch_token = cluster
        .create(
            &root,
            CreateRequest {
                token_type: Some(TokenType::Batch),
                ..bound
            },
        )
        .unwrap()
        .id;
    for (address, expected) in [
        ("10.1.1.1", true),
        ("::ffff:10.1.1.1", true),
        ("11.1.1.1", false),
        ("::1", false),
    ] {
        cluster.set_client_address(address);
        assert_eq!(
            (cluster.is_valid(&token), cluster.is_valid(&batch_token)),
            (expected, expected),
            "{address}"
        );
    }
    cluster.set_client_address("10.1.1.1");
    let child = cluster.create(&token, CreateRequest::default()).unwrap();
    assert_eq!(child.info.bound_cidrs, cidrs(&["10.0.0.0/8"]));
    let narrower = CreateRequest {
        bound_cidrs: cidrs(&["10.9.0.0/16"]),
        ..CreateRequest::default()
    };
    assert_eq!(reason(cluster.create(&token, narrower)), "OK");
    let wider = CreateRequest {
        bound_cidrs: cidrs(&["0.0.0.0/0"]),
        ..CreateRequest::default()
    };
    assert_eq!(reason(cluster.create(&token, wider)), "INVALID_ARGUMENT");
    cluster.remote = None;
    assert!(
        !cluster.is_valid(&token) && !cluster.is_valid(&batch_token) && cluster.is_valid(&root)
    );
    // A caller that manages the token need not be within its CIDRs.
    assert_eq!(reason(cluster.lookup(&root, TokenTarget::Id(token))), "OK");
}

/// Revocation takes one commit, matches whole segments, spares
/// later tokens and requires `sudo`.
#[test]
fn path_revocation_revokes_tokens_issued_under_it() {
    let (mut cluster, root) = TestCluster::with_root(12);
    cluster.write_role(&root, RoleChange::default()).unwrap();
    let make_request = || CreateRequest {
        policies: policies(&["default"]),
        ..CreateRequest::default()
    };
    let plain = cluster.create(&root, make_request()).unwrap().id;
    let grandchild = cluster.create(&plain, make_request()).unwrap().id;
    let role_token = cluster
        .create_with_ci_role(&root, make_request())
        .unwrap()
        .id;
    let orphan = cluster
        .create_at(&root, CreatePath::Orphan, make_request())
        .unwrap()
        .id;
    let batch_token = cluster
        .create_at(&root, CreatePath::Orphan, batch())
        .unwrap()
        .id;
    // The test policy has `update` on `sys/leases/*`, but not `sudo`.
    let rejected = cluster.revoke_path(&plain, "auth/token/create");
    assert_eq!(rejected.unwrap_err().reason(), "SUDO_REQUIRED");
    cluster.revoke_path(&root, "auth/token/create/ci").unwrap();
    assert!(!cluster.is_valid(&role_token) && cluster.is_valid(&plain));
    cluster.revoke_path(&root, "auth/token/create").unwrap();
    // The revocation of `auth/token/create` replaces the record of the path under it.
    assert_eq!(cluster.revoked_paths().len(), 1);
    assert!(
        !cluster.is_valid(&plain)
            && !cluster.is_valid(&grandchild)
            && !cluster.is_valid(&role_token)
    );
    assert!(cluster.is_valid(&orphan) && cluster.is_valid(&batch_token));
    let later = cluster.create(&root, make_request()).unwrap().id;
    cluster.run_all_cleanup();
    assert!(
        cluster.is_valid(&later) && !cluster.is_valid(&plain) && !cluster.is_valid(&grandchild)
    );
    // Revoking `auth` also revokes root tokens created by request, but not the initial root token.
    let second = cluster.create(&root, CreateRequest::default()).unwrap().id;
    for path in ["auth", "auth/token", "auth/token/root"] {
        cluster.revoke_path(&root, path).unwrap();
        for token in [&second, &later, &orphan, &batch_token] {
            assert!(!cluster.is_valid(token));
        }
        cluster.run_all_cleanup();
        assert!(cluster.is_valid(&root), "{path}");
    }
    assert_eq!(cluster.counts()[0], 1);
    assert!(!cluster.is_valid(&batch_token));
    // Tombstones (the records of revoked paths) are retained one hour longer than the max TTL of a
    // batch token.
    cluster.wait("768h");
    cluster.run_all_cleanup();
    assert_eq!(cluster.revoked_paths().len(), 3);
    cluster.wait("1h");
    cluster.run_all_cleanup();
    assert_eq!(cluster.revoked_paths().len(), 0);
}

/// Builds before 0.1.0 wrote path tombstones without a cleanup task. Their tokens are cleaned up
/// when the tombstone is deleted.
#[test]
fn revoked_tokens_are_cleaned_up_before_their_path_tombstone_is_deleted() {
    let (mut cluster, root) = TestCluster::with_root(31);
    let token = cluster.create(&root, CreateRequest::default()).unwrap().id;
    cluster.revoke_path(&root, "auth/token/create").unwrap();
    let path = cluster.revoked_paths().remove(0);
    let mut txn = Txn::default();
    txn.delete::<CleanupQueue>(&CleanupTask::Path(path));
    cluster.apply(txn);
    cluster.run_all_cleanup();
    assert!(!cluster.is_valid(&token));
    // The token never expires, so its rows remain for now.
    assert_eq!(cluster.counts(), [2, 2, 1, 0]);
    cluster.wait("769h");
    cluster.run_all_cleanup();
    assert_eq!(cluster.counts(), [1, 1, 0, 0]);
    assert_eq!(cluster.revoked_paths().len(), 0);
}

/// For per-client limits, a token and its descendants count as one client. Each child of a root
/// token, and each orphan, counts as a separate client.
#[test]
fn tokens_in_a_tree_share_one_top_ancestor() {
    let (mut cluster, root) = TestCluster::with_root(32);
    let second = cluster.create(&root, CreateRequest::default()).unwrap().id;
    let top = cluster.child(&second, "default");
    let child = cluster.child(&top, "default");
    let leaf = cluster.child(&child, "default");
    let batch_token = cluster.create(&leaf, batch()).unwrap().id;
    let found = |cluster: &TestCluster, id: &TokenId| {
        let top = cluster.read(|context| top_ancestor(context, identify(context, id)?.entry()));
        top.unwrap()
    };
    for below in [&top, &child, &leaf, &batch_token] {
        assert_eq!(found(&cluster, below), cluster.barrier.token_hash(&top));
    }
    let root_child = cluster.create(&second, batch()).unwrap().id;
    let orphan = cluster.create_at(&root, CreatePath::Orphan, batch());
    for parentless in [root, second, root_child, orphan.unwrap().id] {
        assert_eq!(
            found(&cluster, &parentless),
            cluster.barrier.token_hash(&parentless)
        );
    }
}

/// A plan that depends on a token's validity conflicts with a concurrent revocation of its source
/// path.
#[test]
fn request_conflicts_with_revocation_of_its_source_path() {
    let (mut cluster, root) = TestCluster::with_root(13);
    let token = cluster.child(&root, "default");
    let before = cluster.store.clone();
    let view = View::root(&before, &cluster.barrier);
    let context = Context {
        view: &view,
        revocations: &cluster.revocations,
        cache: &cluster.cache,
        ttl: &cluster.ttl,
        now: cluster.now,
        parameters: &(),
        remote: None,
        find_name: |_, _| Ok(None),
        client_certificates: &[],
        wrap_ttl: None,
    };
    identify(context, &token).unwrap();
    let reads = view.into_reads();
    let (_, txn) = races::plan(&mut cluster, |context, random| {
        let caller = identify(context, &root)?;
        let action = RevokePrefix::Normal(Path::parse("auth/token").unwrap());
        revoke_prefix(&authorize(context, &caller, action)?, random)
    });
    let touched = txn.into_ops().into_iter().any(|op| match op {
        crate::state::Op::Put { key, .. } | crate::state::Op::Delete(key) => {
            reads.keys.contains(&key)
        }
        crate::state::Op::PutAtRevision { .. } | crate::state::Op::DeleteRange(..) => false,
    });
    assert!(touched);
}

#[test]
fn a_token_has_a_lease_under_its_path() {
    let (mut cluster, root) = TestCluster::with_root(14);
    let one = cluster.child(&root, "default");
    let two = cluster.child(&root, "default");
    cluster
        .create_at(&root, CreatePath::Orphan, CreateRequest::default())
        .unwrap();
    for limit in 1..5 {
        assert_eq!(cluster.leases_under(&root, "auth", limit).len(), 4);
    }
    let found = cluster.leases_under(&root, "auth/token/create", 1);
    assert_eq!(found.len(), 2);
    assert!(
        cluster
            .leases_under(&one, "auth/token/create", 10)
            .is_empty()
    );
    let accessors: Vec<_> = cluster
        .list_all(&root, 10)
        .iter()
        .map(|info| info.accessor.clone().unwrap())
        .collect();
    for lease in &found {
        let id = lease.id.text();
        assert!(
            id.starts_with("auth/token/create/h") && id.len() == 18 + 33,
            "{id}"
        );
        assert!(
            accessors
                .iter()
                .all(|accessor| !id.contains(accessor.as_str()))
        );
        let info = cluster.lookup_lease_as(&root, &lease.id).unwrap();
        assert_eq!((info.ttl, info.owner_accessor), (Some(ttl("768h")), None));
        let renewed = cluster.renew_lease_as(&root, &lease.id);
        assert_eq!(renewed.unwrap_err().reason(), "LEASE_OF_TOKEN");
    }
    // A token sees its accessor in its own lease, and cannot find another token's lease.
    let seen: Vec<_> = found
        .iter()
        .map(|lease| cluster.lookup_lease_as(&one, &lease.id))
        .collect();
    assert_eq!(seen.iter().filter(|seen| seen.is_ok()).count(), 1);
    let owned = seen.into_iter().flatten().next().unwrap();
    assert_eq!(
        owned.owner_accessor,
        cluster.lookup(&one, TokenTarget::Caller).unwrap().accessor
    );
    cluster
        .commit(|context, random| {
            let caller = identify(context, &root)?;
            let action = RevokeLease(owned.id.clone());
            crate::lease::revoke(&authorize(context, &caller, action)?, random)
        })
        .unwrap();
    assert!(!cluster.is_valid(&one) && cluster.is_valid(&two));
    assert!(cluster.lookup_lease_as(&root, &owned.id).is_err());
}

/// Covers the token mount's tuned TTL limits.
#[test]
fn tuning_changes_token_ttl_limits() {
    let (mut cluster, root) = TestCluster::with_root(15);
    let make_request = |ttl: TtlRequest| CreateRequest {
        policies: policies(&["default"]),
        ttl,
        ..CreateRequest::default()
    };
    let tune_ttls = |cluster: &mut TestCluster, default: &str, max: &str| {
        let change = TuningChange {
            default_ttl: Some(ttl_request(default)),
            max_ttl: Some(ttl_request(max)),
        };
        cluster.commit(|context, random| {
            let caller = identify(context, &root)?;
            tune(
                &authorize(context, &caller, TuneTokens::Change(change))?,
                change,
                random,
            )
        })
    };
    tune_ttls(&mut cluster, "30m", "2h").unwrap();
    let token = cluster
        .create(&root, make_request(TtlRequest::Default))
        .unwrap();
    assert_eq!(
        (token.info.ttl, token.warnings.len()),
        (Some(ttl("30m")), 0)
    );
    let long = cluster
        .create(&root, make_request(ttl_request("5h")))
        .unwrap();
    assert_eq!((long.info.ttl, long.warnings.len()), (Some(ttl("2h")), 1));
    cluster.wait("20m");
    let renewed = cluster
        .renew(&root, TokenTarget::Id(token.id.clone()), ttl_request("5h"))
        .unwrap();
    assert_eq!(renewed.info.ttl, Some(ttl("1h40m")));
    assert_eq!(
        reason(tune_ttls(&mut cluster, "3h", "2h")),
        "INVALID_ARGUMENT"
    );
    tune_ttls(&mut cluster, "0", "0").unwrap();
    let token = cluster
        .create(&root, make_request(TtlRequest::Default))
        .unwrap();
    assert_eq!(token.info.ttl, Some(ttl("768h")));
    let unprivileged = token.id;
    let rejected = cluster.read(|context| {
        let caller = identify(context, &unprivileged)?;
        show_tuning(&authorize(context, &caller, TuneTokens::Show)?)
    });
    assert_eq!(reason(rejected), "PERMISSION_DENIED");
}

/// A filtered, paged listing returns the same tokens as a naive filter over all tokens.
#[test]
fn listing_filters_are_exact() {
    let (mut cluster, root) = TestCluster::with_root(16);
    cluster.write_role(&root, RoleChange::default()).unwrap();
    for n in 0..24u64 {
        let request = CreateRequest {
            policies: policies(&[["a", "b", "c"][(n % 3) as usize]]),
            display_name: format!("{}-{n}", ["web", "db"][(n % 2) as usize]),
            ttl: TtlRequest::from(Ttl::from_seconds(600 + n).unwrap()),
            ..CreateRequest::default()
        };
        let path = [
            CreatePath::Child,
            CreatePath::Orphan,
            CreatePath::Role(role("ci")),
            CreatePath::Child,
        ][(n % 4) as usize]
            .clone();
        cluster.create_at(&root, path, request).unwrap();
    }
    let tokens = cluster.list_all(&root, 500);
    assert_eq!(tokens.len(), 25);
    let mid = cluster.now.saturating_add(ttl("612"));
    let filters = [
        TokenFilter {
            role: Some(role("ci")),
            ..TokenFilter::default()
        },
        TokenFilter {
            policy: Some(PolicyName::parse("a").unwrap()),
            ..TokenFilter::default()
        },
        TokenFilter {
            name_prefix: "token-web".into(),
            ..TokenFilter::default()
        },
        TokenFilter {
            orphan: Some(true),
            ..TokenFilter::default()
        },
        TokenFilter {
            orphan: Some(false),
            name_prefix: "token-db".into(),
            ..TokenFilter::default()
        },
        TokenFilter {
            expires_before: Some(mid),
            ..TokenFilter::default()
        },
        TokenFilter {
            name_prefix: "nobody".into(),
            ..TokenFilter::default()
        },
    ];
    for filter in filters {
        let expected = tokens.iter().filter(|token| {
            (filter.role.is_none() || token.role == filter.role)
                && filter
                    .policy
                    .as_ref()
                    .is_none_or(|name| token.policies.contains(name))
                && token.display_name.as_str().starts_with(&filter.name_prefix)
                && filter.orphan.is_none_or(|orphan| token.orphan == orphan)
                && filter
                    .expires_before
                    .is_none_or(|at| token.expiry.at().is_some_and(|end| end < at))
        });
        let expected: Vec<_> = expected.map(|token| token.accessor.clone()).collect();
        for limit in [1, 3, 500] {
            let (mut found, mut after) = (Vec::new(), None);
            loop {
                let page = cluster
                    .read(|context| {
                        let caller = identify(context, &root)?;
                        let permit = authorize(context, &caller, ListTokens)?;
                        list(&permit, &filter, after.as_ref(), limit, &Default::default)
                    })
                    .unwrap();
                assert!(page.tokens.len() <= limit);
                found.extend(page.tokens.into_iter().map(|token| token.accessor));
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
            assert_eq!(found, expected, "{filter:?} {limit}");
        }
    }
}

/// Request flags interact with the role and with inherited policies as in Vault and OpenBao.
#[test]
fn role_overrides_request_flags() {
    let (mut cluster, root) = TestCluster::with_root(41);
    let creator = r#"path "auth/token/create*" { capabilities = ["update"] }"#;
    cluster.write_policy("maker", creator);
    let creator = CreateRequest {
        policies: policies(&["maker"]),
        ..CreateRequest::default()
    };
    let creator = cluster.create(&root, creator).unwrap().id;
    let names = |created: &CreatedToken| {
        let names = created.info.policies.iter();
        names
            .map(|name| name.as_str().to_owned())
            .collect::<Vec<_>>()
    };
    let without_default = CreateRequest {
        no_default_policy: true,
        ..CreateRequest::default()
    };
    let created = cluster.create(&creator, without_default).unwrap();
    assert_eq!(names(&created), ["maker"]);
    let change = RoleChange {
        no_default_policy: Some(true),
        ..RoleChange::default()
    };
    cluster.write_role(&root, change).unwrap();
    let orphan = CreateRequest {
        no_parent: true,
        ..CreateRequest::default()
    };
    for caller in [&root, &creator] {
        let created = cluster.create_with_ci_role(caller, orphan.clone()).unwrap();
        assert!(!created.info.orphan);
        let mentions_parent = |warning: &String| warning.contains("parent");
        assert!(
            created.warnings.iter().any(mentions_parent),
            "{:?}",
            created.warnings
        );
    }
    let created = cluster.create_with_ci_role(&creator, CreateRequest::default());
    assert_eq!(names(&created.unwrap()), ["maker"]);
}

#[test]
fn long_lists_are_accepted() {
    use crate::types::{Cidrs, PolicyName};

    let (mut cluster, root) = TestCluster::with_root(90);
    let networks: Vec<_> = (0..100).map(|n| format!("10.0.{n}.0/24")).collect();
    let networks = Cidrs::parse(networks.iter().map(String::as_str)).unwrap();
    let jobs = (0..300).map(|n| PolicyName::parse(&format!("job{n}")).unwrap());

    let change = RoleChange {
        allowed: Some(jobs.collect()),
        bound_cidrs: Some(networks.clone().into()),
        ..RoleChange::default()
    };
    assert_eq!(reason(cluster.write_role(&root, change)), "OK");

    let request = CreateRequest {
        bound_cidrs: networks,
        ..CreateRequest::default()
    };
    assert_eq!(reason(cluster.create(&root, request)), "OK");
}
