//! Table `backend row`: storage for all backends except kv, which has its own tables.
//!
//! - Key: mount ID, record kind, and the keyed hash of the name. For a record in a group, the hash
//!   of the group's name and then of its own, so that a group is a key range.
//! - Value (encrypted): the name, and data that only the backend interprets.
//! - Lifetime: until the backend deletes it or the mount is removed.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::{Barrier, NameHash},
    types::{MountId, Secret},
};

/// The table of backend records.
pub enum BackendRows {}

/// The key of a backend record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackendKey {
    /// The mount that owns the record.
    pub mount: MountId,
    /// The record kind, defined by the backend.
    pub kind: u8,
    /// Hash of the record's name, or of its group's name.
    pub name: NameHash,
    /// Hash of the record's name within the group.
    pub member: Option<NameHash>,
}

impl BackendKey {
    /// Returns the key of the record with this kind and name.
    pub fn new(barrier: &Barrier, mount: MountId, kind: u8, name: &str) -> Self {
        Self {
            mount,
            kind,
            name: barrier.name_hash(&NameHash::for_mount(&mount), name),
            member: None,
        }
    }

    /// Returns the key of the named member of the group that this key identifies.
    pub fn member(self, barrier: &Barrier, name: &str) -> Self {
        Self {
            member: Some(barrier.name_hash(&self.name, name)),
            ..self
        }
    }
}

/// A backend record. It has no `Debug`, because it may contain a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct BackendRecord {
    /// The record's plaintext name.
    pub name: String,
    /// The record, in the backend's encoding.
    pub data: Secret<Vec<u8>>,
}

/// The fields of [`proto::BackendRow`] other than its data.
#[derive(Message)]
struct NameOnly {
    #[prost(uint32, tag = 1)]
    format: u32,
    #[prost(string, tag = 2)]
    name: String,
}

impl BackendRows {
    /// Like [`Table::decode`], but returns only the record's name, and does not copy its data.
    pub fn decode_name(bytes: &[u8]) -> Option<String> {
        let plain = NameOnly::decode(bytes).ok()?;
        known_format(plain.format).then_some(plain.name)
    }
}

impl Table for BackendRows {
    const ID: u8 = 71;
    const NAME: &'static str = "backend row";
    const ENCRYPTED: bool = true;
    type Key = BackendKey;
    type Value = BackendRecord;

    fn write_key(key: &BackendKey, out: &mut Vec<u8>) {
        out.extend_from_slice(key.mount.as_bytes());
        out.push(key.kind);
        out.extend_from_slice(key.name.as_bytes());
        if let Some(member) = &key.member {
            out.extend_from_slice(member.as_bytes());
        }
    }

    fn read_key(bytes: &[u8]) -> Option<BackendKey> {
        let (mount, rest) = bytes.split_at_checked(size_of::<MountId>())?;
        let (kind, names) = rest.split_first()?;
        let (name, member) = names.split_at_checked(NameHash::BYTES)?;
        Some(BackendKey {
            mount: MountId::from_slice(mount)?,
            kind: *kind,
            name: NameHash::from_slice(name)?,
            member: match member {
                [] => None,
                member => Some(NameHash::from_slice(member)?),
            },
        })
    }

    fn encode(value: &BackendRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::BackendRow {
            format: FORMAT,
            name: value.name.clone(),
            data: value.data.expose().clone(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<BackendRecord> {
        let mut plain = proto::BackendRow::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        Some(BackendRecord {
            name: std::mem::take(&mut plain.name),
            data: Secret::new(std::mem::take(&mut plain.data)),
        })
    }
}
