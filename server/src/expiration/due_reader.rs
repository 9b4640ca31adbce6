//! Reads the time index without crossing a deleted row twice.
//!
//! Each renewal or revocation deletes an index row, and RocksDB steps over it until it is compacted.
//! The cursor therefore also advances over ranges that a read finds empty. That loses no row,
//! because the manager rewinds the cursor to the earliest newly written one before it pins a state.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tenure_core::{
    state::{Due, DueCursor, ReadError, View},
    token,
    types::UnixMillis,
};

/// A position in the time index that reads advance.
#[derive(Default)]
pub(super) struct DueReader(Mutex<DueCursor>);

impl DueReader {
    /// Returns up to `limit` rows that are due by `until`, and stays before the first of them. `view`
    /// must have been pinned after the last rewind.
    pub(super) fn read(
        &self,
        view: &View<'_>,
        until: UnixMillis,
        limit: usize,
    ) -> Result<Vec<Due>, ReadError> {
        let mut cursor = self.cursor();
        let rows = token::due(view, &cursor, until, limit.max(1))?;

        // A row would reappear without notice if its uncommitted deletion were discarded.
        if view.is_committed(view.revision()) {
            cursor.advance(
                rows.first()
                    .map_or(until.saturating_add_ms(1), |row| row.at),
            );
        }

        Ok(rows)
    }

    /// Returns the position, to read or change it.
    pub(super) fn cursor(&self) -> MutexGuard<'_, DueCursor> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        barrier::{Barrier, Keyring, TokenHash},
        state::{DueKind, TimeIndex, Txn},
        testing::{MemoryStore, TestRandom},
    };

    use super::*;

    /// Returns how many rows `reader` finds by `until`, in an index with one row at `expiry`.
    fn count_due(reader: &DueReader, expiry: u64, until: u64) -> usize {
        let (mut store, mut txn) = (MemoryStore::default(), Txn::default());
        txn.insert_key::<TimeIndex>(&Due {
            at: UnixMillis::new(expiry),
            kind: DueKind::Token(TokenHash::from_slice(&[1; 32]).unwrap()),
        });
        store.commit(txn.into_ops());

        let keyring = Keyring::generate(UnixMillis::new(0), &mut TestRandom::new(1));
        let barrier = Barrier::new(&keyring).unwrap();
        let view = View::root(&store, &barrier);
        reader.read(&view, UnixMillis::new(until), 9).unwrap().len()
    }

    #[test]
    fn an_empty_range_is_read_again_only_after_a_rewind() {
        let reader = DueReader::default();
        assert_eq!(count_due(&reader, 500, 100), 0);
        assert_eq!(count_due(&reader, 500, 50), 0);
        assert_eq!(count_due(&reader, 100, 100), 0);

        reader.cursor().rewind(UnixMillis::new(100));
        assert_eq!(count_due(&reader, 100, 100), 1);
    }

    #[test]
    fn reads_never_pass_a_row() {
        let reader = DueReader::default();

        assert_eq!(count_due(&reader, 500, 499), 0);
        assert_eq!(count_due(&reader, 500, 900), 1);
        assert_eq!(count_due(&reader, 500, 500), 1);
    }
}
