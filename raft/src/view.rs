//! Immutable views of the state, each pinned at one applied index. A view belongs to one generation
//! (state database), and all its reads fail after a snapshot install replaces that generation.

mod applied_scan;
mod checked_reads;

use std::{
    any::Any,
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use rocksdb::{DB, ReadOptions, Snapshot};

use self::applied_scan::ScanLimits;
pub use crate::state::error::ViewError;
use crate::{
    codec::CodecError,
    limits::BACKUP_READ_AHEAD_BYTES,
    read_memo::{self, ReadMemo, Row},
    state::{AppliedInfo, AppliedRecord, Derived, Generation, read_applied},
    txn::Record,
    types::Revision,
    uncommitted::{Basis, Uncommitted},
};

/// Format version of a record's header.
pub const RECORD_FORMAT: u8 = 1;
/// Size of a record's header: format, create revision and mod revision.
pub const RECORD_HEADER_BYTES: usize = 1 + 8 + 8;
/// Maximum size of the keys and payloads that [`View::scan`] returns, excluding the last row.
pub const SCAN_BYTES_MAX: usize = 16 << 20;

/// The state at one applied index. Cheap to clone; reads may touch the disk.
#[derive(Clone)]
pub struct View(Arc<Pinned>, Option<Arc<Uncommitted>>);

/// Field order matters: the snapshot is released before the generation it reads.
struct Pinned {
    snapshot: Snapshot<'static>,
    applied: AppliedRecord,
    generation: Arc<Generation>,
    memo: ReadMemo,
    /// Set before the view is published.
    derived: OnceLock<Derived>,
}

impl View {
    /// Pins a generation's current state, and reads the applied index from that pinned state.
    #[allow(unsafe_code)]
    pub(crate) fn pin(generation: Arc<Generation>) -> Result<Self, ViewError> {
        let db: *const DB = generation.db()?;
        // SAFETY: the database lives inside the allocation of `generation`, which doesn't move
        // while an `Arc` to it exists, and is taken out of it only by the drop of the last `Arc`.
        // `Pinned` holds such an `Arc` and, by its field order, drops the snapshot (which borrows
        // the database) before it. The 'static reference is not visible outside of `Pinned`: reads
        // return copies of the data.
        let db: &'static DB = unsafe { &*db };
        let snapshot = db.snapshot();
        let applied = read_applied(|key| snapshot.get(key))?;
        let pinned = Pinned {
            snapshot,
            applied,
            generation,
            memo: ReadMemo::default(),
            derived: OnceLock::new(),
        };
        Ok(Self(Arc::new(pinned), None))
    }

    /// Layers uncommitted writes over this view. They must have been obtained before the view was,
    /// or they may be ignored. They affect only [`Self::get`], [`Self::mod_revision`],
    /// [`Self::scan`], [`Self::scan_bounded`] and [`Self::revision`].
    #[must_use]
    pub fn with(self, uncommitted: Uncommitted) -> Self {
        let uncommitted = uncommitted.after(self.applied_revision());
        Self(self.0, uncommitted.map(Arc::new))
    }

    /// Returns what this view has read so far, if it has uncommitted writes.
    pub fn basis(&self) -> Option<Basis> {
        self.1.as_deref().map(Uncommitted::basis)
    }

    /// Returns the value that the observer derived from exactly this applied state, if it is a `T`.
    pub fn derived<T: Any + Send + Sync>(&self) -> Option<&T> {
        self.0.derived.get()?.as_deref()?.downcast_ref()
    }

    pub(crate) fn clone_derived(&self) -> Derived {
        self.0.derived.get()?.clone()
    }

    pub(crate) fn set_derived(&self, derived: Derived) {
        self.0.derived.get_or_init(|| derived);
    }

    pub(crate) fn generation(&self) -> &Arc<Generation> {
        &self.0.generation
    }

    pub(crate) fn applied_record(&self) -> &AppliedRecord {
        &self.0.applied
    }

    pub(crate) fn applied(&self) -> AppliedInfo {
        self.0.applied.info()
    }

    /// Returns the revision of the last transaction in this view.
    pub fn revision(&self) -> Revision {
        self.1
            .as_deref()
            .map_or(self.applied_revision(), Uncommitted::revision)
    }

    /// Returns the revision of the last applied transaction.
    pub fn applied_revision(&self) -> Revision {
        self.0.applied.revision
    }

    /// Returns the cluster time of the last applied entry, in milliseconds since the Unix epoch.
    pub fn time_ms(&self) -> u64 {
        self.0.applied.time_ms
    }

    /// Returns the restore epoch: the number of restores so far.
    pub fn restores(&self) -> u64 {
        self.0.applied.restores
    }

    /// Returns the cluster version. It never decreases, not even in a restore.
    pub fn cluster_version(&self) -> u32 {
        self.0.applied.cluster_version
    }

    /// Returns the index of the last applied log entry.
    pub fn applied_index(&self) -> u64 {
        self.applied().index
    }

    /// Returns whether a snapshot has replaced this view's state, so that reads fail.
    pub fn is_replaced(&self) -> bool {
        self.0.generation.is_retired()
    }

    /// Returns the record at `key`.
    pub fn get(&self, key: &[u8]) -> Result<Option<Record>, ViewError> {
        self.check_not_replaced()?;
        self.count_rows_read(1);
        if let Some(written) = self.1.as_ref().and_then(|rows| rows.get(key)) {
            return Ok(written);
        }
        let knows_revision = match self.0.memo.get(key) {
            Some(Row::Absent) => return Ok(None),
            Some(Row::Record(record)) => return Ok(Some(record)),
            known => known.is_some(),
        };
        let stored = self.get_stored(key)?;
        let record = stored.map(|stored| decode_record(&stored)).transpose()?;
        let fits = |record: &Record| record.value.len() <= read_memo::VALUE_BYTES_MAX;
        if !knows_revision || record.as_ref().is_some_and(fits) {
            let row = record.clone().map_or(Row::Absent, Row::Record);
            self.0.memo.insert(key, row);
        }
        Ok(record)
    }

    /// Returns the revision that last wrote a key, without copying its value.
    pub fn mod_revision(&self, key: &[u8]) -> Result<Option<Revision>, ViewError> {
        self.check_not_replaced()?;
        self.count_rows_read(1);

        if let Some(written) = self.1.as_ref().and_then(|rows| rows.get(key)) {
            return Ok(written.map(|record| record.mod_revision));
        }
        match self.0.memo.get(key) {
            Some(Row::Absent) => return Ok(None),
            Some(Row::Revision(revision)) => return Ok(Some(revision)),
            Some(Row::Record(record)) => return Ok(Some(record.mod_revision)),
            None => {}
        }

        let Some(stored) = self.get_stored(key)? else {
            self.0.memo.insert(key, Row::Absent);
            return Ok(None);
        };
        let header = stored.get(..RECORD_HEADER_BYTES).unwrap_or(&stored);
        let revision = decode_record(header)?.mod_revision;
        self.0.memo.insert(key, Row::Revision(revision));
        Ok(Some(revision))
    }

    /// Returns up to `limit` records from `start` (inclusive) to `end` (exclusive), in key order.
    /// Returns fewer if they reach [`SCAN_BYTES_MAX`].
    pub fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Record)>, ViewError> {
        let limits = ScanLimits {
            looks_ahead: false,
            ..ScanLimits::new(limit, SCAN_BYTES_MAX)
        };

        Ok(self.scan_within(start, end, limits)?.rows)
    }

    /// Like [`Self::scan`], but stops once keys and payloads reach `bytes_max`, and reports whether
    /// the range has more rows.
    pub fn scan_bounded(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
        bytes_max: usize,
    ) -> Result<Scan, ViewError> {
        self.scan_within(start, end, ScanLimits::new(limit, bytes_max))
    }

    fn scan_within(&self, start: &[u8], end: &[u8], limits: ScanLimits) -> Result<Scan, ViewError> {
        let written = self.1.as_ref().map(|rows| rows.range(start, end));
        let Some(mut written) = written.filter(|written| !written.is_empty()) else {
            return self.scan_applied(start, end, limits);
        };

        let mut scan = Scan::default();
        let mut bytes = 0;
        let mut from = start.to_vec();

        // Uncommitted deletions can empty a page of applied rows, so this may take several.
        loop {
            let page_rows = limits.rows.saturating_add(written.len()).max(1);
            let page_limits = ScanLimits::new(page_rows, limits.bytes.max(1));
            let page = self.scan_applied(&from, end, page_limits)?;
            let mut later = BTreeMap::new();
            if let Some((last, _)) = page.rows.last().filter(|_| page.more) {
                from = [last.as_ref(), &[0]].concat();
                later = written.split_off(from.as_slice());
            }

            let mut rows: BTreeMap<_, _> = page
                .rows
                .into_iter()
                .map(|(key, row)| (key, Some(row)))
                .collect();
            rows.extend(std::mem::replace(&mut written, later));
            for (key, record) in rows {
                let Some(record) = record else { continue };
                if limits.are_reached(scan.rows.len(), bytes) {
                    scan.more = true;
                    return Ok(scan);
                }
                bytes += key.len() + record.value.len();
                scan.rows.push((key, record));
            }

            if !page.more {
                return Ok(scan);
            }
        }
    }

    /// Returns up to `limit` keys from `start` (inclusive) to `end` (exclusive), in order. It is
    /// meant for statistics, so it neither fills the cache nor adds to the rows read. Blocks.
    pub fn scan_keys(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Bytes>, ViewError> {
        self.check_not_replaced()?;
        let mut options = uncached_read_options();
        options.set_iterate_upper_bound(end);
        let mut rows = self.0.snapshot.raw_iterator_opt(options);
        rows.seek(start);
        let mut keys = Vec::new();
        while let Some(key) = rows.key().filter(|_| keys.len() < limit) {
            keys.push(Bytes::copy_from_slice(key));
            rows.next();
        }
        self.check_scan(&rows, start, keys.len())?;
        Ok(keys)
    }

    /// Returns whether a record exists. Like [`Self::scan_keys`], it does not add to the rows read.
    pub fn contains_key(&self, key: &[u8]) -> Result<bool, ViewError> {
        self.check_not_replaced()?;
        Ok(self.get_stored(key)?.is_some())
    }

    /// Passes every record from `start` (inclusive) to `end` (exclusive) to `visit`, in key order.
    /// Does not fill the cache, because it is meant for one pass over the whole state. Blocks.
    pub(crate) fn for_each_record<E: From<ViewError>>(
        &self,
        start: &[u8],
        end: &[u8],
        mut visit: impl FnMut(Bytes, Record) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut options = uncached_read_options();
        options.set_iterate_upper_bound(end);
        options.set_readahead_size(BACKUP_READ_AHEAD_BYTES);
        let mut rows = self.0.snapshot.raw_iterator_opt(options);
        rows.seek(start);

        let mut last = Bytes::copy_from_slice(start);
        while let Some((key, value)) = rows.item() {
            self.check_not_replaced()?;
            self.count_rows_read(1);
            let record = decode_record(value).map_err(ViewError::from)?;
            last = Bytes::copy_from_slice(key);
            visit(last.clone(), record)?;
            rows.next();
        }

        self.check_scan(&rows, &last, 1)?;
        Ok(self.check_not_replaced()?)
    }

    /// Like [`Self::get`], but does not fill the cache.
    pub(crate) fn get_uncached(&self, key: &[u8]) -> Result<Option<Record>, ViewError> {
        self.check_not_replaced()?;
        self.count_rows_read(1);
        match self.get_stored_with(key, uncached_read_options())? {
            Some(value) => Ok(Some(decode_record(&value)?)),
            None => Ok(None),
        }
    }

    /// Returns the raw bytes of a key whose value has no record header.
    pub(crate) fn get_raw(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.check_not_replaced()?;
        Ok(self.get_stored(key)?.map(|stored| stored.to_vec()))
    }

    /// Passes each key from `start` on, with its raw bytes, to `visit`, until that returns false.
    pub(crate) fn for_each_raw(
        &self,
        start: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        let mut rows = self.0.snapshot.raw_iterator_opt(uncached_read_options());
        rows.seek(start);

        let mut visited = 0;
        while rows.item().is_some_and(|(key, value)| visit(key, value)) {
            visited += 1;
            rows.next();
        }

        self.check_scan(&rows, start, visited)
    }

    fn count_rows_read(&self, rows: usize) {
        self.0.generation.rows_read().add(rows);
    }

    fn check_not_replaced(&self) -> Result<(), ViewError> {
        if self.is_replaced() {
            return Err(ViewError::GenerationReplaced);
        }
        Ok(())
    }
}

fn uncached_read_options() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options
}

