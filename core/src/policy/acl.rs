//! A token's compiled policies: an index from paths to grants. The caller's identity is applied at
//! compile time, so evaluation does not depend on it.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU32;

use super::capability::{Capability, Operation};
use super::decide::is_canonical;
use super::demands::Demands;
use super::index::HeadIndex;
use super::pattern::Pattern;
use super::rule::{Grant, Policy, Rule};
use super::template::Identity;
use crate::types::limits::ACL_RULES_LOOKED_INTO_MAX;
use crate::types::{PolicyName, UnixMillis};

/// The combined permissions of a token's policies. Compiled once and queried on every request.
///
/// `Debug` prints only counts.
pub struct Acl {
    pub(super) root: bool,
    /// Rules without wildcards, sorted by path, each with its index in `grants`.
    exact: Vec<(Box<str>, usize)>,
    wild: HeadIndex,
    /// Each rule's grant and origin.
    pub(super) grants: Vec<(Grant, Source)>,
    /// The names of the source policies. Unnamed policies are omitted.
    pub(super) names: Vec<PolicyName>,
    /// The earliest expiry time of any rule, after which the ACL must be compiled again.
    until: Option<UnixMillis>,
    /// Whether any rule has parameter constraints.
    judges_parameters: bool,
}

/// The origin of a rule, used to explain denials.
pub(super) struct Source {
    /// The rule's path, including wildcards.
    pub path: Box<str>,
    /// The policies that contain the rule, as indexes into the ACL's `names`.
    pub policies: Vec<usize>,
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
        let lives = |rule: &&Rule| rule.expires.is_none_or(|end| now < end);
        let rules = policies.iter().flat_map(|policy| &policy.rules);
        let until = rules.filter(lives).filter_map(|rule| rule.expires).min();
        for policy in policies {
            let place = policy.name.as_ref().map(|_| names.len());
            names.extend(policy.name.clone());
            for rule in policy.rules.iter().filter(lives) {
                let Some(pattern) = rule.path.fill(identity) else {
                    continue;
                };
                let (_, from) = merged
                    .entry(pattern)
                    .and_modify(|(grant, _)| grant.merge(&rule.grant))
                    .or_insert_with(|| (rule.grant.clone(), Vec::new()));
                from.extend(place.filter(|place| from.last() != Some(place)));
            }
        }
        let (mut exact, mut wild) = (Vec::new(), Vec::new());
        for (at, pattern) in merged.keys().enumerate() {
            if pattern.is_exact() {
                exact.push((Box::from(pattern.head()), at));
            } else {
                wild.push((pattern, at));
            }
        }
        exact.sort();
        let mut grants = merged.values();
        let judges_parameters = grants.any(|(grant, _)| !grant.constraints.is_empty());
        Self {
            judges_parameters,
            root: policies.iter().any(|policy| policy.root),
            wild: HeadIndex::new(wild),
            exact,
            grants: merged
                .into_iter()
                .map(|(pattern, (grant, policies))| {
                    let path = pattern.to_string().into();
                    (grant, Source { path, policies })
                })
                .collect(),
            names,
            until,
        }
    }

    /// Returns whether no rule has expired since the ACL was compiled.
    pub fn is_current(&self, now: UnixMillis) -> bool {
        self.until.is_none_or(|until| now < until)
    }

    /// Returns whether any rule constrains parameters. If none does, the caller can skip collecting
    /// them.
    pub fn judges_parameters(&self) -> bool {
        self.judges_parameters && !self.root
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
        match self.grant(path, path.ends_with('/')) {
            Some(grant) if !grant.capabilities.grants_nothing() => {
                grant.capabilities.iter().map(Capability::as_str).collect()
            }
            _ => vec![Capability::Deny.as_str()],
        }
    }

    /// Returns whether the ACL allows any operation at or under `prefix`.
    ///
    /// A granting wildcard rule counts only if other rules do not shadow it completely. That check
    /// is limited to [`ACL_RULES_LOOKED_INTO_MAX`] rules; any further granting rule is assumed to
    /// apply.
    pub fn reaches(&self, folder: &str) -> bool {
        if self.root {
            return true;
        }
        let bare = folder.trim_end_matches('/');
        let folder = [bare, "/"].concat();
        let grants = |rule: usize| {
            let grant = self.grants.get(rule);
            grant.is_some_and(|(grant, _)| !grant.capabilities.grants_nothing())
        };
        let from = self.exact.partition_point(|(path, _)| **path < *folder);
        let exact = self.exact.get(from..).unwrap_or_default().iter();
        let mut inside = exact.take_while(|(path, _)| path.starts_with(&*folder));
        let decides = |path: &String| {
            // A list treats a trailing slash as a directory, and other operations treat it as part
            // of the path. Check both.
            let mut rules = [true, false]
                .into_iter()
                .filter_map(|list| self.grant(path, list));
            rules.any(|grant| !grant.capabilities.grants_nothing())
        };
        // Rules that grant nothing cannot make the prefix accessible, so skip them.
        let wild = self
            .wild
            .inside(&folder)
            .filter(|(rule, paths)| grants(*rule) && !paths.is_empty());
        let mut looked_into = 0;
        let mut wild = wild.map(|(_, paths)| {
            looked_into += 1;
            looked_into > ACL_RULES_LOOKED_INTO_MAX || paths.iter().any(decides)
        });
        self.exact(bare).is_some_and(grants)
            || inside.any(|(_, rule)| grants(*rule))
            || wild.any(|reached| reached)
    }

    /// Returns the restrictions that the deciding rule places on listing `prefix`, if any.
    pub fn list_rules(&self, folder: &str) -> Option<ListRules<'_>> {
        let folder = [folder.trim_end_matches('/'), "/"].concat();
        let demands = match self.grant(&folder, true) {
            Some(grant) if !self.root => &grant.demands,
            _ => return None,
        };
        let any = demands.page_rows.is_some() || demands.shown.is_some();
        any.then_some(ListRules {
            acl: self,
            folder,
            demands,
        })
    }

    /// Returns the grant of the deciding rule.
    pub(super) fn grant(&self, path: &str, folder: bool) -> Option<&Grant> {
        let (grant, _) = self.grants.get(self.find(path, folder)?)?;
        Some(grant)
    }

    /// Returns the index of the deciding rule. If `is_list` is true, a path with a trailing slash
    /// also matches rules without it. Exact rules win over wildcards, and within each kind a match
    /// with the slash wins.
    pub(super) fn find(&self, path: &str, folder: bool) -> Option<usize> {
        let bare = path.strip_suffix('/').filter(|_| folder);
        self.exact(path)
            .or_else(|| self.exact(bare?))
            .or_else(|| self.wild.find(path))
            .or_else(|| self.wild.find(bare?))
    }

    fn exact(&self, path: &str) -> Option<usize> {
        let found = self.exact.binary_search_by(|(key, _)| (**key).cmp(path));
        found
            .ok()
            .and_then(|at| self.exact.get(at))
            .map(|(_, rule)| *rule)
    }
}

/// The restrictions that a policy places on a list response.
pub struct ListRules<'a> {
    acl: &'a Acl,
    /// The listed path, with a trailing slash.
    folder: String,
    demands: &'a Demands,
}

impl ListRules<'_> {
    /// Returns the maximum number of names per page.
    pub fn page_rows(&self) -> Option<NonZeroU32> {
        self.demands.page_rows
    }

    /// Returns whether the response must be filtered.
    pub fn hides(&self) -> bool {
        self.demands.shown.is_some()
    }

    /// Returns whether `name` may appear in the response. If the rule filters, the caller must be
    /// allowed to read the entry, or to list it if it is a directory.
    pub fn shows(&self, name: &str) -> bool {
        let Some(template) = &self.demands.shown else {
            return true;
        };
        let path = template.of(&self.folder, name);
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
