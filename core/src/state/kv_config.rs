//! Table `kv_config`: the configuration of a kv version 2 mount.
//!
//! - Key: the mount ID.
//! - Value (encrypted): [`KvConfigRecord`].
//! - Lifetime: from the first write until unmount. Without a row, the defaults apply.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::types::{MountId, Ttl};

/// The table of kv mount configurations.
pub enum KvConfigs {}

/// The configuration of a kv version 2 mount.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KvConfigRecord {
    /// Number of versions to retain per secret. `None` uses the default.
    pub max_versions: Option<u32>,
    /// Whether every write must use check-and-set.
    pub cas_required: bool,
    /// The age at which versions are deleted. `None` means never.
    pub delete_after: Option<Ttl>,
    /// Whether deletion by age is disabled, overriding each secret's own setting.
    pub keeps_versions: bool,
    /// Whether every metadata update must use check-and-set.
    pub metadata_cas_required: bool,
}

impl Table for KvConfigs {
    const ID: u8 = 45;
    const NAME: &'static str = "kv_config";
    const ENCRYPTED: bool = true;
    type Key = MountId;
    type Value = KvConfigRecord;

    fn write_key(key: &MountId, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<MountId> {
        MountId::from_slice(bytes)
    }

    fn encode(value: &KvConfigRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::KvConfig {
            format: FORMAT,
            max_versions: value.max_versions,
            cas_required: value.cas_required,
            delete_version_after_s: value.delete_after.map(Ttl::as_seconds),
            keeps_versions: value.keeps_versions,
            metadata_cas_required: value.metadata_cas_required,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<KvConfigRecord> {
        let plain = proto::KvConfig::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(KvConfigRecord {
            max_versions: plain.max_versions,
            cas_required: plain.cas_required,
            delete_after: plain
                .delete_version_after_s
                .map(Ttl::from_seconds)
                .transpose()
                .ok()?,
            keeps_versions: plain.keeps_versions,
            metadata_cas_required: plain.metadata_cas_required,
        })
    }
}
