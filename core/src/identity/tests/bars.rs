//! Tests of the logins that are barred when their alias is removed.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    groups::{in_groups, with_entities},
    *,
};
use crate::{
    mount::{ManageMounts, unmount},
    state::{BarredLogins, MfaEnforcement, MfaEnforcements, Txn, View},
    testing::TestRandom,
    token::{
        AdmittedLogin, TokenParams, authorize, identify, login,
        tests::races::{conflict, plan},
    },
    types::ClusterVersion,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Token,
    NeedsCode,
    Denied,
}

#[derive(Clone, Copy, Debug)]
enum Removal {
    DeleteEntity,
    DeleteAlias,
    RenameAlias,
    Merge,
}

const REMOVALS: [Removal; 4] = [
    Removal::DeleteEntity,
    Removal::DeleteAlias,
    Removal::RenameAlias,
    Removal::Merge,
];

struct Site {
    cluster: TestCluster,
    mount: MountRecord,
}

impl Site {
    fn new() -> Self {
        let (cluster, _, mount) = TestCluster::with_auth_method(1);
        Self { cluster, mount }
    }

    fn add(&mut self, name: &str) -> (EntityId, AliasId) {
        let alias = alias_at(&self.mount, name, None);
        self.cluster.write_alias(None, alias).unwrap()
    }

    fn disable(&mut self, entity: EntityId) {
        let change = EntityChange {
            disabled: Some(true),
            ..EntityChange::default()
        };
        self.cluster.write_entity(Some(entity), change).unwrap();
    }

    /// Replaces all enforcements with one.
    fn enforce(&mut self, name: &str, enforcement: MfaEnforcement) {
        let cluster = &mut self.cluster;
        let view = View::root(&cluster.store, &cluster.barrier);
        let all = BTreeMap::from([(name.to_owned(), enforcement)]);

        let mut txn = Txn::default();
        txn.insert_in::<MfaEnforcements>(&view, &(), &all, &mut cluster.random)
            .unwrap();
        cluster.apply(txn);
    }

    fn remove(
        &mut self,
        (entity, alias): (EntityId, AliasId),
        how: Removal,
    ) -> Result<(), TokenError> {
        let other = format!("other-{}", self.cluster.random.next_u64());

        match how {
            Removal::DeleteEntity => self
                .cluster
                .commit(|context, random| delete(context, &entity, random)),
            Removal::DeleteAlias => self
                .cluster
                .commit(|context, random| delete_alias(context, alias, random)),
            Removal::RenameAlias => {
                let renamed = alias_at(&self.mount, &other, None);
                self.cluster.write_alias(Some(alias), renamed).map(drop)
            }
            Removal::Merge => {
                let (target, kept) = self.add(&other);
                self.disable(target);
                self.cluster
                    .commit(|context, random| merge(context, target, &[entity], &[kept], random))
            }
        }
    }

    fn log_in(&mut self, name: &str, groups: &[&str]) -> Outcome {
        let constraints = self.cluster.commit(|context, random| {
            let params = in_groups(groups);
            let admission = AdmittedLogin::new(context, &self.mount, "", name, &params, random)?;
            Ok(crate::token::Plan {
                response: admission.response.mfa_constraints()?,
                txn: admission.txn,
            })
        });

        match constraints {
            Ok(constraints) if constraints.is_empty() => Outcome::Token,
            Ok(_) => Outcome::NeedsCode,
            Err(TokenError::LoginBarred(_) | TokenError::EntityDisabled) => Outcome::Denied,
            Err(error) => panic!("{error}"),
        }
    }
}

fn for_entities(entities: impl IntoIterator<Item = EntityId>) -> MfaEnforcement {
    MfaEnforcement {
        entities: entities.into_iter().collect(),
        ..MfaEnforcement::default()
    }
}

/// Each way to restrict an entity.
const RESTRICTIONS: [fn(&mut Site, EntityId); 3] = [
    Site::disable,
    |site, entity| site.enforce("staff", for_entities([entity])),
    |site, entity| {
        let group = site.cluster.new_group("staff", with_entities(&[entity]));
        let enforcement = MfaEnforcement {
            groups: [group].into(),
            ..MfaEnforcement::default()
        };
        site.enforce("staff", enforcement);
    },
];

