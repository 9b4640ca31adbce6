//! A token's compiled policies: an index from paths to grants. The caller's identity is applied at
//! compile time, so evaluation does not depend on it.

use std::cmp::Reverse;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use super::capability::{Capability, Operation};
use super::requirements::Requirements;
use super::rule::{Grant, Policy};
use super::rule_set::{MergedRule, RuleSet};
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
    /// The rules that are not in `shared`. One that is in both sets is complete in this one.
    pub(super) own: Arc<RuleSet>,
    /// The rules of large policies, which are compiled once for all ACLs that include them.
    pub(super) shared: Option<Arc<RuleSet>>,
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
        Self {
            root: policies.iter().any(|policy| policy.root),
            own: Arc::new(RuleSet::compile(policies, None, identity, now)),
            shared: None,
        }
    }

    /// Returns whether no rule has expired since the ACL was compiled.
    pub fn is_current(&self, now: UnixMillis) -> bool {
        self.own.is_current(now)
    }

    /// Returns when the next rule expires.
    pub fn expires(&self) -> Option<UnixMillis> {
        self.own.expires
    }

    /// Returns whether the deciding rule constrains the parameters of this request. If not, the caller
    /// can skip parsing them.
    pub fn constrains_parameters(&self, path: &str, operation: Operation) -> bool {
        !self.root
            && operation.has_parameters()
            && self.rule_sets().any(|set| set.constrains_parameters)
            && self
                .grant(path, false)
                .is_some_and(|grant| !grant.constraints.is_empty())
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
        capability_names(self.grant(path, path.ends_with('/')))
    }

    /// Returns the merged rules, or `None` if the ACL allows everything.
    pub fn effective_rules(&self) -> Option<Vec<EffectiveRule>> {
        let rules = self.rule_sets().flat_map(|set| &set.rules);
        let mut rules: Vec<_> = rules.filter(|rule| self.is_complete(rule)).collect();
        let rejected = self.own.rejected.iter();
        let restricting = rejected.filter(|rule| rule.intended.has_restrictions());
        // The sort is stable, so a denial replaces another rule with its pattern.
        rules.splice(..0, restricting.map(|rule| &rule.denial));
        rules.sort_by_key(|rule| &rule.pattern);
        rules.dedup_by(|later, first| later.pattern == first.pattern);
        let rules = rules.into_iter().map(|rule| EffectiveRule {
            path: rule.pattern.to_string(),
            is_wildcard: !rule.pattern.is_exact(),
            capabilities: capability_names(Some(&rule.grant)),
            event_types: rule.grant.subscribed_types().cloned().collect(),
        });
        (!self.root).then(|| rules.collect())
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
        let trimmed = prefix.trim_end_matches('/');
        let prefix = [trimmed, "/"].concat();
        let grants_anything =
            |rule: &MergedRule| !rule.grant.capabilities.grants_nothing() && self.is_complete(rule);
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
        let wildcards = self
            .rule_sets()
            .flat_map(|set| set.wildcards_under(&prefix))
            .filter(|(rule, paths)| grants_anything(rule) && !paths.is_empty());
        let mut examined = 0;
        let mut wildcards = wildcards.map(|(_, paths)| {
            examined += 1;
            examined > ACL_SHADOW_CHECKS_MAX || paths.iter().any(is_granted)
        });
        self.exact(trimmed).is_some_and(grants_anything)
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
        let mut requirements = match normalized.acl.grant(&normalized.path, true) {
            Some(grant) if !self.root => grant.requirements.clone(),
            _ => return Ok(None),
        };
        if let Some(grant) =
            underlying_list(context, &prefix)?.and_then(|path| self.grant(&path, true))
        {
            requirements.merge(&Requirements {
                page_rows: grant.requirements.page_rows,
                ..Requirements::default()
            });
        }
        let is_restricted = requirements.page_rows.is_some() || requirements.list_filter.is_some();
        Ok(is_restricted.then(|| ListRules {
            acl: self,
            context,
            prefix: normalized.path.to_string(),
            requirements,
        }))
    }

    /// Returns whether a request without parameters is allowed. It is not if the state cannot be read.
    pub(crate) fn allows(&self, context: Context<'_>, path: &str, operation: Operation) -> bool {
        let normalized = self.normalize(context, path);
        normalized.is_ok_and(|found| found.acl.decide(&found.path, operation, None).allowed())
    }

    /// Returns the grant of the deciding rule, which is the most specific rule that matches.
    pub(super) fn grant(&self, path: &str, is_list: bool) -> Option<&Grant> {
        self.find(path, is_list).map(|rule| &rule.grant)
    }

    /// Returns the deciding rule.
    pub(super) fn find(&self, path: &str, is_list: bool) -> Option<&MergedRule> {
        let found = self.most_specific(path, is_list);
        self.rejected_rule(path, is_list, found).or(found)
    }

    /// Returns the most specific rule that matches. If `is_list` is true, a path with a trailing
    /// slash also matches rules without it. Exact rules win over wildcards, and within each kind a
    /// match with the slash wins.
    pub(super) fn most_specific(&self, path: &str, is_list: bool) -> Option<&MergedRule> {
        let trimmed = path.strip_suffix('/').filter(|_| is_list);
        self.exact(path)
            .or_else(|| self.exact(trimmed?))
            .or_else(|| self.wildcard(path))
            .or_else(|| self.wildcard(trimmed?))
    }

    /// Returns the denial of a rejected rule that covers `path`, unless that rule would allow
    /// everything that `found`, the most specific other rule, allows.
    pub(super) fn rejected_rule(
        &self,
        path: &str,
        is_list: bool,
        found: Option<&MergedRule>,
    ) -> Option<&MergedRule> {
        let trimmed = path.strip_suffix('/').filter(|_| is_list);
        let rejected = self.own.rejected.iter().find(|rule| {
            let matches = |path| rule.denial.pattern.matches(path);
            let restricts = |found: &MergedRule| {
                // An exact rule would win over the rejected one, or be merged with it.
                match found.pattern.is_exact() && found.pattern.head() == path {
                    true => rule.intended.has_restrictions(),
                    false => rule.intended.is_narrower_than(&found.grant),
                }
            };
            found.is_none_or(restricts) && (matches(path) || trimmed.is_some_and(matches))
        });
        rejected.map(|rule| &rule.denial)
    }

    fn exact(&self, path: &str) -> Option<&MergedRule> {
        self.rule_sets().find_map(|set| set.exact(path))
    }

    fn wildcard(&self, path: &str) -> Option<&MergedRule> {
        let matches = self.rule_sets().filter_map(|set| set.wildcard(path));
        // Of two rules with the same pattern, this returns the first, which is the complete one.
        matches.min_by_key(|rule| {
            let pattern = &rule.pattern;
            let rank = (pattern.head().len(), pattern.precedence());
            (Reverse(rank), pattern)
        })
    }

    /// Returns the ACL's own rules, then the shared ones.
    pub(super) fn rule_sets(&self) -> impl Iterator<Item = &RuleSet> {
        [&*self.own].into_iter().chain(self.shared.as_deref())
    }

    /// Returns whether a rule has the grants of all policies on its pattern. That is false for a
    /// shared rule whose pattern is also among the ACL's own rules.
    fn is_complete(&self, rule: &MergedRule) -> bool {
        let own = self.own.with_pattern(&rule.pattern);
        own.is_none_or(|own| std::ptr::eq(own, rule))
    }
}

