//! Tests of tokens that are created in a namespace.

use prost::Message;
use tenure_proto::state::BatchToken;

use super::*;

#[test]
fn creation_in_a_descendant_requires_sudo_on_every_path() {
    let (mut cluster, [root, shop, ..]) = tenants();
    root.enter(&mut cluster)
        .write_policy("admin", r#"path "shop/*" { capabilities = ["update"] }"#);
    let operator = cluster.child(&root.admin, "admin");
    let role = write_app_role(shop.enter(&mut cluster), &shop.admin, RoleChange::default());

    for path in [CreatePath::Child, CreatePath::Orphan, role] {
        assert_eq!(
            reason(cluster.create_at(&operator, path, CreateRequest::default())),
            "SUDO_REQUIRED"
        );
    }
}

#[test]
fn a_token_in_a_descendant_inherits_neither_policies_nor_entity() {
    let (mut cluster, [root, shop, ..]) = tenants();
    let ann = root.log_in(&mut cluster, TokenType::Service).id;
    let change = RoleChange {
        disallowed: Some(vec![PolicyName::parse("other").unwrap()]),
        ..RoleChange::default()
    };
    let role = write_app_role(shop.enter(&mut cluster), &shop.admin, change);

    for caller in [&ann, &root.admin] {
        for path in [CreatePath::Child, role.clone()] {
            let child = cluster
                .create_at(caller, path, CreateRequest::default())
                .unwrap();
            assert_eq!(child.info.policies, policies(&["default"]));
            assert_eq!(child.info.entity, None);

            let top = cluster
                .read(|context| top_ancestor(context, identify(context, &child.id)?.entry()));
            assert_eq!(top.unwrap(), cluster.barrier.token_hash(&child.id));
        }
    }
}

#[test]
fn a_tenant_has_no_root_policy_and_no_custom_ids() {
    let (mut cluster, [root, shop, ..]) = tenants();
    let change = RoleChange {
        allowed: Some(vec![PolicyName::root()]),
        ..RoleChange::default()
    };
    let role = write_app_role(shop.enter(&mut cluster), &shop.admin, change);
    let as_root = CreateRequest {
        policies: policies(&["admin", "root"]),
        ..CreateRequest::default()
    };
    let with_id = CreateRequest {
        id: TokenId::custom("chosen").ok(),
        ..CreateRequest::default()
    };

    for (path, request) in [
        (role, CreateRequest::default()),
        (CreatePath::Child, as_root),
        (CreatePath::Child, with_id),
    ] {
        for caller in [&root.admin, &shop.admin] {
            assert_eq!(
                reason(cluster.create_at(caller, path.clone(), request.clone())),
                "INVALID_ARGUMENT"
            );
        }
    }
}

#[test]
fn a_tenants_batch_token_has_its_own_format() {
    let (mut cluster, [root, shop, eu, _]) = tenants();

    for (tenant, format) in [(&root, 1), (&shop, 2), (&eu, 2)] {
        let token = tenant.log_in(&mut cluster, TokenType::Batch).id;

        let sealed = token.sealed_batch().unwrap();
        let plain = cluster.barrier.batch().open(&sealed).unwrap();
        let mut contents = BatchToken::decode(plain.as_slice()).unwrap();
        assert_eq!(contents.format, format);
        assert!(cluster.is_valid(&token));

        // At cluster version 8, every namespace used the first format.
        contents.format = 1;
        let sealed = cluster
            .barrier
            .batch()
            .seal(&contents.encode_to_vec(), &mut cluster.random);
        assert!(cluster.is_valid(&TokenId::from_batch(&sealed.unwrap()).unwrap()));
    }
}
