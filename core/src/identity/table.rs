//! Stores entities, and the index rows that map names and aliases to them. Groups share the
//! functions that are generic over the table.

use std::{collections::BTreeSet, sync::Arc};

use super::{alias_case, history};
use crate::{
    barrier::{Barrier, NameHash},
    mount::is_token_accessor,
    random::{Random, array},
    state::{
        Entities, EntityKeys, EntityRecord, FormerAliases, ReadError, Row, Table, Txn, View,
        successor,
    },
    token::{Context, TokenError},
    types::{
        AliasId, EntityId,
        limits::{ENTITY_BYTES_MAX, ENTITY_NAME_BYTES_MAX, PAGE_ROWS_MAX},
    },
};

/// The number of random bytes in a generated name.
const NAME_RANDOM_BYTES: usize = 8;

/// A secondary key for looking up an entity.
#[derive(Clone, Copy, Debug)]
pub enum EntityLookup<'a> {
    /// The entity's name. Names are unique and case-insensitive.
    Entity(&'a str),
    /// The ID of one of the entity's aliases.
    AliasId(AliasId),
    /// An auth mount's accessor and the alias name at that mount. The name is case-sensitive,
    /// because the auth method may treat two spellings as different users. Methods that ignore case
    /// normalize the name first. Names are case-insensitive at `auth/token`, and at a mount with
    /// `case_insensitive_aliases`.
    Alias(&'a str, &'a str),
    /// The ID of an entity that was merged into this one.
    MergedId(EntityId),
}

impl EntityLookup<'_> {
    fn key(self, barrier: &Barrier) -> NameHash {
        let hash = |names: &[&str]| index_key(barrier, names);
        match self {
            Self::Entity(name) => hash(&["\0entity", &name.to_lowercase()]),
            Self::AliasId(id) => hash(&["\0alias id", &id.to_string()]),
            Self::Alias(mount, name) if is_token_accessor(mount) => {
                hash(&["\0alias", mount, &name.to_lowercase()])
            }
            Self::Alias(mount, name) => hash(&["\0alias", mount, name]),
            Self::MergedId(id) => hash(&["\0merged id", &id.to_string()]),
        }
    }
}

/// Returns the key of an index row. The first name starts with a control character. Path segments
/// cannot contain one, so the key never equals the hash of a path.
pub(super) fn index_key(barrier: &Barrier, names: &[&str]) -> NameHash {
    let names = names.iter();
    names.fold(NameHash::ROOT, |parent, name| {
        barrier.name_hash(&parent, name)
    })
}

/// Returns the entity with `id`.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn read(context: Context<'_>, id: &EntityId) -> Result<Option<Arc<EntityRecord>>, ReadError> {
    context.cache.entities.row(context.view, id)
}

/// Returns the entity with `id`, or the one that it was merged into.
pub(super) fn read_or_merged(
    context: Context<'_>,
    id: EntityId,
) -> Result<Option<Arc<EntityRecord>>, ReadError> {
    match read(context, &id)? {
        None => find(context, EntityLookup::MergedId(id)),
        found => Ok(found),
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
    let barrier = context.view.barrier();
    let row = match name {
        EntityLookup::Alias(mount, name) if alias_case::setting(context, mount)? == Some(true) => {
            let name = name.to_lowercase();
            match view.get::<EntityKeys>(&EntityLookup::Alias(mount, &name).key(barrier))? {
                None => view.get(&alias_case::lower_case_key(barrier, mount, &name))?,
                found => found,
            }
        }
        _ => view.get::<EntityKeys>(&name.key(barrier))?,
    };
    match row {
        Some(row) => read(context, &row.value),
        None => Ok(None),
    }
}

/// A page of entities or groups.
pub struct RecordPage<T: Table> {
    /// The records, ordered by ID.
    pub records: Vec<T::Value>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<T::Key>,
}

/// Returns up to `limit` entities or groups whose IDs follow `after`.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn list<T: Table>(
    context: Context<'_>,
    after: Option<&T::Key>,
    limit: usize,
) -> Result<RecordPage<T>, ReadError> {
    let (mut start, end) = context.view.range_of::<T>(&[]);
    if let Some(after) = after {
        start = successor(&context.view.key_of::<T>(after));
    }
    let view = context.view;
    let rows = view.scan::<T>((start, end.clone()), limit.clamp(1, PAGE_ROWS_MAX))?;
    let next = view.last_key_if_more(&rows, end)?;
    let records = rows.into_iter().map(|row| row.value).collect();
    Ok(RecordPage { records, next })
}

/// Returns a random name for an entity or group that was not given one.
pub(super) fn generated_name(prefix: &str, random: &mut dyn Random) -> String {
    let suffix: [u8; NAME_RANDOM_BYTES] = array(random);
    format!("{prefix}_{}", hex::encode(suffix))
}

