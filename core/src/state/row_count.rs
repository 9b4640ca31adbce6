//! Table `row_count`: row counts for tables that have a size limit and are too large to scan.
//!
//! - Key: the table's ID.
//! - Value (plaintext): the count. Every insertion and deletion updates it, so concurrent
//!   transactions cannot exceed the limit. Rows that predate the counter are not included, so it
//!   can be too low but never too high.
//! - Lifetime: from the table's first counted row.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    ReadError, SharedTable, Txn, View,
    table::{FORMAT, Table, known_format},
};
use crate::types::Namespace;

/// The table of row counts.
pub enum RowCounts {}

impl RowCounts {
    /// Returns the row count of table `T`.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn for_table<T: Table>(view: &View<'_>) -> Result<u64, ReadError> {
        Ok(view.get::<Self>(&T::ID)?.map_or(0, |row| row.value))
    }

    /// Returns the row count of a shared table, which the root namespace stores.
    pub(crate) fn in_cluster<T: SharedTable>(view: &View<'_>) -> Result<u64, ReadError> {
        Self::for_table::<T>(&view.in_namespace(&Namespace::ROOT))
    }

    /// Sets the result of [`Self::in_cluster`].
    pub(crate) fn set_in_cluster<T: SharedTable>(view: &View<'_>, txn: &mut Txn, count: u64) {
        let root = view.in_namespace(&Namespace::ROOT);
        match count {
            0 => txn.delete_in::<Self>(&root, &T::ID),
            _ => txn.insert_plain_in::<Self>(&root, &T::ID, &count),
        }
    }
}

impl Table for RowCounts {
    const ID: u8 = 65;
    const NAME: &'static str = "row_count";
    const ENCRYPTED: bool = false;
    /// The counted table's ID.
    type Key = u8;
    type Value = u64;

    fn write_key(table: &u8, out: &mut Vec<u8>) {
        out.push(*table);
    }

    fn read_key(bytes: &[u8]) -> Option<u8> {
        match bytes {
            [table] => Some(*table),
            _ => None,
        }
    }

    fn encode(value: &u64) -> Zeroizing<Vec<u8>> {
        let plain = proto::RowCount {
            format: FORMAT,
            rows: *value,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<u64> {
        let plain = proto::RowCount::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(plain.rows)
    }
}
