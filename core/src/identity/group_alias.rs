//! Group aliases: the names of external groups in auth methods. A group has at most one. When it
//! loses or changes its alias, it also loses the members that joined through it.

use super::{
    GroupLookup,
    alias::check_mount,
    find_group,
    group::{new_group, save},
    membership::MembershipChanges,
    table::check_name,
};
use crate::{
    random::Random,
    state::{AliasRecord, GroupRecord, ReadError, Txn},
    token::{Context, Plan, TokenError},
    types::{AliasId, GroupId},
};

/// An update to a group alias. `None` keeps the current value.
#[derive(Clone, Debug, Default)]
pub struct GroupAliasChange {
    /// The external group to attach the alias to. If omitted for a new alias, a group is created.
    pub group: Option<GroupId>,
    /// The accessor of the auth method's mount.
    pub mount: Option<String>,
    /// The group's name in that auth method.
    pub name: Option<String>,
}

/// Updates the alias with `id`, or creates one. It replaces any other alias of its group.
///
/// # Errors
/// The alias ID, group or mount does not exist, the group is internal, or the name is in use at
/// that mount.
pub fn write_group_alias(
    context: Context<'_>,
    id: Option<AliasId>,
    change: GroupAliasChange,
    random: &mut dyn Random,
) -> Result<Plan<(GroupId, AliasId)>, TokenError> {
    let invalid = |field, problem: &str| Err(TokenError::argument(field, problem));
    let source = match id {
        Some(id) => find_group(context, GroupLookup::AliasId(id))?,
        None => None,
    };
    let current = match source.as_ref().and_then(|group| group.alias.clone()) {
        Some(alias) => alias,
        None if id.is_some() => return invalid("id", "no group alias has this ID"),
        None => AliasRecord::new("", "", context, random),
    };

    let alias = AliasRecord {
        mount: change.mount.unwrap_or(current.mount),
        name: change.name.unwrap_or(current.name),
        updated: context.now,
        ..current
    };
    check_name("name", &alias.name)?;
    check_mount(context, &alias.mount)?;

    let source_id = source.as_ref().map(|group| group.id);
    let owner =
        find_group(context, GroupLookup::Alias(&alias.mount, &alias.name))?.map(|group| group.id);
    if owner.is_some() && owner != source_id {
        return invalid(
            "name",
            "combination of mount and group alias name is already in use",
        );
    }

    let mut target = match change.group.or(source_id) {
        None => new_group(context, true, random),
        Some(id) => match find_group(context, GroupLookup::Id(id))? {
            Some(group) => GroupRecord::clone(&group),
            None => return invalid("canonical_id", "no group has this ID"),
        },
    };
    if !target.external {
        return invalid("canonical_id", "an internal group cannot have an alias");
    }

    let mut txn = Txn::default();
    let mut changes = MembershipChanges::new(context);
    if let Some(source) = source.filter(|source| source.id != target.id) {
        let source = without_alias(&mut changes, &source)?;
        save(context, &mut txn, source, random)?;
    }

    // The members stay if the same logins match the new alias as the old one.
    if target.alias.is_some() && owner != Some(target.id) {
        target = without_alias(&mut changes, &target)?;
    }

    let response = (target.id, alias.id);
    target.alias = Some(alias);
    save(context, &mut txn, target, random)?;
    txn.append(changes.finish("id")?);
    Ok(Plan { txn, response })
}

/// Deletes an alias but not its group. Succeeds even if the alias does not exist.
///
/// # Errors
/// Storage cannot be read, or the group cannot be encrypted.
pub fn delete_group_alias(
    context: Context<'_>,
    id: AliasId,
    random: &mut dyn Random,
) -> Result<Plan<()>, TokenError> {
    let mut txn = Txn::default();
    if let Some(group) = find_group(context, GroupLookup::AliasId(id))? {
        let mut changes = MembershipChanges::new(context);
        let group = without_alias(&mut changes, &group)?;
        txn = changes.finish("id")?;
        save(context, &mut txn, group, random)?;
    }
    Ok(Plan { txn, response: () })
}

/// Removes the group's members, and returns the record to save.
fn without_alias(
    changes: &mut MembershipChanges<'_>,
    group: &GroupRecord,
) -> Result<GroupRecord, ReadError> {
    changes.remove_all_members(group.id)?;
    Ok(GroupRecord {
        alias: None,
        generation: group.generation + 1,
        ..group.clone()
    })
}
