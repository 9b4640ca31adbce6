//! Tests of groups: their effect on tokens, concurrent changes, and their limits.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use super::{
    super::{entity::new_entity, membership::MembershipChanges},
    *,
};
use crate::{
    state::{
        AccessRevisions, GroupMembers, Member, MembershipCounts, Memberships, Op, Store,
        StoreError, StoredRecord, TAG, Table, Txn, View,
    },
    testing::MemoryStore,
    token::{
        CreatedToken, Plan, Renew, TokenParams, TokenTarget, TokenType, authorize, identify, login,
        renew,
        tests::races::{conflict, plan},
    },
    types::{
        GroupId, Meta, TtlRequest,
        limits::{
            DIRECT_GROUPS_MAX, GROUP_DEPTH_MAX, GROUP_MEMBER_CHANGES_MAX, GROUP_MEMBERS_MAX,
            POLICIES_MAX,
        },
    },
};

/// The size limit of a transaction in the replicated store.
const TRANSACTION_BYTES_MAX: usize = 2 << 20;

pub(super) fn with_entities(entities: &[EntityId]) -> GroupChange {
    GroupChange {
        member_entities: Some(entities.to_vec()),
        ..GroupChange::default()
    }
}

pub(super) fn with_subgroups(groups: &[GroupId]) -> GroupChange {
    GroupChange {
        member_groups: Some(groups.to_vec()),
        ..GroupChange::default()
    }
}

pub(super) fn in_groups(names: &[&str]) -> TokenParams {
    TokenParams {
        group_aliases: Some(names.iter().map(ToString::to_string).collect()),
        ..TokenParams::default()
    }
}

fn group_alias(mount: &MountRecord, name: &str, group: GroupId) -> GroupAliasChange {
    GroupAliasChange {
        group: Some(group),
        mount: Some(mount.accessor.clone()),
        name: Some(name.to_owned()),
    }
}

