//! Divides all paths into the classes on which a set of rules cannot differ, and finds an example
//! of each. Nothing here affects authorization.
//!
//! A pattern has only literal segments, `+` and a final `*`. At each depth, a segment therefore
//! either equals a literal, or is told apart only by the longest prefix that it starts with. The
//! search follows each of these choices. Their number can be exponential, so it counts its steps.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{
    Acl, NameRoute,
    pattern::{Pattern, Segment},
};
use crate::types::is_canonical_path;

/// The steps that one class costs, because the caller evaluates its examples.
const STEPS_PER_CLASS: usize = 8;

/// Examples of classes of paths.
#[derive(Debug)]
pub struct PathClasses {
    /// The examples, shortest first. One with a trailing slash stands for lists.
    pub paths: Vec<String>,
    /// Whether the search ended before its steps ran out.
    pub is_complete: bool,
}

impl PathClasses {
    /// Finds every class on which the ACLs may differ. Subtracts its work from `steps`.
    pub fn between(acls: &[Acl], names: &[NameRoute], steps: &mut usize) -> Self {
        Self::search(compare_patterns(acls), names, steps)
    }

    /// Finds every class that one of the patterns matches. Subtracts its work from `steps`.
    pub fn for_patterns(
        patterns: &BTreeSet<String>,
        names: &[NameRoute],
        steps: &mut usize,
    ) -> Self {
        let patterns = patterns.iter().map(|text| (parse(text), true));
        Self::search(patterns.collect(), names, steps)
    }

    /// Finds the classes into which the ACLs divide the paths of one pattern. Subtracts its work from
    /// `steps`.
    pub fn within(pattern: &str, acls: &[Acl], names: &[NameRoute], steps: &mut usize) -> Self {
        let wanted = parse(pattern);
        let dividing = compare_patterns(acls)
            .into_iter()
            .map(|(pattern, _)| (pattern, false));

        let mut classes = Self::search(
            dividing.chain([(wanted.clone(), true)]).collect(),
            names,
            steps,
        );
        classes
            .paths
            .retain(|path| wanted.matches(path) || wanted.matches(path.trim_end_matches('/')));
        classes
    }

    /// Returns the patterns of all ACLs, each with whether its rule differs between them.
    pub fn patterns(acls: &[Acl]) -> Vec<(String, bool)> {
        compare_patterns(acls)
            .into_iter()
            .map(|(pattern, differs)| (pattern.to_string(), differs))
            .collect()
    }

    /// Each pattern comes with whether its classes are wanted. The others only divide them.
    pub(super) fn search(
        mut patterns: Vec<(Pattern, bool)>,
        names: &[NameRoute],
        steps: &mut usize,
    ) -> Self {
        let mut normalized = BTreeSet::new();
        for (pattern, is_wanted) in patterns.iter().filter(|(one, _)| one.has_capitals()) {
            for route in names {
                let forms = pattern
                    .normalized(route.name)
                    .filter(|form| form != pattern);
                for form in forms {
                    normalized.insert((form, *is_wanted));
                    normalized.insert((Pattern::new(route.prefix.clone(), true, &[]), false));
                }
            }
        }
        patterns.extend(normalized);

        let mut search = Search {
            patterns: patterns
                .iter()
                .map(|(pattern, is_wanted)| (pattern.segments(), *is_wanted))
                .collect(),
            pending: VecDeque::from([Node {
                path: String::new(),
                depth: 0,
                open: (0..patterns.len()).collect(),
                matched: Vec::new(),
            }]),
            expanded: BTreeSet::new(),
            paths: Vec::new(),
        };

        let mut is_complete = true;
        while let Some(node) = search.pending.pop_front().filter(|_| is_complete) {
            is_complete = search.expand(&node, steps).is_some();
        }

        Self {
            paths: search.paths,
            is_complete,
        }
    }
}

