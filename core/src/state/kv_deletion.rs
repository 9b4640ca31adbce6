//! Table `kv_deletion`: the kv versions that `delete_version_after` will delete, ordered by time. A
//! version becomes unreadable at its deletion time without any write. This index exists only so
//! that watchers can be notified at that time.
//!
//! - Key: the time, the mount ID, the version, and the hashes of the name's segments. The empty key
//!   records that versions from before cluster version 3 have not been indexed yet.
//! - Value: none.
//! - Lifetime: until that time, or until the version is deleted or removed by a request. Unmounting
//!   does not delete a mount's rows; each stays until its time.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::{range_of, table::Table};
use crate::{
    barrier::NameChain,
    types::{MountId, UnixMillis},
};

/// The table of scheduled deletions.
pub enum KvDeletions {}

/// A row of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KvDeletionKey {
    /// Existing versions still have to be indexed.
    Backfill,
    /// A version will be deleted.
    Version {
        /// The version's deletion time.
        at: UnixMillis,
        /// The secret's mount.
        mount: MountId,
        /// The version number.
        version: u64,
        /// The secret's name within the mount.
        name: NameChain,
    },
}

impl KvDeletions {
    /// Returns the key range of the deletions from `first` up to and including `last`.
    pub fn range_between(first: UnixMillis, last: UnixMillis) -> (Bytes, Bytes) {
        let at = |time: UnixMillis| range_of::<Self>(&time.get().to_be_bytes());
        (at(first.min(last)).0, at(last).1)
    }
}

impl Table for KvDeletions {
    const ID: u8 = 81;
    const NAME: &'static str = "kv_deletion";
    const ENCRYPTED: bool = false;
    type Key = KvDeletionKey;
    type Value = ();

    fn write_key(key: &KvDeletionKey, out: &mut Vec<u8>) {
        if let KvDeletionKey::Version {
            at,
            mount,
            version,
            name,
        } = key
        {
            out.extend_from_slice(&at.get().to_be_bytes());
            out.extend_from_slice(mount.as_bytes());
            out.extend_from_slice(&version.to_be_bytes());
            out.extend_from_slice(name.as_bytes());
        }
    }

    fn read_key(bytes: &[u8]) -> Option<KvDeletionKey> {
        if bytes.is_empty() {
            return Some(KvDeletionKey::Backfill);
        }
        let (at, rest) = bytes.split_first_chunk()?;
        let (mount, rest) = rest.split_at_checked(MountId::BYTES)?;
        let (version, name) = rest.split_first_chunk()?;
        Some(KvDeletionKey::Version {
            at: UnixMillis::new(u64::from_be_bytes(*at)),
            mount: MountId::from_slice(mount)?,
            version: u64::from_be_bytes(*version),
            name: NameChain::from_slice(name)?,
        })
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
