//! An index of wildcard rules by their head: the literal text before the first wildcard. It is
//! built once, and `find` does not allocate.

use super::pattern::{Pattern, Tail};
use crate::cache::HeapSize;

/// Wildcard rules indexed by head.
///
/// A rule can match only if its head is a prefix of the path, and a longer head wins. Each head
/// links to its longest proper prefix among the other heads. Every head that is a prefix of a path
/// lies on the parent chain of the greatest head not greater than the path, because all strings
/// that sort between a prefix and the path share that prefix.
#[derive(Default)]
pub(super) struct HeadIndex {
    /// Sorted by text.
    heads: Vec<Head>,
}

struct Head {
    text: Box<str>,
    /// The index of the longest other head that is a prefix of this one.
    parent: Option<usize>,
    /// The rules with this head, highest precedence first.
    rules: Vec<(Tail, usize)>,
}

impl HeadIndex {
    /// Builds the index from wildcard patterns and their rule indexes.
    pub fn new(mut patterns: Vec<(&Pattern, usize)>) -> Self {
        patterns.sort_by(|(a, _), (b, _)| {
            let same_head = || b.precedence().cmp(&a.precedence());
            a.head().cmp(b.head()).then_with(same_head)
        });

        let mut heads: Vec<Head> = Vec::new();
        for (pattern, rule) in patterns {
            let text = pattern.head();
            if let Some(last) = heads.last_mut()
                && &*last.text == text
            {
                last.rules.push((pattern.tail(), rule));
                continue;
            }

            let mut parent = heads.len().checked_sub(1);
            while let Some(head) = parent.and_then(|index| heads.get(index)) {
                if text.starts_with(&*head.text) {
                    break;
                }
                parent = head.parent;
            }

            heads.push(Head {
                text: text.into(),
                parent,
                rules: vec![(pattern.tail(), rule)],
            });
        }

        heads.shrink_to_fit();
        Self { heads }
    }

    /// Returns the rules that may match at or under `prefix`, each with sample paths that it
    /// matches there. `prefix` must end in a slash.
    pub fn candidates_under<'s>(
        &'s self,
        prefix: &'s str,
    ) -> impl Iterator<Item = (usize, Vec<String>)> + 's {
        let from = self.heads.partition_point(|head| &*head.text < prefix);
        let descendants = self
            .heads
            .get(from..)
            .unwrap_or_default()
            .iter()
            .take_while(move |head| head.text.starts_with(prefix));
        let mut index = from.checked_sub(1);
        let ancestors = std::iter::from_fn(move || {
            loop {
                let head = self.heads.get(index?)?;
                index = head.parent;
                if prefix.starts_with(&*head.text) {
                    return Some(head);
                }
            }
        });
        ancestors.chain(descendants).flat_map(move |head| {
            head.rules
                .iter()
                .map(move |(tail, rule)| (*rule, tail.samples_under(&head.text, prefix)))
        })
    }

    /// Returns the highest-precedence wildcard rule that matches `path`.
    pub fn find(&self, path: &str) -> Option<usize> {
        let upper_bound = self.heads.partition_point(|head| &*head.text <= path);
        let mut index = upper_bound.checked_sub(1);
        while let Some(head) = index.and_then(|index| self.heads.get(index)) {
            if let Some(rest) = path.strip_prefix(&*head.text) {
                let matching = head.rules.iter().find(|(tail, _)| tail.matches(rest));
                if let Some((_, rule)) = matching {
                    return Some(*rule);
                }
            }
            index = head.parent;
        }
        None
    }
}

impl HeapSize for HeadIndex {
    fn heap_bytes(&self) -> usize {
        self.heads.heap_bytes()
    }
}

impl HeapSize for Head {
    fn heap_bytes(&self) -> usize {
        self.text.heap_bytes() + self.rules.heap_bytes()
    }
}
