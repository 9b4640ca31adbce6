//! Finds, writes and deletes groups.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    group_members,
    membership::MembershipChanges,
    table::{check_name, generated_name, index_key, update_index, upsert},
};
use crate::{
    barrier::{Barrier, NameHash},
    random::Random,
    state::{GroupKeys, GroupRecord, Groups, Member, ReadError, Table, Txn},
    token::{Context, Plan, TokenError},
    types::{AliasId, AsWritten, EntityId, GroupId, Meta, PolicySet, limits::GROUP_BYTES_MAX},
};

/// A key for looking up a group. Names are unique and case-insensitive.
#[derive(Clone, Copy, Debug)]
pub enum GroupLookup<'a> {
    /// The group's ID.
    Id(GroupId),
    /// The group's name.
    Name(&'a str),
    /// The ID of the group's alias.
    AliasId(AliasId),
    /// An auth mount's accessor and the alias name at that mount.
    Alias(&'a str, &'a str),
}

fn name_key(barrier: &Barrier, name: &str) -> NameHash {
    index_key(barrier, &["\0group", &name.to_lowercase()])
}

fn alias_id_key(barrier: &Barrier, id: AliasId) -> NameHash {
    index_key(barrier, &["\0group alias id", &id.to_string()])
}

fn alias_key(barrier: &Barrier, mount: &str, name: &str) -> NameHash {
    index_key(barrier, &["\0group alias", mount, &name.to_lowercase()])
}

fn index_keys(barrier: &Barrier, group: &GroupRecord) -> BTreeSet<NameHash> {
    let mut keys = BTreeSet::from([name_key(barrier, &group.name)]);
    if let Some(alias) = &group.alias {
        keys.insert(alias_id_key(barrier, alias.id));
        keys.insert(alias_key(barrier, &alias.mount, &alias.name));
    }
    keys
}

/// Returns the group that `lookup` identifies.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn find_group(
    context: Context<'_>,
    lookup: GroupLookup<'_>,
) -> Result<Option<Arc<GroupRecord>>, ReadError> {
    let view = context.view;
    let barrier = context.view.barrier();
    let key = match lookup {
        GroupLookup::Id(id) => return context.cache.groups.row(view, &id),
        GroupLookup::Name(name) => name_key(barrier, name),
        GroupLookup::AliasId(id) => alias_id_key(barrier, id),
        GroupLookup::Alias(mount, name) => alias_key(barrier, mount, name),
    };
    match view.get::<GroupKeys>(&key)? {
        Some(row) => context.cache.groups.row(view, &row.value),
        None => Ok(None),
    }
}

/// An update to a group. `None` keeps the current value.
#[derive(Clone, Debug, Default)]
pub struct GroupChange {
    /// The group's name.
    pub name: Option<String>,
    /// Whether the group is external. It cannot be changed later.
    pub external: Option<bool>,
    /// Operator-defined metadata.
    pub metadata: Option<Meta>,
    /// Policies granted to the members' tokens in addition to their own.
    pub policies: Option<AsWritten<PolicySet>>,
    /// All entities that are direct members of an internal group.
    pub member_entities: Option<Vec<EntityId>>,
    /// All direct subgroups of an internal group.
    pub member_groups: Option<Vec<GroupId>>,
}

/// The result of writing a group.
#[derive(Clone, Debug)]
pub struct WrittenGroup {
    /// The group's ID.
    pub id: GroupId,
    /// The group's name.
    pub name: String,
    /// Whether the group was created by this write.
    pub is_new: bool,
}

/// Returns a new, empty group with a generated ID and name.
pub(super) fn new_group(
    context: Context<'_>,
    external: bool,
    random: &mut dyn Random,
) -> GroupRecord {
    GroupRecord {
        id: GroupId::issue(random),
        name: generated_name("group", random),
        external,
        metadata: Meta::default(),
        policies: AsWritten::default(),
        alias: None,
        generation: 0,
        modify_index: 0,
        created: context.now,
        updated: context.now,
    }
}

/// Inserts or updates a group and its index rows. The caller must have checked that its name and
/// alias belong to no other group.
pub(super) fn save(
    context: Context<'_>,
    txn: &mut Txn,
    mut group: GroupRecord,
    random: &mut dyn Random,
) -> Result<(), TokenError> {
    group.modify_index += 1;
    group.updated = context.now;
    let id = group.id;
    let barrier = context.view.barrier();
    let before = context.view.get::<Groups>(&id)?;
    let old_keys = before.as_ref().map(|row| index_keys(barrier, &row.value));
    let keys = (old_keys.unwrap_or_default(), index_keys(barrier, &group));
    update_index::<GroupKeys>(context.view, txn, keys, &id, random)?;
    upsert(context.view, txn, before, &id, group, random)
}

/// Updates the group with `id`. Without an ID, updates the group with the given name, or creates
/// one.
///
/// # Errors
/// The ID does not exist, the name belongs to another group, or a field is invalid.
pub fn write_group(
    context: Context<'_>,
    id: Option<GroupId>,
    change: GroupChange,
    random: &mut dyn Random,
) -> Result<Plan<WrittenGroup>, TokenError> {
    let invalid = |field, problem: &str| Err(TokenError::argument(field, problem));

    let mut by_name = None;
    if let Some(name) = &change.name {
        check_name("name", name)?;
        by_name = find_group(context, GroupLookup::Name(name))?;
    }

    let found = match id {
        None => by_name,
        Some(id) if by_name.is_some_and(|other| other.id != id) => {
            return invalid("name", "another group already has this name");
        }
        Some(id) => match find_group(context, GroupLookup::Id(id))? {
            None => return invalid("id", "no group has this ID"),
            found => found,
        },
    };

    let current = match &found {
        Some(found) => GroupRecord::clone(found),
        None => new_group(context, change.external.unwrap_or(false), random),
    };
    if change.external == Some(!current.external) {
        return invalid("type", "group type cannot be changed");
    }

    let group = GroupRecord {
        name: change.name.unwrap_or(current.name),
        metadata: change.metadata.unwrap_or(current.metadata),
        policies: change.policies.unwrap_or(current.policies),
        ..current
    };

    if group.policies.is_root() {
        return invalid("policies", "a group cannot have the root policy");
    }
    if Groups::encode(&group).len() > GROUP_BYTES_MAX {
        let problem = format!("a group's metadata and policies exceed {GROUP_BYTES_MAX} bytes");
        return invalid("metadata", &problem);
    }

    let entities = change.member_entities;
    let groups = change.member_groups;
    let mut txn = group_members::replace(context, &group, entities, groups, random)?;
    let response = WrittenGroup {
        id: group.id,
        name: group.name.clone(),
        is_new: found.is_none(),
    };
    save(context, &mut txn, group, random)?;
    Ok(Plan { txn, response })
}

/// Deletes a group with its alias and memberships, but not its members. Succeeds even if the group
/// does not exist.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn delete_group(context: Context<'_>, id: GroupId) -> Result<Plan<()>, TokenError> {
    let mut txn = Txn::default();
    if let Some(group) = find_group(context, GroupLookup::Id(id))? {
        let mut changes = MembershipChanges::new(context);
        changes.remove_all_members(group.id)?;
        changes.leave_all(Member::Group(group.id))?;
        txn = changes.finish("id")?;
        for key in index_keys(context.view.barrier(), &group) {
            txn.delete_in::<GroupKeys>(context.view, &key);
        }
        txn.delete_in::<Groups>(context.view, &group.id);
    }
    Ok(Plan { txn, response: () })
}
