//! Finds the MFA login enforcements that apply to a login.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, BTreeSet},
};

use super::ResolvedEntity;
use crate::{
    state::{MfaEnforcement, MountRecord, ReadError},
    token::Context,
    types::{EntityId, GroupId, Namespace},
};

/// The IDs of MFA methods, by their enforcement, to whose namespace they belong. A login needs a
/// code of one method from each set.
pub type MfaConstraints = BTreeMap<EnforcementKey, BTreeSet<String>>;

/// Identifies an enforcement. A name is not enough, because a namespace could then replace an
/// ancestor's enforcement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EnforcementKey {
    /// The enforcement's name, which has no slash.
    pub name: String,
    /// The namespace that defines it.
    pub namespace: Namespace,
}

impl EnforcementKey {
    /// Returns the key of an enforcement in the context's namespace.
    pub fn local(context: Context<'_>, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            namespace: context.namespace().clone(),
        }
    }

    /// Returns a name that is unique in `namespace`, such as `/shop/staff` for an inherited one.
    pub fn name_in(&self, namespace: &Namespace) -> String {
        if self.namespace == *namespace {
            self.name.clone()
        } else {
            format!("/{}{}", self.namespace.path(), self.name)
        }
    }

    /// Reverses [`Self::name_in`].
    pub fn parse(text: &str, namespace: &Namespace) -> Option<Self> {
        let name = text.rsplit('/').next()?;

        namespace
            .self_and_ancestors()
            .map(|owner| Self {
                name: name.to_owned(),
                namespace: owner,
            })
            .find(|key| key.name_in(namespace) == text)
    }
}

/// The targets of an enforcement. The IDs are generic, so that clients can apply the server's rule
/// to a planned configuration, or to that of another server.
pub struct MfaTargets<'a, Entity, Group> {
    /// The accessors of auth methods.
    pub mount_accessors: &'a BTreeSet<String>,
    /// The types of auth methods.
    pub mount_types: &'a BTreeSet<String>,
    /// The IDs of entities.
    pub entities: &'a BTreeSet<Entity>,
    /// The IDs of groups.
    pub groups: &'a BTreeSet<Group>,
}

impl<Entity: Ord, Group: Ord> MfaTargets<'_, Entity, Group> {
    /// Returns whether every login to an auth method needs a code.
    pub fn covers_mount(&self, accessor: &str, mount_type: &str) -> bool {
        self.mount_accessors.contains(accessor) || self.mount_types.contains(mount_type)
    }

    /// Returns whether an entity needs a code at every auth method. `ids` are its own ID and those
    /// that were merged into it. `groups` include the inherited ones.
    pub fn covers_identity<'i, E: Ord + ?Sized + 'i, G: Ord + ?Sized + 'i>(
        &self,
        mut ids: impl Iterator<Item = &'i E>,
        mut groups: impl Iterator<Item = &'i G>,
    ) -> bool
    where
        Entity: Borrow<E>,
        Group: Borrow<G>,
    {
        ids.any(|id| self.entities.contains(id)) || groups.any(|id| self.groups.contains(id))
    }
}

/// Returns the constraints on a login at `mount`. Without an entity, returns those that apply to
/// all of the mount's users. An ancestor's enforcement applies if it targets the mount's type.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn mfa_constraints(
    context: Context<'_>,
    mount: &MountRecord,
    entity: Option<&ResolvedEntity>,
) -> Result<MfaConstraints, ReadError> {
    let mut constraints = MfaConstraints::new();
    add_matching(context, &mut constraints, |_, enforcement| {
        targets(enforcement).covers_mount(&mount.accessor, &mount.backend)
            || entity.is_some_and(|entity| covers_entity(enforcement, entity))
    })?;

    for ancestor in context.namespace().self_and_ancestors().skip(1) {
        context.in_namespace(&ancestor, |context| {
            add_matching(context, &mut constraints, |_, enforcement| {
                enforcement.mount_types.contains(&mount.backend)
            })
        })?;
    }

    Ok(constraints)
}

/// Adds the matching enforcements of the context's namespace.
pub(super) fn add_matching(
    context: Context<'_>,
    constraints: &mut MfaConstraints,
    is_match: impl Fn(&str, &MfaEnforcement) -> bool,
) -> Result<(), ReadError> {
    let Some(all) = context.cache.mfa_enforcements.singleton(context.view)? else {
        return Ok(());
    };

    for (name, enforcement) in all.iter() {
        if is_match(name, enforcement) {
            let key = EnforcementKey::local(context, name);
            constraints.insert(key, enforcement.method_ids.clone());
        }
    }

    Ok(())
}

/// Returns the names of the enforcements that cover an entity through its ID or its groups.
pub(super) fn covering_identity(
    context: Context<'_>,
    entity: &ResolvedEntity,
) -> Result<BTreeSet<String>, ReadError> {
    matching_names(context, |enforcement| covers_entity(enforcement, entity))
}

/// Returns the names of this namespace's enforcements that cover every login at `mount`.
pub(super) fn covering_mount(
    context: Context<'_>,
    mount: &MountRecord,
) -> Result<BTreeSet<String>, ReadError> {
    matching_names(context, |enforcement| {
        targets(enforcement).covers_mount(&mount.accessor, &mount.backend)
    })
}

fn matching_names(
    context: Context<'_>,
    is_match: impl Fn(&MfaEnforcement) -> bool,
) -> Result<BTreeSet<String>, ReadError> {
    let mut constraints = MfaConstraints::new();
    add_matching(context, &mut constraints, |_, enforcement| {
        is_match(enforcement)
    })?;

    Ok(constraints.into_keys().map(|key| key.name).collect())
}

fn targets(enforcement: &MfaEnforcement) -> MfaTargets<'_, EntityId, GroupId> {
    MfaTargets {
        mount_accessors: &enforcement.mount_accessors,
        mount_types: &enforcement.mount_types,
        entities: &enforcement.entities,
        groups: &enforcement.groups,
    }
}

fn covers_entity(enforcement: &MfaEnforcement, entity: &ResolvedEntity) -> bool {
    let record = entity.record();
    // A merge must not exempt the aliases of the entity that it deletes.
    let ids = record.merged_ids.iter().chain([&record.id]);

    targets(enforcement).covers_identity(ids, entity.groups().iter().map(|group| &group.id))
}
