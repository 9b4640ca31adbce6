//! Describes how two ACLs differ on [classes of paths](super::PathClasses). It finds the deciding
//! rules as a request does, and never affects authorization.

use std::collections::{BTreeMap, BTreeSet};

use super::{Acl, Capability, CapabilitySet, NameRoute, rule::Grant};
use crate::types::PolicyName;

/// What an ACL allows on one path.
#[derive(Clone, Default)]
pub struct Permissions {
    /// The capabilities, `subscribe(<pattern>)` for each pattern of event types, or `root`.
    pub privileges: BTreeSet<String>,
    /// The pattern of the deciding rule.
    pub rule: Option<String>,
    /// The policies that contain the deciding rule.
    pub policies: Vec<PolicyName>,
    /// Whether the deciding rule allows no request at all.
    pub is_denied: bool,
    /// The alternatives under which the privileges apply. Each has the constraints of an ACL and of
    /// its bound, unless they are empty.
    constraints: Vec<Vec<Grant>>,
}

impl Permissions {
    /// Returns whether parameters, wrapping or list filters limit the privileges.
    pub fn is_constrained(&self) -> bool {
        !self.constraints.is_empty() && !self.constraints.iter().any(Vec::is_empty)
    }

    /// Returns whether a list omits the names that the caller cannot read.
    pub fn filters_names(&self) -> bool {
        self.constraints
            .iter()
            .flatten()
            .any(|grant| grant.requirements.list_filter.is_some())
    }

    /// Returns what either allows.
    #[must_use]
    pub fn union(mut self, other: Self) -> Self {
        self.privileges.extend(other.privileges);
        self.constraints.extend(other.constraints);
        self.is_denied &= other.is_denied;
        self.rule = self.rule.or(other.rule);
        self
    }
}

impl Acl {
    /// Returns what is allowed on a canonical path: listing if it has a trailing slash, and
    /// otherwise every other operation. `names` has the cluster's case-insensitive names.
    pub fn permissions(&self, path: &str, names: &[NameRoute]) -> Permissions {
        if self.root {
            return Permissions {
                privileges: BTreeSet::from(["root".to_owned()]),
                rule: Some("*".to_owned()),
                policies: vec![PolicyName::root()],
                ..Permissions::default()
            };
        }

        if let Some(route) = names.iter().find(|route| path.starts_with(&route.prefix)) {
            let normalized = self.normalize_name(route.name, path);
            return normalized.acl.permissions(&normalized.path, &[]);
        }

        let is_list = path.ends_with('/');
        let grants = Vec::from_iter(self.with_bound().filter_map(|acl| acl.grant(path, is_list)));
        let is_denied = grants
            .iter()
            .any(|grant| grant.capabilities.grants_nothing() || grant.requirements.needs_approval);

        // A bound's denial matters together with other policies, even where no rule grants.
        let rule = match &self.bound {
            _ if self.grant(path, is_list).is_some() => self.deciding_rule(path),
            Some(bound) if is_denied => bound.deciding_rule(path),
            _ => return Permissions::default(),
        };

        let mut privileges = self.privileges(path);
        privileges.retain(|name| match Capability::parse(name) {
            _ if is_denied => false,
            Some(Capability::Sudo) => true,
            Some(Capability::List | Capability::Scan) => is_list,
            _ => !is_list,
        });

        let mut constraints = Vec::from_iter(grants.into_iter().map(|grant| Grant {
            capabilities: CapabilitySet::EMPTY,
            event_types: BTreeSet::new(),
            ..grant.into_owned()
        }));
        constraints.retain(|grant| *grant != Grant::default());
        constraints.dedup();
        let constraints = (!privileges.is_empty()).then_some(constraints);

        Permissions {
            privileges,
            rule: rule.path,
            policies: rule.policies,
            is_denied,
            constraints: Vec::from_iter(constraints),
        }
    }
}

/// How access to a path changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DifferenceKind {
    /// Privileges are added.
    Gains,
    /// Privileges are removed.
    Loses,
    /// A denial is removed, and no rule is left. That matters together with other policies.
    NoLongerDenied,
    /// A path without a rule gets a denial.
    NewlyDenied,
    /// All constraints are removed.
    Unconstrained,
    /// The first constraints are added.
    Constrained,
    /// The constraints change in an unknown direction.
    OtherConstraints,
}