/// The result of a bounded scan.
#[derive(Default)]
pub struct Scan {
    /// Keys and records, in order.
    pub rows: Vec<(Bytes, Record)>,
    /// Whether the range has more rows.
    pub more: bool,
}

/// Encodes a record into `buffer`, replacing its content.
pub(crate) fn encode_record(
    buffer: &mut Vec<u8>,
    create_revision: Revision,
    mod_revision: Revision,
    payload: &[u8],
) {
    buffer.clear();
    buffer.reserve(RECORD_HEADER_BYTES + payload.len());
    buffer.push(RECORD_FORMAT);
    buffer.extend_from_slice(&create_revision.to_be_bytes());
    buffer.extend_from_slice(&mod_revision.to_be_bytes());
    buffer.extend_from_slice(payload);
}

/// Decodes a stored record.
pub(crate) fn decode_record(stored: &[u8]) -> Result<Record, CodecError> {
    let undecodable = || CodecError::Undecodable {
        what: "record",
        reason: format!("{} bytes", stored.len()),
    };

    let (header, payload) = stored
        .split_at_checked(RECORD_HEADER_BYTES)
        .ok_or_else(undecodable)?;
    let (format, revisions) = header.split_first().ok_or_else(undecodable)?;

    match *format {
        RECORD_FORMAT => {}
        0 => return Err(undecodable()),
        newer => {
            return Err(CodecError::NewerFormat {
                what: "record",
                found: u32::from(newer),
            });
        }
    }

    let revision = |bytes: &[u8]| bytes.try_into().map(u64::from_be_bytes);
    let (create, modify) = revisions.split_at(8);
    Ok(Record {
        value: Bytes::copy_from_slice(payload),
        create_revision: revision(create).map_err(|_| undecodable())?,
        mod_revision: revision(modify).map_err(|_| undecodable())?,
    })
}
