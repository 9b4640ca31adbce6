//! A token's compiled policies: an index from paths to grants. The caller's identity is applied at
//! compile time, so evaluation does not depend on it.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU32;

use super::capability::{Capability, Operation};
use super::index::HeadIndex;
use super::pattern::{Pattern, is_canonical};
use super::requirements::Requirements;
use super::rule::{Grant, Policy, Rule};
use super::template::Identity;
use crate::types::limits::ACL_SHADOW_CHECKS_MAX;
use crate::types::{PolicyName, UnixMillis};

/// The combined permissions of a token's policies. Compiled once and queried on every request.
///
/// `Debug` prints only counts.
pub struct Acl {
    pub(super) root: bool,
    /// Rules without wildcards, sorted by path, each with its index in `grants`.
    exact: Vec<(Box<str>, usize)>,
    wildcards: HeadIndex,
    /// Each rule's grant and origin.
    pub(super) grants: Vec<(Grant, RuleSource)>,
    /// The names of the source policies. Unnamed policies are omitted.
    pub(super) names: Vec<PolicyName>,
    /// The earliest expiry time of any rule, after which the ACL must be compiled again.
    expires: Option<UnixMillis>,
    /// Whether any rule has parameter constraints.
    constrains_parameters: bool,
}

/// The origin of a rule, used to explain denials.
pub(super) struct RuleSource {
    /// The rule's path, including wildcards.
    pub path: Box<str>,
    /// The policies that contain the rule, as indexes into the ACL's `names`.
    pub policies: Vec<usize>,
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
}

impl Acl {
    /// Merges `policies` into an ACL. If they include `root`, it allows everything.
    ///
    /// `identity` fills the templates in rule paths. A rule whose template cannot be filled is
    /// skipped, even a `deny` rule. That happens if there is no identity, or if a value is missing,
    /// empty or not a single valid segment. Substituted values are literal: `*` and `+` in them are
    /// not wildcards.
    ///
    /// Rules that have expired by `now` are omitted. Use [`Self::is_current`] to detect later
    /// expiry.
    pub fn compile(policies: &[&Policy], identity: Option<&Identity>, now: UnixMillis) -> Self {
        let mut merged: BTreeMap<Pattern, (Grant, Vec<usize>)> = BTreeMap::new();
        let mut names = Vec::new();
        let is_unexpired = |rule: &&Rule| rule.expires.is_none_or(|end| now < end);
        let rules = policies.iter().flat_map(|policy| &policy.rules);
        let expires = rules
            .filter(is_unexpired)
            .filter_map(|rule| rule.expires)
            .min();
        for policy in policies {
            let policy_index = policy.name.as_ref().map(|_| names.len());
            names.extend(policy.name.clone());
            for rule in policy.rules.iter().filter(is_unexpired) {
                let Some(pattern) = rule.path.fill(identity) else {
                    continue;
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
        let (mut exact, mut wildcards) = (Vec::new(), Vec::new());
        for (index, pattern) in merged.keys().enumerate() {
            if pattern.is_exact() {
                exact.push((Box::from(pattern.head()), index));
            } else {
                wildcards.push((pattern, index));
            }
        }
        exact.sort();
        let mut grants = merged.values();
        let constrains_parameters = grants.any(|(grant, _)| !grant.constraints.is_empty());
        Self {
            constrains_parameters,
            root: policies.iter().any(|policy| policy.root),
            wildcards: HeadIndex::new(wildcards),
            exact,
            grants: merged
                .into_iter()
                .map(|(pattern, (grant, policies))| {
                    let path = pattern.to_string().into();
                    (grant, RuleSource { path, policies })
                })
                .collect(),
            names,
            expires,
        }
    }

    /// Returns whether no rule has expired since the ACL was compiled.
    pub fn is_current(&self, now: UnixMillis) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }

    /// Returns whether any rule constrains parameters. If none does, the caller can skip collecting
    /// them.
    pub fn constrains_parameters(&self) -> bool {
        self.constrains_parameters && !self.root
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
        if !is_canonical(path) {
            return vec![Capability::Deny.as_str()];
        }
        capability_names(self.grant(path, path.ends_with('/')))
    }

    /// Returns the merged rules, or `None` if the ACL allows everything.
    pub fn effective_rules(&self) -> Option<Vec<EffectiveRule>> {
        let rules = self.grants.iter().enumerate();
        let rules = rules.map(|(index, (grant, source))| EffectiveRule {
            path: source.path.to_string(),
            is_wildcard: self.exact(&source.path) != Some(index),
            capabilities: capability_names(Some(grant)),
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
        let grants_anything = |rule: usize| {
            let grant = self.grants.get(rule);
            grant.is_some_and(|(grant, _)| !grant.capabilities.grants_nothing())
        };
        let start = self.exact.partition_point(|(path, _)| **path < *prefix);
        let exact = self.exact.get(start..).unwrap_or_default().iter();
        let mut exact_under_prefix = exact.take_while(|(path, _)| path.starts_with(&*prefix));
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
            .wildcards
            .candidates_under(&prefix)
            .filter(|(rule, paths)| grants_anything(*rule) && !paths.is_empty());
        let mut examined = 0;
        let mut wildcards = wildcards.map(|(_, paths)| {
            examined += 1;
            examined > ACL_SHADOW_CHECKS_MAX || paths.iter().any(is_granted)
        });
        self.exact(trimmed).is_some_and(grants_anything)
            || exact_under_prefix.any(|(_, rule)| grants_anything(*rule))
            || wildcards.any(|reached| reached)
    }

    /// Returns the restrictions that the deciding rule places on listing `prefix`, if any.
    pub fn list_rules(&self, prefix: &str) -> Option<ListRules<'_>> {
        let prefix = [prefix.trim_end_matches('/'), "/"].concat();
        let requirements = match self.grant(&prefix, true) {
            Some(grant) if !self.root => &grant.requirements,
            _ => return None,
        };
        let is_restricted = requirements.page_rows.is_some() || requirements.list_filter.is_some();
        is_restricted.then_some(ListRules {
            acl: self,
            prefix,
            requirements,
        })
    }

    /// Returns the grant of the deciding rule, which is the most specific rule that matches.
    pub(super) fn grant(&self, path: &str, is_list: bool) -> Option<&Grant> {
        let (grant, _) = self.grants.get(self.find(path, is_list)?)?;
        Some(grant)
    }

    /// Returns the index of the deciding rule. If `is_list` is true, a path with a trailing slash
    /// also matches rules without it. Exact rules win over wildcards, and within each kind a match
    /// with the slash wins.
    pub(super) fn find(&self, path: &str, is_list: bool) -> Option<usize> {
        let trimmed = path.strip_suffix('/').filter(|_| is_list);
        self.exact(path)
            .or_else(|| self.exact(trimmed?))
            .or_else(|| self.wildcards.find(path))
            .or_else(|| self.wildcards.find(trimmed?))
    }

    fn exact(&self, path: &str) -> Option<usize> {
        let found = self.exact.binary_search_by(|(key, _)| (**key).cmp(path));
        found
            .ok()
            .and_then(|index| self.exact.get(index))
            .map(|(_, rule)| *rule)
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
    requirements: &'a Requirements,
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
        self.acl.decide(&path, operation, None).allowed()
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
            .field("rules", &self.grants.len())
            .finish_non_exhaustive()
    }
}