/// A difference on the paths that one pair of rules decides.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    /// A pattern that covers those paths. More specific rules can decide on parts of it. A `*` can
    /// also end an inner segment.
    pub pattern: String,
    /// How access changes.
    pub kind: DifferenceKind,
    /// The privileges that are gained or lost.
    pub privileges: BTreeSet<String>,
    /// A path that has the difference.
    pub example: String,
}

/// Returns the sorted differences between the old and the new permissions on each of `paths`.
pub fn differences(
    paths: &[String],
    evaluate: impl Fn(&str) -> [Permissions; 2],
) -> Vec<Difference> {
    let mut found = BTreeMap::new();
    for path in paths {
        let [old, new] = evaluate(path);
        for (kind, privileges) in compare(&old, &new) {
            let pattern = region([old.rule.as_deref(), new.rule.as_deref()], path);
            let key = (pattern.clone(), kind, old.rule.clone(), new.rule.clone());
            let same = found.entry(key).or_insert_with(|| Difference {
                pattern,
                kind,
                privileges: BTreeSet::new(),
                example: path.clone(),
            });

            same.privileges.extend(privileges);
            if *path == same.pattern || (same.example.ends_with('/') && !path.ends_with('/')) {
                same.example.clone_from(path);
            }
        }
    }

    let mut found: Vec<_> = found.into_values().collect();
    found.sort();
    found.dedup_by(|a, b| {
        (&a.pattern, a.kind, &a.privileges) == (&b.pattern, b.kind, &b.privileges)
    });
    found
}

fn compare(old: &Permissions, new: &Permissions) -> Vec<(DifferenceKind, BTreeSet<String>)> {
    use DifferenceKind::*;

    let mut found = Vec::new();
    for (kind, one, other) in [(Gains, new, old), (Loses, old, new)] {
        if !one.privileges.is_subset(&other.privileges) && !other.privileges.contains("root") {
            found.push((kind, &one.privileges - &other.privileges));
        }
    }

    let has_same_constraints = new
        .constraints
        .iter()
        .all(|one| old.constraints.contains(one));
    let kind = match (old.is_constrained(), new.is_constrained()) {
        _ if old.is_denied && new.rule.is_none() => NoLongerDenied,
        _ if new.is_denied && old.rule.is_none() => NewlyDenied,
        _ if has_same_constraints || old.privileges.is_disjoint(&new.privileges) => return found,
        (true, false) => Unconstrained,
        (false, _) => Constrained,
        (true, true) => OtherConstraints,
    };
    found.push((kind, BTreeSet::new()));
    found
}

/// Returns a pattern for the paths that both rules match, of which `example` is one.
fn region(rules: [Option<&str>; 2], example: &str) -> String {
    let [Some(one), Some(other)] = rules else {
        return rules[0].or(rules[1]).unwrap_or(example).to_owned();
    };
    // A list also matches a rule without the trailing slash.
    intersect(one, other)
        .or_else(|| intersect(&format!("{one}/"), other))
        .or_else(|| intersect(one, &format!("{other}/")))
        .unwrap_or_else(|| example.to_owned())
}

/// Returns a pattern that covers the paths that both patterns match, if there are any. A `*` can
/// also end an inner segment.
pub fn intersect(one: &str, other: &str) -> Option<String> {
    let [one, other] = [one, other].map(|pattern| Vec::from_iter(pattern.split('/')));
    let mut common = Vec::new();
    for (index, (&a, &b)) in one.iter().zip(&other).enumerate() {
        for (own, segment, rest, theirs) in [(&one, a, &other, b), (&other, b, &one, a)] {
            let prefix = segment.strip_suffix('*').filter(|_| index + 1 == own.len());
            match prefix {
                Some(prefix) if theirs.starts_with(prefix) => common.push(theirs),
                Some(_) if theirs == "+" => common.push(segment),
                _ => continue,
            }
            common.extend(rest.iter().skip(index + 1));
            return Some(common.join("/"));
        }

        common.push(match (a, b) {
            ("+", segment) | (segment, "+") => segment,
            _ => (a == b).then_some(a)?,
        });
    }

    (one.len() == other.len()).then(|| common.join("/"))
}
