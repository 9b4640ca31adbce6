//! Table `token_tombstone`: revokes a token and all its descendants.
//!
//! - Key: the token's hash.
//! - Value (encrypted): the time of revocation. Only the row's `mod_revision` matters: it revokes
//!   the records created at or before it.
//! - Lifetime: until a full scan finds nothing left under the token. The keys and revisions of
//!   pending tombstones are also held in memory; see [`crate::token::Revocations`].

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{barrier::TokenHash, types::UnixMillis};

/// The table of token tombstones.
pub enum Tombstones {}

impl Table for Tombstones {
    const ID: u8 = 19;
    const NAME: &'static str = "token_tombstone";
    const SEALED: bool = true;
    type Key = TokenHash;
    /// When the tombstone was written.
    type Value = UnixMillis;

    fn write_key(key: &TokenHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<TokenHash> {
        TokenHash::from_slice(bytes)
    }

    fn encode(value: &UnixMillis) -> Zeroizing<Vec<u8>> {
        let plain = proto::Tombstone {
            format: FORMAT,
            created_ms: value.get(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<UnixMillis> {
        let plain = proto::Tombstone::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(UnixMillis::new(plain.created_ms))
    }
}
