//! A token's compiled policies: an index from paths to grants. The caller's identity is applied at
//! compile time, so evaluation does not depend on it.

use std::borrow::Cow;
use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use super::capability::{Capability, CapabilitySet, Operation};
use super::descendant::RulePath;
use super::pattern::Pattern;
use super::requirements::ListFilter;
use super::rule::{Grant, Policy};
use super::rule_set::{MergedRule, RejectedRule, RuleSet};
use super::template::Identity;
use super::underlying_list::underlying_list;
use crate::state::ReadError;
use crate::token::Context;
use crate::types::UnixMillis;
use crate::types::is_canonical_path;
use crate::types::limits::ACL_SHADOW_CHECKS_MAX;

/// The combined permissions of a token's policies. Compiled once and queried on every request.
/// Cheap to clone.
///
/// `Debug` prints only counts.
#[derive(Clone)]
pub struct Acl {
    pub(super) root: bool,
    /// The path from the namespace of the policies to that of the requests, if they differ.
    pub(super) descendant: Option<Arc<str>>,
    /// The rules, in the order of their policies. Other ACLs may share a set, so rules that have
    /// the same pattern in several sets are merged at each lookup.
    sets: Arc<[Arc<RuleSet>]>,
    /// The earliest expiry time in any set.
    expires: Option<UnixMillis>,
    /// Whether any set has a rule with parameter constraints.
    has_constraints: bool,
    /// Whether any set has a rejected rule.
    has_rejected: bool,
    /// The ACL that requests must also pass. Public methods apply it. The methods that return rules
    /// or grants do not.
    pub(super) bound: Option<Arc<Acl>>,
}

/// A pattern, with the merged grants that all of an ACL's policies have on it.
pub(super) struct MatchedRule<'a> {
    pub pattern: &'a Pattern,
    pub grant: Cow<'a, Grant>,
}

impl<'a> MatchedRule<'a> {
    /// Merges the rules that have the most specific pattern. All must match the same path.
    fn most_specific(mut rules: impl Iterator<Item = &'a MergedRule>) -> Option<Self> {
        let rank =
            |pattern: &'a Pattern| (pattern.head().len(), pattern.precedence(), Reverse(pattern));
        let new = |rule: &'a MergedRule| Self {
            pattern: &rule.pattern,
            grant: Cow::Borrowed(&rule.grant),
        };

        let mut best = new(rules.next()?);
        for rule in rules {
            match rank(&rule.pattern).cmp(&rank(best.pattern)) {
                Ordering::Greater => best = new(rule),
                Ordering::Equal => best.grant.to_mut().merge(&rule.grant),
                Ordering::Less => {}
            }
        }
        Some(best)
    }
}

/// The capabilities that an ACL grants on one path pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveRule {
    /// The path, including wildcards.
    pub path: String,
    /// Whether the path has a wildcard.
    pub is_wildcard: bool,
    /// The sorted capabilities, or `["deny"]` if nothing is granted.
    pub capabilities: Vec<&'static str>,
    /// The sorted patterns of the event types that may be received.
    pub event_types: Vec<String>,
}

impl Acl {
    /// Merges `policies` into an ACL. If they include `root`, it allows everything.
    ///
    /// `identity` fills the templates in rule paths. A rule is skipped, even a `deny` rule, if there
    /// is no identity or if one of its values is missing or empty. A rule whose value is present
    /// but cannot be used grants nothing, and denies each path on which it would restrict access.
    ///
    /// Rules that have expired by `now` are omitted. Use [`Self::is_current`] to detect later
    /// expiry.
    pub fn compile(policies: &[&Policy], identity: Option<&Identity>, now: UnixMillis) -> Self {
        let root = policies.iter().any(|policy| policy.root);
        Self::from_sets(
            vec![Arc::new(RuleSet::compile(policies, identity, now))],
            root,
        )
    }

    pub(super) fn from_sets(sets: Vec<Arc<RuleSet>>, root: bool) -> Self {
        Self {
            root,
            descendant: None,
            expires: sets.iter().filter_map(|set| set.expires).min(),
            has_constraints: sets.iter().any(|set| set.constrains_parameters),
            has_rejected: sets.iter().any(|set| !set.rejected.is_empty()),
            sets: sets.into(),
            bound: None,
        }
    }

