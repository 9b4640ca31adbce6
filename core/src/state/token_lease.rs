//! Table `token_lease`: indexes tokens by their lease IDs, so that they can be found by source path
//! (the request path that issued the token), with which the lease ID begins.
//!
//! - Key: the hashes of the lease ID's segments, as for leases.
//! - Value (encrypted): the token's hash. All other details are in the token's record.
//! - Lifetime: same as the token's record.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::barrier::{NameChain, TokenHash};

/// The index of tokens by lease ID.
pub enum TokenLeases {}

impl Table for TokenLeases {
    const ID: u8 = 50;
    const NAME: &'static str = "token_lease";
    const ENCRYPTED: bool = true;
    type Key = NameChain;
    type Value = TokenHash;

    fn write_key(key: &NameChain, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<NameChain> {
        NameChain::from_slice(bytes)
    }

    fn encode(value: &TokenHash) -> Zeroizing<Vec<u8>> {
        let plain = proto::TokenLease {
            format: FORMAT,
            token_hash: value.as_bytes().to_vec(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<TokenHash> {
        let plain = proto::TokenLease::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        TokenHash::from_slice(&plain.token_hash)
    }
}
