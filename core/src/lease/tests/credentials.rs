//! Tests of external credentials: when each is queued for revocation, and how long it stays
//! visible.

use super::*;
use crate::{
    lease::credential::{self, ChangeOutcome, NewCredential, RevocationResult, RevocationTarget},
    mount::{self, ManageMounts, MountKind, NewMount},
    quota,
    random::Random,
    state::{
        CredentialQueue, Credentials, ExpirationHolds, MountRecord, Mounts, QueuedCredential,
        RevocationStage, RoleTokenType,
    },
    token::{Plan, TokenTarget, due, expire},
    types::{Namespace, Ttl, limits::CREDENTIAL_ISSUE_MS_MAX},
};

fn ttl(text: &str) -> Ttl {
    text.parse().unwrap()
}

impl TestCluster {
    fn with_database(seed: u64) -> (Self, TokenId, MountRecord) {
        let (mut cluster, root) = Self::with_root(seed);
        let mount = cluster.mount_database(&root, None);
        (cluster, root, mount)
    }

    fn mount_database(&mut self, root: &TokenId, max_ttl: Option<Ttl>) -> MountRecord {
        let new = NewMount {
            path: path("db"),
            kind: MountKind::Secrets,
            backend: "database".to_owned(),
            options: Default::default(),
            description: String::new(),
            default_ttl: None,
            max_ttl,
            token_type: RoleTokenType::default(),
            audit: Default::default(),
            attributes: Default::default(),
            case_insensitive_aliases: false,
        };
        let mounted = self.commit(|context, random| {
            let caller = identify(context, root)?;
            let permit = authorize(context, &caller, ManageMounts::Mount(new.path.clone()))?;
            mount::mount(&permit, new, random)
        });
        mounted.unwrap();
        self.rows::<Mounts>()[0].value[0].clone()
    }

    /// Grants the lease for a credential that has not been created yet.
    fn issue(&mut self, caller: &TokenId, mount: &MountRecord) -> LeaseId {
        let issued = self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let new = NewCredential {
                path: path("db/creds/app"),
                mount,
                connection: "pg",
                data: Secret::new(b"user".to_vec()),
                ttl: TtlRequest::from(ttl("10m")),
                max_ttl: Some(ttl("30m")),
                renewable: true,
                late_creation_ms: 0,
            };
            credential::issue(context, &caller, new, random)
        });
        issued.unwrap().info.id
    }

    fn commit_txn(
        &mut self,
        build_txn: impl FnOnce(Context<'_>, &mut dyn Random) -> Result<crate::state::Txn, LeaseError>,
    ) {
        let committed = self.commit(|context, random| {
            let mut txn = build_txn(context, random)?;
            quota::update_lease_counts(context, &mut txn, random)?;
            Ok::<_, LeaseError>(Plan { txn, response: () })
        });
        committed.unwrap();
    }

    fn confirm(&mut self, id: &LeaseId) -> bool {
        let key = self.view().name_chain(id.segments());
        let confirmed = self.commit(|context, random| {
            credential::confirm(context, &key, &Default::default(), random)
        });
        confirmed.unwrap()
    }

    fn issue_and_confirm(&mut self, caller: &TokenId, mount: &MountRecord) -> LeaseId {
        let id = self.issue(caller, mount);
        assert!(self.confirm(&id));
        id
    }

    /// Returns the credentials that are due for revocation.
    fn due_credentials(&self) -> Vec<QueuedCredential> {
        let found = self.read(|context| {
            let view = context.view;
            let Some(connection) = credential::next_connection(view, None)? else {
                return Ok(Vec::new());
            };
            let (due, _) = credential::next_due(view, &connection, context.now, (None, 100))?;
            Ok::<_, LeaseError>(due)
        });
        found.unwrap()
    }

    fn record_all_results(&mut self, result: &RevocationResult) {
        let results: Vec<_> = self
            .due_credentials()
            .into_iter()
            .map(|row| (row, result.clone()))
            .collect();
        assert!(!results.is_empty());
        self.commit_txn(|context, random| credential::record_results(context, &results, random));
    }

    fn expire_all(&mut self) {
        let expired = self.commit(|context, random| {
            let rows = due(context.view, &Default::default(), context.now, 100)?;
            expire(context, &rows, random)
        });
        expired.unwrap();
    }

    fn move_mount(&mut self, root: &TokenId, from: &str, to: &str) {
        let moved = self.commit(|context, random| {
            let caller = identify(context, root)?;
            let permit = authorize(context, &caller, ManageMounts::Remount)?;
            mount::remount(&permit, &path(from), path(to), random)
        });
        moved.unwrap();
    }

    fn warns_of_move(&self, caller: &TokenId, prefix: &str) -> bool {
        let warnings = self.read(|context| {
            let caller = identify(context, caller)?;
            let action = RevokePrefix::Normal(path(prefix));
            moved_mount_warnings(&authorize(context, &caller, action)?)
        });
        !warnings.unwrap().is_empty()
    }

    fn advance_ms(&mut self, ms: u64) {
        self.now = self.now.saturating_add_ms(ms);
    }

    fn credential_rows(&self) -> (usize, usize, usize) {
        let (credentials, queued) = (self.rows::<Credentials>(), self.rows::<CredentialQueue>());
        (self.rows::<Leases>().len(), credentials.len(), queued.len())
    }
}

