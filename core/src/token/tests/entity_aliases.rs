//! Tests of tokens that a role attaches to an entity.

use super::*;
use crate::{
    identity::{self, AliasChange, EntityChange},
    mount::token_mount,
    state::Entities,
};

fn allowing(patterns: &[&str]) -> RoleChange {
    RoleChange {
        allowed_entity_aliases: Some(patterns.iter().map(ToString::to_string).collect()),
        ..RoleChange::default()
    }
}

fn with_alias(alias: &str) -> CreateRequest {
    CreateRequest {
        policies: policies(&["p"]),
        entity_alias: Some(alias.to_owned()),
        ..CreateRequest::default()
    }
}

#[test]
fn a_role_attaches_tokens_only_to_the_aliases_that_it_allows() {
    let (mut cluster, root) = TestCluster::with_root(1);
    cluster.write_role(&root, RoleChange::default()).unwrap();
    let no_list = cluster.create_with_ci_role(&root, with_alias("web-1"));
    assert_eq!(reason(no_list), "INVALID_ARGUMENT");
    cluster
        .write_role(&root, allowing(&["Web-*", "db"]))
        .unwrap();
    for alias in ["web", "db2", "xweb-1", "web-\n"] {
        let created = cluster.create_with_ci_role(&root, with_alias(alias));
        assert_eq!(reason(created), "INVALID_ARGUMENT", "{alias}");
    }
    let no_role = cluster.create(&root, with_alias("db"));
    assert_eq!(reason(no_role), "INVALID_ARGUMENT");
    assert!(cluster.rows::<Entities>().is_empty());

    // A batch token stores nothing itself, but its entity must be stored.
    let batch = CreateRequest {
        token_type: Some(TokenType::Batch),
        ..with_alias("web-1")
    };
    let first = cluster.create_with_ci_role(&root, batch).unwrap();
    assert!(first.info.entity.is_some() && cluster.is_valid(&first.id));
    let mut entity_of = |alias| {
        let created = cluster.create_with_ci_role(&root, with_alias(alias));
        created.unwrap().info.entity
    };
    assert_eq!(entity_of("WEB-1"), first.info.entity);
    assert_ne!(entity_of("db"), first.info.entity);
}

#[test]
fn the_token_gets_the_policies_of_an_existing_entity_unless_it_is_disabled() {
    let (mut cluster, root) = TestCluster::with_root(2);
    cluster.write_role(&root, allowing(&["*"])).unwrap();
    let mount = cluster.read(|context| token_mount(context.view)).unwrap();
    let alias = AliasChange {
        mount: Some(mount.accessor),
        name: Some("Deploy".into()),
        ..AliasChange::default()
    };
    let (entity, _) = cluster
        .commit(|context, random| identity::write_alias(context, None, alias, random))
        .unwrap();
    let mut create_with = |disabled| {
        let change = EntityChange {
            policies: Some(policies(&["deploy"]).into()),
            disabled: Some(disabled),
            ..EntityChange::default()
        };
        cluster
            .commit(|context, random| identity::write(context, Some(&entity), change, random))
            .unwrap();
        cluster.create_with_ci_role(&root, with_alias("deploy"))
    };
    let info = create_with(false).unwrap().info;
    assert_eq!(info.entity, Some(entity));
    assert_eq!(info.identity_policies, policies(&["deploy"]));
    assert_eq!(reason(create_with(true)), "PERMISSION_DENIED");
}
