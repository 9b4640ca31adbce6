//! Tests of managing entities and aliases.

use super::*;
use crate::{
    state::{Entities, EntityKeys, EntityRecord, MountRecord},
    token::{
        TokenError,
        tests::{TestCluster, logins::granting, policies, reason},
    },
    types::{AliasId, EntityId, Path, PolicySet},
};

fn named(name: &str) -> EntityChange {
    EntityChange {
        name: Some(name.to_owned()),
        ..EntityChange::default()
    }
}

fn with_policies(policies: PolicySet) -> EntityChange {
    EntityChange {
        policies: Some(policies),
        ..EntityChange::default()
    }
}

fn at(mount: &MountRecord, name: &str, entity: Option<EntityId>) -> AliasChange {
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
    ) -> Result<Written, TokenError> {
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
        let found = self.read(|context| find(context, Name::Entity(name)));
        found.unwrap().map(|entity| EntityRecord::clone(&entity))
    }
}

#[test]
fn an_entity_is_written_by_its_name_or_id() {
    let (mut world, _) = TestCluster::with_root(1);
    let made = world.write_entity(None, named("Ann")).unwrap();
    let id = made.entity.id;
    assert!(made.is_new);
    // Entity names are case-insensitive.
    let change = EntityChange {
        name: Some("ann".into()),
        ..with_policies(policies(&["p"]))
    };
    let written = world.write_entity(None, change).unwrap();
    assert!(!written.is_new && written.entity.id == id);
    world.write_entity(Some(id), named("Eve")).unwrap();
    let eve = world.entity("EVE").unwrap();
    assert_eq!((eve.id, eve.policies), (id, policies(&["p"])));
    assert_eq!(world.entity("ann"), None);

    let unnamed = world.write_entity(None, EntityChange::default()).unwrap();
    assert!(unnamed.is_new && unnamed.entity.name.starts_with("entity_"));
    let other = Some(unnamed.entity.id);
    let unknown = EntityId::issue(&mut world.random);
    for (id, change) in [
        (other, named("eve")),
        (other, named("")),
        (other, named("a\nb")),
        (other, with_policies(PolicySet::root())),
        (Some(unknown), named("x")),
    ] {
        let refused = world.write_entity(id, change);
        assert_eq!(reason(refused), "INVALID_ARGUMENT");
    }
}

#[test]
fn nothing_leads_to_a_deleted_entity() {
    let (mut world, _, mount) = TestCluster::with_method(2);
    let ids = ["a", "b", "c"].map(|name| world.write_entity(None, named(name)).unwrap().entity.id);
    let alias = at(&mount, "ann", Some(ids[0]));
    let (_, alias) = world.write_alias(None, alias).unwrap();
    let (mut listed, mut after) = (Vec::new(), None);
    loop {
        let page = world
            .read(|context| list(context, after.as_ref(), 2))
            .unwrap();
        listed.extend(page.entities.into_iter().map(|entity| entity.id));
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
        world.commit(|context, _| delete(context, id)).unwrap();
    }
    assert!(world.rows::<Entities>().is_empty() && world.rows::<EntityKeys>().is_empty());
    let found = world.read(|context| find_alias(context, Name::AliasId(alias)));
    assert_eq!(found.unwrap(), None);
}

#[test]
fn a_login_finds_the_entity_that_has_its_alias() {
    let (mut world, _, mount) = TestCluster::with_method(3);
    let [one, two] = ["one", "two"].map(|name| {
        let made = world.write_entity(None, named(name)).unwrap();
        made.entity.id
    });
    let (_, alias) = world
        .write_alias(None, at(&mount, "ann", Some(one)))
        .unwrap();
    let entity_of = |world: &mut TestCluster, user: &str| {
        let made = world.log_in(&mount, user, granting(&["p"])).unwrap();
        made.info.entity.unwrap()
    };
    assert_eq!(entity_of(&mut world, "ann"), one);
    // Alias names are case-sensitive: the auth method may treat these as two users.
    assert_ne!(entity_of(&mut world, "Ann"), one);
    // Writing an existing alias name moves that alias to the given entity.
    let moved = world.write_alias(None, at(&mount, "ann", Some(two)));
    assert_eq!(moved.unwrap(), (two, alias));
    assert_eq!(entity_of(&mut world, "ann"), two);
    assert!(world.entity("one").unwrap().aliases.is_empty());
    let renamed = world.write_alias(Some(alias), at(&mount, "eve", None));
    assert_eq!(renamed.unwrap(), (two, alias));
    assert_eq!(entity_of(&mut world, "eve"), two);
    let new = entity_of(&mut world, "ann");
    assert!(new != one && new != two);
    world
        .commit(|context, random| delete_alias(context, alias, random))
        .unwrap();
    assert_ne!(entity_of(&mut world, "eve"), two);
}

#[test]
fn an_entity_has_one_alias_at_a_mount() {
    let (mut world, _, mount) = TestCluster::with_method(4);
    let secrets = MountRecord {
        path: Path::parse("kv").unwrap(),
        accessor: "kv_1".into(),
        ..mount.clone()
    };
    let unknown = MountRecord {
        accessor: "x".into(),
        ..mount.clone()
    };
    world.write_mounts(vec![mount.clone(), secrets.clone()]);
    let (ann, alias) = world.write_alias(None, at(&mount, "ann", None)).unwrap();
    world.write_alias(None, at(&mount, "bob", None)).unwrap();
    let nobody = EntityId::issue(&mut world.random);
    for (id, change) in [
        (None, at(&mount, "eve", Some(ann))),
        (None, at(&mount, "bob", Some(ann))),
        (Some(alias), at(&mount, "bob", None)),
        (None, at(&mount, "eve", Some(nobody))),
        (None, at(&mount, "", None)),
        (None, at(&secrets, "eve", None)),
        (None, at(&unknown, "eve", None)),
        (None, AliasChange::default()),
        (
            Some(AliasId::issue(&mut world.random)),
            at(&mount, "eve", None),
        ),
    ] {
        let refused = world.write_alias(id, change.clone());
        assert_eq!(reason(refused), "INVALID_ARGUMENT", "{change:?}");
    }
}

/// Metadata from the auth method is stored with the alias and replaced at the next login.
#[test]
fn a_login_brings_the_metadata_of_its_alias() {
    let (mut world, _, mount) = TestCluster::with_method(5);
    let path = r#"path "a/{{identity.entity.aliases.auth_userpass_1.metadata.team}}" {
        capabilities = ["read"]
    }"#;
    world.write_policy("team", path);
    for team in ["red", "red", "blue"] {
        let said = [("team".to_owned(), team.to_owned())];
        let terms = crate::token::TokenParams {
            alias_meta: crate::types::Meta::new(said).unwrap(),
            ..granting(&["team"])
        };
        let token = world.log_in(&mount, "ann", terms).unwrap().id;
        for path in ["red", "blue"] {
            let read = world.reads(&token, &format!("a/{path}"));
            assert_eq!(read, path == team, "{team} {path}");
        }
    }
    assert_eq!(world.rows::<Entities>().len(), 1);
}
