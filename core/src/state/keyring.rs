//! Table `keyring`: the barrier's keyring.
//!
//! - Key: fixed.
//! - Value: encrypted with the root key, because it contains the barrier's own keys. See
//!   [`crate::barrier::Keyring`].
//! - Lifetime: from init. `rotate` and `rekey` replace it.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::table::Table;

/// The table that holds the encrypted keyring.
pub enum Keyrings {}

impl Table for Keyrings {
    const ID: u8 = 2;
    const NAME: &'static str = "keyring";
    const ENCRYPTED: bool = false;
    type Key = ();
    type Value = Bytes;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &Bytes) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(value.to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<Bytes> {
        Some(Bytes::copy_from_slice(bytes))
    }
}
