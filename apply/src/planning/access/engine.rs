//! Parses policies, compiles tokens and compares their ACLs, within a limit on the total work.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    ptr,
    rc::Rc,
};

use tenure_backends::MountKind;
use tenure_core::{
    policy::{
        self, Acl, Difference, Identity, NameInPath, NameRoute, PathClasses, Permissions, Policy,
    },
    state::TemplateOptions,
    types::{PolicyName, UnixMillis},
};

use super::{
    principals::Principal,
    token::{self, Issuer, Token},
    world::World,
};
use crate::{
    limits::{ACCESS_STEPS_MAX, COMPARISON_STEPS_MAX},
    model::{
        address::affects_access,
        names::{Names, sample_id},
        schema::{self, Kind},
        value::{Values, text},
    },
    planning::{diff::Change, rehearse::now},
    reading::snapshot::Snapshot,
};

/// The steps that compiling one rule costs.
const STEPS_PER_RULE: usize = 4;

/// A parsed policy.
pub(super) struct Parsed {
    policy: Policy,
    pub variables: BTreeSet<String>,
    /// The text before the first wildcard or variable of each rule, in lower case.
    pub heads: BTreeSet<String>,
    /// The segments of the rules that have no variable.
    pub segments: BTreeSet<String>,
    /// Whether a rule grants anything, and whether one denies everything.
    pub grants: bool,
    pub denies: bool,
    pub options: TemplateOptions,
}

impl Parsed {
    /// Returns whether a rule may match a path that starts with `head`, which is in lower case.
    pub fn overlaps(&self, head: &str) -> bool {
        self.heads
            .iter()
            .any(|own| own.starts_with(head) || head.starts_with(own))
    }

    /// Returns whether a rule may treat a path with this template value unlike other paths.
    pub fn mentions(&self, value: &str) -> bool {
        let is_prefix = |segment: &str| {
            segment
                .strip_suffix('*')
                .is_some_and(|start| !start.is_empty() && value.starts_with(start))
        };
        value.contains(['/', '*', '+'])
            || self
                .segments
                .iter()
                .any(|segment| segment.contains(value) || is_prefix(segment))
    }
}

/// A token's policies in one world. A disabled token has none.
#[derive(Default)]
pub(super) struct Resolved {
    /// Each policy that exists, with the values of its variables.
    pub policies: BTreeMap<String, (Rc<Parsed>, Vec<Option<String>>)>,
    identity: Identity,
}

impl Resolved {
    /// Returns the policies of both tokens that do not have the same rules in the other one.
    pub fn changed<'r>(&'r self, other: &'r Self) -> impl Iterator<Item = &'r Rc<Parsed>> {
        [(self, other), (other, self)]
            .into_iter()
            .flat_map(|(one, other)| {
                one.policies.iter().filter_map(|(name, (parsed, values))| {
                    let same = other.policies.get(name);
                    let is_same =
                        same.is_some_and(|same| Rc::ptr_eq(parsed, &same.0) && *values == same.1);
                    (!is_same).then_some(parsed)
                })
            })
    }
}

/// Evaluates the worlds that some of a plan's changes lead to.
pub(crate) struct Engine<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) changes: &'a [Change],
    pub(super) before: World<'a>,
    pub(super) after: World<'a>,
    /// The IDs, including stand-ins for those of new objects.
    names: Names,
    routes: Vec<NameRoute>,
    /// By the address of the policy's values, which the snapshot or a change owns.
    parsed: RefCell<BTreeMap<*const Values, Option<Rc<Parsed>>>>,
    pub(super) now: UnixMillis,
    steps: Cell<usize>,
    /// The reasons for which the results so far are incomplete.
    gaps: RefCell<BTreeSet<String>>,
}

