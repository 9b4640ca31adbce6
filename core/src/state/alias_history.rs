//! The alias history in an entity's record, and table `former_alias`, which finds the entities that
//! once had a login.
//!
//! - Key: the keyed hash of a mount and a lower-case alias name, and the entity ID.
//! - Value: none.
//! - Lifetime: while the entity exists and has that [`FormerAlias`].

use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::Table;
use crate::{
    barrier::NameHash,
    types::{AliasId, EntityId},
};

/// Where an entity's aliases came from, and which ones it had before. The default value means that
/// nothing was recorded, as before cluster version 8.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AliasHistory {
    /// The earlier entities of its current and former aliases, starting with the oldest.
    pub origins: Vec<AliasOrigin>,
    /// Whether `origins` is complete.
    pub has_all_origins: bool,
    /// The aliases that were moved, renamed or deleted, starting with the oldest.
    pub former_aliases: Vec<FormerAlias>,
    /// Whether `former_aliases` is complete.
    pub has_all_former_aliases: bool,
}

/// An entity that an alias belonged to before it moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AliasOrigin {
    /// The alias ID.
    pub alias: AliasId,
    /// The entity, which may have been merged or deleted since.
    pub entity: EntityId,
}

/// An alias as it was before it was moved, renamed or deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerAlias {
    /// The alias ID.
    pub id: AliasId,
    /// Accessor of the auth method's mount.
    pub mount: String,
    /// The name within the auth method.
    pub name: String,
    /// Whether the alias moved to another entity, and has not come back.
    pub moved: bool,
}

impl AliasHistory {
    pub(super) fn encode(&self) -> Option<proto::AliasHistory> {
        let origins = self.origins.iter().map(|origin| proto::AliasOrigin {
            alias: origin.alias.as_bytes().to_vec(),
            entity: origin.entity.as_bytes().to_vec(),
        });
        let former_aliases = self.former_aliases.iter().map(|alias| proto::FormerAlias {
            id: alias.id.as_bytes().to_vec(),
            mount: alias.mount.clone(),
            name: alias.name.clone(),
            moved: alias.moved,
        });

        (*self != Self::default()).then(|| proto::AliasHistory {
            origins: origins.collect(),
            has_all_origins: self.has_all_origins,
            former_aliases: former_aliases.collect(),
            has_all_former_aliases: self.has_all_former_aliases,
        })
    }

    pub(super) fn decode(plain: proto::AliasHistory) -> Option<Self> {
        let origins = plain.origins.iter().map(|origin| {
            Some(AliasOrigin {
                alias: AliasId::from_slice(&origin.alias)?,
                entity: EntityId::from_slice(&origin.entity)?,
            })
        });
        let former_aliases = plain.former_aliases.into_iter().map(|alias| {
            Some(FormerAlias {
                id: AliasId::from_slice(&alias.id)?,
                mount: alias.mount,
                name: alias.name,
                moved: alias.moved,
            })
        });

        Some(Self {
            origins: origins.collect::<Option<_>>()?,
            has_all_origins: plain.has_all_origins,
            former_aliases: former_aliases.collect::<Option<_>>()?,
            has_all_former_aliases: plain.has_all_former_aliases,
        })
    }
}

/// The index of entities by former alias.
pub enum FormerAliases {}

impl Table for FormerAliases {
    const ID: u8 = 98;
    const NAME: &'static str = "former_alias";
    const ENCRYPTED: bool = true;
    type Key = (NameHash, EntityId);
    type Value = ();

    fn write_key((login, entity): &Self::Key, out: &mut Vec<u8>) {
        out.extend_from_slice(login.as_bytes());
        out.extend_from_slice(entity.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<Self::Key> {
        let (login, entity) = bytes.split_at_checked(NameHash::BYTES)?;
        NameHash::from_slice(login).zip(EntityId::from_slice(entity))
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
