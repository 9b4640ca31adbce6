//! Table `root_key_before`: the current root key, encrypted with each recent barrier key.
//!
//! - Key: the barrier key's term, big-endian.
//! - Value: the current root key, encrypted with that term's barrier key instead of the newest one.
//!   An unsealed node that missed rotations and rekeys can thus obtain the root key with the newest
//!   barrier key it has.
//! - Lifetime: `rotate` adds a row for the outgoing term and drops the oldest rows. `rekey`
//!   rewrites all rows.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::table::Table;

/// The table of root key copies for previous barrier terms.
pub enum RootKeysBefore {}

impl Table for RootKeysBefore {
    const ID: u8 = 56;
    const NAME: &'static str = "root_key_before";
    const ENCRYPTED: bool = false;
    type Key = u32;
    type Value = Bytes;

    fn write_key(term: &u32, out: &mut Vec<u8>) {
        out.extend_from_slice(&term.to_be_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<u32> {
        bytes.try_into().ok().map(u32::from_be_bytes)
    }

    fn encode(value: &Bytes) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(value.to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<Bytes> {
        Some(Bytes::copy_from_slice(bytes))
    }
}
