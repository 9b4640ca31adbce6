use proptest::prelude::*;

use crate::{
    lease::{self, GrantLease, GrantRequest, RenewLease, RevokeLease, tests::widest_prefix_permit},
    quota::{
        DeleteLeaseCount, LeaseCount, ReadLeaseCount, WriteLeaseCount, count_existing,
        delete_lease_count, read_lease_count, write_lease_count,
    },
    state::{Leases, Tokens, View},
    testing::cases,
    token::{
        self, CreateRequest, TokenTarget, TreeCursor, TreeProgress, authorize, clean_up, identify,
        tests::{TestCluster, policies},
    },
    types::{LeaseId, Path, Secret, TokenId, Ttl, TtlRequest, limits::CLEANUP_ROWS_MAX},
};

const LEASE_PATHS: [&str; 5] = ["a", "a/b", "a/bb", "ab", "b"];
const QUOTA_PATHS: [&str; 6] = ["", "a", "a/b", "ab", "auth/token/create", "c"];

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

fn minutes(count: u64) -> TtlRequest {
    TtlRequest::from(Ttl::from_seconds(count * 60).unwrap())
}

#[derive(Clone, Debug)]
enum Step {
    SetQuota {
        quota: usize,
        max: u64,
    },
    DropQuota(usize),
    InitialScan(usize),
    CreateToken {
        parent: usize,
        minutes: Option<u64>,
    },
    RevokeToken(usize),
    RevokeOrphan(usize),
    ExhaustToken(usize),
    Grant {
        owner: usize,
        path: usize,
        minutes: u64,
    },
    Renew {
        lease: usize,
        minutes: u64,
    },
    Revoke(usize),
    RevokePrefix {
        path: usize,
        actor: Option<usize>,
    },
    Wait(u64),
    Expire(usize),
    CleanUp(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let index = any::<usize>;
    prop_oneof![
        3 => (0..QUOTA_PATHS.len(), 1u64..12).prop_map(|(quota, max)| Step::SetQuota { quota, max }),
        1 => (0..QUOTA_PATHS.len()).prop_map(Step::DropQuota),
        3 => (1usize..5).prop_map(Step::InitialScan),
        4 => (index(), prop::option::of(1u64..200))
            .prop_map(|(parent, minutes)| Step::CreateToken { parent, minutes }),
        1 => index().prop_map(Step::RevokeToken),
        1 => index().prop_map(Step::RevokeOrphan),
        1 => index().prop_map(Step::ExhaustToken),
        10 => (index(), 0..LEASE_PATHS.len(), 1u64..200)
            .prop_map(|(owner, path, minutes)| Step::Grant { owner, path, minutes }),
        2 => (index(), 1u64..200).prop_map(|(lease, minutes)| Step::Renew { lease, minutes }),
        2 => index().prop_map(Step::Revoke),
        2 => (0..LEASE_PATHS.len(), prop::option::of(index()))
            .prop_map(|(path, actor)| Step::RevokePrefix { path, actor }),
        2 => (1u64..40).prop_map(Step::Wait),
        2 => (1usize..10).prop_map(Step::Expire),
        2 => (1usize..5).prop_map(Step::CleanUp),
    ]
}

struct Simulation {
    cluster: TestCluster,
    root: TokenId,
    tokens: Vec<TokenId>,
    leases: Vec<(usize, LeaseId)>,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let (cluster, root) = TestCluster::with_root(seed);
        Self {
            cluster,
            tokens: vec![root.clone()],
            root,
            leases: Vec::new(),
        }
    }

    fn name(quota: usize) -> Path {
        path(&format!("quota-{quota}"))
    }

    fn set_quota(&mut self, quota: usize, max: u64) {
        let root = self.root.clone();
        let written = self.cluster.commit(|context, random| {
            let action = WriteLeaseCount {
                name: Self::name(quota),
                path: QUOTA_PATHS[quota].to_owned(),
                inheritable: None,
                max,
            };
            let caller = identify(context, &root)?;
            write_lease_count(&authorize(context, &caller, action)?, random)
        });
        written.unwrap();
    }

    fn read_quota(&self, quota: usize) -> Option<LeaseCount> {
        let read = self.cluster.read(|context| {
            let caller = identify(context, &self.root)?;
            let action = ReadLeaseCount(Self::name(quota));
            read_lease_count(&authorize(context, &caller, action)?)
        });
        match read {
            Ok(count) => Some(count),
            Err(error) => {
                assert_eq!(error.reason(), "QUOTA_NOT_FOUND");
                None
            }
        }
    }