impl TestCluster {
    /// Creates a group, and a policy of the same name that allows reading the path `name`.
    pub(super) fn new_group(&mut self, name: &str, change: GroupChange) -> GroupId {
        self.write_policy(
            name,
            &format!(r#"path "{name}" {{ capabilities = ["read"] }}"#),
        );
        let change = GroupChange {
            name: Some(name.to_owned()),
            policies: Some(policies(&[name]).into()),
            ..change
        };
        let written = self.commit(|context, random| write_group(context, None, change, random));
        written.unwrap().id
    }

    /// Like `new_group`, for an external group whose alias is also `name`.
    pub(super) fn new_external_group(
        &mut self,
        mount: &MountRecord,
        name: &str,
    ) -> (GroupId, AliasId) {
        let external = GroupChange {
            external: Some(true),
            ..GroupChange::default()
        };
        let alias = group_alias(mount, name, self.new_group(name, external));
        self.commit(|context, random| write_group_alias(context, None, alias, random))
            .unwrap()
    }

    pub(super) fn change_group(
        &mut self,
        id: GroupId,
        change: GroupChange,
    ) -> Result<(), TokenError> {
        self.commit(|context, random| write_group(context, Some(id), change, random))
            .map(drop)
    }

    /// Returns the one-letter paths from "a" to "e" that the token can read.
    fn readable(&self, token: &CreatedToken) -> String {
        let paths = ["a", "b", "c", "d", "e"].into_iter();
        paths
            .filter(|path| self.can_read(&token.id, path))
            .collect()
    }

    fn renew_with(&mut self, token: &CreatedToken, params: TokenParams) -> PolicySet {
        let renewed = self.commit(|context, random| {
            let caller = identify(context, &token.id)?;
            let action = Renew(TokenTarget::Caller, TtlRequest::Default);
            renew(&authorize(context, &caller, action)?, Some(params), random)
        });
        renewed.unwrap().info.identity_policies
    }

    fn new_entities(&mut self, count: usize) -> Vec<EntityId> {
        let inserted = self.commit(|context, random| -> Result<_, TokenError> {
            let (mut txn, mut response) = (Txn::default(), Vec::new());
            for _ in 0..count {
                let entity = new_entity(context, random);
                txn.insert_in::<Entities>(context.view, &entity.id, &entity, random)?;
                response.push(entity.id);
            }
            Ok(Plan { txn, response })
        });
        inserted.unwrap()
    }

    /// Applies a transaction, which must be small enough for the replicated store.
    fn apply_within_limit(&mut self, txn: Txn) {
        assert!(txn.size_bytes() < TRANSACTION_BYTES_MAX - (128 << 10));
        self.apply(txn);
    }

    fn membership_rows(&self) -> [usize; 3] {
        let tables = [Memberships::ID, MembershipCounts::ID, GroupMembers::ID];
        let keys = self.store.records().keys();
        tables.map(|id| {
            keys.clone()
                .filter(|key| key.starts_with(&[TAG, id]))
                .count()
        })
    }
}

fn second_mount(cluster: &mut TestCluster, first: &MountRecord) -> MountRecord {
    let second = MountRecord {
        path: Path::parse("auth/second").unwrap(),
        id: crate::types::MountId::issue(&mut cluster.random),
        accessor: "auth_userpass_2".into(),
        ..first.clone()
    };
    cluster.write_mounts(vec![first.clone(), second.clone()]);
    second
}

#[test]
fn group_changes_apply_to_existing_tokens() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(1);
    let service = cluster
        .log_in(&mount, "ann", TokenParams::default())
        .unwrap();
    let batch = TokenParams {
        token_type: Some(TokenType::Batch),
        ..TokenParams::default()
    };
    let batch = cluster.log_in(&mount, "ann", batch).unwrap();
    let expect = |cluster: &TestCluster, paths: &str| {
        assert_eq!(
            [&service, &batch].map(|token| cluster.readable(token)),
            [paths; 2]
        );
    };
    let a = cluster.new_group("a", with_entities(&[service.info.entity.unwrap()]));
    let b = cluster.new_group("b", with_subgroups(&[a]));
    let c = cluster.new_group("c", with_subgroups(&[b]));
    let d = cluster.new_group("d", with_subgroups(&[a, c]));
    expect(&cluster, "abcd");
    let no_policies = GroupChange {
        policies: Some(PolicySet::default().into()),
        ..GroupChange::default()
    };
    cluster.change_group(b, no_policies).unwrap();
    expect(&cluster, "acd");
    cluster
        .commit(|context, _| delete_group(context, b))
        .unwrap();
    expect(&cluster, "ad");
    cluster.change_group(d, with_subgroups(&[])).unwrap();
    expect(&cluster, "a");
    cluster.change_group(a, with_entities(&[])).unwrap();
    expect(&cluster, "");
    assert_eq!(cluster.membership_rows(), [0; 3]);
}

#[test]
fn templates_follow_the_groups_and_their_metadata() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(2);
    let rule = r#"path "{{identity.groups.names.top.metadata.area}}" { capabilities = ["read"] }"#;
    cluster.write_policy("area", rule);
    let mut log_in = |user| cluster.log_in(&mount, user, params_with_policies(&["area"]));
    let (ann, bob) = (log_in("ann").unwrap(), log_in("bob").unwrap());
    let team = cluster.new_group("team", with_entities(&[ann.info.entity.unwrap()]));
    let top = cluster.new_group("top", with_subgroups(&[team]));
    for (area, paths) in [("a", "a"), ("b", "b"), ("*", "")] {
        let change = GroupChange {
            metadata: Meta::new([("area".to_owned(), area.to_owned())]).ok(),
            ..GroupChange::default()
        };
        cluster.change_group(top, change).unwrap();
        assert_eq!(
            [&ann, &bob].map(|token| cluster.readable(token)),
            [paths, ""]
        );
    }
}

