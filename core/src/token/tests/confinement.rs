//! Tests of confined tokens, which their entity restricts without granting to them.

use super::{logins::params_with_policies, *};
use crate::{
    identity::{self, EntityChange},
    policy::{Operation, ShowCapabilities, check_draft},
    types::{ClusterVersion, EntityId},
};

const ADMIN: &str = r#"
    path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }
    path "auth/token/create" { capabilities = ["update", "sudo"] }
    path "kv/hr/*" { capabilities = ["deny"] }
    path "kv/prod/*" { capabilities = ["list"] }
"#;

const READER: &str = r#"
    path "kv/*" { capabilities = ["read"] }
    path "home/{{identity.entity.id}}" { capabilities = ["read"] }
    path "auth/token/create*" { capabilities = ["update"] }
"#;

/// Returns a cluster, its root token, and the token of a user whose entity is an administrator.
fn with_operator() -> (TestCluster, TokenId, TokenId, EntityId) {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    cluster.write_policy("admin", ADMIN);
    cluster.write_policy("ro", READER);

    let login = cluster
        .log_in(&mount, "ann", params_with_policies(&[]))
        .unwrap();
    let entity = login.info.entity.unwrap();
    set_entity_policies(&mut cluster, entity, &["admin"]);
    (cluster, root, login.id, entity)
}

fn set_entity_policies(cluster: &mut TestCluster, entity: EntityId, names: &[&str]) {
    let change = EntityChange {
        policies: Some(policies(names).into()),
        ..EntityChange::default()
    };
    cluster
        .commit(|context, random| identity::write(context, Some(&entity), change, random))
        .unwrap();
}

fn naming(names: &[&str], token_type: TokenType) -> CreateRequest {
    CreateRequest {
        policies: policies(names),
        token_type: Some(token_type),
        ..CreateRequest::default()
    }
}

/// An action that needs exactly this access.
struct Request(fn() -> RequiredAccess<'static>);

impl Action for Request {
    fn required_access(&self) -> RequiredAccess<'_> {
        self.0()
    }
}