    fn scan(&mut self, steps: usize) {
        for _ in 0..steps {
            let step = self
                .cluster
                .commit(|context, random| count_existing(context, CLEANUP_ROWS_MAX, random));
            step.unwrap();
        }
    }

    /// Counts the stored records that a quota covers, by scanning all of them.
    fn stored_count(&self, quota: usize) -> u64 {
        let covers = |path: &str| {
            let quota = QUOTA_PATHS[quota];
            quota.is_empty() || path == quota || path.starts_with(&format!("{quota}/"))
        };
        let leases = self.cluster.rows::<Leases>().into_iter();
        let leases = leases.filter(|row| covers(row.value.id.path().as_str()));
        let tokens = self.cluster.rows::<Tokens>().into_iter();
        let tokens =
            tokens.filter(|row| row.value.path != "auth/token/root" && covers(&row.value.path));
        (leases.count() + tokens.count()) as u64
    }

    fn grant(&mut self, owner: usize, lease_path: &str, ttl: TtlRequest) -> &'static str {
        let id = self.tokens[owner].clone();
        let granted = self.cluster.commit(|context, random| {
            let caller = identify(context, &id)?;
            let request = GrantRequest {
                payload: Secret::new(Vec::new()),
                ttl,
                renewable: true,
            };
            let action = GrantLease(path(lease_path));
            lease::grant(&authorize(context, &caller, action)?, request, random)
        });
        match granted {
            Ok(granted) => {
                self.leases.push((owner, granted.info.id));
                "OK"
            }
            Err(error) => error.reason(),
        }
    }

    fn create_token(
        &mut self,
        parent: usize,
        ttl: Option<u64>,
        uses: Option<u32>,
    ) -> Option<TokenId> {
        let request = CreateRequest {
            policies: policies(&["default"]),
            ttl: ttl.map_or(TtlRequest::Default, minutes),
            num_uses: uses.and_then(std::num::NonZeroU32::new),
            ..CreateRequest::default()
        };
        let caller = self.tokens[parent].clone();
        self.cluster
            .create(&caller, request)
            .ok()
            .map(|created| created.id)
    }

    fn run(&mut self, step: &Step) {
        match *step {
            Step::SetQuota { quota, max } => self.set_quota(quota, max),
            Step::DropQuota(quota) => {
                let root = self.root.clone();
                let dropped = self.cluster.commit(|context, random| {
                    let caller = identify(context, &root)?;
                    let action = DeleteLeaseCount(Self::name(quota));
                    delete_lease_count(&authorize(context, &caller, action)?, random)
                });
                dropped.unwrap();
            }
            Step::InitialScan(steps) => self.scan(steps),
            Step::CreateToken { parent, minutes } => {
                let parent = parent % self.tokens.len();
                if let Some(id) = self.create_token(parent, minutes, None) {
                    self.tokens.push(id);
                }
            }
            Step::RevokeToken(token) | Step::RevokeOrphan(token) => {
                let token = token % self.tokens.len();
                if token == 0 {
                    return;
                }
                let (root, target) = (
                    self.root.clone(),
                    TokenTarget::Id(self.tokens[token].clone()),
                );
                if matches!(step, Step::RevokeToken(_)) {
                    self.cluster.revoke(&root, target).unwrap();
                } else {
                    let _ = self.cluster.revoke_orphan(&root, target);
                }
            }
            Step::ExhaustToken(parent) => self.exhaust_token(parent),
            Step::Grant {
                owner,
                path,
                minutes: count,
            } => {
                let owner = owner % self.tokens.len();
                self.grant(owner, LEASE_PATHS[path], minutes(count));
            }
            Step::Renew {
                lease,
                minutes: count,
            } => {
                let Some(at) = lease.checked_rem(self.leases.len()) else {
                    return;
                };
                let (owner, id) = self.leases[at].clone();
                let caller = self.tokens[owner].clone();
                let _ = self.cluster.commit(|context, random| {
                    let caller = identify(context, &caller)?;
                    let action = RenewLease(id.clone(), minutes(count));
                    lease::renew(
                        &authorize(context, &caller, action)?,
                        |_, issued| Ok::<_, crate::lease::LeaseError>(issued),
                        random,
                    )
                });
            }
            Step::Revoke(lease) => {
                let Some(at) = lease.checked_rem(self.leases.len()) else {
                    return;
                };
                let (root, id) = (self.root.clone(), self.leases[at].1.clone());
                let _ = self.cluster.commit(|context, random| {
                    let caller = identify(context, &root)?;
                    let action = RevokeLease(id.clone());
                    lease::revoke(&authorize(context, &caller, action)?, random)
                });
            }
            Step::RevokePrefix {
                path: prefix,
                actor,
            } => {
                let actor = actor.map_or(0, |actor| actor % self.tokens.len());
                let actor = self.tokens[actor].clone();
                let _ = self.cluster.commit(|context, random| {
                    let permit = widest_prefix_permit(context, &actor, LEASE_PATHS[prefix])?;
                    lease::revoke_prefix(&permit, random)
                });
            }
            Step::Wait(count) => self.cluster.wait(&format!("{count}m")),
            Step::Expire(limit) => {
                self.cluster.expire(limit);
            }
            Step::CleanUp(steps) => self.clean_up(steps),
        }
    }

    /// A token with two uses obtains a lease, and revokes it with its last use. One transaction
    /// then removes the lease twice: explicitly, and because the token is exhausted.
    fn exhaust_token(&mut self, parent: usize) {
        let parent = parent % self.tokens.len();
        let Some(id) = self.create_token(parent, None, Some(2)) else {
            return;
        };
        let cluster = &mut self.cluster;
        let granted = cluster.commit(|context, random| {
            let caller = identify(context, &id)?;
            let spent = token::spend_use(context, &caller, random)?;
            let mut plan = spent;
            let request = GrantRequest {
                payload: Secret::new(Vec::new()),
                ttl: TtlRequest::Default,
                renewable: false,
            };
            let action = GrantLease(path("a/b"));
            let permit = authorize(context, &plan.response, action)?;
            let granted = lease::grant(&permit, request, random);
            let mut txn = std::mem::take(&mut plan.txn);
            let id = granted.ok().map(|granted| {
                txn.append(granted.txn);
                granted.response.info.id
            });
            Ok::<_, lease::LeaseError>(token::Plan { txn, response: id })
        });
        let Ok(Some(lease)) = granted else {
            return;
        };
        let revocation = cluster.commit(|context, random| {
            let caller = identify(context, &id)?;
            let spent = token::spend_use(context, &caller, random)?;
            let mut txn = spent.txn;
            let action = RevokeLease(lease.clone());
            let revoked = lease::revoke(&authorize(context, &spent.response, action)?, random)?;
            txn.append(revoked.txn);
            Ok::<_, lease::LeaseError>(token::Plan { txn, response: () })
        });
        revocation.unwrap();
    }

    fn clean_up(&mut self, steps: usize) {
        if let Some(prefix) = self.cluster.revocations.next_prefix(None).cloned() {
            self.cluster.clean_up_prefix(&prefix, steps);
        }
        if let Some(marker) = self.cluster.revocations.next_marker(None).copied() {
            self.cluster.sweep(&marker);
        }
        let Some(tombstone) = self.cluster.revocations.next_tombstone(None).copied() else {
            return;
        };
        let mut cursor = TreeCursor::default();
        for _ in 0..steps {
            let next = self
                .cluster
                .commit(|context, _| clean_up(context, &tombstone, cursor, CLEANUP_ROWS_MAX));
            let TreeProgress::More(next) = next.unwrap() else {
                return;
            };
            cursor = next;
        }
    }

    /// Asserts that each quota's count equals the stored records, or does not exceed them while the
    /// quota's initial scan is still running.
    fn assert_counts(&self) {
        for quota in 0..QUOTA_PATHS.len() {
            if let Some(read) = self.read_quota(quota) {
                let stored = self.stored_count(quota);
                if read.quota.counting {
                    assert!(read.count <= stored, "{quota}: {} of {stored}", read.count);
                } else {
                    assert_eq!(read.count, stored, "quota {quota}");
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(cases(100))]

    /// Guards against three bugs: not subtracting the leases that are cleaned up after a prefix
    /// revocation, subtracting a lease twice if one transaction removes it twice, and subtracting
    /// an older record that the initial scan has not reached.
    #[test]
    #[ignore = "system: heavy load"]
    fn counters_match_the_stored_records(seed: u64, steps in prop::collection::vec(step(), 1..120)) {
        let mut sim = Simulation::new(seed);
        let mut full = [false; QUOTA_PATHS.len()];
        for step in &steps {
            let before: Vec<_> = (0..QUOTA_PATHS.len()).map(|quota| sim.stored_count(quota)).collect();
            for (quota, full) in full.iter_mut().enumerate() {
                *full = sim.read_quota(quota).is_some_and(|read| {
                    !read.quota.counting && read.count >= read.quota.max
                });
            }
            sim.run(step);
            sim.assert_counts();
            // Nothing is created under a full quota.
            for (quota, full) in full.iter().enumerate() {
                if *full {
                    prop_assert!(sim.stored_count(quota) <= before[quota], "{:?}", step);
                }
            }
        }
        sim.scan(400);
        for quota in 0..QUOTA_PATHS.len() {
            prop_assert!(sim.read_quota(quota).is_none_or(|read| !read.quota.counting));
        }
        sim.assert_counts();
        sim.cluster.wait("200000h");
        sim.cluster.run_all_cleanup();
        sim.assert_counts();
    }
}

#[test]
fn full_quota_rejects_only_the_paths_it_covers() {
    let mut sim = Simulation::new(1);
    assert_eq!(sim.grant(0, "a", TtlRequest::Default), "OK");
    sim.set_quota(1, 2);
    assert!(sim.read_quota(1).unwrap().quota.counting);
    sim.scan(5);
    assert_eq!(sim.read_quota(1).unwrap().count, 1);
    assert_eq!(sim.grant(0, "a/b/c", TtlRequest::Default), "OK");
    assert_eq!(sim.grant(0, "a", TtlRequest::Default), "QUOTA_EXCEEDED");
    assert_eq!(sim.grant(0, "a/x", TtlRequest::Default), "QUOTA_EXCEEDED");
    assert_eq!(sim.grant(0, "ab", TtlRequest::Default), "OK");
    // Raising the maximum applies immediately and keeps the count.
    sim.set_quota(1, 3);
    assert!(!sim.read_quota(1).unwrap().quota.counting);
    assert_eq!(sim.grant(0, "a", TtlRequest::Default), "OK");
    assert_eq!(sim.grant(0, "a", TtlRequest::Default), "QUOTA_EXCEEDED");
    sim.run(&Step::Revoke(0));
    assert_eq!(sim.grant(0, "a", TtlRequest::Default), "OK");
}

#[test]
fn tokens_count_under_their_source_path() {
    let mut sim = Simulation::new(2);
    sim.set_quota(4, 2);
    sim.scan(5);
    assert!(sim.create_token(0, None, None).is_some());
    let created = sim.create_token(0, None, None).unwrap();
    assert!(sim.create_token(0, None, None).is_none());
    let (root, target) = (sim.root.clone(), TokenTarget::Id(created));
    sim.cluster.revoke(&root, target).unwrap();
    assert!(sim.create_token(0, None, None).is_some());
}

/// Grants under a quota depend on its creation counter but not its removal counter. Other grants
/// depend on neither.
#[test]
fn only_grants_under_one_quota_contend() {
    let mut sim = Simulation::new(3);
    sim.set_quota(1, 100);
    sim.scan(5);
    assert_eq!(sim.grant(0, "a", TtlRequest::Default), "OK");
    let created = [
        2,
        <crate::state::LeaseQuotaCreations as crate::state::Table>::ID,
    ];
    let removed = [
        2,
        <crate::state::LeaseQuotaRemovals as crate::state::Table>::ID,
    ];
    let counters_in_read_set = |sim: &mut Simulation, lease_path: &str| {
        let view = View::root(&sim.cluster.store, &sim.cluster.barrier);
        let context = crate::token::Context {
            view: &view,
            revocations: &sim.cluster.revocations,
            cache: &sim.cluster.cache,
            ttl: &sim.cluster.ttl,
            now: sim.cluster.now,
            parameters: &(),
            remote: None,
            find_name: |_, _| Ok(None),
            client_certificates: &[],
            wrap_ttl: None,
        };
        let caller = identify(context, &sim.root).unwrap();
        let action = GrantLease(path(lease_path));
        let permit = authorize(context, &caller, action).unwrap();
        let request = GrantRequest {
            payload: Secret::new(Vec::new()),
            ttl: TtlRequest::Default,
            renewable: true,
        };
        let mut random = crate::testing::TestRandom::new(9);
        let mut plan = lease::grant(&permit, request, &mut random).unwrap();
        crate::quota::update_lease_counts(context, &mut plan.txn, &mut random).unwrap();
        let keys = view.into_reads().keys;
        [created, removed].map(|table| keys.iter().any(|key| key.starts_with(&table)))
    };
    assert_eq!(counters_in_read_set(&mut sim, "a"), [true, false]);
    assert_eq!(counters_in_read_set(&mut sim, "b"), [false, false]);
}
