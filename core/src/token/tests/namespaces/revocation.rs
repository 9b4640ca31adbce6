//! Tests of revocation by entity, by path and by deleting a namespace.

use super::*;
use crate::{
    identity,
    namespace::{self, DeletionStep, ManageNamespaces, Name},
    state::{CleanupQueue, Leases, OrphansByCreator},
};

#[test]
fn a_tenant_cannot_list_or_revoke_the_tokens_of_a_foreign_entity() {
    let (mut cluster, [root, shop, _, lab]) = tenants();

    for owner in [&root, &lab] {
        let [ann, batch] = TOKEN_TYPES.map(|kind| owner.log_in(&mut cluster, kind));
        cluster
            .create_at(&ann.id, CreatePath::Orphan, CreateRequest::default())
            .unwrap();
        cluster.grant_to(&batch.id, "30m");
        let entity = ann.info.entity.unwrap().to_string();

        assert_eq!(
            shop.enter(&mut cluster)
                .preview_entity(&shop.admin, &entity),
            0
        );

        let (orphans, notes) = cluster.revoke_entity(&shop.admin, &entity).unwrap();
        assert!(orphans.is_empty());
        assert!(notes.contains("none of its tokens are revoked"));

        root.enter(&mut cluster).run_all_cleanup();

        assert!(owner.enter(&mut cluster).is_valid(&ann.id));
        assert!(cluster.is_valid(&batch.id));
    }

    assert_eq!(cluster.rows::<Leases>().len(), 2);
}

#[test]
fn revoking_an_entity_reaches_its_children_in_descendants_but_no_namesake() {
    let (mut cluster, [root, shop, eu, _]) = tenants();
    let ann = shop.log_in(&mut cluster, TokenType::Service).id;
    let namesake = eu.log_in(&mut cluster, TokenType::Service).id;
    let child = cluster.child(&ann, "admin");
    cluster
        .create_at(&ann, CreatePath::Orphan, CreateRequest::default())
        .unwrap();

    assert_eq!(
        shop.enter(&mut cluster).preview_entity(&shop.admin, "ann"),
        2
    );
    let (orphans, notes) = cluster.revoke_entity(&shop.admin, "ann").unwrap();
    assert_eq!(orphans[0].namespace, eu.namespace);
    assert!(notes.contains("-namespace=shop/eu -entity="), "{notes}");
    assert!(!eu.enter(&mut cluster).is_valid(&child));

    root.enter(&mut cluster).run_all_cleanup();
    assert!(eu.enter(&mut cluster).is_valid(&namesake));
    assert_eq!(cluster.rows::<Accessors>().len(), 3);
}

#[test]
fn an_ancestor_revokes_an_entity_by_id_even_after_its_deletion() {
    for is_deleted in [false, true] {
        let (mut cluster, [root, _, eu, _]) = tenants();
        let tokens = TOKEN_TYPES.map(|kind| eu.log_in(&mut cluster, kind));
        let id = tokens[0].info.entity.unwrap();
        if is_deleted {
            cluster
                .commit(|context, random| identity::delete(context, &id, random))
                .unwrap();
        }

        let (_, notes) = root
            .enter(&mut cluster)
            .revoke_entity(&root.admin, &id.to_string())
            .unwrap();

        assert_eq!(notes.contains("shop/eu/"), !is_deleted);
        assert_eq!(notes.contains("write -namespace=shop/eu "), !is_deleted);
        for token in tokens {
            assert!(
                cluster
                    .read(|context| find(context, &token.id))
                    .unwrap()
                    .is_none()
            );
        }
    }
}

