//! Resolves an entity's groups, and the policies that its tokens get from it and from them.
//!
//! An external group is *retired* once its auth method is disabled, because no login can correct its
//! members any more. It grants nothing, and neither do the groups that an entity reaches only through
//! it. The memberships remain, so that their denials and MFA enforcements still apply.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

use super::{auth_mount, direct_groups, table::read_or_merged};
use crate::{
    cache::{HeapSize, allocation_bytes},
    cluster_version::{self, ClusterVersion},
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
    /// The part that grants, if the entity is in a retired group.
    granting: Option<Box<Granting>>,
    version: ClusterVersion,
}

#[derive(Debug, PartialEq, Eq)]
struct Granting {
    groups: Vec<Arc<GroupRecord>>,
    policies: PolicySet,
}

/// Returns distinct groups, followed by those that contain them.
fn with_ancestors(
    context: Context<'_>,
    mut groups: Vec<Arc<GroupRecord>>,
) -> Result<Vec<Arc<GroupRecord>>, ReadError> {
    let mut seen: BTreeSet<_> = groups.iter().map(|group| group.id).collect();
    let mut next = 0;
    while let Some(group) = groups.get(next) {
        let parents = direct_groups(context, Member::Group(group.id))?;
        groups.extend(parents.into_iter().filter(|parent| seen.insert(parent.id)));
        next += 1;
    }

    groups.shrink_to_fit();
    Ok(groups)
}

/// Returns the groups that are not retired.
fn without_retired(
    context: Context<'_>,
    groups: &[Arc<GroupRecord>],
) -> Result<Vec<Arc<GroupRecord>>, ReadError> {
    // Nodes of an earlier release would still grant, and all nodes must agree.
    if !cluster_version::is_at_least(context.view, ClusterVersion::V10) {
        return Ok(groups.to_vec());
    }

    let mut retired = BTreeSet::new();
    for mount in BTreeSet::from_iter(groups.iter().filter_map(|group| group.alias_mount())) {
        if auth_mount(context, mount)?.is_none() {
            retired.insert(Some(mount));
        }
    }

    let active = groups
        .iter()
        .filter(|group| !retired.contains(&group.alias_mount()));
    Ok(active.cloned().collect())
}

fn policies_of(record: &EntityRecord, groups: &[Arc<GroupRecord>]) -> PolicySet {
    let sets = groups.iter().map(|group| group.policies.parsed());
    PolicySet::union_all(sets.chain([record.policies.parsed()]))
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
        direct: Vec<Arc<GroupRecord>>,
    ) -> Result<Self, ReadError> {
        let direct_count = direct.len();

        // An external group has no subgroups, so only a direct group can be retired.
        let active = without_retired(context, &direct)?;
        let mut granting = None;
        if active.len() < direct_count {
            let groups = with_ancestors(context, active)?;
            let policies = policies_of(&record, &groups);
            granting = Some(Box::new(Granting { groups, policies }));
        }

        let groups = with_ancestors(context, direct)?;
        Ok(Self(Arc::new(Resolution {
            policies: policies_of(&record, &groups),
            record,
            groups,
            direct_count,
            granting,
            version: cluster_version::current(context.view),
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

    /// Like [`Self::policies`], without those that only restrict because a group is retired.
    pub fn granting_policies(&self) -> &PolicySet {
        self.0
            .granting
            .as_ref()
            .map_or(self.policies(), |part| &part.policies)
    }

    /// Like [`Self::groups`], without those that only restrict because a group is retired.
    pub fn granting_groups(&self) -> &[Arc<GroupRecord>] {
        self.0
            .granting
            .as_ref()
            .map_or(self.groups(), |part| &part.groups)
    }

    /// Returns whether the entity is in a retired group.
    pub fn has_retired_groups(&self) -> bool {
        self.0.granting.is_some()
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
        let lists = |groups: &[Arc<GroupRecord>], policies: &PolicySet| {
            allocation_bytes(size_of_val(groups))
                + allocation_bytes(policies.len() * size_of::<PolicyName>())
        };
        let granting = self.0.granting.as_ref().map_or(0, |part| {
            allocation_bytes(size_of::<Granting>()) + lists(&part.groups, &part.policies)
        });

        allocation_bytes(size_of::<Resolution>())
            + self.0.record.heap_bytes()
            + lists(self.groups(), self.policies())
            + granting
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

    // The cluster version is not a row, so the cache cannot depend on it.
    let version = cluster_version::current(context.view);
    let is_usable = |cached: &Option<ResolvedEntity>| {
        cached
            .as_ref()
            .is_none_or(|entity| entity.0.version == version)
    };

    cache.memberships.get(context.view, id, is_usable, resolve)
}
