//! Table `seal_config`: how the root key is split into shares.
//!
//! - Key: fixed.
//! - Value (plaintext): the share count, the threshold and a creation time. It is not encrypted,
//!   because sealed nodes report it.
//! - Lifetime: from init. A rekey or a seal migration replaces it.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::types::UnixMillis;

/// The table that holds the seal configuration.
pub enum SealConfigs {}

/// How the root key is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealConfig {
    /// Number of shares.
    pub shares: u8,
    /// Number of shares required to unseal.
    pub threshold: u8,
    /// When the shares were generated, or the seal was last migrated.
    pub created: UnixMillis,
}

impl Table for SealConfigs {
    const ID: u8 = 1;
    const NAME: &'static str = "seal_config";
    const ENCRYPTED: bool = false;
    type Key = ();
    type Value = SealConfig;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &SealConfig) -> Zeroizing<Vec<u8>> {
        let plain = proto::SealConfig {
            format: FORMAT,
            shares: value.shares.into(),
            threshold: value.threshold.into(),
            created_ms: value.created.get(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<SealConfig> {
        let plain = proto::SealConfig::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(SealConfig {
            shares: plain.shares.try_into().ok()?,
            threshold: plain.threshold.try_into().ok()?,
            created: UnixMillis::new(plain.created_ms),
        })
    }
}
