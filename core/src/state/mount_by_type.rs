//! Table `mount_by_type`: the mounts outside the root namespace, so that a background job reads only
//! those of its own backends.
//!
//! - Key: the keyed hash of the backend type, and the mount ID.
//! - Value: none.
//! - Lifetime: same as the mount.

use zeroize::Zeroizing;

use super::Table;
use crate::{barrier::NameHash, types::MountId};

/// The index of mounts by backend type.
pub enum MountsByType {}

impl Table for MountsByType {
    const ID: u8 = 103;
    const NAME: &'static str = "mount_by_type";
    const ENCRYPTED: bool = false;
    type Key = (NameHash, MountId);
    type Value = ();

    fn write_key((backend, mount): &Self::Key, out: &mut Vec<u8>) {
        out.extend_from_slice(backend.as_bytes());
        out.extend_from_slice(mount.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<Self::Key> {
        let (backend, mount) = bytes.split_at_checked(NameHash::BYTES)?;
        Some((NameHash::from_slice(backend)?, MountId::from_slice(mount)?))
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