fn denial(cluster: &TestCluster, token: &TokenId, request: Request) -> Option<Denial> {
    match cluster.read(|context| authorize(context, &identify(context, token)?, request).map(drop))
    {
        Ok(()) => None,
        Err(TokenError::NotGranted(denial)) => Some(*denial),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn named_policies_confine_a_token_and_its_descendants() {
    let (mut cluster, _, operator, entity) = with_operator();
    let job = cluster
        .create(&operator, naming(&["ro"], TokenType::Service))
        .unwrap();
    let others = [
        (&operator, naming(&["ro"], TokenType::Batch)),
        (&job.id, naming(&[], TokenType::Service)),
        (&job.id, naming(&[], TokenType::Batch)),
    ]
    .map(|(parent, request)| cluster.create(parent, request).unwrap());

    let home = format!("home/{entity}");
    for token in others.iter().chain([&job]) {
        let paths = ["kv/app", &home, "sys/mounts", "kv/hr/pay", "kv/prod/key"];
        let readable = paths.map(|path| cluster.can_read(&token.id, path));
        assert_eq!(readable, [true, true, false, false, false]);

        let info = cluster.lookup(&token.id, TokenTarget::Caller).unwrap();
        assert_eq!(info.entity, Some(entity));
        assert!(info.confined && info.identity_policies.is_empty());
    }
}

#[test]
fn the_same_policies_are_confined_only_if_they_were_named() {
    let (mut cluster, _, operator, _) = with_operator();
    let [named, inherited] = [&["default"][..], &[]].map(|names| {
        let request = naming(names, TokenType::Service);
        cluster.create(&operator, request).unwrap()
    });
    assert_eq!(named.info.policies, inherited.info.policies);

    // The second round finds both ACLs in the cache.
    for _ in 0..2 {
        assert!(cluster.can_read(&inherited.id, "sys/mounts"));
        assert!(!cluster.can_read(&named.id, "sys/mounts"));
    }
}

#[test]
fn a_role_with_policy_lists_confines_unless_the_token_has_an_entity_alias() {
    let names = |name: &str| Some(vec![PolicyName::parse(name).unwrap()]);
    let role = RoleChange {
        allowed_entity_aliases: Some(vec!["*".to_owned()]),
        ..RoleChange::default()
    };
    let allowing = RoleChange {
        allowed: names("ro"),
        ..role.clone()
    };
    let disallowing = RoleChange {
        disallowed: names("admin"),
        ..role.clone()
    };

    for (role, is_confined) in [(role, false), (allowing, true), (disallowing, true)] {
        let (mut cluster, root, operator, _) = with_operator();
        cluster.write_role(&root, role).unwrap();

        let child = cluster.create_with_ci_role(&operator, CreateRequest::default());
        assert_eq!(
            cluster.can_read(&child.unwrap().id, "sys/mounts"),
            !is_confined
        );

        let request = CreateRequest {
            entity_alias: Some("deploy".to_owned()),
            ..naming(&["ro"], TokenType::Service)
        };
        let delegated = cluster.create_with_ci_role(&operator, request).unwrap();
        set_entity_policies(&mut cluster, delegated.info.entity.unwrap(), &["admin"]);
        assert!(cluster.can_read(&delegated.id, "sys/mounts"));
    }
}

#[test]
fn a_later_restriction_of_the_entity_applies() {
    let (mut cluster, _, operator, entity) = with_operator();
    let job = cluster.child(&operator, "ro");
    assert!(cluster.can_read(&job, "kv/app"));

    cluster.write_policy("frozen", r#"path "kv/app" { capabilities = ["deny"] }"#);
    set_entity_policies(&mut cluster, entity, &["frozen"]);

    assert!(!cluster.can_read(&job, "kv/app"));
}

#[test]
fn a_denial_names_the_rule_that_caused_it() {
    let (mut cluster, _, operator, _) = with_operator();
    let job = cluster.child(&operator, "ro");
    let rule = |request| {
        denial(&cluster, &job, Request(request))
            .unwrap()
            .rule
            .to_string()
    };

    assert_eq!(
        rule(|| RequiredAccess::new(Operation::Read, "kv/prod/key")),
        r#"the deciding rule, path "kv/prod/*" in policy admin, grants list"#
    );
    assert_eq!(
        rule(|| RequiredAccess::new(Operation::Read, "sys/mounts")),
        "no rule in policies default, ro matches the path"
    );
}

#[test]
fn a_fallback_path_does_not_bypass_a_denial_of_the_entity() {
    let (mut cluster, _, operator, entity) = with_operator();
    let job = cluster.child(&operator, "ro");
    let request =
        || Request(|| RequiredAccess::new(Operation::Read, "x").with_fallback_path("kv/app"));
    assert_eq!(denial(&cluster, &job, request()), None);

    cluster.write_policy("frozen", r#"path "x" { capabilities = ["deny"] }"#);
    set_entity_policies(&mut cluster, entity, &["frozen"]);

    assert!(denial(&cluster, &job, request()).is_some());
}

#[test]
fn a_confined_token_has_no_sudo_from_its_entity() {
    let (mut cluster, _, operator, _) = with_operator();
    let job = cluster.child(&operator, "ro");

    let wider = cluster.create(&job, naming(&["admin"], TokenType::Service));

    assert_eq!(reason(wider), "POLICIES_NOT_SUBSET");
}

#[test]
fn a_draft_of_the_entitys_policy_only_restricts_a_confined_token() {
    let (mut cluster, root, operator, _) = with_operator();
    let job = cluster.child(&operator, "ro");
    let text = r#"
        path "x" { capabilities = ["read"] }
        path "kv/app" { capabilities = ["deny"] }
    "#;

    for (name, expected) in [("admin", ["deny", "deny"]), ("new", ["read", "deny"])] {
        let draft = PolicyRecord::new(PolicyName::parse(name).unwrap(), text.to_owned());
        let paths = vec!["x".to_owned(), "kv/app".to_owned()];
        let action = ShowCapabilities(TokenTarget::Id(job.clone()), paths);

        let report = cluster.read(|context| {
            let permit = authorize(context, &identify(context, &root)?, action)?;
            check_draft(&permit, &draft, &PolicySet::default())
        });
        let found = report
            .unwrap()
            .paths
            .into_iter()
            .flat_map(|path| path.capabilities);
        assert_eq!(Vec::from_iter(found), expected, "{name}");
    }
}

#[test]
fn before_the_raise_a_child_keeps_the_entitys_policies_with_a_warning() {
    let (mut cluster, _, operator, _) = with_operator();
    cluster.store.set_cluster_version(ClusterVersion::V9);

    let job = cluster
        .create(&operator, naming(&["ro"], TokenType::Batch))
        .unwrap();

    assert!(cluster.can_read(&job.id, "sys/mounts") && !job.info.confined);
    assert!(job.warnings[0].contains("requires cluster version 10"));
}
