//! The tables of namespaces.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    Store, StoreError, Table, decode_meta, meta_entries,
    table::{FORMAT, known_format, range_of, strip_table_prefix},
};
use crate::{
    barrier::NameHash,
    types::{Meta, MountId, Namespace, NamespaceId, UnixMillis},
};

/// Table `namespace`: all namespaces except the root.
///
/// - Key: the namespace's ID.
/// - Value (encrypted): [`NamespaceRecord`].
/// - Lifetime: until the namespace's deletion is complete.
pub enum Namespaces {}

/// A namespace's properties.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamespaceRecord {
    /// The namespace.
    pub namespace: Namespace,
    /// Metadata set by operators.
    pub custom_metadata: Meta,
    /// When the namespace was created.
    pub created: UnixMillis,
    /// Whether the namespace is being deleted.
    pub closing: bool,
}

impl Namespaces {
    /// Returns whether a storage key belongs to this table.
    pub fn owns_key(key: &[u8]) -> bool {
        strip_table_prefix::<Self>(key).is_some()
    }

    /// Returns whether a state has a namespace. This works while the node is sealed.
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn exist_in(store: &dyn Store) -> Result<bool, StoreError> {
        let (start, end) = range_of::<Self>(&[]);
        Ok(!store.scan(&start, &end, 1)?.is_empty())
    }
}

impl Table for Namespaces {
    const ID: u8 = 100;
    const NAME: &'static str = "namespace";
    const ENCRYPTED: bool = true;
    type Key = NamespaceId;
    type Value = NamespaceRecord;

    fn write_key(key: &NamespaceId, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<NamespaceId> {
        NamespaceId::from_slice(bytes)
    }

    fn encode(value: &NamespaceRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::Namespace {
            format: FORMAT,
            namespace: value.namespace.to_proto(),
            custom_metadata: meta_entries(&value.custom_metadata),
            created_ms: value.created.get(),
            closing: value.closing,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<NamespaceRecord> {
        let plain = proto::Namespace::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(NamespaceRecord {
            namespace: Namespace::from_proto(Some(&plain.namespace?))?,
            custom_metadata: decode_meta(plain.custom_metadata)?,
            created: UnixMillis::new(plain.created_ms),
            closing: plain.closing,
        })
    }
}

/// Defines an encrypted index whose values are namespaces other than the root.
macro_rules! namespace_index {
    ($(#[$doc:meta])* $table:ident { id: $id:literal, name: $name:literal, key: $key:ident }) => {
        $(#[$doc])*
        pub enum $table {}

        impl Table for $table {
            const ID: u8 = $id;
            const NAME: &'static str = $name;
            const ENCRYPTED: bool = true;
            type Key = $key;
            type Value = Namespace;

            fn write_key(key: &$key, out: &mut Vec<u8>) {
                out.extend_from_slice(key.as_bytes());
            }

            fn read_key(bytes: &[u8]) -> Option<$key> {
                $key::from_slice(bytes)
            }

            fn encode(value: &Namespace) -> Zeroizing<Vec<u8>> {
                let plain = proto::NamespaceIndexRow {
                    format: FORMAT,
                    namespace: value.to_proto(),
                };
                Zeroizing::new(plain.encode_to_vec())
            }

            fn decode(bytes: &[u8]) -> Option<Namespace> {
                let plain = proto::NamespaceIndexRow::decode(bytes)
                    .ok()
                    .filter(|p| known_format(p.format))?;
                Namespace::from_proto(Some(&plain.namespace?))
            }
        }
    };
}

namespace_index! {
    /// Table `namespace_name`: a namespace's children.
    ///
    /// - Key: the keyed hash of the child's name.
    /// - Lifetime: same as the child.
    NamespaceNames { id: 101, name: "namespace_name", key: NameHash }
}

namespace_index! {
    /// Table `mount_namespace`: the namespace of each mount outside the root, for background jobs.
    ///
    /// - Key: the mount ID.
    /// - Lifetime: same as the mount.
    MountNamespaces { id: 102, name: "mount_namespace", key: MountId }
}
