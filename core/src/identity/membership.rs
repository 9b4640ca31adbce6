//! Reads and writes group memberships. Only this module touches the three membership tables, and
//! keeps them consistent.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use crate::{
    random::Random,
    state::{
        GroupMembers, GroupRecord, Member, MembershipCounts, Memberships, ReadError, Row, Table,
        Txn, View, successor,
    },
    token::{Context, TokenError},
    types::{
        EntityId, GroupId,
        limits::{DIRECT_GROUPS_MAX, GROUP_MEMBERS_MAX, GROUP_RANGE_DELETE_ROWS_MIN},
    },
};

type KeyRange = (Bytes, Bytes);

/// Returns up to `limit` rows of a range. One call of `read` may return fewer than it is asked for.
pub(super) fn read_rows<T: Table>(
    view: &View<'_>,
    (mut start, end): KeyRange,
    limit: usize,
    read: impl Fn(KeyRange, usize) -> Result<Vec<Row<T>>, ReadError>,
) -> Result<Vec<Row<T>>, ReadError> {
    let mut rows = Vec::new();
    while rows.len() < limit {
        let page = read((start, end.clone()), limit - rows.len())?;
        let Some(last) = page.last() else { break };
        start = successor(&view.key_of::<T>(&last.key));
        rows.extend(page);
    }
    Ok(rows)
}

pub(super) fn stored_count(view: &View<'_>, member: Member) -> Result<usize, ReadError> {
    let row = view.get::<MembershipCounts>(&member)?;
    Ok(row.map_or(0, |row| usize::try_from(row.value).unwrap_or(usize::MAX)))
}

/// The groups that a member's rows name.
#[derive(Default)]
pub(super) struct StoredGroups {
    /// The member's direct groups, ordered by ID.
    pub current: Vec<Arc<GroupRecord>>,
    /// Groups that have since been deleted, or have removed all their members.
    pub stale: Vec<GroupId>,
}

/// Reads a member's rows. The member's count and each group enter the read set.
pub(super) fn stored_groups(
    context: Context<'_>,
    member: Member,
) -> Result<StoredGroups, ReadError> {
    let view = context.view;
    let mut groups = StoredGroups::default();
    let count = stored_count(view, member)?;
    if count == 0 {
        return Ok(groups);
    }
    let range = view.range_of::<Memberships>(&member.to_bytes());
    for row in read_rows::<Memberships>(view, range, count, |range, limit| view.peek(range, limit))?
    {
        let (_, id) = row.key;
        match context.cache.groups.row(view, &id)? {
            Some(group) if group.generation == row.value => groups.current.push(group),
            _ => groups.stale.push(id),
        }
    }
    Ok(groups)
}

/// Returns the groups that have `member` as a direct member, ordered by ID.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn direct_groups(
    context: Context<'_>,
    member: Member,
) -> Result<Vec<Arc<GroupRecord>>, ReadError> {
    Ok(stored_groups(context, member)?.current)
}

/// A group's direct members, ordered by ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectMembers {
    /// The entities.
    pub entities: Vec<EntityId>,
    /// The subgroups.
    pub groups: Vec<GroupId>,
}

/// Returns a group's direct members.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn direct_members(view: &View<'_>, group: GroupId) -> Result<DirectMembers, ReadError> {
    scan_members(view, group.as_bytes())
}

/// Returns the number of entities that are direct members of a group. It reads them only if the store
/// has no [count](crate::state::GroupSizes).
///
/// # Errors
/// Fails if storage cannot be read.
pub fn count_member_entities(view: &View<'_>, group: GroupId) -> Result<usize, ReadError> {
    match view.group_size(group) {
        Some(count) => Ok(count),
        None => Ok(direct_members(view, group)?.entities.len()),
    }
}

/// Returns the number of groups that have `group` as a direct member, without reading them.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn count_parent_groups(view: &View<'_>, group: GroupId) -> Result<usize, ReadError> {
    // A group has no stale rows: its parents are internal, and deleting one removes all its rows.
    stored_count(view, Member::Group(group))
}

/// Returns a group's direct subgroups, without reading its entities.
pub(super) fn subgroups(view: &View<'_>, group: GroupId) -> Result<Vec<GroupId>, ReadError> {
    Ok(scan_members(view, &GroupMembers::subgroups_prefix(group))?.groups)
}

fn scan_members(view: &View<'_>, prefix: &[u8]) -> Result<DirectMembers, ReadError> {
    let range = view.range_of::<GroupMembers>(prefix);
    let rows = read_rows::<GroupMembers>(view, range, usize::MAX, |range, limit| {
        view.scan(range, limit)
    });
    let mut members = DirectMembers::default();
    for row in rows? {
        match row.key.1 {
            Member::Entity(id) => members.entities.push(id),
            Member::Group(id) => members.groups.push(id),
        }
    }
    Ok(members)
}

