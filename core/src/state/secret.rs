//! Table `secret`: kv version 1 secrets. After an upgrade to version 2, it still holds the secrets
//! that have not been modified since.
//!
//! - Key: the mount ID and the hash of the full name, computed by hashing each path segment
//!   together with the hash of the segments before it.
//! - Value (encrypted): [`SecretRecord`].
//! - Lifetime: until the secret is deleted or converted to version 2.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::NameHash,
    types::{MountId, Secret, UnixMillis},
};

/// The table of kv version 1 secrets.
pub enum Secrets {}

/// The key of a secret: its mount ID and name hash.
pub type SecretKey = (MountId, NameHash);

/// A kv version 1 secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretRecord {
    /// The data, as the JSON object that was written.
    pub data: Secret<Vec<u8>>,
    /// When the secret was written.
    pub written: UnixMillis,
}

/// Encodes a secret's key.
pub(super) fn write_secret_key((mount, name): &SecretKey, out: &mut Vec<u8>) {
    out.extend_from_slice(mount.as_bytes());
    out.extend_from_slice(name.as_bytes());
}

/// Decodes a secret's key.
pub(super) fn read_secret_key(bytes: &[u8]) -> Option<SecretKey> {
    let (mount, name) = bytes.split_at_checked(MountId::BYTES)?;
    Some((MountId::from_slice(mount)?, NameHash::from_slice(name)?))
}

impl Table for Secrets {
    const ID: u8 = 42;
    const NAME: &'static str = "secret";
    const ENCRYPTED: bool = true;
    type Key = SecretKey;
    type Value = SecretRecord;

    fn write_key(key: &SecretKey, out: &mut Vec<u8>) {
        write_secret_key(key, out);
    }

    fn read_key(bytes: &[u8]) -> Option<SecretKey> {
        read_secret_key(bytes)
    }

    fn encode(value: &SecretRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::Secret {
            format: FORMAT,
            data: value.data.expose().clone(),
            written_ms: value.written.get(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<SecretRecord> {
        let mut plain = proto::Secret::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(SecretRecord {
            data: Secret::new(std::mem::take(&mut plain.data)),
            written: UnixMillis::new(plain.written_ms),
        })
    }
}
