//! Table `recoverable_root_key`: the root key, encrypted with the recovery key.
//!
//! - Key: fixed.
//! - Value: the ciphertext. The barrier does not encrypt it, so a sealed node that is given a quorum
//!   of recovery shares can decrypt it without the seal provider.
//! - Lifetime: while recovery unseal is enabled. Replaced whenever either key changes.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};

/// The table that holds the root key as encrypted with the recovery key.
pub enum RecoverableRootKeys {}

impl Table for RecoverableRootKeys {
    const ID: u8 = 9;
    const NAME: &'static str = "recoverable_root_key";
    const ENCRYPTED: bool = false;
    type Key = ();
    type Value = Vec<u8>;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &Vec<u8>) -> Zeroizing<Vec<u8>> {
        let record = proto::RecoverableRootKey {
            format: FORMAT,
            sealed: value.clone(),
        };
        Zeroizing::new(record.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<Vec<u8>> {
        let record = proto::RecoverableRootKey::decode(bytes).ok()?;
        known_format(record.format).then_some(record.sealed)
    }
}
