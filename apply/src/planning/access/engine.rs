//! Parses policies, compiles tokens and compares their ACLs, within a limit on the total work.

use std::{
    borrow::Cow,
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    ptr,
    rc::Rc,
};

use tenure_core::{
    policy::{self, Acl, Difference, Identity, NameRoute, PathClasses, Permissions, Policy},
    state::TemplateOptions,
    types::{PolicyName, UnixMillis},
};

use super::{
    descendants::Descendants,
    principals::Principal,
    token::{self, Issuer, Token},
    world::World,
};
use crate::{
    limits::{ACCESS_STEPS_MAX, COMPARISON_STEPS_MAX},
    model::{
        name_routes::name_routes,
        names::{Names, sample_id},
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

/// How a token uses one of its policies.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Usage {
    /// The values of the policy's variables.
    pub values: Vec<Option<String>>,
    /// The values with which it grants, or `None` if it only restricts the token.
    granting: Option<Vec<Option<String>>>,
}

/// The names of a token's policies, each with its usage. Within one world, it determines the ACL.
pub(super) type AclKey = Vec<(String, Usage)>;

/// A token's policies in one world. A disabled token has none.
#[derive(Default)]
pub(super) struct Resolved {
    /// Each policy that exists.
    pub policies: BTreeMap<String, (Rc<Parsed>, Usage)>,
    identity: Identity,
    /// The identity without the groups that only restrict, if it has any.
    granting_identity: Option<Identity>,
}

impl Resolved {
    pub fn acl_key(&self) -> AclKey {
        self.policies
            .iter()
            .map(|(name, (_, usage))| (name.clone(), usage.clone()))
            .collect()
    }

    /// Returns the policies of both tokens that do not have the same rules in the other one.
    pub fn changed<'r>(&'r self, other: &'r Self) -> impl Iterator<Item = &'r Rc<Parsed>> {
        [(self, other), (other, self)]
            .into_iter()
            .flat_map(|(one, other)| {
                one.policies.iter().filter_map(|(name, (parsed, usage))| {
                    let same = other.policies.get(name);
                    let is_same =
                        same.is_some_and(|same| Rc::ptr_eq(parsed, &same.0) && *usage == same.1);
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
    pub(super) descendants: Descendants<'a>,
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

        let routes = name_routes("", &after.auth_mounts());
        let descendants = Descendants::new(snapshot, &after.new_namespaces);

        Self {
            snapshot,
            changes,
            before,
            after,
            names,
            routes,
            descendants,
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
        let granting_identity = (!token.restricting_groups.is_empty()).then(|| {
            let mut granting = identity.clone();
            granting
                .groups
                .retain(|group| !token.restricting_groups.contains(&group.id));
            granting
        });

        let policies = policies.into_iter().map(|(name, parsed)| {
            let fill = |identity| {
                let variables = parsed.variables.iter();
                Vec::from_iter(variables.map(|variable| token::value(identity, variable)))
            };

            let values = fill(&identity);
            let granting = token.is_granted(name).then(|| {
                granting_identity
                    .as_ref()
                    .map_or_else(|| values.clone(), fill)
            });
            (name.clone(), (parsed, Usage { values, granting }))
        });
        Resolved {
            policies: policies.collect(),
            identity,
            granting_identity,
        }
    }

    /// Returns `None` if the limit on the work is reached.
    pub(super) fn compile(&self, token: &Resolved, time: UnixMillis) -> Option<Acl> {
        let compile = |is_selected: fn(&Usage) -> bool, identity| {
            let selected = token
                .policies
                .values()
                .filter(|(_, usage)| is_selected(usage));
            let policies = Vec::from_iter(selected.map(|(parsed, _)| &parsed.policy));

            let rules: usize = policies.iter().map(|policy| policy.rule_count()).sum();
            self.spend(1 + rules * STEPS_PER_RULE)
                .then(|| Acl::compile(&policies, Some(identity), time))
        };

        let all = compile(|_| true, &token.identity)?;
        let mut usages = token.policies.values().map(|(_, usage)| usage);
        if usages.all(|usage| usage.granting.as_ref() == Some(&usage.values)) {
            return Some(all);
        }

        let identity = token.granting_identity.as_ref().unwrap_or(&token.identity);
        Some(compile(|usage| usage.granting.is_some(), identity)?.bounded_by(all))
    }

    pub(super) fn permissions(&self, acl: &Acl, path: &str) -> Permissions {
        let inner = self.descendants.routes_for_path(path);
        acl.permissions(path, inner.as_ref().unwrap_or(&self.routes))
    }

    /// Returns this namespace's routes, and those of descendants that matter to the ACLs or `pattern`.
    fn routes_for(&self, acls: &[Acl], pattern: Option<&str>) -> Cow<'_, [NameRoute]> {
        let mut routes = Cow::Borrowed(self.routes.as_slice());
        if self.descendants.is_empty() {
            return routes;
        }

        let rules = PathClasses::patterns(acls);
        for pattern in rules.iter().map(|(rule, _)| rule.as_str()).chain(pattern) {
            if let Some(found) = self.descendants.routes_for_pattern(pattern)
                && self.spend(found.routes.len())
            {
                routes.to_mut().extend_from_slice(&found.routes);
                self.gaps.borrow_mut().extend(found.gap.clone());
            }
        }

        routes
    }

    /// Returns how the last ACL differs from the union of the others. `label` names their holder.
    pub(super) fn differences(&self, acls: &[Acl], label: &str) -> Vec<Difference> {
        let Some((new, old)) = acls.split_last() else {
            return Vec::new();
        };

        let routes = self.routes_for(acls, None);
        let paths = self.classes(label, |steps| PathClasses::between(acls, &routes, steps));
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
        let routes = self.routes_for(acls, Some(pattern));
        self.classes(pattern, |steps| {
            PathClasses::within(pattern, acls, &routes, steps)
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
