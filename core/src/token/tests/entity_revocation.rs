//! Tests of revocation by entity. The model test covers merges, deletions and token trees.

use super::{
    races::{conflict, plan},
    *,
};
use crate::{
    identity::{self, EntityChange},
    state::{CleanupQueue, EntityTombstones, Leases, OrphansByCreator, RunVersion, RunVersions},
    types::EntityId,
};

fn find<'a>(
    context: Context<'a>,
    caller: &TokenId,
    entity: &str,
) -> Result<EntityRevocation<'a>, TokenError> {
    EntityRevocation::new(
        &authorize(context, &identify(context, caller)?, RevokeEntity)?,
        entity,
    )
}

impl TestCluster {
    /// Returns the orphans that remain, and the notes on other access.
    pub(crate) fn revoke_entity(
        &mut self,
        caller: &TokenId,
        entity: &str,
    ) -> Result<(Vec<TokenInfo>, String), TokenError> {
        self.commit(|context, random| {
            let revocation = find(context, caller, entity)?;
            let txn = revocation.revoke(random)?;

            let namesakes = revocation.namesakes()?.descriptions(usize::MAX);
            let notes = [revocation.remaining, namesakes].concat();
            let response = (revocation.orphans, notes.join("\n"));
            Ok(Plan { txn, response })
        })
    }

    /// Returns the number of stored tokens that a revocation would end.
    pub(crate) fn preview_entity(&self, caller: &TokenId, entity: &str) -> usize {
        let mut count = 0;
        let mut after = None;
        loop {
            let page = self
                .read(|context| {
                    find(context, caller, entity)?.preview(after.as_ref(), &Default::default)
                })
                .unwrap();
            count += page.tokens.len();
            after = page.next;
            if after.is_none() {
                return count;
            }
        }
    }

    fn entity_step(&mut self, cursor: Option<EntityCursor>) -> Option<EntityCursor> {
        self.commit(|context, random| clean_up_entities(context, cursor, 7, random))
            .unwrap()
    }

    /// Runs at most `steps` steps of one pass.
    pub(crate) fn clean_up_entities(&mut self, steps: usize) {
        let mut cursor = None;
        for _ in 0..steps {
            cursor = self.entity_step(cursor);
            if cursor.is_none() {
                return;
            }
        }
    }

    pub(super) fn delete_old_entity_tombstones(&mut self) {
        self.commit(|context, _| delete_old_entity_tombstones(context, None, usize::MAX))
            .unwrap();
    }

    pub(super) fn set_disabled(&mut self, id: EntityId, disabled: bool) -> bool {
        let change = EntityChange {
            disabled: Some(disabled),
            ..EntityChange::default()
        };
        self.commit(|context, random| identity::write(context, Some(&id), change, random))
            .is_ok()
    }
}

fn params(token_type: TokenType) -> TokenParams {
    TokenParams {
        token_type: Some(token_type),
        policies: policies(&["orphans"]),
        ..TokenParams::default()
    }
}

#[test]
fn the_leases_of_service_and_batch_tokens_are_revoked() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    let grant = |cluster: &mut TestCluster, user| {
        [TokenType::Service, TokenType::Batch].map(|kind| {
            let token = cluster.log_in(&mount, user, params(kind)).unwrap();
            cluster.grant_to(&token.id, "30m").info.id
        })
    };
    for _ in 0..10 {
        grant(&mut cluster, "ann");
    }
    let of_bob = grant(&mut cluster, "bob");

    cluster.revoke_entity(&root, "ann").unwrap();
    let later = grant(&mut cluster, "ann");
    cluster.run_all_cleanup();

    let left = Vec::from_iter(cluster.rows::<Leases>().into_iter().map(|row| row.value.id));
    assert_eq!(left.len(), 4);
    assert!(of_bob.iter().chain(&later).all(|id| left.contains(id)));
}

#[test]
fn a_preview_pages_through_all_tokens() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(2);
    for _ in 0..1_100 {
        cluster
            .log_in(&mount, "ann", TokenParams::default())
            .unwrap();
    }

    assert_eq!(cluster.preview_entity(&root, "ann"), 1_100);
}

#[test]
fn a_revocation_during_cleanup_gets_its_own_pass_and_keeps_its_tombstone() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(3);
    for user in ["ann", "bob"] {
        cluster
            .log_in(&mount, user, TokenParams::default())
            .unwrap();
    }
    cluster.revoke_entity(&root, "ann").unwrap();

    let mut cursor = cluster.entity_step(None);
    cluster.revoke_entity(&root, "bob").unwrap();
    while cursor.is_some() {
        cursor = cluster.entity_step(cursor);
    }
    assert_eq!(cluster.rows::<CleanupQueue>().len(), 1);

    cluster.wait("2000h");
    cluster.delete_old_entity_tombstones();
    assert_eq!(cluster.rows::<EntityTombstones>().len(), 2);

    cluster.clean_up_entities(usize::MAX);
    cluster.delete_old_entity_tombstones();
    assert_eq!(cluster.rows::<Tokens>().len(), 1);
    assert!(cluster.rows::<EntityTombstones>().is_empty());
}

