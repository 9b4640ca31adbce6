//! Entities that were disabled, merged or deleted since the snapshot.

use crate::{
    identity::{self, AliasChange, EntityChange, EntityLookup},
    restore::ReturnedKind,
    state::{BarredLogins, EntityTombstones, MountRecord, Txn, range_of},
    token::{TokenParams, TokenType, tests::TestCluster},
    types::{EntityId, TokenId},
};

/// Logs in with a batch token, which only a tombstone or its entity can invalidate.
fn log_in(cluster: &mut TestCluster, mount: &MountRecord, user: &str) -> Option<TokenId> {
    let params = TokenParams {
        token_type: Some(TokenType::Batch),
        ..TokenParams::default()
    };
    cluster.log_in(mount, user, params).ok().map(|one| one.id)
}

fn entity(cluster: &TestCluster, mount: &MountRecord, user: &str) -> EntityId {
    let alias = EntityLookup::Alias(&mount.accessor, user);
    let found = cluster.read(|context| identity::find(context, alias));
    found.unwrap().unwrap().id
}

fn set_disabled(cluster: &mut TestCluster, id: EntityId, disabled: bool) {
    let change = EntityChange {
        disabled: Some(disabled),
        ..EntityChange::default()
    };
    cluster
        .commit(|context, random| identity::write(context, Some(&id), change, random))
        .unwrap();
}

fn delete(cluster: &mut TestCluster, id: EntityId) {
    cluster
        .commit(|context, random| identity::delete(context, &id, random))
        .unwrap();
}

#[test]
fn disabled_people_stay_disabled_even_if_the_snapshot_lacks_them() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    let ann = log_in(&mut cluster, &mount, "ann").unwrap();
    let kept = log_in(&mut cluster, &mount, "kept").unwrap();
    let snapshot = cluster.store.clone();

    log_in(&mut cluster, &mount, "bob").unwrap();
    let ids = ["ann", "bob"].map(|user| entity(&cluster, &mount, user));
    for id in ids {
        set_disabled(&mut cluster, id, true);
    }
    let report = cluster.restore(&snapshot, &root).report;

    assert_eq!(report.disabled_entities, ids.into());
    assert_eq!(cluster.validity([&ann, &kept]), [false, true]);
    for (user, id) in ["ann", "bob"].into_iter().zip(ids) {
        assert!(log_in(&mut cluster, &mount, user).is_none(), "{user}");
        set_disabled(&mut cluster, id, false);
        assert!(log_in(&mut cluster, &mount, user).is_some(), "{user}");
    }
}

#[test]
fn people_who_were_disabled_and_then_deleted_cannot_log_in() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    log_in(&mut cluster, &mount, "ann").unwrap();
    let snapshot = cluster.store.clone();

    log_in(&mut cluster, &mount, "bob").unwrap();
    let ids = ["ann", "bob"].map(|user| entity(&cluster, &mount, user));
    for id in ids {
        set_disabled(&mut cluster, id, true);
        delete(&mut cluster, id);
    }
    cluster.restore(&snapshot, &root);

    assert!(log_in(&mut cluster, &mount, "ann").is_none());
    assert!(log_in(&mut cluster, &mount, "bob").is_none());
    assert_eq!(cluster.rows::<BarredLogins>().len(), 1);
}

#[test]
fn a_login_that_moved_to_a_disabled_entity_stays_disabled() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    log_in(&mut cluster, &mount, "ann").unwrap();
    let snapshot = cluster.store.clone();

    let new = EntityChange::default();
    let new = cluster.commit(|context, random| identity::write(context, None, new, random));
    let new = new.unwrap().entity.id;
    let change = AliasChange {
        entity: Some(new),
        mount: Some(mount.accessor.clone()),
        name: Some("ann".to_owned()),
        custom_metadata: None,
    };
    cluster
        .commit(|context, random| identity::write_alias(context, None, change, random))
        .unwrap();
    set_disabled(&mut cluster, new, true);
    cluster.restore(&snapshot, &root);

    assert!(log_in(&mut cluster, &mount, "ann").is_none());
}

#[test]
fn a_deleted_entity_returns_without_its_tokens_but_a_merged_one_keeps_them() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    let deleted = log_in(&mut cluster, &mount, "ann").unwrap();
    let merged = log_in(&mut cluster, &mount, "bob").unwrap();
    let snapshot = cluster.store.clone();

    let [ann, bob] = ["ann", "bob"].map(|user| entity(&cluster, &mount, user));
    delete(&mut cluster, ann);
    // Release 0.8.0 deletes an entity without a tombstone.
    let mut txn = Txn::default();
    txn.delete_range(range_of::<EntityTombstones>(&[]));
    cluster.apply(txn);

    let new = EntityChange::default();
    let new = cluster.commit(|context, random| identity::write(context, None, new, random));
    let new = new.unwrap().entity.id;
    cluster
        .commit(|context, random| identity::merge(context, new, &[bob], &[], random))
        .unwrap();
    let report = cluster.restore(&snapshot, &root).report;

    let kinds = Vec::from_iter(report.returned.iter().map(|(kind, _)| *kind));
    assert_eq!(kinds, [ReturnedKind::Entity]);
    assert_eq!(cluster.validity([&deleted, &merged]), [false, true]);

    let again = log_in(&mut cluster, &mount, "ann").unwrap();
    assert!(cluster.is_valid(&again));
    assert_eq!(entity(&cluster, &mount, "ann"), ann);
}
