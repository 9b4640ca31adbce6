//! Table `expiration_hold`: pauses the expiration manager after a restore, so that outdated lease
//! records do not revoke credentials that are still in use.
//!
//! - Key: fixed.
//! - Value (plaintext): when the pause began. It is not encrypted, because it is written before the
//!   restored keyring can be decrypted, and because sealed nodes report it.
//! - Lifetime: from a restore or a recovery until expiration is resumed.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::types::UnixMillis;

/// The table whose single row, if present, pauses lease expiration.
pub enum ExpirationHolds {}

impl Table for ExpirationHolds {
    const ID: u8 = 4;
    const NAME: &'static str = "expiration_hold";
    const ENCRYPTED: bool = false;
    type Key = ();
    /// When expiration was paused.
    type Value = UnixMillis;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &UnixMillis) -> Zeroizing<Vec<u8>> {
        let plain = proto::ExpirationHold {
            format: FORMAT,
            since_ms: value.get(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<UnixMillis> {
        let plain = proto::ExpirationHold::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(UnixMillis::new(plain.since_ms))
    }
}
