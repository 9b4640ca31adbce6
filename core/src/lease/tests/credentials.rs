//! Tests of external credentials: when each is queued for revocation, and how long it stays
//! visible.

use super::*;
use crate::{
    lease::credential::{self, EndOf, EndResult, Made, NewCredential},
    mount::{self, Kind, ManageMounts, NewMount},
    quota,
    random::Random,
    state::{
        CredentialQueue, Credentials, ExpirationHolds, MountRecord, Mounts, QueuedCredential,
        RoleTokenType, Stage,
    },
    token::{Plan, Target, due, expire},
    types::{Ttl, limits::CREDENTIAL_ISSUE_MS_MAX},
};

fn ttl(text: &str) -> Ttl {
    text.parse().unwrap()
}

impl TestCluster {
    fn with_database(seed: u64) -> (Self, TokenId, MountRecord) {
        let (mut world, root) = Self::with_root(seed);
        let new = NewMount {
            path: path("db"),
            kind: Kind::Secrets,
            backend: "database".to_owned(),
            options: Default::default(),
            description: String::new(),
            default_ttl: None,
            max_ttl: None,
            token_type: RoleTokenType::default(),
            audit: Default::default(),
            attributes: Default::default(),
        };
        let mounted = world.commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, ManageMounts::Mount(new.path.clone()))?;
            mount::mount(&permit, new, random)
        });
        mounted.unwrap();
        let mount = world.rows::<Mounts>()[0].value[0].clone();
        (world, root, mount)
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
            };
            credential::issue(context, &caller, new, random)
        });
        issued.unwrap().info.id
    }

    fn rule(
        &mut self,
        rule: impl FnOnce(Context<'_>, &mut dyn Random) -> Result<crate::state::Txn, LeaseError>,
    ) {
        let done = self.commit(|context, random| {
            let mut txn = rule(context, random)?;
            quota::settle(context.view, &mut txn, random)?;
            Ok::<_, LeaseError>(Plan { txn, response: () })
        });
        done.unwrap();
    }

    fn confirm(&mut self, id: &LeaseId) -> bool {
        let key = self.barrier.name_chain(id.segments());
        let confirmed = self.commit(|context, random| credential::confirm(context, &key, random));
        confirmed.unwrap()
    }

    fn made(&mut self, caller: &TokenId, mount: &MountRecord) -> LeaseId {
        let id = self.issue(caller, mount);
        assert!(self.confirm(&id));
        id
    }

    /// Returns the credentials that are due for revocation.
    fn ended(&self) -> Vec<QueuedCredential> {
        let found = self.read(|context| {
            let view = context.view;
            let Some(connection) = credential::next_connection(view, None)? else {
                return Ok(Vec::new());
            };
            let (due, _) = credential::next_ended(view, &connection, context.now, (None, 100))?;
            Ok::<_, LeaseError>(due)
        });
        found.unwrap()
    }

    fn end_all(&mut self, result: &EndResult) {
        let results: Vec<_> = self
            .ended()
            .into_iter()
            .map(|row| (row, result.clone()))
            .collect();
        assert!(!results.is_empty());
        self.rule(|context, random| credential::settle(context, &results, random));
    }

    fn expire_all(&mut self) {
        let expired = self.commit(|context, random| {
            let rows = due(context.view, &Default::default(), context.now, 100)?;
            expire(context, &rows, random)
        });
        expired.unwrap();
    }

    fn pass(&mut self, ms: u64) {
        self.now = self.now.saturating_add_ms(ms);
    }

    fn credential_rows(&self) -> (usize, usize, usize) {
        let (credentials, queued) = (self.rows::<Credentials>(), self.rows::<CredentialQueue>());
        (self.rows::<Leases>().len(), credentials.len(), queued.len())
    }
}

#[test]
fn a_credential_has_a_life_once_it_is_there() {
    let (mut world, root, mount) = TestCluster::with_database(1);
    let id = world.issue(&root, &mount);
    assert_eq!(reason(world.lookup_lease(&root, &id)), "LEASE_NOT_FOUND");
    assert!(world.leases_of(&root, "", 10).is_empty());
    world.pass(1_000);
    assert!(world.confirm(&id));
    let found = world.lookup_lease(&root, &id).unwrap();
    assert_eq!(found.ttl, Some(ttl("10m")));
    // The max TTL is the smaller of the credential's and the mount's, and counts from creation.
    let renewed = world
        .renew_lease(&root, &id, TtlRequest::from(ttl("1h")))
        .unwrap();
    assert_eq!(renewed.info.ttl, Some(ttl("1799s")));
    assert!(renewed.warnings.len() == 1 && renewed.credential.is_some());
    assert!(world.ended().is_empty());
}

