//! Decrypts and decodes stored rows of any table, one at a time, to verify a snapshot.
//!
//! **Invariant:** every table is checked. A [`Table`] does not compile until it is in the catalog,
//! and a row of an unknown table counts as a failure.

use std::{collections::BTreeMap, fmt};

use super::{
    KeyParts, RootKeysBefore, StoredRecord, Table, catalog::check_table_row, table::read_key_in,
    view::decode_row,
};
use crate::barrier::Barrier;

/// The name under which rows that belong to no table are counted.
const UNKNOWN_TABLE: &str = "unknown";

/// Returns the name of the row's table, and whether the row is valid.
fn check_row(barrier: &Barrier, key: &[u8], row: &StoredRecord) -> (&'static str, bool) {
    KeyParts::parse(key)
        .and_then(|parts| check_table_row(parts.table, barrier, key, row))
        .unwrap_or((UNKNOWN_TABLE, false))
}

pub(super) fn is_valid<T: Table>(
    barrier: &Barrier,
    storage_key: &[u8],
    row: &StoredRecord,
) -> bool {
    // This table encrypts its own values, with earlier barrier keys.
    if T::ID == RootKeysBefore::ID && barrier.open(storage_key, &row.value).is_err() {
        return false;
    }

    KeyParts::parse(storage_key)
        .and_then(|parts| read_key_in::<T>(parts.namespace, storage_key))
        .is_some_and(|key| decode_row::<T>(barrier, key, storage_key, row).is_ok())
}

/// The number of checked rows in one table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckedRows {
    /// All rows.
    pub total: u64,
    /// The rows that could not be decrypted or decoded.
    pub failed: u64,
}

/// Checks rows and counts them by table, in constant memory. A backend's records are decrypted, but
/// their payloads are not parsed.
#[derive(Debug, Default)]
pub struct RowCheck {
    tables: BTreeMap<&'static str, CheckedRows>,
}

impl RowCheck {
    /// Decrypts and decodes a row as a read would, and counts the result.
    pub fn add(&mut self, barrier: &Barrier, key: &[u8], row: &StoredRecord) {
        let (table, is_valid) = check_row(barrier, key, row);

        let rows = self.tables.entry(table).or_default();
        rows.total += 1;
        rows.failed += u64::from(!is_valid);
    }

    /// Returns the counts of the tables that have rows, by name.
    pub fn tables(&self) -> &BTreeMap<&'static str, CheckedRows> {
        &self.tables
    }

    /// Checks that every row was valid.
    ///
    /// # Errors
    /// Lists the tables that have an invalid row.
    pub fn result(&self) -> Result<(), UndecodableRows> {
        let mut tables = self.tables.clone();
        tables.retain(|_, rows| rows.failed > 0);

        if tables.is_empty() {
            Ok(())
        } else {
            Err(UndecodableRows(tables))
        }
    }
}

/// The tables that have rows which cannot be decrypted or decoded.
#[derive(Debug)]
pub struct UndecodableRows(BTreeMap<&'static str, CheckedRows>);

impl fmt::Display for UndecodableRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tables: Vec<String> = self
            .0
            .iter()
            .map(|(name, rows)| format!("{} of {} in table {name:?}", rows.failed, rows.total))
            .collect();

        write!(
            f,
            "failed to decrypt or decode records: {}",
            tables.join(", ")
        )
    }
}

impl std::error::Error for UndecodableRows {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        barrier::{Keyring, RootKey},
        state::{RecoveryKeys, RootKeys, TAG},
        testing::TestRandom,
        types::UnixMillis,
    };

    #[test]
    fn only_rows_that_a_read_would_accept_are_valid() {
        let random = &mut TestRandom::new(1);
        let barrier = Barrier::new(&Keyring::generate(UnixMillis::new(0), random)).unwrap();
        let valid = RootKeys::encode(&RootKey::generate(random)).to_vec();
        let root = vec![TAG, RootKeys::ID];
        let too_long = vec![TAG, RootKeys::ID, 0];
        let copy = vec![TAG, RootKeysBefore::ID, 0, 0, 0, 1];

        for (key, encrypted_for, plaintext, expected) in [
            (&root, &root, &valid, ("root_key", true)),
            (&root, &root, &vec![0xff], ("root_key", false)),
            (&too_long, &too_long, &valid, ("root_key", false)),
            (
                &vec![TAG, RecoveryKeys::ID],
                &root,
                &valid,
                ("recovery_key", false),
            ),
            (&copy, &copy, &valid, ("root_key_before", true)),
            (&copy, &root, &valid, ("root_key_before", false)),
            (&vec![TAG, u8::MAX], &root, &valid, (UNKNOWN_TABLE, false)),
            (&vec![TAG], &root, &valid, (UNKNOWN_TABLE, false)),
        ] {
            let value = barrier.seal(encrypted_for, plaintext, random).unwrap();
            let row = StoredRecord {
                value: value.into(),
                create_revision: 1,
                mod_revision: 1,
            };

            assert_eq!(check_row(&barrier, key, &row), expected, "{key:?}");
        }
    }
}
