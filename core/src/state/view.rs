//! Reads the state at one revision and records the read set, including absent keys. At commit, the
//! conflict resolver rejects a transaction if anything in its read set has changed since that
//! revision.

use std::{
    cell::RefCell,
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;

use super::{
    Dependencies, GroupMembers, Row, SharedTable, Store, StoreError, StoredRecord, Table, key_of,
    read_set::{ReadLog, ReadMark, ViewReadSet},
    table::{associated_data, key_in, range_in, read_key_in},
};
use crate::{
    barrier::{Barrier, BarrierError, NameChain},
    types::{GroupId, Namespace, UnixMillis},
};

/// An error from reading a row.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The barrier cannot decrypt a value: it was modified, moved, or encrypted with a newer key
    /// term.
    #[error("failed to decrypt a record in table {table}")]
    Barrier {
        /// The table's name.
        table: &'static str,
        /// The barrier's error.
        #[source]
        source: BarrierError,
    },
    /// A key or value is malformed or in an unknown format.
    #[error("a record in table {table} is malformed or has a newer format")]
    Malformed {
        /// The table's name.
        table: &'static str,
    },
}

/// The unique identity of a view.
#[derive(Clone, Debug)]
pub struct ViewId(Arc<()>);

impl PartialEq for ViewId {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// A view's own read set, or that of the view which it was derived from.
enum Reads<'a> {
    Own(RefCell<ReadLog>),
    Shared(&'a RefCell<ReadLog>),
}

impl Deref for Reads<'_> {
    type Target = RefCell<ReadLog>;

    fn deref(&self) -> &RefCell<ReadLog> {
        match self {
            Self::Own(reads) => reads,
            Self::Shared(reads) => reads,
        }
    }
}

/// A snapshot of the state at one revision, read through the barrier. Of the scoped tables, it has
/// only one namespace's rows.
pub struct View<'a> {
    store: &'a dyn Store,
    barrier: &'a Barrier,
    namespace: Namespace,
    reads: Reads<'a>,
    id: ViewId,
    /// The latest expiry time that this view or a fork found to have passed, in milliseconds.
    passed_expiry: Arc<AtomicU64>,
}

impl<'a> View<'a> {
    /// Creates a view of the snapshot `store` in the root namespace.
    pub fn root(store: &'a dyn Store, barrier: &'a Barrier) -> Self {
        Self::new(store, barrier, Namespace::ROOT)
    }

    /// Creates a view of the snapshot `store` in `namespace`.
    pub fn new(store: &'a dyn Store, barrier: &'a Barrier, namespace: Namespace) -> Self {
        Self {
            store,
            barrier,
            namespace,
            reads: Reads::Own(RefCell::new(ReadLog::new())),
            id: ViewId(Arc::new(())),
            passed_expiry: Arc::default(),
        }
    }

