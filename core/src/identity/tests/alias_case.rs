//! Tests of the mount setting `case_insensitive_aliases`.

use super::{groups::in_groups, *};
use crate::{
    mount::{ManageMounts, MountChange, MountError, MountInfo, tune},
    random::Random,
    state::Txn,
    token::{
        Context, Plan, TokenParams, authorize, identify,
        tests::races::{conflict, plan},
    },
    types::{TokenId, limits::ALIAS_REINDEX_MAX},
};

fn plan_tune(
    context: Context<'_>,
    root: &TokenId,
    ignore_case: bool,
    random: &mut dyn Random,
) -> Result<Plan<MountInfo>, MountError> {
    let path = Path::parse("auth/userpass").unwrap();
    let caller = identify(context, root)?;
    let change = MountChange {
        case_insensitive_aliases: Some(ignore_case),
        ..MountChange::default()
    };
    let permit = authorize(context, &caller, ManageMounts::Tune(path.clone()))?;
    tune(&permit, &path, change, random)
}

impl TestCluster {
    fn ignore_case(&mut self, root: &TokenId, ignore_case: bool) -> Result<(), String> {
        let tuned = self.commit(|context, random| plan_tune(context, root, ignore_case, random));
        tuned.map(drop).map_err(|error| error.to_string())
    }

    fn entity_of(&mut self, mount: &MountRecord, user: &str) -> EntityId {
        let created = self.log_in(mount, user, TokenParams::default());
        created.unwrap().info.entity.unwrap()
    }
}

#[test]
fn existing_and_new_aliases_match_in_any_case_and_keep_their_spelling() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    let [eve, ann] = ["Eve.Stone", "ann"].map(|user| cluster.entity_of(&mount, user));
    cluster.ignore_case(&root, true).unwrap();
    let new = cluster.entity_of(&mount, "Ünal");
    for (name, entity) in [("Eve.Stone", eve), ("ann", ann), ("Ünal", new)] {
        for user in [name.to_owned(), name.to_lowercase(), name.to_uppercase()] {
            assert_eq!(cluster.entity_of(&mount, &user), entity, "{user}");
        }
        let stored = cluster.read(|context| read(context, &entity));
        assert_eq!(stored.unwrap().unwrap().aliases[0].name, name);
    }
    let (_, other) = (cluster.write_alias(None, alias_at(&mount, "bob", None))).unwrap();
    let renamed = cluster.write_alias(Some(other), alias_at(&mount, "EVE.stone", None));
    assert_eq!(reason(renamed), "INVALID_ARGUMENT");

    // No index row outlives its entity, even if the auth method is disabled first.
    cluster
        .commit(|context, random| delete(context, &eve, random))
        .unwrap();
    cluster.write_mounts(Vec::new());
    for row in cluster.rows::<Entities>() {
        cluster
            .commit(|context, random| delete(context, &row.key, random))
            .unwrap();
    }
    assert!(cluster.rows::<EntityKeys>().is_empty());
}

#[test]
fn the_setting_changes_only_if_every_alias_keeps_its_logins() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(2);
    let [(ann, first), (_, second)] = ["Ann", "ann"]
        .map(|name| (cluster.write_alias(None, alias_at(&mount, name, None))).unwrap());
    let error = cluster.ignore_case(&root, true).unwrap_err();
    for alias in [first, second] {
        assert!(error.contains(&alias.to_string()), "{error}");
    }
    assert_ne!(cluster.entity_of(&mount, "ann"), ann);
    (cluster.commit(|context, random| delete_alias(context, second, random))).unwrap();
    cluster.ignore_case(&root, true).unwrap();
    let error = cluster.ignore_case(&root, false).unwrap_err();
    assert!(error.contains(&first.to_string()), "{error}");

    // Another spelling names the same person, who stays in her external groups.
    cluster.new_external_group(&mount, "a");
    let token = cluster.log_in(&mount, "ANN", in_groups(&["A"])).unwrap();
    let respelled = cluster.write_alias(None, alias_at(&mount, "ann", None));
    assert_eq!(respelled.unwrap(), (ann, first));
    assert!(cluster.can_read(&token.id, "a"));
    cluster.ignore_case(&root, false).unwrap();
    assert_eq!(cluster.entity_of(&mount, "ann"), ann);
    assert_ne!(cluster.entity_of(&mount, "Ann"), ann);
}

#[test]
fn a_new_alias_conflicts_with_a_concurrent_change_of_the_setting() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(3);
    let tuning = plan(&mut cluster, |context, random| {
        plan_tune(context, &root, true, random)
    });
    let alias = plan(&mut cluster, |context, random| {
        let change = alias_at(&mount, "Ann", None);
        write_alias(context, None, change, random)
    });
    assert!(conflict(&tuning.0, alias.1) && conflict(&alias.0, tuning.1));
}

#[test]
fn the_largest_allowed_index_fits_in_a_transaction() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(4);
    let added = cluster.commit(|context, random| -> Result<_, TokenError> {
        let mut txn = Txn::default();
        for index in 0..ALIAS_REINDEX_MAX {
            let name = format!("User{index}");
            log_in(
                context,
                &mut txn,
                &mount,
                &name,
                &Default::default(),
                random,
            )?;
        }
        Ok(Plan { txn, response: () })
    });
    added.unwrap();
    let mut random = crate::testing::TestRandom::new(5);
    let planned = cluster.read(|context| plan_tune(context, &root, true, &mut random));
    assert!(planned.unwrap().txn.size_bytes() < 3 << 19);
    cluster.entity_of(&mount, "OneMore");
    let error = cluster.ignore_case(&root, true).unwrap_err();
    assert!(error.contains("more than 14000"), "{error}");
}