#[test]
fn confirmed_credential_gets_its_full_ttl() {
    let (mut cluster, root, mount) = TestCluster::with_database(1);
    let id = cluster.issue(&root, &mount);
    assert_eq!(reason(cluster.lookup_lease(&root, &id)), "LEASE_NOT_FOUND");
    assert!(cluster.list_lease_ids(&root, "", 10).is_empty());
    cluster.advance_ms(1_000);
    assert!(cluster.confirm(&id));
    let found = cluster.lookup_lease(&root, &id).unwrap();
    assert_eq!(found.ttl, Some(ttl("10m")));
    // The max TTL is the smaller of the credential's and the mount's, and counts from creation.
    let renewed = cluster
        .renew_lease(&root, &id, TtlRequest::from(ttl("1h")))
        .unwrap();
    assert_eq!(renewed.info.ttl, Some(ttl("1799s")));
    assert!(renewed.warnings.len() == 1 && renewed.credential.is_some());
    assert!(cluster.due_credentials().is_empty());
}

#[test]
fn unconfirmed_credential_expires() {
    let (mut cluster, root, mount) = TestCluster::with_database(2);
    let id = cluster.issue(&root, &mount);
    cluster.advance_ms(CREDENTIAL_ISSUE_MS_MAX);
    cluster.expire_all();
    assert_eq!(cluster.credential_rows(), (0, 1, 1));
    assert_eq!(cluster.due_credentials()[0].stage, RevocationStage::Expired);
    // The confirmation arrives too late.
    assert!(!cluster.confirm(&id));
    let now = cluster.now;
    cluster.record_all_results(&RevocationResult::Revoked(now));
    cluster.advance_ms(CREDENTIAL_ISSUE_MS_MAX);
    if !cluster.due_credentials().is_empty() {
        cluster.record_all_results(&RevocationResult::Revoked(now));
    }
    assert_eq!(cluster.credential_rows(), (0, 0, 0));
}

/// The call that creates a credential can take effect after the call that revokes it, so one
/// successful revocation is not enough.
#[test]
fn credential_with_creation_in_flight_is_revoked_again() {
    let (mut cluster, root, mount) = TestCluster::with_database(3);
    let owner = cluster.child(&root, "app");
    let id = cluster.issue(&owner, &mount);
    cluster.revoke(&root, TokenTarget::Id(owner)).unwrap();
    let now = cluster.now;
    cluster.record_all_results(&RevocationResult::Revoked(now));
    assert_eq!(
        (cluster.credential_rows(), cluster.due_credentials().len()),
        ((0, 1, 1), 0)
    );
    // The credential was created after all, and the confirmation reports that its lease is gone.
    assert!(!cluster.confirm(&id));
    cluster.record_all_results(&RevocationResult::Revoked(now));
    assert_eq!(cluster.credential_rows().1, 0);
    // If creation was rejected, the record is deleted at once: an unrelated credential may have
    // that name.
    let id = cluster.issue(&root, &mount);
    let key = cluster.barrier.name_chain(&Namespace::ROOT, id.segments());
    cluster.commit_txn(|context, random| {
        credential::abandon(
            context,
            &key,
            ChangeOutcome::NoEffect,
            &Default::default(),
            random,
        )
    });
    assert_eq!(cluster.credential_rows().1, 0);
}

