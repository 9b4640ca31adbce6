//! Tests of the access that ends with an entity or an auth method.

use super::{
    groups::{in_groups, with_entities, with_subgroups},
    *,
};
use crate::{
    state::{EntityTombstones, Tokens},
    token::{CreateRequest, TokenParams, TokenTarget, TokenType, identify},
    types::ClusterVersion,
};

#[test]
fn deleting_an_entity_revokes_its_tokens_and_those_of_merged_entities() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    let [ann, old, bob] = ["ann", "old", "bob"].map(|user| {
        cluster
            .log_in(&mount, user, TokenParams::default())
            .unwrap()
    });
    let [target, source] = [&ann, &old].map(|token| token.info.entity.unwrap());
    let child = cluster.create(&old.id, CreateRequest::default()).unwrap();
    let batch = CreateRequest {
        token_type: Some(TokenType::Batch),
        ..CreateRequest::default()
    };
    let batch = cluster.create(&ann.id, batch).unwrap();

    let kept = cluster
        .read(|context| read(context, &target))
        .unwrap()
        .unwrap()
        .aliases[0]
        .id;
    cluster
        .commit(|context, random| merge(context, target, &[source], &[kept], random))
        .unwrap();
    cluster
        .commit(|context, random| delete(context, &source, random))
        .unwrap();
    assert!(cluster.is_valid(&old.id) && cluster.rows::<EntityTombstones>().is_empty());

    cluster
        .commit(|context, random| delete(context, &target, random))
        .unwrap();

    for token in [&ann, &old, &child, &batch] {
        let found = cluster.lookup(&root, TokenTarget::Id(token.id.clone()));
        assert_eq!(reason(found), "TOKEN_NOT_FOUND");
    }
    cluster.clean_up_entities(10);
    assert!(cluster.is_valid(&bob.id));
    assert!(
        cluster
            .rows::<Tokens>()
            .iter()
            .all(|row| row.value.entity != Some(target))
    );
}

#[test]
fn a_disabled_auth_methods_groups_only_restrict() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(2);
    let sso = MountRecord {
        path: Path::parse("auth/sso").unwrap(),
        accessor: "auth_jwt_1".into(),
        ..mount.clone()
    };
    cluster.write_mounts(vec![sso.clone(), mount.clone()]);

    let (external, _) = cluster.new_external_group(&sso, "external");
    let entity = cluster
        .log_in(&sso, "ann", in_groups(&["external"]))
        .unwrap()
        .info
        .entity;
    cluster.new_group("parent", with_subgroups(&[external]));
    let internal = cluster.new_group("internal", with_entities(&[entity.unwrap()]));
    cluster.new_group("shared", with_subgroups(&[external, internal]));

    cluster.write_policy(
        "external",
        r#"path "external" { capabilities = ["read"] }
           path "own/denied" { capabilities = ["deny"] }"#,
    );
    cluster.write_policy(
        "own",
        r#"path "own/*" { capabilities = ["read"] }
           path "own/{{identity.groups.names.parent.name}}" { capabilities = ["deny"] }
           path "team/{{identity.groups.names.external.name}}" { capabilities = ["read"] }"#,
    );
    cluster
        .write_alias(None, alias_at(&mount, "ann", entity))
        .unwrap();
    let token = cluster
        .log_in(&mount, "ann", params_with_policies(&["own"]))
        .unwrap()
        .id;

    let readable = |cluster: &TestCluster| {
        let paths = "external parent team/external internal shared own/a own/denied own/parent";
        let paths = paths
            .split(' ')
            .filter(|path| cluster.can_read(&token, path));
        Vec::from_iter(paths).join(" ")
    };
    let all = "external parent team/external internal shared own/a";
    assert_eq!(readable(&cluster), all);

    cluster.store.set_cluster_version(ClusterVersion::V9);
    cluster.write_mounts(vec![mount]);
    assert_eq!(readable(&cluster), all);

    cluster.store.set_cluster_version(ClusterVersion::V10);
    assert_eq!(readable(&cluster), "internal shared own/a");

    let caller = cluster.read(|context| identify(context, &token)).unwrap();
    let policies = caller.entry().entity_policies().map(ToString::to_string);
    assert_eq!(Vec::from_iter(policies), ["internal", "shared"]);
    assert_eq!(caller.entry().identity().unwrap().groups.len(), 2);
}

#[test]
fn a_cached_acl_loses_a_group_when_its_auth_method_is_disabled() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(3);
    cluster.new_external_group(&mount, "a");
    let token = cluster.log_in(&mount, "ann", in_groups(&["a"])).unwrap().id;
    assert!(cluster.can_read(&token, "a"));

    cluster.write_mounts(Vec::new());

    assert!(!cluster.can_read(&token, "a"));
}
