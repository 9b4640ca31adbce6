//! Checks random operations against a naive model: a tree of nodes that store their parent. After
//! every step, a token must be valid exactly if its node is. At the end, no record of a terminated
//! token may remain.

mod entities;

use std::collections::BTreeMap;

use proptest::prelude::*;

use self::entities::{EntityStep, Person, entity_step};
use super::{kinds::cidrs, *};
use crate::{
    state::{EntityTombstones, TokenLeases},
    testing::cases,
    types::Expiry,
};

struct Node {
    id: TokenId,
    parent: Option<usize>,
    depth: usize,
    expires: Option<UnixMillis>,
    revoked: bool,
    /// A newer token has reused this custom ID.
    replaced: bool,
    batch: bool,
    /// Created with the role.
    has_role: bool,
    /// Has only the `default` policy instead of `root`.
    default_only: bool,
    /// Whether the token is bound to the CIDR 10.0.0.0/8.
    cidr_bound: bool,
    path: &'static str,
    /// The index of the entity whose ID the token stores.
    entity: Option<usize>,
}

/// The role's current settings.
struct Role {
    orphan: bool,
    batch: bool,
    /// In minutes.
    period: Option<u64>,
}

/// The source paths of the model's tokens.
const PATHS: [&str; 2] = ["auth/token/create", "auth/token/create-orphan"];
/// The role's source path, which is under the first of `PATHS`.
const ROLE_PATH: &str = "auth/token/create/ci";
/// An address inside 10.0.0.0/8, the CIDR that bound tokens use, and an address outside it.
const ADDRESSES: [&str; 2] = ["10.1.1.1", "11.1.1.1"];

struct Model {
    cluster: TestCluster,
    root: TokenId,
    nodes: Vec<Node>,
    role: Option<Role>,
    people: Vec<Person>,
    outside_cidr: bool,
}

#[derive(Clone, Debug)]
enum Step {
    /// Creates a child of a node, or of the newest node if `under_newest` is set.
    Create {
        node: usize,
        under_newest: bool,
        orphan: bool,
        /// Bind the token to 10.0.0.0/8.
        cidr_bound: bool,
        minutes: Option<u64>,
    },
    CreateCustomId {
        name: u8,
        minutes: u64,
    },
    /// Creates a batch token, as a child or through `create-orphan`.
    CreateBatch {
        node: usize,
        orphan: bool,
        minutes: u64,
    },
    /// Creates a token with the role, as a child of a node.
    CreateWithRole {
        node: usize,
        minutes: u64,
    },
    WriteRole {
        orphan: bool,
        batch: bool,
        period: Option<u64>,
    },
    DeleteRole,
    /// Changes the client address of all callers to one inside or outside 10.0.0.0/8.
    SetClientAddress {
        outside_cidr: bool,
    },
    /// Revokes all tokens issued at one of the paths.
    RevokePath {
        orphans: bool,
    },
    CleanUpPath {
        steps: usize,
    },
    Revoke(usize),
    RevokeOrphan(usize),
    Renew {
        node: usize,
        minutes: u64,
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
    SweepOrphanMarkers,
    Entity(EntityStep),
}

fn step() -> impl Strategy<Value = Step> {
    let minutes = || 1u64..200;
    prop_oneof![
        12 => (
            any::<usize>(),
            (prop::bool::weighted(0.7), prop::bool::weighted(0.05), prop::bool::weighted(0.2)),
            prop::option::weighted(0.5, minutes()),
        )
            .prop_map(|(node, (under_newest, orphan, cidr_bound), minutes)| {
                Step::Create { node, under_newest, orphan, cidr_bound, minutes }
            }),
        2 => (0u8..3, minutes()).prop_map(|(name, minutes)| Step::CreateCustomId { name, minutes }),
        4 => (any::<usize>(), prop::bool::weighted(0.3), minutes())
            .prop_map(|(node, orphan, minutes)| Step::CreateBatch { node, orphan, minutes }),
        4 => (any::<usize>(), minutes())
            .prop_map(|(node, minutes)| Step::CreateWithRole { node, minutes }),
        2 => (any::<bool>(), prop::bool::weighted(0.3), prop::option::of(minutes()))
            .prop_map(|(orphan, batch, period)| Step::WriteRole { orphan, batch, period }),
        1 => Just(Step::DeleteRole),
        1 => any::<bool>().prop_map(|outside_cidr| Step::SetClientAddress { outside_cidr }),
        1 => prop::bool::weighted(0.7).prop_map(|orphans| Step::RevokePath { orphans }),
        1 => (1usize..5).prop_map(|steps| Step::CleanUpPath { steps }),
        1 => any::<usize>().prop_map(Step::Revoke),
        1 => any::<usize>().prop_map(Step::RevokeOrphan),
        2 => (any::<usize>(), minutes()).prop_map(|(node, minutes)| Step::Renew { node, minutes }),
        1 => (1u64..40).prop_map(|minutes| Step::Wait { minutes }),
        1 => (1usize..20).prop_map(|limit| Step::Expire { limit }),
        1 => (1usize..5).prop_map(|steps| Step::CleanUp { steps }),
        1 => Just(Step::SweepOrphanMarkers),
        10 => entity_step().prop_map(Step::Entity),
    ]
}

fn minutes(count: u64) -> Ttl {
    Ttl::from_seconds(count * 60).unwrap()
}

impl Model {
    fn new(seed: u64) -> Self {
        let (mut cluster, root) = TestCluster::with_root(seed);
        cluster.remote = ADDRESSES[0].parse().ok();
        Self {
            cluster,
            root,
            nodes: Vec::new(),
            role: None,
            people: Vec::new(),
            outside_cidr: false,
        }
    }