/// Watches are woken by the single keys in a read set, and transactions conflict on them.
#[test]
fn every_change_of_access_writes_a_key_that_authorization_read() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(3);
    let (external, alias) = cluster.new_external_group(&mount, "e");
    let token = cluster.log_in(&mount, "ann", in_groups(&["e"])).unwrap();
    let entity = token.info.entity.unwrap();
    let a = cluster.new_group("a", with_entities(&[entity]));
    let b = cluster.new_group("b", with_subgroups(&[a]));
    let c = cluster.new_group("c", GroupChange::default());
    let mut authorization_reads = || {
        let authorize = |context: crate::token::Context<'_>, _: &mut dyn crate::random::Random| {
            identify(context, &token.id)?.entry().acl(context)?;
            let txn = Txn::default();
            Ok::<_, TokenError>(Plan { txn, response: () })
        };
        plan(&mut cluster, authorize).0
    };
    let (uncached, reads) = (authorization_reads(), authorization_reads());
    assert!(reads.ranges.is_empty() && reads == uncached);
    let mut conflicts = |id, change| {
        let (_, txn) = plan(&mut cluster, |context, random| {
            write_group(context, Some(id), change, random)
        });
        conflict(&reads, txn)
    };
    assert!(conflicts(a, with_entities(&[])) && conflicts(b, with_subgroups(&[])));
    // Joining a group can also reduce access, because its policies can deny.
    assert!(conflicts(c, with_entities(&[entity])) && conflicts(c, with_subgroups(&[b])));
    assert!(conflicts(b, GroupChange::default()) && !conflicts(c, GroupChange::default()));
    for (_, txn) in [
        plan(&mut cluster, |context, _| delete_group(context, b)),
        plan(&mut cluster, |context, _| delete_group(context, external)),
        plan(&mut cluster, |context, random| {
            delete_group_alias(context, alias, random)
        }),
        plan(&mut cluster, |context, random| {
            login(
                context,
                &mount,
                "login",
                "ann",
                in_groups(&[]),
                Vec::new(),
                random,
            )
        }),
    ] {
        assert!(conflict(&reads, txn));
    }
}

#[test]
fn a_login_cannot_combine_more_policies_than_a_token_holds() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(4);
    let names: Vec<_> = (0..POLICIES_MAX).map(|n| format!("p{n}")).collect();
    let mapped = policies(&Vec::from_iter(names.iter().map(String::as_str)));
    let params = TokenParams {
        policies: mapped.union(&policies(&["one-more"])),
        no_default_policy: true,
        ..TokenParams::default()
    };

    let error = cluster.log_in(&mount, "ann", params).err().unwrap();
    assert!(error.to_string().contains("more than 2048 policies"));
}

/// A store that counts its reads.
struct CountingStore<'a>(&'a MemoryStore, AtomicUsize);

impl Store for CountingStore<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<StoredRecord>, StoreError> {
        self.1.fetch_add(1, Relaxed);
        self.0.get(key)
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(bytes::Bytes, StoredRecord)>, StoreError> {
        self.1.fetch_add(1, Relaxed);
        self.0.scan(start, end, limit)
    }

    fn revision(&self) -> u64 {
        self.0.revision()
    }

    fn access_revisions(&self) -> Option<AccessRevisions> {
        self.0.access_revisions()
    }
}

