//! Caches of decoded rows.

use std::{hash::Hash, sync::Arc};

use arc_swap::ArcSwapOption;
use bytes::Bytes;

use super::{CacheUsage, HeapSize, SizedLru, allocation_bytes};
use crate::{
    barrier::{NameChain, TokenHash},
    state::{ReadError, Table, TokenRecord, Tokens, View, owner},
    types::{
        NamespaceId,
        limits::{SINGLETON_CACHE_BYTES_MAX, TOKEN_CACHE_BYTES_MAX},
    },
};

/// A decoded row with its modification revision.
type CachedRow<T> = (u64, Arc<<T as Table>::Value>);

/// Returns a row as of `view`, and adds its key to the read set. If `cached` is outdated, passes its
/// replacement to `store`.
fn current_row<T: Table>(
    view: &View<'_>,
    key: &T::Key,
    cached: Option<CachedRow<T>>,
    store: impl FnOnce(CachedRow<T>),
) -> Result<Option<Arc<T::Value>>, ReadError> {
    if let Some((revision, value)) = cached
        && view.mod_revision::<T>(key)? == Some(revision)
    {
        return Ok(Some(value));
    }

    let Some(row) = view.get::<T>(key)? else {
        return Ok(None);
    };

    let value = Arc::new(row.value);
    if view.is_committed(row.mod_revision) {
        store((row.mod_revision, Arc::clone(&value)));
    }
    Ok(Some(value))
}

/// A bounded cache of one table's decoded rows.
pub(crate) struct RowCache<T: Table>(SizedLru<(NamespaceId, T::Key), CachedRow<T>>);

impl<T: Table<Key: Hash + Eq, Value: HeapSize>> RowCache<T> {
    pub fn new(bytes_max: usize) -> Self {
        Self(SizedLru::new(bytes_max))
    }

    /// Returns the row for `key` as of `view`, and adds the key to the view's read set.
    pub fn row(&self, view: &View<'_>, key: &T::Key) -> Result<Option<Arc<T::Value>>, ReadError> {
        let cache_key = (owner::<T>(view.namespace().id()), key.clone());
        current_row::<T>(view, key, self.0.get(&cache_key), |row| {
            let bytes = row.heap_bytes();
            self.0.insert(cache_key, row, bytes);
        })
    }

    /// See [`SizedLru::take_turnover`].
    pub fn take_turnover(&self) -> bool {
        self.0.take_turnover()
    }

    pub fn take_usage(&self) -> CacheUsage {
        self.0.take_usage()
    }
}

/// Estimates the memory of a decoded row from its encoded size.
const DECODED_SIZE_FACTOR: usize = 12;

/// The decoded row of a table that has a single row, or one for each namespace.
pub struct SingletonCache<T: Table> {
    /// Reading it takes no lock, and other namespaces cannot evict it.
    root: ArcSwapOption<CachedRow<T>>,
    others: SizedLru<NamespaceId, CachedRow<T>>,
}

impl<T: Table<Key = ()>> SingletonCache<T> {
    /// Returns the row as of `view`, and adds its key to the view's read set.
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn singleton(&self, view: &View<'_>) -> Result<Option<Arc<T::Value>>, ReadError> {
        let namespace = owner::<T>(view.namespace().id());
        if namespace.is_root() {
            let cached = self.root.load().as_deref().cloned();
            return current_row::<T>(view, &(), cached, |row| {
                self.root.store(Some(Arc::new(row)))
            });
        }

        current_row::<T>(view, &(), self.others.get(&namespace), |row| {
            let bytes = DECODED_SIZE_FACTOR * T::encode(&row.1).len();
            self.others.insert(namespace, row, bytes);
        })
    }

    /// Returns the usage by namespaces other than the root, whose row has no limit.
    pub(super) fn take_usage(&self) -> CacheUsage {
        self.others.take_usage()
    }
}

impl<T: Table> Default for SingletonCache<T> {
    fn default() -> Self {
        Self {
            root: ArcSwapOption::empty(),
            others: SizedLru::new(SINGLETON_CACHE_BYTES_MAX),
        }
    }
}

/// Decoded token records, each with the ciphertext that it came from. It says nothing about whether
/// a token is valid.
pub(crate) struct TokenCache(SizedLru<TokenHash, (Bytes, DecodedToken)>);

/// A token's record, with the hashes that every request would otherwise compute from it.
#[derive(Clone)]
pub(crate) struct DecodedToken {
    pub record: Arc<TokenRecord>,
    /// The stored form of the path that issued the token.
    pub path: NameChain,
}

