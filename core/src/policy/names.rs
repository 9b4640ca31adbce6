//! Case-insensitive names in paths, such as the role in `auth/approle/role/Prod/secret-id`. The name
//! is converted to lower case in the path and in the rules, which then match with the usual
//! precedence. The rest of the path, including the mount, keeps its spelling.

use std::{borrow::Cow, sync::Arc};

use super::{Acl, rule_set::RuleSet};
use crate::{state::ReadError, token::Context};

/// The position of a case-insensitive name in a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NameInPath {
    /// The index of the name's first segment.
    pub segment: usize,
    /// Whether the name includes all later segments.
    pub is_rest: bool,
    /// Whether only ASCII letters are case-insensitive.
    pub is_ascii: bool,
}

/// The paths that have a case-insensitive name, for evaluating policies without a cluster's state.
#[derive(Clone, Debug)]
pub struct NameRoute {
    /// The start of those paths, which ends in a slash.
    pub prefix: String,
    /// The position of the name.
    pub name: NameInPath,
}

impl NameRoute {
    /// Returns the routes that contain this one as a lease prefix, if it is a login.
    pub fn as_lease_prefix(&self) -> impl Iterator<Item = Self> {
        LEASE_PREFIXES
            .into_iter()
            .filter(|_| self.prefix.ends_with("/login/"))
            .map(|outer| Self {
                prefix: [outer, &self.prefix].concat(),
                name: self.name.below(outer),
            })
    }

    /// Returns the routes that do not belong to a mount.
    pub fn system() -> impl Iterator<Item = Self> {
        SYSTEM_PREFIXES.into_iter().map(|prefix| Self {
            prefix: prefix.to_owned(),
            name: NameInPath::after_system_prefix(prefix),
        })
    }
}

/// Finds the case-insensitive name that a backend declares in a path.
pub type FindName = fn(Context<'_>, &str) -> Result<Option<NameInPath>, ReadError>;

/// The system paths that a case-insensitive name follows.
const SYSTEM_PREFIXES: [&str; 2] = ["sys/policies/acl/", "sys/config/auditing/request-headers/"];
/// The paths under which backends can declare such names. Requests for secrets skip the lookup.
const BACKEND_PREFIXES: [&str; 3] = ["auth/", "identity/", "sys/locked-users/"];

/// The paths that a lease prefix follows, which can be the path of a login.
const LEASE_PREFIXES: [&str; 3] = [
    "sys/leases/lookup/",
    "sys/leases/revoke-force/",
    "sys/leases/revoke-prefix/",
];

/// Splits a path into one of the [`LEASE_PREFIXES`], and the path of a login.
fn split_login_prefix(path: &str) -> Option<(&'static str, &str)> {
    LEASE_PREFIXES
        .into_iter()
        .find_map(|outer| Some((outer, path.strip_prefix(outer)?)))
        .filter(|(_, inner)| inner.starts_with("auth/") && inner.contains("/login/"))
}

impl NameInPath {
    /// The position of the user's name in the path of an unlock request.
    pub const LOCKED_USER: Self = Self {
        segment: 4,
        is_rest: true,
        is_ascii: false,
    };

    /// Returns whether `path` can contain a case-insensitive name, without reading the state.
    pub fn is_possible(path: &str) -> bool {
        let path = split_login_prefix(path).map_or(path, |(_, inner)| inner);
        let mut prefixes = SYSTEM_PREFIXES.iter().chain(&BACKEND_PREFIXES);
        prefixes.any(|prefix| path.starts_with(prefix)) && !path.starts_with("auth/token/")
    }

    /// Finds the case-insensitive name in `path`.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn find(context: Context<'_>, path: &str) -> Result<Option<Self>, ReadError> {
        if let Some((outer, inner)) = split_login_prefix(path) {
            return Ok((context.find_name)(context, inner)?.map(|name| name.below(outer)));
        }

        match SYSTEM_PREFIXES
            .iter()
            .find(|prefix| path.starts_with(**prefix))
        {
            Some(prefix) => Ok(Some(Self::after_system_prefix(prefix))),
            None => (context.find_name)(context, path),
        }
    }

    /// Returns the position in a path to which `prefix` is prepended.
    fn below(self, prefix: &str) -> Self {
        Self {
            segment: self.segment + prefix.matches('/').count(),
            ..self
        }
    }

    fn after_system_prefix(prefix: &str) -> Self {
        Self {
            segment: prefix.matches('/').count(),
            is_rest: true,
            is_ascii: true,
        }
    }

    /// Returns a path, or a pattern for it, with the name in lower case.
    pub fn normalize(self, path: &str) -> String {
        let segments = path.split('/').enumerate().map(|(index, segment)| {
            let is_name = index == self.segment || (self.is_rest && index > self.segment);
            if !is_name {
                Cow::Borrowed(segment)
            } else if self.is_ascii {
                Cow::Owned(segment.to_ascii_lowercase())
            } else {
                Cow::Owned(segment.to_lowercase())
            }
        });
        segments.collect::<Vec<_>>().join("/")
    }
}

