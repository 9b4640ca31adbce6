//! Resolves an entity's groups, and the policies that its tokens get from it and from them.

use std::{collections::BTreeSet, sync::Arc};

use super::{EntityLookup, direct_groups, find, read};
use crate::{
    state::{EntityRecord, GroupRecord, Member, ReadError},
    token::Context,
    types::{EntityId, PolicySet},
};

/// An entity with all its groups, as of one view. Everything that it was read from is in that
/// view's read set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedEntity {
    record: Arc<EntityRecord>,
    /// `None` if the entity is in no group.
    groups: Option<Arc<ResolvedGroups>>,
}

#[derive(Debug, PartialEq, Eq)]
struct ResolvedGroups {
    /// The direct groups, followed by the inherited ones.
    all: Vec<Arc<GroupRecord>>,
    direct_count: usize,
    /// The policies of the entity and of all its groups.
    policies: PolicySet,
}

impl ResolvedEntity {
    /// Reads the entity's groups.
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn new(context: Context<'_>, record: Arc<EntityRecord>) -> Result<Self, ReadError> {
        let direct = direct_groups(context, Member::Entity(record.id))?;
        Self::with_direct_groups(context, record, direct)
    }

    /// Like [`Self::new`], for an entity whose direct groups are known. They must be distinct.
    pub(super) fn with_direct_groups(
        context: Context<'_>,
        record: Arc<EntityRecord>,
        mut all: Vec<Arc<GroupRecord>>,
    ) -> Result<Self, ReadError> {
        if all.is_empty() {
            return Ok(Self {
                record,
                groups: None,
            });
        }
        let direct_count = all.len();
        let mut seen: BTreeSet<_> = all.iter().map(|group| group.id).collect();
        let mut next = 0;
        while let Some(group) = all.get(next) {
            let parents = direct_groups(context, Member::Group(group.id))?;
            all.extend(parents.into_iter().filter(|parent| seen.insert(parent.id)));
            next += 1;
        }
        let sets = all.iter().map(|group| group.policies.parsed());
        let policies = PolicySet::union_all(sets.chain([record.policies.parsed()]));
        let groups = Some(Arc::new(ResolvedGroups {
            all,
            direct_count,
            policies,
        }));
        Ok(Self { record, groups })
    }

    /// Returns the entity.
    pub fn record(&self) -> &EntityRecord {
        &self.record
    }

    /// Returns the policies of the entity and of all its groups. They never include `root`.
    pub fn policies(&self) -> &PolicySet {
        match &self.groups {
            Some(groups) => &groups.policies,
            None => self.record.policies.parsed(),
        }
    }

    /// Returns the entity's direct and inherited groups.
    pub fn groups(&self) -> &[Arc<GroupRecord>] {
        self.groups.as_ref().map_or(&[], |groups| &groups.all)
    }

    /// Returns the groups that have the entity as a direct member, and its other groups.
    pub fn direct_and_inherited_groups(&self) -> (&[Arc<GroupRecord>], &[Arc<GroupRecord>]) {
        let direct_count = self.groups.as_ref().map_or(0, |groups| groups.direct_count);
        self.groups().split_at(direct_count)
    }
}

/// Returns a token's entity, or the entity that it was merged into. Returns `None` if the token has
/// none or it was deleted.
pub(crate) fn resolve_token_entity(
    context: Context<'_>,
    id: Option<EntityId>,
) -> Result<Option<ResolvedEntity>, ReadError> {
    let Some(id) = id else {
        return Ok(None);
    };
    let record = match read(context, &id)? {
        None => find(context, EntityLookup::MergedId(id))?,
        found => found,
    };
    let resolved = record.map(|record| ResolvedEntity::new(context, record));
    resolved.transpose()
}