/// The membership changes of one transaction. A transaction must use only one, because the counts
/// are computed from the state before the transaction.
#[must_use = "the changes are planned by `finish`"]
pub(super) struct MembershipChanges<'a> {
    context: Context<'a>,
    txn: Txn,
    /// The change in each affected member's number of rows.
    count_changes: BTreeMap<Member, isize>,
    removed_rows: usize,
}

impl<'a> MembershipChanges<'a> {
    pub fn new(context: Context<'a>) -> Self {
        Self {
            context,
            txn: Txn::default(),
            count_changes: BTreeMap::new(),
            removed_rows: 0,
        }
    }

    /// Adds a member that has no row for the group, or whose row has just been removed.
    pub fn add(
        &mut self,
        member: Member,
        group: &GroupRecord,
        random: &mut dyn Random,
    ) -> Result<(), TokenError> {
        let view = self.context.view;
        let key = (member, group.id);
        self.txn
            .insert_in::<Memberships>(view, &key, &group.generation, random)?;
        self.txn
            .insert_plain_in::<GroupMembers>(view, &(group.id, member), &());
        *self.count_changes.entry(member).or_default() += 1;
        Ok(())
    }

    /// Removes a member that has a row for the group.
    pub fn remove(&mut self, member: Member, group: GroupId) {
        self.txn
            .delete_in::<GroupMembers>(self.context.view, &(group, member));
        self.remove_membership_row(member, group);
    }

    fn remove_membership_row(&mut self, member: Member, group: GroupId) {
        self.txn
            .delete_in::<Memberships>(self.context.view, &(member, group));
        *self.count_changes.entry(member).or_default() -= 1;
        self.removed_rows += 1;
    }

    /// Removes a member from the groups for which `keep` is false, and deletes its stale rows.
    /// Returns the remaining groups.
    pub fn retain(
        &mut self,
        member: Member,
        keep: impl Fn(&GroupRecord) -> bool,
    ) -> Result<Vec<Arc<GroupRecord>>, ReadError> {
        let StoredGroups { current, stale } = stored_groups(self.context, member)?;
        let (kept, left): (Vec<_>, Vec<_>) = current.into_iter().partition(|group| keep(group));
        for group in left.iter().map(|group| group.id).chain(stale) {
            self.remove(member, group);
        }
        Ok(kept)
    }

    /// Removes a member from all its groups.
    pub fn leave_all(&mut self, member: Member) -> Result<(), ReadError> {
        self.retain(member, |_| false).map(drop)
    }

    /// Removes all members of a group. The caller must also delete the group or increment its
    /// generation, because an external group can have more rows than a transaction can delete.
    pub fn remove_all_members(&mut self, group: GroupId) -> Result<(), ReadError> {
        let view = self.context.view;
        let range = view.range_of::<GroupMembers>(group.as_bytes());
        let limit = GROUP_MEMBERS_MAX.saturating_sub(self.removed_rows);
        let peek = |range, limit| view.peek::<GroupMembers>(range, limit);
        let rows = read_rows(view, range.clone(), limit, peek)?;
        if rows.len() < limit.min(GROUP_RANGE_DELETE_ROWS_MIN) {
            for row in read_rows(view, range, limit, |range, n| {
                view.scan::<GroupMembers>(range, n)
            })? {
                self.remove(row.key.1, group);
            }
            return Ok(());
        }
        // The range stays out of the read set, so that a stream of logins that join a large group
        // cannot keep this transaction from committing. Their rows become stale.
        self.txn.delete_range(range);
        for row in rows {
            self.remove_membership_row(row.key.1, group);
        }
        Ok(())
    }

    /// Returns the writes, which are empty if nothing changed. `field` is the request field to
    /// name if a member would have too many groups.
    pub fn finish(mut self, field: &'static str) -> Result<Txn, TokenError> {
        for (member, change) in self.count_changes {
            let count = stored_count(self.context.view, member)?.saturating_add_signed(change);
            if change > 0 && count > DIRECT_GROUPS_MAX {
                let problem = format!(
                    "an entity or group cannot be a direct member of more than \
                     {DIRECT_GROUPS_MAX} groups"
                );
                return Err(TokenError::argument(field, problem));
            }
            match count {
                0 => self
                    .txn
                    .delete_in::<MembershipCounts>(self.context.view, &member),
                _ => self.txn.insert_plain_in::<MembershipCounts>(
                    self.context.view,
                    &member,
                    &(count as u64),
                ),
            }
        }
        Ok(self.txn)
    }
}
