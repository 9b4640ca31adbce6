//! Responses that backends build from many rows: pages of lists, and CRLs.

use std::{any::Any, sync::Arc};

use super::{CacheUsage, DerivedCache, HeapSize};
use crate::{
    state::{ReadError, ReadMark, View},
    types::{MountId, limits::RESPONSE_CACHE_BYTES_MAX},
};

#[derive(Clone)]
struct Entry {
    response: Arc<dyn Any + Send + Sync>,
    bytes: usize,
}

impl HeapSize for Entry {
    fn heap_bytes(&self) -> usize {
        self.bytes
    }
}

/// Responses by mount and name. All callers share an entry, so a response must not depend on its
/// caller. Entries are not wiped, so a response must not contain a secret.
pub struct ResponseCache(DerivedCache<(MountId, String), Entry>);

impl ResponseCache {
    /// Returns a response if its rows are unchanged in `view`, and adds them to the read set.
    /// `is_usable` checks any other inputs, such as the time.
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn get<T: Any + Send + Sync>(
        &self,
        view: &View<'_>,
        (mount, name): (MountId, &str),
        is_usable: impl FnOnce(&T) -> bool,
    ) -> Result<Option<Arc<T>>, ReadError> {
        let key = (view.namespace().id(), (mount, name.to_owned()));
        let is_usable = |entry: &Entry| entry.response.downcast_ref().is_some_and(is_usable);

        let entry = self.0.find(view, &key, is_usable)?;
        Ok(entry.and_then(|entry| entry.response.downcast().ok()))
    }

    /// Caches a response that uses `bytes` of memory. Every row that it depends on must have entered
    /// the view's read set since `mark`.
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn insert<T: Any + Send + Sync>(
        &self,
        view: &View<'_>,
        mark: ReadMark,
        (mount, name): (MountId, &str),
        response: T,
        bytes: usize,
    ) -> Result<(), ReadError> {
        let key = (view.namespace().id(), (mount, name.to_owned()));
        let response = Arc::new(response);

        self.0.insert(view, mark, key, Entry { response, bytes })
    }

    pub(super) fn take_usage(&self) -> CacheUsage {
        self.0.take_usage()
    }
}

impl Default for ResponseCache {
    fn default() -> Self {
        Self(DerivedCache::new(RESPONSE_CACHE_BYTES_MAX))
    }
}