impl TokenCache {
    /// Returns a token as of `view` and the revision that created it, and adds the key to the view's
    /// read set.
    pub(crate) fn token(
        &self,
        view: &View<'_>,
        hash: &TokenHash,
    ) -> Result<Option<(DecodedToken, u64)>, ReadError> {
        let Some(stored) = view.get_stored::<Tokens>(hash)? else {
            return Ok(None);
        };
        if let Some((ciphertext, token)) = self.0.get(hash)
            && ciphertext == stored.value
        {
            return Ok(Some((token, stored.create_revision)));
        }

        let record = Arc::new(view.decode::<Tokens>(hash, &stored)?);
        let path = view
            .barrier()
            .name_chain(&record.namespace, record.path.split('/'));
        let token = DecodedToken { record, path };

        if view.is_committed(stored.mod_revision) {
            let bytes = token.record.heap_bytes()
                + allocation_bytes(token.path.as_bytes().len())
                + 2 * allocation_bytes(stored.value.len());
            self.0.insert(*hash, (stored.value, token.clone()), bytes);
        }

        Ok(Some((token, stored.create_revision)))
    }

    pub fn take_usage(&self) -> CacheUsage {
        self.0.take_usage()
    }
}

impl Default for TokenCache {
    fn default() -> Self {
        Self(SizedLru::new(TOKEN_CACHE_BYTES_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        barrier::{Barrier, Keyring},
        cache::DerivedCache,
        state::{
            Entities, RangeRevisions, Store, StoreError, StoredRecord, TokenTuning, TokenTunings,
            Txn,
        },
        testing::{MemoryStore, TestRandom},
        types::{Ttl, UnixMillis},
    };

    /// A state whose last transaction is not committed.
    struct LastUncommitted(MemoryStore);

    impl Store for LastUncommitted {
        fn get(&self, key: &[u8]) -> Result<Option<StoredRecord>, StoreError> {
            self.0.get(key)
        }

        fn scan(
            &self,
            start: &[u8],
            end: &[u8],
            limit: usize,
        ) -> Result<Vec<(bytes::Bytes, StoredRecord)>, StoreError> {
            self.0.scan(start, end, limit)
        }

        fn revision(&self) -> u64 {
            self.0.revision()
        }

        fn committed_revision(&self) -> u64 {
            self.revision() - 1
        }

        fn range_revisions(&self) -> Option<&RangeRevisions> {
            self.0.range_revisions()
        }
    }

    #[test]
    fn value_from_a_range_is_not_shared_with_uncommitted_writes() {
        let keyring = Keyring::generate(UnixMillis::new(0), &mut TestRandom::new(1));
        let barrier = Barrier::new(&keyring).unwrap();
        let cache = DerivedCache::<u8, u64>::new(1 << 20);
        let get = |store: &dyn Store, computed| {
            let view = View::root(store, &barrier);
            let range = view.range_of::<Entities>(&[]);
            let compute = || view.scan::<Entities>(range.clone(), 1).map(|_| computed);

            let value = cache.get(&view, 0, |_| true, compute).unwrap();
            assert_eq!(view.into_reads().ranges, [range]);
            value
        };

        let mut committed = MemoryStore::default();
        committed.skip_revisions(1);
        let uncommitted = LastUncommitted(committed.clone());

        assert_eq!([get(&uncommitted, 1), get(&committed, 2)], [1, 2]);
        assert_eq!([get(&uncommitted, 3), get(&committed, 4)], [3, 2]);
    }

    #[test]
    fn row_is_decoded_once_per_revision() {
        let mut random = TestRandom::new(1);
        let barrier = Barrier::new(&Keyring::generate(UnixMillis::new(0), &mut random)).unwrap();
        let cache = SingletonCache::<TokenTunings>::default();
        let read = |store: &MemoryStore| cache.singleton(&View::root(store, &barrier)).unwrap();
        let tuning = |seconds| TokenTuning {
            default_ttl: None,
            max_ttl: Ttl::from_seconds(seconds).ok(),
        };
        let mut store = MemoryStore::default();
        assert_eq!(read(&store), None);
        let mut write = |store: &mut MemoryStore, seconds| {
            let mut txn = Txn::default();
            txn.insert_in::<TokenTunings>(
                &View::root(store, &barrier),
                &(),
                &tuning(seconds),
                &mut random,
            )
            .unwrap();
            store.commit(txn.into_ops());
        };
        write(&mut store, 1);
        let before = store.clone();
        let first = read(&store).unwrap();
        assert!(*first == tuning(1) && Arc::ptr_eq(&first, &read(&store).unwrap()));
        write(&mut store, 2);
        assert_eq!(*read(&store).unwrap(), tuning(2));
        // A view from before the change still sees the old value.
        assert_eq!(*read(&before).unwrap(), tuning(1));

        // A write that does not commit leaves its revision to another.
        let mut discarded = store.clone();
        write(&mut discarded, 3);
        let uncommitted = cache.singleton(&View::root(&LastUncommitted(discarded), &barrier));
        assert_eq!(*uncommitted.unwrap().unwrap(), tuning(3));
        write(&mut store, 4);
        assert_eq!(*read(&store).unwrap(), tuning(4));
    }
}
