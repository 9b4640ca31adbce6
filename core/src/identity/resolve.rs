//! Resolves an entity's groups, and the policies that its tokens get from it and from them.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

use super::{direct_groups, table::read_or_merged};
use crate::{
    cache::{HeapSize, allocation_bytes},
    state::{EntityRecord, GroupRecord, Member, ReadError},
    token::Context,
    types::{EntityId, PolicyName, PolicySet},
};

/// An entity with all its groups, as of one view. Everything that it was read from is in that
/// view's read set. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedEntity(Arc<Resolution>);

#[derive(Debug, PartialEq, Eq)]
struct Resolution {
    record: Arc<EntityRecord>,
    /// The direct groups, followed by the inherited ones.
    groups: Vec<Arc<GroupRecord>>,
    direct_count: usize,
    /// The policies of the entity and of all its groups.
    policies: PolicySet,
}

/// Identifies a [`ResolvedEntity`] and its clones, without keeping their records in memory.
#[derive(Clone)]
pub(crate) struct ResolutionId(Weak<Resolution>);

impl PartialEq for ResolutionId {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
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

        all.shrink_to_fit();
        Ok(Self(Arc::new(Resolution {
            record,
            groups: all,
            direct_count,
            policies,
        })))
    }

    /// Returns the entity.
    pub fn record(&self) -> &EntityRecord {
        &self.0.record
    }

    /// Returns the policies of the entity and of all its groups. They never include `root`.
    pub fn policies(&self) -> &PolicySet {
        &self.0.policies
    }

    /// Returns the entity's direct and inherited groups.
    pub fn groups(&self) -> &[Arc<GroupRecord>] {
        &self.0.groups
    }

    /// Returns the groups that have the entity as a direct member, and its other groups.
    pub fn direct_and_inherited_groups(&self) -> (&[Arc<GroupRecord>], &[Arc<GroupRecord>]) {
        self.groups().split_at(self.0.direct_count)
    }

    /// Returns an ID that differs each time that the entity is resolved again.
    pub(crate) fn resolution_id(&self) -> ResolutionId {
        ResolutionId(Arc::downgrade(&self.0))
    }
}

impl HeapSize for ResolvedEntity {
    /// Leaves out the groups and their policy names, which the group cache accounts for.
    fn heap_bytes(&self) -> usize {
        allocation_bytes(size_of::<Resolution>())
            + self.0.record.heap_bytes()
            + allocation_bytes(size_of_val(self.groups()))
            + allocation_bytes(self.policies().len() * size_of::<PolicyName>())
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

    let cache = context.cache;
    let resolve = || {
        if cache.groups.take_turnover() {
            cache.memberships.clear();
        }

        read_or_merged(context, id)?
            .map(|record| ResolvedEntity::new(context, record))
            .transpose()
    };

    cache.memberships.get(context.view, id, |_| true, resolve)
}
