//! Tables `group` and `group_key`: identity groups, and their index by name and alias.
//!
//! - Key: the group ID. In the index, the keyed hash of the group's name, of its alias ID, or of
//!   its alias's mount and name.
//! - Value (encrypted): [`GroupRecord`]. In the index, the group ID.
//! - Lifetime: until the group is deleted. An index row lasts as long as the name or alias.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    AliasRecord, decode_meta,
    entity::{decode_alias, encode_alias},
    meta_entries,
    table::{FORMAT, Table, known_format},
};
use crate::{
    barrier::NameHash,
    types::{AsWritten, GroupId, Meta, PolicySet, UnixMillis},
};

/// The table of groups.
pub enum Groups {}

/// The index of groups by name and alias.
pub enum GroupKeys {}

/// A group, without its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRecord {
    /// The group ID.
    pub id: GroupId,
    /// The group's name.
    pub name: String,
    /// Whether an auth method determines the members, instead of an operator.
    pub external: bool,
    /// Metadata set by operators.
    pub metadata: Meta,
    /// Policies added to those of the members' tokens. Never includes `root`.
    pub policies: AsWritten<PolicySet>,
    /// An external group's name in an auth method. Its metadata is always empty.
    pub alias: Option<AliasRecord>,
    /// A membership counts only if it was created in this generation. Incrementing it removes any
    /// number of members in one write.
    pub generation: u64,
    /// The number of times that the record has been written.
    pub modify_index: u64,
    /// When the group was created.
    pub created: UnixMillis,
    /// When an operator last changed the group.
    pub updated: UnixMillis,
}

impl Table for Groups {
    const ID: u8 = 90;
    const NAME: &'static str = "group";
    const ENCRYPTED: bool = true;
    type Key = GroupId;
    type Value = GroupRecord;

    fn write_key(key: &GroupId, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<GroupId> {
        GroupId::from_slice(bytes)
    }

    fn encode(value: &GroupRecord) -> Zeroizing<Vec<u8>> {
        let plain = proto::Group {
            format: FORMAT,
            id: value.id.as_bytes().to_vec(),
            name: value.name.clone(),
            external: value.external,
            metadata: meta_entries(&value.metadata),
            policies: value.policies.items().to_vec(),
            alias: value.alias.as_ref().map(encode_alias),
            generation: value.generation,
            modify_index: value.modify_index,
            created_ms: value.created.get(),
            updated_ms: value.updated.get(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<GroupRecord> {
        let plain = proto::Group::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let policies = AsWritten::policies(&plain.policies).ok()?;

        Some(GroupRecord {
            id: GroupId::from_slice(&plain.id)?,
            name: plain.name,
            external: plain.external,
            metadata: decode_meta(plain.metadata)?,
            policies: Some(policies).filter(|policies| !policies.is_root())?,
            alias: match plain.alias {
                Some(alias) => Some(decode_alias(alias)?),
                None => None,
            },
            generation: plain.generation,
            modify_index: plain.modify_index,
            created: UnixMillis::new(plain.created_ms),
            updated: UnixMillis::new(plain.updated_ms),
        })
    }
}

impl Table for GroupKeys {
    const ID: u8 = 91;
    const NAME: &'static str = "group_key";
    const ENCRYPTED: bool = true;
    type Key = NameHash;
    type Value = GroupId;

    fn write_key(key: &NameHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<NameHash> {
        NameHash::from_slice(bytes)
    }

    fn encode(value: &GroupId) -> Zeroizing<Vec<u8>> {
        let plain = proto::GroupKey {
            format: FORMAT,
            group: value.as_bytes().to_vec(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<GroupId> {
        let plain = proto::GroupKey::decode(bytes).ok()?;
        GroupId::from_slice(&plain.group).filter(|_| known_format(plain.format))
    }
}
