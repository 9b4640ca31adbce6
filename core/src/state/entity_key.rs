//! Table `entity_key`: secondary indexes for entities.
//!
//! - Key: the keyed hash of the entity's name, of an alias ID, of a mount and alias name, or of the
//!   ID of an entity that was merged into it.
//! - Value (encrypted): the entity ID.
//! - Lifetime: as long as the entity has that name or alias.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{barrier::NameHash, types::EntityId};

/// The index of entities by name and alias.
pub enum EntityKeys {}

impl Table for EntityKeys {
    const ID: u8 = 73;
    const NAME: &'static str = "entity_key";
    const ENCRYPTED: bool = true;
    type Key = NameHash;
    type Value = EntityId;

    fn write_key(key: &NameHash, out: &mut Vec<u8>) {
        out.extend_from_slice(key.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<NameHash> {
        NameHash::from_slice(bytes)
    }

    fn encode(value: &EntityId) -> Zeroizing<Vec<u8>> {
        let plain = proto::EntityKey {
            format: FORMAT,
            entity: value.as_bytes().to_vec(),
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<EntityId> {
        let plain = proto::EntityKey::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        EntityId::from_slice(&plain.entity)
    }
}
