//! Scans a view's applied rows. RocksDB has to skip deleted rows one by one until they are compacted,
//! so the cost of a scan does not follow from the number of rows that it returns.

use bytes::Bytes;
use rocksdb::{ErrorKind, ReadOptions};
use tenure_platform::blocking::block_in_place;
use tokio::time::Instant;

use super::{Scan, View, ViewError, decode_record};

/// A scan is slow if it skips this many consecutive deleted rows.
const SLOW_SCAN_SKIPS: u64 = 2_048;
/// Skipping this many deleted rows costs about as much as starting a scan.
const SEARCH_SKIPS_MAX: u64 = 16;

/// Where a scan stops.
#[derive(Clone, Copy)]
pub(super) struct ScanLimits {
    pub rows: usize,
    pub bytes: usize,
    /// Whether to find the row after the last one returned. If not, [`Scan::more`] means nothing.
    pub looks_ahead: bool,
}

impl ScanLimits {
    pub fn new(rows: usize, bytes: usize) -> Self {
        Self {
            rows,
            bytes,
            looks_ahead: true,
        }
    }

    pub fn are_reached(self, rows: usize, bytes: usize) -> bool {
        rows >= self.rows || bytes >= self.bytes
    }
}

impl View {
    /// Returns the first applied key from `start` on, or `end` if there is none before it. Returns
    /// `None` if finding it would be slow, because deleted rows are in the way.
    pub fn next_applied_key(&self, start: &[u8], end: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let found = self.iterate(start, end, ScanLimits::new(0, 0), Some(SEARCH_SKIPS_MAX));

        Ok(unless_incomplete(found)?.map(|(_, stopped_at)| stopped_at))
    }

    pub(super) fn scan_applied(
        &self,
        start: &[u8],
        end: &[u8],
        limits: ScanLimits,
    ) -> Result<Scan, ViewError> {
        let quick = self.iterate(start, end, limits, Some(SLOW_SCAN_SKIPS));
        if let Some((scan, _)) = unless_incomplete(quick)? {
            return Ok(scan);
        }

        // After a mass deletion, this can take seconds.
        block_in_place(|| {
            let started = Instant::now();
            let (scan, stopped_at) = self.iterate(start, end, limits, None)?;
            let took = started.elapsed();
            tracing::debug!(?took, "a scan skipped many deleted rows");

            let range = (Bytes::copy_from_slice(start), stopped_at);
            self.generation().slow_scans().record(range, took);
            Ok(scan)
        })
    }

    /// Returns the rows, and the key at which the scan stopped. Fails as incomplete at a run of more
    /// than `skips_max` deleted rows.
    fn iterate(
        &self,
        start: &[u8],
        end: &[u8],
        limits: ScanLimits,
        skips_max: Option<u64>,
    ) -> Result<(Scan, Bytes), ViewError> {
        self.check_not_replaced()?;
        let mut scan = Scan::default();
        if start >= end {
            return Ok((scan, Bytes::copy_from_slice(end)));
        }

        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(end);
        match skips_max {
            Some(skips) => options.set_max_skippable_internal_keys(skips),
            // A long run of deleted rows would evict everything else.
            None => options.fill_cache(false),
        }
        let mut rows = self.0.snapshot.raw_iterator_opt(options);
        rows.seek(start);

        let mut bytes = 0;
        while let Some((key, value)) = rows.item() {
            if limits.are_reached(scan.rows.len(), bytes) {
                scan.more = true;
                break;
            }

            let record = decode_record(value)?;
            bytes += key.len() + record.value.len();
            scan.rows.push((Bytes::copy_from_slice(key), record));

            if !limits.looks_ahead && limits.are_reached(scan.rows.len(), bytes) {
                break;
            }
            rows.next();
        }
        self.check_scan(&rows, start, scan.rows.len())?;

        self.count_rows_read(scan.rows.len());
        Ok((scan, Bytes::copy_from_slice(rows.key().unwrap_or(end))))
    }
}

/// Turns the error of a scan that has skipped too many deleted rows into `None`.
fn unless_incomplete<T>(scanned: Result<T, ViewError>) -> Result<Option<T>, ViewError> {
    match scanned {
        Err(ViewError::Rocks(error)) if error.kind() == ErrorKind::Incomplete => Ok(None),
        scanned => scanned.map(Some),
    }
}