fn compare_patterns(acls: &[Acl]) -> Vec<(Pattern, bool)> {
    let mut grants: BTreeMap<&Pattern, Vec<_>> = BTreeMap::new();
    let mut patterns = Vec::new();
    let acls = Vec::from_iter(acls.iter().flat_map(Acl::with_bound));
    for acl in &acls {
        for (pattern, grant) in acl.merged_rules() {
            grants.entry(pattern).or_default().push(grant);
        }
        let rejected = acl.rejected_rules();
        patterns.extend(rejected.map(|(_, rule)| (rule.denial.pattern.clone(), true)));
        patterns.extend(acl.root.then(|| (parse("*"), true)));
    }
    patterns.extend(grants.into_iter().map(|(pattern, grants)| {
        let is_shared = grants.len() == acls.len() && grants.windows(2).all(|two| two[0] == two[1]);
        (pattern.clone(), !is_shared)
    }));
    patterns
}

fn parse(text: &str) -> Pattern {
    let prefix = text.strip_suffix('*');
    Pattern::new(prefix.unwrap_or(text).to_owned(), prefix.is_some(), &[])
}

/// A directory, with the indexes of the patterns that can match below it.
struct Node {
    path: String,
    depth: usize,
    /// The patterns that have further segments.
    open: Vec<usize>,
    /// The patterns whose `*` matches everything below.
    matched: Vec<usize>,
}

struct Search<'p> {
    patterns: Vec<(Vec<Segment<'p>>, bool)>,
    pending: VecDeque<Node>,
    /// The depth and the patterns of each queued node. Equal nodes have the same classes below.
    expanded: BTreeSet<(Option<usize>, Vec<usize>, Vec<usize>)>,
    paths: Vec<String>,
}

impl Search<'_> {
    /// Visits each kind of segment below a node. Returns `None` if the steps run out.
    fn expand(&mut self, node: &Node, steps: &mut usize) -> Option<()> {
        let mut literals: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        let mut prefixes = BTreeMap::from([("", Vec::new())]);
        let mut any = Vec::new();
        for &index in &node.open {
            match *self.patterns.get(index)?.0.get(node.depth)? {
                Segment::Literal(text) => literals.entry(text).or_default().push(index),
                Segment::Prefix(text) => prefixes.entry(text).or_default().push(index),
                Segment::Any => any.push(index),
            }
        }

        let mut segments = Vec::new();
        for prefix in prefixes.keys() {
            // None of these letters has another case.
            let mut unnamed = ('x'..='z')
                .chain('0'..='9')
                .chain('\u{4e00}'..='\u{9fff}')
                .map(|letter| format!("{prefix}{letter}"));
            segments.push(unnamed.find(|segment| {
                !literals.contains_key(segment.as_str()) && !prefixes.contains_key(segment.as_str())
            })?);
        }
        segments.extend(literals.keys().map(|text| (*text).to_owned()));

        for segment in segments.iter().filter(|segment| is_canonical_path(segment)) {
            let mut open = any.clone();
            open.extend(literals.get(segment.as_str()).into_iter().flatten());
            let mut matched = node.matched.clone();
            let starts = (0..=segment.len()).filter_map(|end| prefixes.get(segment.get(..end)?));
            matched.extend(starts.flatten());
            *steps = steps.checked_sub(1 + open.len() + matched.len())?;

            let is_wanted = |index: &usize| self.patterns.get(*index).is_some_and(|one| one.1);
            if !open.iter().chain(&matched).any(is_wanted) {
                continue;
            }

            let path = format!("{}{segment}/", node.path);
            let depth = node.depth + 1;
            *steps = steps.checked_sub(STEPS_PER_CLASS + path.len() / 64)?;
            self.paths
                .extend([format!("{}{segment}", node.path), path.clone()]);

            open.retain(|index| {
                self.patterns
                    .get(*index)
                    .is_some_and(|one| one.0.len() > depth)
            });
            open.sort_unstable();
            matched.sort_unstable();

            let key = (open.first().map(|_| depth), open.clone(), matched.clone());
            if self.expanded.insert(key) {
                self.pending.push_back(Node {
                    path,
                    depth,
                    open,
                    matched,
                });
            }
        }

        Some(())
    }
}