#[test]
fn groups_are_read_again_only_after_a_change() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(4);
    let token = cluster
        .log_in(&mount, "ann", TokenParams::default())
        .unwrap();
    let entity = token.info.entity.unwrap();
    let teams = (0..50).map(|n| cluster.new_group(&format!("g{n}"), with_entities(&[entity])));
    let teams: Vec<_> = teams.collect();
    let parent = cluster.new_group("parent", with_subgroups(&teams));
    cluster.new_external_group(&mount, "external");

    let authorize = |cluster: &TestCluster, store: &MemoryStore| {
        let store = CountingStore(store, AtomicUsize::new(0));
        let view = View::root(&store, &cluster.barrier);
        let context = cluster.context(&view);
        let acl = identify(context, &token.id).unwrap().entry().acl(context);
        (
            acl.unwrap().capabilities("parent")[0],
            store.1.load(Relaxed),
        )
    };
    assert!(matches!(
        authorize(&cluster, &cluster.store),
        ("read", 100..)
    ));

    // Another user's login changes only that user's memberships.
    cluster
        .log_in(&mount, "bob", in_groups(&["external"]))
        .unwrap();
    assert!(matches!(authorize(&cluster, &cluster.store), ("read", ..6)));

    let before = cluster.store.clone();
    cluster.change_group(parent, with_subgroups(&[])).unwrap();
    for (store, expected) in [
        (&cluster.store, "deny"),
        (&before, "read"),
        (&cluster.store, "deny"),
    ] {
        assert_eq!(authorize(&cluster, store).0, expected);
    }
}

#[test]
fn an_entity_without_groups_costs_one_more_lookup() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(4);
    let token = cluster.log_in(&mount, "ann", TokenParams::default());
    let entity = token.unwrap().info.entity.unwrap();
    cluster.new_group("a", GroupChange::default());
    let view = View::root(&cluster.store, &cluster.barrier);
    resolve_token_entity(cluster.context(&view), Some(entity)).unwrap();
    let count = cluster
        .view()
        .key_of::<MembershipCounts>(&Member::Entity(entity));
    let expected = BTreeSet::from([cluster.view().key_of::<Entities>(&entity), count]);
    assert_eq!(view.reads().keys, expected);
}

#[test]
fn nesting_has_no_cycles_and_a_bounded_depth() {
    let (mut cluster, _) = TestCluster::with_root(5);
    let mut chain = vec![cluster.new_group("g0", GroupChange::default())];
    for level in 1..GROUP_DEPTH_MAX {
        chain.push(cluster.new_group(&format!("g{level}"), with_subgroups(&chain[level - 1..])));
    }
    let (bottom, top) = (chain[0], chain[GROUP_DEPTH_MAX - 1]);
    let [x, y] = ["x", "y"].map(|name| cluster.new_group(name, GroupChange::default()));
    for (group, subgroup, problem) in [
        (x, x, "cyclic"),
        (bottom, top, "cyclic"),
        (bottom, x, "levels deep"),
        (x, top, "levels deep"),
    ] {
        let error = cluster.change_group(group, with_subgroups(&[subgroup]));
        assert!(error.unwrap_err().to_string().contains(problem));
    }
    // Two concurrent writes must not create a cycle together.
    let [(reads, _), (_, txn)] = [(x, y), (y, x)].map(|(group, subgroup)| {
        plan(&mut cluster, |context, random| {
            write_group(context, Some(group), with_subgroups(&[subgroup]), random)
        })
    });
    assert!(conflict(&reads, txn));
}

#[test]
fn external_groups_follow_logins_and_renewals_of_their_own_mount() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(6);
    let second = second_mount(&mut cluster, &mount);
    let (a, _) = cluster.new_external_group(&mount, "a");
    cluster.new_external_group(&mount, "b");
    cluster.new_external_group(&second, "c");
    cluster.new_group("d", with_subgroups(&[a]));
    let reported = in_groups(&["A", "a", "c", "d", "", "unknown"]);
    let token = cluster.log_in(&mount, "ann", reported).unwrap();
    assert_eq!(token.info.identity_policies, policies(&["a", "d"]));
    let entity = token.info.entity.unwrap();
    cluster.new_group("e", with_entities(&[entity]));
    let (_, alias) = cluster
        .write_alias(None, alias_at(&second, "ann", Some(entity)))
        .unwrap();
    let other = cluster.log_in(&second, "ann", in_groups(&["c"])).unwrap();
    assert_eq!(cluster.readable(&token), "acde");

    cluster.renew_with(&token, TokenParams::default());
    assert_eq!(cluster.readable(&token), "acde");
    let renewed = cluster.renew_with(&token, in_groups(&["b"]));
    assert_eq!(renewed, policies(&["b", "c", "e"]));
    cluster
        .log_in(&mount, "ann", TokenParams::default())
        .unwrap();
    assert_eq!(cluster.readable(&token), "ce");

    // Without its alias, the entity leaves that mount's groups, and cannot rejoin them.
    cluster
        .commit(|context, random| delete_alias(context, alias, random))
        .unwrap();
    cluster.renew_with(&other, in_groups(&["c"]));
    assert_eq!(cluster.readable(&token), "e");
}

