//! Remembers the point reads of one immutable snapshot.
//!
//! Nearly every request reads the same few rows, such as the mount table and a policy. All requests
//! between two applied entries share a snapshot, so only the first has to read them from RocksDB.

use std::sync::{
    OnceLock, PoisonError, RwLock, RwLockReadGuard,
    atomic::{AtomicU32, Ordering},
};

use crate::{txn::Record, types::Revision};

/// The number of rows that a memo can hold.
const SLOTS: usize = 512;
/// Of a larger value, only the revision is remembered.
pub(crate) const VALUE_BYTES_MAX: usize = 4 << 10;

/// The result of reading a key.
#[derive(Clone)]
pub(crate) enum Row {
    Absent,
    /// The row exists, but its value was not read.
    Revision(Revision),
    Record(Record),
}

type Entry = Option<Box<(Box<[u8]>, Row)>>;

/// A table in which each key has two possible slots. A new row replaces an older one if both are
/// taken, because a snapshot lasts for as long as nothing is written.
#[derive(Default)]
pub(crate) struct ReadMemo {
    slots: OnceLock<Box<[RwLock<Entry>]>>,
    replacements: AtomicU32,
}

impl ReadMemo {
    fn slots(&self, key: &[u8]) -> [&RwLock<Entry>; 2] {
        let new_slots = || (0..SLOTS).map(|_| RwLock::default()).collect();
        let slots = self.slots.get_or_init(new_slots);
        let hash = crc32fast::hash(key) as usize;
        [hash % SLOTS, hash / SLOTS % SLOTS].map(|index| &slots[index])
    }

    /// Returns the remembered row for `key`.
    pub fn get(&self, key: &[u8]) -> Option<Row> {
        self.slots(key).into_iter().find_map(|slot| {
            let slot = read(slot);
            let (_, row) = slot.as_deref().filter(|(known, _)| **known == *key)?;
            Some(row.clone())
        })
    }

    /// Remembers a row.
    pub fn insert(&self, key: &[u8], row: Row) {
        let row = match row {
            Row::Record(record) if record.value.len() > VALUE_BYTES_MAX => {
                Row::Revision(record.mod_revision)
            }
            row => row,
        };
        let slots = self.slots(key);
        let is_usable =
            |slot: &&RwLock<Entry>| read(slot).as_ref().is_none_or(|entry| *entry.0 == *key);
        let slot = slots.into_iter().find(is_usable).unwrap_or_else(|| {
            // The parity of a counter's bits has no period. With plain alternation, two rows that
            // share one slot could keep replacing each other.
            let count = self.replacements.fetch_add(1, Ordering::Relaxed);
            slots[count.count_ones() as usize % 2]
        });
        let entry = Some(Box::new((key.into(), row)));
        *slot.write().unwrap_or_else(PoisonError::into_inner) = entry;
    }
}

fn read(slot: &RwLock<Entry>) -> RwLockReadGuard<'_, Entry> {
    slot.read().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_only_the_row_of_the_same_key_and_stays_bounded() {
        let memo = ReadMemo::default();
        let keys = 0..10 * SLOTS as u64;
        for key in keys.clone() {
            memo.insert(&key.to_be_bytes(), Row::Revision(key));
        }
        let is_known = |key: &u64| match memo.get(&key.to_be_bytes()) {
            Some(Row::Revision(revision)) => {
                assert_eq!(revision, *key);
                true
            }
            row => row.is_some(),
        };
        assert!((SLOTS / 2..=SLOTS).contains(&keys.filter(is_known).count()));
    }

    #[test]
    fn a_full_memo_learns_the_rows_that_are_read_now() {
        let memo = ReadMemo::default();
        let is_hit = |key: u64| {
            let is_known = memo.get(&key.to_be_bytes()).is_some();
            if !is_known {
                memo.insert(&key.to_be_bytes(), Row::Absent);
            }
            is_known
        };
        let hits = |keys: std::ops::Range<u64>| keys.filter(|key| is_hit(*key)).count();
        assert_eq!(hits(100..10 * SLOTS as u64), 0);
        assert!((0..10).any(|_| hits(0..32) == 32));
    }

    #[test]
    fn large_values_are_not_kept() {
        let memo = ReadMemo::default();
        let record = Record {
            value: vec![0; VALUE_BYTES_MAX + 1].into(),
            create_revision: 1,
            mod_revision: 2,
        };
        memo.insert(b"key", Row::Record(record));
        assert!(matches!(memo.get(b"key"), Some(Row::Revision(2))));
    }
}
