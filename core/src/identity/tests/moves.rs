//! Tests of alias moves, and of the earlier entities that a revocation ends or names.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::{
    state::{AliasHistory, FormerAliases, Txn},
    testing::TestRandom,
    token::{Context, Plan, TokenError, TokenParams, TokenType},
    types::{
        MountId, TokenId,
        limits::{ALIAS_ORIGINS_MAX, FORMER_ALIASES_MAX},
    },
};

const UNKNOWN: &str = "cannot all be known";

/// A cluster with two auth methods.
struct Fixture {
    cluster: TestCluster,
    root: TokenId,
    mounts: [MountRecord; 2],
}

struct Login {
    token: TokenId,
    entity: EntityId,
    alias: AliasId,
}

impl Fixture {
    fn new() -> Self {
        let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
        let other = MountRecord {
            path: Path::parse("auth/other").unwrap(),
            id: MountId::issue(&mut cluster.random),
            accessor: "auth_userpass_2".into(),
            ..mount.clone()
        };
        let mounts = [other, mount];
        cluster.write_mounts(mounts.to_vec());

        Self {
            cluster,
            root,
            mounts,
        }
    }

    /// The first auth method issues service tokens, and the second batch tokens.
    fn log_in(&mut self, method: usize, name: &str) -> Login {
        let mount = &self.mounts[method];
        let params = TokenParams {
            token_type: Some([TokenType::Service, TokenType::Batch][method]),
            ..TokenParams::default()
        };
        let token = self.cluster.log_in(mount, name, params).unwrap().id;

        let lookup = EntityLookup::Alias(&mount.accessor, name);
        let (entity, alias) = self
            .cluster
            .read(|context| find_alias(context, lookup))
            .unwrap()
            .unwrap();
        Login {
            token,
            entity: entity.id,
            alias: alias.id,
        }
    }

    fn declare(&mut self) -> EntityId {
        self.cluster
            .write_entity(None, EntityChange::default())
            .unwrap()
            .entity
            .id
    }

    fn try_move(&mut self, login: &Login, entity: EntityId) -> bool {
        let change = AliasChange {
            entity: Some(entity),
            ..AliasChange::default()
        };
        self.cluster.write_alias(Some(login.alias), change).is_ok()
    }

    #[track_caller]
    fn move_to(&mut self, login: &Login, entity: EntityId) {
        assert!(self.try_move(login, entity));
    }

    fn move_to_new(&mut self, login: &Login) -> EntityId {
        let entity = self.declare();
        self.move_to(login, entity);
        entity
    }

    fn rename(&mut self, login: &Login, name: &str) {
        let change = AliasChange {
            name: Some(name.to_owned()),
            ..AliasChange::default()
        };
        self.cluster.write_alias(Some(login.alias), change).unwrap();
    }

    fn delete_alias(&mut self, login: &Login) {
        self.cluster
            .commit(|context, random| delete_alias(context, login.alias, random))
            .unwrap();
    }

    fn delete(&mut self, entity: EntityId) {
        self.cluster
            .commit(|context, random| delete(context, &entity, random))
            .unwrap();
    }

    fn merge(&mut self, source: EntityId, target: EntityId, keep: &[AliasId]) {
        self.cluster
            .commit(|context, random| merge(context, target, &[source], keep, random))
            .unwrap();
    }

    /// Rewrites the entities as they were stored before cluster version 8, without a history.
    fn strip_histories(&mut self) {
        let entities = self.cluster.rows::<Entities>();
        let former_aliases = self.cluster.rows::<FormerAliases>();

        let stripped = self.cluster.commit(|Context { view, .. }, random| {
            let mut txn = Txn::default();
            for row in former_aliases {
                txn.delete_in::<FormerAliases>(view, &row.key);
            }

            for mut row in entities {
                row.value.alias_history = AliasHistory::default();
                // An entity that was never rewritten must still appear so.
                if row.create_revision == row.mod_revision {
                    txn.insert_in::<Entities>(view, &row.key, &row.value, random)?;
                } else {
                    txn.update_in::<Entities>(view, &row, random)?;
                }
            }
            Ok::<_, TokenError>(Plan { txn, response: () })
        });
        stripped.unwrap();
    }

    /// Returns the description of what remains.
    fn revoke(&mut self, entity: EntityId) -> String {
        self.cluster
            .revoke_entity(&self.root, &entity.to_string())
            .unwrap()
            .1
    }

    #[track_caller]
    fn assert_ends(&mut self, entity: EntityId, logins: &[&Login]) {
        self.revoke(entity);

        for login in logins {
            assert!(!self.cluster.is_valid(&login.token));
        }
    }

    #[track_caller]
    fn assert_only_names(&mut self, entity: EntityId, login: &Login) {
        let remaining = self.revoke(entity);

        assert!(self.cluster.is_valid(&login.token));
        assert!(
            remaining.contains(&format!("-entity={} ", login.entity)),
            "{remaining}"
        );
    }
}

