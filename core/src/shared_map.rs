//! A persistent ordered map. Clones share structure, and an update copies only one path of the
//! tree. Readers thus hold complete, immutable versions, while the cost of a write depends on the
//! change and not on the map's size.
//!
//! The map is a treap: a search tree by key and a heap by rank, where a rank is the hash of the
//! key. In Tenure the keys are keyed hashes, so an attacker cannot choose ranks. The depth is that
//! of a random tree, about 2.5 times the logarithm of the size.

use std::{
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    iter::successors,
    sync::Arc,
};

type Tree<K, V> = Option<Arc<Node<K, V>>>;

#[derive(Clone)]
struct Node<K, V> {
    rank: u64,
    key: K,
    value: V,
    left: Tree<K, V>,
    right: Tree<K, V>,
}

/// A persistent ordered map. Cloning is O(1).
pub struct SharedMap<K, V> {
    root: Tree<K, V>,
    len: usize,
}

impl<K, V> Clone for SharedMap<K, V> {
    fn clone(&self) -> Self {
        Self {
            root: self.root.clone(),
            len: self.len,
        }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { root: None, len: 0 }
    }
}

fn rank_of(key: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

impl<K: Ord + Hash + Clone, V: Clone> SharedMap<K, V> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// Returns the value for `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        let mut tree = &self.root;
        while let Some(node) = tree {
            tree = match key.cmp(&node.key) {
                std::cmp::Ordering::Less => &node.left,
                std::cmp::Ordering::Greater => &node.right,
                std::cmp::Ordering::Equal => return Some(&node.value),
            };
        }
        None
    }

    /// Returns the entry with the smallest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        self.first_where(|_| true)
    }

    /// Returns the first entry after `key`, which need not be in the map.
    pub fn after(&self, key: &K) -> Option<(&K, &V)> {
        self.first_where(|other| other > key)
    }

    /// Returns the first entry whose key satisfies `predicate`. The predicate must be monotonic:
    /// once true, it is true for all larger keys.
    fn first_where(&self, predicate: impl Fn(&K) -> bool) -> Option<(&K, &V)> {
        let mut tree = &self.root;
        let mut found = None;
        while let Some(node) = tree {
            tree = if predicate(&node.key) {
                found = Some((&node.key, &node.value));
                &node.left
            } else {
                &node.right
            };
        }
        found
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        successors(self.first(), |(key, _)| self.after(key))
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let rank = rank_of(&key);
        let previous = insert(&mut self.root, rank, key, value);
        self.len += usize::from(previous.is_none());
        previous
    }

    /// Removes `key` and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        // Check first, to avoid copying a path when the key is absent.
        let value = self.get(key)?.clone();
        remove(&mut self.root, key);
        self.len -= 1;
        Some(value)
    }

    /// Removes every entry whose key satisfies neither `is_before` nor `is_after`. `is_before` must
    /// hold for a prefix of the key order, and `is_after` for a suffix.
    pub fn remove_between(
        &mut self,
        is_before: impl Fn(&K) -> bool,
        is_after: impl Fn(&K) -> bool,
    ) {
        let (left, rest) = split(self.root.take(), &is_before);
        let (middle, right) = split(rest, &|key| !is_after(key));
        self.len -= count(&middle);
        self.root = join(left, right);
    }
}

fn count<K, V>(tree: &Tree<K, V>) -> usize {
    tree.as_ref()
        .map_or(0, |node| 1 + count(&node.left) + count(&node.right))
}

fn insert<K: Ord + Clone, V: Clone>(
    tree: &mut Tree<K, V>,
    rank: u64,
    key: K,
    value: V,
) -> Option<V> {
    match tree {
        // A key always has the same rank, so it cannot be in a subtree whose root ranks lower.
        Some(node) if (node.rank, &node.key) >= (rank, &key) => {
            let node = Arc::make_mut(node);
            match key.cmp(&node.key) {
                std::cmp::Ordering::Less => insert(&mut node.left, rank, key, value),
                std::cmp::Ordering::Greater => insert(&mut node.right, rank, key, value),
                std::cmp::Ordering::Equal => Some(std::mem::replace(&mut node.value, value)),
            }
        }
        _ => {
            let (left, right) = split(tree.take(), &|other| *other < key);
            *tree = Some(Arc::new(Node {
                rank,
                key,
                value,
                left,
                right,
            }));
            None
        }
    }
}

fn remove<K: Ord + Clone, V: Clone>(tree: &mut Tree<K, V>, key: &K) {
    let Some(node) = tree else { return };
    let ordering = key.cmp(&node.key);
    if ordering.is_eq() {
        let left = node.left.clone();
        let right = node.right.clone();
        *tree = join(left, right);
        return;
    }
    let node = Arc::make_mut(node);
    let child = if ordering.is_lt() {
        &mut node.left
    } else {
        &mut node.right
    };
    remove(child, key);
}