#[test]
fn no_removal_lifts_a_restriction_until_the_alias_is_written_again() {
    for (restrict, how) in RESTRICTIONS
        .iter()
        .flat_map(|one| REMOVALS.map(|how| (one, how)))
    {
        let mut site = Site::new();
        let [ann, bob] = ["ann", "bob"].map(|name| site.add(name));
        restrict(&mut site, ann.0);

        site.remove(ann, how).unwrap();
        site.remove(bob, how).unwrap();

        let outcomes = ["ann", "ANN", "bob"].map(|name| site.log_in(name, &[]));
        assert_eq!(
            outcomes,
            [Outcome::Denied, Outcome::Denied, Outcome::Token],
            "{how:?}"
        );

        site.add("ann");
        assert_eq!(site.log_in("ann", &[]), Outcome::Token, "{how:?}");
        assert!(site.cluster.rows::<BarredLogins>().is_empty());
    }
}

#[test]
fn before_the_raise_only_a_removal_that_needs_a_bar_fails() {
    for (restrict, how) in RESTRICTIONS
        .iter()
        .flat_map(|one| REMOVALS.map(|how| (one, how)))
    {
        let mut site = Site::new();
        site.cluster.store.set_cluster_version(ClusterVersion::V9);
        let [ann, bob] = ["ann", "bob"].map(|name| site.add(name));
        restrict(&mut site, ann.0);

        assert_eq!(
            reason(site.remove(ann, how)),
            "CLUSTER_VERSION_TOO_LOW",
            "{how:?}"
        );
        site.remove(bob, how).unwrap();
    }
}

#[test]
fn a_bar_lapses_when_its_enforcement_is_deleted_or_covers_the_auth_method() {
    let mut site = Site::new();
    let [ann, bob] = ["ann", "bob"].map(|name| site.add(name));
    site.enforce("staff", for_entities([ann.0, bob.0]));
    site.remove(ann, Removal::DeleteEntity).unwrap();
    site.remove(bob, Removal::DeleteEntity).unwrap();

    let for_mount = MfaEnforcement {
        mount_types: [site.mount.backend.clone()].into(),
        ..MfaEnforcement::default()
    };
    site.enforce("staff", for_mount);
    assert_eq!(site.log_in("ann", &[]), Outcome::NeedsCode);

    site.enforce("other", for_entities([]));
    assert_eq!(site.log_in("bob", &[]), Outcome::Token);
    assert!(site.cluster.rows::<BarredLogins>().is_empty());
}

#[test]
fn an_external_group_replaces_only_the_enforcement_of_such_a_group() {
    let mut site = Site::new();
    let (group, _) = site.cluster.new_external_group(&site.mount, "staff");
    let [ann, bob] = ["ann", "bob"].map(|name| site.add(name));
    let enforcement = MfaEnforcement {
        groups: [group].into(),
        ..for_entities([bob.0])
    };
    site.enforce("staff", enforcement);

    for (name, ids) in [("ann", ann), ("bob", bob)] {
        assert_eq!(site.log_in(name, &["staff"]), Outcome::NeedsCode);
        site.remove(ids, Removal::DeleteEntity).unwrap();
    }

    assert_eq!(site.log_in("ann", &[]), Outcome::Denied);
    assert_eq!(site.log_in("ann", &["staff"]), Outcome::NeedsCode);
    assert_eq!(site.log_in("bob", &["staff"]), Outcome::Denied);
}

