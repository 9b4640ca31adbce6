//! The [`Table`] trait, which defines a table's ID and its key and value encodings.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::row_check::CheckedTable;

/// The first byte of every application-layer key.
pub const TAG: u8 = 0x02;

/// The schema of a table. Each implementation is an empty type.
pub trait Table: CheckedTable {
    /// The second byte of the table's keys. Never reused, even after a table is removed.
    const ID: u8;
    /// The table's name, for error messages.
    const NAME: &'static str;
    /// Whether the barrier encrypts the table's values.
    const ENCRYPTED: bool;
    /// Whether the key is the revision of the writing transaction, which is assigned only when the
    /// transaction is ordered for commit. The value is encrypted before that, so its ciphertext is
    /// bound to the table instead of the key.
    const AT_REVISION: bool = false;

    /// The key type.
    type Key: Clone;
    /// The value type.
    type Value;

    /// Appends the encoded key to `out`, which already holds the tag and table ID.
    fn write_key(key: &Self::Key, out: &mut Vec<u8>);
    /// Decodes a key without its tag and table ID.
    fn read_key(bytes: &[u8]) -> Option<Self::Key>;
    /// Encodes a value, before any encryption.
    fn encode(value: &Self::Value) -> Zeroizing<Vec<u8>>;
    /// Decodes a value. Returns `None` if the bytes are malformed or in an unknown format.
    fn decode(bytes: &[u8]) -> Option<Self::Value>;
}

/// A decoded row.
pub struct Row<T: Table> {
    /// The row's key.
    pub key: T::Key,
    /// The row's value.
    pub value: T::Value,
    /// Revision that created the row.
    pub create_revision: u64,
    /// Revision that last wrote the row.
    pub mod_revision: u64,
}

/// Returns the storage key of a row.
pub fn key_of<T: Table>(key: &T::Key) -> Bytes {
    // Enough for most keys, so that the buffer does not have to grow.
    let mut out = Vec::with_capacity(64);
    append_key::<T>(key, &mut out);
    out.into()
}

/// Appends a row's storage key to `out`.
pub(super) fn append_key<T: Table>(key: &T::Key, out: &mut Vec<u8>) {
    out.extend([TAG, T::ID]);
    T::write_key(key, out);
}

/// Returns the associated data that binds a value's ciphertext to its location.
pub(super) fn associated_data<T: Table>(key: &[u8]) -> &[u8] {
    if T::AT_REVISION {
        key.get(..2).unwrap_or(key)
    } else {
        key
    }
}

/// Returns the start and end of the range of the table's keys that begin with `prefix`. The prefix
/// excludes the tag and table ID.
pub fn range_of<T: Table>(prefix: &[u8]) -> (Bytes, Bytes) {
    let start = [&[TAG, T::ID], prefix].concat();
    let end = after_prefix(&start);
    (start.into(), end.into())
}

/// Returns the smallest key greater than all keys that begin with `prefix`. One always exists,
/// because the prefix begins with [`TAG`].
fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            break;
        }
    }
    end
}

/// Returns the key without its tag and table ID, or `None` if it belongs to another table.
pub(crate) fn strip_table_prefix<T: Table>(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(&[TAG, T::ID])
}

/// Returns whether this build can read a record format.
pub(super) fn known_format(format: u32) -> bool {
    format == FORMAT
}

/// The record format that this build writes.
pub(super) const FORMAT: u32 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_range_end_is_tight() {
        assert_eq!(after_prefix(&[2, 16]), [2, 17]);
        assert_eq!(after_prefix(&[2, 16, 255, 255]), [2, 17]);
        assert_eq!(after_prefix(&[2, 255]), [3]);
    }
}