#[test]
fn an_unconfirmed_credential_is_retried_at_once_after_its_creation_deadline() {
    let (mut cluster, root, mount) = TestCluster::with_database(3);
    let owner = cluster.child(&root, "app");
    let id = cluster.issue(&owner, &mount);
    cluster.revoke(&root, TokenTarget::Id(owner)).unwrap();
    cluster.wait("10m");
    cluster.record_all_results(&RevocationResult::Failed("it is down".to_owned()));
    assert!(cluster.due_credentials().is_empty());

    let target = RevocationTarget::Prefix(cluster.view().name_chain(id.segments()), None);
    cluster.commit_txn(|context, random| credential::retry_now(context, &target, random));

    assert_eq!(cluster.due_credentials().len(), 1);
}

#[test]
fn credential_stays_visible_while_revocation_fails() {
    let (mut cluster, root, mount) = TestCluster::with_database(4);
    let id = cluster.issue_and_confirm(&root, &mount);
    cluster.revoke_lease(&root, &id).unwrap();
    let failed = RevocationResult::Failed("it has tables".to_owned());
    let mut waits = Vec::new();
    for _ in 0..8 {
        cluster.record_all_results(&failed);
        let next = cluster.rows::<CredentialQueue>()[0].key.at;
        waits.push(next.get() - cluster.now.get());
        cluster.now = next;
        let revoking = cluster.lookup_lease(&root, &id).unwrap();
        assert_eq!((revoking.ttl, revoking.renewable), (Some(Ttl::ZERO), false));
        let renewed = cluster.renew_lease(&root, &id, TtlRequest::Default);
        assert_eq!(reason(renewed), "LEASE_NOT_FOUND");
        assert_eq!(cluster.list_lease_ids(&root, "db", 10), [id.text()]);
    }
    assert_eq!(waits[..4], [10_000, 20_000, 40_000, 80_000]);
    let page = cluster.with_list_permit(&root, &None, |permit| {
        list_irrevocable(permit, false, None, 10)
    });
    assert_eq!((page.leases.len(), page.next), (1, None));
    assert_eq!(page.leases[0].problem, "it has tables");
    // A synchronous revocation skips the backoff, so the credential is due again immediately.
    cluster.record_all_results(&failed);
    assert!(cluster.due_credentials().is_empty());
    let prefix = cluster
        .barrier
        .name_chain(&Namespace::ROOT, path("db").segments());
    let target = RevocationTarget::Prefix(prefix.clone(), None);
    cluster.commit_txn(|context, random| credential::retry_now(context, &target, random));
    assert_eq!(cluster.due_credentials()[0].stage, RevocationStage::Revoked);
    let pending = cluster
        .read(|context| credential::pending(context, &target))
        .unwrap();
    assert_eq!(pending.unwrap().last_failure.unwrap().0, "it has tables");
    cluster.commit_txn(|context, _| credential::force_delete(context, &prefix, 10));
    assert_eq!(cluster.credential_rows(), (0, 0, 0));
    assert_eq!(
        cluster
            .read(|context| credential::pending(context, &target))
            .unwrap(),
        None
    );
    assert_eq!(reason(cluster.lookup_lease(&root, &id)), "LEASE_NOT_FOUND");
}

/// Expiration and cleanup can lag, and expiration is paused after a restore. The credential works
/// all that time, so it must stay visible and revocable.
#[test]
fn credential_is_visible_and_revocable_before_lease_cleanup() {
    for expires in [true, false] {
        let (mut cluster, root, mount) = TestCluster::with_database(8);
        let parent = cluster.child(&root, "root");
        let [owner, other] = [&parent, &root].map(|issuer| cluster.child(issuer, "app"));
        let id = cluster.issue_and_confirm(&owner, &mount);
        if expires {
            cluster.wait("10m");
        } else {
            cluster.revoke(&root, TokenTarget::Id(parent)).unwrap();
        }
        assert_eq!(cluster.list_lease_ids(&root, "db", 10), [id.text()]);
        assert_eq!(
            cluster.lookup_lease(&root, &id).unwrap().ttl,
            Some(Ttl::ZERO)
        );
        assert!(cluster.lookup_lease(&other, &id).is_err());
        assert!(cluster.revoke_lease(&other, &id).is_err());
        assert!(cluster.due_credentials().is_empty());

        cluster.revoke_lease(&root, &id).unwrap();
        assert_eq!(cluster.due_credentials()[0].stage, RevocationStage::Revoked);
        assert_eq!(cluster.list_lease_ids(&root, "db", 10), [id.text()]);
        cluster.record_all_results(&RevocationResult::Revoked(cluster.now));
        cluster.run_all_cleanup();
        assert_eq!(cluster.credential_rows(), (0, 0, 0));
    }
}