#[test]
fn what_nobody_confirms_ends_by_itself() {
    let (mut world, root, mount) = TestCluster::with_database(2);
    let id = world.issue(&root, &mount);
    world.pass(CREDENTIAL_ISSUE_MS_MAX);
    world.expire_all();
    assert_eq!(world.credential_rows(), (0, 1, 1));
    assert_eq!(world.ended()[0].stage, Stage::Expired);
    // The confirmation arrives too late.
    assert!(!world.confirm(&id));
    let now = world.now;
    world.end_all(&EndResult::Gone(now));
    world.pass(CREDENTIAL_ISSUE_MS_MAX);
    if !world.ended().is_empty() {
        world.end_all(&EndResult::Gone(now));
    }
    assert_eq!(world.credential_rows(), (0, 0, 0));
}

/// The call that creates a credential can take effect after the call that revokes it, so one
/// successful revocation is not enough.
#[test]
fn a_credential_that_may_still_come_is_ended_once_more() {
    let (mut world, root, mount) = TestCluster::with_database(3);
    let owner = world.child(&root, "app");
    let id = world.issue(&owner, &mount);
    world.revoke(&root, Target::Id(owner)).unwrap();
    let now = world.now;
    world.end_all(&EndResult::Gone(now));
    assert_eq!(
        (world.credential_rows(), world.ended().len()),
        ((0, 1, 1), 0)
    );
    // The credential was created after all, and the confirmation reports that its lease is gone.
    assert!(!world.confirm(&id));
    world.end_all(&EndResult::Gone(now));
    assert_eq!(world.credential_rows().1, 0);
    // If creation was rejected, the record is deleted at once: an unrelated credential may have
    // that name.
    let id = world.issue(&root, &mount);
    let key = world.barrier.name_chain(id.segments());
    world.rule(|context, random| credential::abandon(context, &key, Made::No, random));
    assert_eq!(world.credential_rows().1, 0);
}

#[test]
fn what_another_system_does_not_end_stays_visible() {
    let (mut world, root, mount) = TestCluster::with_database(4);
    let id = world.made(&root, &mount);
    world.revoke_lease(&root, &id).unwrap();
    let refused = EndResult::Refused("it has tables".to_owned());
    let mut waits = Vec::new();
    for _ in 0..8 {
        world.end_all(&refused);
        let next = world.rows::<CredentialQueue>()[0].key.at;
        waits.push(next.get() - world.now.get());
        world.now = next;
        let ending = world.lookup_lease(&root, &id).unwrap();
        assert_eq!((ending.ttl, ending.renewable), (Some(Ttl::ZERO), false));
        let renewed = world.renew_lease(&root, &id, TtlRequest::Default);
        assert_eq!(reason(renewed), "LEASE_NOT_FOUND");
        assert_eq!(world.leases_of(&root, "db", 10), [id.text()]);
    }
    assert_eq!(waits[..4], [10_000, 20_000, 40_000, 80_000]);
    let page = world.permitted(&root, &None, |permit| irrevocable(permit, None, 10));
    assert_eq!((page.leases.len(), page.next), (1, None));
    assert_eq!(page.leases[0].problem, "it has tables");
    // A waiting caller moves the credential to the front of the queue.
    world.end_all(&refused);
    assert!(world.ended().is_empty());
    let prefix = world.barrier.name_chain(path("db").segments());
    let end = EndOf::Prefix(prefix.clone(), None);
    world.rule(|context, random| credential::hurry(context, &end, random));
    assert_eq!(world.ended()[0].stage, Stage::Revoked);
    let pending = world
        .read(|context| credential::pending(context, &end))
        .unwrap();
    assert_eq!(pending.unwrap().refused.unwrap().0, "it has tables");
    world.rule(|context, _| credential::let_go(context, &prefix, 10));
    assert_eq!(world.credential_rows(), (0, 0, 0));
    assert_eq!(
        world
            .read(|context| credential::pending(context, &end))
            .unwrap(),
        None
    );
    assert_eq!(reason(world.lookup_lease(&root, &id)), "LEASE_NOT_FOUND");
}

/// Expiration and cleanup can lag, and expiration is held after a restore. The credential works all
/// that time, so it must stay visible and revocable.
#[test]
fn a_credential_is_seen_and_revoked_before_its_lease_is_cleared_away() {
    for expires in [true, false] {
        let (mut world, root, mount) = TestCluster::with_database(8);
        let parent = world.child(&root, "root");
        let [owner, stranger] = [&parent, &root].map(|above| world.child(above, "app"));
        let id = world.made(&owner, &mount);
        if expires {
            world.wait("10m");
        } else {
            world.revoke(&root, Target::Id(parent)).unwrap();
        }
        assert_eq!(world.leases_of(&root, "db", 10), [id.text()]);
        assert_eq!(world.lookup_lease(&root, &id).unwrap().ttl, Some(Ttl::ZERO));
        assert!(world.lookup_lease(&stranger, &id).is_err());
        assert!(world.revoke_lease(&stranger, &id).is_err());
        assert!(world.ended().is_empty());

        world.revoke_lease(&root, &id).unwrap();
        assert_eq!(world.ended()[0].stage, Stage::Revoked);
        assert_eq!(world.leases_of(&root, "db", 10), [id.text()]);
        world.end_all(&EndResult::Gone(world.now));
        world.settle();
        assert_eq!(world.credential_rows(), (0, 0, 0));
    }
}

