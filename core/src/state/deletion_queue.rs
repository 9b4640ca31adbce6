//! Table `deletion_queue`: the namespaces, and the mounts outside the root, whose deletion has begun.
//!
//! - Key: the kind, and the ID.
//! - Value: none.
//! - Lifetime: until the deletion is complete.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::{Table, range_of, strip_table_prefix};
use crate::types::{MountId, NamespaceId};

/// The queue of unfinished deletions.
pub enum DeletionQueue {}

/// An object that is being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingDeletion {
    /// A namespace.
    Namespace(NamespaceId),
    /// A mount whose external credentials are being revoked.
    Mount(MountId),
}

const NAMESPACE: u8 = 1;
const MOUNT: u8 = 2;

impl DeletionQueue {
    pub(crate) fn namespaces_range() -> (Bytes, Bytes) {
        range_of::<Self>(&[NAMESPACE])
    }

    pub(crate) fn mounts_range() -> (Bytes, Bytes) {
        range_of::<Self>(&[MOUNT])
    }

    /// Returns whether a storage key belongs to this table.
    pub fn owns_key(key: &[u8]) -> bool {
        strip_table_prefix::<Self>(key).is_some()
    }
}

impl Table for DeletionQueue {
    const ID: u8 = 104;
    const NAME: &'static str = "deletion_queue";
    const ENCRYPTED: bool = false;
    type Key = PendingDeletion;
    type Value = ();

    fn write_key(key: &PendingDeletion, out: &mut Vec<u8>) {
        let (kind, id): (u8, &[u8]) = match key {
            PendingDeletion::Namespace(id) => (NAMESPACE, id.as_bytes()),
            PendingDeletion::Mount(id) => (MOUNT, id.as_bytes()),
        };

        out.push(kind);
        out.extend_from_slice(id);
    }

    fn read_key(bytes: &[u8]) -> Option<PendingDeletion> {
        match bytes {
            [NAMESPACE, id @ ..] => NamespaceId::from_slice(id).map(PendingDeletion::Namespace),
            [MOUNT, id @ ..] => MountId::from_slice(id).map(PendingDeletion::Mount),
            _ => None,
        }
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
