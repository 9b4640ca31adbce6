//! Checks random operations against a naive model, in which tokens store their parent and leases
//! store their token and path. After every step, a lease must be valid exactly if it is in the
//! model. At the end, no record of a terminated lease may remain.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::{
    state::{EventKind, EventSubject, Events},
    testing::cases,
    token::{CreateRequest, TokenTarget, TreeCursor, TreeProgress, clean_up},
    types::{Ttl, UnixMillis, limits::CLEANUP_ROWS_MAX},
};

const PATHS: [&str; 6] = ["a", "a/b", "a/b/c", "a/bb", "b", "b/a"];

struct Token {
    id: TokenId,
    parent: Option<usize>,
    expires: Option<UnixMillis>,
    revoked: bool,
}

struct Lease {
    id: LeaseId,
    owner: usize,
    expires: UnixMillis,
    created: UnixMillis,
    revoked: bool,
}

struct Model {
    cluster: TestCluster,
    root: TokenId,
    tokens: Vec<Token>,
    leases: Vec<Lease>,
}

#[derive(Clone, Debug)]
enum Step {
    CreateToken {
        parent: usize,
        minutes: Option<u64>,
    },
    RevokeToken(usize),
    RevokeOrphan(usize),
    Grant {
        owner: usize,
        path: usize,
        minutes: u64,
    },
    /// Renews as the owner, root or an arbitrary token.
    Renew {
        lease: usize,
        actor: usize,
        minutes: u64,
    },
    Revoke {
        lease: usize,
        actor: usize,
    },
    RevokePrefix {
        path: usize,
        actor: Option<usize>,
    },
    Wait {
        minutes: u64,
    },
    Expire {
        limit: usize,
    },
    CleanUp {
        steps: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let minutes = || 1u64..200;
    let index = any::<usize>;
    let path = || 0..PATHS.len();
    prop_oneof![
        4 => (index(), prop::option::weighted(0.5, minutes()))
            .prop_map(|(parent, minutes)| Step::CreateToken { parent, minutes }),
        1 => index().prop_map(Step::RevokeToken),
        1 => index().prop_map(Step::RevokeOrphan),
        10 => (index(), path(), minutes())
            .prop_map(|(owner, path, minutes)| Step::Grant { owner, path, minutes }),
        3 => (index(), index(), minutes())
            .prop_map(|(lease, actor, minutes)| Step::Renew { lease, actor, minutes }),
        2 => (index(), index()).prop_map(|(lease, actor)| Step::Revoke { lease, actor }),
        2 => (path(), prop::option::of(index()))
            .prop_map(|(path, actor)| Step::RevokePrefix { path, actor }),
        2 => (1u64..40).prop_map(|minutes| Step::Wait { minutes }),
        2 => (1usize..10).prop_map(|limit| Step::Expire { limit }),
        2 => (1usize..5).prop_map(|steps| Step::CleanUp { steps }),
    ]
}

fn minutes(count: u64) -> Ttl {
    Ttl::from_seconds(count * 60).unwrap()
}

impl Model {
    fn new(seed: u64) -> Self {
        let (cluster, root) = TestCluster::with_root(seed);
        let first = Token {
            id: root.clone(),
            parent: None,
            expires: None,
            revoked: false,
        };
        Self {
            cluster,
            root,
            tokens: vec![first],
            leases: Vec::new(),
        }
    }

    fn token_is_valid(&self, token: usize) -> bool {
        let token = &self.tokens[token];
        !token.revoked
            && token.expires.is_none_or(|end| self.cluster.now < end)
            && token
                .parent
                .is_none_or(|parent| self.token_is_valid(parent))
    }

    fn lease_is_valid(&self, lease: usize) -> bool {
        let lease = &self.leases[lease];
        !lease.revoked && self.cluster.now < lease.expires && self.token_is_valid(lease.owner)
    }

    /// Returns the expected result code when token `actor` operates on this lease.
    fn expected(&self, lease: usize, actor: usize) -> &'static str {
        let may_manage = actor == 0 || actor == self.leases[lease].owner;
        match (
            self.token_is_valid(actor),
            may_manage && self.lease_is_valid(lease),
        ) {
            (false, _) => "INVALID_TOKEN",
            (true, false) => "LEASE_NOT_FOUND",
            (true, true) => "OK",
        }
    }

