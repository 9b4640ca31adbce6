//! Follows the rules of one namespace into its descendants, where `shop/sys/policies/acl/*` is a
//! system path. It reads no descendant's own policies.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    rc::Rc,
};

use tenure_backends::ALL;
use tenure_core::{
    policy::{Difference, NameInPath, NameRoute, intersect},
    token::matches_glob,
};

use super::{compare::head, unify::placeholders};
use crate::{
    model::{name_routes::name_routes, namespace::phrase},
    reading::{namespaces::Tree, snapshot::Snapshot},
};

/// The paths at which a write can give someone further access in their namespace, besides the role
/// directories of auth methods.
const ACCESS_CONTROLS: [&str; 8] = [
    "auth/+/config*",
    "auth/+/role*",
    "auth/token/create*",
    "identity/entity*",
    "identity/group*",
    "identity/mfa/*",
    "sys/auth/*",
    "sys/policies/acl/*",
];
const WRITES: [&str; 6] = ["create", "update", "patch", "delete", "sudo", "root"];

/// The directories in which an auth method decides whether a name is case-insensitive.
const LOGIN_DIRECTORIES: [&str; 3] = ["auth/", "sys/leases/", "sys/locked-users/"];
/// The directories that are never a namespace.
const RESERVED_DIRECTORIES: [&str; 4] = ["auth/", "cubbyhole/", "identity/", "sys/"];

/// The descendants' case-insensitive names that one pattern can match.
#[derive(Default)]
pub(super) struct PatternRoutes {
    pub routes: Vec<NameRoute>,
    /// The reason for which some may be missing.
    pub gap: Option<String>,
}

/// The descendants of a snapshot's namespace, including those that a plan creates.
pub(super) struct Descendants<'a> {
    snapshot: &'a Snapshot,
    tree: Tree,
    by_pattern: RefCell<BTreeMap<String, Rc<PatternRoutes>>>,
}

impl<'a> Descendants<'a> {
    pub fn new(snapshot: &'a Snapshot, created: &BTreeSet<String>) -> Self {
        let mut tree = snapshot.descendants.clone();
        tree.paths.extend(created.iter().cloned());

        Self {
            snapshot,
            tree,
            by_pattern: RefCell::default(),
        }
    }

    /// Returns whether it is known that there are none.
    pub fn is_empty(&self) -> bool {
        self.tree.paths.is_empty() && self.tree.gaps.is_empty()
    }

    /// Returns a phrase that names all of them, if there are any.
    pub fn names(&self) -> Option<String> {
        let listed = phrase(&self.snapshot.namespace, &self.tree.paths);
        if self.tree.gaps.is_empty() {
            return listed;
        }

        let start = listed
            .map(|names| format!("{names} and "))
            .unwrap_or_default();
        Some(format!("{start}any descendants that could not be listed"))
    }

    /// Returns the addition to a gain's line that names the descendants in its pattern.
    pub fn describe(&self, gain: &Difference) -> Option<String> {
        let reached = reached(&gain.pattern, &self.tree.paths);
        let names = phrase(
            &self.snapshot.namespace,
            reached.iter().map(|(path, _)| *path),
        )?;

        // A lifted denial or constraint lists no privileges, and may uncover any.
        let may_write =
            gain.privileges.is_empty() || WRITES.iter().any(|name| gain.privileges.contains(*name));
        let local_patterns: BTreeSet<&str> = reached.iter().map(|(_, rest)| *rest).collect();

        let mut text = format!("; matches paths in {names}");
        if may_write && local_patterns.into_iter().any(controls_access) {
            text += ", including those that grant further access there";
        }
        Some(text)
    }

    /// Returns the routes of the descendant that contains `path`, if they can apply to it.
    pub fn routes_for_path(&self, path: &str) -> Option<Vec<NameRoute>> {
        let (namespace, rest) = self.tree.split(path);
        (!namespace.is_empty() && NameInPath::is_possible(rest)).then(|| self.routes(namespace))
    }

    /// Returns `None` if the pattern is local or has no capitals, so that no route can change it.
    pub fn routes_for_pattern(&self, pattern: &str) -> Option<Rc<PatternRoutes>> {
        if RESERVED_DIRECTORIES
            .iter()
            .any(|one| pattern.starts_with(one))
            || self.snapshot.mounts.route(pattern).is_some()
            || pattern.to_lowercase() == pattern
        {
            return None;
        }

        let mut known = self.by_pattern.borrow_mut();
        let routes = known
            .entry(pattern.to_owned())
            .or_insert_with(|| Rc::new(self.find_routes(pattern)));
        Some(Rc::clone(routes))
    }

