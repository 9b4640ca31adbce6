//! Finds the access that a new namespace gives to the rules that reach it, even to unchanged ones.

use std::collections::BTreeSet;

use tenure_core::policy::{self, Acl, Difference, DifferenceKind, Permissions};

use super::{
    Effect,
    compare::Comparison,
    descendants::reached,
    engine::{Engine, Resolved},
    report::{Line, Lines},
    token::Token,
    world::World,
};
use crate::model::address::Address;

/// The children that the last world of a comparison has, and the first one lacks.
#[derive(Default)]
pub(super) struct NewNamespaces {
    pub paths: BTreeSet<String>,
    /// The policies that may grant something in one of them.
    policies: BTreeSet<String>,
}

impl NewNamespaces {
    pub fn new(engine: &Engine<'_>, worlds: &[&World<'_>]) -> Self {
        let [first, .., last] = worlds else {
            return Self::default();
        };

        let paths = &last.new_namespaces - &first.new_namespaces;
        let heads = Vec::from_iter(paths.iter().map(|path| path.to_lowercase()));
        let policies = engine
            .all_policies(last)
            .into_iter()
            .filter(|(_, parsed)| parsed.grants && heads.iter().any(|head| parsed.overlaps(head)))
            .map(|(name, _)| name.to_owned())
            .collect();

        Self { paths, policies }
    }

    /// Returns whether the last world's token may have access in a new namespace.
    pub fn affects(&self, tokens: &[Resolved]) -> bool {
        tokens.last().is_some_and(|token| {
            token
                .policies
                .keys()
                .any(|name| self.policies.contains(name))
        })
    }
}

impl Comparison<'_> {
    /// Returns the differences between the worlds' ACLs. A world allows nothing in a namespace that
    /// it lacks.
    pub fn differences(&self, acls: &[Acl], label: &str) -> Vec<Difference> {
        let created = &self.new_namespaces.paths;
        let mut differences = self.engine.differences(acls, label);
        if created.is_empty() {
            return differences;
        }

        differences.retain(|difference| {
            let first = difference.pattern.split_inclusive('/').next();
            difference.kind != DifferenceKind::Loses
                || first.is_none_or(|one| !created.contains(one))
        });

        let rules = acls
            .last()
            .and_then(Acl::effective_rules)
            .unwrap_or_default();
        let namespaces: BTreeSet<&String> = rules
            .iter()
            .flat_map(|rule| reached(&rule.path, created))
            .map(|(path, _)| path)
            .collect();

        for namespace in namespaces {
            if self.engine.spend(rules.len()) {
                differences.extend(self.gains_in(namespace, acls));
            }
        }

        differences
    }

    fn gains_in(&self, namespace: &str, acls: &[Acl]) -> Vec<Difference> {
        let Some((new, old)) = acls.split_last() else {
            return Vec::new();
        };

        let pattern = format!("{namespace}*");
        let mut paths = self.engine.examples(&pattern, acls);
        paths.retain(|path| path != namespace);

        // This rule narrows each reported pattern to the namespace.
        let mut nothing = Permissions::default();
        nothing.rule = Some(pattern);

        let mut gains = policy::differences(&paths, |path| {
            let allowed = old
                .iter()
                .zip(&self.worlds)
                .filter(|(_, world)| world.new_namespaces.contains(namespace))
                .map(|(acl, _)| self.engine.permissions(acl, path))
                .fold(nothing.clone(), Permissions::union);

            [allowed, self.engine.permissions(new, path)]
        });

        gains.retain(|difference| difference.kind != DifferenceKind::Loses);
        gains
    }

    /// Adds the rules that reach a new namespace, whether or not anyone is known to have them.
    pub fn add_reaching_rules(&self, lines: &mut Lines) {
        let created = &self.new_namespaces;

        for name in &created.policies {
            let mut gains = self.gains(&vec![Some(Token::with_policy(name)); 2], name, false);
            gains.retain(|line| {
                line.pattern()
                    .is_some_and(|one| !reached(one, &created.paths).is_empty())
            });

            lines.insert(
                format!("any token that has the policy {name:?}"),
                BTreeSet::from_iter(gains),
            );
        }

        let parent = &self.engine.snapshot.namespace;
        if parent.is_empty() {
            return;
        }

        let text = format!("may be reached by rules in the ancestors of {parent} (not modelled)");
        for path in &created.paths {
            let label = Address::namespace(path.trim_end_matches('/')).to_string();
            lines.insert(label, BTreeSet::from([Line::new(Effect::Unknown, &text)]));
        }
    }
}