/// Validates the name of an entity, a group or an alias.
pub(crate) fn check_name(field: &'static str, name: &str) -> Result<(), TokenError> {
    let length_ok = (1..=ENTITY_NAME_BYTES_MAX).contains(&name.len());
    if length_ok && !name.chars().any(char::is_control) {
        Ok(())
    } else {
        Err(TokenError::argument(
            field,
            format!("must be 1 to {ENTITY_NAME_BYTES_MAX} bytes, without control characters"),
        ))
    }
}

/// Inserts or updates an entity and its index rows. The caller must have checked that its name and
/// aliases belong to no other entity. Unless it comes from [`history::with_history`], an entity
/// without a history is stored with an unknown past.
pub(super) fn save(
    context: Context<'_>,
    txn: &mut Txn,
    entity: &EntityRecord,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    // The history has its own limits, so that it can never make a write fail.
    let mut entity = entity.clone();
    let alias_history = std::mem::take(&mut entity.alias_history);
    if Entities::encode(&entity).len() > ENTITY_BYTES_MAX {
        let problem = format!("an entity and its aliases must not exceed {ENTITY_BYTES_MAX} bytes");
        return Err(TokenError::argument("metadata", problem));
    }
    entity.alias_history = history::storable(alias_history);

    let view = context.view;
    let before = view.get::<Entities>(&entity.id)?;
    let old_keys = before
        .as_ref()
        .map(|row| index_keys(context, &row.value, Keys::Stored))
        .transpose()?
        .unwrap_or_default();
    let keys = (old_keys, index_keys(context, &entity, Keys::Needed)?);
    update_index::<EntityKeys>(view, txn, keys, &entity.id, random)?;

    let stored = before.as_ref().map(|row| &row.value);
    history::update_index(view, txn, stored, &entity, random)?;

    // A merge into a disabled entity disables the IDs that it adds.
    let had_access =
        |stored: &EntityRecord| !stored.disabled || stored.merged_ids != entity.merged_ids;
    if entity.disabled && stored.is_some_and(had_access) {
        txn.end_entities(
            view.namespace(),
            [&[entity.id], &entity.merged_ids[..]].concat(),
        );
    }

    let id = entity.id;
    upsert(view, txn, before, &id, entity, random)
}

/// Replaces the `old` keys of the record `id` in index `T` with the `new` ones.
pub(super) fn update_index<T: Table<Key = NameHash>>(
    view: &View<'_>,
    txn: &mut Txn,
    (old, new): (BTreeSet<NameHash>, BTreeSet<NameHash>),
    id: &T::Value,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    for key in old.difference(&new) {
        txn.delete_in::<T>(view, key);
    }
    for key in new.difference(&old) {
        txn.insert_in::<T>(view, key, id, random)?;
    }
    Ok(())
}

/// Replaces the row `before`, or inserts a new one.
pub(super) fn upsert<T: Table>(
    view: &View<'_>,
    txn: &mut Txn,
    before: Option<Row<T>>,
    key: &T::Key,
    value: T::Value,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    match before {
        None => txn.insert_in::<T>(view, key, &value, random)?,
        Some(row) => txn.update_in::<T>(view, &Row { value, ..row }, random)?,
    }
    Ok(())
}

/// Deletes an entity and its index rows.
pub(super) fn remove(
    context: Context<'_>,
    txn: &mut Txn,
    entity: &EntityRecord,
) -> Result<(), ReadError> {
    for key in index_keys(context, entity, Keys::Stored)? {
        txn.delete_in::<EntityKeys>(context.view, &key);
    }
    for login in history::login_keys(context.view.barrier(), entity) {
        txn.delete_in::<FormerAliases>(context.view, &(login, entity.id));
    }

    txn.delete_in::<Entities>(context.view, &entity.id);
    Ok(())
}

/// Selects an entity's index keys. The two differ for an alias that has outlived its auth method,
/// which may have ignored case.
#[derive(Clone, Copy, PartialEq)]
enum Keys {
    /// The keys that may have a row.
    Stored,
    /// The keys that must have a row.
    Needed,
}

fn index_keys(
    context: Context<'_>,
    entity: &EntityRecord,
    which: Keys,
) -> Result<BTreeSet<NameHash>, ReadError> {
    let barrier = context.view.barrier();
    let aliases = entity.aliases.iter().flat_map(|alias| {
        [
            EntityLookup::AliasId(alias.id),
            EntityLookup::Alias(&alias.mount, &alias.name),
        ]
    });
    let names = [EntityLookup::Entity(&entity.name)]
        .into_iter()
        .chain(aliases)
        .chain(
            entity
                .merged_ids
                .iter()
                .copied()
                .map(EntityLookup::MergedId),
        );
    let mut keys: BTreeSet<_> = names.map(|name| name.key(barrier)).collect();

    for alias in &entity.aliases {
        if let Some(name) = alias_case::lower_case_name(alias)
            && alias_case::setting(context, &alias.mount)?.unwrap_or(which == Keys::Stored)
        {
            keys.insert(alias_case::lower_case_key(barrier, &alias.mount, &name));
        }
    }

    Ok(keys)
}