    fn is_valid(&self, node: usize) -> bool {
        let node = &self.nodes[node];
        !node.revoked
            && node.expires.is_none_or(|end| self.cluster.now < end)
            && node.parent.is_none_or(|parent| self.is_valid(parent))
    }

    /// Returns whether the token can be used from the callers' current address.
    fn usable(&self, node: usize) -> bool {
        self.is_valid(node)
            && self.has_usable_entity(node)
            && !(self.nodes[node].cidr_bound && self.outside_cidr)
    }

    /// Picks a node, or returns `None` if there are none yet.
    fn pick(&self, number: usize) -> Option<usize> {
        (!self.nodes.is_empty()).then(|| number % self.nodes.len())
    }

    fn target(&self, node: usize) -> TokenTarget {
        TokenTarget::Id(self.nodes[node].id.clone())
    }

    fn run(&mut self, step: &Step) {
        match *step {
            Step::Create {
                node,
                under_newest,
                orphan,
                cidr_bound,
                minutes,
            } => self.create(node, under_newest, orphan, cidr_bound, minutes),
            Step::CreateWithRole { node, minutes } => self.create_with_role(node, minutes),
            Step::WriteRole {
                orphan,
                batch,
                period,
            } => self.write_role(orphan, batch, period.filter(|_| !batch)),
            Step::Entity(step) => self.run_entity_step(step),
            Step::DeleteRole => {
                self.role = None;
                self.cluster.delete_role(&self.root);
            }
            Step::SetClientAddress { outside_cidr } => {
                self.outside_cidr = outside_cidr;
                self.cluster.remote = ADDRESSES[usize::from(outside_cidr)].parse().ok();
            }
            Step::CreateCustomId { name, minutes } => self.create_custom_id(name, minutes),
            Step::CreateBatch {
                node,
                orphan,
                minutes,
            } => self.create_batch(node, orphan, minutes),
            Step::RevokePath { orphans } => {
                let path = PATHS[usize::from(orphans)];
                self.cluster.revoke_path(&self.root, path).unwrap();
                // Only existing tokens are revoked. Later ones are valid.
                for node in &mut self.nodes {
                    let below = node.path == ROLE_PATH && path == PATHS[0];
                    node.revoked |= node.path == path || below;
                }
            }
            Step::CleanUpPath { steps } => {
                for path in self.cluster.revoked_paths() {
                    self.cluster.clean_up_path(&path, steps);
                }
            }
            Step::Revoke(number) => {
                let Some(node) = self.pick(number).filter(|&n| !self.nodes[n].replaced) else {
                    return;
                };
                if self.nodes[node].batch {
                    let expected = if self.is_valid(node) {
                        "BATCH_TOKEN"
                    } else {
                        "OK"
                    };
                    let revoked = self.cluster.revoke(&self.root, self.target(node));
                    return assert_eq!(reason(revoked), expected);
                }
                let revoked = self.cluster.revoke(&self.root, self.target(node)).unwrap();
                assert_eq!(revoked.found, self.is_valid(node));
                self.nodes[node].revoked = true;
            }
            Step::RevokeOrphan(number) => {
                let Some(node) = self.pick(number).filter(|&n| !self.nodes[n].replaced) else {
                    return;
                };
                let result = self.cluster.revoke_orphan(&self.root, self.target(node));
                if !self.is_valid(node) {
                    return assert_eq!(reason(result), "TOKEN_NOT_FOUND");
                }
                if self.nodes[node].batch {
                    return assert_eq!(reason(result), "BATCH_TOKEN");
                }
                result.unwrap();
                self.nodes[node].revoked = true;
                // Only unrevoked service tokens become orphans. Batch tokens terminate with their
                // parent.
                for child in 0..self.nodes.len() {
                    let is_child = self.nodes[child].parent == Some(node);
                    if is_child && !self.nodes[child].revoked && !self.nodes[child].batch {
                        self.nodes[child].parent = None;
                    }
                }
            }
            Step::Renew {
                node,
                minutes: count,
            } => {
                let Some(node) = self.pick(node).filter(|&n| !self.nodes[n].replaced) else {
                    return;
                };
                let increment = TtlRequest::from(minutes(count));
                let renewed = self.cluster.renew(&self.root, self.target(node), increment);
                let expected = match (self.is_valid(node), self.nodes[node].expires) {
                    (false, _) => "TOKEN_NOT_FOUND",
                    (true, _) if self.nodes[node].batch => "BATCH_TOKEN",
                    (true, None) => "NOT_RENEWABLE",
                    (true, Some(_)) if self.nodes[node].has_role && self.role.is_none() => {
                        "NO_SUCH_ROLE"
                    }
                    (true, Some(_)) => "OK",
                };
                if let Ok(renewed) = &renewed {
                    let period = self.role.as_ref().and_then(|role| role.period);
                    let granted_minutes = period
                        .filter(|_| self.nodes[node].has_role)
                        .unwrap_or(count);
                    let end = self.cluster.now.saturating_add(minutes(granted_minutes));
                    assert_eq!(renewed.info.expiry.at(), Some(end));
                    self.nodes[node].expires = Some(end);
                }
                assert_eq!(reason(renewed), expected);
            }
            Step::Wait { minutes: count } => {
                self.cluster.now = self.cluster.now.saturating_add(minutes(count))
            }
            Step::Expire { limit } => {
                self.cluster.expire(limit);
            }
            Step::CleanUp { steps } => {
                let mut cursors = BTreeMap::new();
                for _ in 0..steps {
                    self.cluster.clean_up_some(&mut cursors);
                }
            }
            Step::SweepOrphanMarkers => {
                for hash in self
                    .cluster
                    .revocations
                    .markers()
                    .copied()
                    .collect::<Vec<_>>()
                {
                    self.cluster.sweep(&hash);
                }
            }
        }
    }