#[test]
fn a_path_revocation_neither_revokes_nor_slows_the_tokens_of_others() {
    let (mut cluster, [root, shop, eu, lab]) = tenants();
    let revoked = TOKEN_TYPES.map(|kind| shop.log_in(&mut cluster, kind).id);
    let kept = [&root, &eu, &lab]
        .map(|tenant| (tenant, tenant.log_in(&mut cluster, TokenType::Service).id));

    shop.enter(&mut cluster)
        .revoke_path(&shop.admin, "auth/userpass")
        .unwrap();

    for token in revoked {
        assert!(!eu.enter(&mut cluster).is_valid(&token));
    }
    assert!(!cluster.revocations.may_revoke_by_path(&root.namespace, 0));
    assert!(!cluster.revocations.may_revoke_by_path(&lab.namespace, 0));

    root.enter(&mut cluster).run_all_cleanup();
    for (tenant, token) in kept {
        assert!(tenant.enter(&mut cluster).is_valid(&token));
    }
}

/// Runs the deletion of a closing namespace to its end.
fn finish_deletion(cluster: &mut TestCluster) {
    cluster.run_all_cleanup();

    while let Some(id) = cluster
        .read(|context| namespace::next_deletion(context.view, None))
        .unwrap()
    {
        cluster
            .commit(|context, random| {
                namespace::continue_deletion(context, id, random).map(|step| match step {
                    DeletionStep::Commit(txn) => Plan { txn, response: () },
                    DeletionStep::Waiting(wait) => panic!("{wait}"),
                })
            })
            .unwrap();
    }
}

#[test]
fn a_deleted_namespace_issues_no_token_and_leaves_no_rows() {
    let (mut cluster, [root, _, _, lab]) = tenants();
    let [ann, batch] = TOKEN_TYPES.map(|kind| lab.log_in(&mut cluster, kind).id);
    cluster
        .create_at(&ann, CreatePath::Orphan, CreateRequest::default())
        .unwrap();
    cluster.child(&ann, "admin");
    cluster
        .revoke_orphan(&lab.admin, TokenTarget::Id(ann))
        .unwrap();
    for _ in 0..2 * CLEANUP_ROWS_MAX {
        cluster.child(&lab.admin, "admin");
    }

    let action = ManageNamespaces::Delete(Name::parse("lab").unwrap());
    root.enter(&mut cluster)
        .commit(|context, random| namespace::delete(&permit(context, &root.admin, action)?, random))
        .unwrap();
    assert!(!lab.enter(&mut cluster).is_valid(&lab.admin));

    for kind in TOKEN_TYPES {
        let request = CreateRequest {
            token_type: Some(kind),
            ..CreateRequest::default()
        };
        assert_eq!(
            reason(cluster.create(&root.admin, request)),
            "NAMESPACE_CLOSING"
        );
    }

    finish_deletion(root.enter(&mut cluster));
    assert_eq!(cluster.counts(), [3, 1, 2, 2]);
    assert_eq!(
        cluster
            .read(|context| namespace_of(context, &batch))
            .unwrap(),
        None
    );

    cluster.wait("2000h");
    cluster.run_all_cleanup();
    assert!(cluster.rows::<TokenPathTombstones>().is_empty());
    assert!(cluster.rows::<OrphansByCreator>().is_empty());
    assert!(cluster.rows::<CleanupQueue>().is_empty());
    assert_eq!(cluster.revocations, Revocations::default());
}

#[test]
fn deleting_a_child_and_then_its_parent_leaves_no_path_tombstone() {
    let (mut cluster, [root, shop, eu, _]) = tenants();

    for (parent, child) in [(&shop, &eu), (&root, &shop)] {
        child
            .enter(&mut cluster)
            .revoke_path(&root.admin, "auth/userpass")
            .unwrap();

        let action = ManageNamespaces::Delete(Name::parse(child.namespace.name()).unwrap());
        parent
            .enter(&mut cluster)
            .commit(|context, random| {
                namespace::delete(&permit(context, &root.admin, action)?, random)
            })
            .unwrap();
        finish_deletion(root.enter(&mut cluster));
    }

    cluster.wait("2000h");
    cluster.run_all_cleanup();
    assert!(cluster.rows::<TokenPathTombstones>().is_empty());
}
