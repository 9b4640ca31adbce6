//! Table `token_path_tombstone`: revokes the tokens issued under a source path.
//!
//! - Key: the hashes of the path's segments.
//! - Value (encrypted): the time of revocation. Only the row's `mod_revision` matters: it revokes
//!   the tokens created at or before it.
//! - Lifetime: until no revoked token remains, and at least the max TTL of a batch token, because
//!   those are not stored.
//!
//! The row with the empty key is not a tombstone. It is rewritten with every tombstone, and each
//! node holds its revision in memory: no path tombstone can affect a newer token.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{barrier::NameChain, types::UnixMillis};

/// The table of source path tombstones.
pub enum TokenPathTombstones {}

impl Table for TokenPathTombstones {
    const ID: u8 = 51;
    const NAME: &'static str = "token_path_tombstone";
    const SEALED: bool = true;
    type Key = NameChain;
    /// When the tombstone was written.
    type Value = UnixMillis;

    fn write_key(key: &NameChain, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<NameChain> {
        NameChain::from_slice(bytes)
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