    fn write_role(&mut self, orphan: bool, batch: bool, period: Option<u64>) {
        use crate::state::RoleTokenType::{Batch, DefaultService};
        let change = RoleChange {
            orphan: Some(orphan),
            token_type: Some(if batch { Batch } else { DefaultService }),
            period: Some(period.map(minutes)),
            ..RoleChange::default()
        };
        self.cluster.write_role(&self.root, change).unwrap();
        self.role = Some(Role {
            orphan,
            batch,
            period,
        });
    }

    fn create_with_role(&mut self, number: usize, count: u64) {
        let parent = self.pick(number).filter(|_| !number.is_multiple_of(4));
        if parent.is_some_and(|node| self.nodes[node].replaced) {
            return;
        }
        let caller = parent.map_or(self.root.clone(), |node| self.nodes[node].id.clone());
        let request = CreateRequest {
            policies: policies(&["default"]),
            ttl: TtlRequest::from(minutes(count)),
            ..CreateRequest::default()
        };
        let created = self.cluster.create_with_ci_role(&caller, request);
        let expected = match (parent, &self.role) {
            (Some(node), _) if !self.usable(node) => "INVALID_TOKEN",
            // The `default` policy does not allow the role's path.
            (Some(node), _) if self.nodes[node].default_only => "PERMISSION_DENIED",
            (_, None) => "NO_SUCH_ROLE",
            _ => "OK",
        };
        let (Ok(created), Some(role)) = (&created, &self.role) else {
            match created.as_ref().map_err(TokenError::reason) {
                Err("TOKEN_TREE_TOO_DEEP") => {}
                Err(reason) => assert_eq!(reason, expected),
                Ok(_) => panic!("created a token with a role that does not exist"),
            }
            return;
        };
        assert_eq!(expected, "OK");
        let end = self
            .cluster
            .now
            .saturating_add(minutes(role.period.unwrap_or(count)));
        assert_eq!(created.info.expiry.at(), Some(end));
        let (orphan, batch) = (role.orphan, role.batch);
        let (id, expiry) = (created.id.clone(), created.info.expiry);
        let node = self.push(id, parent.filter(|_| !orphan), expiry);
        (node.has_role, node.default_only, node.batch) = (true, true, batch);
        node.path = ROLE_PATH;
    }