/// Returns the sorted capabilities of a grant, or `["deny"]` if nothing is granted.
fn capability_names(grant: Option<&Grant>) -> Vec<&'static str> {
    match grant {
        Some(grant) if !grant.capabilities.grants_nothing() => {
            grant.capabilities.iter().map(Capability::as_str).collect()
        }
        _ => vec![Capability::Deny.as_str()],
    }
}

/// The restrictions that a policy places on a list response.
pub struct ListRules<'a> {
    acl: &'a Acl,
    /// The listed path, with a trailing slash.
    prefix: String,
    requirements: Requirements,
    context: Context<'a>,
}

impl ListRules<'_> {
    /// Returns the maximum number of names per page.
    pub fn page_rows(&self) -> Option<NonZeroU32> {
        self.requirements.page_rows
    }

    /// Returns whether the response must be filtered.
    pub fn filters_names(&self) -> bool {
        self.requirements.list_filter.is_some()
    }

    /// Returns whether `name` may appear in the response. If the rule filters, the caller must be
    /// allowed to read the entry, or to list it if it is a directory.
    pub fn is_visible(&self, name: &str) -> bool {
        let Some(template) = &self.requirements.list_filter else {
            return true;
        };
        let path = template.render(&self.prefix, name);
        let operation = match name.ends_with('/') {
            true => Operation::List,
            false => Operation::Read,
        };
        self.acl.allows(self.context, &path, operation)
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