/// Returns whether converting `text` to lower case would change it.
pub(crate) fn has_capitals(text: &str) -> bool {
    text.chars()
        .any(|letter| letter.to_lowercase().ne([letter]))
}

/// A normalized path, and an ACL that decides correctly on that path only.
#[derive(Debug)]
pub struct Normalized<'a> {
    /// The normalized rules.
    pub acl: Cow<'a, Acl>,
    /// The normalized path. Do not show it to an unauthorized caller, because it reveals the mount.
    pub path: Cow<'a, str>,
}

impl Acl {
    /// Normalizes the name in `path` and in the rules that can match it.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn normalize<'a>(
        &'a self,
        context: Context<'_>,
        path: &'a str,
    ) -> Result<Normalized<'a>, ReadError> {
        let has_other_spellings =
            |set: &RuleSet| set.with_capitals().next().is_some() || !set.rejected.is_empty();
        let depends_on_case = !self.root
            && NameInPath::is_possible(path)
            && (has_capitals(path)
                || self
                    .with_bound()
                    .flat_map(Self::rule_sets)
                    .any(has_other_spellings));
        let name = if depends_on_case {
            NameInPath::find(context, path)?
        } else {
            None
        };
        Ok(match name {
            Some(name) => self.normalize_name(name, path),
            None => Normalized {
                acl: Cow::Borrowed(self),
                path: Cow::Borrowed(path),
            },
        })
    }

    pub(super) fn normalize_name(&self, name: NameInPath, path: &str) -> Normalized<'static> {
        let path = name.normalize(path);
        let mut acl = self.normalize_rules(name, &path);
        if let Some(bound) = &self.bound {
            acl = acl.bounded_by(bound.normalize_rules(name, &path));
        }

        Normalized {
            acl: Cow::Owned(acl),
            path: Cow::Owned(path),
        }
    }

    /// Returns the normalized rules that can decide on a normalized path.
    fn normalize_rules(&self, name: NameInPath, path: &str) -> Self {
        let name = name.below(self.descendant_path());
        let rule_path = self.rule_path(path);

        // A list looks its path up with and without a trailing slash.
        let trimmed = rule_path.as_str().trim_end_matches('/');
        let lookups = [trimmed, &[trimmed, "/"].concat()];

        let set = RuleSet::normalized(self, name, |set| {
            // Of the rules that normalizing leaves unchanged, only the most specific can decide.
            let best = lookups
                .iter()
                .flat_map(|path| [set.exact(path), set.wildcard(path)]);
            let others = set.with_capitals().filter(|rule| {
                let head = rule.pattern.head();
                let start = lookups[1].get(..head.len());
                !head.is_ascii() || start.is_some_and(|start| start.eq_ignore_ascii_case(head))
            });

            let mut rules = Vec::new();
            for rule in best.flatten().chain(others) {
                let mut patterns = rule.pattern.normalized(name);
                let matching =
                    patterns.find(|pattern| lookups.iter().any(|path| pattern.matches(path)));
                rules.extend(matching.map(|pattern| (pattern, rule)));
            }
            rules
        });

        Self::from_sets(vec![Arc::new(set)], self.root).for_descendant(self.descendant_path())
    }
}
