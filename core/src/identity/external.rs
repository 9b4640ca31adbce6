//! Keeps an entity's memberships of external groups in step with what an auth method reports.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    GroupLookup, ResolvedEntity, find_group,
    membership::{MembershipChanges, stored_count},
    resolve_token_entity,
};
use crate::{
    random::Random,
    state::{EntityRecord, GroupRecord, Member, ReadError, Txn},
    token::{Context, TokenError},
    types::{EntityId, GroupId},
};

/// The name of the reported groups in an error message.
const FIELD: &str = "groups";

impl GroupRecord {
    /// Returns the accessor of the auth method that determines the group's members, if one does.
    pub(super) fn alias_mount(&self) -> Option<&str> {
        self.alias.as_ref().map(|alias| alias.mount.as_str())
    }
}

/// Makes the entity a member of exactly those groups of the auth method `mount` whose alias is in
/// `names`. Writes nothing if that is already so, and never writes a group's own record, so logins
/// of different entities do not conflict.
pub(super) fn refresh(
    context: Context<'_>,
    txn: &mut Txn,
    entity: Arc<EntityRecord>,
    mount: &str,
    names: &[String],
    random: &mut dyn Random,
) -> Result<ResolvedEntity, TokenError> {
    let mut reported = BTreeMap::new();
    for name in names {
        let group = find_group(context, GroupLookup::Alias(mount, name))?;
        reported.extend(group.map(|group| (group.id, group)));
    }

    if let Some(resolved) = unchanged(context, &entity, mount, &reported)? {
        return Ok(resolved);
    }

    let member = Member::Entity(entity.id);
    let mut changes = MembershipChanges::new(context);
    let mut direct = changes.retain(member, |group| {
        group.alias_mount() != Some(mount) || reported.contains_key(&group.id)
    })?;
    for group in &direct {
        reported.remove(&group.id);
    }

    for group in reported.into_values() {
        changes.add(member, &group, random)?;
        direct.push(group);
    }

    txn.append(changes.finish(FIELD)?);
    Ok(ResolvedEntity::with_direct_groups(context, entity, direct)?)
}

/// Returns the entity with its cached groups, if it has any and the login changes none of them.
fn unchanged(
    context: Context<'_>,
    entity: &EntityRecord,
    mount: &str,
    reported: &BTreeMap<GroupId, Arc<GroupRecord>>,
) -> Result<Option<ResolvedEntity>, ReadError> {
    let rows = stored_count(context.view, Member::Entity(entity.id))?;
    if rows == 0 {
        return Ok(None);
    }

    let resolved = resolve_token_entity(context, Some(entity.id))?;

    Ok(resolved.filter(|resolved| {
        // Both lists of groups are ordered by ID.
        let (direct, _) = resolved.direct_and_inherited_groups();
        let from_mount = direct
            .iter()
            .filter(|group| group.alias_mount() == Some(mount));
        let has_stale_rows = direct.len() != rows;

        resolved.record() == entity
            && !has_stale_rows
            && from_mount.map(|group| &group.id).eq(reported.keys())
    }))
}

/// Removes an entity from the groups of the auth method `mount`. Call it when the entity loses its
/// alias there, because no login could end those memberships afterwards.
pub(super) fn leave(
    context: Context<'_>,
    entity: EntityId,
    mount: &str,
) -> Result<Txn, TokenError> {
    let mut changes = MembershipChanges::new(context);
    let is_unrelated = |group: &GroupRecord| group.alias_mount() != Some(mount);
    changes.retain(Member::Entity(entity), is_unrelated)?;
    changes.finish(FIELD)
}
