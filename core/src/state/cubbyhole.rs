//! Table `cubbyhole`: the size of a token's cubbyhole. The secrets are in
//! [`CubbyholeSecrets`](super::CubbyholeSecrets). Older releases stored them inline here, where
//! they stay until the token's next write.
//!
//! - Key: the token's hash.
//! - Value (encrypted): [`CubbyholeRecord`].
//! - Lifetime: from the first write until the token's record or its last secret is deleted. A row
//!   older than the token belongs to a previous token with the same custom ID, and is treated as
//!   absent.

use std::collections::BTreeMap;

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::TokenHash,
    types::{Path, Secret},
};

/// The table of cubbyhole summaries.
pub enum Cubbyholes {}

/// A summary of a token's cubbyhole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CubbyholeRecord {
    /// Inline secrets in the older format: one JSON object for each path under the mount.
    pub secrets: BTreeMap<String, Secret<Vec<u8>>>,
    /// Number of secrets stored as separate rows.
    pub rows: usize,
    /// Total size of those secrets' paths and data, in bytes.
    pub bytes: usize,
}

impl Table for Cubbyholes {
    const ID: u8 = 46;
    const NAME: &'static str = "cubbyhole";
    const ENCRYPTED: bool = true;
    type Key = TokenHash;
    type Value = CubbyholeRecord;

    fn write_key(key: &TokenHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<TokenHash> {
        TokenHash::from_slice(bytes)
    }

    fn encode(value: &CubbyholeRecord) -> Zeroizing<Vec<u8>> {
        let secret = |(path, data): (&String, &Secret<Vec<u8>>)| proto::CubbyholeSecret {
            path: path.clone(),
            data: data.expose().clone(),
        };
        let plain = proto::Cubbyhole {
            format: FORMAT,
            secrets: value.secrets.iter().map(secret).collect(),
            rows: value.rows as u64,
            bytes: value.bytes as u64,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<CubbyholeRecord> {
        let mut plain = proto::Cubbyhole::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let secret = |secret: &mut proto::CubbyholeSecret| {
            let path = std::mem::take(&mut secret.path);
            Path::parse(&path).ok()?;
            Some((path, Secret::new(std::mem::take(&mut secret.data))))
        };
        Some(CubbyholeRecord {
            secrets: plain
                .secrets
                .iter_mut()
                .map(secret)
                .collect::<Option<_>>()?,
            rows: plain.rows.try_into().ok()?,
            bytes: plain.bytes.try_into().ok()?,
        })
    }
}