    /// Returns a view of the same state with a separate, empty read set. Use it for reads that no
    /// write depends on.
    pub fn fork(&self) -> View<'a> {
        View {
            passed_expiry: Arc::clone(&self.passed_expiry),
            ..View::new(self.store, self.barrier, self.namespace.clone())
        }
    }

    /// Returns this view in another namespace. The two share their read set and their identity.
    pub fn in_namespace(&self, namespace: &Namespace) -> View<'_> {
        View {
            store: self.store,
            barrier: self.barrier,
            namespace: namespace.clone(),
            reads: Reads::Shared(&self.reads),
            id: self.id.clone(),
            passed_expiry: Arc::clone(&self.passed_expiry),
        }
    }

    /// Returns the view's namespace.
    pub fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Returns the stored form of a path in the view's namespace.
    pub fn name_chain<'n>(&self, names: impl Iterator<Item = &'n str>) -> NameChain {
        self.barrier.name_chain(&self.namespace, names)
    }

    /// Returns the storage key of a row in the view's namespace.
    pub fn key_of<T: Table>(&self, key: &T::Key) -> Bytes {
        key_in::<T>(self.namespace.id(), key)
    }

    /// Like [`super::range_of`], in the view's namespace.
    pub fn range_of<T: Table>(&self, prefix: &[u8]) -> (Bytes, Bytes) {
        range_in::<T>(self.namespace.id(), prefix)
    }

    /// Returns this view's identity, which differs even between views of the same state.
    pub fn id(&self) -> &ViewId {
        &self.id
    }

    /// Returns the barrier, which writes must also use.
    pub fn barrier(&self) -> &'a Barrier {
        self.barrier
    }

    /// Returns the revision of the state. If it is not [committed](Self::is_committed), the state
    /// may lack earlier uncommitted writes. A transaction that read their rows conflicts.
    pub fn revision(&self) -> u64 {
        self.store.revision()
    }

    /// Returns whether the write at `revision` is committed. If not, it may be discarded and its
    /// revision reused, so nothing derived from it may enter a shared cache.
    pub fn is_committed(&self, revision: u64) -> bool {
        revision <= self.store.committed_revision()
    }

    /// Returns the cluster version; see [`crate::cluster_version`].
    pub(crate) fn cluster_version(&self) -> u32 {
        self.store.cluster_version()
    }

    /// Returns whether an expiry time that a renewal can extend has passed at `now`.
    ///
    /// If it has not, a transaction that is planned on this view must be sequenced before it does.
    /// If it has, an earlier renewal may still commit; see [`Self::pending_expiry`].
    pub fn has_expired(&self, expiry: UnixMillis, now: UnixMillis) -> bool {
        if now < expiry {
            self.reads.borrow_mut().add_expiry(expiry);
            return false;
        }
        self.passed_expiry.fetch_max(expiry.get(), Relaxed);
        true
    }

    /// Returns the latest expiry time that was found to have passed, unless it is final. It is
    /// final once the state has applied an entry that is stamped with that time. Until then, no
    /// result of this view may be reported.
    pub fn pending_expiry(&self) -> Option<UnixMillis> {
        let expiry = UnixMillis::new(self.passed_expiry.load(Relaxed));
        (expiry > self.store.committed_time()).then_some(expiry)
    }

    /// Marks the current extent of the read set.
    pub fn mark_reads(&self) -> ReadMark {
        self.reads.borrow().mark()
    }

    /// Removes the reads since `mark` from the read set, because no write depends on them.
    pub fn forget_reads_since(&self, mark: ReadMark) {
        self.reads.borrow_mut().truncate(mark);
    }

    /// Returns the rows that were read since `mark`. Returns `None` if a value that was computed from
    /// them must not be cached, because one is uncommitted or an untracked range was read.
    pub(crate) fn dependencies_since(
        &self,
        mark: ReadMark,
    ) -> Result<Option<Dependencies>, ReadError> {
        let reads = self.reads.borrow();
        let ranges = reads.ranges_since(mark);
        Ok(Dependencies::read(
            self.store,
            reads.keys_since(mark),
            ranges,
        )?)
    }

    /// Returns whether the rows have the same revisions in this view. If so, they enter the read
    /// set.
    pub(crate) fn depend_if_unchanged(&self, rows: Arc<Dependencies>) -> Result<bool, ReadError> {
        let are_unchanged = rows.are_unchanged(self.store)?;
        if are_unchanged {
            self.reads.borrow_mut().add_shared(rows);
        }
        Ok(are_unchanged)
    }

    /// Returns the read set, and starts a new one.
    pub fn take_reads(&self) -> ViewReadSet {
        self.reads.take().into_set(self.revision())
    }

    /// Returns a copy of the current read set.
    pub fn reads(&self) -> ViewReadSet {
        self.reads.borrow().to_set(self.revision())
    }

    /// Consumes the view and returns its read set.
    pub fn into_reads(self) -> ViewReadSet {
        self.take_reads()
    }

    /// Reads one row and adds its key to the read set.
    pub fn get<T: Table>(&self, key: &T::Key) -> Result<Option<Row<T>>, ReadError> {
        let mut reads = self.reads.borrow_mut();
        let storage_key = reads.add::<T>(self.namespace.id(), key);
        let stored = self.store.get(storage_key)?;
        stored
            .map(|stored| decode_row(self.barrier, key.clone(), storage_key, &stored))
            .transpose()
    }

    /// Like [`Self::get`], but returns the row as it is stored.
    pub fn get_stored<T: Table>(&self, key: &T::Key) -> Result<Option<StoredRecord>, ReadError> {
        let mut reads = self.reads.borrow_mut();
        Ok(self.store.get(reads.add::<T>(self.namespace.id(), key))?)
    }

    /// Decrypts and decodes the result of [`Self::get_stored`].
    pub(crate) fn decode<T: Table>(
        &self,
        key: &T::Key,
        stored: &StoredRecord,
    ) -> Result<T::Value, ReadError> {
        let row = decode_row::<T>(self.barrier, key.clone(), &self.key_of::<T>(key), stored)?;
        Ok(row.value)
    }

    /// Reads one row without adding it to the read set. Use it where a stale value is harmless.
    pub fn peek_row<T: Table>(&self, key: &T::Key) -> Result<Option<Row<T>>, ReadError> {
        let storage_key = self.key_of::<T>(key);
        let stored = self.store.get(&storage_key)?;
        stored
            .map(|stored| decode_row(self.barrier, key.clone(), &storage_key, &stored))
            .transpose()
    }

    /// Returns the revision that last wrote a row, or `None` if it does not exist, and adds the key
    /// to the read set. The value is not read, which suits data cached by revision.
    pub fn mod_revision<T: Table>(&self, key: &T::Key) -> Result<Option<u64>, ReadError> {
        let mut reads = self.reads.borrow_mut();
        Ok(self
            .store
            .mod_revision(reads.add::<T>(self.namespace.id(), key))?)
    }

    /// Like [`Self::mod_revision`], but does not add to the read set. Use it when any change to
    /// this row also changes another row that is in the read set.
    pub fn peek_revision<T: Table>(&self, key: &T::Key) -> Result<Option<u64>, ReadError> {
        Ok(self.store.mod_revision(&self.key_of::<T>(key))?)
    }

    /// Adds a row to the read set without reading it. Use it when the caller relies on an in-memory
    /// copy of the row, or already knows whether the row exists.
    pub fn depend_on<T: Table>(&self, key: &T::Key) {
        self.reads.borrow_mut().add::<T>(self.namespace.id(), key);
    }

    /// Like [`Self::depend_on`], for a raw storage key.
    pub(crate) fn depend_on_key(&self, key: &[u8]) {
        self.reads.borrow_mut().add_storage_key(key);
    }

    /// Like [`Self::depend_on`], for the rows from `start` (inclusive) to `end` (exclusive).
    pub fn depend_on_range(&self, (start, end): (Bytes, Bytes)) {
        self.reads.borrow_mut().add_range(start, end);
    }

    /// Returns the number of a group's member entities, if the store has counted them. Their rows
    /// enter the read set without being read.
    pub(crate) fn group_size(&self, group: GroupId) -> Option<usize> {
        let range = self.range_of::<GroupMembers>(&GroupMembers::entities_prefix(group));
        let size = self.store.group_sizes()?.get(&range.0)?;

        self.depend_on_range(range);
        Some(size)
    }

    /// Reads the first `limit` rows from `start` (inclusive) to `end` (exclusive), or fewer if they
    /// are large. If the limit is reached, only the range up to the last row enters the read set.
    pub fn scan<T: Table>(
        &self,
        range: (Bytes, Bytes),
        limit: usize,
    ) -> Result<Vec<Row<T>>, ReadError> {
        self.decode_rows(self.scan_stored(range, limit)?)
    }

    /// Like [`Self::scan`], but decodes each value with `decode`, which may skip unneeded fields.
    pub fn scan_with<T: Table, V>(
        &self,
        range: (Bytes, Bytes),
        limit: usize,
        decode: impl Fn(&[u8]) -> Option<V>,
    ) -> Result<Vec<(T::Key, V)>, ReadError> {
        let found = self.scan_stored(range, limit)?;

        let rows = found.iter().map(|(storage_key, stored)| {
            let key = read_key_in::<T>(self.namespace.id(), storage_key);
            let key = key.ok_or(ReadError::Malformed { table: T::NAME })?;
            let value = decode_value::<T, V>(self.barrier, storage_key, stored, &decode)?;
            Ok((key, value))
        });
        rows.collect()
    }

    fn scan_stored(
        &self,
        (start, end): (Bytes, Bytes),
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, ReadError> {
        let found = self.store.scan(&start, &end, limit)?;
        let read_to = match found.last() {
            Some((last, _)) if found.len() >= limit => successor(last),
            _ => end,
        };
        self.reads.borrow_mut().add_range(start, read_to);
        Ok(found)
    }

    /// Returns the key of a page's last row if another row follows before `end`. A short page does
    /// not imply the end, because large rows shorten it. Does not add to the read set.
    pub fn last_key_if_more<T: Table<Key: Clone>>(
        &self,
        page: &[Row<T>],
        end: Bytes,
    ) -> Result<Option<T::Key>, ReadError> {
        let Some(last) = page.last() else {
            return Ok(None);
        };
        let rest = self
            .store
            .scan(&successor(&self.key_of::<T>(&last.key)), &end, 1)?;
        Ok((!rest.is_empty()).then(|| last.key.clone()))
    }

    /// Like [`Self::scan`], but does not add to the read set. Use it when a transaction depends on
    /// individual rows, and not on the absence of others.
    pub fn peek<T: Table>(
        &self,
        (start, end): (Bytes, Bytes),
        limit: usize,
    ) -> Result<Vec<Row<T>>, ReadError> {
        self.decode_rows(self.store.scan(&start, &end, limit)?)
    }

    /// Returns the keys of the first `limit` rows from `start` (inclusive) to `end` (exclusive),
    /// each with the row's stored size in bytes. Decrypts nothing and does not add to the read set.
    pub fn peek_sizes<T: Table>(
        &self,
        (start, end): (Bytes, Bytes),
        limit: usize,
    ) -> Result<Vec<(T::Key, usize)>, ReadError> {
        let found = self.store.scan(&start, &end, limit)?;
        let size = |(storage_key, stored): (Bytes, StoredRecord)| {
            let key = read_key_in::<T>(self.namespace.id(), &storage_key)?;
            Some((key, storage_key.len() + stored.value.len()))
        };
        found
            .into_iter()
            .map(|row| size(row).ok_or(ReadError::Malformed { table: T::NAME }))
            .collect()
    }

    /// Returns the keys of the first `limit` rows from `start` (inclusive) to `end` (exclusive),
    /// each with its create revision. Decrypts nothing and does not add to the read set.
    pub fn peek_keys<T: Table>(
        &self,
        (start, end): (Bytes, Bytes),
        limit: usize,
    ) -> Result<Vec<(T::Key, u64)>, ReadError> {
        let found = self.store.scan(&start, &end, limit)?;
        let key_and_revision = |(storage_key, stored): (Bytes, StoredRecord)| {
            let key = read_key_in::<T>(self.namespace.id(), &storage_key)?;
            Some((key, stored.create_revision))
        };
        found
            .into_iter()
            .map(|row| key_and_revision(row).ok_or(ReadError::Malformed { table: T::NAME }))
            .collect()
    }

    /// Like [`Self::peek`], but returns the rows as they are stored.
    pub(crate) fn peek_stored(
        &self,
        (start, end): (&[u8], &[u8]),
        limit: usize,
    ) -> Result<Vec<(Bytes, StoredRecord)>, ReadError> {
        Ok(self.store.scan(start, end, limit)?)
    }

    /// Decrypts and decodes a row that [`Self::peek_stored`] has returned.
    pub(crate) fn decode_stored<T: Table>(
        &self,
        storage_key: &[u8],
        stored: &StoredRecord,
    ) -> Result<Row<T>, ReadError> {
        let key = read_key_in::<T>(self.namespace.id(), storage_key);
        let key = key.ok_or(ReadError::Malformed { table: T::NAME })?;
        decode_row(self.barrier, key, storage_key, stored)
    }

    fn decode_rows<T: Table>(
        &self,
        found: Vec<(Bytes, StoredRecord)>,
    ) -> Result<Vec<Row<T>>, ReadError> {
        let rows = found.iter();
        rows.map(|(storage_key, stored)| self.decode_stored(storage_key, stored))
            .collect()
    }
}

