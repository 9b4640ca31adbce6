//! Merges entities. The target gets the others' aliases, groups and tokens. As in Vault, it does
//! not get their policies or metadata.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    bar::BarChanges,
    direct_groups, history,
    membership::MembershipChanges,
    read,
    table::{remove, save},
};
use crate::{
    random::Random,
    state::{AliasRecord, EntityRecord, GroupRecord, Member, Txn},
    token::{Context, Plan, TokenError},
    types::{AliasId, EntityId, limits::MERGE_SOURCES_MAX},
};

const SOURCES: &str = "from_entity_ids";

/// Merges `sources` into `target`, and deletes them. Where several of the entities have an alias at
/// one mount, `aliases_to_keep` must name one of those aliases, and the others are deleted.
///
/// # Errors
/// An entity does not exist, aliases conflict, or a disabled entity would be merged into an enabled
/// one.
pub fn merge(
    context: Context<'_>,
    target: EntityId,
    sources: &[EntityId],
    aliases_to_keep: &[AliasId],
    random: &mut dyn Random,
) -> Result<Plan<()>, TokenError> {
    let target = read(context, &target)?
        .ok_or_else(|| TokenError::argument("to_entity_id", "no entity has this ID"))?;
    let sources = read_sources(context, &target, sources)?;
    let aliases = choose_aliases([&target].into_iter().chain(&sources), aliases_to_keep)?;
    let mut txn = move_memberships(context, &target, &sources, &aliases, random)?;

    let mut merged = EntityRecord {
        aliases: Vec::new(),
        updated: context.now,
        ..EntityRecord::clone(&target)
    };
    let mut parts = Vec::new();
    let mut dropped = Vec::new();
    for entity in [&target].into_iter().chain(&sources) {
        for alias in &entity.aliases {
            if aliases.get(alias.mount.as_str()) == Some(&entity.id) {
                merged.aliases.push(alias.clone());
            } else {
                dropped.push((entity, alias));
            }
        }
        parts.push(history::with_history(context, entity)?);
    }
    merged.alias_history = history::merged(&parts, &merged.aliases);

    let mut bars = BarChanges::new(context);
    for (entity, alias) in dropped {
        bars.remove_alias(entity, alias)?;
        bars.keep_enforcements((entity, alias), &merged)?;
    }
    bars.finish(&mut txn, random)?;

    // Remove the sources first: the target takes over some of their index rows.
    for source in &sources {
        remove(context, &mut txn, source)?;
        merged.merged_ids.extend(&source.merged_ids);
        merged.merged_ids.push(source.id);
    }

    save(context, &mut txn, &merged, random)?;
    Ok(Plan { txn, response: () })
}

fn read_sources(
    context: Context<'_>,
    target: &EntityRecord,
    ids: &[EntityId],
) -> Result<Vec<Arc<EntityRecord>>, TokenError> {
    let invalid = |problem: String| Err(TokenError::argument(SOURCES, problem));
    if !(1..=MERGE_SOURCES_MAX).contains(&ids.len()) {
        return invalid(format!("must have 1 to {MERGE_SOURCES_MAX} IDs"));
    }
    if ids.contains(&target.id) {
        return invalid("must not include to_entity_id".to_owned());
    }

    let mut sources = BTreeMap::new();
    for (position, id) in (1_usize..).zip(ids) {
        let Some(source) = read(context, id)? else {
            return invalid(format!("no entity has the ID in position {position}"));
        };
        if source.disabled && !target.disabled {
            return invalid(format!(
                "the entity in position {position} is disabled, and the merge would let its \
                 tokens and logins work again; enable or delete it first"
            ));
        }
        sources.insert(*id, source);
    }

    Ok(sources.into_values().collect())
}

/// Returns, for each mount, the entity whose alias the target will have.
fn choose_aliases<'e>(
    entities: impl Iterator<Item = &'e Arc<EntityRecord>>,
    to_keep: &[AliasId],
) -> Result<BTreeMap<&'e str, EntityId>, TokenError> {
    let mut by_mount = BTreeMap::<&str, Vec<(EntityId, &AliasRecord)>>::new();
    for entity in entities {
        for alias in &entity.aliases {
            let candidates = by_mount.entry(&alias.mount).or_default();
            candidates.push((entity.id, alias));
        }
    }

    let choose = |(mount, candidates): (&'e str, Vec<(EntityId, &AliasRecord)>)| {
        let is_only = candidates.len() == 1;
        let mut kept = candidates
            .iter()
            .filter(|(_, alias)| is_only || to_keep.contains(&alias.id));
        if let (Some((entity, _)), None) = (kept.next(), kept.next()) {
            return Ok((mount, *entity));
        }

        let ids = candidates.iter().map(|(_, alias)| alias.id.to_string());
        let problem = format!(
            "an entity can have only one alias at mount {mount}, so specify exactly one of {}",
            ids.collect::<Vec<_>>().join(", ")
        );
        Err(TokenError::argument(
            "conflicting_alias_ids_to_keep",
            problem,
        ))
    };

    by_mount.into_iter().map(choose).collect()
}

/// Moves the sources' memberships to the target. The membership of an external group ends if the
/// entity alias through which it was obtained is not kept.
fn move_memberships(
    context: Context<'_>,
    target: &EntityRecord,
    sources: &[Arc<EntityRecord>],
    aliases: &BTreeMap<&str, EntityId>,
    random: &mut dyn Random,
) -> Result<Txn, TokenError> {
    let is_kept = |entity: EntityId, group: &GroupRecord| {
        group
            .alias_mount()
            .is_none_or(|mount| aliases.get(mount) == Some(&entity))
    };
    let member = Member::Entity(target.id);
    let mut changes = MembershipChanges::new(context);
    let own = changes.retain(member, |group| is_kept(target.id, group))?;
    let mut joined: BTreeSet<_> = own.iter().map(|group| group.id).collect();
    for source in sources {
        for group in direct_groups(context, Member::Entity(source.id))? {
            if is_kept(source.id, &group) && joined.insert(group.id) {
                changes.add(member, &group, random)?;
            }
        }
        changes.leave_all(Member::Entity(source.id))?;
    }
    changes.finish(SOURCES)
}