#[test]
fn a_login_writes_only_its_own_changed_memberships() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(7);
    cluster.new_external_group(&mount, "a");
    cluster.log_in(&mount, "ann", in_groups(&["a"])).unwrap();
    let [(_, unchanged), (bob_reads, _), (_, eve_joins)] = ["ann", "bob", "eve"].map(|user| {
        let params = TokenParams {
            token_type: Some(TokenType::Batch),
            ..in_groups(&["a", "unknown"])
        };
        plan(&mut cluster, |context, random| {
            login(context, &mount, "login", user, params, Vec::new(), random)
        })
    });
    assert!(unchanged.is_empty());
    assert!(!eve_joins.is_empty() && !conflict(&bob_reads, eve_joins));
}

#[test]
fn a_group_loses_its_members_with_its_alias() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(8);
    let (a, alias) = cluster.new_external_group(&mount, "a");
    let (b, _) = cluster.new_external_group(&mount, "b");
    for (name, group, before, after) in [
        ("A", a, "ab", "ab"),
        ("x", a, "ab", "b"),
        ("x", b, "ab", ""),
    ] {
        let token = cluster
            .log_in(&mount, "ann", in_groups(&["a", "b", "x"]))
            .unwrap();
        assert_eq!(cluster.readable(&token), before);
        let change = group_alias(&mount, name, group);
        cluster
            .commit(|context, random| write_group_alias(context, Some(alias), change, random))
            .unwrap();
        assert_eq!(cluster.readable(&token), after);
    }
    assert_eq!(cluster.membership_rows(), [0; 3]);
}

#[test]
fn merging_moves_aliases_groups_and_tokens() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(9);
    let second = second_mount(&mut cluster, &mount);
    for (mount, name) in [(&mount, "a"), (&mount, "b"), (&second, "c")] {
        cluster.new_external_group(mount, name);
    }
    let tokens = [(&mount, "a"), (&mount, "b"), (&second, "c")]
        .map(|(mount, name)| cluster.log_in(mount, name, in_groups(&[name])).unwrap());
    let [a, b, c] = [0, 1, 2].map(|index| tokens[index].info.entity.unwrap());
    cluster.new_group("d", with_entities(&[a, b, c]));
    let try_merge = |cluster: &mut TestCluster, target, source, keep: &[AliasId]| {
        cluster.commit(|context, random| merge(context, target, &[source], keep, random))
    };
    try_merge(&mut cluster, b, c, &[]).unwrap();
    let [a_alias, b_alias] = [a, b].map(|id| {
        let entity = cluster.read(|context| read(context, &id)).unwrap();
        entity.unwrap().aliases[0].id
    });
    for keep in [&[][..], &[a_alias, b_alias]] {
        assert_eq!(
            reason(try_merge(&mut cluster, a, b, keep)),
            "INVALID_ARGUMENT"
        );
    }
    try_merge(&mut cluster, a, b, &[b_alias]).unwrap();
    // The group "a" was joined through the alias that is gone.
    assert!(tokens.iter().all(|token| cluster.readable(token) == "bcd"));
    let again = cluster.log_in(&second, "c", in_groups(&["c"])).unwrap();
    assert_eq!(again.info.entity, Some(a));

    let disable = EntityChange {
        disabled: Some(true),
        ..EntityChange::default()
    };
    cluster.write_entity(Some(a), disable).unwrap();
    let enabled = cluster
        .write_entity(None, with_name("x"))
        .unwrap()
        .entity
        .id;
    assert_eq!(
        reason(try_merge(&mut cluster, enabled, a, &[])),
        "INVALID_ARGUMENT"
    );
    assert!(!tokens.iter().any(|token| cluster.is_valid(&token.id)));
    for id in [a, enabled] {
        cluster
            .commit(|context, random| delete(context, &id, random))
            .unwrap();
    }
    assert!(cluster.rows::<EntityKeys>().is_empty() && cluster.membership_rows() == [0; 3]);
}

