//! Estimates the memory of cached values. A decoded value can be many times larger than its text.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    state::{
        AliasOrigin, AliasRecord, EntityRecord, FormerAlias, GroupRecord, NamespaceRecord,
        TokenRecord,
    },
    types::{AsWritten, EntityId, Meta, MountId, PolicyName, PolicySet},
};

/// The size of an `Arc`'s two counters.
const ARC_HEADER_BYTES: usize = 2 * size_of::<usize>();
/// The capacity of a B-tree node. Nodes of a tree with several are only half full at worst.
const TREE_NODE_ENTRIES: usize = 11;

/// A value that knows how much memory it points to.
pub(crate) trait HeapSize {
    /// Returns the size of the allocations that the value keeps alive, without the value itself.
    fn heap_bytes(&self) -> usize;
}

/// Returns the memory that an allocation of `bytes` takes.
pub(crate) fn allocation_bytes(bytes: usize) -> usize {
    bytes.next_multiple_of(16) + bytes / 8
}

fn tree_bytes<Entry>(entries: usize) -> usize {
    let nodes = entries.div_ceil(TREE_NODE_ENTRIES.div_ceil(2));
    nodes * allocation_bytes(TREE_NODE_ENTRIES * size_of::<Entry>() + 16)
}

fn total<'a, T: HeapSize + 'a>(values: impl IntoIterator<Item = &'a T>) -> usize {
    values.into_iter().map(T::heap_bytes).sum()
}

macro_rules! without_heap {
    ($($type:ty),*) => {$(
        impl HeapSize for $type {
            fn heap_bytes(&self) -> usize {
                0
            }
        }
    )*};
}

without_heap!(bool, u8, u64, usize, AliasOrigin, EntityId, MountId);

impl HeapSize for String {
    fn heap_bytes(&self) -> usize {
        allocation_bytes(self.capacity())
    }
}

impl HeapSize for Box<str> {
    fn heap_bytes(&self) -> usize {
        allocation_bytes(self.len())
    }
}

impl<T: HeapSize> HeapSize for Option<T> {
    fn heap_bytes(&self) -> usize {
        total(self)
    }
}

impl<A: HeapSize, B: HeapSize> HeapSize for (A, B) {
    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes() + self.1.heap_bytes()
    }
}

impl<T: HeapSize> HeapSize for Vec<T> {
    fn heap_bytes(&self) -> usize {
        allocation_bytes(self.capacity() * size_of::<T>()) + total(self)
    }
}

impl<T: HeapSize> HeapSize for Arc<T> {
    fn heap_bytes(&self) -> usize {
        allocation_bytes(ARC_HEADER_BYTES + size_of::<T>()) + T::heap_bytes(self)
    }
}

impl<K: HeapSize, V: HeapSize> HeapSize for BTreeMap<K, V> {
    fn heap_bytes(&self) -> usize {
        tree_bytes::<(K, V)>(self.len()) + total(self.keys()) + total(self.values())
    }
}

impl<T: HeapSize> HeapSize for BTreeSet<T> {
    fn heap_bytes(&self) -> usize {
        tree_bytes::<T>(self.len()) + total(self)
    }
}

impl HeapSize for PolicyName {
    fn heap_bytes(&self) -> usize {
        allocation_bytes(ARC_HEADER_BYTES + self.as_str().len())
    }
}

impl HeapSize for PolicySet {
    fn heap_bytes(&self) -> usize {
        allocation_bytes(ARC_HEADER_BYTES + self.len() * size_of::<PolicyName>())
            + total(self.iter())
    }
}

impl HeapSize for AsWritten<PolicySet> {
    fn heap_bytes(&self) -> usize {
        allocation_bytes(size_of_val(self.items()))
            + total(self.items())
            + self.parsed().heap_bytes()
    }
}

impl HeapSize for Meta {
    fn heap_bytes(&self) -> usize {
        let texts = self
            .iter()
            .flat_map(|(key, value)| [key.len(), value.len()]);
        tree_bytes::<(String, String)>(self.iter().count())
            + texts.map(allocation_bytes).sum::<usize>()
    }
}

impl HeapSize for AliasRecord {
    fn heap_bytes(&self) -> usize {
        total([&self.mount, &self.name]) + total([&self.metadata, &self.custom_metadata])
    }
}

impl HeapSize for FormerAlias {
    fn heap_bytes(&self) -> usize {
        total([&self.mount, &self.name])
    }
}

impl HeapSize for EntityRecord {
    fn heap_bytes(&self) -> usize {
        self.name.heap_bytes()
            + self.metadata.heap_bytes()
            + self.policies.heap_bytes()
            + self.aliases.heap_bytes()
            + self.merged_ids.heap_bytes()
            + self.alias_history.origins.heap_bytes()
            + self.alias_history.former_aliases.heap_bytes()
    }
}

impl HeapSize for GroupRecord {
    fn heap_bytes(&self) -> usize {
        self.name.heap_bytes()
            + self.metadata.heap_bytes()
            + self.policies.heap_bytes()
            + self.alias.heap_bytes()
    }
}

impl HeapSize for NamespaceRecord {
    fn heap_bytes(&self) -> usize {
        allocation_bytes(self.namespace.path().len())
            + allocation_bytes(self.namespace.ids().len())
            + self.custom_metadata.heap_bytes()
    }
}

impl HeapSize for TokenRecord {
    /// Counts only the fields that are much larger than their stored form. The token cache adds the
    /// stored size for the others.
    fn heap_bytes(&self) -> usize {
        self.policies.heap_bytes() + self.meta.heap_bytes()
    }
}
