//! Table `cubbyhole_secret`: a token's private secrets, one row each.
//!
//! - Key: the token's hash and the hash of the secret's path. The path hash is seeded with the
//!   token's, so equal paths of two tokens have different hashes.
//! - Value (encrypted): [`CubbyholeSecretRecord`].
//! - Lifetime: until deleted, or cleaned up after the token terminates. A row older than the token
//!   belongs to a previous token with the same custom ID, and is treated as absent.

use std::fmt;

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::{Barrier, NameHash, TokenHash},
    types::{Path, Secret},
};

/// The table of cubbyhole secrets.
pub enum CubbyholeSecrets {}

/// The key of a cubbyhole secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CubbyholeSecretKey {
    /// Hash of the owning token.
    pub token: TokenHash,
    /// Hash of the path under the mount.
    pub name: NameHash,
}

/// A cubbyhole secret. `Debug` hides its path and data.
#[derive(Clone, PartialEq, Eq)]
pub struct CubbyholeSecretRecord {
    /// The path under the mount.
    pub path: String,
    /// The data, as a JSON object.
    pub data: Secret<Vec<u8>>,
}

impl fmt::Debug for CubbyholeSecretRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CubbyholeSecretRecord")
            .finish_non_exhaustive()
    }
}

impl CubbyholeSecretKey {
    /// Returns the key of a path in a token's cubbyhole.
    pub fn new(barrier: &Barrier, token: TokenHash, path: &str) -> Self {
        let root_hash = NameHash::for_token(&token);
        let child_hash = |parent, name| barrier.name_hash(&parent, name);
        Self {
            token,
            name: path.split('/').fold(root_hash, child_hash),
        }
    }
}

impl Table for CubbyholeSecrets {
    const ID: u8 = 47;
    const NAME: &'static str = "cubbyhole_secret";
    const ENCRYPTED: bool = true;
    type Key = CubbyholeSecretKey;
    type Value = CubbyholeSecretRecord;

    fn write_key(key: &CubbyholeSecretKey, out: &mut Vec<u8>) {
        out.extend_from_slice(key.token.as_bytes());
        out.extend_from_slice(key.name.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<CubbyholeSecretKey> {
        let (token, name) = bytes.split_at_checked(TokenHash::BYTES)?;
        Some(CubbyholeSecretKey {
            token: TokenHash::from_slice(token)?,
            name: NameHash::from_slice(name)?,
        })
    }

    fn encode(value: &CubbyholeSecretRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::CubbyholeRow {
            format: FORMAT,
            path: value.path.clone(),
            data: value.data.expose().clone(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<CubbyholeSecretRecord> {
        let mut plain = proto::CubbyholeRow::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format) && Path::parse(&p.path).is_ok())?;
        Some(CubbyholeSecretRecord {
            path: std::mem::take(&mut plain.path),
            data: Secret::new(std::mem::take(&mut plain.data)),
        })
    }
}