    fn run(&mut self, step: &Step) {
        match *step {
            Step::CreateToken { parent, minutes } => self.create_token(parent, minutes),
            Step::RevokeToken(token) | Step::RevokeOrphan(token) => {
                let token = token % self.tokens.len();
                if token == 0 {
                    return;
                }
                let target = TokenTarget::Id(self.tokens[token].id.clone());
                if matches!(step, Step::RevokeToken(_)) {
                    self.cluster.revoke(&self.root, target).unwrap();
                } else if self.cluster.revoke_orphan(&self.root, target).is_ok() {
                    for child in self.tokens.iter_mut().filter(|t| !t.revoked) {
                        if child.parent == Some(token) {
                            child.parent = None;
                        }
                    }
                } else {
                    return assert!(!self.token_is_valid(token));
                }
                self.tokens[token].revoked = true;
            }
            Step::Grant {
                owner,
                path,
                minutes: count,
            } => {
                let owner = owner % self.tokens.len();
                let id = self.tokens[owner].id.clone();
                let grant_request = request(TtlRequest::from(minutes(count)));
                let granted = self.cluster.grant(&id, PATHS[path], grant_request);
                let expected = if self.token_is_valid(owner) {
                    "OK"
                } else {
                    "INVALID_TOKEN"
                };
                if let Ok(granted) = &granted {
                    self.leases.push(Lease {
                        id: granted.info.id.clone(),
                        owner,
                        expires: self.cluster.now.saturating_add(minutes(count)),
                        created: self.cluster.now,
                        revoked: false,
                    });
                }
                assert_eq!(reason(granted), expected);
            }
            Step::Renew {
                lease,
                actor,
                minutes: count,
            } => self.renew(lease, actor, count),
            Step::Revoke { lease, actor } => {
                let Some((lease, actor)) = self.pick(lease, actor) else {
                    return;
                };
                let expected = self.expected(lease, actor);
                let caller = self.tokens[actor].id.clone();
                let id = self.leases[lease].id.clone();
                assert_eq!(reason(self.cluster.revoke_lease(&caller, &id)), expected);
                self.leases[lease].revoked |= expected == "OK";
            }
            Step::RevokePrefix { path, actor } => {
                let actor = actor.map_or(0, |actor| actor % self.tokens.len());
                let caller = self.tokens[actor].id.clone();
                if self.cluster.revoke_leases(&caller, PATHS[path]).is_err() {
                    return assert!(!self.token_is_valid(actor));
                }
                let prefix = format!("{}/", PATHS[path]);
                for lease in &mut self.leases {
                    let under = lease.id.text().starts_with(&prefix);
                    lease.revoked |= under && (actor == 0 || actor == lease.owner);
                }
            }
            Step::Wait { minutes: count } => {
                self.cluster.now = self.cluster.now.saturating_add(minutes(count));
            }
            Step::Expire { limit } => {
                self.cluster.expire(limit);
            }
            Step::CleanUp { steps } => self.clean_up(steps),
        }
    }

    /// Picks a lease and a caller, which is usually its owner or root.
    fn pick(&self, lease: usize, actor: usize) -> Option<(usize, usize)> {
        let lease = lease.checked_rem(self.leases.len())?;
        let actor = match actor % 4 {
            0 | 1 => self.leases[lease].owner,
            2 => 0,
            _ => actor / 4 % self.tokens.len(),
        };
        Some((lease, actor))
    }

    fn create_token(&mut self, parent: usize, ttl: Option<u64>) {
        let parent = parent % self.tokens.len();
        let request = CreateRequest {
            // Non-root tokens can manage only their own leases.
            policies: crate::token::tests::policies(&["default"]),
            ttl: ttl.map_or(TtlRequest::Default, |count| {
                TtlRequest::from(minutes(count))
            }),
            ..CreateRequest::default()
        };
        let caller = self.tokens[parent].id.clone();
        match self.cluster.create(&caller, request) {
            Ok(created) => self.tokens.push(Token {
                id: created.id,
                parent: Some(parent).filter(|&parent| parent > 0),
                expires: created.info.expiry.at(),
                revoked: false,
            }),
            Err(_) => assert!(!self.token_is_valid(parent)),
        }
    }

    fn renew(&mut self, lease: usize, actor: usize, count: u64) {
        let Some((lease, actor)) = self.pick(lease, actor) else {
            return;
        };
        let expected = self.expected(lease, actor);
        let (caller, id) = (self.tokens[actor].id.clone(), self.leases[lease].id.clone());
        let increment = TtlRequest::from(minutes(count));
        let renewed = self.cluster.renew_lease(&caller, &id, increment);
        if renewed.is_ok() {
            let max_expiry = self.leases[lease]
                .created
                .saturating_add(self.cluster.ttl.max_ttl());
            self.leases[lease].expires = self
                .cluster
                .now
                .saturating_add(minutes(count))
                .min(max_expiry);
        }
        assert_eq!(reason(renewed), expected);
    }