    /// Returns whether no rule has expired since the ACL was compiled.
    pub fn is_current(&self, now: UnixMillis) -> bool {
        self.expires().is_none_or(|expires| now < expires)
    }

    /// Returns when the next rule expires.
    pub fn expires(&self) -> Option<UnixMillis> {
        self.with_bound().filter_map(|acl| acl.expires).min()
    }

    /// Returns whether the deciding rule constrains the parameters of this request. If not, the caller
    /// can skip parsing them.
    pub fn constrains_parameters(&self, path: &str, operation: Operation) -> bool {
        !self.root
            && operation.has_parameters()
            && self.with_bound().any(|acl| {
                acl.has_constraints
                    && acl
                        .grant(path, false)
                        .is_some_and(|grant| !grant.constraints.is_empty())
            })
    }

    /// Returns what `sys/capabilities` reports for a path: `["root"]`, the sorted capabilities of
    /// the deciding rule, or `["deny"]` if nothing is granted.
    ///
    /// `path` is user input. Leading slashes are dropped, and a path with a trailing slash is also
    /// looked up without it, as for a list. A non-canonical path returns `["deny"]`, because no
    /// request on it is allowed.
    pub fn capabilities(&self, path: &str) -> Vec<&'static str> {
        if self.root {
            return vec!["root"];
        }
        let path = path.trim_start_matches('/');
        if !is_canonical_path(path) {
            return vec![Capability::Deny.as_str()];
        }
        capability_names(self.granted(path, path.ends_with('/')))
    }

    /// Returns the capabilities that both this ACL and its bound grant on a path.
    pub(super) fn granted(&self, path: &str, is_list: bool) -> CapabilitySet {
        self.with_bound()
            .map(|acl| acl.grant(path, is_list))
            .map(|grant| grant.map_or(CapabilitySet::EMPTY, |grant| grant.capabilities))
            .reduce(CapabilitySet::intersection)
            .unwrap_or_default()
    }

    /// Returns the merged rules that can apply in the namespace of the requests, with their paths as
    /// the policies have them. Returns `None` if the ACL allows everything.
    ///
    /// A rule of the bound is reduced to what is granted on its whole pattern, so it is omitted if it
    /// narrows another rule on only some of its own paths without denying them.
    pub fn effective_rules(&self) -> Option<Vec<EffectiveRule>> {
        let own = self.for_own_namespace();
        let mut rules = own.reported_rules();
        for (pattern, limit) in own.bound.iter().flat_map(|bound| bound.reported_rules()) {
            let granted = rules
                .remove(pattern)
                .or_else(|| own.grant(&pattern.to_string(), false));

            if let Some(granted) = granted {
                rules.insert(pattern, Cow::Owned(granted.limited_to(&limit)));
            } else if limit.capabilities.grants_nothing() {
                rules.insert(pattern, limit);
            }
        }

        rules.retain(|pattern, _| pattern.reaches(self.descendant_path()));

        let rules = rules.into_iter().map(|(pattern, grant)| EffectiveRule {
            path: pattern.to_string(),
            is_wildcard: !pattern.is_exact(),
            capabilities: capability_names(grant.capabilities),
            event_types: grant.subscribed_types().cloned().collect(),
        });
        (!self.root).then(|| rules.collect())
    }

    /// Returns the merged rules, and a denial for each rejected rule that restricts.
    fn reported_rules(&self) -> BTreeMap<&Pattern, Cow<'_, Grant>> {
        let mut rules = self.merged_rules();
        for (_, RejectedRule { denial, intended }) in self.rejected_rules() {
            if intended.has_restrictions() {
                rules.insert(&denial.pattern, Cow::Borrowed(&denial.grant));
            }
        }
        rules
    }

    /// Returns whether the ACL allows any operation at or under `prefix`.
    ///
    /// A granting wildcard rule counts only if more specific rules do not override it on every path
    /// that it matches under `prefix`. That check is limited to [`ACL_SHADOW_CHECKS_MAX`] rules;
    /// any further granting rule is assumed to apply.
    pub fn allows_any_under(&self, prefix: &str) -> bool {
        if self.root {
            return true;
        }
        if self.bound.is_some() {
            return self.layers().all(|acl| acl.allows_any_under(prefix));
        }
        if self.descendant.is_some() {
            return self
                .for_own_namespace()
                .allows_any_under(self.rule_path(prefix).as_str());
        }

        let trimmed = prefix.trim_end_matches('/');
        let prefix = [trimmed, "/"].concat();
        let grants_anything = |rule: &MergedRule| {
            let mut same = self
                .rule_sets()
                .filter_map(|set| set.with_pattern(&rule.pattern));
            !rule.grant.capabilities.grants_nothing()
                && !same.any(|same| same.grant.capabilities.contains(Capability::Deny))
        };
        let mut exact_under_prefix = self.rule_sets().flat_map(|set| set.exact_under(&prefix));

        let is_granted = |path: &String| {
            // A list treats a trailing slash as a directory, and other operations treat it as part
            // of the path. Check both.
            let mut rules = [true, false]
                .into_iter()
                .filter_map(|list| self.grant(path, list));
            rules.any(|grant| !grant.capabilities.grants_nothing())
        };

        // Rules that grant nothing cannot make the prefix accessible, so skip them.
        let mut seen = BTreeSet::new();
        let wildcards = self
            .rule_sets()
            .flat_map(|set| set.wildcards_under(&prefix))
            .filter(|(rule, paths)| {
                !paths.is_empty() && grants_anything(rule) && seen.insert(&rule.pattern)
            });
        let mut examined = 0;
        let mut wildcards = wildcards.map(|(_, paths)| {
            examined += 1;
            examined > ACL_SHADOW_CHECKS_MAX || paths.iter().any(is_granted)
        });

        self.exact(trimmed)
            .is_some_and(|rule| !rule.grant.capabilities.grants_nothing())
            || exact_under_prefix.any(grants_anything)
            || wildcards.any(|reached| reached)
    }

    /// Returns the restrictions that the deciding rule places on listing `prefix`, if any.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn list_rules<'a>(
        &'a self,
        context: Context<'a>,
        prefix: &str,
    ) -> Result<Option<ListRules<'a>>, ReadError> {
        let prefix = [prefix.trim_end_matches('/'), "/"].concat();
        let normalized = self.normalize(context, &prefix)?;
        let grants = Vec::from_iter(
            normalized
                .acl
                .with_bound()
                .filter_map(|acl| acl.grant(&normalized.path, true)),
        );
        if self.root || grants.is_empty() {
            return Ok(None);
        }

        let underlying = underlying_list(context, &prefix)?;
        let underlying_grants = self
            .with_bound()
            .filter_map(|acl| acl.grant(underlying.as_ref()?, true));
        let page_rows = underlying_grants
            .filter_map(|grant| grant.requirements.page_rows)
            .chain(
                grants
                    .iter()
                    .filter_map(|grant| grant.requirements.page_rows),
            )
            .min();
        let filters = Vec::from_iter(
            grants
                .iter()
                .filter_map(|grant| grant.requirements.list_filter.clone()),
        );

        let is_restricted = page_rows.is_some() || !filters.is_empty();
        Ok(is_restricted.then(|| ListRules {
            acl: self,
            context,
            prefix: normalized.path.to_string(),
            page_rows,
            filters,
        }))
    }

    /// Returns whether a request without parameters is allowed. It is not if the state cannot be read.
    pub(crate) fn allows(&self, context: Context<'_>, path: &str, operation: Operation) -> bool {
        self.normalize(context, path)
            .is_ok_and(|found| found.acl.decide(&found.path, operation, None).allowed())
    }

    /// Returns the grant of the deciding rule, which is the most specific rule that matches.
    pub(super) fn grant(&self, path: &str, is_list: bool) -> Option<Cow<'_, Grant>> {
        let path = &self.rule_path(path);
        let found = self.most_specific(path, is_list);

        match self.rejected_rule(path, is_list, found.as_ref()) {
            Some((_, denial)) => Some(Cow::Borrowed(&denial.grant)),
            None => found.map(|rule| rule.grant),
        }
    }

    /// Returns the most specific rule that matches. If `is_list` is true, a path with a trailing
    /// slash also matches rules without it. Exact rules win over wildcards, and within each kind a
    /// match with the slash wins.
    pub(super) fn most_specific(
        &self,
        path: &RulePath<'_>,
        is_list: bool,
    ) -> Option<MatchedRule<'_>> {
        let path = path.as_str();
        let trimmed = path.strip_suffix('/').filter(|_| is_list);
        self.exact(path)
            .or_else(|| self.exact(trimmed?))
            .or_else(|| self.wildcard(path))
            .or_else(|| self.wildcard(trimmed?))
    }

    /// Returns the set and the denial of a rejected rule that covers `path`, unless that rule would
    /// allow everything that `found`, the most specific other rule, allows.
    pub(super) fn rejected_rule(
        &self,
        path: &RulePath<'_>,
        is_list: bool,
        found: Option<&MatchedRule<'_>>,
    ) -> Option<(&RuleSet, &MergedRule)> {
        let path = path.as_str();
        let trimmed = path.strip_suffix('/').filter(|_| is_list);
        let rejected = self.rejected_rules().find(|(_, rule)| {
            let matches = |path| rule.denial.pattern.matches(path);
            let restricts = |found: &MatchedRule<'_>| {
                // An exact rule would win over the rejected one, or be merged with it.
                if found.pattern.is_exact() && found.pattern.head() == path {
                    rule.intended.has_restrictions()
                } else {
                    rule.intended.is_narrower_than(&found.grant)
                }
            };
            found.is_none_or(restricts) && (matches(path) || trimmed.is_some_and(matches))
        });
        rejected.map(|(set, rule)| (set, &rule.denial))
    }

    fn exact(&self, path: &str) -> Option<MatchedRule<'_>> {
        MatchedRule::most_specific(self.rule_sets().filter_map(|set| set.exact(path)))
    }

    fn wildcard(&self, path: &str) -> Option<MatchedRule<'_>> {
        MatchedRule::most_specific(self.rule_sets().filter_map(|set| set.wildcard(path)))
    }

    pub(super) fn rule_sets(&self) -> impl Iterator<Item = &RuleSet> {
        self.sets.iter().map(|set| &**set)
    }

    /// Returns the rules that the identity cannot fill, each with its set.
    pub(super) fn rejected_rules(&self) -> impl Iterator<Item = (&RuleSet, &RejectedRule)> {
        self.rule_sets()
            .take_while(|_| self.has_rejected)
            .flat_map(|set| set.rejected.iter().map(move |rule| (set, rule)))
    }

    /// Returns the merged grant of each pattern.
    pub(super) fn merged_rules(&self) -> BTreeMap<&Pattern, Cow<'_, Grant>> {
        let mut merged = BTreeMap::new();

        for rule in self.rule_sets().flat_map(|set| &set.rules) {
            merged
                .entry(&rule.pattern)
                .and_modify(|grant: &mut Cow<'_, Grant>| grant.to_mut().merge(&rule.grant))
                .or_insert(Cow::Borrowed(&rule.grant));
        }
        merged
    }
}

