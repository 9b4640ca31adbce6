//! Stores entities, and the index rows that map names and aliases to them.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    barrier::{Barrier, NameHash},
    random::Random,
    state::{Entities, EntityKeys, EntityRecord, ReadError, Row, Table, Txn},
    token::{Context, TokenError},
    types::{
        AliasId, EntityId,
        limits::{ENTITY_BYTES_MAX, ENTITY_NAME_BYTES_MAX},
    },
};

/// A secondary key for looking up an entity.
#[derive(Clone, Copy, Debug)]
pub enum EntityLookup<'a> {
    /// The entity's name. Names are unique and case-insensitive.
    Entity(&'a str),
    /// The ID of one of the entity's aliases.
    AliasId(AliasId),
    /// An auth mount's accessor and the alias name at that mount. The name is case-sensitive,
    /// because the auth method may treat two spellings as different users. Methods that ignore case
    /// normalize the name first.
    Alias(&'a str, &'a str),
}

impl EntityLookup<'_> {
    fn key(self, barrier: &Barrier) -> NameHash {
        // Path segments cannot contain control characters, so these hashes never equal those of a
        // path.
        let hash = |names: &[&str]| {
            let names = names.iter();
            names.fold(NameHash::ROOT, |parent, name| {
                barrier.name_hash(&parent, name)
            })
        };
        match self {
            Self::Entity(name) => hash(&["\0entity", &name.to_lowercase()]),
            Self::AliasId(id) => hash(&["\0alias id", &id.to_string()]),
            Self::Alias(mount, name) => hash(&["\0alias", mount, name]),
        }
    }
}

/// Returns the entity with `id`.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn read(context: Context<'_>, id: &EntityId) -> Result<Option<Arc<EntityRecord>>, ReadError> {
    context.cache.entities.row(context.view, id)
}

/// Returns a token's entity, or `None` if the token has none or it was deleted.
pub(crate) fn read_optional(
    context: Context<'_>,
    entity: Option<EntityId>,
) -> Result<Option<Arc<EntityRecord>>, ReadError> {
    match entity {
        Some(id) => read(context, &id),
        None => Ok(None),
    }
}

/// Returns the entity identified by `name`.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn find(
    context: Context<'_>,
    name: EntityLookup<'_>,
) -> Result<Option<Arc<EntityRecord>>, ReadError> {
    let view = context.view;
    let row = view.get::<EntityKeys>(&name.key(view.barrier()))?;
    read_optional(context, row.map(|row| row.value))
}

/// Validates an entity or alias name.
pub(super) fn check_name(field: &'static str, name: &str) -> Result<(), TokenError> {
    let length_ok = (1..=ENTITY_NAME_BYTES_MAX).contains(&name.len());
    match length_ok && !name.chars().any(char::is_control) {
        true => Ok(()),
        false => Err(TokenError::argument(
            field,
            format!("must be 1 to {ENTITY_NAME_BYTES_MAX} bytes, without control characters"),
        )),
    }
}

/// Inserts or updates an entity and its index rows. The caller must have checked that its name and
/// aliases belong to no other entity.
pub(super) fn save(
    context: Context<'_>,
    txn: &mut Txn,
    entity: &EntityRecord,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    if Entities::encode(entity).len() > ENTITY_BYTES_MAX {
        let problem = format!("an entity and its aliases must not exceed {ENTITY_BYTES_MAX} bytes");
        return Err(TokenError::argument("metadata", problem));
    }
    let (view, barrier) = (context.view, context.view.barrier());
    let before = view.get::<Entities>(&entity.id)?;
    let old = before.as_ref().map(|row| index_keys(barrier, &row.value));
    let (old, new) = (old.unwrap_or_default(), index_keys(barrier, entity));
    for key in old.difference(&new) {
        txn.delete::<EntityKeys>(key);
    }
    for key in new.difference(&old) {
        txn.insert::<EntityKeys>(barrier, key, &entity.id, random)?;
    }
    match before {
        None => txn.insert::<Entities>(barrier, &entity.id, entity, random)?,
        Some(row) => {
            let value = entity.clone();
            txn.update::<Entities>(barrier, &Row { value, ..row }, random)?;
        }
    }
    Ok(())
}

/// Deletes an entity and its index rows.
pub(super) fn remove(barrier: &Barrier, txn: &mut Txn, entity: &EntityRecord) {
    for key in index_keys(barrier, entity) {
        txn.delete::<EntityKeys>(&key);
    }
    txn.delete::<Entities>(&entity.id);
}

fn index_keys(barrier: &Barrier, entity: &EntityRecord) -> BTreeSet<NameHash> {
    let aliases = entity.aliases.iter().flat_map(|alias| {
        [
            EntityLookup::AliasId(alias.id),
            EntityLookup::Alias(&alias.mount, &alias.name),
        ]
    });
    let names = [EntityLookup::Entity(&entity.name)]
        .into_iter()
        .chain(aliases);
    names.map(|name| name.key(barrier)).collect()
}
