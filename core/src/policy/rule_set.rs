//! The merged and indexed rules of several policies.

use std::collections::BTreeMap;

use super::acl::Acl;
use super::capability::Capability;
use super::index::HeadIndex;
use super::names::NameInPath;
use super::pattern::Pattern;
use super::rule::{Grant, Policy, Rule};
use super::template::{Filled, Identity};
use crate::cache::HeapSize;
use crate::types::{PolicyName, UnixMillis};

/// All rules on one path pattern, merged.
pub(super) struct MergedRule {
    pub pattern: Pattern,
    pub grant: Grant,
    /// The policies that contain the rule, as indexes into its rule set's `names`.
    policies: Vec<usize>,
}

/// A rule whose template value is present but cannot be used. It grants nothing, and denies each
/// path on which skipping it could widen access.
pub(super) struct RejectedRule {
    /// A `deny` rule on the paths that the rule could be meant for.
    pub denial: MergedRule,
    /// The grant that the policy specifies.
    pub intended: Grant,
}

impl RejectedRule {
    fn new(pattern: Pattern, intended: &Grant, policy: Option<usize>) -> Self {
        let grant = Grant {
            capabilities: [Capability::Deny].into_iter().collect(),
            ..Grant::default()
        };
        Self {
            denial: MergedRule {
                pattern,
                grant,
                policies: policy.into_iter().collect(),
            },
            intended: intended.clone(),
        }
    }
}

/// The rules of some policies, with an index from paths to rules.
pub(super) struct RuleSet {
    /// Sorted by pattern.
    pub rules: Vec<MergedRule>,
    /// The rules that the identity cannot fill. They are not in `rules`.
    pub rejected: Vec<RejectedRule>,
    /// The indexes of the rules without wildcards, sorted by path.
    exact: Vec<usize>,
    wildcards: HeadIndex,
    /// The indexes of the rules whose pattern has a capital letter.
    with_capitals: Vec<usize>,
    /// The names of the source policies. Unnamed policies are omitted.
    pub names: Vec<PolicyName>,
    /// The earliest expiry time of any rule, after which the set must be compiled again.
    pub(super) expires: Option<UnixMillis>,
    /// Whether any rule has parameter constraints.
    pub constrains_parameters: bool,
}

impl RuleSet {
    /// Merges the rules of `policies`; see [`super::Acl::compile`].
    pub fn compile(policies: &[&Policy], identity: Option<&Identity>, now: UnixMillis) -> Self {
        let mut merged: BTreeMap<Pattern, (Grant, Vec<usize>)> = BTreeMap::new();
        let mut names = Vec::new();
        let mut rejected = Vec::new();
        let is_unexpired = |rule: &&Rule| rule.expires.is_none_or(|end| now < end);

        for policy in policies {
            let policy_index = policy.name.as_ref().map(|_| names.len());
            names.extend(policy.name.clone());
            for rule in policy.rules.iter().filter(is_unexpired) {
                let pattern = match rule.path.fill(identity, policy.templates) {
                    Filled::Pattern(pattern) => pattern,
                    Filled::Absent => continue,
                    // With constraints, such a rule can no longer be written.
                    Filled::Unknown(_) if !rule.grant.has_restrictions() => continue,
                    Filled::Unmatchable(_) if rule.grant.only_grants() => continue,
                    Filled::Rejected(pattern)
                    | Filled::Unmatchable(pattern)
                    | Filled::Unknown(pattern) => {
                        rejected.push(RejectedRule::new(pattern, &rule.grant, policy_index));
                        continue;
                    }
                };

                let (_, sources) = merged
                    .entry(pattern)
                    .and_modify(|(grant, _)| grant.merge(&rule.grant))
                    .or_insert_with(|| (rule.grant.clone(), Vec::new()));
                sources.extend(
                    policy_index.filter(|policy_index| sources.last() != Some(policy_index)),
                );
            }
        }

        let rules = merged
            .into_iter()
            .map(|(pattern, (grant, policies))| MergedRule {
                pattern,
                grant,
                policies,
            });
        let expiry_times = policies
            .iter()
            .flat_map(|policy| &policy.rules)
            .filter(is_unexpired)
            .filter_map(|rule| rule.expires);

        Self {
            expires: expiry_times.min(),
            ..Self::index(rules.collect(), rejected, names)
        }
    }

