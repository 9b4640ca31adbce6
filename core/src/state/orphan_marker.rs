//! Table `orphan_marker`: records that a token was revoked while its children stay valid as
//! orphans.
//!
//! - Key: the token's hash.
//! - Value (encrypted): the time of revocation. Only the row's `mod_revision` matters: descendants
//!   created at or before it no longer depend on the token or its ancestors.
//! - Lifetime: as long as the token has children. Like tombstones, all markers are also held in
//!   memory.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{barrier::TokenHash, types::UnixMillis};

/// The table of orphan markers.
pub enum OrphanMarkers {}

impl Table for OrphanMarkers {
    const ID: u8 = 20;
    const NAME: &'static str = "orphan_marker";
    const SEALED: bool = true;
    type Key = TokenHash;
    /// When the marker was written.
    type Value = UnixMillis;

    fn write_key(key: &TokenHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<TokenHash> {
        TokenHash::from_slice(bytes)
    }

    fn encode(value: &UnixMillis) -> Zeroizing<Vec<u8>> {
        let plain = proto::OrphanMarker {
            format: FORMAT,
            created_ms: value.get(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<UnixMillis> {
        let plain = proto::OrphanMarker::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(UnixMillis::new(plain.created_ms))
    }
}