#[test]
fn other_logins_keep_the_enforcement_of_the_groups_that_an_entity_leaves() {
    for how in [Removal::DeleteAlias, Removal::RenameAlias] {
        let mut site = Site::new();
        let password = site.mount.clone();
        site.mount.accessor = "auth_oidc_1".into();
        site.mount.path = Path::parse("auth/oidc").unwrap();
        site.cluster
            .write_mounts(vec![site.mount.clone(), password.clone()]);

        let (group, _) = site.cluster.new_external_group(&site.mount, "staff");
        let enforcement = MfaEnforcement {
            groups: [group].into(),
            ..MfaEnforcement::default()
        };
        site.enforce("staff", enforcement);
        let (entity, alias) = site.add("ann");
        site.log_in("ann", &["staff"]);
        let other = alias_at(&password, "ann", Some(entity));
        let (_, other_id) = site.cluster.write_alias(None, other.clone()).unwrap();

        site.remove((entity, alias), how).unwrap();

        site.mount = password;
        site.cluster.write_alias(None, other).unwrap();
        assert_eq!(site.log_in("ann", &[]), Outcome::NeedsCode, "{how:?}");

        let renamed = alias_at(&site.mount, "anne", None);
        site.cluster.write_alias(Some(other_id), renamed).unwrap();
        let outcomes = ["ann", "anne"].map(|name| site.log_in(name, &[]));
        assert_eq!(outcomes, [Outcome::Denied, Outcome::NeedsCode], "{how:?}");
    }
}

#[test]
fn an_alias_in_another_case_lifts_a_bar_only_if_the_login_finds_it() {
    for (ignores_case, expected) in [(false, Outcome::Denied), (true, Outcome::Token)] {
        let mut site = Site::new();
        site.mount.case_insensitive_aliases = ignores_case;
        site.cluster.write_mounts(vec![site.mount.clone()]);
        let ann = site.add("ann");
        site.disable(ann.0);
        site.remove(ann, Removal::DeleteEntity).unwrap();

        site.add("Ann");

        assert_eq!(site.log_in("ann", &[]), expected);
    }
}

#[test]
fn disabling_the_auth_method_deletes_its_bars() {
    let (cluster, root, mount) = TestCluster::with_auth_method(1);
    let mut site = Site { cluster, mount };
    let ann = site.add("ann");
    site.disable(ann.0);
    site.remove(ann, Removal::DeleteAlias).unwrap();

    let path = &site.mount.path;
    let unmounted = site.cluster.commit(|context, random| {
        let action = ManageMounts::Unmount(path.clone());
        unmount(
            &authorize(context, &identify(context, &root)?, action)?,
            path,
            random,
        )
    });

    assert!(unmounted.unwrap() && site.cluster.rows::<BarredLogins>().is_empty());
}

#[test]
fn a_deletion_conflicts_with_a_login_and_with_a_new_restriction() {
    let mut site = Site::new();
    let (ann, _) = site.add("ann");
    let Site { cluster, mount } = &mut site;

    let (login_reads, _) = plan(cluster, |context, random| {
        let path = "auth/userpass/login/ann";
        login(
            context,
            mount,
            path,
            "ann",
            TokenParams::default(),
            Vec::new(),
            random,
        )
    });
    let (deletion_reads, deletion) = plan(cluster, |context, random| delete(context, &ann, random));
    assert!(conflict(&login_reads, deletion));

    let (_, restriction) = plan(cluster, |context, random| {
        write_group(context, None, with_entities(&[ann]), random)
    });
    assert!(conflict(&deletion_reads, restriction));
}

#[test]
fn random_removals_never_give_a_restricted_login_a_token() {
    const NAMES: [&str; 4] = ["ann", "Ann", "bob", "eve"];
    let mut site = Site::new();
    let mut random = TestRandom::new(7);
    let mut restricted = BTreeSet::new();
    let mut enforced = Vec::new();

    for _ in 0..400 {
        let name = NAMES[random.next_u64() as usize % NAMES.len()];
        let lookup = EntityLookup::Alias(&site.mount.accessor, name);
        let found = site
            .cluster
            .read(|context| find_alias(context, lookup))
            .unwrap();

        match (found, random.next_u64() as usize % 8) {
            (None, 0..=2) => {
                site.add(name);
                restricted.remove(name);
            }
            (None, _) => {}
            (Some((entity, _)), 0) => {
                site.disable(entity.id);
                restricted.insert(name);
            }
            (Some((entity, _)), 1) => {
                enforced.push(entity.id);
                site.enforce("staff", for_entities(enforced.clone()));
                restricted.insert(name);
            }
            (Some((entity, alias)), step) => {
                site.remove((entity.id, alias.id), REMOVALS[step % 4])
                    .unwrap();
            }
        }

        for name in &restricted {
            assert_ne!(site.log_in(name, &[]), Outcome::Token, "{name}");
        }
    }
}