/// Splits the tree into the keys that satisfy `goes_left` and the rest. `goes_left` must hold for a
/// prefix of the key order.
fn split<K: Clone, V: Clone>(
    tree: Tree<K, V>,
    goes_left: &impl Fn(&K) -> bool,
) -> (Tree<K, V>, Tree<K, V>) {
    let Some(mut node) = tree else {
        return (None, None);
    };
    let unshared = Arc::make_mut(&mut node);
    if goes_left(&unshared.key) {
        let (left, right) = split(unshared.right.take(), goes_left);
        unshared.right = left;
        (Some(node), right)
    } else {
        let (left, right) = split(unshared.left.take(), goes_left);
        unshared.left = right;
        (left, Some(node))
    }
}

/// Joins two trees. Every key in `left` must be smaller than every key in `right`.
fn join<K: Ord + Clone, V: Clone>(left: Tree<K, V>, right: Tree<K, V>) -> Tree<K, V> {
    match (left, right) {
        (None, tree) | (tree, None) => tree,
        (Some(mut left), Some(mut right)) => {
            if (left.rank, &left.key) > (right.rank, &right.key) {
                let unshared = Arc::make_mut(&mut left);
                unshared.right = join(unshared.right.take(), Some(right));
                Some(left)
            } else {
                let unshared = Arc::make_mut(&mut right);
                unshared.left = join(Some(left), unshared.left.take());
                Some(right)
            }
        }
    }
}

impl<K: Ord + Hash + Clone, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Ord + Hash + Clone, V: Clone + Eq> Eq for SharedMap<K, V> {}

impl<K: Ord + Hash + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Insert(u8, u16),
        Remove(u8),
        RemoveRange(u8, u8),
        Snapshot,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            6 => (any::<u8>(), any::<u16>()).prop_map(|(key, value)| Step::Insert(key, value)),
            3 => any::<u8>().prop_map(Step::Remove),
            1 => (any::<u8>(), any::<u8>()).prop_map(|(from, to)| Step::RemoveRange(from, to)),
            1 => Just(Step::Snapshot),
        ];
        prop::collection::vec(step, 1..200)
    }

    fn assert_matches_model(
        map: &SharedMap<u8, u16>,
        model: &BTreeMap<u8, u16>,
    ) -> Result<(), TestCaseError> {
        prop_assert_eq!(map.len(), model.len());
        prop_assert!(map.iter().eq(model.iter()));
        for key in 0..=u8::MAX {
            prop_assert_eq!(map.get(&key), model.get(&key));
            prop_assert_eq!(map.after(&key), model.range(key..).find(|(k, _)| **k > key));
        }
        Ok(())
    }

    proptest! {
        /// The map behaves like a `BTreeMap`, and later updates never change a clone.
        #[test]
        fn matches_btree_map_and_clones_are_immutable(steps in steps()) {
            let (mut map, mut model) = (SharedMap::default(), BTreeMap::new());
            let mut snapshots = Vec::new();
            for step in steps {
                match step {
                    Step::Insert(key, value) => {
                        prop_assert_eq!(map.insert(key, value), model.insert(key, value));
                    }
                    Step::Remove(key) => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                    Step::RemoveRange(from, to) => {
                        map.remove_between(|key| *key < from, |key| *key >= to.max(from));
                        model.retain(|key, _| *key < from || *key >= to.max(from));
                    }
                    Step::Snapshot => snapshots.push((map.clone(), model.clone())),
                }
            }
            snapshots.push((map, model));
            for (map, model) in &snapshots {
                assert_matches_model(map, model)?;
            }
        }
    }

    /// Updating a large, shared map copies only a few nodes.
    #[test]
    fn a_change_copies_one_path() {
        let mut map: SharedMap<u64, u64> = SharedMap::default();
        for key in 0..100_000 {
            map.insert(key, key);
        }
        fn count_unshared(tree: &Tree<u64, u64>) -> usize {
            match tree {
                Some(node) if Arc::strong_count(node) == 1 => {
                    1 + count_unshared(&node.left) + count_unshared(&node.right)
                }
                _ => 0,
            }
        }
        let snapshot = map.clone();
        let mut max_copied = 0;
        for key in 0..1_000 {
            let mut changed = map.clone();
            changed.insert(key * 97, 0);
            max_copied = max_copied.max(count_unshared(&changed.root));
        }
        assert!(
            (1..=100).contains(&max_copied),
            "{max_copied} entries were copied"
        );
        assert_eq!(snapshot.get(&97), Some(&97));
    }
}
