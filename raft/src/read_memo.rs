//! Remembers the point reads of one immutable snapshot.
//!
//! Nearly every request reads the same few rows, such as the mount table and a policy. All requests
//! between two applied entries share a snapshot, so only the first has to read them from RocksDB.

use std::sync::OnceLock;

use crate::{txn::Record, types::Revision};

/// The number of rows that a memo can hold.
const SLOTS: usize = 256;
/// Of a larger value, only the revision is remembered.
const VALUE_BYTES_MAX: usize = 4 << 10;

/// The result of reading a key.
#[derive(Clone)]
pub(crate) enum Row {
    Absent,
    /// The row exists, but its value was not read.
    Revision(Revision),
    Record(Record),
}

type Slot = OnceLock<Box<(Box<[u8]>, Row)>>;

/// A table in which each key has two possible slots. A slot keeps the first row that it is given, so
/// reading takes no lock. Rows that are read often tend to come first.
#[derive(Default)]
pub(crate) struct ReadMemo(OnceLock<Box<[Slot]>>);

impl ReadMemo {
    fn slots(&self, key: &[u8]) -> impl Iterator<Item = &Slot> + use<'_> {
        let new_slots = || (0..SLOTS).map(|_| Slot::new()).collect();
        let slots = self.0.get_or_init(new_slots);
        let hash = crc32fast::hash(key) as usize;
        let indexes = [hash % SLOTS, hash / SLOTS % SLOTS];
        indexes.into_iter().filter_map(|index| slots.get(index))
    }

    /// Returns what is known about `key`.
    pub fn get(&self, key: &[u8]) -> Option<&Row> {
        let mut entries = self.slots(key).filter_map(OnceLock::get);
        entries.find(|entry| *entry.0 == *key).map(|entry| &entry.1)
    }

    /// Remembers a row that is not known yet, if one of its slots is free.
    pub fn insert(&self, key: &[u8], row: &Row) {
        let Some(free) = self.slots(key).find(|slot| slot.get().is_none()) else {
            return;
        };
        let row = match row {
            Row::Record(record) if record.value.len() > VALUE_BYTES_MAX => {
                Row::Revision(record.mod_revision)
            }
            row => row.clone(),
        };
        // Another thread may have taken the slot.
        let _ = free.set(Box::new((key.into(), row)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_only_the_row_of_the_same_key_and_stays_bounded() {
        let memo = ReadMemo::default();
        let keys = 0..10 * SLOTS as u64;
        for key in keys.clone() {
            memo.insert(&key.to_be_bytes(), &Row::Revision(key));
        }
        let is_known = |key: &u64| match memo.get(&key.to_be_bytes()) {
            Some(Row::Revision(revision)) => {
                assert_eq!(revision, key);
                true
            }
            row => row.is_some(),
        };
        assert!(is_known(&0));
        assert!((SLOTS / 2..=SLOTS).contains(&keys.filter(is_known).count()));
    }

    #[test]
    fn large_values_are_not_kept() {
        let memo = ReadMemo::default();
        let record = Record {
            value: vec![0; VALUE_BYTES_MAX + 1].into(),
            create_revision: 1,
            mod_revision: 2,
        };
        memo.insert(b"key", &Row::Record(record));
        assert!(matches!(memo.get(b"key"), Some(Row::Revision(2))));
    }
}