impl<'a> Engine<'a> {
    pub fn new(snapshot: &'a Snapshot, changes: &'a [Change]) -> Self {
        let mut names = snapshot.names.clone();
        for change in changes.iter().filter(|change| change.before.is_none()) {
            names.insert(&change.address, &sample_id(&change.address));
        }

        for stored in &snapshot.unmanaged {
            names.insert(&stored.address, &stored.id);
        }

        let before = World::new(snapshot, []);
        let after = World::new(snapshot, changes);

        let mut routes = Vec::from_iter(NameRoute::system());
        let identity = snapshot.mounts.0.get(schema::IDENTITY);
        routes.extend(
            identity
                .into_iter()
                .flat_map(|one| one.name_routes(schema::IDENTITY, false)),
        );

        let methods = after
            .objects
            .values()
            .filter(|one| one.address.kind() == Kind::Mount(MountKind::Auth));
        for method in methods {
            let Some(backend) = schema::backend(method.address, method.values) else {
                continue;
            };

            let mount = &method.address.mount;
            routes.extend(backend.name_routes(mount, after.keeps_case(mount)));
            if backend.has_case_insensitive_lockout
                || backend
                    .logins
                    .as_ref()
                    .is_some_and(|one| one.case_insensitive)
            {
                routes.push(NameRoute {
                    prefix: format!("sys/locked-users/{}/", names.id_or_sample(method.address)),
                    name: NameInPath::LOCKED_USER,
                });
            }
        }

        routes.extend(Vec::from_iter(
            routes.iter().flat_map(NameRoute::as_lease_prefix),
        ));

        Self {
            snapshot,
            changes,
            before,
            after,
            names,
            routes,
            parsed: RefCell::default(),
            now: now(),
            steps: Cell::new(ACCESS_STEPS_MAX),
            gaps: RefCell::new(snapshot.access_gaps.iter().cloned().collect()),
        }
    }

    /// Replaces the limit on the remaining work.
    pub fn limit_steps(&self, steps: usize) {
        self.steps.set(steps);
    }

    /// Subtracts from the remaining work, and returns whether that much was left.
    pub fn spend(&self, steps: usize) -> bool {
        let left = self.steps.get().checked_sub(steps);
        self.steps.set(left.unwrap_or(0));
        if left.is_none() {
            self.add_gap(
                "the configuration has too many combinations of rules and principals".to_owned(),
            );
        }
        left.is_some()
    }

    pub(super) fn add_gap(&self, reason: String) {
        self.gaps.borrow_mut().insert(reason);
    }

    /// Returns the reasons for which a report is incomplete, including those outside the root namespace.
    pub(super) fn reported_gaps(&self) -> Vec<String> {
        let mut gaps = self.gaps();
        if self.changes.is_empty()
            || self
                .changes
                .iter()
                .any(|change| affects_access(&change.address))
        {
            gaps.extend(self.snapshot.namespace_gap());
        }
        gaps
    }

    pub(super) fn gaps(&self) -> Vec<String> {
        self.gaps.borrow().iter().cloned().collect()
    }

    pub(super) fn token(&self, world: &World<'_>, principal: &Principal) -> Option<Token> {
        Issuer { world }.token(principal)
    }

    pub(super) fn policy(&self, world: &World<'_>, name: &str) -> Option<Rc<Parsed>> {
        let parsed = self.parse_once(name, world.policies.get(name)?);
        if parsed.is_none() {
            self.add_gap(format!("this version cannot parse the policy {name:?}"));
        }
        parsed
    }

