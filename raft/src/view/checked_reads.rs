//! Records the damage that a read finds, so that it counts whoever the reader is. A second read must
//! confirm it, because a fault of memory or of a controller can be transient.

use rocksdb::{DBPinnableSlice, DBRawIterator, ReadOptions};

use super::{View, ViewError, uncached_read_options};
use crate::data_dir::fault::is_damage;

impl View {
    /// Returns the raw value of an applied row.
    pub(super) fn get_stored(&self, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, ViewError> {
        self.get_stored_with(key, ReadOptions::default())
    }

    pub(super) fn get_stored_with(
        &self,
        key: &[u8],
        options: ReadOptions,
    ) -> Result<Option<DBPinnableSlice<'_>>, ViewError> {
        let snapshot = &self.0.snapshot;

        snapshot
            .get_pinned_opt(key, options)
            .map_err(|error| self.confirm(error, || snapshot.get_pinned(key).map(drop)))
    }

    /// Returns the error of an iterator that has yielded `count` rows from `start` on.
    pub(super) fn check_scan(
        &self,
        rows: &DBRawIterator<'_>,
        start: &[u8],
        count: usize,
    ) -> Result<(), ViewError> {
        rows.status()
            .map_err(|error| self.confirm(error, || self.rescan(start, count)))
    }

    fn rescan(&self, start: &[u8], count: usize) -> Result<(), rocksdb::Error> {
        let mut rows = self.0.snapshot.raw_iterator_opt(uncached_read_options());

        rows.seek(start);
        for _ in 0..count {
            rows.next();
        }

        rows.status()
    }

    #[cold]
    fn confirm(
        &self,
        error: rocksdb::Error,
        reread: impl FnOnce() -> Result<(), rocksdb::Error>,
    ) -> ViewError {
        let damage = &self.generation().integrity().damage;

        if !damage.is_found() && is_damage(&error) && reread().as_ref().is_err_and(is_damage) {
            damage.record(&error);
        }
        error.into()
    }
}