    fn find_routes(&self, pattern: &str) -> PatternRoutes {
        let mut found = PatternRoutes::default();
        let mut segments = pattern.split('/').skip(1);
        if !segments.any(|one| ["auth", "identity", "sys", "+"].contains(&one)) {
            return found;
        }

        found.gap = self.tree.gaps.first().cloned();
        for (namespace, rest) in reached(pattern, &self.tree.paths) {
            let routes = self.routes(namespace).into_iter();
            found
                .routes
                .extend(routes.filter(|route| below(pattern, &route.prefix).is_some()));

            if self.snapshot.descendants.paths.contains(namespace)
                && !self.snapshot.descendant_logins.contains_key(namespace)
                && LOGIN_DIRECTORIES
                    .iter()
                    .any(|one| below(rest, one).is_some())
            {
                found.gap = Some(format!(
                    "the rule for {pattern} depends on the auth methods of {}{namespace}, which could not be read",
                    self.snapshot.namespace
                ));
            }
        }

        found
    }

    fn routes(&self, namespace: &str) -> Vec<NameRoute> {
        let mounts = self.snapshot.descendant_logins.get(namespace);
        name_routes(namespace, mounts.map(Vec::as_slice).unwrap_or_default())
    }
}

/// Returns the namespaces in which a pattern can match a path, each with the pattern's local part.
pub(super) fn reached<'n, 'p>(
    pattern: &'p str,
    namespaces: &'n BTreeSet<String>,
) -> Vec<(&'n String, &'p str)> {
    let start = head(pattern)
        .split_inclusive('/')
        .next()
        .unwrap_or_default();

    namespaces
        .range::<str, _>((Bound::Included(start), Bound::Unbounded))
        .take_while(|path| path.starts_with(start))
        .filter_map(|path| Some((path, below(pattern, path)?)))
        .filter(|(path, rest)| {
            rest.split_once('/')
                .is_none_or(|(child, _)| !namespaces.contains(&format!("{path}{child}/")))
        })
        .collect()
}

/// Returns the part of a pattern that applies below a directory. A placeholder matches any text.
fn below<'p>(mut pattern: &'p str, directory: &str) -> Option<&'p str> {
    for name in directory.split_terminator('/') {
        let Some((segment, rest)) = pattern.split_once('/') else {
            return (pattern.ends_with('*') && matches_segment(pattern, name)).then_some("*");
        };

        if !matches_segment(segment, name) {
            return None;
        }
        pattern = rest;
    }

    (!pattern.is_empty()).then_some(pattern)
}

fn matches_segment(segment: &str, name: &str) -> bool {
    segment == "+" || matches_glob(&replace_placeholders(segment, "*"), name)
}

fn replace_placeholders(pattern: &str, wildcard: &str) -> String {
    placeholders(pattern).fold(pattern.to_owned(), |text, name| {
        text.replace(name, wildcard)
    })
}

fn controls_access(pattern: &str) -> bool {
    let pattern = replace_placeholders(pattern, "+");
    let directories = ALL
        .iter()
        .filter_map(|backend| backend.logins.as_ref())
        .flat_map(|logins| logins.role_directories)
        .map(|directory| format!("auth/+/{directory}*"));

    directories
        .chain(ACCESS_CONTROLS.map(str::to_owned))
        .any(|control| intersect(&pattern, &control).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_reaches_the_namespaces_that_serve_its_paths() {
        let namespaces = BTreeSet::from(["a/", "a/b/", "ab/"].map(str::to_owned));

        for (pattern, expected) in [
            ("*", "a/:* a/b/:* ab/:*"),
            ("ab*", "ab/:*"),
            ("a/*", "a/:* a/b/:*"),
            ("a/b/kv/x", "a/b/:kv/x"),
            ("+/kv/*", "a/:kv/* ab/:kv/*"),
            ("+/b/x", "a/b/:x ab/:b/x"),
            ("<identity.entity.name>b/kv", "ab/:kv"),
            ("A/*", ""),
            ("a", ""),
            ("a/", ""),
            ("+", ""),
        ] {
            let found = reached(pattern, &namespaces).into_iter();
            let found = Vec::from_iter(found.map(|(path, rest)| format!("{path}:{rest}")));

            assert_eq!(found.join(" "), expected, "{pattern}");
        }
    }
}