/// A restore pauses ("holds") expiration. An old snapshot contains many expired tokens whose
/// credentials may still work, so they must be revocable during that pause.
#[test]
fn an_expired_token_can_be_revoked_while_expiration_is_held() {
    for by_accessor in [true, false] {
        let (mut cluster, root, mount) = TestCluster::with_database(9);
        let owner = cluster.child(&root, "app");
        let info = cluster
            .lookup(&root, TokenTarget::Id(owner.clone()))
            .unwrap();
        cluster.issue_and_confirm(&owner, &mount);
        let target = if by_accessor {
            TokenTarget::Accessor(info.accessor.unwrap())
        } else {
            TokenTarget::Id(owner)
        };
        cluster.wait("1000h");
        assert!(!cluster.revoke(&root, target.clone()).unwrap().found);
        let mut pause = crate::state::Txn::default();
        pause
            .insert_plain::<ExpirationHolds>(&(), &cluster.now)
            .unwrap();
        cluster.apply(pause);
        assert!(cluster.due_credentials().is_empty());
        assert!(cluster.revoke(&root, target.clone()).unwrap().found);
        assert_eq!(cluster.due_credentials()[0].stage, RevocationStage::Revoked);
        assert!(!cluster.revoke(&root, target).unwrap().found);
    }
}

#[test]
fn pending_reports_only_the_targeted_revocations() {
    let (mut cluster, root, mount) = TestCluster::with_database(7);
    let other = cluster.child(&root, "app");
    let ids = [&root, &other].map(|owner| cluster.issue_and_confirm(owner, &mount));
    let prefix = cluster
        .barrier
        .name_chain(&Namespace::ROOT, path("db").segments());
    let pending = |cluster: &TestCluster, owner: Option<&TokenId>| {
        let owner = owner.map(|owner| cluster.barrier.token_hash(owner));
        let target = RevocationTarget::Prefix(prefix.clone(), owner);
        let found = cluster.read(|context| credential::pending(context, &target));
        found.unwrap().is_some()
    };
    assert!(!pending(&cluster, None));
    cluster.revoke_lease(&root, &ids[1]).unwrap();
    assert!(
        pending(&cluster, None)
            && pending(&cluster, Some(&other))
            && !pending(&cluster, Some(&root))
    );
    // After an interrupted creation, the database may still create the credential, so forced
    // revocation skips it.
    let now = cluster.now;
    cluster.record_all_results(&RevocationResult::Revoked(now));
    let id = cluster.issue(&root, &mount);
    let key = cluster.barrier.name_chain(&Namespace::ROOT, id.segments());
    cluster.commit_txn(|context, random| {
        credential::abandon(
            context,
            &key,
            ChangeOutcome::Interrupted,
            &Default::default(),
            random,
        )
    });
    for (wait, left) in [(0, 2), (CREDENTIAL_ISSUE_MS_MAX, 1)] {
        cluster.advance_ms(wait);
        cluster.commit_txn(|context, _| credential::force_delete(context, &prefix, 10));
        assert_eq!(cluster.credential_rows().1, left);
    }
}

#[test]
fn revoked_credentials_are_processed_before_expired_ones() {
    let (mut cluster, root, mount) = TestCluster::with_database(5);
    let ids = [0; 3].map(|_| cluster.issue_and_confirm(&root, &mount));
    cluster.advance_ms(600_000);
    let last = cluster.issue_and_confirm(&root, &mount);
    cluster.expire_all();
    assert_eq!(cluster.due_credentials().len(), ids.len());
    cluster.revoke_lease(&root, &last).unwrap();
    let due = cluster.due_credentials();
    assert_eq!((due.len(), due[0].stage), (1, RevocationStage::Revoked));
}

