//! Table `root_key`: the root key, encrypted by the barrier.
//!
//! - Key: fixed.
//! - Value (encrypted): the root key, readable only by unsealed nodes. Standbys read it to learn
//!   the new root key after a `rekey`.
//! - Lifetime: from init. `rekey` replaces it.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::barrier::RootKey;

/// The table that holds the root key.
pub enum RootKeys {}

impl Table for RootKeys {
    const ID: u8 = 3;
    const NAME: &'static str = "root_key";
    const ENCRYPTED: bool = true;
    type Key = ();
    type Value = RootKey;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &RootKey) -> Zeroizing<Vec<u8>> {
        let plain = proto::RootKey {
            format: FORMAT,
            key: value.expose().to_vec(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<RootKey> {
        let plain = proto::RootKey::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        RootKey::from_slice(&plain.key)
    }
}
