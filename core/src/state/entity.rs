//! Table `entity`: the identities that own tokens, independent of auth method.
//!
//! - Key: the entity ID.
//! - Value (encrypted): [`EntityRecord`].
//! - Lifetime: until the entity is deleted. Its tokens then stay stored until they expire, but are
//!   rejected.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    AliasHistory, decode_meta, meta_entries,
    table::{FORMAT, Table, known_format},
};
use crate::types::{AliasId, AsWritten, EntityId, Meta, PolicySet, UnixMillis};

/// The table of entities.
pub enum Entities {}

/// An entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntityRecord {
    /// The entity ID.
    pub id: EntityId,
    /// The entity's name.
    pub name: String,
    /// Whether the entity's tokens and logins are rejected.
    pub disabled: bool,
    /// Metadata set by operators.
    pub metadata: Meta,
    /// Policies added to those of the entity's tokens. Never includes `root`.
    pub policies: AsWritten<PolicySet>,
    /// The entity's aliases, at most one per auth mount.
    pub aliases: Vec<AliasRecord>,
    /// The entities that were merged into this one. Their tokens now belong to it.
    pub merged_ids: Vec<EntityId>,
    /// Where its aliases came from, and which ones it had before.
    pub alias_history: AliasHistory,
    /// When the entity was created.
    pub created: UnixMillis,
    /// When the entity was last changed, not counting its aliases.
    pub updated: UnixMillis,
}

/// The name of an entity or of an external group in one auth method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AliasRecord {
    /// The alias ID.
    pub id: AliasId,
    /// Accessor of the auth method's mount.
    pub mount: String,
    /// The name within the auth method.
    pub name: String,
    /// Metadata that the auth method returned at the last login.
    pub metadata: Meta,
    /// Metadata set by operators.
    pub custom_metadata: Meta,
    /// When the alias was created.
    pub created: UnixMillis,
    /// When the alias was last changed.
    pub updated: UnixMillis,
}

impl Table for Entities {
    const ID: u8 = 72;
    const NAME: &'static str = "entity";
    const ENCRYPTED: bool = true;
    type Key = EntityId;
    type Value = EntityRecord;

    fn write_key(key: &EntityId, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<EntityId> {
        EntityId::from_slice(bytes)
    }

    fn encode(value: &EntityRecord) -> Zeroizing<Vec<u8>> {
        let merged_ids = value.merged_ids.iter();
        let plain = proto::Entity {
            format: FORMAT,
            id: value.id.as_bytes().to_vec(),
            name: value.name.clone(),
            disabled: value.disabled,
            metadata: meta_entries(&value.metadata),
            policies: value.policies.items().to_vec(),
            aliases: value.aliases.iter().map(encode_alias).collect(),
            merged_ids: merged_ids.map(|id| id.as_bytes().to_vec()).collect(),
            alias_history: value.alias_history.encode(),
            created_ms: value.created.get(),
            updated_ms: value.updated.get(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<EntityRecord> {
        let plain = proto::Entity::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let policies = AsWritten::policies(&plain.policies).ok()?;

        Some(EntityRecord {
            id: EntityId::from_slice(&plain.id)?,
            name: plain.name,
            disabled: plain.disabled,
            metadata: decode_meta(plain.metadata)?,
            policies: Some(policies).filter(|policies| !policies.is_root())?,
            aliases: plain
                .aliases
                .into_iter()
                .map(decode_alias)
                .collect::<Option<_>>()?,
            merged_ids: plain
                .merged_ids
                .iter()
                .map(|id| EntityId::from_slice(id))
                .collect::<Option<_>>()?,
            alias_history: AliasHistory::decode(plain.alias_history.unwrap_or_default())?,
            created: UnixMillis::new(plain.created_ms),
            updated: UnixMillis::new(plain.updated_ms),
        })
    }
}

pub(super) fn encode_alias(alias: &AliasRecord) -> proto::EntityAlias {
    proto::EntityAlias {
        id: alias.id.as_bytes().to_vec(),
        mount: alias.mount.clone(),
        name: alias.name.clone(),
        metadata: meta_entries(&alias.metadata),
        custom_metadata: meta_entries(&alias.custom_metadata),
        created_ms: alias.created.get(),
        updated_ms: alias.updated.get(),
    }
}

pub(super) fn decode_alias(alias: proto::EntityAlias) -> Option<AliasRecord> {
    Some(AliasRecord {
        id: AliasId::from_slice(&alias.id)?,
        mount: alias.mount,
        name: alias.name,
        metadata: decode_meta(alias.metadata)?,
        custom_metadata: decode_meta(alias.custom_metadata)?,
        created: UnixMillis::new(alias.created_ms),
        updated: UnixMillis::new(alias.updated_ms),
    })
}
