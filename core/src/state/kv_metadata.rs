//! Table `kv_metadata`: the metadata of kv version 2 secrets.
//!
//! - Key: same as in table `secret`.
//! - Value (encrypted): [`KvMetadataRecord`].
//! - Lifetime: until the metadata is deleted, which also deletes all versions.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    SecretKey,
    secret::{read_secret_key, write_secret_key},
    table::{FORMAT, Table, known_format},
};
use crate::types::{Meta, Ttl, UnixMillis};

/// The table of kv secret metadata.
pub enum KvMetadatas {}

/// The metadata of a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KvMetadataRecord {
    /// When the secret was created.
    pub created: UnixMillis,
    /// When the secret was last changed.
    pub updated: UnixMillis,
    /// The latest version. Clients expect 0 before the first one is written.
    pub current: u64,
    /// The oldest retained version, or 0 if none has been pruned.
    pub oldest: u64,
    /// The retained versions, in ascending order.
    pub versions: Vec<KvVersionInfo>,
    /// Number of versions to retain. `None` uses the mount's setting.
    pub max_versions: Option<u32>,
    /// Whether writes must use check-and-set.
    pub cas_required: bool,
    /// The age at which a version is deleted. `None` uses the mount's setting.
    pub delete_after: Option<Ttl>,
    /// User-supplied custom metadata.
    pub custom: Meta,
    /// Number of updates to the user-settable metadata, starting at 0.
    pub metadata_version: u64,
    /// Whether metadata updates must use check-and-set.
    pub metadata_cas_required: bool,
}

/// The metadata of one version of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvVersionInfo {
    /// The version number, starting at 1.
    pub version: u64,
    /// When the version was written.
    pub created: UnixMillis,
    /// The time from which the version counts as deleted, if any.
    pub deletion: Option<UnixMillis>,
    /// Whether the version's data was permanently removed.
    pub destroyed: bool,
}

impl KvVersionInfo {
    /// Returns whether the version's data can be read at `now`.
    pub fn is_readable(&self, now: UnixMillis) -> bool {
        !self.destroyed && self.deletion.is_none_or(|at| at > now)
    }
}

impl Table for KvMetadatas {
    const ID: u8 = 43;
    const NAME: &'static str = "kv_metadata";
    const ENCRYPTED: bool = true;
    type Key = SecretKey;
    type Value = KvMetadataRecord;

    fn write_key(key: &SecretKey, out: &mut Vec<u8>) {
        write_secret_key(key, out);
    }

    fn read_key(bytes: &[u8]) -> Option<SecretKey> {
        read_secret_key(bytes)
    }

    fn encode(value: &KvMetadataRecord) -> Zeroizing<Vec<u8>> {
        let version = |info: &KvVersionInfo| proto::KvVersionInfo {
            version: info.version,
            created_ms: info.created.get(),
            deletion_ms: info.deletion.map(UnixMillis::get),
            destroyed: info.destroyed,
        };
        let custom = value.custom.iter().map(|(key, value)| proto::MetaEntry {
            key: key.into(),
            value: value.into(),
        });

        let plain = proto::KvMetadata {
            format: FORMAT,
            created_ms: value.created.get(),
            updated_ms: value.updated.get(),
            current_version: value.current,
            oldest_version: value.oldest,
            versions: value.versions.iter().map(version).collect(),
            max_versions: value.max_versions,
            cas_required: value.cas_required,
            delete_version_after_s: value.delete_after.map(Ttl::as_seconds),
            custom: custom.collect(),
            metadata_version: value.metadata_version,
            metadata_cas_required: value.metadata_cas_required,
        };

        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<KvMetadataRecord> {
        let plain = proto::KvMetadata::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;

        let version = |info: proto::KvVersionInfo| KvVersionInfo {
            version: info.version,
            created: UnixMillis::new(info.created_ms),
            deletion: info.deletion_ms.map(UnixMillis::new),
            destroyed: info.destroyed,
        };
        let custom = plain.custom.into_iter().map(|meta| (meta.key, meta.value));

        Some(KvMetadataRecord {
            created: UnixMillis::new(plain.created_ms),
            updated: UnixMillis::new(plain.updated_ms),
            current: plain.current_version,
            oldest: plain.oldest_version,
            versions: plain.versions.into_iter().map(version).collect(),
            max_versions: plain.max_versions,
            cas_required: plain.cas_required,
            delete_after: plain
                .delete_version_after_s
                .map(Ttl::from_seconds)
                .transpose()
                .ok()?,
            custom: Meta::new(custom).ok()?,
            metadata_version: plain.metadata_version,
            metadata_cas_required: plain.metadata_cas_required,
        })
    }
}
