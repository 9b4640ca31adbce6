//! Table `stored_root_key`: the root key, encrypted by the auto-unseal provider.
//!
//! - Key: fixed.
//! - Value: the provider's ciphertext, with the provider's type and key ID. The barrier does not
//!   encrypt it, so a sealed node can read it, have the provider decrypt it, and unseal itself.
//! - Lifetime: while the cluster uses auto-unseal. Replaced when the provider's key changes.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};

/// The table that holds the provider-encrypted root key.
pub enum StoredRootKeys {}

/// A root key encrypted by an auto-unseal provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRootKey {
    /// The provider type.
    pub provider: String,
    /// The ID of the provider's key. Empty if the ciphertext identifies the key itself.
    pub key_id: String,
    /// The ciphertext.
    pub sealed: Vec<u8>,
}

impl StoredRootKey {
    /// Encodes the record for storage, or for sending to a joining node.
    pub fn to_bytes(&self) -> Vec<u8> {
        let plain = proto::StoredRootKey {
            format: FORMAT,
            provider: self.provider.clone(),
            key_id: self.key_id.clone(),
            sealed: self.sealed.clone(),
        };
        plain.encode_to_vec()
    }

    /// Decodes the record. Returns `None` if the bytes are malformed or in an unknown format.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let plain = proto::StoredRootKey::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(Self {
            provider: plain.provider,
            key_id: plain.key_id,
            sealed: plain.sealed,
        })
    }
}

impl Table for StoredRootKeys {
    const ID: u8 = 57;
    const NAME: &'static str = "stored_root_key";
    const ENCRYPTED: bool = false;
    type Key = ();
    type Value = StoredRootKey;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &StoredRootKey) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(value.to_bytes())
    }

    fn decode(bytes: &[u8]) -> Option<StoredRootKey> {
        StoredRootKey::from_bytes(bytes)
    }
}
