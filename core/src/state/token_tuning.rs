//! Table `token_tuning`: overrides of the system's default and max TTLs for tokens.
//!
//! - Key: fixed.
//! - Value (encrypted): [`TokenTuning`].
//! - Lifetime: from the first tuning.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::types::Ttl;

/// The table that holds the token TTL overrides.
pub enum TokenTunings {}

/// Token TTL overrides. A `None` field uses the system's value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TokenTuning {
    /// The default TTL.
    pub default_ttl: Option<Ttl>,
    /// The max TTL.
    pub max_ttl: Option<Ttl>,
}

impl Table for TokenTunings {
    const ID: u8 = 52;
    const NAME: &'static str = "token_tuning";
    const ENCRYPTED: bool = true;
    type Key = ();
    type Value = TokenTuning;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &TokenTuning) -> Zeroizing<Vec<u8>> {
        let plain = proto::TokenTuning {
            format: FORMAT,
            default_ttl_s: value.default_ttl.map(Ttl::as_seconds),
            max_ttl_s: value.max_ttl.map(Ttl::as_seconds),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<TokenTuning> {
        let plain = proto::TokenTuning::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let ttl = |seconds: Option<u64>| seconds.map(Ttl::from_seconds).transpose().ok();
        Some(TokenTuning {
            default_ttl: ttl(plain.default_ttl_s)?,
            max_ttl: ttl(plain.max_ttl_s)?,
        })
    }
}