/// An old snapshot contains many expired tokens whose credentials may still work.
#[test]
fn an_expired_token_can_be_revoked_while_expiration_is_held() {
    for by_accessor in [true, false] {
        let (mut world, root, mount) = TestCluster::with_database(9);
        let owner = world.child(&root, "app");
        let info = world.lookup(&root, Target::Id(owner.clone())).unwrap();
        world.made(&owner, &mount);
        let target = match by_accessor {
            true => Target::Accessor(info.accessor.unwrap()),
            false => Target::Id(owner),
        };
        world.wait("1000h");
        assert!(!world.revoke(&root, target.clone()).unwrap().found);
        let mut hold = crate::state::Txn::default();
        hold.insert_plain::<ExpirationHolds>(&(), &world.now)
            .unwrap();
        world.apply(hold);
        assert!(world.ended().is_empty());
        assert!(world.revoke(&root, target.clone()).unwrap().found);
        assert_eq!(world.ended()[0].stage, Stage::Revoked);
        assert!(!world.revoke(&root, target).unwrap().found);
    }
}

#[test]
fn who_waits_for_an_end_looks_at_what_it_ends() {
    let (mut world, root, mount) = TestCluster::with_database(7);
    let other = world.child(&root, "app");
    let ids = [&root, &other].map(|owner| world.made(owner, &mount));
    let prefix = world.barrier.name_chain(path("db").segments());
    let pending = |world: &TestCluster, owner: Option<&TokenId>| {
        let owner = owner.map(|owner| world.barrier.token_hash(owner));
        let end = EndOf::Prefix(prefix.clone(), owner);
        let found = world.read(|context| credential::pending(context, &end));
        found.unwrap().is_some()
    };
    assert!(!pending(&world, None));
    world.revoke_lease(&root, &ids[1]).unwrap();
    assert!(
        pending(&world, None) && pending(&world, Some(&other)) && !pending(&world, Some(&root))
    );
    // A credential whose creation was interrupted may still appear, so forced revocation skips it.
    let now = world.now;
    world.end_all(&EndResult::Gone(now));
    let id = world.issue(&root, &mount);
    let key = world.barrier.name_chain(id.segments());
    world.rule(|context, random| credential::abandon(context, &key, Made::Maybe, random));
    for (wait, left) in [(0, 2), (CREDENTIAL_ISSUE_MS_MAX, 1)] {
        world.pass(wait);
        world.rule(|context, _| credential::let_go(context, &prefix, 10));
        assert_eq!(world.credential_rows().1, left);
    }
}

#[test]
fn what_somebody_revoked_goes_first() {
    let (mut world, root, mount) = TestCluster::with_database(5);
    let ids = [0; 3].map(|_| world.made(&root, &mount));
    world.pass(600_000);
    let last = world.made(&root, &mount);
    world.expire_all();
    assert_eq!(world.ended().len(), ids.len());
    world.revoke_lease(&root, &last).unwrap();
    let ended = world.ended();
    assert_eq!((ended.len(), ended[0].stage), (1, Stage::Revoked));
}

#[test]
fn a_mount_goes_with_its_last_credential() {
    let (mut world, root, mount) = TestCluster::with_database(6);
    let id = world.made(&root, &mount);
    let unmount = |world: &mut TestCluster| {
        let unmounted = world.commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, ManageMounts::Unmount(path("db")))?;
            mount::unmount(&permit, &path("db"), random)
        });
        unmounted.unwrap()
    };
    assert!(unmount(&mut world));
    let mounts = |world: &TestCluster| world.rows::<Mounts>()[0].value.clone();
    assert!(mounts(&world)[0].closing);
    let routed = world.read(|context| mount::route(context, &path("db/creds/app")).map(drop));
    assert_eq!(routed.unwrap_err().reason(), "MOUNT_NOT_FOUND");
    // Unmounting revokes the mount's leases, and cleanup deletes them.
    assert_eq!(world.lookup_lease(&root, &id).unwrap().ttl, Some(Ttl::ZERO));
    let prefix = world.barrier.name_chain(path("db").segments());
    world.clean_up_prefix(&prefix, 10);
    world.rule(|context, random| Ok(mount::finish(context, random).unwrap()));
    assert_eq!(mounts(&world).len(), 1);
    let now = world.now;
    world.end_all(&EndResult::Gone(now));
    world.rule(|context, random| Ok(mount::finish(context, random).unwrap()));
    assert!(mounts(&world).is_empty());
    assert_eq!(world.credential_rows(), (0, 0, 0));
}
