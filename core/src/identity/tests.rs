//! Tests of managing entities and aliases.

mod alias_case;
mod bars;
mod groups;
mod model;
mod moves;
mod removal;

use super::*;
use crate::{
    state::{Entities, EntityKeys, EntityRecord, MountRecord},
    token::{
        TokenError,
        tests::{TestCluster, logins::params_with_policies, policies, reason},
    },
    types::{AliasId, EntityId, Path, PolicySet},
};

fn with_name(name: &str) -> EntityChange {
    EntityChange {
        name: Some(name.to_owned()),
        ..EntityChange::default()
    }
}

fn with_policies(policies: PolicySet) -> EntityChange {
    EntityChange {
        policies: Some(policies.into()),
        ..EntityChange::default()
    }
}

fn alias_at(mount: &MountRecord, name: &str, entity: Option<EntityId>) -> AliasChange {
    AliasChange {
        entity,
        mount: Some(mount.accessor.clone()),
        name: Some(name.to_owned()),
        custom_metadata: None,
    }
}

impl TestCluster {
    fn write_entity(
        &mut self,
        id: Option<EntityId>,
        change: EntityChange,
    ) -> Result<WrittenEntity, TokenError> {
        self.commit(|context, random| write(context, id.as_ref(), change, random))
    }

    fn write_alias(
        &mut self,
        id: Option<AliasId>,
        change: AliasChange,
    ) -> Result<(EntityId, AliasId), TokenError> {
        self.commit(|context, random| write_alias(context, id, change, random))
    }

    fn entity(&self, name: &str) -> Option<EntityRecord> {
        let found = self.read(|context| find(context, EntityLookup::Entity(name)));
        found.unwrap().map(|entity| EntityRecord::clone(&entity))
    }
}

#[test]
fn entity_is_written_by_name_or_id() {
    let (mut cluster, _) = TestCluster::with_root(1);
    let created = cluster.write_entity(None, with_name("Ann")).unwrap();
    let id = created.entity.id;
    assert!(created.is_new);
    // Entity names are case-insensitive.
    let change = EntityChange {
        name: Some("ann".into()),
        ..with_policies(policies(&["p"]))
    };
    let written = cluster.write_entity(None, change).unwrap();
    assert!(!written.is_new && written.entity.id == id);
    cluster.write_entity(Some(id), with_name("Eve")).unwrap();
    let eve = cluster.entity("EVE").unwrap();
    assert_eq!((eve.id, eve.policies), (id, policies(&["p"]).into()));
    assert_eq!(cluster.entity("ann"), None);

    let unnamed = cluster.write_entity(None, EntityChange::default()).unwrap();
    assert!(unnamed.is_new && unnamed.entity.name.starts_with("entity_"));
    let other = Some(unnamed.entity.id);
    let unknown = EntityId::issue(&mut cluster.random);
    for (id, change) in [
        (other, with_name("eve")),
        (other, with_name("")),
        (other, with_name("a\nb")),
        (other, with_policies(PolicySet::root())),
        (Some(unknown), with_name("x")),
    ] {
        let result = cluster.write_entity(id, change);
        assert_eq!(reason(result), "INVALID_ARGUMENT");
    }
}

#[test]
fn deleting_an_entity_removes_its_index_rows() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(2);
    let ids = ["a", "b", "c"].map(|name| {
        cluster
            .write_entity(None, with_name(name))
            .unwrap()
            .entity
            .id
    });
    let alias = alias_at(&mount, "ann", Some(ids[0]));
    let (_, alias) = cluster.write_alias(None, alias).unwrap();
    let (mut listed, mut after) = (Vec::new(), None);
    loop {
        let page = cluster
            .read(|context| list::<Entities>(context, after.as_ref(), 2))
            .unwrap();
        listed.extend(page.records.into_iter().map(|entity| entity.id));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    listed.sort();
    let mut sorted = ids;
    sorted.sort();
    assert_eq!(listed, sorted);
    for id in ids.iter().chain(&ids) {
        cluster
            .commit(|context, random| delete(context, id, random))
            .unwrap();
    }
    assert!(cluster.rows::<Entities>().is_empty() && cluster.rows::<EntityKeys>().is_empty());
    let found = cluster.read(|context| find_alias(context, EntityLookup::AliasId(alias)));
    assert_eq!(found.unwrap(), None);
}