#[test]
fn mount_is_removed_after_its_last_credential() {
    let (mut cluster, root, mount) = TestCluster::with_database(6);
    let id = cluster.issue_and_confirm(&root, &mount);
    let unmount = |cluster: &mut TestCluster| {
        let unmounted = cluster.commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, ManageMounts::Unmount(path("db")))?;
            mount::unmount(&permit, &path("db"), random)
        });
        unmounted.unwrap()
    };
    assert!(unmount(&mut cluster));
    let mounts = |cluster: &TestCluster| cluster.rows::<Mounts>()[0].value.clone();
    assert!(mounts(&cluster)[0].closing);
    let routed = cluster.read(|context| mount::route(context, &path("db/creds/app")).map(drop));
    assert_eq!(routed.unwrap_err().reason(), "MOUNT_NOT_FOUND");
    // Unmounting revokes the mount's leases, and cleanup deletes them.
    assert_eq!(
        cluster.lookup_lease(&root, &id).unwrap().ttl,
        Some(Ttl::ZERO)
    );
    let prefix = cluster
        .barrier
        .name_chain(&Namespace::ROOT, path("db").segments());
    cluster.clean_up_prefix(&prefix, 10);
    cluster.commit_txn(|context, random| Ok(mount::finish_unmounts(context, random).unwrap()));
    assert_eq!(mounts(&cluster).len(), 1);
    let now = cluster.now;
    cluster.record_all_results(&RevocationResult::Revoked(now));
    cluster.commit_txn(|context, random| Ok(mount::finish_unmounts(context, random).unwrap()));
    assert!(mounts(&cluster).is_empty());
    assert_eq!(cluster.credential_rows(), (0, 0, 0));
}

#[test]
fn credentials_of_revoked_tokens_can_be_queued_before_their_tokens_are_deleted() {
    let (mut cluster, root, mount) = TestCluster::with_database(40);
    let parent = cluster.child(&root, "default");
    let in_tree = cluster.child(&parent, "default");
    let other = cluster.child(&root, "default");
    let orphan = cluster.create_at(&root, crate::token::CreatePath::Orphan, Default::default());

    cluster.issue_and_confirm(&in_tree, &mount);
    cluster.issue_and_confirm(&orphan.unwrap().id, &mount);
    let expired = cluster.issue_and_confirm(&other, &mount);

    cluster.revoke(&parent, TokenTarget::Caller).unwrap();
    cluster
        .revoke_path(&root, "auth/token/create-orphan")
        .unwrap();
    // Expiration may be held after a restore, so a lease that has only expired must stay.
    cluster.wait("1h");

    cluster
        .commit(|context, _| crate::lease::queue_revoked_credentials(context, None, 10))
        .unwrap();

    let left = cluster.rows::<Leases>().into_iter().map(|row| row.value.id);
    assert_eq!(left.collect::<Vec<_>>(), [expired]);
    assert_eq!(cluster.due_credentials().len(), 2);
}

#[test]
fn credentials_under_a_revoked_prefix_can_be_queued_before_its_cleanup() {
    let (mut cluster, root, mount) = TestCluster::with_database(40);
    cluster.issue_and_confirm(&root, &mount);
    cluster.revoke_leases(&root, "db").unwrap();
    let later = cluster.issue_and_confirm(&root, &mount);

    cluster
        .commit(|context, _| crate::lease::queue_revoked_credentials(context, None, 10))
        .unwrap();

    let left = cluster.rows::<Leases>().into_iter().map(|row| row.value.id);
    assert_eq!(left.collect::<Vec<_>>(), [later]);
    assert_eq!(cluster.due_credentials().len(), 1);
}

#[test]
fn a_tenants_mount_is_found_from_the_root() {
    let (mut cluster, root) = TestCluster::with_root(1);
    cluster.namespace = cluster.create_namespace("shop");
    let mount = cluster.mount_database(&root, Some(ttl("15m")));
    let id = cluster.issue_and_confirm(&root, &mount);
    cluster.namespace = Namespace::ROOT;

    let renewed = cluster.renew_lease(&root, &id, ttl("1h").into()).unwrap();
    assert_eq!(renewed.info.ttl, Some(ttl("15m")));

    let pending =
        cluster.read(|context| credential::pending(context, &RevocationTarget::Mount(mount.id)));
    assert!(pending.unwrap().is_some());
}

#[test]
fn irrevocable_leases_are_listed_in_their_namespace() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let user = cluster.child(&root, "default");
    let [shop, bank] = ["shop", "bank"].map(|name| cluster.create_namespace(name));
    cluster.namespace = shop.clone();
    cluster.create_namespace("eu");
    let mount = cluster.mount_database(&root, None);
    let id = cluster.issue_and_confirm(&root, &mount);

    cluster.revoke_lease(&root, &id).unwrap();
    for _ in 0..8 {
        cluster.record_all_results(&RevocationResult::Failed("it has tables".to_owned()));
        cluster.now = cluster.rows::<CredentialQueue>()[0].key.at;
    }

    assert_eq!(cluster.list_lease_ids(&root, "", 1), [id.text()]);

    for (namespace, caller, with_descendants, expected) in [
        (shop, &root, false, 1),
        (bank, &root, true, 0),
        (Namespace::ROOT, &root, false, 0),
        (Namespace::ROOT, &root, true, 1),
        (Namespace::ROOT, &user, true, 0),
    ] {
        cluster.namespace = namespace;
        let page = cluster.with_list_permit(caller, &None, |permit| {
            list_irrevocable(permit, with_descendants, None, 10)
        });

        assert_eq!(page.leases.len(), expected, "{}", cluster.namespace.path());
        assert!(
            page.leases
                .iter()
                .all(|lease| lease.mount == mount.accessor)
        );
    }

    assert!(cluster.list_lease_ids(&root, "", 1).is_empty());
}

