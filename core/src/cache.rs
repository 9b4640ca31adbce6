//! Caches of decoded rows and compiled policies. Each entry is checked against its source rows, so a
//! lookup never returns stale data. Caching affects only performance.

#![expect(
    clippy::disallowed_types,
    reason = "the cache is shared between the server's threads and does not affect results"
)]

use std::{
    fmt,
    hash::Hash,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;

use crate::{
    barrier::{NameChain, TokenHash},
    policy::AclCache,
    sized_lru::SizedLru,
    state::{
        AuditedHeaders, Entities, Groups, LeaseQuotas, Mounts, ReadError, Table, TokenRecord,
        Tokens, View,
    },
    types::limits::{ROW_CACHE_ENTRIES_MAX, TOKEN_CACHE_BYTES_MAX},
};

/// The caches shared by all requests on a node.
///
/// They hold plaintext, so they are dropped when the node seals. They are also dropped on
/// restore, because the restored state may use the same revisions for different data.
#[derive(Debug, Default)]
pub struct Cache {
    /// Compiled policies.
    pub acls: AclCache,
    /// Tokens that were used recently.
    pub(crate) tokens: TokenCache,
    /// The mount table.
    pub mounts: RowCache<Mounts>,
    /// Entities whose tokens were used recently.
    pub entities: RowCache<Entities>,
    /// The groups of those entities.
    pub groups: RowCache<Groups>,
    /// The lease count quotas, without their counters.
    pub(crate) lease_quotas: RowCache<LeaseQuotas>,
    /// Request headers to include in audit records.
    pub audited_headers: RowCache<AuditedHeaders>,
}

/// Decoded rows by key, each with its modification revision.
type Rows<T> = SizedLru<<T as Table>::Key, (u64, Arc<<T as Table>::Value>)>;

/// A bounded cache of one table's decoded rows.
pub struct RowCache<T: Table<Key: Hash + Eq>>(Mutex<Rows<T>>);

impl<T: Table<Key: Hash + Eq>> RowCache<T> {
    /// Returns the row for `key` as of `view`, and adds the key to the view's read set.
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn row(&self, view: &View<'_>, key: &T::Key) -> Result<Option<Arc<T::Value>>, ReadError> {
        let Some(revision) = view.mod_revision::<T>(key)? else {
            return Ok(None);
        };
        let cached = self.rows().get(key).cloned();
        if let Some((_, value)) = cached.filter(|(cached_revision, _)| *cached_revision == revision)
        {
            return Ok(Some(value));
        }
        let value = view.get::<T>(key)?.map(|row| Arc::new(row.value));
        if let Some(value) = value.clone().filter(|_| view.is_committed(revision)) {
            self.rows().insert(key.clone(), (revision, value), 1);
        }
        Ok(value)
    }

    fn rows(&self) -> MutexGuard<'_, Rows<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Table<Key = ()>> RowCache<T> {
    /// Returns the only row of a single-row table. See [`Self::row`].
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn singleton(&self, view: &View<'_>) -> Result<Option<Arc<T::Value>>, ReadError> {
        self.row(view, &())
    }
}

impl<T: Table<Key: Hash + Eq>> Default for RowCache<T> {
    fn default() -> Self {
        Self(Mutex::new(SizedLru::new(ROW_CACHE_ENTRIES_MAX)))
    }
}

impl<T: Table<Key: Hash + Eq>> fmt::Debug for RowCache<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RowCache(..)")
    }
}

/// Decoded token records, each with the ciphertext that it came from. It says nothing about whether
/// a token is valid.
pub(crate) struct TokenCache(Mutex<SizedLru<TokenHash, (Bytes, DecodedToken)>>);

/// A token's record, with the hashes that every request would otherwise compute from it.
#[derive(Clone)]
pub(crate) struct DecodedToken {
    pub record: Arc<TokenRecord>,
    /// The stored form of the path that issued the token.
    pub path: NameChain,
}

impl TokenCache {
    /// Returns a token as of `view` and the revision that created it, and adds the key to the view's
    /// read set. Unlike [`RowCache::row`], a miss reads storage only once.
    pub(crate) fn token(
        &self,
        view: &View<'_>,
        hash: &TokenHash,
    ) -> Result<Option<(DecodedToken, u64)>, ReadError> {
        /// The approximate memory of an entry, besides its ciphertext and its strings.
        const ENTRY_BYTES: usize = 1 << 10;
        let tokens = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(stored) = view.get_stored::<Tokens>(hash)? else {
            return Ok(None);
        };
        if let Some((ciphertext, token)) = tokens().get(hash)
            && *ciphertext == stored.value
        {
            return Ok(Some((token.clone(), stored.create_revision)));
        }
        let record = Arc::new(view.decode::<Tokens>(hash, &stored)?);
        let path = view.barrier().name_chain(record.path.split('/'));
        let token = DecodedToken { record, path };
        if view.is_committed(stored.mod_revision) {
            let bytes = ENTRY_BYTES + 2 * stored.value.len();
            tokens().insert(*hash, (stored.value, token.clone()), bytes);
        }
        Ok(Some((token, stored.create_revision)))
    }
}

impl Default for TokenCache {
    fn default() -> Self {
        Self(Mutex::new(SizedLru::new(TOKEN_CACHE_BYTES_MAX)))
    }
}

impl fmt::Debug for TokenCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenCache(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        barrier::{Barrier, Keyring},
        state::{Store, StoreError, StoredRecord, TokenTuning, TokenTunings, Txn},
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
    }

    #[test]
    fn row_is_decoded_once_per_revision() {
        let mut random = TestRandom::new(1);
        let barrier = Barrier::new(&Keyring::generate(UnixMillis::new(0), &mut random)).unwrap();
        let cache = RowCache::<TokenTunings>::default();
        let read = |store: &MemoryStore| cache.singleton(&View::new(store, &barrier)).unwrap();
        let tuning = |seconds| TokenTuning {
            default_ttl: None,
            max_ttl: Ttl::from_seconds(seconds).ok(),
        };
        let mut store = MemoryStore::default();
        assert_eq!(read(&store), None);
        let mut write = |store: &mut MemoryStore, seconds| {
            let mut txn = Txn::default();
            txn.insert::<TokenTunings>(&barrier, &(), &tuning(seconds), &mut random)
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
        let uncommitted = cache.singleton(&View::new(&LastUncommitted(discarded), &barrier));
        assert_eq!(*uncommitted.unwrap().unwrap(), tuning(3));
        write(&mut store, 4);
        assert_eq!(*read(&store).unwrap(), tuning(4));
    }
}
