//! Finds the other entities that have or had one of an entity's logins. Read-only. An entity's past
//! grants nothing: tokens get their policies only from the entity that they store.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{EntityLookup, alias_case, find, history::login_key, table::read_or_merged};
use crate::{
    mount::is_token_accessor,
    state::{EntityRecord, FormerAlias, FormerAliases, ReadError},
    token::Context,
    types::{AliasId, EntityId, limits::ALIAS_ORIGINS_MAX},
};

/// The entities that had one of an entity's logins before.
#[derive(Clone, Debug, Default)]
pub struct Lineage {
    /// The entities, ordered by ID.
    pub earlier: Vec<EarlierEntity>,
    /// Whether every move to the entity is known.
    pub is_complete: bool,
}

/// An entity that had a login of a later one.
#[derive(Clone, Debug)]
pub struct EarlierEntity {
    /// Its ID, or that of the entity that it was merged into.
    pub id: EntityId,
    /// Its name, unless it was deleted.
    pub name: Option<String>,
    /// The other IDs that its tokens can store.
    pub merged_ids: Vec<EntityId>,
    /// Whether its tokens can be attributed to the later entity.
    pub succession: Succession,
}

/// What became of an earlier entity's aliases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Succession {
    /// Every alias that it had moved to the later entity.
    AllMoved,
    /// It still has an alias, or one was deleted or moved elsewhere.
    Partial,
    /// It may have had aliases that are not recorded.
    Unknown,
    /// It was deleted, with the record of its aliases.
    Deleted,
}

/// Returns the entities that had one of the logins of `entity` before.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn lineage(context: Context<'_>, entity: &EntityRecord) -> Result<Lineage, ReadError> {
    let history = &entity.alias_history;
    let mut ids: BTreeSet<_> = history.origins.iter().map(|origin| origin.entity).collect();
    let mut is_complete = history.has_all_origins && history.has_all_former_aliases;

    // An alias that was deleted and created again has another ID, and no origin.
    for (_, mount, name) in entity.own_logins() {
        is_complete &= add_former_owners(context, mount, name, &mut ids)?;
    }

    let mut earlier = BTreeMap::new();
    for id in ids {
        let found = earlier_entity(context, id, entity)?;
        earlier.insert(found.id, found);
    }
    earlier.remove(&entity.id);

    Ok(Lineage {
        earlier: earlier.into_values().collect(),
        is_complete,
    })
}

/// Adds the entities that once had this login to `ids`. Returns whether those are all.
fn add_former_owners(
    context: Context<'_>,
    mount: &str,
    name: &str,
    ids: &mut BTreeSet<EntityId>,
) -> Result<bool, ReadError> {
    let login = login_key(context.view.barrier(), mount, name);
    let range = context.view.range_of::<FormerAliases>(login.as_bytes());
    let rows = context
        .view
        .peek_keys::<FormerAliases>(range, ALIAS_ORIGINS_MAX + 1)?;
    let ignores_case =
        is_token_accessor(mount) || alias_case::setting(context, mount)? != Some(false);

    let mut is_complete = rows.len() <= ALIAS_ORIGINS_MAX;
    for ((_, id), _) in rows {
        let Some(owner) = read_or_merged(context, id)? else {
            continue;
        };
        let history = &owner.alias_history;
        let aliases = history
            .former_aliases
            .iter()
            .filter(|alias| alias.is_login(mount, name) && (ignores_case || alias.name == name));

        for alias in aliases {
            let origins = history
                .origins
                .iter()
                .filter(|origin| origin.alias == alias.id);
            ids.extend(origins.map(|origin| origin.entity).chain([id]));
            is_complete &= history.has_all_origins;
        }
    }

    Ok(is_complete)
}

fn earlier_entity(
    context: Context<'_>,
    id: EntityId,
    later: &EntityRecord,
) -> Result<EarlierEntity, ReadError> {
    let Some(entity) = read_or_merged(context, id)? else {
        return Ok(EarlierEntity {
            id,
            name: None,
            merged_ids: Vec::new(),
            succession: Succession::Deleted,
        });
    };

    let history = &entity.alias_history;
    let have_moved = history
        .former_aliases
        .iter()
        .all(|alias| has_moved(alias.id, &entity, later));
    let succession = if !entity.aliases.is_empty() || !have_moved {
        Succession::Partial
    } else if history.has_all_former_aliases {
        Succession::AllMoved
    } else {
        Succession::Unknown
    };

    Ok(EarlierEntity {
        id: entity.id,
        name: Some(entity.name.clone()),
        merged_ids: entity.merged_ids.clone(),
        succession,
    })
}

/// Returns whether `later` got the alias under a name that `earlier` had. An alias that gets another
/// entity and another name at once is reused for somebody else.
fn has_moved(alias: AliasId, earlier: &EntityRecord, later: &EntityRecord) -> bool {
    let former = &earlier.alias_history.former_aliases;

    later.own_logins().any(|(id, mount, name)| {
        id == alias
            && former
                .iter()
                .any(|one| one.id == alias && one.is_login(mount, name))
    })
}

impl FormerAlias {
    /// Returns whether the alias had this mount, and this name in any case.
    fn is_login(&self, mount: &str, name: &str) -> bool {
        self.mount == mount && self.name.to_lowercase() == name.to_lowercase()
    }
}

/// Returns the other entities that now have a former alias of `entity`, or its login.
pub(crate) fn later_entities(
    context: Context<'_>,
    entity: &EntityRecord,
) -> Result<Vec<Arc<EntityRecord>>, ReadError> {
    let mut later = BTreeMap::new();
    for alias in &entity.alias_history.former_aliases {
        for lookup in [
            EntityLookup::AliasId(alias.id),
            EntityLookup::Alias(&alias.mount, &alias.name),
        ] {
            later.extend(find(context, lookup)?.map(|owner| (owner.id, owner)));
        }
    }

    later.remove(&entity.id);
    Ok(later.into_values().collect())
}