#[test]
fn old_tombstones_are_deleted_although_every_pass_sees_a_new_revocation() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(3);
    for user in ["ann", "bob"] {
        cluster
            .log_in(&mount, user, TokenParams::default())
            .unwrap();
    }
    cluster.revoke_entity(&root, "ann").unwrap();

    let mut cursor = cluster.entity_step(None);
    cluster.revoke_entity(&root, "bob").unwrap();
    cluster.wait("2000h");
    while cursor.is_some() {
        cursor = cluster.entity_step(cursor);
    }

    // The second tombstone is old too, but its own pass is still to come.
    assert_eq!(cluster.rows::<EntityTombstones>().len(), 1);
    assert_eq!(cluster.rows::<CleanupQueue>().len(), 1);
}

#[test]
fn a_request_conflicts_with_the_revocation_but_cannot_delay_it() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(4);
    cluster.write_policy(
        "orphans",
        r#"path "auth/token/*" { capabilities = ["update"] }"#,
    );
    let ann = cluster
        .log_in(&mount, "ann", params(TokenType::Service))
        .unwrap()
        .id;

    let (request_reads, request) = plan(&mut cluster, |context, random| {
        let permit = authorize(
            context,
            &identify(context, &ann)?,
            Create(CreatePath::Orphan),
        )?;
        create(&permit, CreateRequest::default(), random)
    });
    let (revocation_reads, revocation) = plan(&mut cluster, |context, random| {
        find(context, &root, "ann")?
            .revoke(random)
            .map(|txn| Plan { txn, response: () })
    });

    assert!(!revocation.is_readable_before_commit());
    assert!(conflict(&request_reads, revocation));
    assert!(!conflict(&revocation_reads, request));
}

#[test]
fn orphans_are_attributed_through_other_tokens() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(5);
    cluster.write_policy(
        "orphans",
        r#"path "auth/token/*" { capabilities = ["update"] }"#,
    );
    let ann = cluster
        .log_in(&mount, "ann", params(TokenType::Service))
        .unwrap()
        .id;
    let orphan = |cluster: &mut TestCluster, caller: &TokenId| {
        cluster
            .create_at(caller, CreatePath::Orphan, CreateRequest::default())
            .unwrap()
    };

    let first = orphan(&mut cluster, &ann);
    let child = cluster.child(&first.id, "orphans");
    let second = orphan(&mut cluster, &child);
    orphan(&mut cluster, &root);

    let (listed, _) = cluster.revoke_entity(&root, "ann").unwrap();
    assert_eq!(listed.len(), 2);
    for token in [first, second] {
        assert!(listed.iter().any(|one| one.accessor == token.info.accessor));
        assert!(
            cluster
                .revoke(&root, TokenTarget::Id(token.id))
                .unwrap()
                .found
        );
    }

    cluster.run_all_cleanup();
    assert!(cluster.rows::<OrphansByCreator>().is_empty());
}

#[test]
fn the_entity_must_be_unambiguous_and_the_result_says_whether_it_can_log_in() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(6);
    let mut other = mount.clone();
    other.path = Path::parse("auth/other").unwrap();
    other.accessor = "auth_userpass_2".into();
    cluster.write_mounts(vec![other.clone(), mount.clone()]);
    let ann = cluster
        .log_in(&mount, "ann", TokenParams::default())
        .unwrap();
    cluster
        .log_in(&other, "ann", TokenParams::default())
        .unwrap();

    for entity in ["ann", "nobody", "", "a\nb"] {
        assert_eq!(
            reason(cluster.revoke_entity(&root, entity)),
            "INVALID_ARGUMENT"
        );
    }
    assert!(cluster.is_valid(&ann.id));

    let id = ann.info.entity.unwrap();
    let notes =
        |cluster: &mut TestCluster| cluster.revoke_entity(&root, &id.to_string()).unwrap().1;
    assert!(notes(&mut cluster).contains("can log in again at auth/userpass;"));

    cluster.set_disabled(id, true);
    assert!(notes(&mut cluster).contains("cannot log in again"));

    cluster
        .commit(|context, random| identity::delete(context, &id, random))
        .unwrap();
    assert!(notes(&mut cluster).contains("no entity has this ID"));
}

#[test]
fn only_an_upgraded_cluster_describes_what_earlier_releases_did_not_record() {
    for (first_release, is_described) in [("0.5.0", true), ("0.6.0", false), ("0.10.1", false)] {
        let (mut cluster, root, mount) = TestCluster::with_auth_method(7);
        cluster
            .log_in(&mount, "ann", TokenParams::default())
            .unwrap();

        let history = vec![RunVersion {
            version: first_release.to_owned(),
            first_active: cluster.now,
        }];
        let mut txn = Txn::default();
        txn.insert::<RunVersions>(&cluster.barrier, &(), &history, &mut cluster.random)
            .unwrap();
        cluster.apply(txn);

        let (_, notes) = cluster.revoke_entity(&root, "ann").unwrap();
        assert_eq!(notes.contains("cluster version"), is_described, "{notes}");
    }
}