#[test]
fn the_largest_changes_of_an_internal_group_fit_in_a_transaction() {
    let (mut cluster, _) = TestCluster::with_root(10);
    let entities = cluster.new_entities(GROUP_MEMBERS_MAX + 1);
    let group = cluster.new_group("a", GroupChange::default());
    for limit in [GROUP_MEMBER_CHANGES_MAX, GROUP_MEMBERS_MAX] {
        let too_many = cluster.change_group(group, with_entities(&entities[..=limit]));
        assert!(
            too_many
                .unwrap_err()
                .to_string()
                .contains(&limit.to_string())
        );
        let (_, txn) = plan(&mut cluster, |context, random| {
            write_group(
                context,
                Some(group),
                with_entities(&entities[..limit]),
                random,
            )
        });
        cluster.apply_within_limit(txn);
        assert_eq!(cluster.membership_rows(), [limit; 3]);
    }
    let (_, txn) = plan(&mut cluster, |context, random| {
        write_group(context, Some(group), with_entities(&[]), random)
    });
    cluster.apply_within_limit(txn);
    assert_eq!(cluster.membership_rows(), [0; 3]);
}

#[test]
fn an_external_group_of_any_size_loses_its_members_in_one_commit() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(11);
    let (group, alias) = cluster.new_external_group(&mount, "a");
    let token = cluster.log_in(&mount, "ann", in_groups(&["a"])).unwrap();
    // These IDs sort before ann's, so her row is the one that does not fit in the transaction.
    let others = (0..GROUP_MEMBERS_MAX as u128).map(|n| EntityId::from_slice(&n.to_be_bytes()));
    let (_, txn) = plan(&mut cluster, |context, random| -> Result<_, TokenError> {
        let group = find_group(context, GroupLookup::Id(group))?.unwrap();
        let mut changes = MembershipChanges::new(context);
        for id in others {
            changes.add(Member::Entity(id.unwrap()), &group, random)?;
        }
        let txn = changes.finish("id")?;
        Ok(Plan { txn, response: () })
    });
    cluster.apply(txn);
    let rename = group_alias(&mount, "x", group);
    let (_, txn) = plan(&mut cluster, |context, random| {
        write_group_alias(context, Some(alias), rename, random)
    });
    assert!(txn.ops().iter().any(|op| matches!(op, Op::DeleteRange(..))));
    cluster.apply_within_limit(txn);
    assert_eq!(cluster.membership_rows(), [1, 1, 0]);
    assert_eq!(cluster.readable(&token), "");
    cluster.log_in(&mount, "ann", in_groups(&["x"])).unwrap();
    assert_eq!(cluster.membership_rows(), [1; 3]);
    assert_eq!(cluster.rows::<MembershipCounts>()[0].value, 1);
    assert_eq!(cluster.readable(&token), "a");
}

#[test]
fn the_direct_groups_of_a_member_are_limited() {
    let (mut cluster, _) = TestCluster::with_root(12);
    let entities = cluster.new_entities(1);
    let (member, mut txn) = (Member::Entity(entities[0]), Txn::default());
    txn.insert_plain_in::<MembershipCounts>(
        &cluster.view(),
        &member,
        &(DIRECT_GROUPS_MAX as u64 - 1),
    );
    cluster.apply(txn);
    cluster.new_group("a", with_entities(&entities));
    let b = cluster.new_group("b", GroupChange::default());
    assert_eq!(
        reason(cluster.change_group(b, with_entities(&entities))),
        "INVALID_ARGUMENT"
    );
}
