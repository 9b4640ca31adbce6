//! A cache of values that are computed from several rows.

use std::{hash::Hash, sync::Arc};

use super::{CacheUsage, HeapSize, SizedLru};
use crate::{
    state::{Dependencies, ReadError, ReadMark, View},
    types::NamespaceId,
};

/// Caches each value with the rows that were read to compute it. A hit returns the same value, and
/// adds the same keys to the read set, as computing it again would. It may add wider ranges. Each
/// namespace has its own keys.
pub(crate) struct DerivedCache<K, V>(SizedLru<(NamespaceId, K), (V, Arc<Dependencies>)>);

impl<K: Clone + Hash + Eq + HeapSize, V: Clone + HeapSize> DerivedCache<K, V> {
    /// Creates an empty cache whose entries use at most `bytes_max`.
    pub fn new(bytes_max: usize) -> Self {
        Self(SizedLru::new(bytes_max))
    }

    /// Returns the value of `key` as of `view`. `compute` must add each row that its result depends
    /// on to the view's read set. `is_usable` checks any other inputs, such as the time.
    pub fn get(
        &self,
        view: &View<'_>,
        key: K,
        is_usable: impl FnOnce(&V) -> bool,
        compute: impl FnOnce() -> Result<V, ReadError>,
    ) -> Result<V, ReadError> {
        let key = (view.namespace().id(), key);
        if let Some(value) = self.find(view, &key, is_usable)? {
            return Ok(value);
        }

        let mark = view.mark_reads();
        let value = compute()?;

        self.insert(view, mark, key, value.clone())?;
        Ok(value)
    }

    /// Returns the cached value of `key`, if it is current as of `view` and passes `is_usable`.
    pub(super) fn find(
        &self,
        view: &View<'_>,
        key: &(NamespaceId, K),
        is_usable: impl FnOnce(&V) -> bool,
    ) -> Result<Option<V>, ReadError> {
        let Some((value, dependencies)) = self.0.get(key) else {
            return Ok(None);
        };

        let is_current = is_usable(&value) && view.depend_if_unchanged(dependencies)?;
        Ok(is_current.then_some(value))
    }

    /// Caches a value that was computed from the rows that `view` has read since `mark`, unless
    /// changes to them cannot be detected.
    pub(super) fn insert(
        &self,
        view: &View<'_>,
        mark: ReadMark,
        key: (NamespaceId, K),
        value: V,
    ) -> Result<(), ReadError> {
        if let Some(dependencies) = view.dependencies_since(mark)? {
            let entry = (value, Arc::new(dependencies));
            let bytes = key.1.heap_bytes() + entry.heap_bytes();
            self.0.insert(key, entry, bytes);
        }

        Ok(())
    }

    /// Removes all entries.
    pub fn clear(&self) {
        self.0.retain(|_| false);
    }

    /// See [`SizedLru::take_turnover`].
    pub fn take_turnover(&self) -> bool {
        self.0.take_turnover()
    }

    /// See [`SizedLru::take_usage`].
    pub fn take_usage(&self) -> CacheUsage {
        self.0.take_usage()
    }
}