#[test]
fn a_chain_of_moves_is_revoked_even_if_a_link_was_deleted() {
    let mut fixture = Fixture::new();
    let first = fixture.log_in(0, "ann");
    let deleted = fixture.move_to_new(&first);
    fixture.move_to_new(&first);
    let third = fixture.log_in(0, "ann");
    let batch = fixture.log_in(1, "ann");
    let ann = fixture.move_to_new(&first);
    fixture.move_to(&batch, ann);
    fixture.delete(deleted);

    assert_eq!(
        fixture
            .cluster
            .preview_entity(&fixture.root, &ann.to_string()),
        2
    );
    fixture.assert_ends(ann, &[&first, &third, &batch]);

    let remaining = fixture.revoke(ann);
    assert!(remaining.contains(&format!("the deleted entity {deleted}")));
    assert!(!remaining.contains(UNKNOWN));
}

#[test]
fn an_entity_whose_other_alias_stayed_or_went_elsewhere_is_named() {
    let mut fixture = Fixture::new();
    let shared = fixture.log_in(0, "ann");
    let bob = fixture.log_in(1, "bob");
    fixture.move_to(&bob, shared.entity);

    let ann = fixture.move_to_new(&shared);
    fixture.assert_only_names(ann, &shared);

    fixture.move_to_new(&bob);
    fixture.assert_only_names(ann, &shared);

    fixture.move_to(&bob, shared.entity);
    fixture.delete_alias(&bob);
    fixture.assert_only_names(ann, &shared);
}

#[test]
fn renaming_or_deleting_a_moved_alias_keeps_its_origin() {
    let mut fixture = Fixture::new();
    let early = fixture.log_in(0, "ann");
    fixture.rename(&early, "anne");
    let ann = fixture.move_to_new(&early);
    fixture.rename(&early, "anna");
    fixture.delete_alias(&early);

    let recreated = fixture.log_in(0, "anna").entity;
    fixture.assert_only_names(recreated, &early);
    fixture.assert_ends(ann, &[&early]);
}

#[test]
fn an_entity_that_had_the_same_login_under_another_alias_is_named() {
    let mut fixture = Fixture::new();
    let deleted = fixture.log_in(0, "ann");
    fixture.delete_alias(&deleted);
    let renamed = fixture.log_in(0, "ann");
    fixture.rename(&renamed, "ann.old");
    let moved = fixture.log_in(0, "ann");
    let declared = fixture.move_to_new(&moved);
    fixture.delete(declared);

    let ann = fixture.log_in(0, "ann").entity;
    for earlier in [&deleted, &renamed] {
        fixture.assert_only_names(ann, earlier);
    }
    assert!(
        !fixture.cluster.is_valid(&moved.token),
        "the deletion revokes it"
    );
    assert!(fixture.revoke(declared).contains(UNKNOWN));

    let another_case = fixture.log_in(0, "Ann").entity;
    assert!(!fixture.revoke(another_case).contains("-entity="));
}

#[test]
fn an_alias_that_is_reused_for_another_name_and_entity_revokes_nobody_else() {
    let mut fixture = Fixture::new();
    let first = fixture.log_in(0, "ann");
    fixture.move_to_new(&first);
    let second = fixture.log_in(0, "ann");

    let bob = fixture.declare();
    let change = alias_at(&fixture.mounts[0], "bob", Some(bob));
    fixture
        .cluster
        .write_alias(Some(first.alias), change)
        .unwrap();

    fixture.assert_only_names(bob, &first);
    fixture.assert_only_names(bob, &second);
}

#[test]
fn revoking_the_earlier_entity_names_the_later_one() {
    let mut fixture = Fixture::new();
    let early = fixture.log_in(0, "ann");
    fixture.move_to_new(&early);
    let late = fixture.log_in(0, "ann");

    fixture.assert_only_names(early.entity, &late);

    fixture.move_to(&late, early.entity);
    fixture.assert_ends(early.entity, &[&late]);
}

#[test]
fn merges_before_and_after_a_move_are_followed() {
    let mut fixture = Fixture::new();
    let early = fixture.log_in(0, "ann");
    let merged = fixture.log_in(1, "ann");
    fixture.merge(merged.entity, early.entity, &[]);
    let declared = fixture.move_to_new(&early);
    fixture.move_to(&merged, declared);

    let ann = fixture.log_in(0, "ann.new");
    fixture.merge(declared, ann.entity, &[ann.alias]);

    fixture.assert_ends(ann.entity, &[&early, &merged]);
}

