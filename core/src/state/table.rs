//! The [`Table`] trait, which defines a table's ID and its key and value encodings.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::catalog::{CatalogedTable, SharedTable};
use crate::types::NamespaceId;

/// The first byte of every application-layer key.
pub const TAG: u8 = 0x02;

/// Takes the place of the table ID in a scoped row outside the root namespace. The namespace's ID and
/// the table ID follow it.
const SCOPED: u8 = 0xf0;

/// The schema of a table. Each implementation is an empty type.
pub trait Table: CatalogedTable {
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

/// The parts of a storage key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyParts<'a> {
    /// The namespace of a scoped row. For a shared table, it is always the root.
    pub namespace: NamespaceId,
    /// The table's ID.
    pub table: u8,
    /// The key as its table encodes it.
    pub key: &'a [u8],
}

impl<'a> KeyParts<'a> {
    /// Splits a storage key. Returns `None` unless it belongs to the application layer.
    pub fn parse(storage_key: &'a [u8]) -> Option<Self> {
        let (namespace, rest) = match storage_key {
            [TAG, SCOPED, rest @ ..] => {
                let (id, rest) = rest.split_at_checked(NamespaceId::BYTES)?;
                (NamespaceId::from_slice(id)?, rest)
            }
            [TAG, rest @ ..] => (NamespaceId::ROOT, rest),
            _ => return None,
        };

        let (&table, key) = rest.split_first()?;
        Some(Self {
            namespace,
            table,
            key,
        })
    }
}

/// Returns the start of a storage key, up to and including its table ID. `parts` must be its parts.
pub(super) fn table_prefix<'a>(storage_key: &'a [u8], parts: KeyParts<'_>) -> &'a [u8] {
    &storage_key[..storage_key.len() - parts.key.len()]
}

/// Returns the storage key of a row in a shared table. For a scoped table, see [`super::View::key_of`].
pub fn key_of<T: SharedTable>(key: &T::Key) -> Bytes {
    key_in::<T>(NamespaceId::ROOT, key)
}

/// Returns the storage key of a row, as `namespace` sees the table.
pub(crate) fn key_in<T: Table>(namespace: NamespaceId, key: &T::Key) -> Bytes {
    // Enough for most keys, so that the buffer does not have to grow.
    let mut out = Vec::with_capacity(64);
    append_key::<T>(namespace, key, &mut out);
    out.into()
}

/// Appends a row's storage key to `out`.
pub(super) fn append_key<T: Table>(namespace: NamespaceId, key: &T::Key, out: &mut Vec<u8>) {
    append_table_prefix::<T>(namespace, out);
    T::write_key(key, out);
}

fn append_table_prefix<T: Table>(namespace: NamespaceId, out: &mut Vec<u8>) {
    const { assert!(T::ID != SCOPED, "this table ID is reserved") };

    out.push(TAG);
    if !owner::<T>(namespace).is_root() {
        out.push(SCOPED);
        out.extend_from_slice(namespace.as_bytes());
    }
    out.push(T::ID);
}

/// Returns the namespace whose copy of the table is used in `namespace`.
pub(crate) fn owner<T: Table>(namespace: NamespaceId) -> NamespaceId {
    if T::IS_SCOPED {
        namespace
    } else {
        NamespaceId::ROOT
    }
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
pub fn range_of<T: SharedTable>(prefix: &[u8]) -> (Bytes, Bytes) {
    range_in::<T>(NamespaceId::ROOT, prefix)
}

/// Like [`range_of`], as `namespace` sees the table.
pub(super) fn range_in<T: Table>(namespace: NamespaceId, prefix: &[u8]) -> (Bytes, Bytes) {
    let mut start = Vec::with_capacity(3 + NamespaceId::BYTES + prefix.len());
    append_table_prefix::<T>(namespace, &mut start);
    start.extend_from_slice(prefix);
    prefix_range(start)
}

/// Returns the range of all of a namespace's scoped rows. The root has no rows in its range.
pub fn scoped_range(namespace: NamespaceId) -> (Bytes, Bytes) {
    prefix_range([&[TAG, SCOPED][..], namespace.as_bytes()].concat())
}

/// Returns whether a range can include a scoped row outside the root namespace.
pub(super) fn overlaps_scoped_rows(start: &[u8], end: &[u8]) -> bool {
    start < &[TAG, SCOPED + 1][..] && &[TAG, SCOPED][..] < end
}

pub(super) fn prefix_range(start: Vec<u8>) -> (Bytes, Bytes) {
    let end = after_prefix(&start);
    (start.into(), end.into())
}

/// Returns the smallest key greater than all keys that begin with `prefix`. One always exists,
/// because the prefix begins with [`TAG`].
pub(super) fn after_prefix(prefix: &[u8]) -> Vec<u8> {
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
pub(crate) fn strip_table_prefix<T: SharedTable>(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(&[TAG, T::ID])
}

/// Decodes a storage key. Returns `None` if it belongs to another table or namespace.
pub(super) fn read_key_in<T: Table>(namespace: NamespaceId, storage_key: &[u8]) -> Option<T::Key> {
    KeyParts::parse(storage_key)
        .filter(|parts| parts.table == T::ID && parts.namespace == owner::<T>(namespace))
        .and_then(|parts| T::read_key(parts.key))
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
