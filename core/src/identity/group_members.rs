//! Replaces the members of an internal group, and keeps nested groups free of cycles.

use std::collections::BTreeSet;

use super::membership::{MembershipChanges, direct_groups, direct_members, subgroups};
use crate::{
    random::Random,
    state::{Entities, GroupRecord, Groups, Member, ReadError, Table, Txn, View},
    token::{Context, TokenError},
    types::{
        EntityId, GroupId,
        limits::{GROUP_DEPTH_MAX, GROUP_MEMBER_CHANGES_MAX, GROUP_MEMBERS_MAX},
    },
};

const ENTITIES: &str = "member_entity_ids";
const GROUPS: &str = "member_group_ids";

/// The change to one of a group's two member lists.
struct ListChange<Id> {
    added: BTreeSet<Id>,
    removed: BTreeSet<Id>,
    /// The length of the list afterwards.
    len: usize,
}

/// Compares a member list with the requested one, and checks that each new member is a row of `T`.
fn compare<T: Table<Key: Copy + Ord>>(
    view: &View<'_>,
    field: &'static str,
    current: Vec<T::Key>,
    requested: Option<Vec<T::Key>>,
) -> Result<ListChange<T::Key>, TokenError> {
    let requested = requested.unwrap_or_else(|| current.clone());
    let current = BTreeSet::from_iter(current);
    for (position, id) in (1_usize..).zip(&requested) {
        if !current.contains(id) && view.mod_revision::<T>(id)?.is_none() {
            let problem = format!("no {} has the ID in position {position}", T::NAME);
            return Err(TokenError::argument(field, problem));
        }
    }
    let requested = BTreeSet::from_iter(requested);
    Ok(ListChange {
        added: &requested - &current,
        removed: &current - &requested,
        len: requested.len(),
    })
}

/// Plans the writes that give `group` these members. `None` keeps the current ones.
pub(super) fn replace(
    context: Context<'_>,
    group: &GroupRecord,
    entities: Option<Vec<EntityId>>,
    groups: Option<Vec<GroupId>>,
    random: &mut dyn Random,
) -> Result<Txn, TokenError> {
    let field = match (&entities, &groups) {
        (None, None) => return Ok(Txn::default()),
        (Some(_), _) => ENTITIES,
        (None, Some(_)) => GROUPS,
    };
    let invalid = |problem: &str| Err(TokenError::argument(field, problem));
    if group.external {
        return invalid("members cannot be set on an external group: its auth method sets them");
    }

    let current = direct_members(context.view, group.id)?;
    let entities = compare::<Entities>(context.view, ENTITIES, current.entities, entities)?;
    let groups = compare::<Groups>(context.view, GROUPS, current.groups, groups)?;
    if entities.len + groups.len > GROUP_MEMBERS_MAX {
        return invalid(&format!(
            "an internal group can have at most {GROUP_MEMBERS_MAX} direct members"
        ));
    }

    let members = |entities: &BTreeSet<EntityId>, groups: &BTreeSet<GroupId>| -> Vec<Member> {
        entities
            .iter()
            .copied()
            .map(Member::Entity)
            .chain(groups.iter().copied().map(Member::Group))
            .collect()
    };
    let added = members(&entities.added, &groups.added);
    let removed = members(&entities.removed, &groups.removed);
    if !added.is_empty() && added.len() + removed.len() > GROUP_MEMBER_CHANGES_MAX {
        return invalid(&format!(
            "a request that adds members can add and remove at most {GROUP_MEMBER_CHANGES_MAX} \
             in total; make the change in several requests"
        ));
    }
    check_nesting(context, group.id, groups.added)?;

    let mut changes = MembershipChanges::new(context);
    for member in removed {
        changes.remove(member, group.id);
    }
    for member in added {
        changes.add(member, group, random)?;
    }
    changes.finish(field)
}

/// Checks that making `added` subgroups of `group` creates no cycle and no chain that is too long.
/// The groups above and below enter the read set, so concurrent changes cannot create one either.
fn check_nesting(
    context: Context<'_>,
    group: GroupId,
    added: BTreeSet<GroupId>,
) -> Result<(), TokenError> {
    if added.is_empty() {
        return Ok(());
    }
    let above = levels(BTreeSet::from([group]), |id| {
        let parents = direct_groups(context, Member::Group(id))?;
        Ok(parents.iter().map(|parent| parent.id).collect())
    })?;
    if above.iter().any(|level| !level.is_disjoint(&added)) {
        let problem = "cyclic relationship detected: a group cannot be a member of itself, \
                       directly or through other groups";
        return Err(TokenError::argument(GROUPS, problem));
    }
    let below = levels(added, |id| subgroups(context.view, id))?;
    if above.len() + below.len() > GROUP_DEPTH_MAX {
        let problem = format!("groups can be nested at most {GROUP_DEPTH_MAX} levels deep");
        return Err(TokenError::argument(GROUPS, problem));
    }
    Ok(())
}

/// Returns `first`, then the neighbours of its groups, then theirs, and so on. The number of levels
/// is the length of the longest chain.
fn levels(
    first: BTreeSet<GroupId>,
    neighbours: impl Fn(GroupId) -> Result<Vec<GroupId>, ReadError>,
) -> Result<Vec<BTreeSet<GroupId>>, ReadError> {
    let mut levels = Vec::new();
    let mut level = first;
    while !level.is_empty() && levels.len() <= GROUP_DEPTH_MAX {
        let mut next = BTreeSet::new();
        for id in &level {
            next.extend(neighbours(*id)?);
        }
        levels.push(std::mem::replace(&mut level, next));
    }
    Ok(levels)
}
