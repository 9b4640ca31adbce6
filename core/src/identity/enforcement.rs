//! Finds the MFA login enforcements that apply to a login.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, BTreeSet},
};

use super::ResolvedEntity;
use crate::{
    state::{MfaEnforcement, MountRecord, ReadError},
    token::Context,
};

/// The IDs of MFA methods, by the name of their enforcement. A login needs a code of one method
/// from each set.
pub type MfaConstraints = BTreeMap<String, BTreeSet<String>>;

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
/// all of the mount's users.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn mfa_constraints(
    context: Context<'_>,
    mount: &MountRecord,
    entity: Option<&ResolvedEntity>,
) -> Result<MfaConstraints, ReadError> {
    let Some(all) = context.cache.mfa_enforcements.singleton(context.view)? else {
        return Ok(MfaConstraints::new());
    };

    let matching = all
        .iter()
        .filter(|(_, enforcement)| covers(enforcement, mount, entity));

    Ok(matching
        .map(|(name, enforcement)| (name.clone(), enforcement.method_ids.clone()))
        .collect())
}

fn covers(
    enforcement: &MfaEnforcement,
    mount: &MountRecord,
    entity: Option<&ResolvedEntity>,
) -> bool {
    let targets = MfaTargets {
        mount_accessors: &enforcement.mount_accessors,
        mount_types: &enforcement.mount_types,
        entities: &enforcement.entities,
        groups: &enforcement.groups,
    };

    targets.covers_mount(&mount.accessor, &mount.backend)
        || entity.is_some_and(|entity| {
            let record = entity.record();
            // A merge must not exempt the aliases of the entity that it deletes.
            let ids = record.merged_ids.iter().chain([&record.id]);

            targets.covers_identity(ids, entity.groups().iter().map(|group| &group.id))
        })
}
