//! Records the moves, renames and deletions of entity aliases. A token keeps the entity that it was
//! issued for, so only this history connects it to its login's present entity. A history is bounded,
//! and must never claim to be complete if it is not. Changes before cluster version 8 were not
//! recorded.

use std::collections::BTreeSet;

use super::table::index_key;
use crate::{
    barrier::{Barrier, NameHash},
    random::Random,
    state::{
        AliasHistory, AliasOrigin, AliasRecord, Entities, EntityRecord, FormerAlias, FormerAliases,
        ReadError, Txn, View,
    },
    token::{Context, TokenError},
    types::{
        AliasId,
        limits::{ALIAS_ORIGINS_MAX, FORMER_ALIASES_MAX},
    },
};

/// Returns a copy of an entity whose history can be extended. A record without a history
/// has lost no alias if it was never rewritten. Another entity may still have had its login.
pub(super) fn with_history(
    context: Context<'_>,
    entity: &EntityRecord,
) -> Result<EntityRecord, ReadError> {
    let mut entity = entity.clone();

    if entity.alias_history == AliasHistory::default()
        && let Some(row) = context.view.get::<Entities>(&entity.id)?
        && row.create_revision == row.mod_revision
    {
        entity.alias_history.has_all_former_aliases = true;
    }

    Ok(entity)
}

/// Returns the history that the limits allow to be stored.
pub(super) fn storable(mut history: AliasHistory) -> AliasHistory {
    history.has_all_origins &= keep_latest(&mut history.origins, ALIAS_ORIGINS_MAX);
    history.has_all_former_aliases &= keep_latest(&mut history.former_aliases, FORMER_ALIASES_MAX);
    history
}

/// Drops the oldest items beyond `max`. Returns whether all were kept.
fn keep_latest<T>(items: &mut Vec<T>, max: usize) -> bool {
    let excess = items.len().saturating_sub(max);
    items.drain(..excess);
    excess == 0
}

fn push_new<T: PartialEq>(items: &mut Vec<T>, item: T) {
    if !items.contains(&item) {
        items.push(item);
    }
}

impl EntityRecord {
    /// Returns the ID, mount and name of each alias that this entity has, or was the last to have.
    pub(super) fn own_logins(&self) -> impl Iterator<Item = (AliasId, &str, &str)> {
        let current = self
            .aliases
            .iter()
            .map(|alias| (alias.id, &*alias.mount, &*alias.name));
        let former = self
            .alias_history
            .former_aliases
            .iter()
            .filter(|alias| !alias.moved)
            .map(|alias| (alias.id, &*alias.mount, &*alias.name));

        current.chain(former)
    }
}

impl AliasHistory {
    /// Returns the history of an entity whose aliases have never changed.
    pub(super) fn complete() -> Self {
        Self {
            has_all_origins: true,
            has_all_former_aliases: true,
            ..Self::default()
        }
    }

    /// Records that the entity no longer has the alias under this mount and name.
    pub(super) fn record_former(&mut self, alias: &AliasRecord) {
        let former = FormerAlias {
            id: alias.id,
            mount: alias.mount.clone(),
            name: alias.name.clone(),
            moved: false,
        };
        push_new(&mut self.former_aliases, former);
    }

    fn set_moved(&mut self, alias: AliasId, moved: bool) {
        for former in self.former_aliases.iter_mut().filter(|one| one.id == alias) {
            former.moved = moved;
        }
    }
}

/// Records that a former alias of `source` now belongs to `target`.
pub(super) fn record_move(alias: AliasId, source: &mut EntityRecord, target: &mut EntityRecord) {
    source.alias_history.set_moved(alias, true);
    target.alias_history.set_moved(alias, false);

    let latest = AliasOrigin {
        alias,
        entity: source.id,
    };
    for origin in source.alias_history.origins.iter().chain([&latest]) {
        if origin.alias == alias && origin.entity != target.id {
            push_new(&mut target.alias_history.origins, *origin);
        }
    }

    target.alias_history.has_all_origins &= source.alias_history.has_all_origins;
}

/// Returns the history of the entity that results from merging `parts`, and has the aliases `kept`.
pub(super) fn merged(parts: &[EntityRecord], kept: &[AliasRecord]) -> AliasHistory {
    let owned: BTreeSet<_> = parts
        .iter()
        .flat_map(EntityRecord::own_logins)
        .map(|(id, _, _)| id)
        .collect();
    let mut merged = AliasHistory::complete();

    for part in parts {
        let history = &part.alias_history;
        merged.has_all_origins &= history.has_all_origins;
        merged.has_all_former_aliases &= history.has_all_former_aliases;

        for origin in &history.origins {
            push_new(&mut merged.origins, *origin);
        }
        for former in &history.former_aliases {
            let moved = !owned.contains(&former.id);
            push_new(
                &mut merged.former_aliases,
                FormerAlias {
                    moved,
                    ..former.clone()
                },
            );
        }
        for dropped in part.aliases.iter().filter(|alias| !kept.contains(alias)) {
            merged.record_former(dropped);
        }
    }

    merged
}

/// Returns the key prefix of a login in [`FormerAliases`]. It ignores case, because the mount may
/// start to do so later.
pub(super) fn login_key(barrier: &Barrier, mount: &str, name: &str) -> NameHash {
    index_key(barrier, &["\0former alias", mount, &name.to_lowercase()])
}

/// Returns the key prefixes of an entity's rows in [`FormerAliases`].
pub(super) fn login_keys(barrier: &Barrier, entity: &EntityRecord) -> BTreeSet<NameHash> {
    entity
        .alias_history
        .former_aliases
        .iter()
        .map(|alias| login_key(barrier, &alias.mount, &alias.name))
        .collect()
}

/// Updates the rows in [`FormerAliases`] of an entity that was stored as `before`.
pub(super) fn update_index(
    view: &View<'_>,
    txn: &mut Txn,
    before: Option<&EntityRecord>,
    entity: &EntityRecord,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    let barrier = view.barrier();
    let old = before
        .map(|before| login_keys(barrier, before))
        .unwrap_or_default();
    let new = login_keys(barrier, entity);

    for login in old.difference(&new) {
        txn.delete_in::<FormerAliases>(view, &(*login, entity.id));
    }
    for login in new.difference(&old) {
        txn.insert_in::<FormerAliases>(view, &(*login, entity.id), &(), random)?;
    }

    Ok(())
}