/// Returns the sorted names of the capabilities, or `["deny"]` if nothing is granted.
fn capability_names(capabilities: CapabilitySet) -> Vec<&'static str> {
    if capabilities.grants_nothing() {
        vec![Capability::Deny.as_str()]
    } else {
        capabilities.iter().map(Capability::as_str).collect()
    }
}

/// The restrictions that a policy places on a list response.
pub struct ListRules<'a> {
    acl: &'a Acl,
    /// The listed path, with a trailing slash.
    prefix: String,
    page_rows: Option<NonZeroU32>,
    /// The filters of the ACL and of its bound.
    filters: Vec<ListFilter>,
    context: Context<'a>,
}

impl ListRules<'_> {
    /// Returns the maximum number of names per page.
    pub fn page_rows(&self) -> Option<NonZeroU32> {
        self.page_rows
    }

    /// Returns whether the response must be filtered.
    pub fn filters_names(&self) -> bool {
        !self.filters.is_empty()
    }

    /// Returns whether `name` may appear in the response. If the rule filters, the caller must be
    /// allowed to read the entry, or to list it if it is a directory.
    pub fn is_visible(&self, name: &str) -> bool {
        let operation = if name.ends_with('/') {
            Operation::List
        } else {
            Operation::Read
        };

        self.filters.iter().all(|filter| {
            let path = filter.render(&self.prefix, name);
            self.acl.allows(self.context, &path, operation)
        })
    }
}

impl fmt::Debug for ListRules<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ListRules(..)")
    }
}

impl fmt::Debug for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acl")
            .field("root", &self.root)
            .field(
                "rules",
                &self.rule_sets().map(|set| set.rules.len()).sum::<usize>(),
            )
            .finish_non_exhaustive()
    }
}
