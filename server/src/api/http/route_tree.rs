//! A tree of path segments that finds the route pattern of a path.
//!
//! A general-purpose router does not fit, because a wildcard such as the one in
//! `/v1/sys/mounts/{path...}/tune` can be followed by a literal segment.

use std::collections::BTreeMap;

use tenure_core::types::split_first_segment;

/// Route patterns, each with its values. See [`super::route::Route::pattern`] for the syntax.
pub(super) struct RouteTree<T> {
    root: Node,
    /// In order of precedence.
    patterns: Vec<(&'static str, Vec<T>)>,
}

/// The patterns that start with the same segments, as indexes into the tree's `patterns`.
#[derive(Default)]
struct Node {
    literals: BTreeMap<&'static str, Node>,
    /// The patterns that continue with `{x}`.
    variable: Option<Box<Node>>,
    /// The patterns that continue with `{x...}`, each with the text that follows it.
    wildcards: Vec<(&'static str, usize)>,
    /// The pattern that ends here.
    end: Option<usize>,
}

impl<T> RouteTree<T> {
    /// Builds a tree. If several patterns match a path, the earliest in `routes` wins.
    pub fn new(routes: impl Iterator<Item = (&'static str, T)>) -> Self {
        let mut patterns: Vec<(&str, Vec<T>)> = Vec::new();
        let mut root = Node::default();
        for (pattern, value) in routes {
            match patterns.iter_mut().find(|(known, _)| *known == pattern) {
                Some((_, values)) => values.push(value),
                None => {
                    root.insert(Some(pattern), patterns.len());
                    patterns.push((pattern, vec![value]));
                }
            }
        }
        Self { root, patterns }
    }

    /// Returns the pattern that matches `path`, and its values.
    pub fn find(&self, path: &str) -> Option<(&'static str, &[T])> {
        let (pattern, values) = self.patterns.get(self.root.find(Some(path))?)?;
        Some((pattern, values))
    }
}

impl Node {
    fn insert(&mut self, rest: Option<&'static str>, index: usize) {
        let Some(rest) = rest else {
            self.end.get_or_insert(index);
            return;
        };
        let (segment, after) = split_first_segment(rest);
        if segment.ends_with("...}") {
            let suffix = rest.strip_prefix(segment).unwrap_or_default();
            self.wildcards.push((suffix, index));
        } else if segment.starts_with('{') {
            self.variable.get_or_insert_default().insert(after, index);
        } else {
            let child = self.literals.entry(segment).or_default();
            child.insert(after, index);
        }
    }

    /// Returns the lowest index among the patterns that match the rest of a path.
    fn find(&self, rest: Option<&str>) -> Option<usize> {
        let Some(rest) = rest else {
            return self.end;
        };
        let (segment, after) = split_first_segment(rest);
        let variable = self.variable.as_deref().filter(|_| !segment.is_empty());
        let children = self.literals.get(segment).into_iter().chain(variable);
        let wildcards = self
            .wildcards
            .iter()
            .filter(|(suffix, _)| rest.len() > suffix.len() && rest.ends_with(suffix));
        children
            .filter_map(|child| child.find(after))
            .chain(wildcards.map(|(_, index)| *index))
            .min()
    }
}
