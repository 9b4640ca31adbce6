//! Table `lease_prefix_tombstone`: revokes all leases under a prefix.
//!
//! - Key: the hashes of the prefix's segments, which is the key prefix of those leases.
//! - Value (encrypted): the time of revocation. Only the row's `mod_revision` matters: it revokes
//!   the leases created at or before it.
//! - Lifetime: until a full scan finds no revoked lease. Like token tombstones, all of these are
//!   also held in memory.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{barrier::NameChain, types::UnixMillis};

/// The table of lease prefix tombstones.
pub enum PrefixTombstones {}

impl Table for PrefixTombstones {
    const ID: u8 = 25;
    const NAME: &'static str = "lease_prefix_tombstone";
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
