//! Table `secret_name`: the names in each directory of a mount.
//!
//! - Key: the mount ID, the directory's hash and the name's hash. One directory level is a key
//!   range, so a single scan lists it. A directory's hash is the name hash in its own row, one
//!   level up. The root directory's hash comes from the mount ID, so equal names in two mounts have
//!   different hashes.
//! - Value (encrypted): the name, which is stored nowhere else.
//! - Lifetime: as long as a secret exists with this name or under it.

use std::fmt;

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{barrier::NameHash, types::MountId};

/// The table of secret and directory names.
pub enum SecretNames {}

/// The key of a name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretNameKey {
    /// The mount ID.
    pub mount: MountId,
    /// Hash of the containing directory.
    pub directory: NameHash,
    /// Hash of the name.
    pub name: NameHash,
}

/// A name that is a secret, a directory or both, but never neither. `Debug` hides the name.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretNameRecord {
    /// The name, one segment of a path.
    pub name: String,
    /// Whether a secret has this name.
    pub secret: bool,
    /// Whether other names exist under this one.
    pub is_directory: bool,
}

impl fmt::Debug for SecretNameRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretNameRecord")
            .field("secret", &self.secret)
            .field("is_directory", &self.is_directory)
            .finish_non_exhaustive()
    }
}

impl Table for SecretNames {
    const ID: u8 = 41;
    const NAME: &'static str = "secret_name";
    const ENCRYPTED: bool = true;
    type Key = SecretNameKey;
    type Value = SecretNameRecord;

    fn write_key(key: &SecretNameKey, out: &mut Vec<u8>) {
        out.extend_from_slice(key.mount.as_bytes());
        out.extend_from_slice(key.directory.as_bytes());
        out.extend_from_slice(key.name.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<SecretNameKey> {
        let (mount, rest) = bytes.split_at_checked(MountId::BYTES)?;
        let (directory, name) = rest.split_at_checked(NameHash::BYTES)?;
        Some(SecretNameKey {
            mount: MountId::from_slice(mount)?,
            directory: NameHash::from_slice(directory)?,
            name: NameHash::from_slice(name)?,
        })
    }

    fn encode(value: &SecretNameRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::SecretName {
            format: FORMAT,
            name: value.name.clone(),
            secret: value.secret,
            folder: value.is_directory,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<SecretNameRecord> {
        let plain = proto::SecretName::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format) && (p.secret || p.folder))?;
        Some(SecretNameRecord {
            name: plain.name,
            secret: plain.secret,
            is_directory: plain.folder,
        })
    }
}