    /// Returns the policies that can be parsed. The others are a gap only if a token has them.
    pub(super) fn all_policies<'w>(&self, world: &World<'w>) -> Vec<(&'w str, Rc<Parsed>)> {
        world
            .policies
            .iter()
            .filter_map(|(name, values)| Some((*name, self.parse_once(name, values)?)))
            .collect()
    }

    fn parse_once(&self, name: &str, values: &Values) -> Option<Rc<Parsed>> {
        self.parsed
            .borrow_mut()
            .entry(ptr::from_ref(values))
            .or_insert_with(|| self.parse(name, values))
            .clone()
    }

    fn parse(&self, name: &str, values: &Values) -> Option<Rc<Parsed>> {
        let source = self.names.with_ids(values.get("policy").map_or("", text));
        let options = TemplateOptions {
            allow_slashes: values.contains_key("allow_slashes_in_identity_templates"),
            allow_wildcards: values.contains_key("allow_wildcards_in_identity_templates"),
        };
        let policy = policy::parse(&source)
            .ok()?
            .named(PolicyName::parse(name).ok()?);
        let policy = policy.with_template_options(options);

        let variables = policy.variables();
        let identity = Token::default().identity_for(variables.iter());
        let rules = Acl::compile(&[&policy], Some(&identity), self.now).effective_rules()?;

        let head = |path: &str| {
            path.split(['+', '*', '<'])
                .next()
                .unwrap_or_default()
                .to_lowercase()
        };
        let denials = rules
            .iter()
            .filter(|rule| rule.capabilities == ["deny"])
            .count();

        Some(Rc::new(Parsed {
            heads: rules.iter().map(|rule| head(&rule.path)).collect(),
            segments: rules
                .iter()
                .flat_map(|rule| rule.path.split('/'))
                .filter(|segment| !segment.contains('<'))
                .map(str::to_owned)
                .collect(),
            grants: denials < rules.len(),
            denies: denials > 0,
            policy,
            variables,
            options,
        }))
    }

    pub(super) fn resolve(&self, world: &World<'_>, token: &Token) -> Resolved {
        let policies: Vec<_> = token
            .policies
            .keys()
            .filter(|_| !token.is_disabled)
            .filter_map(|name| Some((name, self.policy(world, name)?)))
            .collect();
        let identity =
            token.identity_for(policies.iter().flat_map(|(_, parsed)| &parsed.variables));
        let policies = policies.into_iter().map(|(name, parsed)| {
            let values = parsed
                .variables
                .iter()
                .map(|variable| token::value(&identity, variable))
                .collect();
            (name.clone(), (parsed, values))
        });
        Resolved {
            policies: policies.collect(),
            identity,
        }
    }

    /// Returns `None` if the limit on the work is reached.
    pub(super) fn compile(&self, token: &Resolved, time: UnixMillis) -> Option<Acl> {
        let policies: Vec<_> = token
            .policies
            .values()
            .map(|(parsed, _)| &parsed.policy)
            .collect();
        let rules: usize = policies.iter().map(|policy| policy.rule_count()).sum();
        self.spend(1 + rules * STEPS_PER_RULE)
            .then(|| Acl::compile(&policies, Some(&token.identity), time))
    }

    pub(super) fn permissions(&self, acl: &Acl, path: &str) -> Permissions {
        acl.permissions(path, &self.routes)
    }

    /// Returns how the last ACL differs from the union of the others. `label` names their holder.
    pub(super) fn differences(&self, acls: &[Acl], label: &str) -> Vec<Difference> {
        let Some((new, old)) = acls.split_last() else {
            return Vec::new();
        };

        let paths = self.classes(label, |steps| {
            PathClasses::between(acls, &self.routes, steps)
        });
        policy::differences(&paths, |path| {
            let old = old.iter().map(|acl| self.permissions(acl, path));
            [
                old.reduce(Permissions::union).unwrap_or_default(),
                self.permissions(new, path),
            ]
        })
    }

    /// Returns an example of each class into which the ACLs divide the paths of a pattern.
    pub(super) fn examples(&self, pattern: &str, acls: &[Acl]) -> Vec<String> {
        self.classes(pattern, |steps| {
            PathClasses::within(pattern, acls, &self.routes, steps)
        })
    }

    fn classes(&self, label: &str, search: impl FnOnce(&mut usize) -> PathClasses) -> Vec<String> {
        let allowed = COMPARISON_STEPS_MAX.min(self.steps.get());
        let mut steps = allowed;
        let classes = search(&mut steps);
        if !classes.is_complete && allowed == COMPARISON_STEPS_MAX {
            self.add_gap(format!("the rules of {label} overlap in too many ways"));
        }

        self.spend(allowed - steps);
        if !classes.is_complete && allowed < COMPARISON_STEPS_MAX {
            self.spend(usize::MAX);
        }

        classes.paths
    }

    /// Returns a path or a pattern with names in place of the IDs in its variables.
    pub(super) fn display(&self, path: &str) -> String {
        let mut path = path.to_owned();
        self.names.name_templates(&mut path);
        path
    }
}