#[test]
fn a_prefix_may_repeat_a_namespace_only_if_a_mount_has_that_name() {
    let (mut cluster, root) = TestCluster::with_root(1);
    for name in ["shop", "db"] {
        cluster.namespace = cluster.create_namespace(name);
    }

    for prefix in ["shop/db/auth/userpass", "db/auth/userpass", "shop"] {
        assert_eq!(
            reason(cluster.revoke_leases(&root, prefix)),
            "INVALID_ARGUMENT",
            "{prefix}"
        );
    }

    cluster.mount_database(&root, None);
    assert_eq!(reason(cluster.revoke_leases(&root, "db/creds")), "OK");
}

#[test]
fn revoking_a_moved_mount_warns_until_its_earlier_credentials_are_revoked() {
    let (mut cluster, root) = TestCluster::with_root(1);
    cluster.namespace = cluster.create_namespace("shop");
    let mount = cluster.mount_database(&root, None);
    cluster.issue_and_confirm(&root, &mount);
    cluster.move_mount(&root, "db", "team/sql");

    for prefix in ["team", "team/sql", "team/sql/creds/app"] {
        assert!(cluster.warns_of_move(&root, prefix), "{prefix}");
    }
    for prefix in ["db", "team/other"] {
        assert!(!cluster.warns_of_move(&root, prefix), "{prefix}");
    }

    let now = cluster.now;
    cluster
        .commit(|context, _| queue_revoked_credentials(context, None, 10))
        .unwrap();
    cluster.record_all_results(&RevocationResult::Revoked(now));
    assert!(!cluster.warns_of_move(&root, "team/sql"));
}

#[test]
fn a_moved_mounts_queued_credentials_are_found_after_another_move() {
    let (mut cluster, root, mount) = TestCluster::with_database(1);
    cluster.issue_and_confirm(&root, &mount);

    cluster.move_mount(&root, "db", "first");
    cluster.move_mount(&root, "first", "second");

    assert!(cluster.warns_of_move(&root, "second"));
}

#[test]
fn a_moved_mount_causes_no_warning_about_its_current_credentials() {
    let (mut cluster, root, mount) = TestCluster::with_database(1);
    cluster.move_mount(&root, "db", "sql");
    cluster.move_mount(&root, "sql", "db");

    cluster.issue_and_confirm(&root, &mount);

    assert!(!cluster.warns_of_move(&root, "db/creds/other"));
}

#[test]
fn only_a_caller_with_sudo_learns_of_a_moved_mounts_credentials() {
    let (mut cluster, root, mount) = TestCluster::with_database(1);
    let app = cluster.child(&root, "app");
    cluster.issue_and_confirm(&root, &mount);

    cluster.move_mount(&root, "db", "sql");

    assert!(!cluster.warns_of_move(&app, "sql"));
}

#[test]
fn a_restore_queues_pending_revocations_at_once_and_repeats_finished_ones_later() {
    let (mut cluster, root, mount) = TestCluster::with_database(1);
    let [finished, pending] = [(); 2].map(|()| cluster.issue_and_confirm(&root, &mount));
    let snapshot = cluster.store.clone();

    cluster.revoke_lease(&root, &finished).unwrap();
    cluster.record_all_results(&RevocationResult::Revoked(cluster.now));
    cluster.revoke_lease(&root, &pending).unwrap();
    assert_eq!(cluster.restore(&snapshot, &root).report.leases, 2);

    let due = Vec::from_iter(cluster.due_credentials().into_iter().map(|row| row.lease));
    assert_eq!(due, [cluster.view().name_chain(pending.segments())]);

    cluster.record_all_results(&RevocationResult::Revoked(cluster.now));
    cluster.expire_all();
    cluster.record_all_results(&RevocationResult::Revoked(cluster.now));
    assert_eq!(cluster.credential_rows(), (0, 0, 0));
}