    fn create(
        &mut self,
        number: usize,
        under_newest: bool,
        no_parent: bool,
        cidr_bound: bool,
        ttl: Option<u64>,
    ) {
        let last = self.nodes.len().checked_sub(1);
        let parent = if under_newest {
            last
        } else {
            self.pick(number)
        };
        // Sometimes create the token directly under root.
        let parent = parent.filter(|_| !number.is_multiple_of(16));
        let caller = parent.map_or(self.root.clone(), |node| self.nodes[node].id.clone());
        let request = CreateRequest {
            no_parent,
            ttl: ttl.map_or(TtlRequest::Default, |count| {
                TtlRequest::from(minutes(count))
            }),
            bound_cidrs: cidrs(if cidr_bound { &["10.0.0.0/8"] } else { &[] }),
            ..CreateRequest::default()
        };
        if parent.is_some_and(|node| self.nodes[node].replaced) {
            return;
        }
        let created = self.cluster.create(&caller, request);
        let Some(node) = parent else {
            let (expiry, id) = created
                .map(|created| (created.info.expiry, created.id))
                .unwrap();
            self.push(id, None, expiry).cidr_bound = cidr_bound;
            return;
        };
        let Node {
            batch,
            default_only,
            expires,
            cidr_bound: inherited,
            ..
        } = self.nodes[node];
        let expected = match (self.usable(node), ttl) {
            (false, _) => "INVALID_TOKEN",
            (true, _) if default_only && no_parent => "SUDO_REQUIRED",
            (true, _) if batch => "BATCH_PARENT",
            (true, None) if expires.is_some() && !default_only => "EXPIRING_ROOT_PARENT",
            _ => "OK",
        };
        match created {
            Ok(created) => {
                assert_eq!(expected, "OK");
                let parent = (!no_parent).then_some(node);
                let child = self.push(created.id, parent, created.info.expiry);
                // A parent with `sudo` does not pass its bound CIDRs on to the child.
                (child.default_only, child.cidr_bound) =
                    (default_only, cidr_bound || (default_only && inherited));
            }
            Err(error) if error.reason() == "TOKEN_TREE_TOO_DEEP" => {}
            Err(error) => assert_eq!(error.reason(), expected),
        }
    }

    fn create_batch(&mut self, number: usize, orphan: bool, count: u64) {
        let parent = self.pick(number).filter(|_| !number.is_multiple_of(8));
        if parent.is_some_and(|node| self.nodes[node].replaced || self.nodes[node].batch) {
            return;
        }
        let caller = parent.map_or(self.root.clone(), |node| self.nodes[node].id.clone());
        let request = CreateRequest {
            policies: policies(&["default"]),
            ttl: TtlRequest::from(minutes(count)),
            token_type: Some(TokenType::Batch),
            ..CreateRequest::default()
        };
        let path = if orphan {
            CreatePath::Orphan
        } else {
            CreatePath::Child
        };
        let before = self.cluster.counts();
        let created = self.cluster.create_at(&caller, path, request);
        assert_eq!(
            self.cluster.counts(),
            before,
            "creating a batch token wrote rows"
        );
        if parent.is_some_and(|node| !self.usable(node)) {
            return assert_eq!(reason(created), "INVALID_TOKEN");
        }
        let default_only = parent.is_some_and(|node| self.nodes[node].default_only);
        if default_only && orphan {
            return assert_eq!(reason(created), "PERMISSION_DENIED");
        }
        let cidr_bound = parent.is_some_and(|node| default_only && self.nodes[node].cidr_bound);
        let created = created.unwrap();
        let node = self.push(created.id, parent.filter(|_| !orphan), created.info.expiry);
        (node.batch, node.default_only, node.cidr_bound) = (true, true, cidr_bound);
        node.path = PATHS[usize::from(orphan)];
    }