    /// Merges some rules of `acl` under their normalized patterns, and adds its rejected rules.
    /// `select` returns those rules for each of the ACL's sets.
    pub fn normalized<'a>(
        acl: &'a Acl,
        name: NameInPath,
        select: impl Fn(&'a Self) -> Vec<(Pattern, &'a MergedRule)>,
    ) -> Self {
        let mut merged: BTreeMap<Pattern, MergedRule> = BTreeMap::new();
        let mut rejected = Vec::new();
        let mut names = Vec::new();

        for set in acl.rule_sets() {
            let offset = names.len();
            names.extend_from_slice(&set.names);

            for (pattern, rule) in select(set) {
                let same = merged
                    .entry(pattern.clone())
                    .and_modify(|same| same.grant.merge(&rule.grant))
                    .or_insert_with(|| MergedRule {
                        pattern,
                        grant: rule.grant.clone(),
                        policies: Vec::new(),
                    });
                same.policies
                    .extend(rule.policies.iter().map(|index| offset + index));
            }

            for RejectedRule { denial, intended } in &set.rejected {
                let policy = denial.policies.first().map(|index| offset + index);
                let patterns = denial.pattern.normalized(name);
                rejected
                    .extend(patterns.map(|pattern| RejectedRule::new(pattern, intended, policy)));
            }
        }

        Self::index(merged.into_values().collect(), rejected, names)
    }

    /// Indexes rules that are sorted by pattern.
    fn index(
        mut rules: Vec<MergedRule>,
        rejected: Vec<RejectedRule>,
        names: Vec<PolicyName>,
    ) -> Self {
        rules.shrink_to_fit();

        let patterns = rules.iter().map(|rule| &rule.pattern).zip(0..);
        let with_capitals = patterns
            .clone()
            .filter(|(pattern, _)| pattern.has_capitals());
        let (exact, wildcards): (Vec<_>, _) = patterns.partition(|(pattern, _)| pattern.is_exact());
        Self {
            // Patterns sort by their text first.
            exact: exact.into_iter().map(|(_, index)| index).collect(),
            wildcards: HeadIndex::new(wildcards),
            with_capitals: with_capitals.map(|(_, index)| index).collect(),
            names,
            expires: None,
            constrains_parameters: rules.iter().any(|rule| !rule.grant.constraints.is_empty()),
            rules,
            rejected,
        }
    }

    /// Returns the rules whose pattern has a capital letter.
    pub fn with_capitals(&self) -> impl Iterator<Item = &MergedRule> {
        self.with_capitals
            .iter()
            .filter_map(|index| self.rules.get(*index))
    }

    /// Returns whether no rule has expired since the set was compiled.
    pub fn is_current(&self, now: UnixMillis) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }

    /// Returns the rule with exactly this pattern.
    pub fn with_pattern(&self, pattern: &Pattern) -> Option<&MergedRule> {
        let found = self
            .rules
            .binary_search_by(|rule| rule.pattern.cmp(pattern));
        self.rules.get(found.ok()?)
    }

    /// Returns the names of the policies that have a rule with this pattern.
    pub fn sources(&self, pattern: &Pattern) -> impl Iterator<Item = &PolicyName> {
        self.policies_of(self.with_pattern(pattern))
    }

    /// Returns the names of the policies that contain `rule`, which belongs to this set.
    pub fn policies_of<'s>(
        &'s self,
        rule: Option<&'s MergedRule>,
    ) -> impl Iterator<Item = &'s PolicyName> {
        rule.into_iter()
            .flat_map(|rule| &rule.policies)
            .filter_map(|index| self.names.get(*index))
    }

    /// Returns the rule without wildcards for `path`.
    pub fn exact(&self, path: &str) -> Option<&MergedRule> {
        self.exact_from(path)
            .next()
            .filter(|rule| rule.pattern.head() == path)
    }

    /// Returns the rules without wildcards whose path starts with `prefix`.
    pub fn exact_under(&self, prefix: &str) -> impl Iterator<Item = &MergedRule> {
        self.exact_from(prefix)
            .take_while(move |rule| rule.pattern.head().starts_with(prefix))
    }

    /// Returns the rules without wildcards whose path is not less than `path`, in order.
    fn exact_from(&self, path: &str) -> impl Iterator<Item = &MergedRule> + use<'_> {
        let rule = |index: &usize| self.rules.get(*index);
        let is_before = |index: &usize| rule(index).is_some_and(|rule| rule.pattern.head() < path);
        let start = self.exact.partition_point(is_before);
        self.exact.iter().skip(start).filter_map(rule)
    }

    /// Returns the highest-precedence wildcard rule that matches `path`.
    pub fn wildcard(&self, path: &str) -> Option<&MergedRule> {
        self.rules.get(self.wildcards.find(path)?)
    }

    /// Returns the wildcard rules that may match at or under `prefix`, each with sample paths that
    /// it matches there. `prefix` must end in a slash.
    pub fn wildcards_under<'s>(
        &'s self,
        prefix: &'s str,
    ) -> impl Iterator<Item = (&'s MergedRule, Vec<String>)> {
        self.wildcards
            .candidates_under(prefix)
            .filter_map(|(index, paths)| Some((self.rules.get(index)?, paths)))
    }
}

impl HeapSize for RuleSet {
    fn heap_bytes(&self) -> usize {
        self.rules.heap_bytes()
            + self.rejected.heap_bytes()
            + self.exact.heap_bytes()
            + self.wildcards.heap_bytes()
            + self.with_capitals.heap_bytes()
            + self.names.heap_bytes()
    }
}

impl HeapSize for MergedRule {
    fn heap_bytes(&self) -> usize {
        self.pattern.heap_bytes() + self.grant.heap_bytes() + self.policies.heap_bytes()
    }
}

impl HeapSize for RejectedRule {
    fn heap_bytes(&self) -> usize {
        self.denial.heap_bytes() + self.intended.heap_bytes()
    }
}
