//! Table `batch_lease`: indexes the leases of batch tokens by the token's source path (the request
//! path that issued the token). Batch tokens are not stored, so this is how revoking a source path
//! finds their leases.
//!
//! - Key: the hashes of the path's segments, an all-zero hash as a separator, and the lease key.
//! - Value: none. The row is written only once, with the lease, so both have the same create
//!   revision.
//! - Lifetime: same as the lease's record.

use zeroize::Zeroizing;

use super::table::Table;
use crate::barrier::{NameChain, NameHash};

/// The index of batch token leases by source path.
pub enum BatchLeases {}

impl Table for BatchLeases {
    const ID: u8 = 63;
    const NAME: &'static str = "batch_lease";
    const ENCRYPTED: bool = false;
    /// The token's source path and the lease key.
    type Key = (NameChain, NameChain);
    type Value = ();

    fn write_key((path, lease): &Self::Key, out: &mut Vec<u8>) {
        out.extend_from_slice(path.as_bytes());
        out.extend_from_slice(NameHash::ROOT.as_bytes());
        out.extend_from_slice(lease.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<Self::Key> {
        let separator = NameHash::ROOT.as_bytes().as_slice();
        let mut hashes = bytes.chunks(NameHash::BYTES);
        let (path, rest) =
            bytes.split_at(hashes.position(|hash| hash == separator)? * separator.len());
        let lease = rest.get(separator.len()..)?;
        Some((NameChain::from_slice(path)?, NameChain::from_slice(lease)?))
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