    /// Creates a child of root with one of a few custom IDs, so that IDs are reused after their
    /// tokens terminate.
    fn create_custom_id(&mut self, name: u8, count: u64) {
        let id = TokenId::custom(&format!("chosen-{name}")).unwrap();
        let ttl = TtlRequest::from(minutes(count));
        let request = CreateRequest {
            id: Some(id.clone()),
            ttl,
            ..CreateRequest::default()
        };
        match self.cluster.create(&self.root, request) {
            Ok(created) => {
                for node in self.nodes.iter_mut().filter(|node| node.id == id) {
                    node.replaced = true;
                }
                let replaced = (0..self.nodes.len()).filter(|&n| self.nodes[n].replaced);
                assert!(
                    replaced.into_iter().all(|node| !self.is_valid(node)),
                    "a valid token's ID was reused"
                );
                self.push(id, None, created.info.expiry);
            }
            Err(error) => {
                let mut nodes = self.nodes.iter().enumerate();
                let is_taken =
                    nodes.any(|(n, node)| node.id == id && !node.replaced && self.is_valid(n));
                let expected = if is_taken {
                    "INVALID_ARGUMENT"
                } else {
                    "TOKEN_CLEANUP_PENDING"
                };
                assert_eq!(error.reason(), expected);
            }
        }
    }

    fn push(&mut self, id: TokenId, parent: Option<usize>, expiry: Expiry) -> &mut Node {
        let depth = parent.map_or(1, |parent| self.nodes[parent].depth + 1);
        let expires = expiry.at();
        self.nodes.push(Node {
            id,
            parent,
            depth,
            expires,
            revoked: false,
            replaced: false,
            batch: false,
            has_role: false,
            default_only: false,
            cidr_bound: false,
            path: PATHS[0],
            entity: parent.and_then(|parent| self.entity_of(parent)),
        });
        self.nodes.last_mut().unwrap()
    }

    fn check(&self) {
        for (n, node) in self
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| !node.replaced)
        {
            assert_eq!(
                self.cluster.is_valid(&node.id),
                self.usable(n),
                "node {n} at depth {}",
                node.depth
            );
        }
    }

    /// Checks that after full cleanup exactly the valid tokens are stored.
    fn check_after_cleanup(&mut self) {
        self.cluster.run_all_cleanup();
        self.check();
        let stored = |&n: &usize| self.is_valid(n) && !self.nodes[n].batch;
        let valid: Vec<_> = (0..self.nodes.len()).filter(stored).collect();
        let expiring = valid
            .iter()
            .filter(|&&n| self.nodes[n].expires.is_some())
            .count();
        let [tokens, accessors, children, due] = self.cluster.counts();
        assert_eq!(
            (tokens, accessors, due),
            (valid.len() + 1, valid.len() + 1, expiring)
        );
        assert!(children <= valid.len());
        assert_eq!(self.cluster.revocations.tombstones().count(), 0);
        assert_eq!(self.cluster.list_all(&self.root, 10).len(), tokens);
        assert_eq!(self.cluster.rows::<TokenLeases>().len(), tokens);
    }
}

proptest! {
    #![proptest_config(cases(100))]

    /// Guarantee G8 in `GUARANTEES.md`: revocation is complete, and affects neither orphans,
    /// siblings nor any other token. Covers batch tokens, tokens of a changing role, CIDR-bound
    /// tokens and revocation by source path and by entity (G59).
    #[test]
    fn tokens_live_exactly_as_the_model_says(
        seed: u64,
        steps in prop::collection::vec(step(), 1..160),
    ) {
        let mut model = Model::new(seed);
        for step in &steps {
            model.run(step);
            model.check();
        }
        model.check_after_cleanup();
        // Once everything has expired, only non-expiring tokens remain.
        model.cluster.wait("200000h");
        model.check_after_cleanup();
        prop_assert_eq!(model.cluster.revoked_paths().len(), 0);
        prop_assert_eq!(model.cluster.rows::<EntityTombstones>().len(), 0);
    }
}

/// Checks the model on a chain of 50 tokens, with revoke-orphan and revocation at various depths.
#[test]
fn revocation_is_correct_in_a_chain_of_fifty() {
    for level in [0, 1, 24, 48, 49] {
        for orphan_at in [None, Some(0), Some(10), Some(30), Some(49)] {
            let mut model = Model::new(level as u64);
            for _ in 0..50 {
                model.run(&Step::Create {
                    node: 1,
                    under_newest: true,
                    orphan: false,
                    cidr_bound: false,
                    minutes: None,
                });
            }
            assert_eq!(model.nodes.last().map(|node| node.depth), Some(50));
            if let Some(orphan_at) = orphan_at {
                model.run(&Step::RevokeOrphan(orphan_at));
                model.check();
            }
            model.run(&Step::Revoke(level));
            model.check();
            model.check_after_cleanup();
        }
    }
}
