//! Table `accessor`: maps an accessor to its token, and defines the order of token listings.
//!
//! - Key: the accessor's hash.
//! - Value (encrypted): the token's hash, and the accessor itself so that it can be listed.
//! - Lifetime: same as the token's record.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::{AccessorHash, TokenHash},
    types::Accessor,
};

/// The index of tokens by accessor.
pub enum Accessors {}

/// An accessor and the token that it refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessorRecord {
    /// The accessor.
    pub accessor: Accessor,
    /// The token's hash.
    pub token: TokenHash,
}

impl Table for Accessors {
    const ID: u8 = 17;
    const NAME: &'static str = "accessor";
    const ENCRYPTED: bool = true;
    type Key = AccessorHash;
    type Value = AccessorRecord;

    fn write_key(key: &AccessorHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<AccessorHash> {
        AccessorHash::from_slice(bytes)
    }

    fn encode(value: &AccessorRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::Accessor {
            format: FORMAT,
            accessor: value.accessor.as_str().into(),
            token_hash: value.token.as_bytes().to_vec(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<AccessorRecord> {
        let plain = proto::Accessor::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(AccessorRecord {
            accessor: Accessor::parse(&plain.accessor)?,
            token: TokenHash::from_slice(&plain.token_hash)?,
        })
    }
}