#[test]
fn login_resolves_the_entity_by_alias() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(3);
    let [one, two] = ["one", "two"].map(|name| {
        let created = cluster.write_entity(None, with_name(name)).unwrap();
        created.entity.id
    });
    let (_, alias) = cluster
        .write_alias(None, alias_at(&mount, "ann", Some(one)))
        .unwrap();
    let entity_of = |cluster: &mut TestCluster, user: &str| {
        let created = cluster
            .log_in(&mount, user, params_with_policies(&["p"]))
            .unwrap();
        created.info.entity.unwrap()
    };
    assert_eq!(entity_of(&mut cluster, "ann"), one);
    // Alias names are case-sensitive: the auth method may treat these as two users.
    assert_ne!(entity_of(&mut cluster, "Ann"), one);
    // Writing an existing alias name moves that alias to the given entity.
    let moved = cluster.write_alias(None, alias_at(&mount, "ann", Some(two)));
    assert_eq!(moved.unwrap(), (two, alias));
    assert_eq!(entity_of(&mut cluster, "ann"), two);
    assert!(cluster.entity("one").unwrap().aliases.is_empty());
    let renamed = cluster.write_alias(Some(alias), alias_at(&mount, "eve", None));
    assert_eq!(renamed.unwrap(), (two, alias));
    assert_eq!(entity_of(&mut cluster, "eve"), two);
    let new = entity_of(&mut cluster, "ann");
    assert!(new != one && new != two);
    cluster
        .commit(|context, random| delete_alias(context, alias, random))
        .unwrap();
    assert_ne!(entity_of(&mut cluster, "eve"), two);
}

#[test]
fn entity_has_at_most_one_alias_per_mount() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(4);
    let secrets = MountRecord {
        path: Path::parse("kv").unwrap(),
        accessor: "kv_1".into(),
        ..mount.clone()
    };
    let unknown = MountRecord {
        accessor: "x".into(),
        ..mount.clone()
    };
    cluster.write_mounts(vec![mount.clone(), secrets.clone()]);
    let (ann, alias) = cluster
        .write_alias(None, alias_at(&mount, "ann", None))
        .unwrap();
    cluster
        .write_alias(None, alias_at(&mount, "bob", None))
        .unwrap();
    let missing = EntityId::issue(&mut cluster.random);
    for (id, change) in [
        (None, alias_at(&mount, "eve", Some(ann))),
        (None, alias_at(&mount, "bob", Some(ann))),
        (Some(alias), alias_at(&mount, "bob", None)),
        (None, alias_at(&mount, "eve", Some(missing))),
        (None, alias_at(&mount, "", None)),
        (None, alias_at(&secrets, "eve", None)),
        (None, alias_at(&unknown, "eve", None)),
        (None, AliasChange::default()),
        (
            Some(AliasId::issue(&mut cluster.random)),
            alias_at(&mount, "eve", None),
        ),
    ] {
        let result = cluster.write_alias(id, change.clone());
        assert_eq!(reason(result), "INVALID_ARGUMENT", "{change:?}");
    }
}

/// Metadata from the auth method is stored with the alias and replaced at the next login.
#[test]
fn login_updates_alias_metadata() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(5);
    let path = r#"path "a/{{identity.entity.aliases.auth_userpass_1.metadata.team}}" {
        capabilities = ["read"]
    }"#;
    cluster.write_policy("team", path);
    for team in ["red", "red", "blue"] {
        let metadata = [("team".to_owned(), team.to_owned())];
        let params = crate::token::TokenParams {
            alias_meta: crate::types::Meta::new(metadata).unwrap(),
            ..params_with_policies(&["team"])
        };
        let token = cluster.log_in(&mount, "ann", params).unwrap().id;
        for path in ["red", "blue"] {
            let read = cluster.can_read(&token, &format!("a/{path}"));
            assert_eq!(read, path == team, "{team} {path}");
        }
    }
    assert_eq!(cluster.rows::<Entities>().len(), 1);
}