    fn clean_up(&mut self, steps: usize) {
        let prefix = self.cluster.revocations.next_prefix(None).cloned();
        if let Some(prefix) = prefix {
            self.cluster.clean_up_prefix(&prefix, steps);
        }
        let marker = self.cluster.revocations.next_marker(None).copied();
        if let Some(marker) = marker {
            self.cluster.sweep(&marker);
        }
        let Some(revoked_root) = self.cluster.revocations.next_tombstone(None).copied() else {
            return;
        };
        let mut cursor = TreeCursor::default();
        for _ in 0..steps {
            let next = self
                .cluster
                .commit(|context, _| clean_up(context, &revoked_root, cursor, CLEANUP_ROWS_MAX));
            let TreeProgress::More(next) = next.unwrap() else {
                return;
            };
            cursor = next;
        }
    }

    fn check(&self) {
        for (n, lease) in self.leases.iter().enumerate() {
            let expected = if self.lease_is_valid(n) {
                "OK"
            } else {
                "LEASE_NOT_FOUND"
            };
            let found = self.cluster.lookup_lease(&self.root, &lease.id);
            assert_eq!(reason(found), expected, "lease {n}");
        }
    }

    /// Checks lists and counts for every token and every prefix.
    fn check_lists(&self) {
        for (actor, token) in self.tokens.iter().enumerate() {
            if !self.token_is_valid(actor) {
                continue;
            }
            for prefix in PATHS.iter().chain([&""]) {
                let under = |lease: &Lease| {
                    prefix.is_empty() || lease.id.text().starts_with(&format!("{prefix}/"))
                };
                let mut expected: Vec<_> = (0..self.leases.len())
                    .filter(|&n| self.lease_is_valid(n) && under(&self.leases[n]))
                    .filter(|&n| actor == 0 || self.leases[n].owner == actor)
                    .map(|n| self.leases[n].id.text())
                    .collect();
                expected.sort();
                assert_eq!(self.cluster.list_lease_ids(&token.id, prefix, 3), expected);
            }
        }
    }

    fn check_after_cleanup(&mut self) {
        self.cluster.run_all_cleanup();
        self.check();
        self.check_lists();
        let valid = (0..self.leases.len())
            .filter(|&n| self.lease_is_valid(n))
            .count();
        assert_eq!(self.cluster.lease_rows(), (valid, valid));
        let tokens: Vec<_> = (0..self.tokens.len())
            .filter(|&n| self.token_is_valid(n))
            .collect();
        let expiring = tokens.iter().filter(|&&n| self.tokens[n].expires.is_some());
        let [stored, _, _, due] = self.cluster.counts();
        assert_eq!((stored, due), (tokens.len(), expiring.count() + valid));
        let revocations = &self.cluster.revocations;
        assert_eq!(revocations.tombstones().count(), 0);
        assert_eq!(revocations.prefixes().count(), 0);
        self.check_events();
    }

    /// Checks that each grant and each termination is emitted exactly once, whatever its cause.
    /// This includes a lease that expires in the same step as its token.
    fn check_events(&self) {
        let mut event_counts: BTreeMap<String, [usize; 2]> = BTreeMap::new();
        for row in self.cluster.rows::<Events>() {
            for event in row.value {
                let EventSubject::Lease(id) = event.subject else {
                    continue;
                };
                let [grants, terminations] = event_counts.entry(id.text()).or_default();
                match event.kind {
                    EventKind::Granted => *grants += 1,
                    EventKind::Renewed => {}
                    EventKind::Expired | EventKind::Revoked => *terminations += 1,
                }
            }
        }
        for (n, lease) in self.leases.iter().enumerate() {
            let expected = [1, usize::from(!self.lease_is_valid(n))];
            assert_eq!(
                event_counts.get(&lease.id.text()),
                Some(&expected),
                "lease {n}"
            );
        }
    }
}

proptest! {
    #![proptest_config(cases(100))]

    /// A lease is valid exactly until it or its token expires or is revoked, and leaves no records
    /// behind.
    #[test]
    fn leases_live_exactly_as_the_model_says(
        seed: u64,
        steps in prop::collection::vec(step(), 1..120),
    ) {
        let mut model = Model::new(seed);
        for step in &steps {
            model.run(step);
            model.check();
        }
        model.check_lists();
        model.check_after_cleanup();
        // Once everything has expired, no lease rows remain.
        model.cluster.wait("200000h");
        model.check_after_cleanup();
        prop_assert_eq!(model.cluster.lease_rows(), (0, 0));
    }
}
