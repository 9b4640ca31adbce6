//! Table `lease_by_token`: indexes each token's leases, for listing and cleanup. A token that has
//! no rows here has no leases.
//!
//! - Key: the token's hash and the lease key.
//! - Value: none. The row is written only once, with the lease, so both have the same create
//!   revision.
//! - Lifetime: same as the lease's record.

use zeroize::Zeroizing;

use super::table::Table;
use crate::barrier::{NameChain, TokenHash};

/// The index of leases by token.
pub enum LeasesByToken {}

impl Table for LeasesByToken {
    const ID: u8 = 24;
    const NAME: &'static str = "lease_by_token";
    const ENCRYPTED: bool = false;
    /// The token's hash and the lease key.
    type Key = (TokenHash, NameChain);
    type Value = ();

    fn write_key((token, lease): &Self::Key, out: &mut Vec<u8>) {
        out.extend_from_slice(token.as_bytes());
        out.extend_from_slice(lease.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<Self::Key> {
        let (token, lease) = bytes.split_at_checked(TokenHash::BYTES)?;
        Some((TokenHash::from_slice(token)?, NameChain::from_slice(lease)?))
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