/// Decrypts and decodes a stored row.
pub(super) fn decode_row<T: Table>(
    barrier: &Barrier,
    key: T::Key,
    storage_key: &[u8],
    stored: &StoredRecord,
) -> Result<Row<T>, ReadError> {
    Ok(Row {
        key,
        value: decode_value::<T, _>(barrier, storage_key, stored, T::decode)?,
        create_revision: stored.create_revision,
        mod_revision: stored.mod_revision,
    })
}

/// Decrypts a stored row of table `T`, and decodes its value with `decode`.
fn decode_value<T: Table, V>(
    barrier: &Barrier,
    storage_key: &[u8],
    stored: &StoredRecord,
    decode: impl FnOnce(&[u8]) -> Option<V>,
) -> Result<V, ReadError> {
    let value = if T::ENCRYPTED {
        let decrypted = barrier.open(associated_data::<T>(storage_key), &stored.value);
        let decrypted = decrypted.map_err(|source| ReadError::Barrier {
            table: T::NAME,
            source,
        })?;
        decode(&decrypted)
    } else {
        decode(&stored.value)
    };

    let malformed = ReadError::Malformed { table: T::NAME };
    let (_, revision) = storage_key.split_at(storage_key.len().min(2));
    if T::AT_REVISION && revision != stored.mod_revision.to_be_bytes() {
        return Err(malformed);
    }

    value.ok_or(malformed)
}

/// Reads a row of an unencrypted table. These are the only rows that a sealed node can read.
pub fn read_plain<T: SharedTable>(
    store: &dyn Store,
    key: &T::Key,
) -> Result<Option<T::Value>, ReadError> {
    let malformed = ReadError::Malformed { table: T::NAME };
    if T::ENCRYPTED {
        return Err(malformed);
    }
    match store.get(&key_of::<T>(key))? {
        None => Ok(None),
        Some(stored) => T::decode(&stored.value).map(Some).ok_or(malformed),
    }
}

/// Returns the smallest key greater than `key`.
pub fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