#[test]
fn a_merge_with_somebody_else_keeps_the_earlier_entity() {
    let mut fixture = Fixture::new();
    let early = fixture.log_in(0, "ann");
    let ann = fixture.move_to_new(&early);
    let bob = fixture.log_in(0, "bob");
    fixture.merge(early.entity, bob.entity, &[]);
    fixture.assert_only_names(ann, &bob);

    let eve = fixture.log_in(0, "eve");
    fixture.merge(bob.entity, eve.entity, &[eve.alias]);
    let declared = fixture.move_to_new(&eve);
    fixture.assert_only_names(declared, &eve);
}

#[test]
fn moves_before_version_8_are_reported_as_unknown() {
    let mut fixture = Fixture::new();
    let early = fixture.log_in(0, "ann");
    let moved = fixture.move_to_new(&early);
    fixture.strip_histories();
    assert!(fixture.revoke(moved).contains(UNKNOWN));
    let late = fixture.log_in(0, "ann");

    fixture.strip_histories();
    let ann = fixture.move_to_new(&late);
    fixture.assert_only_names(ann, &late);
    assert!(fixture.revoke(ann).contains(UNKNOWN));

    let target = fixture.declare();
    fixture.merge(early.entity, target, &[]);
    assert!(fixture.revoke(target).contains(UNKNOWN));
}

#[test]
fn an_older_entity_that_was_never_rewritten_has_lost_no_alias() {
    let mut fixture = Fixture::new();
    let early = fixture.log_in(0, "ann");

    fixture.strip_histories();
    fixture
        .cluster
        .write_entity(Some(early.entity), with_name("old"))
        .unwrap();
    let ann = fixture.move_to_new(&early);

    fixture.assert_ends(ann, &[&early]);
    assert!(fixture.revoke(ann).contains(UNKNOWN));
}

#[test]
fn the_history_is_bounded_and_goes_with_its_entity() {
    let mut fixture = Fixture::new();
    let early = fixture.log_in(0, "ann");
    for number in 0..=FORMER_ALIASES_MAX {
        fixture.rename(&early, &number.to_string());
    }
    let mut ann = fixture.move_to_new(&early);

    assert_eq!(
        fixture.cluster.rows::<FormerAliases>().len(),
        FORMER_ALIASES_MAX
    );
    fixture.assert_only_names(ann, &early);

    fixture.delete(early.entity);
    for _ in 0..ALIAS_ORIGINS_MAX {
        let next = fixture.move_to_new(&early);
        fixture.delete(ann);
        ann = next;
    }

    let stored = fixture.cluster.rows::<Entities>().remove(0).value;
    assert_eq!(stored.alias_history.origins.len(), ALIAS_ORIGINS_MAX);
    assert!(fixture.cluster.rows::<FormerAliases>().is_empty());
    assert!(fixture.revoke(ann).contains(UNKNOWN));
}

#[test]
fn the_id_of_an_alias_or_a_group_is_rejected() {
    let mut fixture = Fixture::new();
    let alias = fixture.log_in(0, "ann").alias;
    let (group, group_alias) = fixture
        .cluster
        .new_external_group(&fixture.mounts[0], "ops");

    for id in [
        alias.to_string(),
        group.to_string(),
        group_alias.to_string(),
    ] {
        assert_eq!(
            reason(fixture.cluster.revoke_entity(&fixture.root, &id)),
            "INVALID_ARGUMENT"
        );
    }
}

/// The model remembers every alias that each entity had, and the last owner of each alias.
#[test]
fn random_moves_match_the_model() {
    for seed in 0..100 {
        let mut random = TestRandom::new(seed);
        let mut fixture = Fixture::new();
        let mut entities = vec![fixture.declare(), fixture.declare()];
        let mut had = BTreeSet::new();
        let mut owners = BTreeMap::new();
        let mut logins = Vec::new();

        for _ in 0..12 {
            let [method, name, target, step] =
                [2, 2, entities.len(), 6].map(|count| random.next_u64() as usize % count);
            let login = fixture.log_in(method, ["ann", "bob"][name]);
            let mut owner = login.entity;

            if step == 0 {
                fixture.delete_alias(&login);
            } else if fixture.try_move(&login, entities[target]) {
                owner = entities[target];
            }

            had.extend([(login.entity, login.alias), (owner, login.alias)]);
            owners.insert(login.alias, owner);
            entities.push(owner);
            logins.push(login);
        }

        let revoked = entities.pop().unwrap();
        let remaining = fixture.revoke(revoked);

        for login in logins {
            let mut aliases = had.iter().filter(|(entity, _)| *entity == login.entity);
            let is_covered =
                login.entity == revoked || aliases.all(|(_, alias)| owners[alias] == revoked);
            assert_eq!(
                fixture.cluster.is_valid(&login.token),
                !is_covered,
                "seed {seed}"
            );

            if !is_covered && owners[&login.alias] == revoked {
                assert!(remaining.contains(&login.entity.to_string()), "seed {seed}");
            }
        }
    }
}
